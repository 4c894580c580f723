"""Cost of an update that affects one of very many standing queries, compared with that query alone.

Each measurement runs in a separate process. `naive` evaluates every query again after each update, as SEPA does.
"""

from __future__ import annotations

import gc
import os
import time
from dataclasses import dataclass

import pytest
from support.benchmarks import (
    BenchmarkTable,
    TimedUpdate,
    call_in_subprocess,
    memory_core,
    quantile,
    resident_mb,
    subscribe_on_core,
)

from triplewire.broker.model import Query, Update

MAX_STANDING_QUERIES = int(os.environ.get("TRIPLEWIRE_STANDING", "1000000"))
UPDATES = 200
PREFIXES = "PREFIX s: <https://schema.org/> PREFIX : <http://example.org/> "
WARM_UP = 20
TIME_LIMIT_S = 4.0  # per measurement; slow cases run fewer updates
ROOMS, SENSORS, OBSERVATIONS = 1000, 10, 5
pytestmark = pytest.mark.timeout(3600)


class Sent:
    """Scenario with the chat's SENT query for many receivers. An update sends one message."""

    prepared = ()

    def __init__(self, count):
        self.count = count

    def query(self, number):
        return (
            f"{PREFIXES} SELECT ?message ?sender ?text ?time WHERE {{ ?message a s:Message ; s:text ?text ; "
            f"s:sender ?sender ; s:toRecipient {self.receiver(number)} ; s:dateSent ?time }}"
        )

    def receiver(self, number):
        return f"<http://example.org/r{number}>"

    def update(self, number):
        receiver = number * 7919 % self.count
        return (
            f"{PREFIXES} INSERT DATA {{ :m{number} a s:Message ; s:text 'x{number}' ; s:sender :a ; "
            f"s:toRecipient :r{receiver} ; s:dateSent {number} }}"
        )

    def check(self, number, timed, _):
        ((row, times),) = timed.delta().added.items()
        assert times == 1 and row[2].value == f"x{number}"


class Prefixed(Sent):
    """The SENT scenario with prefixed names instead of full IRIs."""

    def receiver(self, number):
        return f":r{number}"


class Shapes(Sent):
    """Scenario of queries with distinct predicates and one to ten patterns."""

    def query(self, number):
        patterns = " ; ".join(f":p{number}_{index} ?v{index}" for index in range(number % 10 + 1))
        return f"{PREFIXES} SELECT * {{ ?s {patterns} }}"

    def update(self, number):
        # Updates always target a query of four patterns.
        shape = number * 10 % self.count + 3 if self.count > 3 else 0
        patterns = " ; ".join(f":p{shape}_{index} {number}" for index in range(shape % 10 + 1))
        return f"{PREFIXES} INSERT DATA {{ :s{number} {patterns} }}"

    def check(self, number, timed, _):
        ((row, times),) = timed.delta().added.items()
        assert times == 1 and row[1].value == str(number)


class FourPatterns(Shapes):
    """Baseline for `Shapes`: its four-pattern query alone."""

    def query(self, number):
        return super().query(number + 3)

    def update(self, number):
        patterns = " ; ".join(f":p3_{index} {number}" for index in range(4))
        return f"{PREFIXES} INSERT DATA {{ :s{number} {patterns} }}"


class Thresholds(Sent):
    """Scenario of alarms, each with a different threshold."""

    value = 0

    def query(self, number):
        return f"{PREFIXES} SELECT ?s ?v {{ ?s :value ?v FILTER(?v > {number}) }}"

    def update(self, number):
        return f"{PREFIXES} INSERT DATA {{ :s{number} :value {self.highest_exceeded()}.5 }}"

    def highest_exceeded(self):
        raise NotImplementedError

    def check(self, _, timed, __):
        assert len(timed.messages) == self.highest_exceeded() + 1
        assert all(
            notification.delta.added.total() == 1 and not notification.delta.removed
            for _, notification in timed.messages
        )


class FewThresholds(Thresholds):
    """Threshold scenario in which a value exceeds ten thresholds."""

    def highest_exceeded(self):
        return min(9, self.count - 1)


class ManyThresholds(Thresholds):
    """Threshold scenario in which a value exceeds 90 % of the thresholds."""

    def highest_exceeded(self):
        return self.count * 9 // 10


class NoThresholds(Thresholds):
    """Threshold scenario in which a value exceeds no threshold."""

    def highest_exceeded(self):
        return -1

    def update(self, number):
        return f"{PREFIXES} INSERT DATA {{ :s{number} :value -{number}.5 }}"


class Optional(Sent):
    """Scenario of messages with an optional read time. Updates alternate between sending and reading."""

    def query(self, number):
        return (
            f"{PREFIXES} SELECT ?message ?text ?read WHERE {{ ?message a s:Message ; s:text ?text ; "
            f"s:toRecipient {self.receiver(number)} OPTIONAL {{ ?message s:dateRead ?read }} }}"
        )

    def update(self, number):
        message = number // 2
        if number % 2:
            return f"{PREFIXES} INSERT DATA {{ :m{message} s:dateRead {number} }}"
        receiver = message * 7919 % self.count
        return (
            f"{PREFIXES} INSERT DATA {{ :m{message} a s:Message ; s:text 'x{message}' ; s:toRecipient :r{receiver} }}"
        )

    def check(self, number, timed, _):
        delta = timed.delta()
        ((row, _),) = delta.added.items()
        assert row[1].value == f"x{number // 2}"
        assert (row[2] is None) == (number % 2 == 0) and delta.removed.total() == number % 2


