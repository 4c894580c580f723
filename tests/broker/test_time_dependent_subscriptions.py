"""Subscriptions whose results change with the passage of time, and the core's schedule for re-evaluating them."""

from __future__ import annotations

import re
from pathlib import Path
from random import Random

import pytest
from pyoxigraph import Literal
from support.clocked import PROLOGUE, SECOND, START, ManualClockCore, time_literal
from support.timed_queries import random_timed_query, random_timed_update

from triplewire.broker.config import LimitsConfig
from triplewire.broker.engine.subscriptions import SubscriptionRegistry
from triplewire.broker.model import ClockTick, Notification, Query, SubscribeRequest
from triplewire.spu.analysis.analysis import analyze_query

SILENT = "SELECT ?s { ?s :seen ?t FILTER(?t < NOW() - 'PT5M'^^xsd:duration) }"


@pytest.fixture
def clocked():
    return ManualClockCore()


def names(rows):
    return sorted(row[0].value.rpartition("/")[2] for row in rows)


def test_subscriber_is_notified_once_when_a_last_seen_timestamp_becomes_five_minutes_old(clocked):
    clocked.update(f"INSERT DATA {{ :a :seen {time_literal(0)} . :b :seen {time_literal(60)} }}")
    subscription = clocked.subscribe(SILENT)
    assert clocked.core.next_clock_tick_at_ns == START + 300 * SECOND
    clocked.pass_to(START + 300 * SECOND)
    assert not subscription.notifications
    clocked.pass_to(START + 300 * SECOND + 1)
    assert names(subscription.notifications[0].delta.added) == ["a"]
    clocked.update("INSERT DATA { :c :other 5 }")
    clocked.pass_to(START + 400 * SECOND)
    clocked.update(f"DELETE DATA {{ :a :seen {time_literal(0)} }} ; INSERT DATA {{ :a :seen {time_literal(400)} }}")
    assert [(names(one.delta.added), names(one.delta.removed)) for one in subscription.notifications] == [
        (["a"], []),
        (["b"], []),
        ([], ["a"]),
    ]


def test_rows_leave_sliding_window_as_they_age(clocked):
    values = " ".join(f":o{number} :at {time_literal(number * 10)} ; :value {number} ." for number in range(4))
    clocked.update(f"INSERT DATA {{ {values} }}")
    window = "FILTER(?t > NOW() - 'PT1M'^^xsd:duration)"
    subscription = clocked.subscribe(f"SELECT (AVG(?v) AS ?mean) {{ ?o :at ?t ; :value ?v {window} }}")
    for second, mean in ((0, "1.5"), (60, "2"), (75, "2.5"), (85, "3"), (90, "0")):
        clocked.pass_to(START + second * SECOND)
        ((found,),) = subscription.bag
        assert found.value == mean


def test_unrelated_update_evaluates_no_query_and_keeps_the_next_scheduled_reevaluation(clocked):
    clocked.update(f"INSERT DATA {{ :a :seen {time_literal(0)} }}")
    clocked.subscribe(SILENT)
    asks, evaluate = [], clocked.store.evaluate
    clocked.store.evaluate = lambda *arguments: (asks.append(arguments), evaluate(*arguments))[1]
    first = clocked.core.next_clock_tick_at_ns
    clocked.update("INSERT DATA { :a :other 5 }")
    assert not asks
    assert clocked.core.next_clock_tick_at_ns == first


@pytest.mark.parametrize(
    ("expression", "moments"),
    [
        ("HOURS(NOW())", [3600, 7200]),
        ("MINUTES(NOW())", [60, 120]),
        ("xsd:date(NOW())", [16 * 3600, 40 * 3600]),
        ("MONTH(NOW())", [(16 + 16 * 24) * 3600]),
        ("YEAR(NOW())", [(16 + 350 * 24) * 3600]),
        ("HOURS(NOW() - 'PT10M'^^xsd:duration)", [600, 4200]),
    ],
)
def test_query_on_date_part_is_reevaluated_when_that_part_changes(clocked, expression, moments):
    """The clock starts at 8:00 on 15 January."""
    subscription = clocked.subscribe(f"SELECT ({expression} AS ?part) {{}}")
    for number, moment in enumerate(moments, 1):
        assert clocked.core.next_clock_tick_at_ns == START + moment * SECOND
        clocked.pass_to(START + moment * SECOND)
        assert subscription.sequence == number


