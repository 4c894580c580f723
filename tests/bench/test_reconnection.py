"""The clients of the building's load subscribe all at once after a restart, while a publisher sends updates.

`TRIPLEWIRE_BENCH_TRIPLES` changes the size, which is a million triples. With a baseline (see `measured_broker.py`),
both brokers are measured in turn.
"""

from __future__ import annotations

import json
import os
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from random import Random
from statistics import median

import pytest
from bench.fanout.processes import raise_open_file_limit
from bench.measured_broker import MeasuredBroker, list_executables
from bench.result_rows import count_notified_rows, count_response_rows
from bench.workloads.building import Building
from support.benchmarks import BenchmarkTable

TRIPLE_COUNT = int(os.environ.get("TRIPLEWIRE_BENCH_TRIPLES", "1000000"))
UPDATE_INTERVAL_S = 0.25
CLIENTS_PER_DASHBOARD = 6
MAX_WAIT_S = 1800
CHURNED_TRIPLES = " ".join(f"<urn:scratch:{number}> <urn:scratch> 1 ." for number in range(20_000))


class Site:
    """A broker that has just started on the building's data, with its publisher and its subscribers."""

    def __init__(self, name, executable, engine, folder, stack):
        self._workload = Building(TRIPLE_COUNT)
        self._stack = stack
        self._subscriptions = []
        file, data = folder / "building.ttl", str(folder / name)
        file.write_text(self._workload.format_turtle())
        subprocess.run([executable, "load", "--data", data, "--engine", engine, file], check=True, capture_output=True)
        arguments = ["--data", data, f"--set=store.engine={engine}"]
        self.broker = stack.enter_context(closing(MeasuredBroker(name, executable, arguments)))
        self.table = BenchmarkTable(
            f"The {name} broker with {TRIPLE_COUNT:,} triples in the {engine} engine",
            *("phase", "elapsed, s", "CPU, s", "median update, ms", "slowest, ms", "failures", "memory, MB"),
        )

    def reconnect(self, *, with_overviews):
        """Let the dashboards' clients subscribe at once, and optionally one client for each overview query."""
        names = self._workload.dashboard_query_names * CLIENTS_PER_DASHBOARD
        names += sorted(self._workload.queries.keys() - names) if with_overviews else []
        Random(0).shuffle(names)
        clients = [(name, self._stack.enter_context(self.broker.connect_subscriber())) for name in names]

        def subscribe():
            for name, client in clients:
                client.say({"subscribe": {"sparql": self._workload.queries[name]}})
            # Parsing the results now would delay the publisher.
            self._subscriptions = [(name, client, client.socket.recv(MAX_WAIT_S)) for name, client in clients]

        with ThreadPoolExecutor(1) as executor:
            before_ms = self.broker.read_cpu_ms_when_idle()
            subscribing = executor.submit(subscribe)
            self._publish_until(subscribing.done, f"{len(names)} clients", before_ms)
            subscribing.result()

    def compact(self):
        """Delete enough triples for a compaction, and publish until the old store has been freed."""
        while (status := self._read_dataset_status())["dead"] < status["quads"] / 2 + 20_001 and not status["renewals"]:
            self.broker.update(f"INSERT DATA {{ {CHURNED_TRIPLES} }}")
            self.broker.update(f"DELETE DATA {{ {CHURNED_TRIPLES} }}")
        self._publish_until(lambda: self._read_dataset_status()["renewals"], "compaction: copying")
        freed_at = time.monotonic() + 65  # the broker waits for a minute for a pause in the updates
        self._publish_until(lambda: time.monotonic() > freed_at, "compaction: freeing")

    def _read_dataset_status(self):
        return json.loads(self.broker.get("/health"))["dataset"]

    def _publish_until(self, is_done, phase, before_ms=None):
        started_at, latencies_ms, failure_count, peak_mb = time.monotonic(), [], 0, 0
        while not latencies_ms or not is_done():
            assert time.monotonic() - started_at < MAX_WAIT_S
            time.sleep(UPDATE_INTERVAL_S)
            text, sent_at = next(self._workload.updates), time.monotonic()
            try:
                self.broker.update(text)
            except AssertionError:
                failure_count += 1
            latencies_ms.append((time.monotonic() - sent_at) * 1000)
            peak_mb = max(peak_mb, self.broker.read_resident_mb())
        elapsed_s = time.monotonic() - started_at
        cpu_s = None if before_ms is None else (self.broker.read_cpu_ms_when_idle() - before_ms) / 1000
        failure_count += sum(not reply.startswith('{"notification"') for _, _, reply in self._subscriptions)
        self.table.add(phase, elapsed_s, cpu_s, median(latencies_ms), max(latencies_ms), failure_count, peak_mb)
        assert not failure_count or self.broker.name == "baseline"

    def check_results(self):
        """Compare one subscriber of each query with a new evaluation."""
        self.broker.read_cpu_ms_when_idle()
        for name, client, reply in {entry[0]: entry for entry in self._subscriptions}.values():
            rows = count_notified_rows([json.loads(reply), *client.all_so_far()])
            assert rows == count_response_rows(self.broker.query(self._workload.queries[name])), name


@pytest.mark.timeout(3600)
@pytest.mark.parametrize(
    ("engine", "scenario"),
    [("memory", "small"), ("disk", "small"), ("memory", "whole"), ("disk", "whole"), ("memory", "compaction")],
)
def test_reports_the_cost_of_clients_that_reconnect_at_once(engine, scenario, tmp_path):
    raise_open_file_limit()
    for name, executable in list_executables().items():
        with ExitStack() as stack:
            site = Site(name, executable, engine, tmp_path, stack)
            site.reconnect(with_overviews=scenario != "small")
            if scenario == "compaction":
                site.compact()
            site.table.print()
            print(f"SPUs: {site.broker.count_strategies()}", flush=True)
            if name == "current" and scenario != "small":
                site.check_results()
