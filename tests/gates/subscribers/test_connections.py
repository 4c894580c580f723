"""Listing and disconnecting subscribers through /connections."""

from __future__ import annotations

import httpx
import pytest
from support.waiting import wait_until
from websockets.exceptions import ConnectionClosedError
from websockets.sync.client import connect

pytestmark = pytest.mark.slow

SUBSCRIBE = '{"subscribe": {"sparql": "SELECT * { ?s <urn:connections> ?o }"}}'


def list_connections(broker):
    """Return the open connections by their kind."""
    response = httpx.get(f"{broker.http}/connections")
    return {connection["kind"]: connection for connection in response.json()["connections"]}


def test_websocket_and_sse_connections_are_listed_and_can_be_disconnected(fresh_broker):
    events = {"Accept": "text/event-stream"}
    query = {"query": "SELECT * { ?s <urn:connections> ?o }"}
    with (
        connect(fresh_broker.ws) as socket,
        httpx.stream("GET", f"{fresh_broker.http}/subscribe", params=query, headers=events) as stream,
    ):
        socket.send(SUBSCRIBE)
        socket.recv()
        lines = stream.iter_lines()
        next(lines)
        connections = list_connections(fresh_broker)
        assert {kind: connection["subscriptions"] for kind, connection in connections.items()} == {
            "websocket": 1,
            "events": 1,
        }
        assert {connection["address"] for connection in connections.values()} == {"127.0.0.1"}
        for connection in connections.values():
            response = httpx.delete(f"{fresh_broker.http}/connections/{connection['id']}")
            assert response.status_code == 204
        with pytest.raises(ConnectionClosedError) as closed:
            socket.recv(timeout=30)
        assert closed.value.rcvd.code == 4009
        with pytest.raises(httpx.TransportError):
            list(lines)
    wait_until(lambda: not list_connections(fresh_broker))
    second_response = httpx.delete(f"{fresh_broker.http}/connections/{connections['events']['id']}")
    assert (second_response.status_code, "no such connection" in second_response.text) == (404, True)
