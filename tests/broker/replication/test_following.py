"""Tests that a follower replicates its leader's dataset and notifications, and recovers from failures."""

from __future__ import annotations

import random
import threading
from pathlib import Path

import httpx
import pytest
from support.following import dataset, following, rows, update, wait_until_caught_up
from support.idempotency import assert_replayed, send_keyed_requests
from support.running import RunningBroker
from support.waiting import wait_until

from triplewire.broker.wire.peers import PROTOCOL_HEADERS
from triplewire.clients.subscriber import Subscriber

pytestmark = pytest.mark.slow


def test_follower_starts_with_the_leader_dataset_and_applies_later_updates(pair):
    update(pair.leader, "INSERT DATA { :a :p [ :q 1 ] . GRAPH :g { :b :p 'x'@en } } ; CREATE GRAPH :empty")
    follower = pair.follow()
    assert dataset(follower) == dataset(pair.leader)
    update(pair.leader, "DELETE WHERE { GRAPH :g { ?s ?p ?o } } ; INSERT { ?b :seen true } WHERE { ?b :q 1 }")
    wait_until_caught_up(pair.leader, follower)
    assert dataset(follower) == dataset(pair.leader)
    assert following(follower)["snapshots"] == 1


def test_request_repeated_with_its_idempotency_key_is_deduplicated_across_leader_and_follower(pair):
    follower = pair.follow()
    assert_replayed(pair.leader, "a", send_keyed_requests(follower, "a"))
    assert_replayed(follower, "b", send_keyed_requests(pair.leader, "b"))


def test_forwarded_write_is_visible_on_the_follower_when_it_responds(pair):
    follower = pair.follow()
    for number in range(20):
        response = update(follower, f"DELETE WHERE {{ :a :p ?o }} ; INSERT DATA {{ :a :p {number} }}", quads="")
        assert rows(follower, "SELECT ?o { :a :p ?o }") == [str(number)]
        assert rows(pair.leader, "SELECT ?o { :a :p ?o }") == [str(number)]
        assert response.json()["quads"]["added"][0]["object"]["value"] == str(number)
    assert update(follower, "DELETE DATA { :nobody :is :there }").status_code == 200
    graph = f"{follower.http}/rdf-graph-store?graph=http://example.org/g"
    turtle = {"Content-Type": "text/turtle"}
    assert httpx.put(graph, content="<urn:s> <urn:p> <urn:o> .", headers=turtle).status_code == 201
    assert httpx.put(graph, content="<urn:s> <urn:p> <urn:n> .", headers=turtle).status_code == 204
    assert "urn:n" in httpx.get(graph).text
    assert httpx.delete(graph).status_code == 204
    assert httpx.get(graph).status_code == 404
    assert dataset(follower) == dataset(pair.leader)


def test_follower_returns_the_error_response_of_the_leader(pair):
    follower = pair.follow()
    invalid_request = {
        "content": "INSERT DATA { oops",
        "headers": {"Content-Type": "application/sparql-update"},
    }
    at_follower, at_leader = (
        httpx.post(f"{broker.http}/update", **invalid_request) for broker in (follower, pair.leader)
    )
    assert (at_follower.status_code, at_follower.json()) == (at_leader.status_code, at_leader.json())
    missing_graph = httpx.delete(f"{follower.http}/rdf-graph-store?graph=urn:nowhere")
    assert missing_graph.status_code == 404


def test_follower_can_be_set_to_reject_updates_and_names_the_leader(pair):
    follower = pair.follow("--set=follow.updates=refuse")
    response = httpx.post(f"{follower.http}/update", data={"update": "INSERT DATA { <a:a> <a:b> 1 }"})
    assert response.status_code == 400
    assert pair.leader.http in response.json()["error_description"]


