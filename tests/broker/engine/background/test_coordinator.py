"""Background evaluation: notifications add up to the current results, whatever runs and whenever it ends."""

from __future__ import annotations

import os
from functools import partial
from types import SimpleNamespace
from unittest.mock import patch

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from support.background_evaluation import RandomlyDeferringCore
from support.examples import examples
from support.query_strategies import FULL, PROLOGUE, aggregates, queries
from support.random_updates import NUMBERS, UpdateGenerator, find_wanted_patterns

from triplewire.broker.config import LimitsConfig
from triplewire.broker.engine.background import core_retries
from triplewire.broker.engine.background import tasks as background_tasks
from triplewire.broker.errors import ShuttingDown, StoreError
from triplewire.broker.model import OffloadedTaskDone, Query, Update
from triplewire.broker.store.evaluator import PointInTimeDatasetView
from triplewire.spu.analysis.analysis import analyze_query

LIMITS = LimitsConfig()
EXAMPLES = int(os.environ.get("TRIPLEWIRE_EXAMPLES", examples(300)))
# Sums of these numbers are exact in any order.
EXACT_NUMBERS = tuple(
    number for number in NUMBERS if number.datatype.value.endswith(("integer", "decimal")) and number.value != "1.0"
)
INCREMENTAL_QUERIES = tuple(
    Query(f"PREFIX : <http://example.org/> {text}")
    for text in (
        "ASK { ?s :p ?o }",
        "SELECT ?s ?o { ?s :p ?o }",
        "SELECT (COUNT(?s) AS ?n) { ?s :p ?o }",
        "SELECT ?s (SUM(?o) AS ?n) { ?s :p ?o } GROUP BY ?s ORDER BY ?n",
        "SELECT ?s ?o { ?s :p ?o } ORDER BY ?o LIMIT 2",
        "CONSTRUCT { ?s :has ?o } { ?s :p ?o }",
    )
)
INITIAL_DATA = Update(f"{PROLOGUE}INSERT DATA {{ {FULL} }}")


@pytest.mark.slow
@settings(max_examples=EXAMPLES)
@given(st.lists(queries, min_size=1, max_size=5), st.integers(0, 2**32))
def test_notifications_add_up_when_queries_move_to_the_background_at_random(asked_queries, seed):
    run_scenario(asked_queries, seed, NUMBERS)


@pytest.mark.slow
@settings(max_examples=EXAMPLES)
@given(st.lists(aggregates | aggregates | queries, min_size=1, max_size=5), st.integers(0, 2**32))
def test_notifications_add_up_when_stateful_spus_return_to_the_core(asked_queries, seed):
    with patch.object(core_retries, "_FIRST_DELAY_S", 0.0):
        run_scenario(asked_queries, seed, EXACT_NUMBERS)


@pytest.mark.slow
@settings(max_examples=examples(50))
@given(st.lists(aggregates | queries, min_size=1, max_size=5), st.integers(0, 2**32))
def test_notifications_add_up_with_forked_snapshots(asked_queries, seed):
    run_scenario(asked_queries, seed, EXACT_NUMBERS, forks=True)


def run_scenario(asked_queries, seed, numbers, *, forks=False):
    """Run random updates, subscribes and unsubscribes, and check every subscriber's results."""
    broker = RandomlyDeferringCore(seed, forks=forks)
    try:
        analyze = partial(analyze_query, base_iri="http://localhost/")
        wanted_quads = [wish for query in asked_queries for wish in find_wanted_patterns(analyze(query), [])]
        broker.take(INITIAL_DATA)
        updates = UpdateGenerator(broker.rng, list(broker.store.dataset.store), wanted_quads, numbers)
        for _ in range(12):
            broker.take(updates.any(sorted(broker.store.dataset.store, key=str)))
            if broker.rng.random() < 0.7:
                broker.subscribe(broker.rng.choice(asked_queries))
            if broker.rng.random() < 0.2:
                broker.unsubscribe()
            if broker.rng.random() < 0.2:
                broker.resubscribe()
            broker.work()
        broker.check()
        broker.check_state_is_freed()
    finally:
        broker.close()


@pytest.fixture
def broker():
    broker = RandomlyDeferringCore(0, forks=True, real_timeouts=False)
    broker.timeout_probability = 0.0
    yield broker
    broker.close()


