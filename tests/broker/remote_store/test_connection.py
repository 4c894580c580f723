"""Retries and authentication of the requests to an endpoint."""

from __future__ import annotations

import base64
import logging

import pytest
from support.stores import remote

from triplewire.broker.errors import (
    EndpointError,
    EndpointRefusedUpdate,
    EndpointTimedOut,
    EndpointUnavailable,
    RequestError,
    StoreError,
)
from triplewire.broker.model import Query, Update

SELECT = Query("SELECT ?x { ?s ?p ?x }")
INSERT = Update("INSERT DATA { <a> <b> 1 }")
NEPTUNE_CONFLICT = '{"code":"ConcurrentModificationException","detailedMessage":"try again"}'


def fail_next_request(stub, status, text=""):
    """Make the endpoint fail the next request, and respond normally afterward."""
    normal_response = stub.answer

    def fail_once(_):
        stub.answer = normal_response
        return status, "text/plain", text

    stub.answer = fail_once


@pytest.mark.slow
@pytest.mark.parametrize(
    ("status", "headers", "text"),
    [
        (429, {"Retry-After": "0"}, "too many requests"),
        (503, {"Retry-After": "0"}, "busy"),
        (500, {}, NEPTUNE_CONFLICT),
        (500, {}, "Virtuoso 40001 Error SR172: Transaction deadlocked"),
    ],
)
def test_request_is_retried_after_retry_after_or_a_conflict(stub, stub_store, status, headers, text):
    """Amazon Neptune and Virtuoso expect a retry after a conflict, in which nothing was applied."""
    stub.headers = headers
    fail_next_request(stub, status, text)
    assert len(stub_store.evaluate(SELECT).rows) == 1
    fail_next_request(stub, status, text)
    stub_store.apply_update(INSERT)
    assert len(stub.asked) == 4


def test_refusal_that_takes_long_is_a_timeout(stub, stub_store, monkeypatch):
    monkeypatch.setattr("triplewire.broker.remote_store.connection._MAX_REFUSAL_DURATION_S", 0)
    stub.answer = (503, "text/plain", "Query timed out")
    with pytest.raises(EndpointTimedOut):
        stub_store.apply_update(INSERT)


def test_long_retry_after_header_fails_the_request_without_a_retry(stub, stub_store):
    """Other clients would wait for the core meanwhile."""
    stub.headers, stub.answer = {"Retry-After": "60"}, (503, "text/plain", "busy")
    with pytest.raises(EndpointUnavailable, match="answered 503: busy"):
        stub_store.apply_update(INSERT)
    assert len(stub.asked) == 1


def test_request_that_the_endpoint_answers_with_403_is_not_retried(stub, stub_store):
    stub.answer = (403, "text/plain", "no")
    with pytest.raises(EndpointError, match="answered 403: no"):
        stub_store.apply_update(INSERT)
    assert count_inserts(stub) == 1


def count_inserts(stub):
    return sum(INSERT.sparql in body for *_, body in stub.asked)


@pytest.mark.parametrize("status", [409, 413, 422])
def test_client_gets_the_status_with_which_the_endpoint_blames_its_update(stub, stub_store, status):
    fail_next_request(stub, status)
    with pytest.raises(RequestError) as caught:
        stub_store.apply_update(INSERT)
    assert (caught.value.status, len(stub.asked)) == (status, 1)


@pytest.mark.parametrize("status", [403, 404, 500])
def test_update_is_at_fault_only_if_the_endpoint_accepts_an_empty_one(stub, stub_store, status):
    fail_next_request(stub, status)
    with pytest.raises(EndpointRefusedUpdate):
        stub_store.apply_update(INSERT)
    assert not stub_store.last_error
    stub.answer = (status, "text/plain", "no")
    with pytest.raises(EndpointError) as caught:
        stub_store.apply_update(INSERT)
    assert not isinstance(caught.value, EndpointRefusedUpdate)


