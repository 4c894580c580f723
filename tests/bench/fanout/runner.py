"""One fan-out measurement: a server, a number of consumers, and a number of events at a given rate.

After all consumers have connected and the server is idle, one warm-up event pays each connection's first-event cost.
Compressed streams get more, to fill the compressor's window as in a long-running stream. CPU time is what the server's
processes use from the first measured event until the last is delivered.
"""

from __future__ import annotations

import json
import math
import os
import time
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import psutil

from .histogram import Delays
from .processes import BUILD, Program, cpu_s, raise_open_file_limit, resident_kb

if TYPE_CHECKING:
    from collections.abc import Iterable

    from .peers.peer import Address, Mode, Peer

RESULTS = BUILD / "fanout.jsonl"
MAX_CONSUMERS_PER_PROCESS = 19_000  # consumers per process, given a hard limit of 20,000 open files
JOIN_RATE = 1500.0
_WARM_UP_EVENTS = 40  # items for compressed streams: 40 kB, more than zlib's window of 32 KiB
_IDLE_CPU_SHARE = 0.06  # CPU seconds per second
_SETTLE_S = 60.0
_DRAIN_S = 60.0


@dataclass(frozen=True)
class Plan:
    """Parameters of one measurement."""

    peer: type[Peer]
    mode: Mode
    consumers: int
    rate: float
    items: int
    processes: int = 1

    @property
    def join_s(self) -> float:
        """Timeout for connecting all consumers."""
        return 60 + 3 * self.consumers / JOIN_RATE


class Crowds:
    """Consumer processes of one run, each with its own source address and share of the consumers."""

    def __init__(self, address: Address, plan: Plan) -> None:
        count = -(-plan.consumers // MAX_CONSUMERS_PER_PROCESS)
        self._programs = [
            Program(
                "generator",
                host=address.host,
                port=address.port,
                protocol=address.protocol,
                path=address.path,
                source=f"127.0.0.{2 + index}",
                consumers=plan.consumers // count + (index < plan.consumers % count),
                rate=JOIN_RATE / count,
                join_s=plan.join_s,
            )
            for index in range(count)
        ]
        self._join_s = plan.join_s
        self.joined = 0
        self.refused: list[str] = []

    def join(self) -> None:
        """Wait until every consumer has connected, been refused, or timed out."""
        for program in self._programs:
            reply = program.answer(self._join_s + 10)
            self.joined += reply["joined"]
            self.refused += reply["refused"]

    def counts(self) -> dict[str, float]:
        """Return the total deliveries, bytes, consumers and CPU time."""
        replies = [program.ask(count=True) for program in self._programs]
        return {name: sum(reply[name] for reply in replies) for name in replies[0]}

    def wait(self, items: int, timeout_s: float) -> dict[str, float]:
        """Wait for `items` deliveries or the timeout, and return the counts."""
        deadline = time.monotonic() + timeout_s
        while (counts := self.counts())["items"] < items and time.monotonic() < deadline:
            time.sleep(0.1)
        return counts

    def report(self, items: int) -> tuple[dict[str, int], Delays, set[tuple[int, ...]]]:
        """Return the delivery counts, the delay histogram, and the distinct orders in which the events arrived."""
        totals, delays = {"lost": 0, "twice": 0, "cut": 0, "deliveries": 0}, Delays()
        orders: set[tuple[int, ...]] = set()
        for program in self._programs:
            reply = program.ask(report=items)
            delays.merge(Delays.decode(reply["delays"]))
            totals = {name: count + reply[name] for name, count in totals.items()}
            orders.update(map(tuple, reply["orders"]))
        return totals, delays, orders

    def stop(self) -> None:
        """Stop the consumer processes."""
        for program in self._programs:
            program.stop()


def measure(plan: Plan) -> dict[str, Any]:
    """Run one measurement, append its record to RESULTS, and return the record.

    Raises:
        RuntimeError: The server did not start, or a process exited early.
        TimeoutError: A process did not reply.
    """
    raise_open_file_limit()
    BUILD.mkdir(parents=True, exist_ok=True)
    peer = plan.peer(plan.mode, plan.processes)
    try:
        record = _run_measurement(plan, peer.start())
    finally:
        peer.stop()
    with RESULTS.open("a", encoding="utf-8") as results:
        results.write(json.dumps(record) + "\n")
    return record


def _run_measurement(plan: Plan, address: Address) -> dict[str, Any]:
    idle = _wait_until_idle(address.pids)
    idle_kb, idle_cpu = resident_kb(address.pids), cpu_s(address.pids)
    crowds = Crowds(address, plan)
    try:
        crowds.join()
        _wait_until_idle(address.pids)
        joined_kb, joined_cpu = resident_kb(address.pids), cpu_s(address.pids)
        publisher = Program(
            "publisher",
            sink=address.sink,
            host=address.host,
            port=address.publish_port or address.port,
            path=address.publish_path,
            rate=plan.rate,
            seed=1,
        )
        try:
            totals = _publish(plan, address, crowds, publisher)
        finally:
            publisher.stop()
        missing, delays, orders = crowds.report(plan.items)
    finally:
        crowds.stop()
    deliveries = max(1, missing["deliveries"])
    spans = totals["publisher"].pop("spans")
    return {
        "peer": plan.peer.name,
        "mode": str(plan.mode),
        "window_s": plan.mode.window_s,
        "deflate": plan.mode.deflate,
        "consumers": plan.consumers,
        "rate": plan.rate,
        "items": plan.items,
        "processes": plan.processes,
        "at": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime()),
        "joined": crowds.joined,
        "refused": crowds.refused,
        **missing,
        "orders": len(orders),
        "reordered": sum(count_reordered(order, spans) for order in orders),
        **totals,
        "us_a_delivery": totals["server_cpu_s"] / deliveries * 1e6,
        "bytes_a_delivery": totals["bytes"] / deliveries,
        **{f"p{share}_ms": delays.quantile_ms(share / 100) for share in (50, 95, 99, 100)},
        "kb_a_consumer": (joined_kb - idle_kb) / max(1, crowds.joined),
        "join_us_a_consumer": (joined_cpu - idle_cpu) / max(1, crowds.joined) * 1e6,
        "idle_ms_a_s": idle * 1000,
        "load": os.getloadavg()[0],
    }


