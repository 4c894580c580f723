"""The corrections of alarms that the triggers have stored. `tests/end_to_end/test_packed_readings.py` has a model."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest
from pyoxigraph import NamedNode
from support.alarms import DELAYED, TW, AlarmBroker
from support.automation import PREFIXES
from support.clocked import SECOND, START, time_literal
from support.stores import EX

from triplewire.broker.automation.alarms.late.corrections import find_alarm, plan_ends, plan_stretch
from triplewire.broker.automation.alarms.late.notes import Note, Period
from triplewire.broker.automation.alarms.late.stretches import JudgedPoint, find_stretches
from triplewire.broker.automation.alarms.rule import AlarmRule
from triplewire.broker.config import Config, build_section

KEY = NamedNode(f"{EX}a")
RULE = DELAYED | {"query": "SELECT * { ?s :value ?t ; :at ?at ; :limit ?limit }"}
HISTORY = {"query": "SELECT * { ?s :value ?t ; :at ?at }", "key": "s", "value": "t", "time": "at"}
SETTINGS = {"sparql": {"prefixes": PREFIXES}, "alarms": {"warm": RULE | {"late": "1d"}}, "history": {"all": HISTORY}}
LATE = AlarmRule("warm", build_section(Config, SETTINGS)).late


def compute_time(second):
    return datetime.fromtimestamp(START // SECOND + second, UTC)


class Sensor:
    """A sensor with the limit 30, whose readings are given by their seconds. The delay is 60 seconds."""

    def __init__(self, broker):
        self.broker = broker
        self.values = {}

    def report(self, values):
        for second, value in values.items():
            self.broker.pass_to(START + second * SECOND)
            self.broker.report(value)
        self.values |= values

    def plan(self, late_values, limit=30):
        """Return the next updates for some late readings."""
        self.values |= late_values
        points = [JudgedPoint(compute_time(s), v > limit, v <= limit - 2) for s, v in sorted(self.values.items())]
        notes = [Note(KEY, Period(compute_time(min(late_values)), compute_time(max(late_values))))]
        alarms = LATE.notes.list_alarms(KEY, self.broker.store.match_quads)
        return list(plan_ends(LATE, KEY, alarms, points, notes)) or [
            update
            for stretch in find_stretches(points, timedelta(seconds=60))
            for update in plan_stretch(LATE, KEY, find_alarm(alarms, stretch), stretch)
        ]

    def apply(self, updates):
        for update in updates:
            self.broker.update(update.replace("NOW()", time_literal((self.broker.now - START) // SECOND)))

    @property
    def periods(self):
        """The seconds at which each alarm begins and ends."""
        pattern = "?alarm tw:since ?since OPTIONAL { ?alarm tw:endedAt ?time }"
        rows = self.broker.select(f"{TW} SELECT ?since (COALESCE(?time, '') AS ?end) {{ {pattern} }}")
        times = [[datetime.fromisoformat(text) for text in row.split()] for row in rows]
        return [[(time - compute_time(0)).seconds for time in row] for row in times]


@pytest.fixture
def sensor():
    with AlarmBroker(alarms={"warm": DELAYED}) as broker:
        broker.update("INSERT DATA { :a :limit 30 }")
        yield Sensor(broker)


def test_open_alarm_gets_the_earlier_start_and_keeps_all_else(sensor):
    sensor.report({0: 20, 100: 35, 160: 36})
    sensor.broker.acknowledge_all()
    query = f"{TW} SELECT * {{ ?alarm a tw:Alarm ; ?p ?o FILTER(?p != tw:since) }}"
    other_triples = sensor.broker.select(query)
    sensor.apply(sensor.plan({50: 33}))
    assert (sensor.periods, sensor.broker.select(query)) == ([[50]], other_triples)


def test_late_reading_within_an_ended_alarm_changes_nothing(sensor):
    sensor.report({0: 20, 10: 35, 200: 20})
    assert sensor.plan({100: 35}) == []
    assert sensor.plan({100: 45, 170: 45}, limit=40) == []


def test_alarm_that_only_the_outage_has_raised_ends_with_the_peak(sensor):
    sensor.report({0: 35, 200: 29})
    sensor.apply(sensor.plan({10: 20}))
    assert (sensor.periods, sensor.broker.counts, sensor.broker.open_keys) == ([[0, 10]], (1, 1), [])
    sensor.report({210: 35, 270: 35})
    assert sensor.broker.counts == (2, 1)


def test_alarm_begins_after_a_late_reading_that_interrupts_its_delay(sensor):
    sensor.report({0: 35, 200: 20})
    sensor.apply(sensor.plan({10: 29, 20: 35}))
    assert sensor.periods == [[20, 200]]


def test_late_normal_reading_restarts_the_delay_and_its_timer(sensor):
    sensor.report({0: 35, 40: 35})
    sensor.apply(sensor.plan({20: 20}))
    sensor.broker.advance(59)
    assert sensor.periods == []
    sensor.broker.advance(1)
    assert sensor.periods == [[40]]


def test_higher_limit_does_not_rewrite_an_alarm(sensor):
    sensor.report({0: 31, 50: 31, 100: 45, 160: 45, 200: 20})
    assert sensor.plan({110: 45}, limit=32) == []
    sensor.report({300: 45, 350: 35, 400: 35, 450: 20})
    assert sensor.plan({380: 35}, limit=40) == []


@pytest.mark.parametrize(
    ("live_values", "counts"), [({}, (1, 0)), ({210: 35}, (0, 0)), ({210: 35, 280: 20}, (1, 1)), ({210: 20}, (1, 1))]
)
def test_alarm_is_opened_only_if_the_triggers_have_none(sensor, live_values, counts):
    sensor.report({0: 20, 200: 29})
    updates = sensor.plan({100: 35, 160: 35})
    sensor.report(live_values)
    sensor.apply(updates)
    assert sensor.broker.counts == counts


def test_readings_that_a_newly_opened_alarm_may_hide_get_a_note(sensor):
    sensor.report({0: 20, 200: 29})
    sensor.apply(sensor.plan({100: 35, 160: 35}))
    ((note,),) = LATE.notes.list_notes(sensor.broker.store.match_quads).values()
    assert note.period.start == compute_time(200)
