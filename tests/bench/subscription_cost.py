"""Measurement of what an update costs while one query is the broker's only subscription.

Every query of a workload starts from the same data and gets the same updates. Each update is sent when the broker is
idle, so background evaluation cannot hide its cost by covering several updates at once.

`TRIPLEWIRE_BENCH_QUERIES` selects queries by comma-separated patterns, such as `music.*,*.latest_reviews`.
`TRIPLEWIRE_BENCH_UPDATES` is the number of updates in the warm-up, and in the measurement.
`TRIPLEWIRE_BENCH_PHASE_S` is the CPU time after which the warm-up, and then the measurement, of a slow query ends
early.
"""

from __future__ import annotations

import json
import os
import time
from dataclasses import dataclass
from fnmatch import fnmatchcase
from itertools import islice
from statistics import mean, median

import pyoxigraph as ox
from bench.measured_broker import TIMEOUT_S, MeasuredBroker
from bench.result_rows import count_notified_rows, count_rows
from bench.workloads.workload import Workload

UPDATES_PER_PHASE = int(os.environ.get("TRIPLEWIRE_BENCH_UPDATES", "60"))
MAX_PHASE_CPU_MS = float(os.environ.get("TRIPLEWIRE_BENCH_PHASE_S", "3")) * 1000
QUERY_PATTERNS = os.environ.get("TRIPLEWIRE_BENCH_QUERIES", "*").split(",")


def select_queries(workload: Workload) -> dict[str, str]:
    """Return the queries that `TRIPLEWIRE_BENCH_QUERIES` selects, by name."""
    return {
        name: text
        for name, text in workload.queries.items()
        if any(fnmatchcase(name, pattern) for pattern in QUERY_PATTERNS)
    }


@dataclass(frozen=True)
class Strategy:
    """How the broker evaluates a subscription: the label in /metrics, and the description in /subscriptions."""

    label: str
    description: str

    @property
    def is_full_evaluation(self) -> bool:
        return self.label in {"whole", "beside"} or self.description.startswith(("full", "re-evaluated"))


@dataclass(frozen=True)
class SubscriptionCost:
    """Figures of one subscription after its warm-up. Times are CPU time."""

    subscribed_ms: float  # mean of the updates with the subscription
    unsubscribed_ms: float  # mean of the same updates without it
    bare_ms: float  # one evaluation in pyoxigraph, with its rows read
    update_count: int
    notification_count: int
    row_count: int
    first_strategy: Strategy
    last_strategy: Strategy
    is_correct: bool  # whether the initial results and all changes add up to pyoxigraph's results

    @property
    def ratio_to_naive(self) -> float:
        return self.subscribed_ms / (self.bare_ms + self.unsubscribed_ms)


class SubscriptionMeter:
    """Meter that loads a workload into empty brokers, and then measures one subscription at a time."""

    def __init__(self, workload: Workload, brokers: list[MeasuredBroker]) -> None:
        self._workload = workload
        self._updates = list(islice(workload.updates, 2 * UPDATES_PER_PHASE))
        self._initial_quads = set(workload.create_store())
        self._unsubscribed_ms = {}
        for broker in brokers:
            for text in workload.format_inserts():
                broker.update(text)
            for _ in range(2):  # the first pass fills the broker's caches, as they are in all later passes
                self._unsubscribed_ms[broker] = _measure_updates(broker, self._updates)
                self._restore_data(broker, workload.create_store(self._updates))

    def measure(self, broker: MeasuredBroker, query: str) -> SubscriptionCost:
        """Subscribe to a query, warm up, measure the updates, and restore the broker's data."""
        with broker.connect_subscriber() as subscriber:
            subscriber.say({"subscribe": {"sparql": query}})
            messages = [subscriber.hear(TIMEOUT_S)]
            assert "notification" in messages[0], (messages[0], query)
            first_strategy = _read_strategy(broker)
            start = len(self._run_phase(broker, 0))
            messages += subscriber.all_so_far()
            costs_ms = self._run_phase(broker, start)
            measured_messages = subscriber.all_so_far()
            rows = count_notified_rows(messages + measured_messages)
            last_strategy = _read_strategy(broker)
            subscriber.exchange({"unsubscribe": {"spuid": messages[0]["notification"]["spuid"]}})
        end = start + len(costs_ms)
        store = self._workload.create_store(self._updates[:end])
        self._restore_data(broker, store)
        return SubscriptionCost(
            subscribed_ms=mean(costs_ms),
            unsubscribed_ms=mean(self._unsubscribed_ms[broker][start:end]),
            bare_ms=measure_bare_evaluation_ms(store, query),
            update_count=len(costs_ms),
            notification_count=len(measured_messages),
            row_count=rows.total(),
            first_strategy=first_strategy,
            last_strategy=last_strategy,
            is_correct=rows == count_rows(store.query(query)),
        )

    def _run_phase(self, broker: MeasuredBroker, start: int) -> list[float]:
        """Send whole rounds of updates from the index `start`, and return the CPU time of each update."""
        costs_ms, round_length = [], self._workload.update_kind_count
        updates = self._updates[start : start + UPDATES_PER_PHASE]
        while len(costs_ms) < len(updates) and sum(costs_ms) <= MAX_PHASE_CPU_MS:
            costs_ms += _measure_updates(broker, updates[len(costs_ms) : len(costs_ms) + round_length])
        return costs_ms

    def _restore_data(self, broker: MeasuredBroker, updated_store: ox.Store) -> None:
        quads = set(updated_store)
        added = " . ".join(sorted(map(str, quads - self._initial_quads)))
        removed = " . ".join(sorted(map(str, self._initial_quads - quads)))
        broker.update(f"DELETE DATA {{ {added} }} ; INSERT DATA {{ {removed} }}")


def measure_bare_evaluation_ms(store: ox.Store, query: str) -> float:
    """Return the median CPU time in which pyoxigraph evaluates a query and Python reads the terms of its rows."""
    times_ms = []
    while len(times_ms) < 9 and sum(times_ms) < 100:
        started_at = time.thread_time()
        list(map(tuple, store.query(query)))
        times_ms.append((time.thread_time() - started_at) * 1000)
    return median(times_ms)


def _measure_updates(broker: MeasuredBroker, updates: list[str]) -> list[float]:
    costs_ms, before_ms = [], broker.read_cpu_ms_when_idle()
    for text in updates:
        broker.update(text)
        after_ms = broker.read_cpu_ms_when_idle()
        costs_ms.append(after_ms - before_ms)
        before_ms = after_ms
    return costs_ms


def _read_strategy(broker: MeasuredBroker) -> Strategy:
    (subscription,) = json.loads(broker.get("/subscriptions"))["subscriptions"]
    return Strategy("+".join(broker.count_strategies()), subscription["evaluation"])
