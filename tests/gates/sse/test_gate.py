"""Subscriptions as server-sent events."""

from __future__ import annotations

import re
import threading
from urllib.parse import quote

import httpx
import pytest
from support.events import EventStream
from support.raw import RawHttpConnection
from support.sparql import Sparql
from support.stub_endpoint import StubEndpoint
from support.subscriber import bag, fold, values
from support.waiting import wait_until

ALL = "SELECT ?s ?o { ?s <p> ?o }"
EVENTS = {"Accept": "text/event-stream"}
EVENT_SOURCE = EVENTS | {"User-Agent": "Mozilla/5.0", "Cache-Control": "no-cache"}
FORM, QUERY = "application/x-www-form-urlencoded", "application/sparql-query"


@pytest.fixture(scope="module")
def client(broker_with):
    """A client of a broker that sends a heartbeat every 0.2 s and limits results to three rows."""
    settings = "http.event_ping_s=0.2", "limits.result_rows=3", "limits.resume_s=0.1"
    with Sparql(broker_with(*settings).http) as sparql:
        yield sparql


@pytest.fixture(autouse=True)
def empty_dataset(client):
    """Empty the dataset, and wait until all earlier subscribers are gone."""
    client.update("DROP ALL")
    client.wait_for_health(subscriptions=0, away=0, sockets=0)


def test_first_event_contains_the_initial_results(client):
    client.update("INSERT DATA { <a> <p> 'é' }")
    with EventStream(client.http, ALL, params={"alias": "mine"}) as stream:
        event = stream.next_event()

    assert stream.response.status_code == 200
    assert stream.response.headers["content-type"] == "text/event-stream; charset=utf-8"
    assert stream.response.headers["cache-control"] == "no-store"
    assert event.name == "message"
    assert event.id == f"{event.notification['spuid']}#0"
    assert re.fullmatch(r"sepa://subscription/[0-9a-f-]{36}#0", event.id)
    assert event.notification["alias"] == "mine"
    assert event.notification["sequence"] == 0
    assert values(event.notification["addedResults"]) == [{"s": "http://localhost/a", "o": "é"}]
    assert event.notification["removedResults"] == {"head": {"vars": ["s", "o"]}, "results": {"bindings": []}}


def test_each_update_produces_one_event_in_order(client):
    with EventStream(client.http, ALL) as stream:
        first = stream.next_event()
        for number in range(5):
            client.update(f"DELETE WHERE {{ <a> <p> ?o }}; INSERT DATA {{ <a> <p> {number} }}")
        events = [first, *(stream.next_event() for _ in range(5))]

    spuid = first.notification["spuid"]
    assert [event.id for event in events] == [f"{spuid}#{number}" for number in range(6)]
    assert fold([event.notification for event in events]) == bag(client.query(ALL).json())


def test_literal_with_line_breaks_stays_in_one_event(client):
    client.update(r"INSERT DATA { <a> <p> 'one\ntwo\r\n\r\ndata: three\u2028' }")
    with EventStream(client.http, ALL) as stream:
        event = stream.next_event()

    assert values(event.notification["addedResults"])[0]["o"] == "one\ntwo\r\n\r\ndata: three\u2028"


@pytest.mark.parametrize(
    "request_",
    [
        {"data": {"query": ALL, "default-graph-uri": "http://ex/g"}},
        {"content": ALL, "params": {"default-graph-uri": "http://ex/g"}, "headers": {"Content-Type": QUERY}},
    ],
    ids=["form", "direct"],
)
def test_subscription_by_post_uses_the_given_query_and_default_graph(client, request_):
    client.update("INSERT DATA { <a> <p> 'default' GRAPH <http://ex/g> { <a> <p> 'g' } }")
    with EventStream(client.http, ALL, "POST", **request_) as stream:
        event = stream.next_event()

    assert values(event.notification["addedResults"]) == [{"s": "http://localhost/a", "o": "g"}]


def test_default_graph_uri_in_the_url_restricts_the_subscription_to_that_graph(client):
    graphs = {"default-graph-uri": "http://ex/g", "named-graph-uri": "http://ex/h"}
    with EventStream(client.http, ALL, params=graphs) as stream:
        stream.next_event()
        client.update("INSERT DATA { <a> <p> 'default' }")
        client.update("INSERT DATA { GRAPH <http://ex/g> { <a> <p> 'g' } }")

        assert values(stream.next_event().notification["addedResults"])[0]["o"] == "g"


@pytest.mark.slow
def test_idle_stream_receives_heartbeat_comments(client):
    with EventStream(client.http, ALL) as stream:
        stream.next_event()
        comments = [stream.next().comment for _ in range(2)]

    assert comments == ["still here"] * 2


def test_disconnect_ends_only_that_clients_subscription(client):
    with EventStream(client.http, ALL) as staying:
        leaving = [EventStream(client.http, ALL) for _ in range(3)]
        client.wait_for_health(subscriptions=4)
        for stream in leaving:
            stream.next_event()
            stream.close()
        client.wait_for_health(subscriptions=1, sockets=1)

        staying.next_event()
        client.update("INSERT DATA { <a> <p> 1 }")
        assert staying.next_event().notification["sequence"] == 1


