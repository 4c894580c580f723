"""Requests as a login proxy forwards them: with the browser's cookie and origin, and the proxy's bearer token."""

from __future__ import annotations

from unittest.mock import ANY

import httpx
import pytest
from support.identity_provider import RunningProvider
from support.secured import PERMISSIONS, SecuredBroker
from support.subscriber import Subscriber, values
from websockets.exceptions import ConnectionClosed

pytestmark = pytest.mark.slow
QUERY = "SELECT ?o { <urn:a> <urn:p> ?o }"
LISTED_ORIGIN = "https://listed.example"
FOREIGN_ORIGINS = ["https://other.example", "http://127.0.0.1:1", "null"]
GROUPS = """
[groups.editors]
scopes = ["query", "subscribe", "update"]
read = ["*"]
write = ["default", "urn:g"]
follow = []
"""


@pytest.fixture(scope="module")
def provider():
    running = RunningProvider.start()
    running.control(claims={"groups": ["editors"]})
    yield running
    running.stop()


@pytest.fixture(scope="module")
def secured(tmp_path_factory, provider):
    settings = f"security.provider={provider.issuer}", f"http.allowed_origins=*,local,{LISTED_ORIGIN}"
    with SecuredBroker(tmp_path_factory.mktemp("secured"), *settings, permissions=PERMISSIONS + GROUPS) as broker:
        yield broker


@pytest.fixture
def proxied(provider):
    """Return the headers of a request that has passed the proxy."""
    return {"Authorization": f"Bearer {provider.token()}", "Cookie": "proxy=1"}


def connect(secured, headers, origin=None):
    url = f"{secured.running.http.replace('http', 'ws', 1)}/subscribe"
    return Subscriber(url, additional_headers=headers, origin=origin)


def read_close_code(subscriber):
    """Skip the errors that announce a token's end, and return the code with which the broker closes."""
    try:
        while True:
            assert subscriber.hear()["error"] == "invalid_grant"
    except ConnectionClosed as closed:
        return closed.rcvd.code


def test_whoami_describes_the_client_and_who_authenticated_it(secured, proxied):
    response = secured.http.get("/whoami", headers=proxied)
    assert response.json() == {
        "name": "app",
        "authenticated_by": "provider",
        "caller": ANY,
        "groups": ["editors"],
        "scopes": ["query", "subscribe", "update"],
        "readable_graphs": ANY,
        "writable_graphs": ["", "urn:g"],
        "runnable_updates": [],
        "streams": [],
    }
    assert response.headers["Cache-Control"] == "no-store"
    local = secured.http.get("/whoami", headers=secured.headers("all")).json()
    assert (local["name"], local["authenticated_by"], local["writable_graphs"]) == ("all", "broker", None)
    assert secured.http.get("/whoami").status_code == 401
    assert [secured.http.get("/prefixes", headers=headers).status_code for headers in ({}, proxied)] == [401, 200]
    assert secured.http.post("/whoami", headers=proxied).status_code == 405


def test_token_with_200_long_groups_passes_every_port(secured, provider):
    groups = [f"{number:0100}" for number in range(199)] + ["editors"]
    provider.control(claims={"groups": groups})
    bearer = f"Bearer {provider.token()}"
    provider.control(claims={"groups": ["editors"]})
    headers = {"Authorization": bearer, "Cookie": "proxy=" + "x" * 30_000}

    assert secured.http.get("/whoami", headers=headers).json()["groups"] == groups
    assert secured.update("INSERT DATA {}", headers).status_code == 200
    assert httpx.get(f"{secured.running.streams}/streams", headers=headers).status_code == 200
    with connect(secured, headers) as subscriber:
        subscriber.subscribe(QUERY)
    with Subscriber(secured.running.ws, additional_headers=headers) as subscriber:
        subscriber.subscribe(QUERY)
    with secured.subscriber() as subscriber:
        subscriber.subscribe(QUERY, authorization=bearer)


