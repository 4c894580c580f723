"""Rules over several readings: the time of a row, the row that ends a condition, and the warning."""

from __future__ import annotations

import random

import pytest
from support.alarms import TW, AlarmBroker
from support.automation import PREFIXES
from support.clocked import time_literal

from triplewire.broker.automation.alarms import rule
from triplewire.broker.automation.alarms.rule import AlarmRule
from triplewire.broker.automation.alarms.shape import RuleShape
from triplewire.broker.config import Config, build_section
from triplewire.spu.units.unit import EvaluationStrategy

WINDOW = "?window :in ?room ; :reading [ :property :open ; :value ?open ; :time ?time ] ."
VALVE = "?valve :in ?room ; :reading [ :property :heat ; :value ?heat ] ."
FLAT_WINDOW = "?window :in ?room ; :open ?open ; :at ?time ."
OBSERVED_WINDOW = "?window :in ?room ; :opening [ :hasResult/:number ?open ; :resultTime ?time ] ."
OBSERVED_VALVE = "?valve :in ?room ; :heating [ :hasResult/:number ?heat ; :resultTime ?other ] ."
OTHER_VALVE = "?valve :in ?room ; <urn:b:reading> [ <urn:b:property> :heat ; <urn:b:value> ?heat ] ."
QUERIES = {
    "blank_nodes": f"SELECT * {{ {WINDOW} {VALVE} }}",
    "both_times": f"SELECT * {{ {WINDOW} {VALVE.replace('?heat', '?heat ; :time ?other')} }}",
    "hidden_devices": f"SELECT DISTINCT ?room ?open ?heat ?time {{ {WINDOW} {VALVE} }}",
    "paths": f"SELECT * {{ {WINDOW} ?valve :in ?room ; a :Valve ; :reading/:value ?heat }}",
    "computed": f"SELECT * {{ {WINDOW} {VALVE.replace('?heat', '?level')} BIND(?level * 1 AS ?heat) }}",
    "optional": f"SELECT * {{ {WINDOW} OPTIONAL {{ {VALVE} }} }}",
    "own_vocabulary": f"SELECT * {{ {FLAT_WINDOW} ?valve :in ?room ; :heat ?heat }}",
    "results": f"SELECT * {{ {OBSERVED_WINDOW} {OBSERVED_VALVE} }}",
    "results_with_one_time": f"SELECT * {{ {OBSERVED_WINDOW} {OBSERVED_VALVE.replace('; :resultTime ?other', '')} }}",
    "value_and_result": f"SELECT * {{ {WINDOW} {OBSERVED_VALVE} }}",
    "result_and_value": f"SELECT * {{ {OBSERVED_WINDOW} {VALVE} }}",
    "two_bases": f"SELECT * {{ {WINDOW} {OTHER_VALVE.replace('?heat', '?heat ; <urn:b:time> ?other')} }}",
    "two_bases_with_one_time": f"SELECT * {{ {WINDOW} {OTHER_VALVE} }}",
}
RULE = {"key": "room", "when": "?open = 1 && ?heat = 1", "for": "10m", "time": "time"}
QUANTITIES = {"w1": "open", "w2": "open", "v": "heat"}


def start(name="blank_nodes", **sections):
    broker = AlarmBroker(alarms={"waste": RULE | {"query": QUERIES[name]}}, **sections)
    broker.update("INSERT DATA { :w1 :in :room . :w2 :in :room . :v :in :room ; a :Valve }")
    return broker


def format_minute(minute):
    return time_literal(60 * (minute - 1000))


def report(broker, device, value, minute):
    """Store a state in each vocabulary. Minute 1000 is the present."""
    quantity = QUANTITIES[device]
    time = format_minute(minute)
    broker.update(
        f"""DELETE WHERE {{ :{device}_r ?p ?o }} ; DELETE WHERE {{ :{device} :{quantity} ?v ; :at ?t }} ;
        DELETE WHERE {{ :{device}_b ?p ?o }} ; DELETE WHERE {{ :{device}_o :resultTime ?t . :{device}_n :number ?v }} ;
        INSERT DATA {{ :{device} :reading :{device}_r ; :{quantity} {value} ; :at {time} ;
                <urn:b:reading> :{device}_b ; :{quantity}ing :{device}_o .
            :{device}_r :property :{quantity} ; :value {value} ; :time {time} .
            :{device}_b <urn:b:property> :{quantity} ; <urn:b:value> {value} ; <urn:b:time> {time} .
            :{device}_o :hasResult :{device}_n ; :resultTime {time} . :{device}_n :number {value} }}"""
    )


