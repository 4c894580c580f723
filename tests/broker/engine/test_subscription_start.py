"""The start of a subscription costs what its results need, and holds up neither publishers nor other subscribers."""

from __future__ import annotations

import gc
import logging
import os
import weakref
from contextlib import closing
from unittest.mock import Mock

import pytest
from support.background_evaluation import RandomlyDeferringCore
from support.clocked import PROLOGUE
from support.counting_core import CountingCore
from support.growth import observation
from support.limited_core import LimitedCore
from support.plans import find_label

from triplewire.broker.engine import core as core_module
from triplewire.broker.engine.background import tasks as background_tasks
from triplewire.broker.errors import DeadlineExceeded
from triplewire.broker.model import ClockTick, OffloadedTaskDone, Query, SnapshotPurpose, Update
from triplewire.broker.readers import pool
from triplewire.broker.store import evaluator
from triplewire.spu.dataflow import codegen, loading, start_costs
from triplewire.spu.dataflow.program import Program
from triplewire.spu.units.naive import NaiveSpu

OBSERVATIONS = [observation(sensor, minute) for sensor in range(300) for minute in range(4)]
LATEST = "SELECT * { { SELECT ?s (MAX(?u) AS ?t) { ?p :by ?s ; :at ?u } GROUP BY ?s } ?o :by ?s ; :at ?t ; :v ?v }"
ENDLESS = "SELECT (COUNT(*) AS ?n) {{ ?a :v ?w . ?b :v ?x . ?c :v ?y . ?d :v ?z FILTER(?w + ?x + ?y + ?z > {}) }}"


@pytest.fixture
def query_s():
    return 60


@pytest.fixture
def broker(monkeypatch, query_s):
    """Return a core that treats its dataset as large, and whose background tasks wait for the test."""
    monkeypatch.setattr(evaluator, "MIN_QUADS_TO_DECLINE_QUERIES", 2)
    monkeypatch.setattr(background_tasks, "_MAX_TRIAL_DURATION_S", 60)
    with closing(RandomlyDeferringCore(0, forks=True, query_s=query_s)) as broker:
        broker.timeout_probability = 0.0
        broker.take(Update(f"{PROLOGUE}INSERT DATA {{ {' . '.join(OBSERVATIONS)} . :alarm a :Alarm }}"))
        yield broker


def subscribe(broker, *texts):
    for text in texts:
        broker.subscribe(Query(PROLOGUE + text))


def finish_trials(broker):
    while trials := [task for task in broker.tasks if task.is_short]:
        (task,) = trials
        broker.tasks.remove(task)
        task.run()
        broker.take(OffloadedTaskDone(task))


def get_reader_statistics(broker):
    return broker.store.query_evaluator.reader_pool.statistics()


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize(
    "text",
    [
        "SELECT ?v { :s1 :made+ ?o . ?o :v ?v }",
        "SELECT (SUM(?v) AS ?sum) { ?o :by :s1 ; :v ?v }",
        "SELECT ?v { ?o :by :s1 ; :v ?v } ORDER BY DESC(?v)",
        "SELECT * { ?alarm a :Alarm OPTIONAL { ?alarm :v ?v } }",
        "DESCRIBE :s1",
    ],
)
def test_first_subscriber_to_a_small_query_needs_no_reader_process(broker, text):
    subscribe(broker, text)
    assert (len(broker.results_by_spuid), get_reader_statistics(broker).forks) == (1, 0)
    broker.check()


@pytest.mark.parametrize("order", ["DESC(?v)", "(-?v)", "DESC(?t)"])
def test_initial_results_from_the_rules_are_in_order(order):
    first = CountingCore(OBSERVATIONS).subscribe(f"SELECT ?v {{ ?o :by :s1 ; :v ?v ; :at ?t }} ORDER BY {order}")
    assert [value.value for (value,) in first.delta.added] == list("3210")


@pytest.mark.slow
def test_all_who_wait_for_a_query_share_one_evaluation(broker):
    subscribe(broker, *[f"SELECT * {{ ?o :{name} ?x }}" for name in ("by", "of", "at", "v", "made")] * 20)
    task_count = 0
    while broker.tasks:
        (task := broker.tasks.pop()).run()
        broker.take(Update(f"{PROLOGUE}INSERT DATA {{ {observation(task_count, 9)} }}"))
        broker.take(OffloadedTaskDone(task))
        task_count += 1
    assert (task_count, len(broker.results_by_spuid), get_reader_statistics(broker).killed) == (5, 100, 0)
    broker.check()


def test_loaded_rows_are_freed_without_a_garbage_collection(broker):
    subscribe(broker, "SELECT * { ?o :v ?x }")
    task = weakref.ref(broker.tasks[0])
    gc.disable()
    try:
        broker.check()
        assert task() is None
    finally:
        gc.enable()


