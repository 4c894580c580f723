"""Comparisons of NOW() with times that a query computes are incremental, and flip at the exact moment."""

from __future__ import annotations

from contextlib import closing
from random import Random
from unittest.mock import patch

import pytest
from support.background_evaluation import CoreWithFakeClock
from support.clocked import PROLOGUE, SECOND, START, ManualClockCore, time_literal
from support.timed_queries import time

from triplewire.broker.engine.background import core_retries
from triplewire.broker.model import Query, Update
from triplewire.spu.analysis.analysis import analyze_query
from triplewire.spu.explanation import explain_query
from triplewire.spu.units.unit import EvaluationStrategy

DAY = 86_400
ZERO, MINUTE = "'PT0S'^^xsd:dayTimeDuration", "'PT1M'^^xsd:duration"
TODAY = "xsd:dateTime(CONCAT(SUBSTR(STR(NOW()), 1, 10), 'T08:00:00Z'))"
QUERIES = [
    "SELECT ?c { ?c :at ?t ; :delay ?d FILTER(?t + ?d > NOW()) }",
    "SELECT ?c { ?c :at ?t ; :delay ?d FILTER(?d + ?t <= NOW()) }",
    "SELECT ?c ?t { ?c :stop :s1 ; :at ?t ; :delay ?d FILTER(NOW() - ?t > ?d) }",
    "SELECT ?c { ?c :at ?t ; :delay ?d FILTER(?t < NOW() - ?d) }",
    f"SELECT ?c {{ ?c :at ?t ; :delay ?d FILTER(?t - (?d + NOW() - ?d - ?d) >= {MINUTE}) }}",
    "SELECT ?c { ?c :at ?t FILTER(?t < NOW() - 'P1M'^^xsd:duration) }",
    "SELECT ?c { ?c :at ?t ; :expected ?e FILTER(NOW() - ?t < ?e - ?t) }",
    "SELECT ?c { ?c :at ?t OPTIONAL { ?c :expected ?e } FILTER(COALESCE(?e, ?t) > NOW()) }",
    "SELECT * { ?c :at ?t OPTIONAL { ?c :expected ?e } FILTER(IF(BOUND(?e) && ?e > ?t, ?e, ?t) >= NOW()) }",
    f"""SELECT ?c ?when {{ ?c :stop :s1 ; :at ?t OPTIONAL {{ ?c :delay ?d }} BIND(?t + COALESCE(?d, {ZERO}) AS ?when)
        FILTER(?when > NOW() && ?when < NOW() + {MINUTE}) }} ORDER BY STR(?when) ?c LIMIT 2""",
    """SELECT ?c ?when { ?c :stop :s1 { ?c :at ?t ; :delay ?d BIND(?t + ?d AS ?when) } UNION { ?c :expected ?when }
        FILTER(?when > NOW()) }""",
    "SELECT * { ?c :stop :s1 OPTIONAL { ?c :at ?t ; :delay ?d FILTER(?t + ?d > NOW()) } }",
    """SELECT ?c ?e { ?c :at ?t ; :delay ?d OPTIONAL { ?c :expected ?e FILTER(?e + ?d > NOW()) }
        FILTER(COALESCE(?e, ?t) - ?d < NOW()) ?c :stop :s1 }""",
    """SELECT ?c { ?c :at ?t ; :delay ?d OPTIONAL { ?c :expected ?e FILTER(?e > NOW()) }
        FILTER(COALESCE(?e, ?t) + ?d > NOW()) }""",
    "SELECT ?s { ?s :delay ?d FILTER NOT EXISTS { ?c :stop ?s ; :at ?t FILTER(?t > NOW() - ?d) } }",
    "SELECT ?c { ?c :stop :s1 MINUS { ?c :at ?t ; :delay ?d FILTER(?t + ?d < NOW()) } }",
    """SELECT ?c { { ?c :at ?t ; :delay ?d FILTER(?t + ?d > NOW()) } ?c :stop :s1 ; :expected ?e
        FILTER(?e - ?d < NOW()) }""",
    "SELECT ?c { ?c :at ?t ; :delay ?d ; :expected ?e FILTER(?t + ?d < NOW()) FILTER(?e > NOW()) }",
    "SELECT ?c { ?c :at ?t ; :delay ?d ; :expected ?e FILTER(?e < NOW() || ?t + ?d > NOW()) }",
    "SELECT ?c { ?c :at ?t ; :delay ?d ; :expected ?e FILTER(IF(?t + ?d < NOW(), ?e, ?t) > NOW()) }",
    "SELECT DISTINCT ?c { ?c :at ?t ; :stop/:delay ?d FILTER(?t + ?d > NOW()) }",
    "SELECT DISTINCT ?s { ?c :at ?t ; :stop ?s ; :delay ?d FILTER(?t + ?d > NOW()) }",
    "SELECT ?s (COUNT(*) AS ?n) { ?c :stop ?s ; :at ?t ; :delay ?d FILTER(?t + ?d > NOW()) } GROUP BY ?s",
    "SELECT ?s ?d { ?s :delay ?d . ?c :stop ?s ; :at ?t } GROUP BY ?s ?d HAVING(MIN(?t - ?t) + ?d + START < NOW())",
    """SELECT ?s { { SELECT ?s (COUNT(*) AS ?n) { ?c :stop ?s ; :at ?t FILTER(?t > NOW()) } GROUP BY ?s }
        ?s :delay ?d FILTER(IF(?n > 1, START + ?d, START - ?d) < NOW()) }""",
    "SELECT ?c (IF(?t + ?d < NOW(), 'gone', 'due') AS ?state) { ?c :at ?t ; :delay ?d }",
    "SELECT ?c { ?c :at ?t ; :delay ?d BIND(NOW() - (?t + ?d) AS ?late) FILTER(?late > ?d) }",
    "SELECT ?c { BIND(NOW() AS ?now) ?c :at ?t ; :delay ?d FILTER(xsd:dateTime(STR(?t)) + ?d != ?now) }",
    "SELECT ?c ?g { GRAPH ?g { ?c :delay ?d } ?c :at ?t FILTER(?t + ?d > NOW()) }",
    f"SELECT ?c {{ VALUES ?d {{ {ZERO} {MINUTE} }} ?c :stop+ :s1 ; :at ?t FILTER(?t + ?d > NOW()) }}",
    f"SELECT ?c {{ VALUES ?d {{ {MINUTE} }} ?c :stop :s1 ; :at ?t FILTER(?t > NOW() - ?d) }}",
    f"SELECT ?c {{ ?c :stop :s1 FILTER(NOW() < START + {MINUTE}) }}",
    f"SELECT ?c {{ ?c :delay ?d FILTER({TODAY} + ?d > NOW()) }}",
    "SELECT ?c { ?c :at ?t ; :delay ?d FILTER(?t + ?d > NOW() && MINUTES(?t) >= MINUTES(NOW())) }",
    "SELECT ?c { ?c :stop :s1 FILTER NOT EXISTS { ?c :at ?t FILTER(MINUTES(?t) = MINUTES(NOW())) } }",
    "ASK { ?c :at ?t ; :delay ?d FILTER(?t + ?d = NOW()) }",
    "CONSTRUCT { ?c :is :gone } { ?c :at ?t ; :delay ?d FILTER(?t + ?d < NOW()) }",
]
QUERIES = [text.replace("START", time_literal(0)) for text in QUERIES]
DURATIONS = ["PT0S", "PT10S", "PT45.5S", "-PT20S", "PT2M", "PT1M0.0000000004S", "P1D", "P1M", "-P1M", "P1MT30S"]