@pytest.mark.parametrize("updates", [200, pytest.param(10_000, marks=pytest.mark.soak)])
def test_follower_and_leader_send_the_same_notifications(pair, updates):
    rng = random.Random(5)
    # If a reader process were scheduled late, the query would move to the background, where changes are coalesced.
    long_evaluation = "--set=scheduler.evaluation_s=30"
    pair.leader.stop()
    pair.leader = pair.lead(long_evaluation)
    follower = pair.follow(long_evaluation)
    received = {}
    query = (
        "PREFIX : <http://example.org/> SELECT ?s ?o { ?s :p ?o OPTIONAL { ?o :q ?x } FILTER NOT EXISTS { ?s :no ?o } }"
    )
    subscribers = []
    for name, broker in (("leader", pair.leader), ("follower", follower)):
        deltas = received[name] = []
        subscriber = Subscriber(broker.ws)
        subscriber.subscribe(query, on_notification=deltas.append)
        subscribers.append(subscriber)
    for number in range(updates):
        update(pair.leader, _random_update(rng, number))
    update(pair.leader, "DROP ALL ; INSERT DATA { :end :p :end }")
    wait_until_caught_up(pair.leader, follower)
    wait_until(lambda: all(notifications and _is_end_marker(notifications[-1]) for notifications in received.values()))
    for subscriber in subscribers:
        subscriber.close()
    formatted = {
        name: [_format_delta(notification.delta) for notification in notifications]
        for name, notifications in received.items()
    }
    assert formatted["follower"] == formatted["leader"]
    assert len(formatted["leader"]) > updates / 8


def _is_end_marker(notification):
    return any(row[0].value == "http://example.org/end" for row in notification.delta.added)


def _random_update(rng, number):
    s, o, n = (rng.choice("abcd") for _ in range(3))
    return rng.choice(
        [
            f"INSERT DATA {{ :{s} :p :{o}, {number % 7} }}",
            f"DELETE WHERE {{ :{s} :p ?o }}",
            f"DELETE {{ :{s} :p ?o }} INSERT {{ :{s} :p :{n} . ?o :q [] }} WHERE {{ :{s} :p ?o }}",
            f"INSERT {{ ?s :no ?o }} WHERE {{ ?s :p ?o FILTER(?s = :{s}) }} ; DELETE DATA {{ :{s} :no :{o} }}",
            f"COPY DEFAULT TO :{n}",
            f"ADD :{n} TO DEFAULT",
            "CLEAR NAMED",
        ]
    )


def _format_delta(delta):
    def side(rows):
        return sorted(" ".join(map(str, row)) for row in rows)

    return side(delta.added.elements()), side(delta.removed.elements())


def test_follower_answers_queries_while_the_leader_is_down_and_catches_up_after_its_restart(pair):
    follower = pair.follow()
    update(pair.leader, "INSERT DATA { :a :p 1 }")
    wait_until_caught_up(pair.leader, follower)
    port = int(pair.leader.http.rsplit(":", 1)[1])
    pair.leader.kill()
    assert rows(follower, "SELECT ?o { :a :p ?o }") == ["1"]
    refused = httpx.post(f"{follower.http}/update", data={"update": "INSERT DATA { <a:a> <a:b> 1 }"})
    assert refused.status_code == 502
    assert "can't be reached" in refused.json()["error_description"]
    leader = pair.lead(port=port)
    update(leader, "INSERT DATA { :a :p 2 }")
    wait_until_caught_up(leader, follower)
    assert dataset(follower) == dataset(leader)
    state = following(follower)
    assert state["snapshots"] == 1
    assert state["connections"] == 2