@pytest.mark.parametrize(
    ("method", "request_", "status", "expected_text"),
    [
        ("GET", {"params": {"query": "SELECT"}}, 400, "Parsing failed"),
        ("GET", {"params": {"query": "DROP ALL"}}, 400, "this is an update"),
        ("GET", {}, 400, "query is missing"),
        ("GET", {"params": {"query": [ALL, ALL]}}, 400, "given 2 times"),
        ("GET", {"params": {"query": ALL, "alias": ["a", "b"]}}, 400, "alias is given 2 times"),
        ("GET", {"params": {"query": ALL, "default-graph-uri": "no iri"}}, 400, "not an absolute IRI"),
        ("POST", {"data": {"update": "DROP ALL"}}, 400, "'update' is unknown"),
        (
            "POST",
            {"content": ALL, "headers": {"Content-Type": "text/plain"}},
            415,
            "application/sparql-query",
        ),
        ("PUT", {"params": {"query": ALL}}, 405, "PUT is not allowed"),
        ("HEAD", {"params": {"query": ALL}}, 405, None),
    ],
)
def test_invalid_subscribe_request_gets_an_http_error(client, method, request_, status, expected_text):
    """After an error event, a browser's EventSource would reconnect forever."""
    request_ = request_ | {"headers": EVENTS | request_.get("headers", {})}
    response = client.http.request(method, "/subscribe", **request_)

    assert response.status_code == status
    if expected_text is not None:
        assert expected_text in response.json()["error_description"]
        assert response.json()["status_code"] == status
    client.wait_for_health(subscriptions=0, sockets=0)


def test_request_that_accepts_any_media_type_gets_events(client):
    with client.http.stream("GET", "/subscribe", params={"query": ALL}, headers={"Accept": "*/*"}) as response:
        assert response.headers["content-type"].startswith("text/event-stream")
    client.wait_for_health(subscriptions=0, sockets=0)


@pytest.mark.parametrize("accept", ["application/json", "text/html", "*/*, text/event-stream;q=0"])
def test_request_that_does_not_accept_event_stream_gets_406(client, accept):
    """A client that does not expect a stream would wait forever for its end."""
    response = client.http.get("/subscribe", params={"query": ALL}, headers={"Accept": accept})

    assert response.status_code == 406
    assert "Accept: text/event-stream" in response.json()["error_description"]


def test_failed_subscription_ends_the_stream_with_an_error_event(client):
    with EventStream(client.http, ALL) as stream:
        stream.next_event()
        client.update("INSERT DATA { <a> <p> 1, 2, 3, 4 }")
        events = [event for event in stream if event.comment is None]

    assert [event.name for event in events] == ["error"]
    assert "limits.result_rows" in (events[0].data or "")
    client.wait_for_health(subscriptions=0, sockets=0)


def test_client_read_timeout_ends_its_subscription(client):
    with pytest.raises(httpx.ReadTimeout):
        client.http.get("/subscribe", params={"query": ALL}, headers=EVENTS, timeout=httpx.Timeout(30, read=0.05))

    client.wait_for_health(subscriptions=0, sockets=0)


def test_fifty_streams_share_one_evaluation_and_all_get_the_update(client):
    streams = [EventStream(client.http, ALL) for _ in range(50)]
    for stream in streams:
        stream.next_event()
    assert client.health()["units"] == 1

    client.update("INSERT DATA { <a> <p> 1 }")
    assert [stream.next_event().notification["sequence"] for stream in streams] == [1] * 50
    for stream in streams:
        stream.close()


def test_stream_over_http_1_0_is_not_chunked(client):
    with RawHttpConnection(str(client.http.base_url)) as raw:
        raw.send(f"GET /subscribe?query={quote(ALL)} HTTP/1.0\r\nAccept: text/event-stream\r\n\r\n")
        head = list(iter(raw.line, b"\r\n"))

        assert not any(line.lower().startswith(b"transfer-encoding") for line in head)
        assert raw.line().startswith(b"id: sepa://subscription/")
        assert raw.line().startswith(b'data: {"notification":')


def test_shutdown_ends_the_stream_cleanly(fresh_broker):
    with Sparql(fresh_broker.http) as sparql, EventStream(sparql.http, ALL) as stream:
        stream.next_event()
        stopping = threading.Thread(target=fresh_broker.process.terminate)
        stopping.start()
        assert [event for event in stream if event.comment is None] == []
        stopping.join()

    assert fresh_broker.process.wait(30) == 0
    assert "Traceback" not in fresh_broker.log
    fresh_broker.stop()


# Resuming


