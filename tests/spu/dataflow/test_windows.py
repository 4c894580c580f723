"""Queries that read window indexes have the results of `NaiveSpu`, and the indexes hold only what is recent."""

from __future__ import annotations

from contextlib import closing
from dataclasses import replace
from random import Random

import pytest
from support import timed_queries
from support.background_evaluation import CoreWithFakeClock
from support.clocked import PROLOGUE, SECOND, START, ManualClockCore, time_literal
from support.examples import examples
from support.window_queries import WINDOW_FORMS, WINDOW_SPELLINGS, list_reading_triples, write_window_query

from triplewire.broker.model import Query, Update
from triplewire.spu.units.naive import NaiveSpu

SENSORS = ":s1 :in :room1 ; :limit 0 . :s2 :in :room2 ; :limit 1 . :s3 :in :room1 ; :limit 1"
INSERT_SENSORS = f"INSERT DATA {{ {SENSORS} GRAPH :g1 {{ {SENSORS} }} GRAPH :g2 {{ {SENSORS} }} }}"
EXISTS = write_window_query("exists", "plain")
# Old readings count in these queries, so an index of the recent ones would give wrong results.
NO_WINDOWS = [
    EXISTS.replace("?t >", "?t <"),
    EXISTS.replace("?t >", "?v = 2 || ?t >"),
    EXISTS.replace("; :at ?t ; :v ?v .", "; :v ?v GRAPH :g1 { ?o :at ?t }"),
]


def choose_queries(rng):
    """Return the texts of a few queries."""
    texts = [write_window_query(form, rng.choice([*WINDOW_SPELLINGS])) for form in rng.sample([*WINDOW_FORMS], 3)]
    return [*texts, rng.choice(NO_WINDOWS)]


def choose_instance(rng, texts):
    """Return one of the queries with random constants and names of columns."""
    text = rng.choice(texts).replace("?n", rng.choice(["?n", "?m"]))
    for name in (":s", ":room", "GRAPH :g"):
        text = text.replace(f"{name}1", f"{name}{rng.randint(1, 2)}")
    return text


def write_random_update(rng, now):
    """Return an update that adds, changes or removes readings, or parts of them."""
    operations = []
    for _ in range(rng.randint(1, 3)):
        name, sensor = f":o{rng.randrange(6)}", f":s{rng.randint(1, 3)}"
        time = time_literal((now - START) // SECOND + rng.choice([-90, -60, -50, -10, 0, 20]))
        if rng.random() < 0.2:
            time = timed_queries.time(rng, now)
        triples = list_reading_triples(name, sensor, time, rng.choice(["0e0", "0.5e0", "2e0"]))
        verb, text = rng.choice(
            [
                *[("INSERT DATA", " . ".join(triples))] * 3,
                ("INSERT DATA", rng.choice(triples)),
                ("DELETE WHERE", f"{name} {rng.choice([':by', ':at', '?p'])} ?x"),
                ("DELETE WHERE", f"?x :made {name} . {name} ?p ?y"),
                (rng.choice(["INSERT DATA", "DELETE DATA"]), f"{sensor} :in :room{rng.randint(1, 2)}"),
            ]
        )
        blocks = rng.sample([text, f"GRAPH :g1 {{ {text} }}", f"GRAPH :g2 {{ {text} }}"], rng.randint(1, 3))
        operations += [f"{verb} {{ {block} }}" for block in blocks]
    return " ; ".join(operations)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(examples(60)))
@pytest.mark.hypothesis
def test_windows_equal_full_evaluation_while_time_passes_and_is_set_back(seed):
    rng, core = Random(seed), ManualClockCore(union_default_graph=seed % 3 == 2)
    texts = choose_queries(rng)
    core.update(INSERT_SENSORS)
    for step in range(80):
        if step % 6 == 5:
            core.subscribe(choose_instance(rng, texts))
        if rng.random() < 0.6:
            core.update(write_random_update(rng, core.now))
        else:
            seconds = rng.choice([10, 10, 20, 50, 60, -70])
            core.pass_to(core.now + seconds * SECOND, set_back=seconds < 0)
        core.store.now_ns = core.now
        for view in core.views_by_spuid.values():
            assert view.bag == NaiveSpu(view.query).evaluate(core.store).bag(), view.query.sparql


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(examples(60)))
@pytest.mark.hypothesis
def test_windows_equal_full_evaluation_when_they_are_loaded_during_writes(seed):
    rng = Random(seed)
    texts = choose_queries(rng)
    with closing(CoreWithFakeClock(seed)) as core:
        if seed % 3:
            core.steps = 10**6  # only loads move to the background, and no limit disables an index
        core.take(Update(PROLOGUE + INSERT_SENSORS))
        for _ in range(30):
            core.subscribe(Query(PROLOGUE + choose_instance(rng, texts)))
            while len(core.results_by_spuid) > 4:
                core.unsubscribe()
            for _ in range(2):
                core.take(Update(PROLOGUE + write_random_update(rng, core.now)))
                core.work()
            core.now_s += 10
            core.pass_to(core.now + rng.choice([0, 10, 30]) * SECOND)
            if rng.random() < 0.5:
                core.run_until_idle()
                core.store.now_ns = core.now
                core.check()
        core.run_until_idle()
        core.check_state_is_freed()