def assert_alarms(broker, periods):
    expected = " ".join(f"({format_minute(since)} {format_minute(end)})" for since, end in periods)
    query = f"{TW} SELECT ?since {{ VALUES (?since ?end) {{ {expected} }} [] tw:since ?since ; tw:endedAt ?end }}"
    assert (len(broker.select(query)), broker.counts) == (len(periods), (len(periods), len(periods)))


@pytest.mark.slow
@pytest.mark.parametrize("name", QUERIES)
def test_alarms_of_two_windows_and_a_valve_equal_a_model(name):
    rng = random.Random(len(name))
    switches = [(rng.choice([*QUANTITIES]), int(rng.random() < 0.6)) for _ in range(90)]
    off = [(device, 0) for device in QUANTITIES]
    values, since, periods, minute = {}, None, [], 0
    with start(name) as broker:
        for device, value in [*off, *switches, *off]:
            minute += rng.choice([1, 2, 7])
            report(broker, device, value, minute)
            values[device] = value
            if values.get("v") and (values["w1"] or values["w2"]):
                since = since or minute
            elif since:
                periods += [(since, minute)] if minute - since >= 10 else []
                since = None
        assert len(periods) > 1
        assert_alarms(broker, periods)
        assert broker.select("SELECT ?p { [] ?p [] FILTER(CONTAINS(STR(?p), '#pending')) }") == []
        groups = broker.subscriptions.find_affected_query_groups(None)
        assert EvaluationStrategy.FULL not in {group.evaluation_strategy for group in groups}


@pytest.mark.slow
@pytest.mark.parametrize("first_states", [[("w1", 1, 1)], [("w2", 1, 1), ("w1", 1, 2)]])
def test_window_that_closes_last_ends_the_period(first_states):
    with start() as broker:
        for state in ("v", 1, 0), *first_states, ("w2", 0, 3), ("w1", 0, 25):
            report(broker, *state)
        assert_alarms(broker, [(1, 25)])


def test_clock_of_a_closed_window_does_not_lengthen_a_short_overlap():
    with start() as broker:
        for state in ("v", 1, 0), ("w1", 1, 1), ("w2", 0, 60), ("w1", 0, 3):
            report(broker, *state)
        assert broker.counts == (0, 0)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["blank_nodes", "results"])
@pytest.mark.parametrize(("end_minute", "periods"), [(1009, []), (1010, [(1000, 1010)])])
def test_alarm_that_began_at_the_time_of_one_reading_continues_from_the_newest(
    tmp_path, monkeypatch, name, end_minute, periods
):
    store = {"data": str(tmp_path)}
    with monkeypatch.context() as patch:
        patch.setattr(rule, "_RULES_IN_USE", {})
        if name == "results":  # as in version 0.9
            patch.setattr(RuleShape, "_find_times", lambda *_: [])
        else:  # as in version 0.8
            patch.setattr(RuleShape, "extend_query", lambda *_: None)
        with start(name, store=store) as broker:
            for state in ("w1", 1, 960), ("v", 1, 1000), ("v", 1, 1004):
                report(broker, *state)
    with start(name, store=store) as broker:
        assert broker.counts == (0, 0)
        report(broker, "v", 0, end_minute)
        assert_alarms(broker, periods)


def test_restart_keeps_the_start_of_a_pending_alarm(tmp_path):
    store = {"data": str(tmp_path)}
    with start("results", store=store) as broker:
        for state in ("w1", 1, 960), ("v", 1, 970), ("v", 1, 974):
            report(broker, *state)
    with start("results", store=store) as broker:
        report(broker, "v", 0, 980)
        assert_alarms(broker, [(970, 980)])