def test_query_that_selects_now_itself_is_reevaluated_at_the_configured_interval():
    clocked = ManualClockCore(every_s=2.5)
    subscription = clocked.subscribe("SELECT (NOW() AS ?now) {}")
    clocked.pass_to(START + SECOND)
    assert clocked.subscribe("SELECT (NOW() AS ?now) {}").bag == subscription.bag
    for number in range(1, 4):
        clocked.pass_to(clocked.core.next_clock_tick_at_ns)
        assert clocked.now == START + int(2.5 * number * SECOND)
        ((now,),) = subscription.bag
        assert now == Literal(
            time_literal(2.5 * number).partition('"^^')[0][1:].rstrip("0Z").rstrip(".") + "Z",
            datatype=now.datatype,
        )


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(8))
def test_results_equal_fresh_evaluation_after_clock_is_set_back(seed):
    rng, clocked = Random(seed), ManualClockCore()
    for _ in range(15):
        clocked.update(random_timed_update(rng, clocked.now))
    for _ in range(6):
        clocked.subscribe(random_timed_query(rng))
    for seconds in (500, -400, 30, -7200, 7500):
        now = clocked.now + seconds * SECOND
        clocked.pass_to(now, set_back=seconds < 0)
        for subscription in clocked.views_by_spuid.values():
            assert subscription.bag == clocked.fresh(subscription.query), subscription.query.sparql


def test_small_backward_clock_adjustment_repeats_no_notification(clocked):
    clocked.update(f"INSERT DATA {{ :a :seen {time_literal(0)} . :b :seen {time_literal(1)} }}")
    subscription = clocked.subscribe(SILENT)
    clocked.pass_to(START + 300 * SECOND + 5)
    clocked.pass_to(START + 299 * SECOND)
    clocked.update("INSERT DATA { :a :seen 'never' }")
    clocked.pass_to(START + 302 * SECOND)
    assert [names(message.delta.added) for message in subscription.notifications] == [["a"], ["b"]]


def test_ended_subscription_schedules_no_further_ticks(clocked):
    clocked.update(f"INSERT DATA {{ :a :seen {time_literal(0)} }}")
    clocked.subscribe(SILENT)
    for spuid in clocked.views_by_spuid:
        clocked.subscriptions.end_if_exists(spuid)
    assert clocked.pass_to(START + 400 * SECOND) == 1
    assert clocked.core.next_clock_tick_at_ns is None


def test_now_query_falls_back_to_periodic_evaluation_if_store_cannot_report_exact_changes():
    registry = SubscriptionRegistry(LimitsConfig(), analyze_query=analyze_query, has_exact_deltas=False)
    unit, _ = registry.find_or_create_query_group(Query(PROLOGUE + SILENT))
    assert not unit.query_clock.time_dependence.timestamp_sources
    assert not unit.query_clock.time_dependence.has_predictable_change_times


def test_invalid_date_does_not_end_subscription(clocked):
    wrong = "'2027-02-30T00:00:00Z'^^xsd:dateTime"
    clocked.update(f"INSERT DATA {{ :a :seen {wrong} . :b :seen {time_literal(0)} }}")
    subscription = clocked.subscribe(SILENT)
    clocked.update(f"INSERT DATA {{ :c :seen {wrong} }}")
    clocked.pass_to(START + 400 * SECOND)
    assert [names(message.delta.added) for message in subscription.notifications] == [["b"]]


def test_reevaluation_schedule_stays_bounded_when_a_query_deadline_changes_often(clocked):
    due = "SELECT ?s { ?s :due ?t FILTER(?t <= NOW()) }"
    clocked.update(f"INSERT DATA {{ :far :due {time_literal(10**7)} }}")
    clocked.subscribe(due)
    timetable = clocked.subscriptions.query_deadline_schedule
    for second in range(10, 3010, 10):
        clocked.update(f"INSERT DATA {{ :s{second} :due {time_literal(second)} }}")
        assert clocked.pass_to(START + second * SECOND) <= 2
    assert len(timetable._scheduled_query_groups) == 1
    assert len(timetable._deadline_heap) < 1010
    clocked.subscriptions.end_if_exists(*clocked.views_by_spuid)
    assert not timetable._scheduled_query_groups


def test_query_failing_at_its_scheduled_reevaluation_does_not_affect_other_subscriptions(clocked):
    clocked.update(f"INSERT DATA {{ :a :seen {time_literal(0)} ; :due {time_literal(300)} }}")
    fails, goes_on = (
        clocked.subscribe(SILENT),
        clocked.subscribe("SELECT ?s { ?s :due ?t FILTER(?t < NOW()) }"),
    )
    unit, _ = clocked.subscriptions.find_or_create_query_group(fails.query)
    unit.query_clock.pop_due_timestamps = lambda *_: 1 // 0
    clocked.now = START + 301 * SECOND
    messages = []
    while clocked.core.next_clock_tick_at_ns is not None and clocked.core.next_clock_tick_at_ns <= clocked.now:
        messages += [message for _, message in clocked.core.execute_request(ClockTick()).subscriber_messages]
    assert {type(one).__name__ for one in messages} == {"Failure", "Notification"}
    (notification,) = [one for one in messages if isinstance(one, Notification)]
    assert clocked.views_by_spuid[notification.spuid] is goes_on


