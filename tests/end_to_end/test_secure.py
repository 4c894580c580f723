"""A broker in secure mode: unauthenticated requests, scopes, graph rights, and information leaks."""

from __future__ import annotations

import signal

import pytest
from support.events import EventStream
from support.secured import PERMISSIONS, SecuredBroker
from support.waiting import wait_until

SERVICE_PATHS = (
    "/query",
    "/update",
    "/sparql",
    "/subscribe",
    "/rdf-graph-store",
    "/rdf-graph-store/a",
    "/journal",
)
PROTECTED_PATHS = (
    *SERVICE_PATHS,
    *(f"/secure{path}" for path in SERVICE_PATHS),
    "/journal/snapshot",
    "/subscriptions",
    "/metrics",
    "/openapi.json",
    "/oauth/clients",
    "/oauth/clients/all",
    "/oauth/jwks/rotate",
    "/nowhere",
    "/secure",
    "/docs",
    "/query/x",
    "/%2F",
    "/.well-known/",
    "/health/",
)
NAMED_GRAPHS_QUERY = "SELECT ?o { GRAPH ?g { ?s <p> ?o } }"


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    directory = tmp_path_factory.mktemp("secured")
    with SecuredBroker(directory, f"store.data={directory / 'data'}") as secured:
        yield secured


@pytest.fixture
def filled_broker(broker):
    """Broker with one quad each in the default graph, a graph that client `some` may read, and a hidden graph."""
    text = "DROP ALL; INSERT DATA { <a> <p> 1 . GRAPH <g> { <a> <p> 2 } GRAPH <hidden> { <a> <p> 3 } }"
    assert broker.update(text).status_code == 200
    return broker


def assert_refused(response, status, code):
    """Assert that the response has SEPA's flat error body and an RFC 6750 challenge. Return the challenge."""
    assert (response.status_code, response.json()["error"]) == (status, code), response.text
    assert set(response.json()) == {"error", "status_code", "error_description"}
    challenge = response.headers["www-authenticate"].removeprefix('Basic realm="triplewire", charset="UTF-8", ')
    assert challenge.startswith("Bearer")
    return challenge


@pytest.mark.parametrize("path", PROTECTED_PATHS)
@pytest.mark.parametrize("method", ["GET", "POST", "PUT", "DELETE", "PATCH"])
def test_request_without_token_gets_401_whether_or_not_the_path_exists(broker, path, method):
    response = broker.http.request(method, path, params={"query": "ASK {}"})

    assert assert_refused(response, 401, "invalid_request") == 'Bearer realm="triplewire"'


@pytest.mark.parametrize("path", ["/", "/health", "/oauth/jwks", "/.well-known/oauth-authorization-server"])
def test_public_path_needs_no_valid_token(broker, path):
    assert broker.http.get(path).status_code == 200
    assert broker.http.head(path).status_code == 200
    assert broker.http.get(f"{broker.running.http}{path}").status_code == 200
    wrong = broker.http.get(path, headers={"Authorization": "Bearer x.y.z"})
    assert wrong.status_code == 200


def test_cors_preflight_needs_no_token_and_www_authenticate_is_exposed_to_browsers(broker):
    request_headers = {"Origin": "https://a.example", "Access-Control-Request-Method": "POST"}
    request_headers["Access-Control-Request-Headers"] = "authorization"
    response = broker.http.options("/query", headers=request_headers)
    assert response.status_code == 204
    assert response.headers["access-control-allow-headers"] == "authorization"
    response = broker.http.get("/query", headers={"Origin": "https://a.example"})

    assert response.headers["access-control-allow-origin"] == "*"
    assert "WWW-Authenticate" in response.headers["access-control-expose-headers"]


def test_health_details_are_only_for_administrators(broker):
    assert broker.http.get("/health").json() == {"status": "ok"}
    assert broker.http.get("/health", headers=broker.headers()).json() == {"status": "ok"}
    assert "updates" in broker.http.get("/health", headers=broker.headers("admin")).json()


