"""The manual's recipes for triggers, and an alarm written as triggers, with a manual clock and across restarts."""

from __future__ import annotations

import re
import tomllib
from pathlib import Path

import pytest
from support.alarms import ALARM_TRIGGERS, DELAYED, TW, AlarmBroker
from support.automation import AutomatedBroker
from support.clocked import SECOND, START, time_literal

PAGE = (Path(__file__).parents[3] / "docs" / "reference" / "triggers.md").read_text(encoding="utf-8")
ALARM_RECIPE = {"triggers": ALARM_TRIGGERS}
LAST_CHANGED_UPDATE = """
DELETE { ?sensor b:lastTemperature ?last ; b:changedAt ?before }
INSERT { ?sensor b:lastTemperature ?t ; b:changedAt ?now }
WHERE {
  ?sensor <urn:t> ?t
  FILTER NOT EXISTS { ?sensor b:lastTemperature ?t }
  OPTIONAL { ?sensor b:lastTemperature ?last ; b:changedAt ?before }
  BIND(NOW() AS ?now)
}"""
LAST_CHANGED = {"triggers": {"changed": {"update": LAST_CHANGED_UPDATE}}}
ALARM_COUNTS = "SELECT (COUNT(?a) AS ?raised) (COUNT(?t) AS ?cleared) { ?a a :Alarm OPTIONAL { ?a :clearedAt ?t } }"
# The prefixes of the recipes get the namespace that the tests write as `:`.
PREFIXES = {
    "ex": "http://example.org/",
    "b": "http://example.org/",
    "xsd": "http://www.w3.org/2001/XMLSchema#",
}


def read_recipe(name):
    return tomllib.loads(re.search(rf"^\[triggers\.{name}\]\n.*?(?=```)", PAGE, re.DOTALL | re.MULTILINE)[0])


@pytest.fixture
def start(tmp_path):
    """A function that starts a broker with the settings of a recipe, and always with the same data."""

    def start_broker(recipe, **sections):
        return AutomatedBroker(store={"data": str(tmp_path)}, sparql={"prefixes": PREFIXES}, **recipe, **sections)

    return start_broker


def set_temperature(broker, value, age_s=0):
    time = time_literal((broker.now - START) / SECOND - age_s)
    broker.update(
        f"DELETE WHERE {{ :a <urn:t> ?t ; <urn:at> ?at }} ; INSERT DATA {{ :a <urn:t> {value} ; <urn:at> {time} }}"
    )


@pytest.mark.slow
def test_alarm_clears_and_is_raised_again(start):
    retention = {"retention": {"alarms": {"time_property": "b:clearedAt", "max_age": "P30D"}}}
    for value, expected in [(31, "1 0"), (29, "1 0"), (35, "1 0"), (28, "1 1"), (29, "1 1"), (31, "2 1"), (20, "2 2")]:
        with start(ALARM_RECIPE, **retention) as broker:
            broker.update("INSERT DATA { :a :limit 30 ; :margin 2 }")
            set_temperature(broker, value)
            assert broker.select(ALARM_COUNTS) == [expected]
    with start(ALARM_RECIPE, **retention) as broker:
        set_temperature(broker, 31)
        broker.advance(31 * 86_400)
        assert broker.select(ALARM_COUNTS) == ["1 0"]
        assert not any(broker.core.status().problems.values())


def test_delayed_alarm_ignores_a_short_peak_and_clears_without_its_limit(start):
    with start(ALARM_RECIPE) as broker:
        broker.update('INSERT DATA { :a :limit 30 ; :margin 2 ; :delay "PT1M"^^xsd:duration }')
        for value, seconds, expected in [(31, 59, "0 0"), (29, 60, "0 0"), (31, 59, "0 0"), (32, 1, "1 0")]:
            set_temperature(broker, value)
            broker.advance(seconds)
            assert broker.select(ALARM_COUNTS) == [expected]
        broker.update("DELETE DATA { :a :limit 30 }")
        assert broker.select(ALARM_COUNTS) == ["1 1"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("values_by_age_s", "expected"),
    [
        ({900: 31, 870: 31, 841: 20}, "0 0"),
        ({900: 31, 870: 31, 840: 31}, "1 0"),
        ({900: 31, 870: 31, 840: 31, 810: 20}, "1 1"),
        ({900: 31, 840: 20}, "1 1"),
        ({900: 31, 870: 20, 800: 31, 770: 20}, "0 0"),
    ],
)
def test_delay_of_waiting_readings_is_measured_by_their_times(start, values_by_age_s, expected):
    with start(ALARM_RECIPE) as broker:
        broker.update('INSERT DATA { :a :limit 30 ; :delay "PT1M"^^xsd:duration }')
        for age_s, value in values_by_age_s.items():
            set_temperature(broker, value, age_s)
            broker.advance(0.01)
        assert broker.select(ALARM_COUNTS) == [expected]


def test_counter_counts_each_event_once(start):
    for events, expected in [(1, 1), (30, 31), (0, 31)]:
        with start(read_recipe("count")) as broker:
            broker.update(f"INSERT DATA {{ {'[] :opened :front . [] :opened :back . ' * events} }}")
            assert broker.select("SELECT ?door ?n { ?door :count ?n }") == [f"back {expected}", f"front {expected}"]
            assert len(broker.quads) == 2


def test_last_changed_ignores_equal_values_and_restarts(start):
    for minute, (value, changed_minute) in enumerate([(20, 1), (20, 1), (21, 3), (20, 4), (20, 4)], 1):
        with start(LAST_CHANGED) as broker:
            broker.advance(60 * minute)
            set_temperature(broker, value)
            assert broker.select("SELECT ?t { :a :changedAt ?t }") == [f"2027-01-15T08:0{changed_minute}:00Z"]


@pytest.mark.parametrize(("has_raised_at", "waiting_s"), [(True, 5), (False, 0)])
def test_escalation_counts_from_the_page_or_else_from_the_start(has_raised_at, waiting_s):
    page = (Path(__file__).parents[3] / "docs" / "use" / "on-call.md").read_text(encoding="utf-8")
    settings = tomllib.loads(re.search(r"(\[outputs.manager\].*?)```", page, re.DOTALL)[1])
    with AlarmBroker(alarms={"warm": DELAYED}) as broker:
        broker.update("INSERT DATA { :a :limit 30 }")
        broker.report(35)
        broker.advance(60)
        if not has_raised_at:
            broker.update(f"{TW} DELETE WHERE {{ ?alarm tw:raisedAt ?time }}")
        manager = broker.subscribe(TW + settings["outputs"]["manager"]["query"])
        broker.advance(waiting_s)
        assert bool(manager.bag) != has_raised_at
        broker.advance(0.5)
        assert len(manager.bag) == 1
