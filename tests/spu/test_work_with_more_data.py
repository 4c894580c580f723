"""With 16 times the data, an update of a path, a window or the latest observations takes at most twice the steps."""

from __future__ import annotations

from itertools import product
from random import Random
from unittest.mock import patch

import pytest
from support.alarms import TW, AlarmBroker
from support.clocked import SECOND, START, time_literal
from support.counting_core import CountingCore
from support.growth import GROWTH, count_work, observation, toggle
from support.window_queries import WINDOW_FORMS, WINDOW_SPELLINGS, list_reading_triples, write_window_query

from triplewire.spu.dataflow import start_costs, tables


def build_tree(size, name="n"):
    """Return a tree whose depth grows with its size, with a reading for each node."""
    rng = Random(1)
    parents = {number: rng.randrange(max(0, number - 10), number) for number in range(1, size)}
    return [f":{name}{parent} :link :{name}{number} . :{name}{number} :v 0" for number, parent in parents.items()]


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    "where",
    [
        ":n0 :link+ ?x",
        ":n0 (:link|^:link)+ ?x",
        "?x (^:link)* :n0",
        pytest.param(":n0 (:link|^:link)* ?x . ?x :v ?v", marks=pytest.mark.slow),
        pytest.param("?x :v ?v FILTER EXISTS { ?x (:link|^:link)+ :n0 }", marks=pytest.mark.slow),
    ],
)
def test_path_from_a_constant_does_not_grow_with_the_network(where):
    work = []
    for size in (100, 100 * GROWTH):
        core, last = CountingCore(build_tree(size)), f":n{size - 1}"
        core.subscribe(f"SELECT * {{ {where} }}")
        leaf, cycle = f"{last} :link :leaf . :leaf :v 1", f"{last} :link :n{size - 30}"
        work.append(count_work(core, toggle(leaf, cycle, f"{last} :link :n0", f"{last} :v 2", ":far :link :away")))
    assert work[1] <= 2 * work[0]


@pytest.mark.slow
def test_path_does_not_grow_with_the_instances_of_other_networks():
    work = []
    for count in (2, 2 * GROWTH):
        core = CountingCore(triple for number in range(count) for triple in build_tree(80, f"t{number}_"))
        for number in range(count):
            core.subscribe(f"SELECT * {{ :t{number}_0 (:link|^:link)+ ?x }}")
        count_work(core, toggle(":t0_5 :link :first") * 10)  # the first writes build the reachability
        work.append(count_work(core, toggle(":t1_79 :link :leaf", ":t1_79 :link :t1_60")))
        assert core.registry.query_group_count == 1
    assert work[1] <= 2 * work[0]


LATER = "?p EXTRA :at ?u ; BY ?s FILTER(?u > ?t)"
READING = "?o EXTRA :at ?t ; BY ?s ; :v ?v ."
MAXIMUM = "{ SELECT ?s KEY (MAX(?u) AS ?t) { ?p EXTRA :at ?u ; BY ?s } GROUP BY ?s KEY }"


@pytest.mark.slow
@pytest.mark.parametrize("by", [":by", "^:made"])
@pytest.mark.parametrize(
    ("sensor", "extra"), [("", ""), ("?s a :Sensor ; :observes ?q .", ":of ?q ;"), ("?s a :Sensor .", ":of :heat ;")]
)
@pytest.mark.parametrize(
    "where",
    [
        f"{READING} FILTER NOT EXISTS {{ {LATER} }}",
        f"{READING} OPTIONAL {{ {LATER} }} FILTER(!BOUND(?p))",
        f"{READING} MINUS {{ {READING} {LATER} }}",
        f"{MAXIMUM} {READING}",
        f"{READING} {MAXIMUM}",
        f"{MAXIMUM.replace('?t', '?last')} {READING} FILTER(?t = ?last)",
    ],
    ids=["not exists", "optional", "minus", "max first", "max last", "max and filter"],
)
def test_latest_observations_do_not_grow_with_the_number_of_sensors(monkeypatch, where, sensor, extra, by):
    monkeypatch.setattr(tables, "MAX_CACHED_BUCKET_SIZE", 2)  # the sizes of all buckets are unknown, as in large data
    monkeypatch.setattr(start_costs, "MAX_INITIAL_STEPS", 0)  # or only the smaller dataset would start with full caches
    where = where.replace("EXTRA", extra).replace("BY ?s ;", f"{by} ?s ;").replace("; BY", f"; {by}")
    work = []
    for count in (6, 6 * GROWTH):
        sensors = (f":s{number} a :Sensor ; :observes :heat" for number in range(count))
        history = (observation(number, minute) for number in range(count) for minute in range(4 + (number != 1)))
        core = CountingCore([*sensors, *history])
        core.subscribe(f"SELECT * {{ {sensor} {where.replace('KEY', '?q' * ('?q' in extra))} }}")
        core.update(f"INSERT DATA {{ {observation(1, 9)} }} ; DELETE DATA {{ {observation(1, 0)} }}")
        core.update(f"DELETE DATA {{ {observation(1, 9)} }}")
        work.append(count_work(core, toggle(observation(1, 4), observation(1, 0))))
    assert work[1] <= 2 * work[0]


