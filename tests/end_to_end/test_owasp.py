"""The OWASP API Security Top 10 (2023), checked against a broker in secure mode."""

from __future__ import annotations

import json
import re
import socket
import ssl
from urllib.parse import urlsplit

import pytest
from support.secured import SecuredBroker

PUBLIC_PATHS = {"/", "/health", "/oauth/register", "/oauth/token", "/oauth/revoke", "/oauth/jwks"}
PUBLIC_PATHS |= {"/oauth/session/start", "/oauth/session/renew", "/oauth/session/end", "/oauth/address"}
PARAMETERS = re.compile(r"\{[^}]*\}")


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with SecuredBroker(tmp_path_factory.mktemp("owasp"), "limits.client_requests_per_s=0") as secured:
        yield secured


def bearer(token):
    return {"Authorization": f"Bearer {token}"}


def status_and_error(response):
    return response.status_code, response.json()["error"]


@pytest.mark.slow
def test_api1_client_cannot_use_subscription_or_token_of_another_client(broker):
    """Broken object level authorization."""
    mine, other = broker.token("all"), broker.token("admin")
    with broker.subscriber() as owner, broker.subscriber() as thief:
        request = {"sparql": "SELECT ?o { ?s <api1> ?o }", "resume": {}, "authorization": f"Bearer {mine}"}
        spuid = owner.exchange({"subscribe": request})["notification"]["spuid"]

        stolen = thief.exchange({"unsubscribe": {"spuid": spuid, "authorization": f"Bearer {other}"}})
        assert stolen["error"] == "sid_not_found"
        resume = {"resume": {"spuid": spuid, "sequence": 0}, "authorization": f"Bearer {other}"}
        notification = thief.exchange({"subscribe": request | resume})["notification"]
        assert (notification["spuid"] != spuid, notification["sequence"]) == (True, 0)

        broker.update("INSERT DATA { <s> <api1> 1 }")
        assert owner.notification()["spuid"] == spuid
    form = {"token": mine}
    revoked = broker.http.post("/oauth/revoke", data=form, auth=("admin", broker.secret("admin")))
    assert status_and_error(revoked) == (400, "invalid_grant")
    assert broker.http.get("/query", params={"query": "ASK {}"}, headers=bearer(mine)).status_code == 200


@pytest.mark.parametrize(
    ("method", "target", "media_type"),
    [
        ("GET", "?graph=urn:others", "text/turtle"),
        ("PUT", "?graph=urn:others", "text/turtle"),
        ("PUT", "?default", "text/turtle"),
        ("PUT", "", "application/trig"),
        ("DELETE", "?graph=urn:others", "text/turtle"),
    ],
)
def test_api1_graph_store_request_for_a_graph_outside_the_client_rights_gets_403(broker, method, target, media_type):
    """The scope `update` does not grant access to every graph."""
    others = "{ GRAPH <urn:others> { <urn:s> <urn:p> 1 } }"
    broker.update(f"INSERT DATA {others}").raise_for_status()
    headers = broker.headers("some") | {"Content-Type": media_type}
    body = "<urn:s> <urn:p> 2 ." if method == "PUT" else None
    response = broker.http.request(method, f"/rdf-graph-store{target}", content=body, headers=headers)
    assert response.status_code == 403
    request = broker.http.get("/query", params={"query": f"ASK {others}"}, headers=broker.headers("all"))
    assert request.json()["boolean"]


def test_api2_token_in_url_cookie_or_form_is_ignored(broker):
    """Broken authentication: URLs are logged, and browsers send cookies automatically."""
    token = broker.token()
    params = {"query": "ASK {}", "access_token": token, "token": token}
    assert broker.http.get("/query", params=params).status_code == 401
    cookies = {"Cookie": f"token={token}; authorization=Bearer {token}"}
    assert broker.http.get("/query", params={"query": "ASK {}"}, headers=cookies).status_code == 401
    assert broker.http.post("/query", data=params).status_code == 401


