"""Named time zones, weekdays and Unicode's normal forms."""

from __future__ import annotations

from datetime import datetime

import pytest
from support.clocked import PROLOGUE, SECOND, ManualClockCore
from support.running import RunningBroker
from support.waiting import wait_until

from triplewire.broker.model import Query
from triplewire.clients import connect
from triplewire.spu.analysis.analysis import analyze_query
from triplewire.spu.explanation import explain_query

WEEKDAY = "<urn:triplewire:weekday>"
NORMALIZE = "<http://www.w3.org/2005/xpath-functions#normalize-unicode>"


def evaluate(expression, where=""):
    ((value,),) = ManualClockCore().fresh(Query(f"{PROLOGUE} SELECT ({expression} AS ?x) {{ {where} }}"))
    return None if value is None else value.value


def to_ns(text):
    return int(datetime.fromisoformat(text).timestamp()) * SECOND


@pytest.mark.parametrize(
    ("time", "zone", "value"),
    [
        ("'2027-01-15T23:30:00.123456789Z'^^xsd:dateTime", "'Europe/Rome'", "2027-01-16T00:30:00.123456789+01:00"),
        ("'2027-03-28T00:59:59Z'^^xsd:dateTime", "'Europe/Rome'", "2027-03-28T01:59:59+01:00"),
        ("'2027-03-28T01:00:00Z'^^xsd:dateTimeStamp", "'Europe/Rome'", "2027-03-28T03:00:00+02:00"),
        ("'2027-07-01T12:00:00+02:00'^^xsd:dateTime", "'America/St_Johns'", "2027-07-01T07:30:00-02:30"),
        ("'2027-07-01T12:00:00'^^xsd:dateTime", "'Europe/Rome'", "2027-07-01T12:00:00+02:00"),
        ("'2027-03-28T02:30:00'^^xsd:dateTime", "'Europe/Rome'", "2027-03-28T02:30:00+01:00"),
        ("'2027-10-31T02:30:00'^^xsd:dateTime", "'Europe/Rome'", "2027-10-31T02:30:00+02:00"),
        ("'2027-07-01'^^xsd:date", "'Europe/Rome'", "2027-07-01+02:00"),
        ("'2027-07-01T12:00:00Z'^^xsd:dateTime", "'+05:45'", "2027-07-01T17:45:00+05:45"),
        ("'2027-07-01T12:00:00Z'^^xsd:dateTime", "'PT1H'^^xsd:dayTimeDuration", "2027-07-01T13:00:00+01:00"),
        ("'2027-07-01T12:00:00Z'^^xsd:dateTime", "'Europe/Roma'", None),
        ("'2027-07-01T12:00:00Z'^^xsd:dateTime", "'Europe'", None),
        ("'2027-07-01T12:00:00Z'^^xsd:dateTime", "''", None),
        ("'2027-07-01T12:00:00Z'^^xsd:dateTime", ":rome", None),
        ("'12027-07-01T12:00:00Z'^^xsd:dateTime", "'Europe/Rome'", None),
        ("'2027-07-01T12:00:00Z'", "'Europe/Rome'", None),
        ("'12:00:00Z'^^xsd:time", "'Europe/Rome'", None),
    ],
)
def test_time_is_adjusted_to_a_zone_from_the_query_or_the_data(time, zone, value):
    assert evaluate(f"ADJUST({time}, {zone})") == value
    assert evaluate("ADJUST(?time, ?zone)", f"VALUES (?time ?zone) {{ ({time} {zone}) }}") == value


@pytest.mark.parametrize(("zone", "kinds"), [("Europe/Rome", []), ("Europe/Roma", ["unknown_zone"])])
def test_unknown_zone_is_a_mistake(zone, kinds):
    explanation = explain_query(Query(f"SELECT (ADJUST(?t, '{zone}') AS ?x) {{ ?s ?p ?t }}"), analyze_query)
    assert [warning.kind for warning in explanation.warnings] == kinds


@pytest.mark.parametrize(
    ("time", "value"),
    [
        ("'2027-01-04'^^xsd:date", "1"),
        ("'2027-01-10T23:59:00-11:00'^^xsd:dateTime", "7"),
        ("'12000-02-29'^^xsd:date", "2"),
        ("'2027-01-04'", None),
        ("'2027-02-30'^^xsd:date", None),
    ],
)
def test_weekday_is_that_of_the_written_date(time, value):
    assert evaluate(f"{WEEKDAY}({time})") == value


@pytest.mark.parametrize(
    ("expression", "value"),
    [
        (rf"REPLACE({NORMALIZE}('Hôtel Đà Lạt'@fr, 'NFD'), '\\p{{M}}', '')", "Hotel Đa Lat"),
        (f"LANG({NORMALIZE}('Hôtel'@fr, ' nfd '))", "fr"),
        (f"{NORMALIZE}('o\u0302')", "ô"),
        (f"{NORMALIZE}('o\u0302', '')", "o\u0302"),
        (f"{NORMALIZE}('a', 'NFX')", None),
        (f"{NORMALIZE}(5)", None),
        (f"{NORMALIZE}(:a)", None),
    ],
)
def test_text_is_normalized(expression, value):
    assert evaluate(expression) == value