def test_maximum_after_the_patterns_does_not_grow_with_the_history():
    where = f"{READING} {MAXIMUM}".replace("EXTRA", "").replace("KEY", "").replace("; BY", "; :by")
    work = []
    for length in (10, 10 * GROWTH):
        core = CountingCore(observation(number, minute) for number in range(3) for minute in range(length))
        core.subscribe(f"SELECT * {{ {where} }}")
        core.update(f"INSERT DATA {{ {observation(1, length)} }}")
        work.append(count_work(core, toggle(observation(1, length + 1))))
    assert work[1] <= 2 * work[0]


def insert_readings(broker, seconds, value):
    """Insert readings of one sensor into the default graph and a named graph."""
    triples = [":s1 :in :room1 ; :limit 0"]
    for second in seconds:
        triples += list_reading_triples(f":o{second + 10**6}", ":s1", time_literal(second), value)
    text = " . ".join(triples)
    broker.update(f"INSERT DATA {{ {text} GRAPH :g1 {{ {text} }} }}")


def count_work_of_peaks(query, past_length, normal_value="0e0"):
    """Return the steps that a subscription and an alarm rule take for two peaks. Neither may need an evaluation."""
    with AlarmBroker() as broker:
        insert_readings(broker, [*range(-100 - past_length, -100), -20], normal_value)
        view = broker.subscribe(query)
        broker.reload(alarms={"hot": {"query": query, "key": "s", "when": "?n > 0", "graph": "urn:alarms"}})
        broker.pass_to(START + 1)
        network = broker.subscriptions.network
        network.clear_caches()
        before = network.budget.step_count
        for second, value in [(1, "2.5e0"), (50, "0e0"), (70, "0e0"), (80, "0.5e0"), (130, "0e0"), (150, "0e0")]:
            with patch.object(broker.store, "evaluate", wraps=broker.store.evaluate) as evaluate:
                broker.pass_to(START + second * SECOND)
                insert_readings(broker, [second], value)
            assert not evaluate.called
            assert view.bag == broker.fresh(view.query)
            # An alarm whose row has vanished ends only when it is acknowledged.
            broker.update(f"{TW} WITH <urn:alarms> INSERT {{ ?a tw:seenAt ?t }} WHERE {{ ?a tw:missingSince ?t }}")
        assert broker.counts == (2, 2)
        return network.budget.step_count - before


@pytest.mark.slow
@pytest.mark.parametrize(
    ("spelling", "form"),
    dict.fromkeys(
        [
            *zip(WINDOW_SPELLINGS, WINDOW_FORMS, strict=True),
            *product(["plain", "graph", "inner bind", "constant sensor"], WINDOW_FORMS),
            *product(WINDOW_SPELLINGS, ["optional"]),
        ]
    ),
)
def test_window_does_not_grow_with_the_past(form, spelling):
    query = write_window_query(form, spelling)
    assert count_work_of_peaks(query, 20 * GROWTH) <= 1.2 * count_work_of_peaks(query, 20)


@pytest.mark.slow
def test_first_double_among_the_integers_of_a_window_does_not_read_the_past():
    query = write_window_query("mean", "plain")
    assert count_work_of_peaks(query, 70 * GROWTH, "0") <= 1.2 * count_work_of_peaks(query, 70, "0")


@pytest.mark.slow
def test_mean_of_the_latest_doubles_does_not_grow_with_the_past():
    query = """SELECT ?s (AVG(?v) AS ?n) {
        { SELECT ?sensor (MAX(?u) AS ?t) { ?any :by ?sensor ; :at ?u } GROUP BY ?sensor }
        ?o :by ?sensor ; :at ?t ; :v ?v . ?sensor :in ?s
    } GROUP BY ?s"""
    assert count_work_of_peaks(query, 70 * GROWTH) <= 1.2 * count_work_of_peaks(query, 70)