@pytest.mark.slow
def test_short_query_is_answered_while_long_ones_occupy_all_evaluators(broker):
    subscribe(broker, *map(ENDLESS.format, range(10)), LATEST, *map(ENDLESS.format, range(10, 20)))
    finish_trials(broker)
    (results,) = broker.results_by_spuid.values()
    assert (results.rows.total(), len(broker.pending_subscribes), get_reader_statistics(broker).killed) == (300, 20, 2)


@pytest.mark.slow
def test_core_does_not_kill_a_reader_for_each_of_many_similar_queries_with_full_evaluation(broker):
    subscribe(broker, *(ENDLESS.format(f"RAND() + {number}") for number in range(20)))
    assert (len(broker.pending_subscribes), get_reader_statistics(broker).killed) == (20, 2)


@pytest.mark.parametrize("query_s", [0.05])
@pytest.mark.parametrize(
    "text",
    [
        ENDLESS.format(0),
        "SELECT * { ?a :v ?w . ?b :v ?x . ?c :v ?y . ?d :v ?z } ORDER BY (?w + ?x + ?y + ?z) LIMIT 3",
        "SELECT * { ?a :v ?w . ?b :v ?x . ?c :v ?y . ?d :v ?z FILTER(?w + ?x + ?y + ?z < 0) }",
    ],
    ids=["aggregate", "ranking", "join"],
)
def test_clients_are_told_which_setting_their_query_exceeds(broker, text):
    broker.timeout_errors = []
    subscribe(broker, text, text)
    while broker.tasks:
        broker.tasks[0].run()
        broker.take(OffloadedTaskDone(broker.tasks.pop(0)))
    assert ["limits.query_s" in error.description for error in broker.timeout_errors] == [True, True]
    broker.check_state_is_freed()


@pytest.mark.parametrize(
    ("text", "is_internal", "evaluation_s", "is_served"),
    [
        ("SELECT (SUM(?v) AS ?sum) { ?o :v ?v }", False, 10, True),
        ("SELECT (SUM(?v) AS ?sum) { ?o :v ?v }", False, 20, False),
        ("SELECT (SUM(?v) AS ?sum) { ?o :v ?v }", True, 50, True),
        ("SELECT * { ?o :by ?s { SELECT ?s (COUNT(*) AS ?n) { [] :by ?s } GROUP BY ?s } }", False, 50, True),
    ],
    ids=["quick query", "slow query", "no client waits", "the results were in time"],
)
def test_client_whose_state_times_out_waits_only_briefly_for_a_full_evaluation(  # noqa: PLR0917
    broker, monkeypatch, text, is_internal, evaluation_s, is_served
):
    clock = Mock(**{"monotonic.return_value": 0})
    evaluate = NaiveSpu.current_results

    def evaluate_slowly(spu, dataset):
        if spu.stored_results is None:
            clock.monotonic.return_value += evaluation_s
            broker.tasks[0]._raise_if_canceled_or_timed_out()  # as a snapshot does while it waits
        return evaluate(spu, dataset)

    monkeypatch.setattr(background_tasks, "time", clock)
    monkeypatch.setattr(NaiveSpu, "current_results", evaluate_slowly)
    monkeypatch.setattr(Program, "create_state", Mock(side_effect=DeadlineExceeded("simulated timeout")))
    monkeypatch.setattr(loading.StateLoader, "try_rules", lambda *_: None)
    broker.timeout_probability = 1.0
    broker.timeout_errors = []
    broker.subscribe(Query(PROLOGUE + text), is_internal=is_internal)
    while broker.tasks:
        broker.tasks[0].run()
        broker.take(OffloadedTaskDone(broker.tasks.pop(0)))
    assert (len(broker.results_by_spuid), len(broker.timeout_errors)) == (is_served, not is_served)
    assert all("subscription" in error.description for error in broker.timeout_errors)  # its query alone may be in time


def test_rules_load_a_query_about_one_resource_in_the_background_too(broker, monkeypatch):
    monkeypatch.setattr(start_costs, "MAX_INITIAL_STEPS", 0)
    monkeypatch.setattr(start_costs, "_QUADS_PER_ATTEMPTED_STEP", 1)
    subscribe(broker, "SELECT ?v { :s1 :made+ ?o . ?o :v ?v }", "SELECT (SUM(?v) AS ?sum) { ?o :by :s1 ; :v ?v }")
    broker.take(Update(f"{PROLOGUE}DELETE DATA {{ {observation(1, 2)} }} ; INSERT DATA {{ {observation(1, 9)} }}"))
    with monkeypatch.context() as patch:
        patch.delattr(evaluator.PointInTimeDatasetView, "evaluate")
        assert len(broker.tasks) == 2
        while broker.tasks:
            broker.work()
    broker.check()


