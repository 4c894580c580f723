"""SEPA's chat profile, which uses its graph both as the default graph and with GRAPH, works as it does on SEPA."""

from __future__ import annotations

import json
from queue import SimpleQueue
from urllib.parse import urlsplit

import pytest
import websockets
from support.requirements import JSAP_DATA

from triplewire.clients import Consumer, Producer
from triplewire.jsap import Profile

pytestmark = pytest.mark.needs_data("jsap")


@pytest.fixture
def chat(broker):
    """Load the chat profile with the address of the running broker."""
    http, ws = urlsplit(broker.http).port, urlsplit(broker.ws).port
    ports = {"sparql11protocol.port": http, "sparql11seprotocol.availableProtocols.ws.port": ws}
    return Profile.load(JSAP_DATA / "chat.jsap", overrides={"host": "127.0.0.1", **ports})


async def test_registering_a_chat_user_twice_notifies_subscribers_only_once(chat, broker):
    """The update finds the user with GRAPH, while SEPA's clients subscribe with a default graph only."""
    added_rows = SimpleQueue()
    query = chat.query("USERS")
    async with websockets.connect(broker.ws) as socket:
        message = {"sparql": query.sparql, "default-graph-uri": list(query.default_graphs), "alias": None}
        await socket.send(json.dumps({"subscribe": message}))
        assert json.loads(await socket.recv())["notification"]["sequence"] == 0
        with (
            Consumer(chat, "USERS", on_added=added_rows.put) as consumer,
            Producer(chat, "REGISTER_USER") as producer,
        ):
            consumer.subscribe()
            producer.update(userName="Ann")
            producer.update(userName="Ann")
            producer.update(userName="Bob")
            names = [[row["userName"].value for row in added_rows.get(timeout=30)] for _ in range(2)]
        assert names == [["Ann"], ["Bob"]]
        notified_rows = [
            json.loads(await socket.recv())["notification"]["addedResults"]["results"]["bindings"] for _ in range(2)
        ]
    assert [[row["userName"]["value"] for row in rows] for rows in notified_rows] == names