def test_second_subscription_to_a_now_query_is_notified_without_rereading_stored_timestamps(clocked):
    clocked.update(f"INSERT DATA {{ :a :seen {time_literal(0)} }}")
    clocked.subscribe(SILENT)
    unit, _ = clocked.subscriptions.find_or_create_query_group(Query(PROLOGUE + SILENT))
    unit.query_clock.read_dataset_timestamps = lambda *_: 1 // 0
    clocked.subscribe(SILENT)
    clocked.pass_to(START + 400 * SECOND)
    assert [
        names(notification.delta.added)
        for subscription in clocked.views_by_spuid.values()
        for notification in subscription.notifications
    ] == [["a"], ["a"]]


@pytest.mark.parametrize(
    ("pattern", "data"),
    [
        ("GRAPH :g# { ?s :due ?t }", "GRAPH :g2 { :a :due # }"),
        ("VALUES ?s { :a# } ?s :due ?t", ":a2 :due #"),
        ("BIND(:a# AS ?s) ?s :due ?t", ":a2 :due #"),
        (":a# :due ?t", ":a2 :due #"),
        ("?s a :C# ; :due ?t", ":a a :C2 ; :due #"),
    ],
)
def test_timestamp_written_before_a_similar_subscription_starts_becomes_due(clocked, pattern, data):
    text = f"SELECT ?t {{ {pattern} FILTER(?t < NOW()) }}"
    clocked.subscribe(text.replace("#", "1"))
    clocked.update(f"INSERT DATA {{ {data.replace('#', time_literal(50))} }}")
    second = clocked.subscribe(text.replace("#", "2"))
    clocked.pass_to(START + 100 * SECOND)
    assert second.bag.total() == 1


def test_windows_and_deadlines_notify_at_expected_times(clocked):
    page = (Path(__file__).parents[2] / "docs/reference/subscriptions.md").read_text(encoding="utf-8")
    mean, booking = (clocked.subscribe(text) for text in re.findall(r"```sparql\n(.*?)```", page, re.DOTALL)[:2])
    hot = clocked.subscribe("""SELECT DISTINCT ?room {
        ?o :room ?room ; :time ?since ; :temperature ?high
        FILTER(?high > 30 && ?since <= NOW() - "PT10M"^^xsd:duration)
        FILTER NOT EXISTS { ?later :room ?room ; :time ?t ; :temperature ?low FILTER(?low <= 30 && ?t > ?since) }
    }""")
    session = clocked.subscribe("SELECT ?session { ?session :expires ?t FILTER(?t <= NOW()) }")
    clocked.update(
        f"INSERT DATA {{ :booking :begins {time_literal(100)} ; :ends {time_literal(200)} . "
        f":session :expires {time_literal(50)} }}"
    )
    found = {}
    for second in (0, 49, 50, 99, 100, 199, 200, 300, 599, 600, 900, 3599, 3600):
        clocked.pass_to(START + second * SECOND)
        if (value := {0: 34, 300: 35, 900: 27}.get(second)) is not None:
            clocked.update(
                f"INSERT DATA {{ :o{second} :room :kitchen ; :time {time_literal(second)} ; :temperature {value} }}"
            )
        for name, subscription in (("hot", hot), ("mean", mean), ("booking", booking), ("session", session)):
            rows = [" ".join(term.value.rpartition("/")[2] for term in row) for row in subscription.bag]
            if found.setdefault(name, [(0, [])])[-1][1] != rows:
                found[name].append((second, rows))
    assert found["hot"] == [(0, []), (600, ["kitchen"]), (900, [])]
    assert found["booking"] == [(0, []), (100, ["booking"]), (200, [])]
    assert found["session"] == [(0, []), (50, ["session"])]
    assert found["mean"] == [
        (0, []),
        (0, ["kitchen 34"]),
        (300, ["kitchen 34.5"]),
        (900, ["kitchen 32"]),
        (3600, ["kitchen 31"]),
    ]


def test_tick_without_due_subscriptions_sends_nothing(clocked):
    assert not clocked.core.execute_request(ClockTick()).subscriber_messages
    clocked.core.execute_request(SubscribeRequest(Query(PROLOGUE + SILENT), 1))
    assert not clocked.core.execute_request(ClockTick()).subscriber_messages
