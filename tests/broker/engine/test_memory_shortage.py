"""Memory that runs out after the store has a write ends at most the subscriptions that need it."""

from __future__ import annotations

import pytest
from support.stores import embedded

from triplewire.broker.config import LimitsConfig
from triplewire.broker.engine.core import Core
from triplewire.broker.engine.subscriptions import SubscriptionRegistry
from triplewire.broker.errors import NotEnoughMemory, RequestError
from triplewire.broker.model import Failure, Notification, Query, SubscribeRequest, Update
from triplewire.broker.runtime import memory
from triplewire.gates.connectors.inputs.refusals import is_broker_trouble
from triplewire.spu.analysis.analysis import analyze_query

MERGED_GRAPHS = " ".join(f"FROM <urn:g{number}>" for number in range(9))


@pytest.mark.parametrize("watched_count", [500, 5900], ids=["while comparing", "while reading"])
def test_write_stays_applied_and_every_subscriber_hears_of_it(monkeypatch, watched_count):
    store = embedded()
    core = Core(store, SubscriptionRegistry(LimitsConfig(), analyze_query=analyze_query))
    queries = [f"SELECT * {MERGED_GRAPHS} {{ ?s <urn:p> ?o }}", "SELECT * { GRAPH <urn:g1> { <urn:s> <urn:q> ?o } }"]
    for subscriber, query in enumerate(queries):
        core.execute_request(SubscribeRequest(Query(query), subscriber))
    core.execute_request(Update(f"INSERT DATA {{ <urn:s> <urn:z> {', '.join(map(str, range(30_000)))} }}"))

    def use_up_memory(_delta):
        monkeypatch.setattr(memory, "_last_measurement", (0, 0.0))
        monkeypatch.setattr(memory, "_find_least_headroom", lambda **_: memory._Headroom(0, "a limit"))

    store.dataset.add_change_listener(use_up_memory)
    triples = "".join(f"<urn:s{number}> <urn:{'p' if number < watched_count else 'z'}> 1 ." for number in range(6000))
    outcome = core.execute_request(Update(f"INSERT DATA {{ GRAPH <urn:g1> {{ <urn:s> <urn:q> 1 . {triples} }} }}"))
    messages = dict(outcome.subscriber_messages)
    assert len(outcome.update_result.delta.inserted) == 6001
    assert isinstance(messages[0], Failure)
    assert isinstance(messages[1], Notification)


def test_input_repeats_a_write_that_has_found_no_memory():
    assert is_broker_trouble(NotEnoughMemory("no memory"))
    assert is_broker_trouble(RequestError("no memory at the leader", code=NotEnoughMemory.code))
