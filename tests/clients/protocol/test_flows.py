"""Tests of the HTTP flows, stepped by hand."""

import json

import pytest
from pyoxigraph import Literal, NamedNode, Triple

from triplewire.broker.errors import BrokerMisbehaved, BrokerRefused, ConnectionLost
from triplewire.broker.model import Bindings, Query, Update
from triplewire.clients.protocol.authorization import BearerToken, FetchTokenAction
from triplewire.clients.protocol.flows import (
    RESULTS_ACCEPT_HEADER,
    ConnectionDropped,
    HttpReply,
    HttpRequestAction,
    Method,
    SleepAction,
    SparqlRequestFlows,
    build_query_request,
    build_update_request,
    parse_error_response,
)
from triplewire.clients.settings import ClientSettings

URL = "http://broker/query"
JSON = {"content-type": "application/sparql-results+json; charset=utf-8"}
EMPTY_RESULTS = HttpReply(200, JSON, b'{"head":{"vars":["x"]},"results":{"bindings":[]}}')
QUERY = Query("SELECT ?x {}", ("http://g/1", "http://g/2"), ("http://g/3",))
GRAPHS = (
    ("default-graph-uri", "http://g/1"),
    ("default-graph-uri", "http://g/2"),
    ("named-graph-uri", "http://g/3"),
)


def finish(flow, reply):
    with pytest.raises(StopIteration) as end:
        flow.send(reply)
    return end.value.value


def query(**settings):
    return SparqlRequestFlows(ClientSettings(**settings)).query(URL, QUERY)


def test_direct_post_query_has_dataset_in_url():
    """SPARQL 1.1 Protocol, 2.1.3."""
    call = next(query())

    assert call == HttpRequestAction(
        "POST",
        URL,
        GRAPHS,
        {"content-type": "application/sparql-query", "accept": RESULTS_ACCEPT_HEADER},
        b"SELECT ?x {}",
        is_safe_to_retry=True,
        is_query_or_update=True,
    )


def test_form_query_has_dataset_in_body():
    """SPARQL 1.1 Protocol, 2.1.2."""
    call = build_query_request(URL, QUERY, Method.URL_ENCODED_POST)

    assert call.headers == {"content-type": "application/x-www-form-urlencoded"}
    assert call.query_params == ()
    assert call.body == (
        b"query=SELECT+%3Fx+%7B%7D&default-graph-uri=http%3A%2F%2Fg%2F1"
        b"&default-graph-uri=http%3A%2F%2Fg%2F2&named-graph-uri=http%3A%2F%2Fg%2F3"
    )


def test_get_request_has_query_text_and_dataset_in_url_and_no_body():
    """SPARQL 1.1 Protocol, 2.1.1."""
    call = build_query_request(URL, QUERY, Method.GET)

    assert (call.method, call.query_params, call.body) == ("GET", (("query", "SELECT ?x {}"), *GRAPHS), b"")


def test_direct_post_update_has_dataset_in_url():
    """SPARQL 1.1 Protocol, 2.2.2."""
    flow = SparqlRequestFlows().update(URL, Update("CLEAR ALL", ("http://g/1",), ("http://g/2",)))

    call = next(flow)

    assert call.query_params == (("using-graph-uri", "http://g/1"), ("using-named-graph-uri", "http://g/2"))
    assert call.headers["content-type"] == "application/sparql-update"
    assert call.body == b"CLEAR ALL"
    assert not call.is_safe_to_retry
    assert finish(flow, HttpReply(204)) is None


def test_form_update_has_dataset_in_body():
    """SPARQL 1.1 Protocol, 2.2.1."""
    call = build_update_request(URL, Update("CLEAR ALL", ("http://g/1",)), Method.URL_ENCODED_POST)

    assert call.body == b"update=CLEAR+ALL&using-graph-uri=http%3A%2F%2Fg%2F1"


def test_update_with_get_raises_value_error():
    """GET must be safe (RFC 9110, 9.2.1)."""
    with pytest.raises(ValueError, match="GET"):
        build_update_request(URL, Update("CLEAR ALL"), Method.GET)


def test_add_to_graph_posts_n_triples():
    """Graph Store Protocol, 5.5."""
    flow = SparqlRequestFlows().add_to_graph("http://broker/rdf-graph-store", "http://g/1", b"<a:> <b:> <c:> .")

    call = next(flow)

    assert (call.method, call.query_params) == ("POST", (("graph", "http://g/1"),))
    assert call.headers["content-type"] == "application/n-triples"