def random_update(rng, now):
    call, stop = f":c{rng.randrange(6)}", f":s{rng.randrange(3)}"
    duration = f"'{rng.choice(DURATIONS)}'^^xsd:duration" if rng.random() < 0.95 else "5"
    subject, predicate, value = rng.choice(
        [
            (call, ":stop", stop),
            (call, ":at", time(rng, now)),
            (call, ":at", time_literal((now - START) // SECOND + rng.randrange(-60, 120))),
            (call, ":expected", time(rng, now)),
            (call, ":delay", duration),
            (stop, ":delay", duration),
        ]
    )
    deletion, triple = f"DELETE WHERE {{ {subject} {predicate} ?old }}", f"{subject} {predicate} {value}"
    insertion = f"INSERT DATA {{ {triple} GRAPH :g{rng.randrange(2)} {{ {triple} }} }}"
    return rng.choice([deletion, insertion, *[f"{deletion} ; {insertion}"] * 4])


def check(clocked):
    for spuid, view in clocked.views_by_spuid.items():
        assert view.bag == clocked.fresh(view.query), view.query.sparql
        assert clocked.subscriptions.find_query_group(spuid).evaluation_strategy is not EvaluationStrategy.FULL


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4 * len(QUERIES)))
def test_results_equal_a_fresh_evaluation_at_any_moment(seed):
    rng, clocked = Random(seed), ManualClockCore(every_s=10**9)
    text = QUERIES[seed % len(QUERIES)]
    for _ in range(40):
        clocked.update(random_update(rng, clocked.now))
    for step in range(90):
        if step % 20 == 0:
            clocked.subscribe(text.replace(":s1", f":s{step // 20 % 3}"))
        action, deadline = rng.random(), clocked.core.next_clock_tick_at_ns
        if action < 0.45:
            clocked.update(" ; ".join(random_update(rng, clocked.now) for _ in range(rng.choice([1, 1, 5]))))
        elif action < 0.7 and deadline is not None:
            clocked.pass_to(deadline - 1)
            check(clocked)
            clocked.pass_to(deadline)
        elif action < 0.97:
            clocked.pass_to(clocked.now + rng.choice([1, 5, 20, 20, 90, 50_400, 9 * DAY]) * SECOND)
        else:
            clocked.pass_to(clocked.now - 100 * SECOND, set_back=True)
        check(clocked)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(20))
