"""A change that does not fit a query's stored rows is noticed and corrected.

The tests cause such changes by adding a quad to Oxigraph's store behind the core's back, and deleting it by an update.
"""

from __future__ import annotations

from contextlib import closing

import pytest
from pyoxigraph import Literal, NamedNode, Quad
from support.automation import READER_PROCESSES, AutomatedBroker, triggers
from support.counting_core import CountingCore
from support.limited_core import LimitedCore
from support.mistakes import take_mistakes
from support.stores import EX

from triplewire.broker.telemetry import metrics
from triplewire.gates.web.alerts import AlertEvaluator

DATA = ":a :v 1 ; :name 'A'"
DELETION = "DELETE DATA { :ghost :v 5 }"
STATEFUL_QUERIES = [
    "SELECT ?s (COUNT(*) AS ?n) { ?s :v ?v } GROUP BY ?s",
    "SELECT (COUNT(DISTINCT ?v) AS ?n) { ?s :v ?v }",
    "SELECT DISTINCT ?v { ?s :v ?v }",
    "SELECT ?v { ?s :v ?v } ORDER BY ?v LIMIT 5",
    "CONSTRUCT { ?s :has ?v } { ?s :v ?v }",
    "CONSTRUCT { [] :has ?v } { ?s :v ?v }",
    "SELECT ?v ?n { ?s :v ?v { SELECT (COUNT(*) AS ?n) { ?x :name ?name } } }",
]


def add_unnoticed_quads(store):
    for name, value in (("ghost", 5), ("hidden", 7)):
        store.dataset.store.add(Quad(NamedNode(EX + name), NamedNode(f"{EX}v"), Literal(value)))


def test_mistake_is_corrected_logged_counted_and_alerted(caplog):
    now = 0
    alerts = AlertEvaluator(metrics.SUBSCRIPTION_MISTAKES.collect, lambda: now)
    core, count_before = CountingCore([DATA]), metrics.SUBSCRIPTION_MISTAKES.value
    core.subscribe("SELECT DISTINCT ?v { ?s :v ?v }")
    alerts.sample_and_evaluate()
    assert not alerts.list_alerts()
    add_unnoticed_quads(core.store)

    (notification,) = core.update(DELETION)

    assert (notification.delta.added, notification.delta.removed) == ({(Literal(7),): 1}, {})
    assert [record.levelname for record in caplog.records if "DISTINCT ?v" in record.getMessage()] == ["ERROR"]
    assert metrics.SUBSCRIPTION_MISTAKES.value == count_before + 1
    now = 60
    alerts.sample_and_evaluate()
    assert [alert["alert"] for alert in alerts.list_alerts()] == ["TriplewireSubscriptionMistakes"]
    assert len(take_mistakes()) == 1


@pytest.mark.parametrize("text", STATEFUL_QUERIES)
@pytest.mark.parametrize("is_store_slow", [False, True])
def test_every_kind_of_state_is_corrected_on_the_core_or_in_the_background(text, is_store_slow):
    with closing(LimitedCore()) as core:
        core.update(f"INSERT DATA {{ {DATA} }}")
        results = core.start(text)
        add_unnoticed_quads(core.store)
        core.timeout_probability = int(is_store_slow)
        core.update(DELETION)
        core.timeout_probability = 0
        assert (core.get_label(results) == "beside") == is_store_slow
        core.check()
        core.update("DELETE DATA { :hidden :v 7 }")
        core.check()
        core.check_state_is_freed()
    assert len(take_mistakes()) == 1


@pytest.mark.parametrize("text", ["SELECT ?v { ?s :v ?v }", "SELECT DISTINCT ?v { ?s :v ?v }"])
def test_mistake_while_initial_results_load_does_not_reach_the_subscriber(text):
    with closing(LimitedCore()) as core:
        core.update(f"INSERT DATA {{ {DATA} }}")
        take_snapshot = core.store.take_snapshot

        def take_snapshot_before_the_quads(*arguments):
            core.store.take_snapshot, snapshot = take_snapshot, take_snapshot(*arguments)
            add_unnoticed_quads(core.store)
            return snapshot

        core.store.take_snapshot = take_snapshot_before_the_quads
        assert core.start(text, [DELETION]).rows == {(Literal(1),): 1, (Literal(7),): 1}
    assert len(take_mistakes()) == 1


def test_mistake_in_cached_results_is_corrected_for_old_and_new_subscribers():
    with closing(LimitedCore()) as core:
        core.update(f"INSERT DATA {{ {DATA} }}")
        first = core.start("SELECT ?v { ?s :v ?v }")
        add_unnoticed_quads(core.store)
        first.rows[Literal(5),] = 1  # a query without state cannot know that the subscriber lacks this row
        core.update(DELETION)
        second = core.start("SELECT ?v { ?s :v ?v }")
        assert first.rows == second.rows == {(Literal(1),): 1, (Literal(7),): 1}
    assert len(take_mistakes()) == 1


@pytest.mark.parametrize("scheduler", [{"reader_isolation": "thread"}, READER_PROCESSES])
def test_trigger_runs_once_for_each_true_solution_after_a_mistake(scheduler):
    update = "INSERT { [] :saw ?v } WHERE { SELECT DISTINCT ?v { ?s :v ?v } }"
    with AutomatedBroker(triggers=triggers(watch=update), scheduler=scheduler) as broker:
        broker.update(f"INSERT DATA {{ {DATA} }}")
        add_unnoticed_quads(broker.store)
        broker.update(DELETION)
        broker.advance()
        assert broker.select("SELECT ?v { ?run :saw ?v }") == ["1", "7"]
    assert len(take_mistakes()) == 1