@pytest.mark.parametrize("status", [401, 502, 503, 504])
def test_update_is_not_at_fault_for_a_passing_outage(stub, stub_store, status):
    fail_next_request(stub, status)
    with pytest.raises(EndpointError) as caught:
        stub_store.apply_update(INSERT)
    assert not isinstance(caught.value, EndpointRefusedUpdate)


def test_updates_share_a_connection(stub, stub_store):
    stub.server.RequestHandlerClass.protocol_version = "HTTP/1.1"
    for _ in range(5):
        stub_store.apply_update(INSERT)
    assert len(stub.client_ports) == 1
    stub_store.close()


# --- credentials ------------------------------------------------------------------------------------------------


def authorization_headers(stub):
    return [headers.get("Authorization") for _, _, headers, _ in stub.asked]


def test_basic_auth_password_is_sent_only_after_a_401_challenge(stub, tmp_path):
    (tmp_path / "secret").write_text("ann:pass:word\n")
    store = remote(stub.url, stub.url, endpoint_credentials=str(tmp_path / "secret"))
    stub.headers = {"WWW-Authenticate": 'Basic realm="store"'}
    fail_next_request(stub, 401)
    store.evaluate(SELECT)
    store.apply_update(INSERT)
    basic = "Basic " + base64.b64encode(b"ann:pass:word").decode()
    assert authorization_headers(stub) == [None, basic, basic]
    store.close()


def test_digest_authentication_never_sends_the_password(stub, tmp_path):
    (tmp_path / "secret").write_text("ann:password")
    store = remote(stub.url, stub.url, endpoint_credentials=str(tmp_path / "secret"))
    stub.headers = {"WWW-Authenticate": 'Digest realm="SPARQL", nonce="1", qop="auth", algorithm="MD5"'}
    answer = stub.answer
    stub.answer = lambda _: (
        answer if (authorization_headers(stub)[-1] or "").startswith("Digest ") else (401, "text/plain", "")
    )
    assert len(store.evaluate(SELECT).rows) == 1
    store.apply_update(INSERT)
    assert 'username="ann"' in authorization_headers(stub)[-1]
    assert "password" not in str(stub.asked)
    store.close()


def test_token_file_is_read_again_after_status_401(stub, tmp_path):
    secret = tmp_path / "secret"
    secret.write_text("Bearer old")
    store = remote(stub.url, stub.url, endpoint_credentials=str(secret))
    answer = stub.answer
    stub.answer = lambda _: (
        answer if authorization_headers(stub)[-1] == "Bearer new" else (401, "text/plain", "expired")
    )
    with pytest.raises(EndpointError, match="answered 401: expired"):
        store.evaluate(SELECT)
    secret.write_text("Bearer new")
    assert len(store.evaluate(SELECT).rows) == 1
    assert authorization_headers(stub) == ["Bearer old", "Bearer old", "Bearer new"]
    store.close()


def test_password_in_the_url_is_used_but_never_logged(stub, caplog):
    caplog.set_level(logging.DEBUG)
    url = stub.url.replace("//", "//ann:password@")
    store = remote(f"{url}/q", f"{url}/u", query_method="GET")
    store.evaluate(SELECT)
    store.apply_update(INSERT)
    basic = "Basic " + base64.b64encode(b"ann:password").decode()
    assert authorization_headers(stub) == [basic, basic]
    assert "password" not in caplog.text
    store.close()


@pytest.mark.parametrize("text", [None, "", "password"])
def test_invalid_credentials_file_fails_the_start_without_leaking_it(tmp_path, text):
    if text is not None:
        (tmp_path / "secret").write_text(text)
    with pytest.raises(StoreError, match=r"name:password|store.endpoint_credentials") as caught:
        remote("http://127.0.0.1:9/q", "http://127.0.0.1:9/u", endpoint_credentials=str(tmp_path / "secret"))
    assert text is None or caught.value.description.count("password") == 1