def test_results_stay_correct_if_queries_load_in_the_background_and_move_there_at_random(seed):
    rng = Random(seed)
    with closing(CoreWithFakeClock(seed)) as broker, patch.object(core_retries, "_FIRST_DELAY_S", 0.0):
        for step in range(25):
            if step % 5 == 1:
                broker.subscribe(Query(PROLOGUE + rng.choice(QUERIES)))
            broker.take(Update(PROLOGUE + " ; ".join(random_update(rng, broker.now) for _ in range(6))))
            # In the background, such a query is evaluated every ten seconds.
            broker.pass_to(broker.now + rng.randrange(10, 40) * SECOND)
            broker.work()
            if rng.random() < 0.4:
                broker.run_until_idle()
                broker.store.now_ns = broker.now
                broker.check()


@pytest.mark.parametrize("operator", ["?t <= NOW() - ?d", "?t - ?d >= NOW() - ?d - ?d", "NOW() - ?t > ?d"])
def test_months_are_followed_through_the_end_of_a_month(operator):
    """From 28 to 31 March, a month before NOW() is 28 February, so the comparison flips back at each midnight."""
    clocked = ManualClockCore(every_s=10**9)
    clocked.update("INSERT DATA { :c :at '2027-02-28T12:00:00Z'^^xsd:dateTime ; :delay 'P1M'^^xsd:duration }")
    view = clocked.subscribe(f"SELECT ?c {{ ?c :at ?t ; :delay ?d FILTER({operator}) }}")
    for hour in range(68 * 24, 80 * 24, 4):
        for nanoseconds in (-1, 0, 1):
            clocked.pass_to(START + hour * 3600 * SECOND + nanoseconds)
            check(clocked)
    assert view.notifications


def test_row_leaves_at_its_computed_time_without_any_other_wakeup():
    clocked = ManualClockCore()
    clocked.update(f"INSERT DATA {{ :c :at {time_literal(60)} ; :delay 'PT45S'^^xsd:duration }}")
    view = clocked.subscribe(QUERIES[0])
    assert clocked.core.next_clock_tick_at_ns == START + 105 * SECOND
    clocked.pass_to(START + 105 * SECOND)
    assert not view.bag
    clocked.pass_to(START + 106 * SECOND)
    assert clocked.core.next_clock_tick_at_ns is None


@pytest.mark.parametrize("condition", ["?t + ?n * SECOND > NOW()", "NOW() - ?t < ?n * SECOND"])
def test_derived_datatypes_count_as_their_base_types(condition):
    clocked = ManualClockCore()
    clocked.update("INSERT DATA { :c :at '2027-01-15T08:01:00Z'^^xsd:dateTimeStamp ; :delay '45'^^xsd:int }")
    condition = condition.replace("SECOND", "'PT1S'^^xsd:duration")
    view = clocked.subscribe(f"SELECT ?c {{ ?c :at ?t ; :delay ?n FILTER({condition}) }}")
    clocked.pass_to(START + 105 * SECOND - 1)
    assert view.bag
    clocked.pass_to(START + 105 * SECOND)
    assert not view.bag


def test_replaced_and_past_times_take_no_memory():
    clocked = ManualClockCore()
    clocked.update(f"INSERT DATA {{ :past :at {time_literal(-99)} ; :delay {ZERO} . :c :delay {MINUTE} }}")
    clocked.subscribe(QUERIES[0])
    for second in range(50):
        clocked.update(f"DELETE WHERE {{ :c :at ?t }} ; INSERT DATA {{ :c :at {time_literal(second)} }}")
    assert clocked.subscriptions.network.state_row_count == 1
    clocked.pass_to(START + 200 * SECOND)
    assert clocked.subscriptions.network.state_row_count == 0


def test_due_row_costs_the_same_among_many_rows():
    def count_steps(row_count):
        clocked = ManualClockCore()
        calls = " ".join(f":c{n} :stop :s1 ; :at {time_literal(n + 1)} ; :delay {ZERO} ." for n in range(row_count))
        clocked.update(f"INSERT DATA {{ {calls} }}")
        view = clocked.subscribe(QUERIES[2])
        before = clocked.subscriptions.network.budget.step_count
        clocked.pass_to(START + 2 * SECOND)
        assert len(view.bag) == 1
        return clocked.subscriptions.network.budget.step_count - before

    assert count_steps(1000) == count_steps(300)


def test_both_bounds_of_a_board_share_one_operator():
    explanation = explain_query(Query(PROLOGUE + QUERIES[9]), analyze_query)
    assert explanation.followed.count("the coming times are kept") == 1
    assert not explanation.warnings


def test_fully_evaluated_query_with_a_computed_time_is_evaluated_periodically():
    clocked = ManualClockCore(every_s=10)
    clocked.update(f"INSERT DATA {{ :c :at {time_literal(1)} ; :delay {ZERO} }}")
    view = clocked.subscribe("SELECT (COUNT(DISTINCT *) AS ?n) { ?c :at ?t ; :delay ?d FILTER(?t + ?d > NOW()) }")
    clocked.pass_to(START + 10 * SECOND)
    assert [row[0].value for row in view.bag] == ["0"]
