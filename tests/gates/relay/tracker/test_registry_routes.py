"""Tests of `GET /streams/{stream}`, which returns a stream's registry entry."""

from __future__ import annotations

import httpx
import pytest

from triplewire.broker.config import Config
from triplewire.broker.errors import Unauthorized
from triplewire.broker.rights import Access, Rights, Scope
from triplewire.broker.security.authority import AllowAllAuthority
from triplewire.gates.quotas import Quotas
from triplewire.gates.relay.protocol.tickets import TrackerSigningKey
from triplewire.gates.relay.tracker.access import TrackerAccessControl
from triplewire.gates.relay.tracker.app import TrackerApp
from triplewire.gates.relay.tracker.registry_entries import RegisteredStream
from triplewire.gates.relay.tracker.state import TrackerState

TRACKER_URLS = ("http://one.example", "http://two.example")


class FakeRegistry:
    """A registry with the single stream `traffic`."""

    is_loaded = True

    def get_entry(self, stream):
        return RegisteredStream("traffic", "Traffic", None, TRACKER_URLS, 6) if stream == "traffic" else None

    def get_tracker_urls(self, stream):
        return TRACKER_URLS if stream == "traffic" else ()

    def get_neighbors_per_node(self, stream):
        return 6 if stream == "traffic" else 0


class SingleTokenAuthority:
    """An authority that accepts only the token `follower`."""

    def get_cached_token_access(self, _):
        return None

    async def verify_token(self, token):
        if token != "follower":
            raise Unauthorized("no", www_authenticate_challenge="Bearer")
        return Access("a", frozenset({Scope.SUBSCRIBE}), Rights(consumable_streams=frozenset({"traffic"})))


@pytest.fixture
def client():
    """Provide a factory for HTTP clients of a tracker with the given authority."""

    def make_client(authority):
        config, key, access = (
            Config(),
            TrackerSigningKey.load_or_create(None),
            TrackerAccessControl(authority, FakeRegistry()),
        )
        tracker = TrackerApp(
            config,
            TrackerState(config.tracker, key, now=0.0, policy=access),
            signing_key=key,
            access_control=access,
            registry=FakeRegistry(),
            quotas=Quotas(config.limits),
        )
        return httpx.AsyncClient(transport=httpx.ASGITransport(tracker.app), base_url="http://tracker")

    return make_client


async def test_stream_route_returns_the_registry_entry(client):
    async with client(AllowAllAuthority()) as http:
        assert (await http.get("/streams/traffic")).json() == {
            "stream": "traffic",
            "registered": True,
            "title": "Traffic",
            "trackers": [*TRACKER_URLS],
            "degree": 6,
        }
        other = (await http.get("/streams/other")).json()
        assert (other["stream"], other["registered"], other["trackers"]) == ("other", False, [])
        assert (await http.get("/streams/a%20b")).status_code == 400
        assert (await http.head("/streams/traffic")).status_code == 200


async def test_stream_route_gives_503_until_the_registry_is_read(client, monkeypatch):
    monkeypatch.setattr(FakeRegistry, "is_loaded", False)
    async with client(AllowAllAuthority()) as http:
        answer = await http.get("/streams/traffic")
        assert (answer.status_code, answer.json()["error"]) == (503, "overloaded")
        assert answer.headers["retry-after"]


async def test_stream_route_needs_a_token_with_rights_to_the_stream(client):
    async with client(SingleTokenAuthority()) as http:
        answer = await http.get("/streams/traffic")
        assert (answer.status_code, answer.headers["www-authenticate"]) == (401, "Bearer")
        assert set(answer.json()) == {"error", "status_code", "error_description"}
        headers = {"Authorization": "Bearer follower"}
        assert (await http.get("/streams/traffic", headers=headers)).status_code == 200
        assert (await http.get("/streams/secret", headers=headers)).status_code == 403