def test_today_changes_at_the_midnight_of_each_zone_also_when_the_clocks_change():
    clocked = ManualClockCore(every_s=10**9)
    clocked.update("INSERT DATA { :a :on '2027-03-28'^^xsd:date . :b :on '2027-03-29'^^xsd:date }")
    clocked.pass_to(to_ns("2027-03-27T12:00:00Z"))
    text = "SELECT ?s { ?s :on ?day FILTER(?day = xsd:date(SUBSTR(STR(ADJUST(NOW(), '%s')), 1, 10))) }"
    views = {zone: clocked.subscribe(text % zone) for zone in ("Europe/Rome", "Asia/Kathmandu")}
    for moment, zone in [
        ("2027-03-27T18:15:00Z", "Asia/Kathmandu"),
        ("2027-03-27T23:00:00Z", "Europe/Rome"),
        ("2027-03-28T18:15:00Z", "Asia/Kathmandu"),
        ("2027-03-28T22:00:00Z", "Europe/Rome"),
    ]:
        counts = {name: len(view.notifications) for name, view in views.items()}
        clocked.pass_to(to_ns(moment) - 1)
        assert counts == {name: len(view.notifications) for name, view in views.items()}
        clocked.pass_to(to_ns(moment))
        counts[zone] += 1
        assert counts == {name: len(view.notifications) for name, view in views.items()}


@pytest.mark.slow
@pytest.mark.parametrize("start", ["2027-03-26T22:00:00Z", "2027-10-29T22:00:00Z", "2027-04-02T12:00:00Z"])
@pytest.mark.parametrize(
    "where",
    [
        "BIND(HOURS(ADJUST(NOW(), 'Europe/Rome')) AS ?x)",
        "BIND(HOURS(ADJUST(NOW(), 'Australia/Lord_Howe')) AS ?x)",
        "BIND(ADJUST(NOW(), 'America/Santiago') AS ?local) BIND(xsd:date(?local) AS ?x)",
        "BIND(TZ(ADJUST(NOW(), 'Europe/Rome')) AS ?x)",
        f"BIND({WEEKDAY}(ADJUST(NOW() + 'PT2H'^^xsd:duration, 'Europe/Rome') - 'PT5H'^^xsd:duration) AS ?x)",
        "BIND(DAY(ADJUST(NOW(), '-PT3H30M'^^xsd:dayTimeDuration)) AS ?x)",
        "?s :zone ?zone BIND(HOURS(ADJUST(NOW(), ?zone)) AS ?x)",
        "?s :at ?t BIND(?t + 'PT1H'^^xsd:duration * 2 > ADJUST(NOW(), 'Europe/Rome') AS ?x)",
    ],
)
def test_parts_of_the_local_time_equal_a_fresh_evaluation(where, start):
    clocked = ManualClockCore(every_s=10**9)
    clocked.pass_to(to_ns(start))
    clocked.update(f"INSERT DATA {{ :a :zone 'Asia/Kathmandu' ; :at '{start}'^^xsd:dateTime }}")
    view = clocked.subscribe(f"SELECT ?x {{ {where} }}")
    for _ in range(4 * 48):
        clocked.pass_to(clocked.now + 900 * SECOND)
        assert view.bag == clocked.fresh(view.query)


@pytest.mark.slow
@pytest.mark.parametrize("engine", ["disk", "memory"])
def test_functions_work_in_updates_queries_and_subscriptions_of_a_running_broker(request, tmp_path, engine):
    broker = RunningBroker.start(f"--data={tmp_path}/data", f"--set=store.engine={engine}", memory=False)
    request.addfinalizer(broker.kill)
    select = f"""SELECT (SUM(?minutes * 'PT1M'^^xsd:duration) / 'PT1S'^^xsd:duration AS ?seconds)
        (MAX({WEEKDAY}(ADJUST(?time, 'Europe/Rome'))) AS ?weekday) (MAX(STRLEN({NORMALIZE}(?name, 'NFD'))) AS ?length)
        {{ ?s <urn:minutes> ?minutes ; <urn:time> ?time ; <urn:name> ?name FILTER REGEX(?name, 'H') }}"""
    facts = "<urn:time> '2027-01-10T23:30:00Z'^^xsd:dateTime ; <urn:name> 'Hôtel'"
    with connect(broker.http) as client, client.live(select) as live:
        client.update(f"INSERT DATA {{ <urn:a> <urn:minutes> 1 ; {facts} . <urn:b> <urn:minutes> 2 ; {facts} }}")
        client.update(f"INSERT {{ <urn:all> <urn:has> ?seconds, ?weekday, ?length }} WHERE {{ {select} }}")
        assert [tuple(row.values()) for row in client.query(select)] == [(180, 1, 6)]
        assert sorted(row.value for row in client.query("SELECT ?value { <urn:all> ?p ?value }")) == [1, 6, 180]
        wait_until(lambda: [tuple(row.values()) for row in live.rows] == [(180, 1, 6)])
