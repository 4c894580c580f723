"""Tests for the routes that list, create and remove streams."""

from __future__ import annotations

import asyncio
import json

import httpx
import pytest
from fastapi import FastAPI

from triplewire.broker.config import StreamConfig
from triplewire.broker.errors import NotFound, RequestError
from triplewire.broker.rights import UNRESTRICTED_ACCESS, Access, Scope
from triplewire.gates.stream.administration import StreamAdministration


class FakeHub:
    """A hub that records the settings of its streams."""

    def __init__(self):
        self.streams = {}

    def add_stream(self, name, config):
        if name in self.streams:
            raise RequestError("there is one", code="stream_exists")
        self.streams[name] = config

    async def remove_stream(self, name):
        if self.streams.pop(name, None) is None:
            raise NotFound("there is none")


class EchoDirectory:
    """A directory that returns its arguments as JSON."""

    def render(self, base, accept, access):
        return json.dumps([base, accept, access.client_id]).encode(), "application/ld+json"


@pytest.fixture
def hub():
    return FakeHub()


def client_of(hub, access, body_timeout_s=60):
    """Return an HTTP client whose requests have the given access."""
    app = FastAPI()
    app.include_router(
        StreamAdministration(
            hub, EchoDirectory(), lambda host, scheme: f"{scheme}://{host}:1", body_timeout_s
        ).build_router()
    )

    async def routed(scope, receive, send):
        if access is not None:
            scope["triplewire.access"] = access
        await app(scope, receive, send)

    return httpx.AsyncClient(transport=httpx.ASGITransport(routed), base_url="http://here")


async def test_list_of_streams_is_served_with_security_headers(hub):
    async with client_of(hub, Access("x", frozenset({Scope.SUBSCRIBE}))) as client:
        response = await client.get("/streams", headers={"Accept": "a/b"})
        assert response.json() == ["http://here:1", "a/b", "x"]
        assert response.headers["content-type"] == "application/ld+json"
        assert response.headers["vary"] == "Accept"
        assert response.headers["x-frame-options"] == "DENY"
        assert (await client.head("/streams")).status_code == 200
        assert (await client.get("/secure/streams")).status_code == 200


@pytest.mark.parametrize(
    ("access", "status"), [(None, 401), (Access("x", frozenset({Scope.QUERY, Scope.PUBLISH})), 403)]
)
async def test_stream_routes_reject_clients_without_scope(hub, access, status):
    async with client_of(hub, access) as client:
        for response in (
            await client.get("/streams"),
            await client.post("/streams", json={"name": "a"}),
            await client.delete("/streams/a"),
        ):
            assert response.status_code == status
            assert response.json()["status_code"] == status
    assert hub.streams == {}


async def test_only_administrators_create_and_remove_streams(hub):
    async with client_of(hub, Access("x", frozenset(Scope) - {Scope.ADMIN})) as client:
        assert (await client.post("/streams", json={"name": "a"})).status_code == 403
        assert (await client.delete("/streams/a")).status_code == 403
        assert (await client.get("/streams")).status_code == 200


async def test_post_creates_a_stream_with_the_given_settings_and_delete_removes_it(hub):
    settings = {"kind": "filter", "of": ["events"], "only": ["source=a"], "window_s": 1}
    async with client_of(hub, UNRESTRICTED_ACCESS) as client:
        response = await client.post("/streams", json={"name": "a"} | settings)
        assert (response.status_code, response.json()["kept"]) == (
            201,
            "in memory only: it is not there after a restart",
        )
        assert response.json()["only"] == ["source=a"]
        expected = StreamConfig(kind="filter", of=("events",), only=("source=a",), window_s=1.0)
        assert hub.streams == {"a": expected}
        again = await client.post("/streams", json={"name": "a"})
        assert (again.status_code, again.json()["error"]) == (400, "stream_exists")
        assert (await client.delete("/streams/a")).status_code == 204
        assert (await client.delete("/streams/a")).status_code == 404


@pytest.mark.parametrize(
    ("body", "status"),
    [
        (b"", 400),
        (b"[1, 2]", 400),
        (b'{"kind": "publish"}', 400),
        (b'{"name": 1}', 400),
        (b'{"name": "a", "colour": "red"}', 400),
        (b'{"name": "a", "window_s": "long"}', 400),
        (b'{"name": "a", "of": 1}', 400),
        (b"[" * 5000, 400),
        (b'"' + b"x" * 70_000 + b'"', 413),
    ],
)
async def test_invalid_stream_definition_is_rejected(hub, body, status):
    async with client_of(hub, UNRESTRICTED_ACCESS) as client:
        response = await client.post("/streams", content=body)
    assert response.status_code == status
    assert response.json()["error_description"]
    assert hub.streams == {}


async def test_stream_definition_that_never_ends_times_out_and_creates_nothing(hub):
    async def stalled_body():
        yield b'{"name": "a"}'
        await asyncio.Event().wait()

    async with asyncio.timeout(30), client_of(hub, UNRESTRICTED_ACCESS, body_timeout_s=0.01) as client:
        response = await client.post("/streams", content=stalled_body())
    assert (response.status_code, response.json()["error"]) == (504, "request_timeout")
    assert hub.streams == {}
