"""Tests of a tracker process that accepts the tokens of a secured broker process."""

from __future__ import annotations

import re
import time
from contextlib import ExitStack

import httpx
import pytest
from support.authorities import SecurityHarness
from support.running_tracker import RunningTracker
from support.secured import SecuredBroker
from support.secured_overlay import GRAPH, ISSUER, PERMISSIONS, PREFIXES, SecuredOverlay
from support.waiting import wait_until

from triplewire.broker.rights import Scope

pytestmark = pytest.mark.slow

PROTECTED_ROUTES = (
    ("PUT", "/nodes/n"),
    ("DELETE", "/nodes/n"),
    ("GET", "/nodes/n/instructions?instance=i"),
    ("GET", "/nodes/n/origin?stream=news&chain=0123456789abcdef"),
    ("GET", "/consume/news/compressed"),
    ("HEAD", "/consume/news/compressed"),
    ("GET", "/streams"),
    ("GET", "/streams/news"),
    ("GET", "/topology"),
    ("GET", "/topology/news"),
    ("GET", "/latency?stream=news"),
    ("GET", "/metrics"),
)


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with ExitStack() as stack:
        yield SecuredOverlay(stack, tmp_path_factory.mktemp("closed") / "site")


def assert_refused(response, status, code):
    """Check for an error in SEPA's format, with the challenge header of RFC 6750 where it applies."""
    assert response.status_code == status, response.text
    assert set(response.json()) == {"error", "status_code", "error_description"}
    assert (response.json()["error"], response.json()["status_code"]) == (code, status)
    if code != "forbidden":
        assert response.headers["www-authenticate"].startswith("Bearer")


@pytest.mark.parametrize(("method", "path"), PROTECTED_ROUTES)
def test_protected_route_gives_401_without_a_valid_token(site, method, path):
    answer = site.ask(method, path)

    if method == "HEAD":
        assert (answer.status_code, "www-authenticate" in answer.headers) == (401, True)
    else:
        assert_refused(answer, 401, "invalid_request")
    if method != "HEAD":
        assert_refused(site.ask(method, path, headers={"Authorization": "Bearer x.y.z"}), 401, "invalid_request")


@pytest.mark.parametrize("path", ["/", "/health", "/keys"])
def test_tracker_web_page_health_and_public_keys_are_served_without_a_token(site, path):
    answer = site.ask("GET", path)

    assert answer.status_code == 200
    if path == "/health":
        assert answer.json() == {"status": "ok"}
        document = site.ask("GET", path, "admin").json()
        assert document["registry"]["streams"] == 3
        assert document["registry"]["problems"] == []


def test_missing_scope_gives_403(site):
    assert_refused(site.put("n", "sensor", "news"), 403, "insufficient_scope")
    assert_refused(site.ask("GET", "/topology/news", "sensor"), 403, "insufficient_scope")
    assert_refused(site.ask("GET", "/metrics", "relay"), 403, "insufficient_scope")
    assert site.ask("GET", "/metrics", "admin").status_code == 200


def test_node_is_refused_only_from_the_streams_that_its_client_may_not_join(site):
    streams = site.put("eu-1", "relay", "news", "secrets", "traffic").raise_for_status().json()["streams"]

    assert {name: bool(one["refused"]) for name, one in streams.items()} == {
        "news": False,
        "secrets": True,
        "traffic": False,
    }
    assert "may not follow" in streams["secrets"]["refused"]
    other = site.put("o-1", "other", "unregistered").raise_for_status().json()["streams"]
    assert "registry" in other["unregistered"]["refused"]


def test_another_client_cannot_act_for_a_live_node(site):
    site.put("mine", "relay", "news").raise_for_status()

    assert_refused(site.put("mine", "other", "traffic"), 403, "forbidden")
    assert_refused(site.ask("GET", "/nodes/mine/instructions?instance=i", "other"), 403, "forbidden")
    assert_refused(site.ask("DELETE", "/nodes/mine?instance=i", "other"), 403, "forbidden")
    assert site.ask("DELETE", "/nodes/mine?instance=i", "relay").status_code == 204
    site.put("mine", "other", "traffic").raise_for_status()
    assert site.ask("DELETE", "/nodes/mine?instance=i", "other").status_code == 204


