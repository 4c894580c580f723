"""Invalid input gets a helpful error, and does not affect later requests."""

from __future__ import annotations

import json

import pytest
from support.raw import RawHttpConnection, exchange
from support.sparql import Sparql
from support.subscriber import Subscriber

from . import bad_graphs, bad_http, bad_messages

INSERT_MARKER = "INSERT DATA { <http://ex/kept> <http://ex/p> 1 }"


@pytest.fixture(scope="module")
def low_limit_broker(broker_with):
    """A broker with low limits, whose log must contain no error after the tests."""
    running = broker_with(f"limits.body_bytes={bad_http.BODY_BYTES}", f"limits.query_chars={bad_http.QUERY_CHARS}")
    pid = running.process.pid
    yield running
    assert running.process.pid == pid
    assert " ERROR " not in running.log
    assert "Traceback" not in running.log


@pytest.fixture(scope="module")
def observer(low_limit_broker):
    """A second client, which checks that the dataset is unchanged."""
    with Sparql(low_limit_broker.http) as client:
        client.update(INSERT_MARKER)
        yield client


@pytest.fixture(scope="module")
def listener(low_limit_broker, observer):
    """The one WebSocket connection over which all invalid messages are sent."""
    with Subscriber(low_limit_broker.ws) as client:
        yield client


@pytest.mark.parametrize("case", [*bad_http.CASES, *bad_graphs.CASES], ids=lambda case: case.name)
def test_invalid_http_request_gets_a_json_error_naming_the_cause_and_changes_no_data(low_limit_broker, observer, case):
    status, headers, body = exchange(low_limit_broker.http, case.request)

    error = json.loads(body)
    assert status == case.status, error
    assert case.says in error["error_description"]
    assert set(error) == {"error", "status_code", "error_description"}
    assert error["status_code"] == status
    assert headers["content-type"].startswith("application/json")
    assert observer.rows("SELECT ?s { ?s ?p ?o }") == [{"s": "http://ex/kept"}]


@pytest.mark.parametrize("case", bad_messages.CASES, ids=lambda case: case.name)
def test_invalid_websocket_message_gets_an_error_naming_the_cause_and_the_socket_stays_open(observer, listener, case):
    listener.say(case.message)

    error = listener.hear()
    assert error["error"] == case.error, error
    assert case.says in error["error_description"]
    assert error.get("alias") == case.alias
    assert isinstance(error["status_code"], int)
    assert 400 <= error["status_code"] <= 500
    spuid = listener.subscribe("ASK { <http://ex/kept> ?p ?o }")["spuid"]
    assert listener.exchange({"unsubscribe": {"spuid": spuid}}) == {"unsubscribed": {"spuid": spuid}}
    assert observer.rows("SELECT ?s { ?s ?p ?o }") == [{"s": "http://ex/kept"}]


def test_request_truncated_at_any_byte_changes_nothing(low_limit_broker, observer):
    whole = bad_http.post("/update", "DROP ALL", bad_http.UPDATE)
    for end in range(len(whole)):
        with RawHttpConnection(low_limit_broker.http) as raw:
            raw.send(whole[:end])

    assert observer.rows("SELECT ?s { ?s ?p ?o }") == [{"s": "http://ex/kept"}]
