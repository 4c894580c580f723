"""During a hold, the broker's own subscriptions see every write at a past time, and clients see the present."""

from __future__ import annotations

from random import Random

import pytest
from support.automation import AutomatedBroker
from support.clocked import PROLOGUE, SECOND, START, AccumulatedSubscription, time_literal
from support.examples import examples

from triplewire.broker.model import Query, SubscribeRequest
from triplewire.spu.query_clock import HeldTime

HOUR_S = 3600
SILENT = 'SELECT ?s { ?s :at ?t FILTER(?t < NOW() - "PT5M"^^xsd:duration) }'
QUERIES = [
    SILENT,
    'SELECT (COUNT(*) AS ?n) { ?s :at ?t FILTER(?t > NOW() - "PT10M"^^xsd:duration) }',
    'SELECT ?s { ?s :at ?t BIND(IF(?s = :a, "PT5M", "PT9M") AS ?d) FILTER(?t + xsd:duration(?d) < NOW()) }',
]
# An alarm whose delay is measured by the clock alone.
TIMER_TRIGGERS = {
    "warm": {
        "update": """INSERT { ?s :due ?due } WHERE { ?s a :Warm OPTIONAL { ?s :delay ?delay }
            FILTER NOT EXISTS { ?s :due ?any } BIND(COALESCE(NOW() + ?delay, NOW()) AS ?due) }"""
    },
    "normal": {"update": "DELETE { ?s :due ?due } WHERE { ?s :due ?due FILTER NOT EXISTS { ?s a :Warm } }"},
    "alarm": {"update": "INSERT { ?s a :Alarm } WHERE { ?s :due ?due FILTER(?due <= NOW()) }"},
}
ALARMS = "SELECT ?s { ?s a :Alarm }"


def take_over(broker):
    """Start a new term with a hold, an hour after the last one has ended."""
    broker.now = START + HOUR_S * SECOND
    broker.subscriptions.clock_hold.begin(HeldTime(START, broker.now))
    broker.core.start_term()
    broker.update("INSERT DATA { }")
    broker.advance()


def end_hold(broker):
    broker.subscriptions.clock_hold.end()
    broker.advance()


def subscribe_as_output(broker, text):
    request = SubscribeRequest(Query(PROLOGUE + text), 2, is_internal=True)
    ((_, first),) = broker.core.execute_request(request).subscriber_messages
    view = broker.views_by_spuid[first.spuid] = AccumulatedSubscription(request.query, first)
    return view


def set_time(broker, subject, seconds):
    broker.update(f"DELETE WHERE {{ :{subject} :at ?t }} ; INSERT DATA {{ :{subject} :at {time_literal(seconds)} }}")


def evaluate(broker, query, now_ns):
    with broker.store.store_lock:
        broker.store.now_ns = now_ns
        return broker.store.evaluate(query).bag()


def check_random_hold(seed, *, in_background):
    rng = Random(seed)
    query = QUERIES[seed % len(QUERIES)]
    with AutomatedBroker(**({"scheduler": {}} if in_background else {})) as broker:
        for subject in "abc":
            set_time(broker, subject, rng.randint(-900, 0))
        client = broker.subscribe(query)
        take_over(broker)
        output = subscribe_as_output(broker, query)
        if in_background:
            broker.move_subscriptions_to_background()
        for step in range(8):
            if step == 5:
                end_hold(broker)
            set_time(broker, rng.choice("abc"), rng.choice([0, HOUR_S]) - rng.randint(1, 900))
            broker.advance(20)
            broker.finish_background_tasks()
            assert output.bag == evaluate(broker, output.query, START if step < 5 else broker.now), (seed, step)
            assert client.bag == evaluate(broker, client.query, broker.now), (seed, step)


@pytest.mark.hypothesis
def test_own_subscription_has_the_results_of_the_held_time_and_a_client_those_of_the_present():
    for seed in range(examples(200)):
        check_random_hold(seed, in_background=False)


@pytest.mark.slow
def test_hold_also_applies_in_the_background():
    check_random_hold(0, in_background=True)


def test_query_of_the_calendar_is_not_held():
    with AutomatedBroker() as broker:
        take_over(broker)
        output = subscribe_as_output(broker, "SELECT (HOURS(NOW()) AS ?hour) {}")
        assert [hour.value for (hour,) in output.bag] == ["9"]


def test_comparison_with_the_time_of_day_is_not_held():
    with AutomatedBroker() as broker:
        broker.update("INSERT DATA { :shop :opens '08:30:00'^^xsd:time }")
        take_over(broker)
        assert subscribe_as_output(broker, "SELECT ?s { ?s :opens ?t FILTER(?t <= xsd:time(NOW())) }").bag


def test_timer_from_before_the_stop_waits_for_the_end_of_the_hold():
    with AutomatedBroker(triggers=TIMER_TRIGGERS) as broker:
        broker.update(
            'INSERT DATA { :a a :Warm ; :delay "PT1M"^^xsd:duration . :b a :Warm ; :delay "PT1M"^^xsd:duration }'
        )
        take_over(broker)
        broker.update("DELETE DATA { :a a :Warm }")
        assert broker.select(ALARMS) == []
        end_hold(broker)
        assert broker.select(ALARMS) == ["b"]


def test_timer_that_is_set_during_the_hold_runs_on_time_and_releases_no_other_query():
    with AutomatedBroker(triggers=TIMER_TRIGGERS) as broker:
        set_time(broker, "a", 0)
        take_over(broker)
        silent = subscribe_as_output(broker, SILENT)
        broker.update('INSERT DATA { :a a :Warm ; :delay "PT3S"^^xsd:duration }')
        broker.advance(2)
        assert broker.select(ALARMS) == []
        broker.advance(1)
        assert (broker.select(ALARMS), silent.bag) == (["a"], {})


def test_peak_without_a_delay_raises_its_alarm_before_the_next_update():
    with AutomatedBroker(triggers=TIMER_TRIGGERS) as broker:
        take_over(broker)
        broker.update("INSERT DATA { :a a :Warm }")
        broker.update("DELETE DATA { :a a :Warm }")
        assert broker.select(ALARMS) == ["a"]


def test_retention_waits_for_the_end_of_the_hold_and_is_not_late_meanwhile():
    with AutomatedBroker(retention={"old": {"time_property": ":at", "max_age": "PT10M"}}) as broker:
        for subject in "ab":
            set_time(broker, subject, 0)
        take_over(broker)
        for _ in range(3):
            broker.advance(20)
            set_time(broker, "a", HOUR_S)
        assert broker.select("SELECT ?s { ?s :at ?t }") == ["a", "b"]
        assert not any(broker.core.status().problems.values())
        end_hold(broker)
        assert broker.select("SELECT ?s { ?s :at ?t }") == ["a"]
