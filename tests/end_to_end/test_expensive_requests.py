"""An expensive subscription or update does not block other clients.

Tests of that order run with limits that are never reached, so the expensive request is still running when the others
are answered. tests/bench/test_heavy_clients.py measures how long the others wait.
"""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from urllib.parse import quote

import pytest
from support.raw import RawHttpConnection
from support.running import RunningBroker
from support.sparql import UPDATE, Sparql
from support.subscriber import Subscriber, values
from support.waiting import wait_until

pytestmark = pytest.mark.slow

QUADS = 3_000
PRODUCT = "?a ?b ?c . ?d ?e ?f . ?g ?h ?i"  # too many solutions to enumerate
ENDLESS_COUNT = f"SELECT (COUNT(*) AS ?n) {{ {PRODUCT} }}"
ENDLESS_UPDATE = f"INSERT {{ <urn:x> <urn:y> ?n }} WHERE {{ {{ {ENDLESS_COUNT} }} }}"
NO_LIMITS = ("limits.query_s=600", "limits.update_s=600", "scheduler.timeout_s=600")
ROUNDS = 20


@contextmanager
def filled_broker(directory, engine, *settings):
    """Run a broker that has QUADS triples."""
    arguments = [f"--set={setting}" for setting in (f"store.engine={engine}", *settings)]
    running = RunningBroker.start("--data", str(directory), *arguments, memory=False)
    try:
        rows = " ".join(f"<urn:s{number}> <urn:p> {number} ." for number in range(QUADS))
        with Sparql(running.http) as sparql:
            sparql.update(f"INSERT DATA {{ {rows} }}")
        yield running
    finally:
        if running.alive:
            assert running.stop() == 0


@pytest.fixture(scope="module", params=["memory", "disk"])
def engine(request):
    return request.param


@pytest.fixture(scope="module")
def broker(engine, tmp_path_factory):
    with filled_broker(tmp_path_factory.mktemp("data"), engine, *NO_LIMITS) as running:
        yield running


@pytest.fixture
def sparql(broker):
    with Sparql(broker.http) as client:
        yield client
        client.wait_for_health(waiting=0)


def test_endless_subscription_does_not_block_other_clients(broker, sparql):
    with Subscriber(broker.ws) as client:
        client.say({"subscribe": {"sparql": ENDLESS_COUNT}})
        sparql.wait_for_health(waiting=1)
        for number in range(ROUNDS):
            sparql.update(f"INSERT DATA {{ <urn:others> <urn:n> {number} }}")
            assert sparql.ask(f"ASK {{ <urn:others> <urn:n> {number} }}")
        assert client.all_so_far() == []


@pytest.mark.parametrize("query", [ENDLESS_COUNT, f"SELECT * {{ {PRODUCT} }}"], ids=["count", "rows"])
def test_subscription_that_exceeds_a_query_limit_gets_an_error_naming_the_limit(tmp_path, engine, query):
    with filled_broker(tmp_path, engine, "limits.query_s=1") as broker, Subscriber(broker.ws) as client:
        error = client.exchange({"subscribe": {"sparql": query, "alias": "long"}})
    assert error["alias"] == "long"
    assert "limits." in error["error_description"]
    if query == ENDLESS_COUNT:  # the other query may reach a limit of its size first
        assert " 1 s (limits.query_s)" in error["error_description"]


@pytest.mark.parametrize("before", ["", "INSERT DATA { <urn:x> <urn:y> 0 } ;"], ids=["alone", "second"])
def test_endless_update_does_not_block_queries(tmp_path, engine, before):
    update = f"{before} {ENDLESS_UPDATE}"
    with (
        filled_broker(tmp_path, engine, *NO_LIMITS) as broker,
        Sparql(broker.http) as sparql,
        RawHttpConnection(broker.http) as writer,
    ):
        try:
            writer.send(f"POST /update HTTP/1.1\r\nHost: x\r\nContent-Type: {UPDATE}\r\n")
            writer.send(f"Content-Length: {len(update)}\r\n\r\n", update)
            sparql.wait_for_health(waiting=1)
            wait_until(lambda: sparql.health()["busy_s"] > 0.2)  # the core is well into the update
            for _ in range(ROUNDS):
                assert not sparql.ask("ASK { <urn:x> <urn:y> ?n }")
            assert sparql.health()["waiting"] == 1
        finally:
            broker.kill()