@pytest.mark.parametrize("origin", FOREIGN_ORIGINS)
def test_foreign_page_cannot_use_the_proxys_token(secured, proxied, origin):
    headers = proxied | {"Origin": origin}
    for path, form in (("update", {"update": "INSERT DATA { <urn:forged> <urn:p> 1 }"}), ("query", {"query": QUERY})):
        response = httpx.post(f"{secured.running.http}/{path}", data=form, headers=headers)
        assert (response.status_code, response.json()["error"]) == (403, "origin_not_allowed")
    assert secured.update("INSERT DATA {}", headers).status_code == 403  # a head for the fast path
    with connect(secured, proxied, origin) as subscriber:
        assert subscriber.exchange({"subscribe": {"sparql": QUERY}})["error"] == "origin_not_allowed"
        subscriber.subscribe(QUERY, authorization=f"Bearer {secured.token()}")  # its own token still works
    del headers["Cookie"]
    assert secured.update("INSERT DATA {}", headers).status_code == 200


def test_own_and_listed_pages_and_programs_can_use_the_proxys_token(secured, proxied):
    for origin in (secured.running.http, LISTED_ORIGIN, None):
        headers = proxied | ({"Origin": origin} if origin else {})
        assert httpx.post(f"{secured.running.http}/query", data={"query": QUERY}, headers=headers).status_code == 200
        with connect(secured, proxied, origin) as subscriber:
            subscriber.subscribe(QUERY)


@pytest.mark.parametrize(("destination", "status"), [("script", 403), ("iframe", 403), ("document", 200)])
def test_foreign_page_can_only_link_to_the_web_interface(secured, proxied, destination, status):
    headers = proxied | {"Sec-Fetch-Site": "same-site", "Sec-Fetch-Dest": destination}
    assert secured.http.get("/", headers=headers).status_code == status
    assert secured.http.get("/query", params={"query": QUERY}, headers=headers).status_code == 403


def test_token_of_a_message_takes_precedence_even_if_it_is_invalid(secured, proxied):
    with connect(secured, proxied) as subscriber:
        assert subscriber.exchange({"subscribe": {"sparql": QUERY, "authorization": "Bearer x"}})["status_code"] == 401


@pytest.mark.parametrize("header", ["Bearer x", "Bearer two words", "Basic YTpi"])
def test_handshake_without_a_valid_token_authorizes_nothing(secured, header):
    with connect(secured, {"Authorization": header}) as subscriber:
        assert subscriber.exchange({"subscribe": {"sparql": QUERY}})["status_code"] == 401


def test_revocation_closes_only_a_connection_that_has_used_the_token(secured):
    token = secured.token()
    headers = {"Authorization": f"Bearer {token}"}
    with connect(secured, headers) as user, connect(secured, headers) as other:
        user.subscribe(QUERY)
        other.subscribe(QUERY, authorization=f"Bearer {secured.token()}")
        secured.http.post("/oauth/revoke", data={"token": token}, auth=("all", secured.secret("all")))
        assert read_close_code(user) == 4010
        other.subscribe(QUERY, authorization=f"Bearer {secured.token()}")


def test_subscription_resumes_after_the_token_has_expired(tmp_path):
    with SecuredBroker(tmp_path, "security.token_s=4") as secured:
        secured.update("INSERT DATA { <urn:a> <urn:p> 'before' }").raise_for_status()
        with connect(secured, secured.headers()) as subscriber:
            first = subscriber.subscribe(QUERY, resume={})
            assert read_close_code(subscriber) == 4010
        secured.update("INSERT DATA { <urn:a> <urn:p> 'missed' }").raise_for_status()
        with connect(secured, secured.headers()) as subscriber:
            resumed = subscriber.subscribe(QUERY, resume={"spuid": first["spuid"], "sequence": first["sequence"]})
            assert values(resumed["addedResults"]) == [{"o": "missed"}]
