"""Arbitrary text, bytes and JSON never cause an internal error or a crash."""

from __future__ import annotations

import json

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from support.examples import examples
from support.raw import RawHttpConnection
from support.subscriber import Subscriber

FUZZ_SETTINGS = settings(max_examples=examples(150), deadline=None, suppress_health_check=[HealthCheck.too_slow])
WORDS = [
    "SELECT",
    "ASK",
    "*",
    "?x",
    "{",
    "}",
    "(",
    ")",
    "<a>",
    "a:b",
    "'x'",
    ".",
    ";",
    ",",
    "WHERE",
    "FILTER",
    "UNION",
]
WORDS += [
    "OPTIONAL",
    "GRAPH",
    "INSERT",
    "DELETE",
    "DATA",
    "WITH",
    "USING",
    "VALUES",
    "BIND",
    "AS",
    "<<(",
    ")>>",
    "1",
    "#",
]
words = st.lists(st.sampled_from(WORDS), max_size=15).map(" ".join)
texts = st.one_of(st.text(), words)
names = st.sampled_from(["subscribe", "unsubscribe", "sparql", "alias", "spuid", "default-graph-uri", "authorization"])
values = st.recursive(
    st.one_of(st.none(), st.booleans(), st.integers(), st.floats(), texts, st.text(st.characters())),
    lambda inner: st.one_of(st.lists(inner, max_size=3), st.dictionaries(names, inner, max_size=4)),
    max_leaves=10,
)
messages = st.one_of(texts, values.map(json.dumps), st.dictionaries(names, values, max_size=3).map(json.dumps))


@pytest.fixture(scope="module")
def listener(broker):
    """The one WebSocket connection over which all messages are sent."""
    with Subscriber(broker.ws) as client:
        yield client


@pytest.fixture(scope="module", autouse=True)
def check_broker_log(broker):
    """Check after the tests that the broker is alive and has logged no error."""
    yield
    assert broker.alive
    assert " ERROR " not in broker.log
    assert "Traceback" not in broker.log


@FUZZ_SETTINGS
@given(texts)
def test_arbitrary_query_text_gets_results_or_a_client_error(sparql, text):
    response = sparql.query(text.encode("utf-8", "surrogatepass"))

    assert response.status_code in {200, 400, 413}, response.text


@FUZZ_SETTINGS
@given(texts)
def test_arbitrary_update_text_succeeds_or_gets_a_client_error(sparql, text):
    assert sparql.post_update(text.encode("utf-8", "surrogatepass")).status_code in {
        200,
        400,
        413,
    }


@FUZZ_SETTINGS
@given(messages)
def test_arbitrary_message_gets_exactly_one_response(listener, text):
    received = listener.exchange(text)

    assert set(received) & {"notification", "unsubscribed", "error"}
    if "error" in received:
        assert 400 <= received["status_code"] <= 500
        assert "internal error" not in received["error_description"]


@FUZZ_SETTINGS
@given(st.one_of(st.binary(), st.binary().map(lambda data: b"GET /query HTTP/1.1\r\n" + data)))
def test_arbitrary_bytes_on_either_port_do_not_affect_other_clients(broker, sparql, data):
    for url in (broker.http, broker.ws.replace("ws", "http", 1)):
        with RawHttpConnection(url) as raw:
            raw.send(data)

    assert sparql.ask("ASK {}")