def test_add_to_default_graph_uses_default_parameter():
    """Graph Store Protocol, 4.2."""
    assert next(SparqlRequestFlows().add_to_graph(URL, None, b"")).query_params == (("default", ""),)


def test_select_response_is_parsed_to_bindings():
    flow = query()
    next(flow)

    assert finish(flow, EMPTY_RESULTS) == Bindings(("x",), ())


def test_ask_response_is_parsed_to_one_boolean_row():
    flow = query()
    next(flow)

    assert finish(flow, HttpReply(200, JSON, b'{"head":{},"boolean":true}')) == Bindings(
        ("boolean",), ((Literal(True),),)
    )


def test_n_triples_response_is_parsed_to_list_of_triples():
    flow = query()
    next(flow)

    answer = finish(flow, HttpReply(200, {"content-type": "application/n-triples"}, b'<a:b> <a:c> "d" .\n'))

    assert answer == [Triple(NamedNode("a:b"), NamedNode("a:c"), Literal("d"))]


@pytest.mark.parametrize(
    ("media_type", "body"),
    [
        ("application/sparql-results+json", b"[]"),
        ("application/sparql-results+json", b"\xff"),
        ("application/sparql-results+json", b'{"head":{}}'),
        ("application/n-triples", b"<a"),
        ("text/html", b"<p>hello"),
        ("", b""),
    ],
)
def test_unparsable_response_raises_broker_misbehaved(media_type, body):
    flow = query()
    next(flow)

    with pytest.raises(BrokerMisbehaved):
        flow.send(HttpReply(200, {"content-type": media_type}, body))


def test_busy_broker_is_retried_after_retry_after_seconds():
    """RFC 9110, 10.2.3."""
    flow = query()
    call = next(flow)

    assert flow.send(HttpReply(503, {"retry-after": "7"})) == SleepAction(7)
    assert flow.send(None) == call
    assert finish(flow, EMPTY_RESULTS) == Bindings(("x",), ())


def test_retry_delay_doubles_without_usable_retry_after():
    flow = query()
    next(flow)

    assert flow.send(HttpReply(429)) == SleepAction(0.5)
    flow.send(None)
    assert flow.send(HttpReply(429, {"retry-after": "Fri, 31 Dec 1999 23:59:59 GMT"})) == SleepAction(1.0)


def test_retry_delay_and_number_of_retries_are_bounded():
    flow = query(retries=2, retry_after_max_s=10)
    next(flow)

    for _ in range(2):
        assert flow.send(HttpReply(503, {"retry-after": "86400"})) == SleepAction(10)
        flow.send(None)
    with pytest.raises(BrokerRefused) as refusal:
        flow.send(HttpReply(503, {"retry-after": "86400"}, b"closed for today"))

    assert refusal.value.status == 503


def test_query_is_retried_once_after_dropped_connection():
    """The broker may have just closed an idle connection, and a query changes nothing."""
    flow = query()
    call = next(flow)

    assert flow.throw(ConnectionDropped("gone")) == call
    with pytest.raises(ConnectionDropped):
        flow.throw(ConnectionDropped("gone"))


def test_update_is_not_retried_after_dropped_connection():
    """The broker may have applied it."""
    flow = SparqlRequestFlows().update(URL, Update("CLEAR ALL"))
    next(flow)

    with pytest.raises(ConnectionLost):
        flow.throw(ConnectionDropped("gone"))


def test_query_is_not_retried_if_broker_is_unreachable():
    flow = query()
    next(flow)

    with pytest.raises(ConnectionLost):
        flow.throw(ConnectionLost("nobody there"))


def test_each_attempt_carries_current_token():
    tokens = iter(["one", "two"])
    flow = SparqlRequestFlows(authorization=lambda: next(tokens)).query(URL, QUERY)

    first = next(flow)
    flow.send(HttpReply(503))
    second = flow.send(None)

    assert first.headers["authorization"] == "Bearer one"
    assert second.headers["authorization"] == "Bearer two"


def test_anonymous_request_has_no_authorization_header():
    assert "authorization" not in next(SparqlRequestFlows(authorization=lambda: None).query(URL, QUERY)).headers


def test_json_error_response_is_parsed_to_code_status_and_description():
    body = {"error": "parsing failed", "status_code": 400, "error_description": "no such word: SELEKT"}

    error = parse_error_response(HttpReply(400, {}, json.dumps(body).encode()))

    assert (error.code, error.status, error.description) == ("parsing failed", 400, "no such word: SELEKT")


