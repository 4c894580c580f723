"""Large writes have the results that rdflib computes, at a follower too, and a kill leaves all of one or none."""

from __future__ import annotations

import contextlib
import random
import time
from concurrent.futures import ThreadPoolExecutor

import httpx
import pyoxigraph
import pytest
from pyoxigraph import BlankNode, Literal, NamedNode, RdfFormat, Triple
from support.following import dataset, journal, wait_until_caught_up
from support.large_writes import EX, VALUES, are_isomorphic, shuffle, to_ntriples
from support.running import RunningBroker
from support.subscriber import AccumulatedResults, Subscriber, bag

from triplewire.broker.sparql.oxigraph.store import OxigraphStore

pytestmark = pytest.mark.slow

G, H = NamedNode(f"{EX}g"), NamedNode(f"{EX}h")
QUERY = f"SELECT * {{ GRAPH ?g {{ ?s <{EX}part> ?node . ?node <{EX}code> ?code }} }}"


def make_document(rng, first_subject=0):
    """Return enough triples for every path of large writes. About a twentieth of them differ between calls."""
    padding = "x" * 120
    triples = [
        Triple(NamedNode(f"{EX}{padding}{number}"), NamedNode(f"{EX}p{number % 7}"), VALUES[number % len(VALUES)])
        for number in range(7000)
        if rng.random() < 0.97
    ]
    for number in range(first_subject, first_subject + 12):
        node = BlankNode()
        triples.append(Triple(NamedNode(f"{EX}s{number}"), NamedNode(f"{EX}part"), node))
        triples.append(Triple(node, NamedNode(f"{EX}code"), Literal(number if rng.random() < 0.9 else -1)))
    return shuffle(rng, triples)


def send_document(broker, method, triples):
    headers = {"Content-Type": "application/n-triples"}
    url = f"{broker.http}/rdf-graph-store"
    body = to_ntriples(triples)
    httpx.request(method, url, params={"graph": G.value}, content=body, headers=headers, timeout=120).raise_for_status()


def send_write(broker, write):
    if isinstance(write, str):
        httpx.post(f"{broker.http}/update", data={"update": write}, timeout=120).raise_for_status()
    else:
        send_document(broker, *write)


def apply_to_model(quads, write):
    """Return the quads after a write, as the store alone computes them."""
    store = OxigraphStore()
    store.extend(quads)
    if isinstance(write, str):
        store.update(write)
    else:
        method, triples = write
        if method == "PUT":
            store.remove_graph(G)
        store.load(to_ntriples(triples), RdfFormat.N_TRIPLES, to_graph=G)
    return set(store)


def read_quads(broker):
    response = httpx.get(f"{broker.http}/rdf-graph-store", headers={"Accept": "application/n-quads"}, timeout=120)
    return set(pyoxigraph.parse(response.raise_for_status().content, RdfFormat.N_QUADS))


def are_equivalent(first, second):
    """Compare two datasets. Only the quads with blank nodes go to rdflib, which is slow."""

    def select_blank(quads):
        return {quad for quad in quads if BlankNode in (type(quad.subject), type(quad.object))}

    first_blank, second_blank = select_blank(first), select_blank(second)
    return first - first_blank == second - second_blank and are_isomorphic(first_blank, second_blank)


def list_writes(rng):
    return [
        ("PUT", make_document(rng)),
        ("PUT", make_document(rng)),
        f"COPY {G} TO {H}",
        ("PUT", make_document(rng)),
        f"DROP GRAPH {H}",
        ("POST", make_document(rng, 100)),  # equal nodes would take rdflib exponential time
        f"MOVE {G} TO {H}",
        f"CLEAR GRAPH {H}",
    ]


def test_follower_and_its_subscriber_get_each_large_write(tmp_path):
    expected = set()
    with contextlib.ExitStack() as stack:
        leader = RunningBroker.start("--data", str(tmp_path), memory=False)
        stack.callback(leader.stop)
        follower = RunningBroker.start("--follow", leader.http, memory=False)
        stack.callback(follower.stop)
        subscriber, results = stack.enter_context(Subscriber(follower.ws)), AccumulatedResults()
        results.hear(subscriber.subscribe(QUERY))
        for number, write in enumerate(list_writes(random.Random(1))):
            send_write([leader, follower][number % 2], write)
            expected = apply_to_model(expected, write)
            wait_until_caught_up(leader, follower)
            assert are_equivalent(read_quads(leader), expected), number
            assert dataset(follower) == dataset(leader), number
            results.hear(subscriber.hear(60)["notification"])
            assert results.rows == bag(httpx.get(f"{leader.http}/query", params={"query": QUERY}).json())


@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_kill_leaves_all_of_a_large_write_or_none(tmp_path, engine):
    rng = random.Random(engine)
    arguments = ["--data", str(tmp_path), f"--set=store.engine={engine}"]
    expected = set()
    broker = RunningBroker.start(*arguments, memory=False)
    try:
        for number, write in enumerate(list_writes(rng)):
            with ThreadPoolExecutor(1) as pool:
                sending = pool.submit(send_write, broker, write)
                time.sleep(rng.uniform(0, 0.4))
                broker.kill()
                is_acknowledged = sending.exception() is None
            broker = RunningBroker.start(*arguments, memory=False)
            if not is_acknowledged and are_equivalent(read_quads(broker), expected):
                send_write(broker, write)
            expected = apply_to_model(expected, write)
            assert are_equivalent(read_quads(broker), expected), number
    finally:
        broker.stop()


def test_same_large_document_is_no_change_after_a_restart(tmp_path):
    rng = random.Random(2)
    triples = make_document(rng)
    for _ in range(2):
        broker = RunningBroker.start("--data", str(tmp_path), memory=False)
        try:
            send_document(broker, "PUT", shuffle(rng, triples))
            assert journal(broker)["last_sequence"] == 1
        finally:
            broker.stop()
