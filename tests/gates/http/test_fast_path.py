"""The fast path gives the same responses as the general path, for random sequences of requests."""

from __future__ import annotations

import asyncio
import json
from contextlib import asynccontextmanager
from functools import partial
from random import Random
from urllib.parse import quote

import pytest
import uvicorn
from support.loop_control import run_ready_tasks
from uvicorn.server import ServerState

from triplewire.broker.config import Config, SchedulerConfig
from triplewire.broker.server.access.access_control import AccessControl
from triplewire.broker.server.routes import create_router
from triplewire.broker.server.stores import open_store
from triplewire.broker.server.wiring import Broker
from triplewire.gates.http.body_budget import RequestBodyMemoryBudget
from triplewire.gates.http.connection import ConnectionLimits, HttpConnection
from triplewire.gates.http.fast_path import FastPathConnection, HttpFastPathState

pytestmark = pytest.mark.slow

# `#` stands for a random digit, so that requests with equal heads have different bodies.
QUERIES = [
    "SELECT ?o { <urn:s#> <urn:p> ?o }",
    "SELECT (COUNT(*) AS ?n) { ?s ?p # }",
    "SELECT ?o { <urn:s#> }",
]
UPDATES = [
    "INSERT DATA { <urn:s#> <urn:p> # }",
    "DELETE DATA { <urn:s#> <urn:p> # }",
    "DELETE { <urn:s1> <urn:p> ?o } INSERT { <urn:s1> <urn:p> # } WHERE { <urn:s1> <urn:p> ?o }",
    "INSERT { <urn:s#> <urn:p> # } WHERE { OPTIONAL { <urn:a> <urn:b>+ ?x } }",
    "INSERT DATA { <urn:s#> }",
]
RARE_HEADERS = ["Origin: http://page.localhost", "Accept: image/png", "Authorization: Bearer", "Priority: u=6"]
KEY_HEADERS = [
    "idempotency-key: key-#",
    'idempotency-key: "key-#"',
    "idempotency-key: name:#",
    "idempotency-key: key #",
    "idempotency-key: ",
    "idempotency-key: key-#\r\nidempotency-key: key-#",
]


def generate_request(rng: Random) -> bytes:
    """Return a valid or invalid query or update, in one of the encodings of the SPARQL protocol."""
    operation, templates = rng.choice([("query", QUERIES), ("update", UPDATES)])
    sparql = "".join(str(rng.randrange(3)) if char == "#" else char for char in rng.choice(templates))
    form = f"{operation}={quote(sparql)}"
    method, query_string, media_type, body = rng.choices(
        [
            ("POST", "", f"application/sparql-{operation}", sparql),
            ("POST", "?quads=count", f"application/sparql-{operation}", sparql),
            ("POST", "", "application/x-www-form-urlencoded", form),
            ("POST", "", "text/plain", sparql),
            ("GET", f"?{form}", "text/plain", ""),
        ],
        weights=[12, 1, 2, 1, 1],
    )[0]
    path = "/sparql" if rng.random() < 0.1 else f"/{operation}"
    lines = [f"{method} {path}{query_string} HTTP/1.1", "Host: x", f"Content-Type: {media_type}"]
    lines += [header for header in RARE_HEADERS if rng.random() < 0.05]
    if rng.random() < 0.5:
        lines.append(rng.choices(KEY_HEADERS, weights=[20, 2, 1, 1, 1, 1])[0].replace("#", str(rng.randrange(10, 99))))
    return "\r\n".join([*lines, f"Content-Length: {len(body)}", "", body]).encode()


def split_into_writes(rng: Random, request: bytes) -> list[bytes]:
    """Return the request whole, split after its head, or split at a random offset."""
    after_head = request.index(b"\r\n\r\n") + 4
    offset = rng.choice([0, 0, 0, after_head, rng.randrange(len(request))])
    return [part for part in (request[:offset], request[offset:]) if part]


async def read_response(reader: asyncio.StreamReader):
    """Read a JSON response, and return its status line, its headers and its body with sorted rows."""
    status, *lines = (await reader.readuntil(b"\r\n\r\n")).decode().strip().split("\r\n")
    headers = dict(line.split(": ", 1) for line in lines)
    body = json.loads(await reader.readexactly(int(headers.pop("content-length"))))
    body.get("results", {}).get("bindings", []).sort(key=lambda row: json.dumps(row, sort_keys=True))
    return status, headers, body


@asynccontextmanager
async def serve_empty_broker(*, has_fast_path: bool):
    """Yield two client connections to a new broker, and the list of the paths that its ASGI application served."""
    config = Config(scheduler=SchedulerConfig(reader_isolation="thread"))
    store = open_store(config)
    broker = Broker(config, store, AccessControl())
    router, asgi_paths = create_router(broker), []

    async def application(scope, receive, send):
        asgi_paths.append(scope["path"])
        await router(scope, receive, send)

    connection_class = partial(FastPathConnection, HttpFastPathState(router)) if has_fast_path else HttpConnection
    create_connection = partial(
        connection_class,
        ConnectionLimits(600, 10, RequestBodyMemoryBudget(2**20)),
        config=uvicorn.Config(application, log_config=None, access_log=False, timeout_keep_alive=600),
        server_state=ServerState(),
        app_state={},
    )
    async with await asyncio.get_running_loop().create_server(create_connection, "127.0.0.1", 0) as server:
        clients = [await asyncio.open_connection(*server.sockets[0].getsockname()) for _ in range(2)]
        try:
            yield clients, asgi_paths
        finally:
            for _, writer in clients:
                writer.close()
                await writer.wait_closed()
            await broker.close()
            store.close()


async def run_random_requests(seed: int, *, has_fast_path: bool):
    """Send the requests that `seed` determines. Return each with its response, and the number of ASGI calls."""
    rng, exchanges = Random(seed), []
    async with serve_empty_broker(has_fast_path=has_fast_path) as (clients, asgi_paths):
        for _ in range(150):
            reader, writer = rng.choice(clients)
            pipelined = [generate_request(rng) for _ in range(rng.choice([1, 1, 1, 3]))]
            for data in split_into_writes(rng, b"".join(pipelined)):
                writer.write(data)
                await run_ready_tasks()
            exchanges += [(request, await asyncio.wait_for(read_response(reader), 30)) for request in pipelined]
    return exchanges, len(asgi_paths)


@pytest.mark.parametrize("seed", range(3))
async def test_fast_path_responds_like_the_general_path(seed):
    expected, general_asgi_calls = await run_random_requests(seed, has_fast_path=False)
    actual, fast_asgi_calls = await run_random_requests(seed, has_fast_path=True)

    assert actual == expected
    assert general_asgi_calls == len(expected)
    assert 0 < fast_asgi_calls < 0.9 * len(expected)


async def test_updates_that_differ_in_their_keys_share_a_handler():
    body = "INSERT DATA { [] <urn:p> 1 }"
    replays = []
    async with serve_empty_broker(has_fast_path=True) as ([(reader, writer), _], asgi_paths):
        for number in (1, 2, 3, 2, 1, 4):
            head = f"POST /update HTTP/1.1\r\nHost: x\r\nIdempotency-Key: a:{number}\r\nContent-Length: {len(body)}"
            writer.write(f"{head}\r\nContent-Type: application/sparql-update\r\n\r\n{body}".encode())
            _, _, response = await asyncio.wait_for(read_response(reader), 30)
            replays.append("replayed" in response)
    assert replays == [False, False, False, True, True, False]
    assert len(asgi_paths) == 1