@pytest.mark.parametrize(
    ("given", "code"),
    [
        ("Bearer", "invalid_request"),
        ("Bearer a b", "invalid_request"),
        ("Bearer x.y.z", "invalid_request"),
        ("Bearer é", "invalid_request"),
        ("Basic YTpi", "invalid_client"),
        ("", "invalid_request"),
        ("bearer a, Bearer b", "invalid_request"),
    ],
)
def test_malformed_authorization_header_is_refused(broker, given, code):
    response = broker.http.get("/query", params={"query": "ASK {}"}, headers={"Authorization": given.encode()})

    assert_refused(response, 401, code)


def test_bearer_scheme_is_case_insensitive(broker):
    """RFC 9110, section 11.1."""
    for scheme in ("Bearer", "bearer", "BEARER"):
        headers = {"Authorization": f"{scheme} {broker.token()}"}
        assert broker.http.get("/query", params={"query": "ASK {}"}, headers=headers).status_code == 200


def test_tampered_token_is_refused(broker):
    token = broker.token()
    head, payload, signature = token.split(".")
    for wrong in (f"{head}.{payload}.{signature[::-1]}", f"{head}.{payload[::-1]}.{signature}"):
        response = broker.http.get("/query", params={"query": "ASK {}"}, headers={"Authorization": f"Bearer {wrong}"})
        assert response.status_code == 401
        assert response.json()["error"] in {"invalid_grant", "invalid_request"}


OPERATIONS = {
    "query": ("GET", "/query", {"params": {"query": "ASK {}"}}),
    "sparql query": ("POST", "/sparql", {"data": {"query": "ASK {}"}}),
    "description": ("GET", "/sparql", {}),
    "read": ("GET", "/rdf-graph-store", {"params": "default"}),
    "update": ("POST", "/update", {"data": {"update": "INSERT DATA {}"}}),
    "sparql update": ("POST", "/sparql", {"data": {"update": "INSERT DATA {}"}}),
    "replace": ("PUT", "/rdf-graph-store", {"params": {"graph": "urn:new"}}),
    "merge": ("POST", "/rdf-graph-store", {"params": {"graph": "urn:new"}}),
    "drop": ("DELETE", "/rdf-graph-store", {"params": {"graph": "urn:new"}}),
    "subscribe": ("GET", "/subscribe", {"params": {"query": "ASK {}"}}),
    "journal": ("GET", "/journal", {"params": {"epoch": "x", "after": "1"}}),
    "snapshot": ("GET", "/journal/snapshot", {}),
    "subscriptions": ("GET", "/subscriptions", {}),
    "metrics": ("GET", "/metrics", {}),
    "clients": ("GET", "/oauth/clients", {}),
    "what is not there": ("GET", "/nowhere", {}),
}
ALLOWED_OPERATIONS = {
    "reader": {"query", "sparql query", "description", "read"},
    "all": set(OPERATIONS) - {"journal", "snapshot", "subscriptions", "metrics", "clients", "what is not there"},
    "admin": set(OPERATIONS),
}


@pytest.mark.parametrize("operation", OPERATIONS)
@pytest.mark.parametrize("client", ALLOWED_OPERATIONS)
def test_operation_outside_token_scope_gets_403(broker, client, operation):
    method, path, request = OPERATIONS[operation]
    headers = broker.headers(client)
    if method in {"PUT", "POST"} and "data" not in request:
        request = request | {"content": ""}
        headers["Content-Type"] = "text/turtle"
    with broker.http.stream(method, path, headers=headers, **request) as response:  # a subscription has no end
        if operation in ALLOWED_OPERATIONS[client]:
            assert response.status_code not in {401, 403}, response.read()
        else:
            response.read()
            assert assert_refused(response, 403, "insufficient_scope") == 'Bearer error="insufficient_scope"'


