"""Failures of an SPU or of a write: who gets an error, and what continues."""

from __future__ import annotations

import pytest
from support.cores import ALL, NEVER, insert, subscribe, values
from support.stores import EX, ask, embedded

from triplewire.broker.config import LimitsConfig
from triplewire.broker.engine.core import Core
from triplewire.broker.engine.subscriptions import SubscriptionRegistry
from triplewire.broker.errors import (
    BrokerError,
    EngineError,
    GraphNotFound,
    RequestTooLarge,
    UnknownSubscription,
)
from triplewire.broker.model import (
    Failure,
    GraphStoreOperation,
    GraphStoreWrite,
    Notification,
    Query,
    UnsubscribeRequest,
    Update,
    UpdateResult,
)
from triplewire.spu.dataflow.codegen import JoinTooComplex
from triplewire.spu.units.naive import NaiveSpu

from .scripted_spu import ScriptedSpu


@pytest.mark.parametrize(
    ("error", "status", "description"),
    [
        (ValueError("secret"), 500, "the subscription's query failed"),
        (EngineError("the store is away"), 500, "the store is away"),
        (RequestTooLarge("too many rows"), 413, "too many rows"),
        (JoinTooComplex("the join cannot be compiled"), 413, "the join cannot be compiled"),
    ],
)
def test_failing_query_evaluator_ends_only_the_subscriptions_to_its_query(scripted_core, error, status, description):
    core, spus = scripted_core
    failing = [subscribe(core, ALL, subscriber, f"alias {subscriber}") for subscriber in (1, 2)]
    other = subscribe(core, NEVER, 1)
    spus[ALL].errors["after"] = error
    outcome = core.execute_request(insert(1))
    failures = [
        (subscriber, message) for subscriber, message in outcome.subscriber_messages if isinstance(message, Failure)
    ]
    assert failures == [
        (number, Failure("subscription_failed", status, description, f"alias {number}", initial.spuid))
        for number, initial in enumerate(failing, 1)
    ]
    notified = [message for _, message in outcome.subscriber_messages if isinstance(message, Notification)]
    assert [(message.spuid, message.sequence) for message in notified] == [(other.spuid, 1)]
    assert outcome.update_result == UpdateResult(notification_count=3)
    assert [message.spuid for _, message in core.execute_request(insert(2)).subscriber_messages] == [other.spuid]
    with pytest.raises(UnknownSubscription):
        core.execute_request(UnsubscribeRequest(failing[0].spuid, 1))


@pytest.mark.parametrize(("error", "lines"), [(ValueError("why"), 1), (RequestTooLarge("rows"), 0)])
def test_internal_evaluation_errors_are_logged_and_client_errors_are_not(scripted_core, caplog, error, lines):
    core, spus = scripted_core
    subscribe(core)
    spus[ALL].errors["after"] = error
    core.execute_request(insert(1))
    assert len(caplog.records) == lines
    assert all(record.exc_info[1] is error for record in caplog.records)


def test_subscribing_again_after_a_query_failed_creates_a_new_working_evaluator(memory):
    spus = []
    core = Core(
        memory,
        SubscriptionRegistry(LimitsConfig(), lambda query: spus.append(ScriptedSpu(query)) or spus[-1]),
    )
    subscribe(core)
    spus[0].errors["after"] = ValueError()
    core.execute_request(insert(1))
    subscribe(core)
    assert len(spus) == 2
    assert len(core.execute_request(insert(2)).subscriber_messages) == 1


WRITES = {
    "syntax": Update("INSERT DATA {"),
    "half-way": Update(f"{insert(7).sparql} ; CREATE GRAPH <{EX}g>"),
    "graph": GraphStoreWrite(GraphStoreOperation.DROP, f"{EX}nowhere"),
}


@pytest.mark.parametrize("write", WRITES)
def test_failed_write_changes_nothing_and_notifies_no_subscriber(core, memory, write):
    core.execute_request(Update(f"CREATE GRAPH <{EX}g>"))
    core.execute_request(insert(1))
    subscribe(core)
    with pytest.raises(GraphNotFound if write == "graph" else BrokerError):
        core.execute_request(WRITES[write])
    assert ask(memory, "SELECT ?o { ?s :p ?o }") == ["1"]
    ((_, message),) = core.execute_request(insert(2)).subscriber_messages
    assert (message.sequence, values(message.delta.added)) == (1, [2])


def test_evaluator_error_does_not_end_subscriptions_if_the_write_itself_fails(scripted_core):
    core, spus = scripted_core
    subscribe(core)
    spus[ALL].errors["after"] = ValueError()
    with pytest.raises(BrokerError):
        core.execute_request(WRITES["syntax"])
    del spus[ALL].errors["after"]
    ((_, message),) = core.execute_request(insert(1)).subscriber_messages
    assert isinstance(message, Notification)


def test_graph_store_writes_notify_subscribers_and_report_creation(core):
    query = Query(f"SELECT ?o {{ GRAPH <{EX}g> {{ ?s ?p ?o }} }}")
    subscribe(core, query)
    write = GraphStoreWrite(GraphStoreOperation.REPLACE, f"{EX}g", f"<{EX}s> <{EX}p> <{EX}o> .")
    assert core.execute_request(write).update_result == UpdateResult(notification_count=1, was_graph_created=True)
    assert core.execute_request(write).update_result == UpdateResult(notification_count=0, was_graph_created=False)
    outcome = core.execute_request(GraphStoreWrite(GraphStoreOperation.DROP, f"{EX}g"))
    assert outcome.update_result == UpdateResult(notification_count=1)
    assert len(outcome.subscriber_messages[0][1].delta.removed) == 1


def test_subscription_ends_when_its_results_exceed_the_row_limit():
    store = embedded(limits=LimitsConfig(result_rows=2))
    core = Core(store, SubscriptionRegistry(LimitsConfig(), NaiveSpu))
    spuid = subscribe(core, alias="big").spuid
    assert isinstance(core.execute_request(insert(1, 2)).subscriber_messages[0][1], Notification)
    ((_, message),) = core.execute_request(insert(3)).subscriber_messages
    assert (message.code, message.status, message.alias, message.spuid) == (
        "subscription_failed",
        413,
        "big",
        spuid,
    )
    assert "limits.result_rows" in message.description
    assert ask(store, "SELECT (COUNT(*) AS ?n) { ?s :p ?o }") == ["3"]