class Averages(Sent):
    """Scenario with the mean of each sensor in a room. An update adds one observation."""

    @property
    def prepared(self):
        for room in range(self.count):
            triples = []
            for sensor in range(SENSORS):
                name = f":s{room}_{sensor}"
                triples.append(f"{name} :isHostedBy :room{room} .")
                triples += [
                    f"{name}_o{index} :madeBySensor {name} ; :hasSimpleResult {index} ."
                    for index in range(OBSERVATIONS)
                ]
            yield f"{PREFIXES} INSERT DATA {{ {' '.join(triples)} }}"

    def query(self, number):
        return (
            f"{PREFIXES} SELECT ?sensor (AVG(?v) AS ?mean) {{ ?sensor :isHostedBy <http://example.org/room{number}> . "
            "?o :madeBySensor ?sensor ; :hasSimpleResult ?v } GROUP BY ?sensor"
        )

    def update(self, number):
        sensor = f":s{number * 7919 % self.count}_{number % SENSORS}"
        return f"{PREFIXES} INSERT DATA {{ :n{number} :madeBySensor {sensor} ; :hasSimpleResult {number + 7} }}"

    def check(self, number, timed, core):
        delta = timed.delta()
        assert delta.added.total() == delta.removed.total() == 1
        ((row, _),) = delta.added.items()
        fresh = core._store.evaluate(Query(self.query(number * 7919 % self.count))).rows
        assert row in fresh


@dataclass
class Measured:
    """Timings and memory of one scenario."""

    core: list
    encoded: list
    cpu: list
    subscribe_s: float
    kb: float
    collection_s: float


def measure(scenario, naive):
    """Subscribe to a scenario's queries, and time its updates."""
    core = memory_core(naive=naive)
    for text in scenario.prepared:
        core.execute_request(Update(text))
    gc.collect()
    before, started_at = resident_mb(), time.perf_counter()
    for number in range(scenario.count):
        subscribe_on_core(core, scenario.query(number))
    subscribe_s = (time.perf_counter() - started_at) / scenario.count
    kb = (resident_mb() - before) * 1024 / scenario.count
    started_at = time.perf_counter()
    gc.collect()
    collection_s = time.perf_counter() - started_at
    timings = []
    deadline = time.perf_counter() + TIME_LIMIT_S
    for number in range(UPDATES + WARM_UP):
        timed = TimedUpdate(core, scenario.update(number))
        scenario.check(number, timed, core)
        timings.append((timed.core_s, timed.told_s, timed.cpu_s))
        if number and time.perf_counter() > deadline:  # the first update only warms up
            break
    warm = WARM_UP if len(timings) > 2 * WARM_UP else 1
    core_s, told_s, cpu_s = map(list, zip(*timings[warm:], strict=True))
    return Measured(core_s, told_s, cpu_s, subscribe_s, kb, collection_s)


@pytest.fixture(scope="module")
def table():
    result = BenchmarkTable(
        "one update among standing queries; times in us unless noted",
        *("queries", "standing", "unit", "updates", "core p50", "p99", "as texts p50", "p99"),
        *("CPU p99", ": alone", "to hold one", "KB each", "full gc ms"),
    )
    yield result
    result.print()


CASES = {
    "SENT": (Sent, Sent, [1, 1000, 100_000, 1_000_000], 1000),
    "SENT, by prefixed names": (Prefixed, Prefixed, [1000], 0),
    "other shapes": (Shapes, FourPatterns, [1000], 1000),
    "FILTER(?v > c), few": (FewThresholds, FewThresholds, [10_000], 10_000),
    "FILTER(?v > c), many": (ManyThresholds, ManyThresholds, [10_000], 0),
    "FILTER(?v > c), none": (NoThresholds, NoThresholds, [10_000], 0),
    "OPTIONAL": (Optional, Optional, [1000, 100_000], 1000),
    "AVG by sensor in a room": (Averages, Averages, [ROOMS], ROOMS),
}


@pytest.mark.parametrize("name", CASES)
def test_reports_update_latency_by_number_of_subscribed_queries(name, table):
    scenario, single, counts, max_naive = CASES[name]
    counts = [count for count in counts if count <= MAX_STANDING_QUERIES]
    naive_counts = [count for count in counts if 1 < count <= max_naive]
    runs = [*((count, False) for count in counts), *((count, True) for count in naive_counts)]
    baseline = quantile(call_in_subprocess(measure, single(1), False).core, 0.5)
    for count, naive in runs:
        result = call_in_subprocess(measure, scenario(count), naive)
        core, encoded = (
            [quantile(times, share) * 1e6 for share in (0.5, 0.99)] for times in (result.core, result.encoded)
        )
        table.add(
            *(name, count, "naive" if naive else "ours", len(result.core), *core, *encoded),
            quantile(result.cpu, 0.99) * 1e6,
            f"{core[0] / baseline / 1e6:.2f}",
            *(result.subscribe_s * 1e6, f"{result.kb:.1f}" if count > 1 else None, result.collection_s * 1e3),
        )
