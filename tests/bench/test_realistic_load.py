"""CPU time and memory under a building's load: 100,000 triples, 200 queries and 1,000 WebSocket subscribers.

`TRIPLEWIRE_BENCH_TRIPLES` (from 2,000 up), `TRIPLEWIRE_BENCH_SUBSCRIBERS` (from 200 up) and `TRIPLEWIRE_BENCH_ROUNDS`
change the size. With a baseline (see `measured_broker.py`), the brokers take turns and get the same updates.
"""

from __future__ import annotations

import os
from collections import defaultdict
from contextlib import ExitStack, closing, contextmanager
from itertools import cycle, islice
from statistics import mean

import pytest
from bench.fanout.processes import raise_open_file_limit
from bench.measured_broker import TIMEOUT_S, MeasuredBroker, start_brokers
from bench.result_rows import count_notified_rows, count_response_rows
from bench.workloads.building import Building
from support.benchmarks import BenchmarkTable

TRIPLE_COUNT = int(os.environ.get("TRIPLEWIRE_BENCH_TRIPLES", "100000"))
SUBSCRIBER_COUNT = int(os.environ.get("TRIPLEWIRE_BENCH_SUBSCRIBERS", "1000"))
ROUND_COUNT = int(os.environ.get("TRIPLEWIRE_BENCH_ROUNDS", "6"))
UPDATES_PER_ROUND_BY_READING_COUNT = {1: 30, 50: 3}


class LoadedBroker:
    """Broker with its subscribers, their messages, and the samples of each figure."""

    def __init__(self, broker, workload, exit_stack, options):
        self._options = options
        self.broker = broker
        self.samples = defaultdict(list)
        self._workload = workload
        self._exit_stack = exit_stack
        self._subscriptions = []

    def load_and_subscribe(self):
        with self._record_cpu("loading, ms"):
            for text in self._workload.format_inserts():
                self.broker.update(text)
        self.record_memory("with data")
        with self._record_cpu(f"first subscribers of {len(self._workload.queries)} queries, ms"):
            for name in self._workload.queries:
                self._subscribe_at_once([name])
        further_count = SUBSCRIBER_COUNT - len(self._workload.queries)
        with self._record_cpu(f"{further_count} further subscribers, ms"):
            self._subscribe_at_once(islice(cycle(self._workload.dashboard_query_names), further_count))
        self.record_memory("with subscribers")

    def measure_updates(self, title, updates):
        with self._record_cpu(f"{title}, ms", len(updates)):
            for text in updates:
                self.broker.update(text)
        self.samples[f"{title}, notifications"].append(self._receive_messages() / len(updates))

    def record_memory(self, title):
        self.samples[f"memory {title}, MB"].append(self.broker.read_resident_mb())

    def find_wrong_results(self):
        """Return the names of the queries for which a subscriber's results differ from a new evaluation."""
        expected = {name: count_response_rows(self.broker.query(text)) for name, text in self._workload.queries.items()}
        return {name for name, _, messages in self._subscriptions if count_notified_rows(messages) != expected[name]}

    def _subscribe_at_once(self, query_names):
        pending = []
        for name in query_names:
            subscriber = self._exit_stack.enter_context(self.broker.connect_subscriber())
            subscriber.say({"subscribe": {"sparql": self._workload.queries[name], **self._options}})
            pending.append((name, subscriber))
        if self._options:
            for _, subscriber in pending:
                assert subscriber.hear(TIMEOUT_S) == {"step": {}}
        self._subscriptions += [(name, subscriber, [subscriber.hear(TIMEOUT_S)]) for name, subscriber in pending]

    def _receive_messages(self):
        count = 0
        for _, subscriber, messages in self._subscriptions:
            new_messages = [message for message in subscriber.all_so_far() if "step" not in message]
            messages.extend(new_messages)
            count += len(new_messages)
        return count

    @contextmanager
    def _record_cpu(self, title, operation_count=1):
        before_ms = self.broker.read_cpu_ms_when_idle()
        yield
        self.samples[title].append((self.broker.read_cpu_ms_when_idle() - before_ms) / operation_count)


@pytest.mark.timeout(3600)
def test_reports_cpu_time_and_memory_under_a_realistic_load():
    with start_brokers() as brokers:
        measure_in_turns(brokers)


@pytest.mark.timeout(3600)
def test_compares_the_disk_engine_with_the_memory_engine(tmp_path):
    def start_broker(engine):
        arguments = ["--data", str(tmp_path / engine), f"--set=store.engine={engine}"]
        return closing(MeasuredBroker(engine, store_arguments=arguments))

    with start_broker("disk") as on_disk, start_broker("memory") as in_memory:
        measure_in_turns([on_disk, in_memory])


@pytest.mark.timeout(3600)
def test_compares_subscribers_that_ask_for_order_and_steps_with_plain_ones():
    with closing(MeasuredBroker("order and steps")) as asked, closing(MeasuredBroker("plain")) as plain:
        measure_in_turns([asked, plain], order=True, steps=True)


def measure_in_turns(brokers, **options):
    """Put each broker under the load, print the figures, and check the results. The first one gets the options."""
    raise_open_file_limit()
    workload = Building(TRIPLE_COUNT)
    with ExitStack() as stack:
        runs = [LoadedBroker(broker, workload, stack, options if broker is brokers[0] else {}) for broker in brokers]
        for run in runs:
            run.load_and_subscribe()
        for reading_count, update_count in UPDATES_PER_ROUND_BY_READING_COUNT.items():
            workload.readings_per_update = reading_count
            for phase in ["warm-up"] + ["update"] * ROUND_COUNT:
                updates = list(islice(workload.updates, update_count))
                for run in runs:
                    run.measure_updates(f"{phase} of {reading_count}", updates)
        for run in runs:
            run.record_memory("at the end")

        print_figures(runs)
        for run in runs:
            assert not run.find_wrong_results(), run.broker.name


def print_figures(runs):
    table = BenchmarkTable(
        f"CPU time and memory with {TRIPLE_COUNT:,} triples, for updates of 1 and of 50 readings",
        *("figure", runs[0].broker.name, runs[1].broker.name if len(runs) > 1 else "baseline", "ratio"),
    )
    for title, samples in runs[0].samples.items():
        baseline = mean(runs[1].samples[title]) if len(runs) > 1 else None
        table.add(title, mean(samples), baseline, mean(samples) / baseline if baseline else None)
    table.print()
    for run in runs:
        print(f"SPUs of the {run.broker.name} broker: {run.broker.count_strategies()}")