def test_follower_resyncs_to_a_leader_that_lost_its_last_records(pair):
    follower = pair.follow()
    update(pair.leader, "INSERT DATA { :a :p 1 }")
    saved_segments = {path: path.read_bytes() for path in (pair.directory / "journal").iterdir()}
    update(pair.leader, "INSERT DATA { :a :p 2 }")
    wait_until_caught_up(pair.leader, follower)
    received = []
    subscriber = Subscriber(follower.ws)
    subscriber.subscribe("SELECT ?o { ?s ?p ?o }", on_notification=received.append)
    port = int(pair.leader.http.rsplit(":", 1)[1])
    pair.leader.kill()
    for path, content in saved_segments.items():
        path.write_bytes(content)
    leader = pair.lead(port=port)
    update(leader, "INSERT DATA { :a :p 3 }")
    wait_until(lambda: following(follower)["snapshots"] >= 2)
    wait_until_caught_up(leader, follower)
    assert rows(follower, "SELECT ?o { :a :p ?o }") == ["1", "3"]
    wait_until(lambda: any(notification.delta.removed for notification in received))
    subscriber.close()
    assert sum(notification.delta.removed.total() for notification in received) == 1


def test_follower_killed_under_load_has_the_leader_dataset_after_a_restart(pair):
    stop = threading.Event()

    def write():
        number = 0
        while not stop.is_set():
            update(
                pair.leader,
                f"DELETE WHERE {{ :a :p ?o }} ; INSERT DATA {{ :a :p {number} . :n{number} :p 1 }}",
            )
            number += 1

    def follow_some_updates():
        follower = pair.follow()
        first = following(follower)["sequence"]
        wait_until(lambda: following(follower)["sequence"] > first + 5)
        return follower

    writer = threading.Thread(target=write)
    writer.start()
    try:
        for _ in range(3):
            follow_some_updates().kill()
        follower = follow_some_updates()
    finally:
        stop.set()
        writer.join()
    wait_until_caught_up(pair.leader, follower)
    assert dataset(follower) == dataset(pair.leader)


def test_following_a_leader_without_a_journal_fails_at_startup():
    """For a leader that is unreachable, see tests/end_to_end/test_faults.py."""
    leader = RunningBroker.start()
    try:
        with pytest.raises(RuntimeError, match="no data directory"):
            RunningBroker.start("--follow", leader.http, memory=False)
    finally:
        leader.stop()


def test_leader_rejects_a_follower_beyond_the_configured_maximum(pair):
    pair.leader.stop()
    leader = pair.lead("--set=journal.followers=1")
    follower = pair.follow(url=leader.http)
    with pytest.raises(RuntimeError, match=r"journal\.followers"):
        pair.follow(url=leader.http)
    update(leader, "INSERT DATA { :a :p 1 }")
    wait_until_caught_up(leader, follower)


def test_journal_request_with_an_invalid_or_unknown_position_gets_400_or_410(pair):
    for parameters, status in (
        ({}, 400),
        ({"after": "x"}, 400),
        ({"after": "0"}, 410),
        ({"after": "0", "epoch": "unknown"}, 410),
    ):
        response = httpx.get(f"{pair.leader.http}/journal", params=parameters, headers=PROTOCOL_HEADERS)
        assert response.status_code == status, parameters
        assert response.json()["error_description"]


def test_follower_with_a_data_directory_refuses_the_memory_engine(tmp_path):
    with pytest.raises(RuntimeError, match=r"store\.engine"):
        RunningBroker.start(
            "--follow", "http://127.0.0.1:9", "--data", str(tmp_path), "--set=store.engine=memory", memory=False
        )
    assert not list(Path(tmp_path).iterdir())


def test_follower_responds_after_the_triggers_that_an_update_caused(pair):
    pair.leader.stop()
    pair.leader = pair.lead(
        "--set=triggers.copy.update=INSERT { ?s <urn:copy> ?o } WHERE { ?s <http://example.org/p> ?o }",
        "--set=scheduler.evaluation_s=30",
    )
    follower = pair.follow()
    with httpx.Client(base_url=follower.http, headers={"Content-Type": "text/turtle"}) as client:
        for number in range(60):
            triple = f"<urn:s> <http://example.org/p> {number} ."
            if number % 2:
                client.post("/rdf-graph-store?default", content=triple).raise_for_status()
            else:
                update(follower, f"INSERT DATA {{ {triple} }}")
            ask = {"query": f"ASK {{ ?s <urn:copy> {number} }}"}
            assert client.get("/query", params=ask).json()["boolean"]
