"""When an endpoint is asked again, and as whom."""

from __future__ import annotations

import base64
import logging

import pytest
from support.stores import remote

from triplewire.broker.errors import EndpointAway, EndpointError, StoreError
from triplewire.broker.model import Query, Update

SELECT = Query("SELECT ?x { ?s ?p ?x }")
INSERT = Update("INSERT DATA { <a> <b> 1 }")
NEPTUNE = '{"code":"ConcurrentModificationException","detailedMessage":"try again"}'


def once(stub, status, text=""):
    """The endpoint refuses once, then answers."""
    answer = stub.answer

    def first(_):
        stub.answer = answer
        return status, "text/plain", text

    stub.answer = first


@pytest.mark.parametrize(
    ("status", "headers", "text"),
    [
        (429, {"Retry-After": "0"}, "too many requests"),
        (503, {"Retry-After": "0"}, "busy"),
        (500, {}, NEPTUNE),
        (500, {}, "Virtuoso 40001 Error SR172: Transaction deadlocked"),
    ],
)
def test_who_is_asked_to_come_back_comes_back(stub, stub_store, status, headers, text):
    """Amazon Neptune and Virtuoso expect it after a conflict; nothing was carried out by then."""
    stub.headers = headers
    once(stub, status, text)
    assert len(stub_store.evaluate(SELECT).rows) == 1
    once(stub, status, text)
    stub_store.apply(INSERT)
    assert len(stub.asked) == 4


def test_nobody_waits_long_for_the_endpoint(stub, stub_store):
    """Others wait for the core meanwhile: who is to come back in a minute is told so."""
    stub.headers, stub.answer = {"Retry-After": "60"}, (503, "text/plain", "busy")
    with pytest.raises(EndpointAway, match="answered 503: busy"):
        stub_store.apply(INSERT)
    assert len(stub.asked) == 1


def test_a_refusal_for_good_is_not_tried_again(stub, stub_store):
    """A 403 says the same the next time."""
    stub.answer = (403, "text/plain", "no")
    with pytest.raises(EndpointError, match="answered 403: no"):
        stub_store.apply(INSERT)
    assert len(stub.asked) == 1


# --- credentials ------------------------------------------------------------------------------------------------


def asked_as(stub):
    return [headers.get("Authorization") for _, _, headers, _ in stub.asked]


def test_a_password_is_sent_when_it_is_asked_for(stub, tmp_path):
    """By Basic: once it is known that the endpoint wants it, with each request."""
    (tmp_path / "secret").write_text("ann:pass:word\n")
    store = remote(stub.url, stub.url, endpoint_credentials=str(tmp_path / "secret"))
    stub.headers = {"WWW-Authenticate": 'Basic realm="store"'}
    once(stub, 401)
    store.evaluate(SELECT)
    store.apply(INSERT)
    basic = "Basic " + base64.b64encode(b"ann:pass:word").decode()
    assert asked_as(stub) == [None, basic, basic]
    store.close()


def test_digest(stub, tmp_path):
    """Virtuoso's /sparql-auth: the password itself is never sent."""
    (tmp_path / "secret").write_text("ann:password")
    store = remote(stub.url, stub.url, endpoint_credentials=str(tmp_path / "secret"))
    stub.headers = {"WWW-Authenticate": 'Digest realm="SPARQL", nonce="1", qop="auth", algorithm="MD5"'}
    answer = stub.answer
    stub.answer = lambda _: (
        answer if (asked_as(stub)[-1] or "").startswith("Digest ") else (401, "text/plain", "")
    )
    assert len(store.evaluate(SELECT).rows) == 1
    store.apply(INSERT)
    assert 'username="ann"' in asked_as(stub)[-1]
    assert "password" not in str(stub.asked)
    store.close()


def test_a_token_that_was_renewed(stub, tmp_path):
    """The file is read again when the endpoint refuses what was in it."""
    secret = tmp_path / "secret"
    secret.write_text("Bearer old")
    store = remote(stub.url, stub.url, endpoint_credentials=str(secret))
    answer = stub.answer
    stub.answer = lambda _: answer if asked_as(stub)[-1] == "Bearer new" else (401, "text/plain", "expired")
    with pytest.raises(EndpointError, match="answered 401: expired"):
        store.evaluate(SELECT)
    secret.write_text("Bearer new")
    assert len(store.evaluate(SELECT).rows) == 1
    assert asked_as(stub) == ["Bearer old", "Bearer old", "Bearer new"]
    store.close()


def test_a_name_in_the_url_is_not_in_the_log(stub, caplog):
    """It works as ever, and stays between the broker and the endpoint."""
    caplog.set_level(logging.DEBUG)
    url = stub.url.replace("//", "//ann:password@")
    store = remote(f"{url}/q", f"{url}/u", query_method="GET")
    store.evaluate(SELECT)
    store.apply(INSERT)
    basic = "Basic " + base64.b64encode(b"ann:password").decode()
    assert asked_as(stub) == [basic, basic]
    assert "password" not in caplog.text
    store.close()


@pytest.mark.parametrize("text", [None, "", "password"])
def test_credentials_that_are_none(tmp_path, text):
    """The start says so, and not what is in the file."""
    if text is not None:
        (tmp_path / "secret").write_text(text)
    with pytest.raises(StoreError, match=r"name:password|can.t be read") as caught:
        remote("http://127.0.0.1:9/q", "http://127.0.0.1:9/u", endpoint_credentials=str(tmp_path / "secret"))
    assert text is None or caught.value.description.count("password") == 1