def write_readings(sensor, seconds):
    readings = (list_reading_triples(f"{sensor}_{second}", sensor, time_literal(second), 1) for second in seconds)
    return f"INSERT DATA {{ {' . '.join(triple for triples in readings for triple in triples)} }}"


@pytest.mark.parametrize("is_loaded", [False, True])
@pytest.mark.parametrize(
    ("time", "second"),
    [(time_literal(-60), 0), (time_literal(0).replace("Z", ""), 30)],
    ids=["at the cutoff", "without a zone"],
)
def test_index_has_each_copy_of_a_barely_recent_event(time, second, is_loaded):
    core = ManualClockCore(union_default_graph=True)
    insert = f"INSERT DATA {{ :o :by :s1 ; :at {time} GRAPH :g1 {{ :o :by :s1 }} }}"
    if is_loaded:
        core.update(insert)
    view = core.subscribe("SELECT * { ?s :in ?room . ?o :by ?s ; :at ?t FILTER(NOW() - ?t <= 'PT1M'^^xsd:duration) }")
    core.update(insert)
    core.pass_to(START + second * SECOND)
    core.update("INSERT DATA { :s1 :in :room1 }")
    assert core.subscriptions.network.window_row_count == 1
    assert view.bag == core.fresh(view.query)


def test_instances_share_an_index_that_drops_expired_and_deleted_events():
    core = ManualClockCore()
    network = core.subscriptions.network
    core.update(f"{INSERT_SENSORS} ; {write_readings(':s1', [-100, -50, -10, 0])}")
    for room in range(5):
        core.subscribe(EXISTS.replace(":room1", f":room{room}"))
    assert network.window_row_count == 3
    core.update(write_readings(":s2", [-200]))
    core.update("DELETE WHERE { :s1_0 ?p ?x }")
    assert network.window_row_count == 2
    core.pass_to(START + 20 * SECOND)
    assert network.window_row_count == 1


def test_index_for_a_constant_sensor_has_no_other_sensors():
    core = ManualClockCore()
    core.update(f"{write_readings(':s1', [0])} ; {write_readings(':s2', [0])}")
    core.subscribe(write_window_query("rows", "constant sensor").replace(":v ?v .", ":v ?v . ?s :made ?o ."))
    core.update(write_readings(":s2", [1]))
    assert core.subscriptions.network.window_row_count == 1


@pytest.mark.parametrize("initial_count", [1, 100])
def test_past_of_a_recently_seen_sensor_is_not_indexed(initial_count):
    core = ManualClockCore()
    core.update(f"INSERT DATA {{ :s1 :seen {time_literal(0)} }} ; {write_readings(':s1', range(initial_count))}")
    view = core.subscribe("SELECT * { ?o :by ?s ; :v ?v . ?s :seen ?t FILTER(?t > NOW() - 'PT1M'^^xsd:duration) }")
    core.update(write_readings(":s1", range(100)))
    assert core.subscriptions.network.window_row_count == 0
    assert view.bag.total() == 100


@pytest.mark.parametrize("limit", ["state_rows", "state_rows_per_query"])
@pytest.mark.parametrize("initial_count", [1, 10])
def test_window_over_a_limit_works_without_its_index(limit, initial_count):
    core = ManualClockCore()
    network = core.subscriptions.network
    network.limits = replace(network.limits, **{limit: 5})
    core.update(f"{INSERT_SENSORS} ; {write_readings(':s1', range(initial_count))}")
    view = core.subscribe(EXISTS)
    core.update(write_readings(":s1", range(10)))
    assert network.window_row_count == 0
    for second, row_count in [(68, 1), (70, 0)]:
        core.pass_to(START + second * SECOND)
        assert view.bag.total() == row_count


def test_distinct_does_not_read_a_long_window():
    core = ManualClockCore()
    core.update(f"{INSERT_SENSORS} ; {write_readings(':s1', range(300))}")
    view = core.subscribe(write_window_query("distinct", "plain").replace("?v > 0", "?v > 1"))
    budget = core.subscriptions.network.budget
    before = budget.step_count
    core.update("INSERT DATA { :s1_0 :v 2 }")
    assert view.bag.total() == 1
    assert budget.step_count - before < 300


def test_cutoff_that_an_optional_may_leave_unbound_is_not_substituted():
    core = ManualClockCore()
    view = core.subscribe(
        """SELECT ?o { ?o :by ?s ; :at ?t OPTIONAL { ?s :limit 0 BIND(NOW() - 'PT1M'^^xsd:duration AS ?since) }
            FILTER(?t > ?since) }"""
    )
    core.update(f"{INSERT_SENSORS} ; {write_readings(':s1', [-90, 0])} ; {write_readings(':s2', [0])}")
    assert view.bag.total() == 1


@pytest.mark.slow
def test_query_whose_result_flips_during_its_load_does_not_read_the_past():
    with closing(CoreWithFakeClock(0)) as core:
        core.take(Update(f"{PROLOGUE} {INSERT_SENSORS} ; {write_readings(':s1', range(-600, -100))}"))
        core.timeout_probability = 1
        core.steps = 10**6
        core.subscribe(Query(PROLOGUE + EXISTS))
        assert core.tasks
        core.take(Update(PROLOGUE + write_readings(":s1", [0])))
        core.check()
        assert core.subscriptions.network.budget.step_count < 500