@pytest.mark.slow
@pytest.mark.parametrize(
    "text",
    [
        LATEST,
        "SELECT ?s (AVG(?v) AS ?mean) { ?o :by ?s ; :v ?v } GROUP BY ?s ORDER BY ?s",
        "SELECT ?o (SUM(?v) AS ?sum) { ?o :v ?v } GROUP BY ?o",
        "SELECT ?minute (AVG(?v) AS ?mean) { ?o :at ?t ; :v ?v } GROUP BY (MINUTES(?t) AS ?minute)",
    ],
)
def test_aggregate_is_evaluated_once_and_not_by_the_first_update(text):
    core = CountingCore(OBSERVATIONS)
    core.subscribe(text)
    assert core.store.evaluations == 1
    assert core.update("INSERT DATA { :o1_3 :v 7 }")
    assert core.store.evaluations == 0
    core.assert_results_are_current()


@pytest.mark.parametrize("max_compilation_s", [60, 0], ids=["with the subscribe", "on clock ticks"])
def test_first_update_compiles_nothing(monkeypatch, max_compilation_s):
    monkeypatch.setattr(core_module, "_MAX_COMPILATION_S", max_compilation_s)
    with closing(LimitedCore()) as core:
        results = core.start("SELECT * { ?s a :C OPTIONAL { ?s :p ?v } FILTER NOT EXISTS { ?s :q [] } }")
        latest = core.start(LATEST)
        assert (core.core.next_clock_tick_at_ns is None) == bool(max_compilation_s)
        while core.core.next_clock_tick_at_ns is not None:
            core.take(ClockTick(False))
        monkeypatch.delattr(codegen, "_compile_code")
        core.update(f"INSERT DATA {{ :a a :C ; :p 1 . :b a :C ; :q 2 . {observation(1, 1)} }}")
        assert (results.rows.total(), latest.rows.total()) == (1, 1)


@pytest.mark.slow
@pytest.mark.parametrize("purpose", SnapshotPurpose)
def test_only_repeated_evaluations_have_a_low_priority(broker, monkeypatch, purpose):
    lowered_pids, lower_priority = [], pool.lower_priority
    monkeypatch.setattr(pool, "lower_priority", lambda pid: (lower_priority(pid), lowered_pids.append(pid)))
    with broker.store.store_lock, closing(broker.store.take_snapshot(lambda: None, None, purpose)):
        expected = [min(os.nice(0) + 10, 19)] * (purpose is SnapshotPurpose.REEVALUATION)
        assert [os.getpriority(os.PRIO_PROCESS, pid) for pid in lowered_pids] == expected


def test_log_shows_the_body_of_a_query_and_why_it_moves(caplog):
    text = "SELECT ?s (COUNT(*) AS ?n) { ?s :p ?o } GROUP BY ?s"
    with closing(LimitedCore(state_rows_per_query=1)) as core, caplog.at_level(logging.INFO):
        core.start("PREFIX unused: <urn:unused:> " * 50 + text)
        core.update("INSERT DATA { :a :p 1 . :b :p 1 }")
    assert caplog.messages[-1].endswith(f"(limits.state_rows_per_query): {text}")


def test_description_names_the_limit_that_has_kept_a_query_out_of_the_dataflow():
    with closing(LimitedCore(state_rows=1)) as core:
        core.update("INSERT DATA { :a :p 1 . :b :p 1 }")
        results = core.start("SELECT ?s (COUNT(*) AS ?n) { ?s :p ?o } GROUP BY ?s")
        assert "(limits.state_rows)" in core.subscriptions.find_query_group(results.spuid).describe_evaluation()


@pytest.mark.parametrize(
    "where",
    [
        "{ SELECT ?s (SAMPLE(?k) AS ?kind) { ?o :by ?s ; :of ?k } GROUP BY ?s ORDER BY DESC(COUNT(*)) ?s LIMIT 3 }",
        "{ SELECT ?s (SAMPLE(?k) AS ?kind) { ?o :by ?s ; :of ?k } GROUP BY ?s ORDER BY DESC(COUNT(*)) }",
        "{ SELECT (SAMPLE(?k) AS ?kind) { [] :of ?k } } OPTIONAL { SELECT ?o ?kind { ?o :of ?kind } ORDER BY ?o }",
    ],
)
def test_order_outside_the_select_that_chooses_stays_incremental(where):
    core, text = CountingCore(OBSERVATIONS[:20]), f"SELECT * {{ {where} }}"
    core.subscribe(text)
    assert find_label(text) != "whole"
    assert core.update(f"INSERT DATA {{ {observation(4, 9)} . {observation(7, 1)} }}")
    core.assert_results_are_current()