def test_client_sees_only_readable_graphs(filled_broker):
    some = filled_broker.headers("some")
    response = filled_broker.http.get("/query", params={"query": NAMED_GRAPHS_QUERY}, headers=some).json()
    assert [row["o"]["value"] for row in response["results"]["bindings"]] == ["2"]
    assert filled_broker.http.get("/rdf-graph-store", params={"graph": "g"}, headers=some).status_code == 403
    readable = {"graph": "http://localhost/g"}
    assert filled_broker.http.get("/rdf-graph-store", params=readable, headers=some).status_code == 200
    texts = set()
    for graph in ("http://localhost/hidden", "http://localhost/nothing"):
        response = filled_broker.http.get("/rdf-graph-store", params={"graph": graph}, headers=some)
        assert response.status_code == 403
        texts.add(response.json()["error_description"].replace(graph, "?"))
    assert len(texts) == 1
    assert filled_broker.http.get("/rdf-graph-store?default", headers=some).status_code == 403
    with EventStream(filled_broker.http, NAMED_GRAPHS_QUERY, headers=some) as events:
        (row,) = events.next_event().notification["addedResults"]["results"]["bindings"]
        assert row["o"]["value"] == "2"


def test_dataset_export_omits_unreadable_graphs_and_a_restricted_client_cannot_replace_it(filled_broker):
    quads = {"Accept": "application/n-quads", "Content-Type": "application/n-quads"}
    some = filled_broker.headers("some") | quads
    (line,) = filled_broker.http.get("/rdf-graph-store", headers=some).text.splitlines()
    assert line.endswith("<http://localhost/g> .")
    put = filled_broker.http.put("/rdf-graph-store", content=f"{line}\n", headers=some)
    assert put.status_code == 403
    assert (
        len(filled_broker.http.get("/rdf-graph-store", headers=filled_broker.headers() | quads).text.splitlines()) == 3
    )


def test_update_response_hides_activity_in_unreadable_graphs(filled_broker):
    some, all_ = filled_broker.headers("some"), filled_broker.headers()
    text = "INSERT DATA {{ GRAPH <g> {{ <b> <p> {0} }} GRAPH <hidden> {{ <b> <p> {0} }} }}"
    result = filled_broker.update(text.format(4), some, quads="")
    assert [quad["graph"]["value"] for quad in result.json()["quads"]["added"]] == ["http://localhost/g"]
    assert result.json()["response"]["body"] == "Update done"
    assert "notifications" not in result.json()
    assert "triplewire-sequence" not in result.headers
    result = filled_broker.update(text.format(5), all_, quads="")
    assert len(result.json()["quads"]["added"]) == 2
    # Other tests' subscribers can still be connected to this broker.
    assert f"{result.json()['notifications']} notifications" in result.json()["response"]["body"]
    assert "triplewire-sequence" in result.headers


def test_write_to_unreadable_graph_does_not_reveal_whether_it_exists(filled_broker):
    some = filled_broker.headers("some") | {"Content-Type": "text/turtle"}
    hidden = {"graph": "http://localhost/hidden"}

    def statuses(method, **request):
        return [
            filled_broker.http.request(method, "/rdf-graph-store", params=hidden, headers=some, **request).status_code
            for _ in range(2)
        ]

    assert statuses("DELETE") == [204, 204]
    assert statuses("PUT", content="<a> <b> <c> .") == [204, 204]
    readable = {"graph": "http://localhost/g"}
    request = {"params": readable, "headers": some}
    assert filled_broker.http.delete("/rdf-graph-store", **request).status_code == 204
    assert filled_broker.http.delete("/rdf-graph-store", **request).status_code == 404


def test_update_beyond_rights_is_refused_and_writes_nothing(filled_broker):
    response = filled_broker.update(
        "INSERT DATA { GRAPH <g> { <z> <p> 9 } } ; DELETE WHERE { GRAPH <o> { ?s ?p ?o } } ; DROP DEFAULT",
        filled_broker.headers("some"),
    )
    assert response.status_code == 403, response.text
    headers = filled_broker.headers()
    check = filled_broker.http.get("/query", params={"query": "ASK { GRAPH ?g { <z> ?p ?o } }"}, headers=headers)

    assert check.json()["boolean"] is False