@pytest.mark.parametrize("readings", [f"{WINDOW} {VALVE}", f"{FLAT_WINDOW} ?valve :in ?room ; :heat ?heat ."])
@pytest.mark.parametrize("date", ["?limit :reviewAt ?date", "?room :bookedAt ?date", "?valve :calibratedAt ?date"])
def test_date_in_a_register_changes_neither_the_time_nor_the_id_of_a_row(readings, date):
    pattern = f"{readings} ?room :limit ?limit . ?limit :max ?max ."
    plain, dated = (
        build_rule(f"SELECT * {{ {pattern} {rest} }}", when="?open = 1 && ?heat > ?max").query for rest in ("", date)
    )
    # Each further time that a rule follows takes a variable, and lengthens the ID.
    assert (dated.row_time, dated.row_id_size) == (plain.row_time, plain.row_id_size)


def build_rule(query, **settings):
    section = RULE | {"query": query} | settings
    return AlarmRule("a", build_section(Config, {"sparql": {"prefixes": PREFIXES}, "alarms": {"a": section}}))


SEPARATE_TIMES = "SELECT * { ?room :open ?open ; :openAt ?time ; :heat ?heat ; :heatAt ?other }"
GROUPED = f"""SELECT ?room (MAX(?o) AS ?open) (MAX(?h) AS ?heat) (MAX(?t) AS ?time)
    {{ {WINDOW.replace("?open", "?o").replace("?time", "?t")} {VALVE.replace("?heat", "?h")} }} GROUP BY ?room"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("query", "is_warned"),
    [
        *((query, False) for query in QUERIES.values()),
        (SEPARATE_TIMES, True),
        (SEPARATE_TIMES.replace("?time", "?t").replace("}", "BIND(IF(?t > ?other, ?t, ?other) AS ?time) }"), False),
        (GROUPED, True),
        (f"SELECT * {{ {WINDOW} {{ SELECT ?room ?heat {{ {VALVE} }} }} }}", True),
        (f"SELECT * {{ {OBSERVED_WINDOW} {{ SELECT ?room ?heat {{ {OBSERVED_VALVE} }} }} }}", True),
        (f"SELECT * {{ {WINDOW} {{ SELECT ?room ?heat {{ {OBSERVED_VALVE} }} }} }}", True),
        (f"SELECT * {{ {WINDOW} {OBSERVED_VALVE.replace(':resultTime', ':measuredAt')} }}", True),
        (f"SELECT * {{ {OBSERVED_WINDOW} {OBSERVED_VALVE} FILTER(?other < ?time) }}", False),
        ("SELECT * { ?room :open ?open ; :heat ?heat ; :at ?time }", False),
    ],
)
def test_time_that_the_rule_cannot_follow_gets_a_warning(query, is_warned):
    assert [warning.partition(":")[0] for warning in build_rule(query).list_warnings()] == ["alarms.a.time"] * is_warned


@pytest.mark.parametrize(
    "further_pattern",
    [
        "",
        "FILTER NOT EXISTS { ?room :muted true }",
        "?room :kind [ :max ?m ]",
        "?room :installedAt ?installed",
        "?zone :limit ?limit ; :locatedAt ?room",
        "?room :kind [ :limit ?limit ; :expiresAt ?end ] FILTER(?end > NOW())",
        "?room :kind [ :limit ?limit ; :reviewAt ?review ]",
        "?room :booking [ :startTime ?start ; :profile [ :limit ?limit ] ]",
        "?room :forecast [ :limit ?limit ; :phenomenonTime ?tomorrow ]",
    ],
)
def test_rule_on_one_reading_is_not_rewritten(further_pattern):
    reading = "?room :limit ?limit ; :reading [ :property :t ; :value ?value ; :time ?time ]"
    query = build_rule(f"SELECT * {{ {reading} . {further_pattern} }}", when="?value > ?limit").query
    assert (query.row_time, query.row_id, query.shape.has_one_reading) == ("?time", "", True)
