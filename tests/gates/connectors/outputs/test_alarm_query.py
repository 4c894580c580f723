"""The queries with which an output follows the alarms themselves, and finds the rows of those that it has missed."""

from __future__ import annotations

import json

import pytest
from support.alarms import TOO_WARM, TW, AlarmBroker, in_any_graph
from support.clocked import ANALYSE, PROLOGUE, SECOND, START

from triplewire.broker.model import Query
from triplewire.broker.sparql.prologue import Prologue
from triplewire.gates.connectors.events import AlarmState, QueryResultsChange
from triplewire.gates.connectors.outputs.alarm_query import AlarmListQuery
from triplewire.gates.connectors.state.paged_alarms import assign_rows
from triplewire.spu.dataflow.planner.queries import plan_query

OPEN = "?s tw:openAlarm ?a"
QUERIES = [
    f"SELECT * {{ {OPEN} . ?a tw:rule ?rule OPTIONAL {{ ?s :name ?name }} }}",
    f"SELECT DISTINCT (COUNT(?name) AS ?n) (?a AS ?id) ?s {{ {OPEN} ; :name ?name }} GROUP BY ?a ?s # a comment",
    "SELECT * { ?a tw:about ?s FILTER NOT EXISTS { ?a tw:clearedAt [] } }",
    "SELECT * { ?a a tw:Alarm MINUS { ?a tw:clearedAt ?ledger0 } }",
    "SELECT ?a ?name { ?a ^tw:openAlarm/:name ?name } ORDER BY ?name LIMIT 9",
    f"SELECT * {{ {OPEN} }} ORDER BY ?s VALUES ?s {{ :a :b }}",
    f"SELECT * {{ ?s :limit ?limit OPTIONAL {{ {OPEN} }} }}",
    f"SELECT * {{ {{ SELECT ?a ?s {{ {in_any_graph(OPEN)} }} }} UNION {{ ?s :name ?name }} }}",
    f"SELECT * FROM :g FROM :h FROM NAMED :h {{ {OPEN} }}",
]


def recognize(text):
    return AlarmListQuery.recognize(Query(PROLOGUE + TW + text), Prologue())


def parse_rows(rows):
    return sorted(json.dumps(json.loads(row), sort_keys=True) for row in rows.elements())


@pytest.mark.parametrize("text", QUERIES)
def test_ledger_keeps_a_query_incremental(text):
    assert plan_query(ANALYSE(recognize(text).add_ledger(0)))


@pytest.mark.slow
@pytest.mark.parametrize("text", QUERIES)
def test_rows_are_those_of_the_plain_query_and_return_when_their_alarm_is_reopened(text):
    query = recognize(text)
    with AlarmBroker(alarms={"warm": TOO_WARM | {"graph": ":g" if "FROM" in text else ""}}) as broker:
        broker.update("INSERT DATA { :a :limit 30 ; :name 'x', 'y' . :b :limit 30 ; :name 'x' . :c :limit 30 }")
        broker.report(31, "a")
        broker.report(31, "b")
        plain = QueryResultsChange.from_notification(broker.subscribe(TW + text).first)
        subscription = broker.subscribe(query.add_ledger(START / SECOND).sparql)
        first = query.read_change(subscription.first)
        assert (first.vars, first.added) == (plain.vars, plain.added)
        assert list(first.alarm_states.values()) == [AlarmState(None, is_linked=True)] * 2

        broker.report(20, "a")
        broker.report(20, "b")
        for change in map(query.read_change, subscription.notifications):
            ((alarm, state),) = change.alarm_states.items()
            assert state == AlarmState(START / SECOND, is_linked=False)
            reopened = QueryResultsChange.from_notification(broker.subscribe(query.reopen([alarm]).sparql).first)
            ((owner, rows),) = assign_rows(reopened.added, list(first.alarm_states)).items()
            assert (owner, parse_rows(rows)) == (alarm, parse_rows(change.removed))
        assert len(subscription.notifications) == 2
        assert not query.read_change(broker.subscribe(query.add_ledger(START / SECOND + 1).sparql).first).alarm_states


def test_row_that_depends_on_the_time_comes_when_it_is_due():
    query = recognize("SELECT * { ?a tw:since ?since FILTER(?since <= NOW() - 'PT3S'^^xsd:duration) }")
    with AlarmBroker(alarms={"warm": TOO_WARM}) as broker:
        broker.update("INSERT DATA { :a :limit 30 ; :t 31 ; :at 0 }")
        subscription = broker.subscribe(query.add_ledger(0).sparql)
        broker.advance(3.001)
        assert [len(query.read_change(each).added) for each in subscription.notifications] == [1]


@pytest.mark.parametrize(
    "text",
    [
        f"SELECT ?s {{ {OPEN} }}",
        f"SELECT (COUNT(*) AS ?n) {{ {OPEN} }}",
        f"SELECT * {{ ?s :t ?t FILTER NOT EXISTS {{ {OPEN} }} }}",
        f"CONSTRUCT WHERE {{ {OPEN} }}",
        "SELECT * { ?s ?p ?a }",
        "SELECT * {",
    ],
)
def test_query_that_selects_no_alarm_gets_no_ledger(text):
    assert recognize(text) is None