def open_events(broker, query, headers):
    """Open an event stream, and return it with its first event. Retry if the short-lived token expires before that."""
    for _ in range(15):
        events = EventStream(broker.http, query, headers=broker.headers() | headers)
        if events.response.status_code == 200 and (first := events.next_event()).name != "error":
            return events, first
        events.close()
    pytest.fail("the event stream was refused each time")


@pytest.mark.slow
def test_event_stream_ends_when_token_expires_and_resumes_with_a_new_token(tmp_path):
    with SecuredBroker(tmp_path, "security.token_s=2", "limits.resume_s=600") as broker:
        query = "SELECT ?o { ?s <p> ?o }"
        events, first = open_events(broker, query, {})
        with events:
            last = events.next_event()
            assert list(events) == []
        assert last.name == "error"
        assert '"invalid_grant"' in last.data
        wait_until(lambda: broker.update("INSERT DATA { <a> <p> 2 }").is_success)
        events, missed = open_events(broker, query, {"Last-Event-ID": first.id})
        events.close()
        notification = missed.notification
        assert (notification["spuid"], notification["sequence"]) == (first.notification["spuid"], 1)
        (row,) = notification["addedResults"]["results"]["bindings"]
        assert row["o"]["value"] == "2"


def test_revoking_a_client_ends_its_subscriptions_and_tokens(tmp_path):
    with SecuredBroker(tmp_path) as broker, broker.subscriber() as client:
        token = broker.token()
        spuid = client.subscribe("SELECT ?o { ?s <p> ?o }", authorization=token)["spuid"]
        response = broker.http.delete("/oauth/clients/all", headers=broker.headers("admin"))
        assert response.status_code == 204, response.text
        error = client.hear()
        assert (error["error"], error["status_code"], error["spuid"]) == ("invalid_grant", 401, spuid)
        broker.update("INSERT DATA { <a> <p> 1 }", broker.headers("admin"))
        # A notification of the update would arrive before the answer to this subscribe.
        marker = client.subscribe("ASK {}", authorization=broker.token("admin"), alias="marker")
        assert marker["alias"] == "marker"
        response = broker.http.get("/query", params={"query": "ASK {}"}, headers={"Authorization": f"Bearer {token}"})
        assert_refused(response, 401, "invalid_grant")


@pytest.mark.slow
def test_sighup_reloads_valid_permissions_and_ends_affected_subscriptions(tmp_path):
    with SecuredBroker(tmp_path) as broker, broker.subscriber() as client:
        query = {"params": {"query": NAMED_GRAPHS_QUERY}, "headers": broker.headers("some")}
        spuid = client.subscribe(NAMED_GRAPHS_QUERY, authorization=broker.token("some"), alias="x")["spuid"]
        broker.permissions.write_text("[clients.some]\nscopes = 7\n")
        log_length = len(broker.running.log)
        broker.running.process.send_signal(signal.SIGHUP)
        wait_until(lambda: "scopes" in broker.running.log[log_length:])
        assert broker.http.get("/query", **query).status_code == 200
        more = PERMISSIONS.replace('read = ["http://localhost/g"]', 'read = ["*"]')
        broker.permissions.write_text(more)
        broker.running.process.send_signal(signal.SIGHUP)
        error = client.hear()
        assert (error["status_code"], error["alias"], error["spuid"]) == (403, "x", spuid)
        broker.update("INSERT DATA { <a> <p> 1 . GRAPH <hidden> { <a> <p> 3 } }")
        assert len(broker.http.get("/query", **query).json()["results"]["bindings"]) == 1
        assert client.subscribe(NAMED_GRAPHS_QUERY, authorization=broker.token("some"))["sequence"] == 0


def test_invalid_permissions_file_prevents_start(tmp_path):
    with pytest.raises(RuntimeError, match="clients"):
        SecuredBroker(tmp_path, permissions="[clients.some]\nscope = []\n")
