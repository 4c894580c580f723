"""Tests of the stored alarms of a rule that is edited or removed."""

from __future__ import annotations

import pytest
from support.alarms import DELAYED, TW, AlarmBroker


@pytest.fixture
def broker():
    """A broker with a cleared and an open alarm of `:a`, and a pending one of `:b`."""
    with AlarmBroker(alarms={"warm": DELAYED}) as broker:
        broker.update("INSERT DATA { :a :limit 30 . :b :limit 30 }")
        for value in (31, 20, 31):
            broker.report(value)
            broker.advance(60)
        broker.report(31, "b")
        yield broker


@pytest.mark.slow
def test_rule_waits_until_its_alarms_are_in_its_new_graph(broker):
    with broker.failing_writes():
        broker.reload(alarms={"warm": DELAYED | {"graph": ":alarms", "for": ""}})
        assert "the disk is full" in broker.problem
    broker.report(32)
    broker.advance(1)
    assert (broker.open_keys, broker.counts, broker.problem) == (["a", "b"], (3, 1), "")
    assert broker.select("SELECT DISTINCT ?p { ?s ?p ?o }") == ["at", "limit", "t"]


def test_failed_removal_is_reported_and_retried(broker):
    with broker.failing_writes():
        broker.reload(alarms={})
        assert "the disk is full" in broker.problem
    broker.advance(1)
    assert (broker.open_keys, broker.counts, broker.problem) == ([], (2, 2), "")


def test_copy_of_the_graph_is_left_alone(broker):
    broker.update("COPY DEFAULT TO :copy")
    copy = broker.select("SELECT * { GRAPH :copy { ?s ?p ?o } }")
    for rules in ({"warm": DELAYED | {"graph": ":alarms"}}, {}):
        broker.reload(alarms=rules)
        broker.advance(31 * 86_400)
        assert broker.select("SELECT * { GRAPH :copy { ?s ?p ?o } }") == copy


def test_inserted_triples_cannot_get_another_subject_deleted(broker):
    broker.update(
        f"""{TW} PREFIX rule: <urn:triplewire:alarms:warm#> INSERT DATA {{
        :kept :name "x" ; tw:rule tw:alarms:warm ; rule:pendingFor :c ; rule:openFor :c ; tw:seenAt 1 }}"""
    )
    broker.advance(31 * 86_400)
    broker.reload(alarms={"warm": DELAYED | {"graph": ":alarms"}})
    broker.reload(alarms={})
    assert broker.select("SELECT ?name { :kept :name ?name }") == ["x"]
