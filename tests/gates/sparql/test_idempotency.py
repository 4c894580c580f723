"""The Idempotency-Key header of updates and Graph Store writes."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from uuid import uuid4

import httpx
import pytest
from support.following import rows
from support.idempotency import REPLAYED, assert_replayed, post, send_keyed_requests
from support.identity_provider import OPEN_PERMISSIONS, RunningProvider
from support.running import RunningBroker
from support.secured import SecuredBroker

from triplewire.broker.journal.backup import back_up


def build_insert(name):
    return f"INSERT DATA {{ [] <urn:{name}> 1 }}"


def count_inserted(broker, name):
    return len(rows(broker, f"SELECT ?s {{ ?s <urn:{name}> 1 }}"))


@pytest.mark.slow
def test_request_repeated_with_the_same_key_gets_its_first_response_and_is_not_reapplied(broker):
    assert_replayed(broker, "kinds", send_keyed_requests(broker, "kinds"))


@pytest.mark.parametrize(
    "key", ["308d6e79-895b-4279-937b-192ddd5e5eab", "one", "one:", "one:-1", "a b:1", "one:1:x", "k" * 255]
)
def test_quoted_and_unquoted_idempotency_key_count_as_the_same_key(broker, key):
    name = uuid4()
    first, second = post(broker, key, build_insert(name)), post(broker, f'"{key}"', build_insert(name))
    assert (first.status_code, second.status_code) == (200, 200)
    assert ("replayed" in first.json(), second.json()["replayed"]) == (False, True)
    assert count_inserted(broker, name) == 1


@pytest.mark.parametrize("parameters", [";v=1", '; a;b="x;,\\"y";c=?0;d=:aGk=:;e=-1.5;f=t/1'])
def test_parameters_are_no_part_of_a_quoted_key(broker, parameters):
    name = uuid4()
    post(broker, f'"{name}"{parameters}', build_insert(name))
    assert REPLAYED in post(broker, f'"{name}"', build_insert(name)).headers


def test_keys_that_only_look_alike_are_different(broker):
    keys = ["pad:1", "pad:01", "pad:001", "pad;v=1", "pad;v=2", "pad", "pad, pad", '"pad, other"', '"pad']
    for is_retry in (False, True):
        assert {REPLAYED in post(broker, key, build_insert("alike")).headers for key in keys} == {is_retry}
    assert count_inserted(broker, "alike") == len(keys)


def test_two_key_headers_are_refused(broker):
    headers = [("Idempotency-Key", "one"), ("Idempotency-Key", "two")]
    response = httpx.post(f"{broker.http}/update", data={"update": build_insert("two")}, headers=headers, timeout=30)
    assert (response.status_code, count_inserted(broker, "two")) == (400, 0)


@pytest.mark.parametrize("key", [b"", b'""', b"k" * 256, "ä".encode(), b'"a", "b"'])
def test_malformed_key_is_refused(broker, key):
    assert post(broker, key, build_insert("malformed")).status_code == 400
    assert count_inserted(broker, "malformed") == 0


@pytest.mark.parametrize("key", ["reused", "reused:1"])
def test_idempotency_key_reused_for_a_different_request_gets_422(broker, key):
    assert post(broker, key, build_insert("first")).status_code == 200
    for other in (
        [build_insert("second")],
        ["garbage"],
        [build_insert("first"), "/update?using-graph-uri=urn:g"],
        ["[] <urn:second> 1 .", "/rdf-graph-store?default", "text/turtle"],
    ):
        response = post(broker, key, *other)
        assert (response.status_code, response.json()["error"]) == (422, "idempotency_key_reused")
    assert count_inserted(broker, "second") == 0


def test_new_idempotency_key_with_a_lower_counter_gets_409_but_a_used_one_is_replayed(broker):
    """An earlier request is replayed, and a new request with a lower number is refused."""
    keys = ["order:1000", "order:1002", "order:1000", "order:1001"]
    responses = [post(broker, key, build_insert("order")) for key in keys]
    assert [response.status_code for response in responses] == [200, 200, 200, 409]
    assert [REPLAYED in response.headers for response in responses] == [False, False, True, False]
    assert count_inserted(broker, "order") == 2


def test_failed_request_does_not_use_up_its_key(broker):
    assert post(broker, "failed", "garbage").status_code == 400
    assert REPLAYED not in post(broker, "failed", build_insert("failed")).headers
    assert count_inserted(broker, "failed") == 1


def test_update_retried_as_a_form_is_recognized_as_a_repeat_of_the_direct_post(broker):
    text = build_insert("form") + " " * 300_000
    post(broker, "form", text)
    again = httpx.post(f"{broker.http}/sparql", data={"update": text}, headers={"Idempotency-Key": "form"}, timeout=30)
    assert again.headers[REPLAYED] == "true"


def test_concurrent_retries_are_applied_once(broker):
    with ThreadPoolExecutor(8) as pool:
        responses = list(pool.map(lambda _: post(broker, "concurrent", build_insert("concurrent")), range(8)))
    assert {response.status_code for response in responses} == {200}
    assert sum(REPLAYED in response.headers for response in responses) == 7
    assert count_inserted(broker, "concurrent") == 1


def test_repeated_graph_store_put_and_delete_get_their_original_status(broker):
    def send(method, key, body=""):
        return post(broker, key, body, "/rdf-graph-store?graph=urn:replaced", "text/turtle", method).status_code

    assert [send("PUT", "put", "[] <urn:p> 1 ."), send("DELETE", "delete")] == [201, 204]
    assert [send("PUT", "put", "[] <urn:p> 1 ."), send("DELETE", "delete")] == [201, 204]
    assert [send("POST", "put", "[] <urn:p> 1 ."), send("DELETE", "delete-again")] == [422, 404]


def test_multipart_upload_retried_with_another_boundary_is_applied_once(broker):
    url, files = (
        f"{broker.http}/rdf-graph-store?default",
        {"a": ("a.ttl", "[] <urn:parts> 1 .", "text/turtle")},
    )
    for _ in range(2):
        assert httpx.post(url, files=files, headers={"Idempotency-Key": "parts"}, timeout=30).status_code == 204
    assert count_inserted(broker, "parts") == 1


@pytest.mark.slow
def test_idempotency_keys_are_remembered_after_a_kill_and_in_a_backup(tmp_path):
    broker = RunningBroker.start("--data", str(tmp_path / "data"), memory=False)
    try:
        responses = send_keyed_requests(broker, "durable")
        back_up(tmp_path / "data", tmp_path / "backup")
    finally:
        broker.kill()
    for directory in ("data", "backup"):
        broker = RunningBroker.start("--data", str(tmp_path / directory), memory=False)
        try:
            assert_replayed(broker, "durable", responses)
            again = post(broker, "durable:7", "INSERT DATA { [] <urn:durable> 2 }")
            assert again.headers["Triplewire-Sequence"] == responses[2].headers["Triplewire-Sequence"]
        finally:
            broker.stop()


@pytest.mark.slow
def test_two_people_of_one_application_do_not_share_keys_at_a_follower_or_after_a_restart(tmp_path):
    (tmp_path / "broker.toml").write_text(
        '[inputs.votes]\nreceive = true\nupdate = "INSERT DATA { [] <urn:posted> ?n }"\nbindings = {n = "$.n"}\n'
    )
    with ExitStack() as stack:
        provider = RunningProvider.start()
        stack.callback(provider.stop)
        tokens = {}
        for person in ("ann", "bob"):
            provider.control(claims={"sub": person})
            tokens[person] = {"Authorization": f"Bearer {provider.token()}"}

        def vote(broker, person):
            headers = tokens[person] | {"Idempotency-Key": "vote"}
            response = httpx.post(f"{broker.http}/update", data={"update": build_insert("vote")}, headers=headers)
            posted = httpx.post(f"{broker.http}/inputs/votes", json={"n": 1}, headers=headers)
            (is_replayed,) = {REPLAYED in each.raise_for_status().headers for each in (response, posted)}
            return is_replayed

        def start(*arguments):
            broker = RunningBroker.start(*arguments, "--config", str(tmp_path / "broker.toml"), memory=False)
            stack.callback(lambda: broker.alive and broker.stop())
            return broker

        secure = "--secure", "--set", f"security.provider={provider.issuer}", "--set", OPEN_PERMISSIONS
        data = "--data", str(tmp_path / "data")
        leader = start(*data)
        follower = start(*secure, "--set", f"follow.url={leader.http}")
        assert [vote(follower, person) for person in ("ann", "bob", "ann", "bob")] == [False, False, True, True]
        follower.stop()
        leader.stop()
        provider.control(claims={"sub": "cy"})
        tokens["cy"] = {"Authorization": f"Bearer {provider.token()}"}
        leader = start(*data, *secure)
        assert [vote(leader, person) for person in ("ann", "bob", "cy", "cy")] == [True, True, False, True]


@pytest.mark.slow
def test_equal_idempotency_keys_of_different_clients_do_not_collide(tmp_path):
    with SecuredBroker(tmp_path) as secured:
        tokens = {client: secured.headers(client) for client in ("all", "some", "admin")}

        def send(client, name, headers):
            response = secured.update(build_insert(name), tokens[client] | headers)
            return response.status_code, REPLAYED in response.headers

        for key in ("shared", "shared:5"):
            headers = {"Idempotency-Key": key}
            assert send("all", "a", headers) == send("some", "a", headers) == (200, False)
            assert send("admin", "b", headers) == (200, False)
            assert send("all", "a", headers) == (200, True)
        assert send("all", "a", {"Idempotency-Key": "shared:9"}) == (200, False)
        assert send("some", "a", {"Idempotency-Key": "shared:6"}) == (200, False)
