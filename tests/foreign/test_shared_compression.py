"""Chromium, Node and the websockets library decode notifications whose compressed rows subscribers share.

The clients connect through a proxy that can add `server_no_context_takeover` to their offer, as a browser cannot.
"""

from __future__ import annotations

import json
import socket
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from urllib.parse import urlsplit

import pytest
from foreign.installs import environment, node_packages
from support.pages import chromium
from support.requirements import program
from support.sparql import Sparql
from support.subscriber import values
from websockets.sync.client import connect

pytestmark = pytest.mark.interop

SUBSCRIBE = json.dumps({"subscribe": {"sparql": "SELECT ?o { <urn:s> <urn:p> ?o }"}})
# Small and large notifications follow each other in every order.
ROW_COUNTS = (1, 1, 100, 1, 1, 100, 3000, 2, 100, 1)
COLLECT = """([url, request, count]) => new Promise((resolve, reject) => {
  const socket = new WebSocket(url);
  const messages = [];
  socket.onopen = () => socket.send(request);
  socket.onclose = (event) => reject(new Error(`closed with ${event.code}`));
  socket.onmessage = (event) => messages.push(event.data) === count && resolve(messages);
})"""


def collect_in_chromium(broker, *arguments):
    with chromium() as browser, browser.new_page() as page:
        page.goto(f"{broker.http}/health")  # The broker refuses the opaque origin of about:blank.
        return page.evaluate(COLLECT, list(arguments))


def collect_in_node(_broker, *arguments):
    """Use the package ws, because the WebSocket of Node 20 offers no compression."""
    source = f"""const WebSocket = require("ws");
        ({COLLECT})({json.dumps(arguments)}).then((all) => process.stdout.write(JSON.stringify(all), process.exit))"""
    variables = environment(NODE_PATH=str(node_packages("ws")))
    result = subprocess.run(
        [program("node"), "-e", source], env=variables, capture_output=True, timeout=90, check=False
    )
    assert result.stdout, result.stderr
    return json.loads(result.stdout)


def collect_in_python(_broker, url, request, count):
    with connect(url, proxy=None) as websocket:
        websocket.send(request)
        return [websocket.recv(60) for _ in range(count)]


@contextmanager
def offering_proxy(url, offer):
    """Forward one connection, with `offer` as its extension. Yield the proxy's URL and the broker's bytes so far."""
    address = urlsplit(url)
    received = bytearray()

    def forward(source, target, record):
        with suppress(OSError):
            while data := source.recv(1 << 16):
                record(data)
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)

    def serve():
        with listener.accept()[0] as client, socket.create_connection((address.hostname, address.port)) as broker:
            broker.sendall(client.recv(1 << 16).replace(b"permessage-deflate", offer))
            threading.Thread(target=forward, args=(client, broker, len), daemon=True).start()
            forward(broker, client, received.extend)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=serve, daemon=True).start()
        yield f"ws://127.0.0.1:{listener.getsockname()[1]}{address.path}", received


@pytest.mark.parametrize("offer", [b"permessage-deflate", b"permessage-deflate; server_no_context_takeover"])
@pytest.mark.parametrize("collect", [collect_in_chromium, collect_in_node, collect_in_python])
def test_client_decodes_shared_and_own_compression(broker, collect, offer):
    updates = [sorted(f"é {step} {row}" for row in range(count)) for step, count in enumerate(ROW_COUNTS)]
    with (
        Sparql(broker.http) as sparql,
        offering_proxy(broker.ws, offer) as (url, received),
        ThreadPoolExecutor() as pool,
    ):
        sparql.update("DROP ALL")
        sparql.wait_for_health(subscriptions=0)
        collecting = pool.submit(collect, broker, url, SUBSCRIBE, 1 + len(updates))
        sparql.wait_for_health(within_s=120, subscriptions=1)
        for texts in updates:
            sparql.update(f"INSERT DATA {{ <urn:s> <urn:p> {', '.join(map(repr, texts))} }}")
        messages = collecting.result(120)[1:]

    added = [values(json.loads(message)["notification"]["addedResults"]) for message in messages]
    assert [sorted(row["o"] for row in rows) for rows in added] == updates
    assert offer in received
    assert len(received) < sum(map(len, messages)) / 4
