"""Queries with NOW() stay correct while time passes and evaluations run in the background."""

from __future__ import annotations

from random import Random
from unittest.mock import Mock, patch

import pytest
from support.background_evaluation import CoreWithFakeClock
from support.clocked import PROLOGUE, SECOND, START, time_literal
from support.examples import examples
from support.timed_queries import random_timed_query, random_timed_update

from triplewire.broker.engine.background import core_retries
from triplewire.broker.engine.result_cache import InitialResultCache
from triplewire.broker.errors import CannotRunOnCore
from triplewire.broker.model import ClockTick, Query, Update


@pytest.mark.slow
@pytest.mark.parametrize("patience_s", [0.0, 10.0])
@pytest.mark.parametrize("seed", range(examples(40) // 2))
@pytest.mark.hypothesis
def test_now_queries_stay_correct_as_time_passes_and_they_move_to_the_background_at_random(seed, patience_s):
    broker, rng = CoreWithFakeClock(seed), Random(seed)
    try:
        with patch.object(core_retries, "_FIRST_DELAY_S", patience_s):
            for _ in range(10):
                broker.take(Update(PROLOGUE + random_timed_update(rng, broker.now)))
            for _ in range(15):
                if len(broker.results_by_spuid) + len(broker.pending_subscribes) < 5:
                    broker.subscribe(Query(PROLOGUE + random_timed_query(rng)))
                if rng.random() < 0.1:
                    broker.resubscribe()
                broker.take(Update(PROLOGUE + random_timed_update(rng, broker.now)))
                broker.pass_to(broker.now + rng.randrange(60 * SECOND))
                broker.work()
                if rng.random() < 0.3:
                    broker.run_until_idle()
                    broker.store.now_ns = broker.now
                    broker.check()
    finally:
        broker.close()


def test_background_query_on_the_current_hour_changes_at_the_full_hour_without_a_write():
    broker = CoreWithFakeClock(0)
    try:
        broker.timeout_probability = 1.0
        broker.take(Update(PROLOGUE + "INSERT DATA { :s1 :seen 1 }"))
        broker.subscribe(Query(PROLOGUE + "SELECT ?s { ?s :seen ?t FILTER(HOURS(NOW()) < 9) }"))
        broker.check()
        assert [subscriber.rows.total() for subscriber in broker.results_by_spuid.values()] == [1]
        broker.now = START + 3600 * SECOND
        broker.run_until_idle()
        broker.check()
        assert [subscriber.rows.total() for subscriber in broker.results_by_spuid.values()] == [0]
    finally:
        broker.close()


def test_change_is_not_lost_if_reading_timestamps_is_too_slow_after_a_clock_setback():
    broker = CoreWithFakeClock(0)
    try:
        broker.timeout_probability = 0
        broker.now = START + 100 * SECOND
        broker.take(Update(f"{PROLOGUE} INSERT DATA {{ :a :seen {time_literal(50)} }}"))
        query = Query(PROLOGUE + "SELECT ?s { ?s :seen ?t FILTER(?t < NOW()) MINUS { ?x :unused ?y } }")
        broker.subscribe(query)
        (subscriber,) = broker.results_by_spuid.values()
        assert len(subscriber.rows) == 1
        group, _ = broker.subscriptions.find_or_create_query_group(query)
        group.query_clock.read_dataset_timestamps = Mock(side_effect=CannotRunOnCore("too slow"))
        broker.now = START
        broker.take(ClockTick(clock_moved_back=True))
        broker.run_until_idle()
        assert not subscriber.rows
    finally:
        broker.close()


def test_existing_subscriber_gets_time_driven_changes_while_a_new_subscription_loads():
    broker = CoreWithFakeClock(1)
    try:
        broker.timeout_probability = 0
        broker.take(Update(f"{PROLOGUE} INSERT DATA {{ :a :seen {time_literal(0)} . :b :seen {time_literal(10)} }}"))
        broker.steps = 10**6
        # Only the store can sort the initial results.
        query = Query(PROLOGUE + "SELECT ?s { ?s :seen ?t FILTER(?t < NOW() - 'PT5M'^^xsd:duration) } ORDER BY ?t")
        broker.subscriptions.result_cache = InitialResultCache(max_bytes=0)
        broker.subscribe(query)
        (first_subscriber,) = broker.results_by_spuid.values()
        broker.timeout_probability = 1
        broker.subscribe(query)
        assert broker.tasks
        broker.now = START + 301 * SECOND
        broker.tick()
        assert len(first_subscriber.rows) == 1
        broker.timeout_probability = 0
        broker.check()
        assert [len(subscriber.rows) for subscriber in broker.results_by_spuid.values()] == [1, 1]
        broker.now = START + 311 * SECOND
        broker.tick()
        broker.check()
        assert [len(subscriber.rows) for subscriber in broker.results_by_spuid.values()] == [2, 2]
    finally:
        broker.close()