@pytest.mark.slow
def test_api2_secret_guesses_are_rate_limited(tmp_path):
    with SecuredBroker(tmp_path, "security.attempts_per_minute=5") as secured:
        secured.token("reader")
        responses = [
            secured.http.post("/oauth/token", data={"grant_type": "client_credentials"}, auth=("all", f"guess{n}"))
            for n in range(7)
        ]
        assert [response.status_code for response in responses] == [401] * 5 + [429] * 2
        assert 0 < int(responses[-1].headers["retry-after"]) <= 60
        secured.token("reader")


def test_api3_responses_omit_secrets_and_unreadable_quads(broker):
    """Broken object property level authorization."""
    secret = broker.secret("all")
    listed = broker.http.get("/oauth/clients", headers=broker.headers("admin"))
    assert listed.status_code == 200
    assert secret not in listed.text
    assert "argon2" not in listed.text
    assert "all" in json.dumps(listed.json())
    text = "INSERT DATA { GRAPH <g> { <a> <api3> 1 } GRAPH <hidden> { <a> <api3> 2 } }"
    body = broker.update(text, broker.headers("some"), quads="").json()
    assert len(body["quads"]["added"]) == 1


@pytest.mark.slow
def test_api4_request_rate_and_size_are_limited(tmp_path):
    """Unrestricted resource consumption."""
    settings = ("limits.client_requests_per_s=0.01", "limits.client_burst=5", "limits.query_chars=1000")
    with SecuredBroker(tmp_path, *settings) as secured:
        headers = secured.headers("reader")
        statuses = [
            secured.http.get("/query", params={"query": "ASK {}"}, headers=headers).status_code for _ in range(12)
        ]
        assert statuses[:5] == [200] * 5
        assert 429 in statuses
        admin = secured.headers("admin")
        long = {"query": f"ASK {{}} # {'x' * 2000}"}
        assert secured.http.get("/query", params=long, headers=admin).status_code == 413


@pytest.mark.parametrize(
    ("method", "path"),
    [
        ("GET", "/oauth/clients"),
        ("POST", "/oauth/invitations"),
        ("DELETE", "/oauth/clients/reader"),
        ("POST", "/oauth/jwks/rotate"),
        ("GET", "/subscriptions"),
        ("GET", "/metrics"),
        ("GET", "/openapi.json"),
        ("GET", "/journal"),
        ("GET", "/secure/subscriptions"),
        ("GET", "/secure/journal/snapshot"),
    ],
)
def test_api5_admin_routes_require_the_admin_scope(broker, method, path):
    """Broken function level authorization."""
    response = broker.http.request(method, path, headers=broker.headers("all"))
    assert status_and_error(response) == (403, "insufficient_scope")


@pytest.mark.slow
def test_api6_registration_attempts_are_rate_limited(tmp_path):
    """Unrestricted access to sensitive business flows."""
    with SecuredBroker(tmp_path, "security.attempts_per_minute=5") as secured:
        statuses = [
            secured.http.post(
                "/oauth/register",
                json={"register": {"client_identity": f"x{number}", "grant_types": ["client_credentials"]}},
            ).status_code
            for number in range(7)
        ]
        assert statuses == [401] * 5 + [429] * 2