def apply_updates(broker, *changes):
    for change in changes:
        broker.take(Update(f"PREFIX : <http://example.org/> {change}"))


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize("query", INCREMENTAL_QUERIES, ids=lambda query: query.sparql)
def test_subscription_restarted_by_a_failed_resume_still_gets_changes(broker, query):
    """If it was the query's only subscription, the SPU must not drop the state that it has just loaded."""
    apply_updates(broker, "INSERT DATA { :a :p 1 }")
    broker.subscribe(query)
    broker.check()
    broker.resubscribe()
    broker.check()
    apply_updates(broker, "INSERT DATA { :b :p 5 }", "DELETE DATA { :a :p 1 }", "DELETE DATA { :b :p 5 }")
    (subscriber,) = broker.results_by_spuid.values()
    assert subscriber.last_sequence_number > 0
    broker.check()


@pytest.mark.quick_cases(4)
@pytest.mark.parametrize("query", INCREMENTAL_QUERIES, ids=lambda query: query.sparql)
@pytest.mark.parametrize("first", [0.0, 1.0], ids=["on the core", "in the background"])
def test_subscriber_who_joins_while_initial_results_load_gets_each_change_once(broker, query, first):
    apply_updates(broker, "INSERT DATA { :a :p 1 }")
    for number, timeout_probability in enumerate((first, 1.0 - first), 2):
        broker.timeout_probability = timeout_probability
        broker.subscribe(query)
        broker.timeout_probability = 0.0
        apply_updates(broker, f"INSERT DATA {{ :b :p {number} }}", f"DELETE DATA {{ :a :p {number - 1} }}")
    broker.check()
    apply_updates(broker, "DELETE DATA { :b :p 2 }")
    broker.check()
    assert len(broker.results_by_spuid) == 2


SELECT_QUERY = INCREMENTAL_QUERIES[1]
JOIN_QUERY = Query("PREFIX : <http://example.org/> SELECT ?s { ?s :p ?o, ?other }")


def test_failed_snapshot_ends_only_the_affected_subscriptions(broker):
    apply_updates(broker, "INSERT DATA { :a :p 1, 2 }")
    broker.subscribe(JOIN_QUERY)
    broker.subscribe(SELECT_QUERY)
    lost, other = broker.results_by_spuid.values()
    broker.steps = 4  # too few for a lookup in the store
    with patch.object(broker.store, "take_snapshot", side_effect=StoreError("no process can be made")):
        outcome = broker.core.execute_request(Update("PREFIX : <http://example.org/> DELETE DATA { :a :p 1 }"))
    ((_, failure),) = outcome.follow_up.subscriber_messages
    assert (failure.spuid, failure.description) == (lost.spuid, "no process can be made")
    ((_, change),) = outcome.subscriber_messages
    assert (change.spuid, change.sequence) == (other.spuid, 1)
    assert outcome.update_result.notification_count == 1


def test_canceled_background_evaluation_sends_no_error_to_established_subscribers(broker):
    """At shutdown, an error would tell the clients not to reconnect."""
    apply_updates(broker, "INSERT DATA { :a :p 1, 2 }")
    broker.subscribe(JOIN_QUERY)
    broker.steps = 0
    apply_updates(broker, "DELETE DATA { :a :p 1 }")
    (task,) = broker.tasks
    task.abandon()
    task.run()
    assert isinstance(task.error, ShuttingDown)
    assert broker.core.execute_request(OffloadedTaskDone(task)).follow_up is None


def test_loading_of_initial_results_is_canceled_when_the_query_moves_to_the_background(broker):
    broker.timeout_probability = 1.0
    broker.steps = 0
    apply_updates(broker, "INSERT DATA { :a :p 1, 2 }")
    broker.subscribe(Query("PREFIX : <http://example.org/> SELECT DISTINCT ?s { ?s ?p ?o }"))
    apply_updates(broker, "DELETE DATA { :a :p 1 }")
    first, whole = broker.tasks
    first.run()
    assert isinstance(first.error, ShuttingDown)
    whole.run()
    assert whole.error is None


@pytest.fixture
def shared_task(broker):
    """Return the background task for three queries that shared an SPU."""
    apply_updates(broker, "INSERT DATA { :a :p 1, 2 . :b :p 1 . :c :p 1 }")
    for name in "abc":
        broker.subscribe(Query(f"PREFIX : <http://example.org/> SELECT ?o {{ :{name} :p ?o }}"))
    broker.steps = 0
    apply_updates(broker, "DELETE DATA { :a :p 1 }")
    (task,) = broker.tasks
    assert len(task.query_groups) == 3
    return task