def count_reordered(order: Iterable[int], spans: Iterable[tuple[int, float, float]]) -> int:
    """Count the events that arrived after one that was sent later than their own acknowledgment.

    The publisher does not wait for responses, so a server may accept overlapping requests in any order.
    """
    times = {number: (sent_at, acknowledged_at) for number, sent_at, acknowledged_at in spans}
    count, latest_sent_at = 0, -math.inf
    for sent_at, acknowledged_at in (times[number] for number in order if number in times):
        count += acknowledged_at < latest_sent_at
        latest_sent_at = max(latest_sent_at, sent_at)
    return count


def _publish(plan: Plan, address: Address, crowds: Crowds, publisher: Program) -> dict[str, Any]:
    """Warm up, publish, and wait for all deliveries. Return the resources used."""
    warming = 0
    for count in (1, _WARM_UP_EVENTS if plan.mode.deflate else 0):
        if count:
            publisher.tell(warm=count)
            warming += count
            crowds.wait(crowds.joined * warming, 30)
    _wait_until_idle(address.pids)
    before, cpu_before, busy_before, started_at = (
        crowds.counts(),
        cpu_s(address.pids),
        _busy_s(),
        time.monotonic(),
    )
    own_cpu_before = time.process_time()
    publisher.tell(go=plan.items)
    sent = publisher.answer(2 * plan.items / plan.rate + 60)
    after = crowds.wait(crowds.joined * (warming + plan.items), _DRAIN_S)
    server_cpu_s, busy_s = cpu_s(address.pids) - cpu_before, _busy_s() - busy_before
    crowd_cpu_s = after["cpu_s"] - before["cpu_s"]
    return {
        "server_cpu_s": server_cpu_s,
        "generator_cpu_s": crowd_cpu_s,
        "others_cpu_s": busy_s - server_cpu_s - crowd_cpu_s - (time.process_time() - own_cpu_before),
        "wall_s": time.monotonic() - started_at,
        "bytes": after["bytes"] - before["bytes"],
        "sent_s": sent["sent_s"],
        "publisher": publisher.answer(90),
    }


def _wait_until_idle(pids: list[int]) -> float:
    """Wait until a server is nearly idle, and return its CPU seconds per second."""
    deadline = time.monotonic() + _SETTLE_S
    while True:
        started_at, before = time.monotonic(), cpu_s(pids)
        time.sleep(0.5)
        used = (cpu_s(pids) - before) / (time.monotonic() - started_at)
        if used < _IDLE_CPU_SHARE or started_at > deadline:
            return used


def _busy_s() -> float:
    """Return the CPU seconds of all processes on this machine, excluding interrupts."""
    times = psutil.cpu_times()
    return float(times.user + times.nice + times.system)
