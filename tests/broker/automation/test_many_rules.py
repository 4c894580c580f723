"""A reading visits only the plans, triggers and policies of the rules on its quantity."""

from __future__ import annotations

import cProfile
import pstats

import pytest
from support.automation import PREFIXES, AutomatedBroker
from support.clocked import time_literal

from triplewire.broker.automation.alarms.rule import load_alarm_rule
from triplewire.broker.config import Config, build_section


def build_rules(count, **settings):
    return {
        f"r{number}": {
            "query": f"SELECT * {{ ?s :reading [ :property :q{number} ; :value ?v ; :time ?t ] }}",
            "key": "s",
            "when": "?v > 30",
            **settings,
        }
        for number in range(count)
    }


def report(broker, value, second):
    broker.update(f"""
        DELETE WHERE {{ :r :value ?v ; :time ?t }} ;
        INSERT DATA {{ :s :reading :r . :r :property :q0 ; :value {value} ; :time {time_literal(second)} }}""")


def count_calls_of_a_reading(rule_count):
    with AutomatedBroker(alarms=build_rules(rule_count)) as broker:
        for second in range(3):  # the first ones fill the caches
            with cProfile.Profile() as profile:
                report(broker, 20 + second, second)
        report(broker, 31, 3)
        assert broker.select("SELECT ?s { ?s <urn:triplewire:openAlarm> ?alarm }") == ["s"]
    return pstats.Stats(profile).total_calls


@pytest.mark.slow
def test_calls_of_a_reading_do_not_grow_with_the_rules_on_other_quantities():
    few = count_calls_of_a_reading(2)
    assert count_calls_of_a_reading(6) <= few


def test_rule_is_parsed_again_only_if_its_settings_have_changed():
    def load(prefixes=PREFIXES, **settings):
        sections = {"sparql": {"prefixes": prefixes}, "alarms": build_rules(1, **settings)}
        return load_alarm_rule("r0", build_section(Config, sections))

    rule = load()
    assert load() is rule
    assert load(when="?v > 40") is not rule
    assert load(PREFIXES | {"": "urn:other:"}) is not rule
