"""Tests of `LiveGraph`."""

from __future__ import annotations

import gc
import threading

import pytest
from rdflib import Graph, Literal, URIRef
from support.waiting import wait_until

from triplewire.broker.errors import BrokerRefused, ClientError
from triplewire.broker.model import Failure
from triplewire.clients import ClientSettings
from triplewire.clients.rdflib import LiveGraph

CONSTRUCT = "CONSTRUCT { ?s <urn:is> ?o } WHERE { ?s <urn:p> ?o }"
FAST_RECONNECT = ClientSettings(backoff_first_s=0.01, backoff_longest_s=0.05)
A, B, IS = URIRef("urn:a"), URIRef("urn:b"), URIRef("urn:is")


@pytest.fixture
def live(fake):
    fake.update("INSERT DATA { <urn:a> <urn:p> 1 }")
    with LiveGraph(fake.ws, CONSTRUCT, settings=FAST_RECONNECT) as live:
        yield live


def test_graph_has_initial_results_and_follows_changes(fake, live):
    assert set(live) == {(A, IS, Literal(1))}
    fake.update("INSERT DATA { <urn:b> <urn:p> 1, 2 }")
    live.wait()
    fake.update("DELETE DATA { <urn:a> <urn:p> 1 }")
    live.wait()
    assert set(live) == {(B, IS, Literal(1)), (B, IS, Literal(2))}
    assert len(live) == 2


def test_graph_supports_patterns_sparql_operators_and_serialization(fake, live):
    fake.update("INSERT DATA { <urn:b> <urn:p> 1, 'x' }")
    live.wait()
    assert set(live.subjects(IS, Literal(1))) == {A, B}
    assert set(live.objects(B)) == {Literal(1), Literal("x")}
    assert live.value(A, IS) == Literal(1)
    assert (B, IS, Literal(2)) not in live
    assert [row.s for row in live.query("SELECT ?s { ?s <urn:is> 1, 'x' }")] == [B]
    other = Graph().parse(data=live.serialize(format="turtle"), format="turtle")
    assert set(other) == set(live)
    assert set(Graph() + live) == set(live)
    assert not live - other


def test_indexes_keep_no_entries_of_removed_triples(fake, live):
    for number in range(20):
        fake.update(f"DELETE {{ ?s ?p ?o }} INSERT {{ <urn:{number}> ?p {number} }} WHERE {{ ?s ?p ?o }}")
        live.wait()
    assert len(live) == 1
    assert [len(by) for by in live.store._term_indexes_by_position] == [1, 1, 1]


def test_adding_or_removing_triples_raises_type_error(live):
    with pytest.raises(TypeError, match="read-only"):
        live.add((A, IS, Literal(2)))
    with pytest.raises(TypeError, match="read-only"):
        live.remove((A, None, None))
    assert len(live) == 1


def test_on_change_receives_added_and_removed_rdflib_triples(fake):
    changes = []
    fake.update("INSERT DATA { <urn:a> <urn:p> 1 }")
    with LiveGraph(
        fake.ws, CONSTRUCT, settings=FAST_RECONNECT, on_change=lambda *change: changes.append(change)
    ) as live:
        fake.update("DELETE DATA { <urn:a> <urn:p> 1 }")
        live.wait()
    assert changes == [([(A, IS, Literal(1))], []), ([], [(A, IS, Literal(1))])]


def test_graph_does_not_change_while_lock_is_held(fake, live):
    with live.lock:
        fake.update("DELETE DATA { <urn:a> <urn:p> 1 }")
        threading.Event().wait(0.2)
        assert len(live) == 1
    live.wait()
    assert not len(live)


def test_graph_can_be_iterated_while_it_changes(fake, live):
    done = threading.Event()

    def change():
        for number in range(60):
            fake.update(f"INSERT DATA {{ <urn:a> <urn:p> {number + 2} }}")
        done.set()

    thread = threading.Thread(target=change)
    thread.start()
    while not done.is_set():
        assert list(live.objects(A, IS))
    thread.join()
    live.wait(60)
    assert len(live) == 61


@pytest.mark.parametrize("query", ["SELECT * { ?s ?p ?o }", "# CONSTRUCT\nASK {}"])
def test_live_graph_of_a_select_or_ask_query_raises_value_error(fake, query):
    with pytest.raises(ValueError, match="a live graph needs CONSTRUCT or DESCRIBE"):
        LiveGraph(fake.ws, query)


def test_live_graph_constructor_raises_if_broker_refuses_the_subscription(fake):
    fake.refusals.append(Failure("parsing failed", 400, "no"))
    with pytest.raises(BrokerRefused):
        LiveGraph(fake.ws, CONSTRUCT, settings=FAST_RECONNECT)


def test_wait_raises_after_timeout_or_close(fake, live):
    with pytest.raises(TimeoutError, match="0 of 1 changes"):
        live.wait(timeout_s=0.05)
    live.close()
    assert live.closed
    with pytest.raises(ClientError, match="closed"):
        live.wait()
    assert len(live) == 1


def test_garbage_collection_ends_subscriber_thread(fake):
    LiveGraph(fake.ws, CONSTRUCT, settings=FAST_RECONNECT)
    gc.collect()
    wait_until(lambda: all(thread.name != "triplewire-subscriber" for thread in threading.enumerate()))