@pytest.mark.parametrize("before", ["", "INSERT DATA { <urn:x> <urn:y> 0 } ;"], ids=["alone", "second"])
def test_update_that_exceeds_its_time_limit_gets_504_and_changes_nothing(tmp_path, engine, before):
    with filled_broker(tmp_path, engine, "limits.update_s=1") as broker, Sparql(broker.http) as sparql:
        response = sparql.post_update(f"{before} {ENDLESS_UPDATE}")
        assert response.status_code == 504
        assert " 1 s (limits.update_s)" in response.json()["error_description"]
        assert not sparql.ask("ASK { <urn:x> <urn:y> ?n }")


def test_time_limit_stops_an_update_that_cross_joins_data_it_has_just_inserted():
    """The dataset is empty at first, so its size does not predict the cost of the second operation."""
    running = RunningBroker.start("--set=limits.update_s=1")
    data = f"INSERT DATA {{ <urn:s> <urn:p> {','.join(map(str, range(QUADS)))} }}"
    with Sparql(running.http) as sparql:
        response = sparql.post_update(f"{data} ; {ENDLESS_UPDATE}")
    assert (response.status_code, running.stop()) == (504, 0)
    assert " 1 s (limits.update_s)" in response.json()["error_description"]


def test_slow_subscribe_does_not_delay_the_next_on_the_same_socket(broker, sparql):
    """Responses carry their alias, so they may arrive out of order."""
    with Subscriber(broker.ws) as client:
        client.say({"subscribe": {"sparql": ENDLESS_COUNT, "alias": "long"}})
        client.say({"subscribe": {"sparql": "ASK {}", "alias": "short"}})
        assert client.notification()["alias"] == "short"
        sparql.wait_for_health(waiting=1)


def test_disconnect_cancels_an_endless_subscription(broker, sparql):
    with Subscriber(broker.ws) as client, RawHttpConnection(broker.http) as events:
        client.say({"subscribe": {"sparql": ENDLESS_COUNT}})
        events.send(f"GET /subscribe?query={quote(f'{ENDLESS_COUNT} #')} HTTP/1.1\r\nHost: x\r\n")
        events.send("Accept: text/event-stream\r\n\r\n")
        sparql.wait_for_health(waiting=2)
    sparql.wait_for_health(waiting=0)


def test_large_graph_is_dropped_atomically(broker, sparql):
    """Concurrent queries see all of the graph or none of it, and a subscriber gets one change."""
    rows = " ".join(f"<urn:many{number}> <urn:q> {number} ." for number in range(50_000))
    sparql.update(f"INSERT DATA {{ GRAPH <urn:g> {{ {rows} }} }}")
    count = "SELECT (COUNT(*) AS ?n) { GRAPH <urn:g> { ?s <urn:q> ?o } }"
    with Subscriber(broker.ws) as client, Sparql(broker.http) as writer, ThreadPoolExecutor(1) as pool:
        assert values(client.subscribe(count)["addedResults"]) == [{"n": "50000"}]
        dropping = pool.submit(writer.update, "DROP GRAPH <urn:g>")
        while not dropping.done():
            assert sparql.rows(count) in ([{"n": "50000"}], [{"n": "0"}])
        dropping.result()
        assert values(client.notification()["addedResults"]) == [{"n": "0"}]


def test_shutdown_does_not_wait_for_an_endless_subscription(tmp_path):
    with (
        filled_broker(tmp_path, "memory", *NO_LIMITS) as broker,
        Sparql(broker.http) as sparql,
        Subscriber(broker.ws) as client,
    ):
        client.say({"subscribe": {"sparql": ENDLESS_COUNT}})
        sparql.wait_for_health(waiting=1)
        assert broker.stop() == 0


def test_updates_evaluated_in_forked_processes_create_distinct_blank_nodes(broker, sparql):
    """Dry runs happen in forked processes, which all inherit the same generator state."""
    text = "INSERT DATA { _:b <urn:r> 1 } ; INSERT { ?s <urn:made> _:n } WHERE { ?s <urn:p>|<urn:r> ?o }"
    for _ in range(3):
        sparql.update(text)
    sparql.update("INSERT DATA { _:b <urn:made> _:c }")
    counted = "SELECT (COUNT(*) AS ?all) (COUNT(DISTINCT ?n) AS ?nodes) { ?s <urn:made> ?n }"
    total = str(3 * QUADS + 1 + 2 + 3 + 1)
    assert sparql.rows(counted) == [{"all": total, "nodes": total}]
    sparql.update("DELETE WHERE { ?s <urn:made> ?n } ; DELETE WHERE { ?s <urn:r> ?o }")