def test_api7_urls_in_requests_are_not_fetched(broker):
    """Server-side request forgery through SERVICE, LOAD, FROM or a JSON-LD context."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        url = f"http://127.0.0.1:{server.getsockname()[1]}/x"
        headers = broker.headers("all")
        for text in (
            f"SELECT * {{ SERVICE <{url}> {{ ?s ?p ?o }} }}",
            f"SELECT * {{ SERVICE SILENT <{url}> {{ ?s ?p ?o }} }}",
            f"SELECT * FROM <{url}> {{ ?s ?p ?o }}",
            f"SELECT * {{ VALUES ?g {{ <{url}> }} SERVICE ?g {{ ?s ?p ?o }} }}",
        ):
            assert broker.http.post("/query", data={"query": text}, headers=headers).status_code in {200, 400}
        for text in (
            f"LOAD <{url}>",
            f"LOAD SILENT <{url}>",
            f"INSERT {{ ?s ?p ?o }} WHERE {{ SERVICE <{url}> {{ ?s ?p ?o }} }}",
        ):
            assert broker.update(text, headers).status_code in {200, 400}
        document = {"@context": url, "@id": "urn:a", "urn:b": 1}
        broker.http.post(
            "/rdf-graph-store?default",
            content=json.dumps(document),
            headers=headers | {"Content-Type": "application/ld+json"},
        )
        server.setblocking(False)
        with pytest.raises(BlockingIOError):  # no connection is waiting
            server.accept()


def test_api8_tls_below_1_2_is_refused(broker):
    """Security misconfiguration."""
    url = urlsplit(broker.running.https)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with pytest.warns(DeprecationWarning, match="TLSv1_1"):
        context.minimum_version = context.maximum_version = ssl.TLSVersion.TLSv1_1
    context.set_ciphers("ALL:@SECLEVEL=0")
    with (
        socket.create_connection((url.hostname, url.port), 30) as plain,
        pytest.raises((ssl.SSLError, ConnectionError)),
    ):
        context.wrap_socket(plain)


def test_api8_responses_hide_internals_and_have_security_headers(broker):
    headers = broker.headers("all")
    responses = [
        broker.http.get("/query", params={"query": "SELECT"}, headers=headers),
        broker.http.get("/query", params={"update": "CLEAR ALL"}, headers=headers),
        broker.http.request("TRACE", "/query", headers=headers),
        broker.http.get("/nowhere", headers=broker.headers("admin")),
        broker.http.get("/"),
        broker.http.get("/query", params={"query": "ASK {}"}, headers=headers),
    ]
    for response in responses:
        assert not re.search(r"Traceback|\.py\b|site-packages|/home|/root", response.text)
        assert not re.search(r"uvicorn|python|\d\.\d", response.headers.get("server", ""), re.IGNORECASE)
        assert response.headers["x-content-type-options"] == "nosniff"
    assert [response.status_code for response in responses] == [400, 400, 405, 404, 200, 200]
    assert responses[4].headers["x-frame-options"] == "DENY"
    assert "default-src 'none'" in responses[4].headers["content-security-policy"]


def test_api8_cors_does_not_allow_credentials(broker):
    response = broker.http.get(
        "/query",
        params={"query": "ASK {}"},
        headers=broker.headers("all") | {"Origin": "https://elsewhere.example"},
    )
    assert response.headers["access-control-allow-origin"] == "*"
    assert "access-control-allow-credentials" not in response.headers


def test_api9_every_documented_private_route_requires_a_token(broker):
    """Improper inventory management."""
    paths = broker.http.get("/openapi.json", headers=broker.headers("admin")).json()["paths"]
    assert {"/query", "/update", "/subscribe", "/rdf-graph-store", "/subscriptions"} <= set(paths)
    for path, operations in paths.items():
        if path in PUBLIC_PATHS or path.startswith("/.well-known/"):
            continue
        for method in operations.keys() & {"get", "put", "post", "delete", "patch", "head"}:
            for prefix in ("", "/secure"):
                response = broker.http.request(method, prefix + PARAMETERS.sub("x", path))
                assert response.status_code == 401, (method, prefix, path)


def test_api10_host_headers_do_not_affect_oauth_metadata(broker):
    """Unsafe consumption of APIs.

    tests/broker/security/test_provider_keys.py covers the documents of an identity provider.
    """
    metadata = broker.http.get(
        "/.well-known/oauth-authorization-server",
        headers={
            "Host": "evil.example",
            "X-Forwarded-Host": "evil.example",
            "Forwarded": "host=evil.example",
        },
    )
    assert metadata.status_code == 200
    assert "evil" not in metadata.text