@pytest.mark.parametrize(
    "body", [b"Not here", b'"Not here"', b"[1]", b'{"error": {"code": 1}}', b"\xff\xfe", b"[" * 100_000]
)
def test_arbitrary_error_body_gives_bounded_description(body):
    error = parse_error_response(HttpReply(404, {}, body))

    assert error.status == 404
    assert 0 < len(error.description) <= 500


def test_empty_error_body_still_reports_status():
    assert str(parse_error_response(HttpReply(403))) == "no reason given (http_error, 403)"


def test_redirect_is_reported_and_not_followed():
    """A POST must not be redirected without confirmation (RFC 9110, 15.4)."""
    error = parse_error_response(HttpReply(301, {"location": "https://elsewhere/"}, b"moved"))

    assert error.description == "redirected to https://elsewhere/"


def test_download_is_streamed_with_requested_accept_header():
    flow = SparqlRequestFlows().download(URL, QUERY, "text/csv")

    call = next(flow)

    assert call.is_response_streamed
    assert call.headers["accept"] == "text/csv"


class FakeTokenSource:
    """A token source that has only a cached token, so that the test supplies fetched ones."""

    def __init__(self, text=None):
        self.text = text

    def known(self, refused=None):
        return BearerToken(self.text) if self.text not in {None, refused} else None


def test_token_is_fetched_if_none_is_cached():
    tokens = FakeTokenSource()
    flow = SparqlRequestFlows(authorization=tokens).query(URL, QUERY)

    assert next(flow) == FetchTokenAction(tokens, None)
    assert flow.send(BearerToken("one")).headers["authorization"] == "Bearer one"


@pytest.mark.parametrize("operation", ["query", "update"])
def test_request_is_retried_once_with_new_token_after_401(operation):
    """This is safe for updates too: a 401 means that nothing was applied."""
    tokens = FakeTokenSource("one")
    flows = SparqlRequestFlows(authorization=tokens)
    flow = flows.query(URL, QUERY) if operation == "query" else flows.update(URL, Update("CLEAR ALL"))
    assert next(flow).headers["authorization"] == "Bearer one"

    assert flow.send(HttpReply(401)) == FetchTokenAction(tokens, "one")
    assert flow.send(BearerToken("two")).headers["authorization"] == "Bearer two"
    with pytest.raises(BrokerRefused) as raised:
        flow.send(HttpReply(401, {}, b'{"error":"invalid_grant","status_code":401,"error_description":"no"}'))
    assert (raised.value.code, raised.value.status) == ("invalid_grant", 401)


def test_token_renewed_by_another_client_is_used_without_fetching():
    tokens = FakeTokenSource("one")
    flow = SparqlRequestFlows(authorization=tokens).query(URL, QUERY)
    next(flow)
    tokens.text = "two"

    assert flow.send(HttpReply(401)).headers["authorization"] == "Bearer two"


@pytest.mark.parametrize("token", [None, "always"])
def test_401_raises_without_retry_if_no_different_token_is_available(token):
    flow = SparqlRequestFlows(authorization=lambda: token).query(URL, QUERY)
    next(flow)

    with pytest.raises(BrokerRefused):
        flow.send(HttpReply(401))


def test_403_raises_without_fetching_new_token():
    flow = SparqlRequestFlows(authorization=FakeTokenSource("one")).query(URL, QUERY)
    next(flow)

    with pytest.raises(BrokerRefused) as raised:
        flow.send(HttpReply(403))
    assert raised.value.status == 403


def test_second_401_raises_even_if_a_503_came_after_the_token_was_replaced():
    tokens = FakeTokenSource("one")
    flow = SparqlRequestFlows(authorization=tokens).query(URL, QUERY)
    next(flow)
    flow.send(HttpReply(401))
    flow.send(BearerToken("two"))
    tokens.text = "two"

    assert flow.send(HttpReply(503)) == SleepAction(0.5)
    assert next(flow).headers["authorization"] == "Bearer two"
    with pytest.raises(BrokerRefused):
        flow.send(HttpReply(401))


def test_reprs_do_not_contain_token():
    flow = SparqlRequestFlows(authorization=lambda: "t0ken").query(URL, QUERY)

    assert "t0ken" not in repr(next(flow)) + repr(BearerToken("t0ken")) + repr(
        FetchTokenAction(FakeTokenSource(), "t0ken")
    )
