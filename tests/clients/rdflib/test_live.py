"""A live graph is what the broker would answer now."""

from __future__ import annotations

import gc
import threading

import pytest
from rdflib import Graph, Literal, URIRef
from support.faults import until

from triplewire.broker.errors import BrokerRefused, ClientError
from triplewire.broker.model import Failure
from triplewire.clients import ClientSettings
from triplewire.clients.rdflib import LiveGraph

CONSTRUCT = "CONSTRUCT { ?s <urn:is> ?o } WHERE { ?s <urn:p> ?o }"
QUICK = ClientSettings(backoff_first_s=0.01, backoff_longest_s=0.05)
A, B, IS = URIRef("urn:a"), URIRef("urn:b"), URIRef("urn:is")


@pytest.fixture
def live(fake):
    fake.update("INSERT DATA { <urn:a> <urn:p> 1 }")
    with LiveGraph(fake.ws, CONSTRUCT, settings=QUICK) as live:
        yield live


def test_it_is_current(fake, live):
    """Initial results at once; then what comes and goes."""
    assert set(live) == {(A, IS, Literal(1))}
    fake.update("INSERT DATA { <urn:b> <urn:p> 1, 2 }")
    live.wait()
    fake.update("DELETE DATA { <urn:a> <urn:p> 1 }")
    live.wait()
    assert set(live) == {(B, IS, Literal(1)), (B, IS, Literal(2))}
    assert len(live) == 2


def test_it_is_read_like_any_graph(fake, live):
    """By patterns, by SPARQL, by operators and serialized."""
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


def test_nothing_of_what_went_is_held(fake, live):
    """Values that are replaced for years must not pile up."""
    for number in range(20):
        fake.update(f"DELETE {{ ?s ?p ?o }} INSERT {{ <urn:{number}> ?p {number} }} WHERE {{ ?s ?p ?o }}")
        live.wait()
    assert len(live) == 1
    assert [len(by) for by in live.store._by] == [1, 1, 1]


def test_it_follows_the_broker_and_nobody_else(live):
    """What was added here would be wrong."""
    with pytest.raises(TypeError, match="update the broker"):
        live.add((A, IS, Literal(2)))
    with pytest.raises(TypeError, match="update the broker"):
        live.remove((A, None, None))
    assert len(live) == 1


def test_changes_are_told_in_rdflibs_terms(fake):
    """The initial results first."""
    told = []
    fake.update("INSERT DATA { <urn:a> <urn:p> 1 }")
    with LiveGraph(fake.ws, CONSTRUCT, settings=QUICK, on_change=lambda *change: told.append(change)) as live:
        fake.update("DELETE DATA { <urn:a> <urn:p> 1 }")
        live.wait()
    assert told == [([(A, IS, Literal(1))], []), ([], [(A, IS, Literal(1))])]


def test_it_stands_still_while_its_lock_is_held(fake, live):
    """A query of several patterns sees one state."""
    with live.lock:
        fake.update("DELETE DATA { <urn:a> <urn:p> 1 }")
        threading.Event().wait(0.2)
        assert len(live) == 1
    live.wait()
    assert not len(live)


def test_it_can_be_read_while_it_changes(fake, live):
    """No iterator is disturbed."""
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
def test_rows_are_no_graph(fake, query):
    """Before anybody is asked."""
    with pytest.raises(ValueError, match="a live graph needs CONSTRUCT or DESCRIBE"):
        LiveGraph(fake.ws, query)


def test_the_brokers_refusal_is_raised(fake):
    """By the constructor."""
    fake.refusals.append(Failure("parsing failed", 400, "no"))
    with pytest.raises(BrokerRefused):
        LiveGraph(fake.ws, CONSTRUCT, settings=QUICK)


def test_a_wait_for_nothing_ends(fake, live):
    """In time, and at once when it is closed."""
    with pytest.raises(TimeoutError, match="0 of 1 changes"):
        live.wait(timeout_s=0.05)
    live.close()
    assert live.closed
    with pytest.raises(ClientError, match="closed"):
        live.wait()
    assert len(live) == 1


def test_who_forgets_it_leaves_no_thread(fake):
    """The subscription ends with the last reference."""
    LiveGraph(fake.ws, CONSTRUCT, settings=QUICK)
    gc.collect()
    until(lambda: all(thread.name != "triplewire-subscriber" for thread in threading.enumerate()))
