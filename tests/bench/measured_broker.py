"""Broker processes whose CPU time is measured, including that of their reader processes.

`TRIPLEWIRE_BENCH_BASELINE` may name the `triplewire` script of another installation, which is then measured in the same
run.
"""

from __future__ import annotations

import json
import os
import sysconfig
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from http.client import HTTPConnection
from pathlib import Path
from tempfile import TemporaryDirectory

import paho.mqtt.client as paho
import psutil
from bench.fanout.processes import cpu_s
from prometheus_client.parser import text_string_to_metric_families
from support.processes import read_peak_mb
from support.running import RunningBroker
from support.subscriber import Subscriber
from support.waiting import wait_until

TIMEOUT_S = 300
EXECUTABLE = str(Path(sysconfig.get_path("scripts"), "triplewire"))


class MeasuredBroker:
    """Broker process with one persistent HTTP connection. By default, it has a temporary data directory."""

    def __init__(self, name: str, executable: str = EXECUTABLE, store_arguments: Sequence[str] = ()) -> None:
        self.name = name
        self._folder = TemporaryDirectory(prefix="triplewire-bench-")
        store_arguments = store_arguments or [f"--data={self._folder.name}"]
        self._running = RunningBroker.start(
            "--set=websocket.ping_interval_s=0", *store_arguments, memory=False, executable=executable
        )
        self.url = self._running.http
        self._pid = self._running.process.pid
        self._connection = HTTPConnection(self._running.http.removeprefix("http://"), timeout=TIMEOUT_S)
        self._last_request_at = 0.0

    def close(self) -> None:
        self._connection.close()
        self._running.stop()
        self._folder.cleanup()

    def kill(self) -> None:
        self._connection.close()
        self._running.kill()
        self._folder.cleanup()

    def get(self, path: str) -> bytes:
        return self._request("GET", path, None, {})

    def update(self, text: str) -> None:
        self._request("POST", "/update", text.encode(), {"Content-Type": "application/sparql-update"})

    def load_turtle(self, document: bytes) -> None:
        self._request("POST", "/rdf-graph-store?default", document, {"Content-Type": "text/turtle"})

    def query(self, text: str) -> bytes:
        """Return a query's solutions as JSON, or its triples as N-Triples."""
        headers = {
            "Content-Type": "application/sparql-query",
            "Accept": "application/sparql-results+json, application/n-triples",
        }
        return self._request("POST", "/query", text.encode(), headers)

    def _request(self, method: str, path: str, body: bytes | None, headers: dict[str, str]) -> bytes:
        if time.monotonic() - self._last_request_at > 2:
            self._connection.close()  # reconnect, because the broker closes idle connections
        self._connection.request(method, path, body, headers)
        response = self._connection.getresponse()
        content = response.read()
        self._last_request_at = time.monotonic()
        assert response.status < 300, content
        return content

    def connect_subscriber(self) -> Subscriber:
        """Open a WebSocket that buffers without limit, so that the broker never has to coalesce notifications."""
        return Subscriber(self._running.ws, compression=None, max_queue=None, open_timeout=TIMEOUT_S)

    def wait_for_messages(self, count: int) -> None:
        """Wait until the broker's inputs have taken `count` messages since its start."""

        def has_taken_all() -> bool:
            time.sleep(0.1)
            self.read_cpu_ms_when_idle()  # each health report costs the broker CPU time, so few are requested
            return json.loads(self.get("/health"))["inputs"]["taken"] == count

        wait_until(has_taken_all, TIMEOUT_S)

    def count_strategies(self) -> dict[str, int]:
        """Return the number of SPUs for each evaluation strategy in use, by its label in /metrics."""
        counts = Counter()
        for family in text_string_to_metric_families(self.get("/metrics").decode()):
            if family.name == "triplewire_units_by_kind":
                for sample in family.samples:
                    counts[sample.labels["followed"]] += int(sample.value)
        return dict(+counts)

    def read_written_bytes(self) -> int:
        """Return how much the broker's main process has written to the disk."""
        return psutil.Process(self._pid).io_counters().write_bytes

    def read_resident_mb(self, *, with_readers: bool = False) -> float:
        """Return the resident memory of the broker's main process, or of all its processes."""
        main = psutil.Process(self._pid)
        processes = [main, *main.children(recursive=True)] if with_readers else [main]
        return sum(process.memory_info().rss for process in processes) / 2**20

    def read_peak_mb(self) -> float:
        """Return the most resident memory that the broker's main process has had."""
        return read_peak_mb(self._pid)

    def read_cpu_ms_when_idle(self) -> float:
        """Wait until the broker has finished its work, also in the background, and return its CPU time so far.

        The time of running processes is exact. Linux reports that of exited children in ticks of 10 ms.
        """
        deadline, previous_ms = time.monotonic() + TIMEOUT_S, None
        while time.monotonic() < deadline:
            current_ms = None
            with suppress(OSError, psutil.NoSuchProcess):  # a thread or reader process has just exited
                current_ms = _read_idle_cpu_ms(self._pid)
            if current_ms is None:
                time.sleep(0.001)
            elif current_ms == previous_ms:
                return current_ms
            previous_ms = current_ms
        raise TimeoutError(f"the {self.name} broker did not become idle")


def _read_idle_cpu_ms(root_pid: int) -> float | None:
    """Return the CPU time of a process and its descendants, or None if one of their threads is runnable."""
    total_s, pids = 0.0, [root_pid]
    while pids:
        pid = pids.pop()
        for thread in Path(f"/proc/{pid}/task").iterdir():
            if (thread / "stat").read_bytes().rpartition(b") ")[2].startswith((b"R", b"D")):
                return None
            pids += map(int, (thread / "children").read_bytes().split())
        times = psutil.Process(pid).cpu_times()
        total_s += cpu_s([pid]) + times.children_user + times.children_system
    return total_s * 1000


def list_executables() -> dict[str, str]:
    """Return the `triplewire` script of this installation and, second, that of the baseline if there is one."""
    executables = {"current": EXECUTABLE, "baseline": os.environ.get("TRIPLEWIRE_BENCH_BASELINE")}
    return {name: path for name, path in executables.items() if path}


@contextmanager
def start_brokers(*arguments: str) -> Iterator[list[MeasuredBroker]]:
    """Start a broker for each of `list_executables`. Without `arguments`, it has the default settings."""
    with ExitStack() as stack:
        brokers = (MeasuredBroker(name, path, arguments) for name, path in list_executables().items())
        yield [stack.enter_context(closing(broker)) for broker in brokers]


@contextmanager
def connect_publisher(port: int) -> Iterator[paho.Client]:
    """Connect a client to an MQTT server on this machine."""
    client = paho.Client(paho.CallbackAPIVersion.VERSION2)
    client.connect("127.0.0.1", port)
    client.loop_start()
    try:
        yield client
    finally:
        client.disconnect()
        client.loop_stop()