@pytest.mark.parametrize("how", ["header", "parameter"])
def test_last_event_id_resumes_with_the_missed_changes_in_one_event(sparql, how):
    sparql.update("DROP ALL")
    with EventStream(sparql.http, ALL) as stream:
        last = stream.next_event()
        sparql.update("INSERT DATA { <a> <p> 1 }")
        stream.next_event()  # pretend that this event was lost
    sparql.wait_for_health(subscriptions=0, sockets=0)
    sparql.update("DELETE DATA { <a> <p> 1 }; INSERT DATA { <a> <p> 2, 3 }")
    sparql.update("DELETE DATA { <a> <p> 3 }")

    resume_options = (
        {"headers": {"Last-Event-ID": last.id}} if how == "header" else {"params": {"last-event-id": last.id}}
    )
    with EventStream(sparql.http, ALL, **resume_options) as stream:
        missed = stream.next_event()
        sparql.update("INSERT DATA { <b> <p> 4 }")
        next_event = stream.next_event()
    spuid = last.notification["spuid"]
    assert (missed.id, next_event.id) == (f"{spuid}#1", f"{spuid}#2")
    assert values(missed.notification["addedResults"]) == [{"s": "http://localhost/a", "o": "2"}]
    assert values(missed.notification["removedResults"]) == []
    assert values(next_event.notification["addedResults"]) == [{"s": "http://localhost/b", "o": "4"}]


@pytest.mark.parametrize(
    "last", ["", "nonsense", "sepa://subscription/1#0", "#", "#1", "x#-1", "x#" + "9" * 30, "x#\u0663"]
)
def test_unknown_last_event_id_starts_a_new_subscription(sparql, last):
    with EventStream(sparql.http, ALL, params={"last-event-id": last}) as stream:
        assert stream.next_event().notification["sequence"] == 0


def test_resume_with_another_query_starts_a_new_subscription(sparql):
    with EventStream(sparql.http, ALL) as stream:
        last = stream.next_event()
    sparql.wait_for_health(subscriptions=0)
    before = sparql.health()["away"]
    with EventStream(sparql.http, "SELECT ?s { ?s <p> ?o }", headers={"Last-Event-ID": last.id}) as stream:
        first = stream.next_event()
        assert first.notification["sequence"] == 0
        assert first.notification["spuid"] != last.notification["spuid"]
        assert sparql.health()["away"] == before - 1


def test_resume_after_the_timeout_starts_a_new_subscription(client):
    with EventStream(client.http, ALL) as stream:
        last = stream.next_event()
    client.wait_for_health(subscriptions=0, away=0, units=0)
    with EventStream(client.http, ALL, headers={"Last-Event-ID": last.id}) as stream:
        assert stream.next_event().notification["sequence"] == 0


def test_resuming_with_last_event_id_closes_the_old_stream_and_continues_its_subscription(sparql):
    with EventStream(sparql.http, ALL) as old:
        last = old.next_event()
        with EventStream(sparql.http, ALL, headers={"Last-Event-ID": last.id}) as new:
            assert new.next_event().id == f"{last.notification['spuid']}#1"
            with pytest.raises(httpx.TransportError):
                list(old)
            sparql.wait_for_health(subscriptions=1, sockets=1)


@pytest.mark.slow
def test_only_an_event_source_gets_a_retry_delay_instead_of_a_temporary_refusal(broker_with):
    with Sparql(broker_with("limits.subscriptions=1").http) as sparql, EventStream(sparql.http, ALL) as stream:
        stream.next_event()
        assert sparql.http.get("/subscribe", params={"query": ALL}, headers=EVENTS).status_code in {429, 503}
        response = sparql.http.get("/subscribe", params={"query": ALL}, headers=EVENT_SOURCE)
        assert response.status_code == 200
        assert re.fullmatch(r"retry: \d+\n\n", response.text)


def subscribe_as_event_source(broker, query=ALL):
    return httpx.get(f"{broker.http}/subscribe", params={"query": query}, headers=EVENT_SOURCE)


def test_event_source_is_not_made_to_repeat_a_query_that_times_out(broker_with):
    numbers = " ".join(map(str, range(100)))
    query = (
        "ASK { " + "".join(f"VALUES ?{name} {{ {numbers} }} " for name in "abcde") + "FILTER(?a + ?b + ?c + ?d < -?e) }"
    )
    assert subscribe_as_event_source(broker_with("limits.query_s=0.1"), query).status_code == 504


def test_event_source_repeats_a_request_that_has_only_waited_too_long(broker_with):
    assert subscribe_as_event_source(broker_with("scheduler.timeout_s=1e-9")).text.startswith("retry:")


@pytest.mark.slow
def test_event_source_repeats_a_query_after_a_temporary_fault_of_the_remote_store_but_not_a_timeout(broker_with):
    endpoint = StubEndpoint()
    try:
        urls = [f"store.{kind}_endpoint={endpoint.url}" for kind in ("query", "update")]
        broker = broker_with(*urls)
        healthy = endpoint.answer
        endpoint.answer = (504, "text/plain", "Gateway Timeout")
        assert subscribe_as_event_source(broker).status_code == 502
        for status in (500, 503):
            endpoint.answer = (status, "text/plain", "Starting")
            wait_until(lambda: subscribe_as_event_source(broker).text.startswith("retry:"))
        endpoint.missing = 10  # the connection ends before the response does
        endpoint.answer = healthy
        assert subscribe_as_event_source(broker).text.startswith("retry:")
    finally:
        endpoint.close()
    assert subscribe_as_event_source(broker).text.startswith("retry:")
