"""Overhead of update planning over Oxigraph's own work: for a cached shape, a new shape, and large data."""

from __future__ import annotations

import statistics
import time

import pyoxigraph
import pytest

from triplewire.broker.config import LimitsConfig, SparqlConfig
from triplewire.broker.dataset.writes.delta_writer import write_delta
from triplewire.broker.model import Update
from triplewire.broker.sparql.guard import check_update_limits
from triplewire.broker.sparql.network_access import restrict_remote_access
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.update import plan
from triplewire.broker.update.general_planner import GeneralUpdatePlanner
from triplewire.broker.update.plain_data import InsertOrDeleteDataPlanner

UPDATES = 1500
WARM_UP = 300
TRIPLES = 10_000
OPERATIONS = 4000
PROLOGUE = """PREFIX sosa: <http://www.w3.org/ns/sosa/>
PREFIX qudt: <http://qudt.org/schema/qudt/>
PREFIX xsd: <http://www.w3.org/2001/XMLSchema#>
PREFIX rdf: <http://www.w3.org/1999/02/22-rdf-syntax-ns#>
PREFIX unit: <http://qudt.org/vocab/unit/>
"""


def sensor(number):
    """Build an update that replaces a sensor's value."""
    return (
        f"{PROLOGUE} DELETE {{ ?obs sosa:hasSimpleResult ?old }} INSERT {{ ?obs sosa:hasSimpleResult "
        f'"{number / 10}" }} '
        f"WHERE {{ ?obs a sosa:Observation ; sosa:madeBySensor <http://example.org/sensor/{number % 100}> . "
        "OPTIONAL { ?obs sosa:hasSimpleResult ?old } }"
    )


def update_value(number):
    """Build the monitoring application's UPDATE_VALUE with its forced bindings."""
    seen = f"<http://example.org/observation/{number % 100}>"
    value = f'"{number / 10}"^^xsd:decimal'
    at = f'"2026-01-01T00:{number // 60 % 60:02}:{number % 60:02}Z"^^xsd:dateTimeStamp'
    return (
        f"{PROLOGUE} DELETE {{ ?quantity qudt:numericValue ?valueBefore . {seen} sosa:resultTime ?timeBefore }} "
        f"INSERT {{ ?quantity qudt:numericValue {value} . {seen} sosa:resultTime {at} }} "
        f"WHERE {{ {seen} a sosa:Observation ; sosa:hasResult ?quantity "
        f"OPTIONAL {{ ?quantity qudt:numericValue ?valueBefore }} OPTIONAL {{ {seen} sosa:resultTime ?timeBefore }} }}"
    )


def five_triples(number):
    """Build a small INSERT DATA."""
    return (
        f"{PROLOGUE} INSERT DATA {{ <http://example.org/o/{number}> a sosa:Observation ; "
        f'sosa:hasSimpleResult "{number}" ; sosa:madeBySensor <http://example.org/sensor/{number % 100}> ; '
        f'sosa:resultTime "2026-01-01T00:00:00Z"^^xsd:dateTime ; sosa:usedProcedure <http://example.org/{number}> }}'
    )


def one_value(number):
    """Build a DELETE and INSERT of one value."""
    subject = f"<http://example.org/sensor/{number % 7}> <http://example.org/value>"
    return f"DELETE {{ {subject} ?old }} INSERT {{ {subject} {number} }} WHERE {{ OPTIONAL {{ {subject} ?old }} }}"


class Rows(list):
    """Fully evaluated query solutions."""


class TimedStore:
    """Oxigraph store that measures the time spent in its methods."""

    def __init__(self):
        self.store = OxigraphStore()
        self.seconds = 0.0

    def __getattr__(self, name):
        method = getattr(self.store, name)

        def timed(*args, **options):
            started = time.perf_counter()
            result = method(*args, **options)
            if name == "query":
                result = Rows(result)
            self.seconds += time.perf_counter() - started
            return result

        return timed

    def __contains__(self, quad):
        return quad in self.store


class UpdateApplier:
    """The embedded store's steps from an update text to a written delta."""

    def __init__(self, store=None):
        self.store = store or OxigraphStore()
        self.sparql, self.limits = SparqlConfig(), LimitsConfig()
        self.planner = GeneralUpdatePlanner(self.sparql.base_iri, self.sparql.prefixes, lambda _: [])
        self.plain_planner = InsertOrDeleteDataPlanner(self.sparql, self.limits)

    def apply(self, text):
        """Apply an update and return its delta."""
        delta = self.plain_planner.compute_delta(self.store, Update(text))
        if delta is None:
            check_update_limits(text, self.limits)
            delta = self.planner.compute_delta(self.store, Update(restrict_remote_access(text, self.sparql)))
        if delta:
            write_delta(self.store, delta)
        return delta