def test_clients_see_only_their_streams_and_admins_see_all(site):
    site.put("eu-2", "relay", "news", "traffic").raise_for_status()
    for path in (
        "/topology/traffic",
        "/latency?stream=traffic",
        "/consume/traffic/stream",
        "/streams/traffic",
    ):
        assert_refused(site.ask("GET", path, "reader"), 403, "forbidden")
    assert [one["stream"] for one in site.ask("GET", "/streams", "reader").json()["streams"]] == ["news"]
    assert set(site.ask("GET", "/topology", "reader").json()["streams"]) == {"news"}
    assert set(site.ask("GET", "/topology", "admin").json()["streams"]) == {"news", "traffic"}
    moved = site.ask("GET", "/consume/news/compressed?last-seen=x", "reader")
    assert moved.status_code == 307
    assert re.fullmatch(r"http://eu-[12]\.example:8001/news/compressed\?last-seen=x", moved.headers["location"])


def test_stream_route_lists_the_registered_trackers_in_order(site):
    document = site.ask("GET", "/streams/news", "reader").json()

    assert document == {
        "stream": "news",
        "registered": True,
        "title": "News",
        "trackers": ["http://one", "http://two"],
        "degree": 0,
    }


def request_certificate(site, client, stream, node):
    """Return the certificate that a client's node gets for its chain in a stream."""
    instructions = site.put(node, client, stream, is_publisher=True).raise_for_status().json()["streams"][stream]
    assert instructions["refused"] == ""
    return instructions["certificate"]


def test_publisher_removed_from_the_registry_gets_no_more_certificates(site):
    assert request_certificate(site, "relay", "news", "p-1")
    assert request_certificate(site, "other", "news", "p-2") == ""
    assert request_certificate(site, "other", "traffic", "p-3")
    taken = f"{PREFIXES} DELETE DATA {{ GRAPH <{GRAPH}> {{ <urn:s:news> tw:mayPublish 'relay' }} }}"
    assert site.broker.update(taken, site.broker.headers("relay")).status_code == 403
    assert request_certificate(site, "relay", "news", "p-1")
    assert site.broker.update(taken, site.broker.headers("keeper")).status_code == 200
    try:
        wait_until(lambda: request_certificate(site, "relay", "news", "p-1") == "")
    finally:
        back = taken.replace("DELETE", "INSERT")
        assert site.broker.update(back, site.broker.headers("keeper")).status_code == 200
    wait_until(lambda: request_certificate(site, "relay", "news", "p-1"))


def test_token_signed_with_another_key_is_refused(site, tmp_path):
    token = SecurityHarness(tmp_path).tokens.issue("relay", frozenset(Scope), 60).token
    forged = site.ask("GET", "/streams", headers={"Authorization": f"Bearer {token}"})
    assert_refused(forged, 401, "invalid_grant")


def test_token_for_another_audience_is_refused(site):
    running = site.start_tracker("security.provider_audience=others")
    with httpx.Client(base_url=running.http) as http:
        answer = http.get("/streams", headers=site.broker.headers("relay"))
        assert_refused(answer, 401, "invalid_grant")
        assert "audience" in answer.json()["error_description"]


def test_tracker_with_only_an_issuer_refuses_expired_tokens_and_writes_no_files(tmp_path_factory):
    with ExitStack() as stack:
        directory = tmp_path_factory.mktemp("short")
        settings = (f"security.issuer={ISSUER}", "security.token_s=1")
        broker = stack.enter_context(SecuredBroker(directory, *settings, permissions=PERMISSIONS))
        given = (
            "security.enabled=true",
            f"security.issuer={ISSUER}",
            f"security.directory={directory / 'nothing-is-kept-here'}",
            f"security.provider_jwks={broker.running.https}/oauth/jwks",
            f"security.provider_ca={broker.authority.ca}",
            "security.provider_leeway_s=1",
        )
        running = RunningTracker.start(*(part for setting in given for part in ("--set", setting)))
        stack.callback(running.stop)
        http = stack.enter_context(httpx.Client(base_url=running.http, headers=broker.headers("other")))
        time.sleep(3.1)  # the lifetime and the leeway, in whole seconds
        answer = http.get("/streams")
        assert_refused(answer, 401, "invalid_grant")
        assert "expired" in answer.json()["error_description"]
        assert not (directory / "nothing-is-kept-here").exists()