def test_each_query_in_one_background_task_has_its_own_time_limit(shared_task):
    clock, evaluate = [0.0], PointInTimeDatasetView.evaluate

    def slowly(*arguments):
        clock[0] += 40
        return evaluate(*arguments)

    with (
        patch.object(background_tasks, "time", SimpleNamespace(monotonic=lambda: clock[0])),
        patch.object(PointInTimeDatasetView, "evaluate", slowly),
    ):
        shared_task.run()
    assert shared_task.error is None


def test_failure_in_a_background_task_keeps_subscriptions_whose_queries_were_evaluated(broker, shared_task):
    evaluate, asked_queries = PointInTimeDatasetView.evaluate, []

    def twice(self, query, *arguments):
        asked_queries.append(query)
        if len(asked_queries) > 2:
            raise StoreError("its process has died")
        return evaluate(self, query, *arguments)

    with patch.object(PointInTimeDatasetView, "evaluate", twice):
        shared_task.run()
    outcome = broker.core.execute_request(OffloadedTaskDone(shared_task))
    broker.tasks = [*outcome.follow_up.tasks_to_start]
    ((_, failure),) = outcome.follow_up.subscriber_messages
    assert broker.results_by_spuid[failure.spuid].query == asked_queries[-1]
    assert len(broker.subscriptions) == 2


def subscribe_to_60_groups(broker):
    """Subscribe to 60 queries that each exceed their steps after a deletion."""
    apply_updates(broker, f"INSERT DATA {{ {' '.join(f':a :p{n} 1, 2 .' for n in range(60))} }}")
    for n in range(60):
        broker.subscribe(Query(f"PREFIX : <http://example.org/> SELECT ?s {{ ?s :p{n} ?o{n} }}"))
    broker.check()
    broker.steps = 0


@pytest.mark.slow
def test_60_queries_moved_to_the_background_by_one_update_are_batched_into_10_tasks(broker):
    subscribe_to_60_groups(broker)
    apply_updates(broker, f"DELETE DATA {{ {' '.join(f':a :p{n} 1 .' for n in range(60))} }}")
    assert (len(broker.tasks), sum(len(task.query_groups) for task in broker.tasks)) == (10, 60)
    apply_updates(broker, "DELETE DATA { :a :p59 2 }")
    broker.check()


@pytest.mark.slow
def test_subscriber_is_told_to_resubscribe_if_too_many_background_evaluations_are_waiting(broker):
    subscribe_to_60_groups(broker)
    apply_updates(broker, *(f"DELETE DATA {{ :a :p{n} 1 }}" for n in range(34)))
    outcome = broker.core.execute_request(Update("PREFIX : <http://example.org/> DELETE DATA { :a :p34 1 }"))
    ((_, failure),) = outcome.follow_up.subscriber_messages
    assert (len(broker.tasks), outcome.follow_up.tasks_to_start) == (34, ())
    assert "subscribe again" in failure.description


def test_subscriber_still_gets_an_earlier_pending_change_when_a_later_update_fails(broker):
    """The query is returning to the core, and the write fails before it has arrived."""
    broker.timeout_probability = 1.0
    broker.steps = 0
    apply_updates(broker, "INSERT DATA { :a :p 1, 2 }")
    broker.subscribe(Query("PREFIX : <http://example.org/> SELECT DISTINCT ?s { ?s ?p ?o }"))
    with patch.object(core_retries, "_FIRST_DELAY_S", 0.0):
        apply_updates(broker, "DELETE DATA { :a :p 1 }")
        while (
            not broker.results_by_spuid
            or len(broker.tasks) != 1
            or not isinstance(broker.tasks[0], background_tasks.InitialResultsTask)
        ):
            task = broker.tasks.pop(0)
            task.run()
            broker.take(OffloadedTaskDone(task))
    broker.timeout_probability = 0.0
    broker.steps = None
    apply_updates(broker, "INSERT DATA { :b :p 1 }")
    broker.steps = 0
    full = patch.object(broker.store.dataset, "write_delta", side_effect=StoreError("the disk is full"))
    with full, pytest.raises(StoreError):
        apply_updates(broker, "INSERT DATA { :c :p 1 }")
    broker.check()
