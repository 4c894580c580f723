"""Who is connected: told over HTTP, for both kinds of connections, and ended there."""

from __future__ import annotations

import httpx
import pytest
from support.faults import until
from websockets.exceptions import ConnectionClosedError
from websockets.sync.client import connect

SUBSCRIBE = '{"subscribe": {"sparql": "SELECT * { ?s <urn:connections> ?o }"}}'


def told(broker):
    """The connections, by kind."""
    answer = httpx.get(f"{broker.http}/connections", timeout=30)
    return {one["kind"]: one for one in answer.json()["connections"]}


def test_both_kinds_are_told_and_ended(fresh_broker):
    """With their subscriptions; an end is told to a WebSocket by a code of its own, and it may come back."""
    events = {"Accept": "text/event-stream"}
    query = {"query": "SELECT * { ?s <urn:connections> ?o }"}
    with (
        connect(fresh_broker.ws) as socket,
        httpx.stream(
            "GET", f"{fresh_broker.http}/subscribe", params=query, headers=events, timeout=30
        ) as stream,
    ):
        socket.send(SUBSCRIBE)
        socket.recv()
        lines = stream.iter_lines()
        next(lines)
        found = told(fresh_broker)
        assert {kind: one["subscriptions"] for kind, one in found.items()} == {"websocket": 1, "events": 1}
        assert {one["address"] for one in found.values()} == {"127.0.0.1"}
        for one in found.values():
            ended = httpx.delete(f"{fresh_broker.http}/connections/{one['id']}", timeout=30)
            assert ended.status_code == 204
        with pytest.raises(ConnectionClosedError) as closed:
            socket.recv(timeout=30)
        assert closed.value.rcvd.code == 4009
        with pytest.raises(httpx.TransportError):
            list(lines)
    until(lambda: not told(fresh_broker))
    gone = httpx.delete(f"{fresh_broker.http}/connections/{found['events']['id']}", timeout=30)
    assert (gone.status_code, "no such connection" in gone.text) == (404, True)