@pytest.fixture
def timed(monkeypatch):
    """Timed store with a hundred sensors. Time in `pyoxigraph.parse` counts as well."""
    store = TimedStore()
    for number in range(100):
        store.store.update(
            f"{PROLOGUE} INSERT DATA {{ <http://example.org/observation/{number}> a sosa:Observation ; "
            "sosa:madeBySensor "
            f"<http://example.org/sensor/{number}> ; sosa:hasResult <http://example.org/q/{number}> }}"
        )
    parse = pyoxigraph.parse

    def timed_parse(*args, **options):
        started = time.perf_counter()
        quads = list(parse(*args, **options))
        store.seconds += time.perf_counter() - started
        return iter(quads)

    monkeypatch.setattr(pyoxigraph, "parse", timed_parse)
    monkeypatch.setattr(plan, "QuerySolutions", Rows)
    return store


@pytest.mark.parametrize("text_of", [sensor, update_value, five_triples, one_value])
def test_reports_planning_time_of_repeated_updates_that_differ_only_in_constants(text_of, timed):
    applier = UpdateApplier(timed)
    own, totals = [], []
    for number in range(UPDATES):
        text, timed.seconds = text_of(number), 0.0
        started = time.perf_counter()
        delta = applier.apply(text)
        seconds = time.perf_counter() - started
        totals.append(seconds)
        own.append(seconds - timed.seconds)
        assert delta.inserted
    warm, total = (statistics.median(times[WARM_UP:]) * 1e6 for times in (own, totals))
    print(
        f"\n{text_of.__name__}: own work {warm:.0f} us of {total:.0f} us, with Oxigraph's ratio "
        f"{total / (total - warm):.2f}; first time {own[0] * 1e6:.0f} us"
    )


def test_reports_planning_time_of_updates_that_miss_the_plan_cache(timed):
    applier = UpdateApplier(timed)
    own = []
    for number in range(UPDATES):
        text, timed.seconds = update_value(number).replace("?quantity", f"?quantity{number}"), 0.0
        started = time.perf_counter()
        assert applier.apply(text).inserted
        own.append(time.perf_counter() - started - timed.seconds)
    print(
        f"\nnew shapes: own work {statistics.median(own) * 1e6:.0f} us, p99 {sorted(own)[-UPDATES // 100] * 1e6:.0f} us"
    )


@pytest.mark.parametrize("kind", ["strings", "numbers", "both"])
def test_reports_time_of_inserting_10000_triples_compared_with_oxigraph(kind):
    ratios, ours = [], []
    for turn in range(9):
        values = (str(n) if kind == "numbers" or (kind == "both" and n % 2) else f'"{n}"' for n in range(TRIPLES))
        triples = (
            f"<http://example.org/{turn}/{n}> <http://example.org/value> {value} ." for n, value in enumerate(values)
        )
        text, applier, reference = (
            f"INSERT DATA {{ {' '.join(triples)} }}",
            UpdateApplier(),
            OxigraphStore(),
        )
        started = time.perf_counter()
        delta = applier.apply(text)
        applied_s = time.perf_counter() - started
        started = time.perf_counter()
        reference.update(text)
        ratios.append(applied_s / (time.perf_counter() - started))
        ours.append(applied_s)
        assert delta.inserted == set(reference) == set(applier.store)
    print(f"\n{TRIPLES} triples, {kind}: {min(ours) * 1e3:.0f} ms, ratio {statistics.median(ratios):.2f}")


def test_reports_how_update_time_grows_with_the_number_of_operations_in_a_request():
    seconds = {}
    for count in (OPERATIONS // 4, OPERATIONS):
        text = " ; ".join(f"PREFIX p{n}: <http://x/{n}/> INSERT DATA {{ p{n}:a p{n}:b {n} }}" for n in range(count))
        started = time.perf_counter()
        assert len(UpdateApplier().apply(text).inserted) == count
        seconds[count] = time.perf_counter() - started
    few, many = seconds.values()
    print(f"\n{OPERATIONS} operations with a prefix each: {many:.2f} s, {many / few:.1f} times a quarter of them")
