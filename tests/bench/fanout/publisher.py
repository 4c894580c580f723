"""Publisher process with a fixed schedule: `python -m bench.fanout.publisher '<plan>'`.

Send times follow a seeded Poisson process. No event waits for an earlier response (an open loop), so a slow server gets
the same load. The plan has sink, host, port, path, rate and seed. `{"warm": n}` publishes n events immediately,
numbered from -999. `{"go": n}` publishes events 1 to n on schedule, and replies twice: after the last send, and with
the response times. The second reply has `spans`: each event's number, and when it was sent and acknowledged.
"""

from __future__ import annotations

import asyncio
import json
import random
import secrets
import sys
import time
from typing import TYPE_CHECKING, Protocol

from .items import Posts, item
from .processes import emit
from .sinks import SINKS

if TYPE_CHECKING:
    from collections.abc import Callable

_RESPONSE_TIMEOUT_S = 60.0
_WARM_UP_OFFSET = 999


class Sink(Protocol):
    """Publishing interface of a server."""

    async def publish(self, make: Callable[[], bytes]) -> None:
        """Build an event just before sending it, and wait for the acknowledgment if the protocol has one.

        Raises:
            OSError: The server refused the event.
        """


class Publisher:
    """Publisher of one run's events into a sink."""

    def __init__(self, sink: Sink, rate: float, seed: int) -> None:
        self._sink, self._rate, self._seed = sink, rate, seed
        self._posts, self._run = Posts(seed), secrets.token_hex(4)
        self._spans: list[tuple[int, float, float]] = []
        self._errors: list[str] = []
        self._bytes: list[int] = []
        self._warm_up_count = 0

    async def warm(self, count: int) -> None:
        """Publish warm-up events in sequence."""
        for _ in range(count):
            await self._publish_event(self._warm_up_count - _WARM_UP_OFFSET)
            self._warm_up_count += 1

    async def publish_measured(self, count: int) -> None:
        """Publish the measured events on schedule, and report the timings."""
        self._spans, self._bytes = [], []
        times, due, late = random.Random(self._seed + 1), time.time() + 0.05, 0.0
        started_at, tasks = due, []
        for number in range(1, count + 1):
            due += times.expovariate(self._rate)
            if (wait := due - time.time()) > 0:
                await asyncio.sleep(wait)
            late = max(late, -wait)
            tasks.append(asyncio.create_task(self._publish_event(number)))
        await asyncio.sleep(0)
        emit(sent_s=time.time() - started_at)
        await asyncio.wait(tasks, timeout=_RESPONSE_TIMEOUT_S)
        latencies = sorted(ended_at - sent_at for _, sent_at, ended_at in self._spans)
        emit(
            answered=len(latencies),
            spans=self._spans,
            errors=self._errors[:3],
            mean_bytes=sum(self._bytes) / max(1, len(self._bytes)),
            late_s=late,
            post_p95_ms=latencies[int(len(latencies) * 0.95)] * 1000 if latencies else None,
        )

    async def _publish_event(self, number: int) -> None:
        body = self._posts.post()

        def make() -> bytes:
            encoded = item(number, self._run, body)
            self._bytes.append(len(encoded))
            return encoded

        started_at = time.perf_counter()
        try:
            await self._sink.publish(make)
            self._spans.append((number, started_at, time.perf_counter()))
        except (OSError, EOFError) as error:
            self._errors.append(f"item {number}: {error!r}")


async def _main() -> None:
    plan = json.loads(sys.argv[1])
    sink = await SINKS[plan["sink"]](plan["host"], plan["port"], plan["path"])
    publisher = Publisher(sink, plan["rate"], plan["seed"])
    while line := await asyncio.to_thread(sys.stdin.readline):
        command = json.loads(line)
        if "warm" in command:
            await publisher.warm(command["warm"])
        else:
            await publisher.publish_measured(command["go"])


if __name__ == "__main__":
    asyncio.run(_main())
