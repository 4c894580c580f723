"""The pytest fixture `triplewire`: an in-process broker for the tests of an application.

    def test_rooms(triplewire):
        with triplewire.connect("building.jsap") as app:

Each test gets an empty broker, which starts in a few hundredths of a second and listens on free local ports.
The module is a pytest plugin, so the fixture needs no import.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from typing import Unpack

import pytest

from triplewire.clients.connections.asynchronous import ConnectionOptions
from triplewire.clients.connections.blocking import connect
from triplewire.clients.protocol.addresses import subscribe_url
from triplewire.clients.protocol.loop_thread import EventLoopThread
from triplewire.jsap.profile import Profile

# Shared by all embedded brokers, and separate from the clients' loop.
_BROKER_EVENT_LOOP_THREAD = EventLoopThread()


class EmbeddedBroker:
    """A broker that runs in this process.

    Attributes:
        url: The base URL of the broker's HTTP port.
        subscribe_url: The broker's WebSocket URL.
    """

    def __init__(self, url: str) -> None:
        self.url = url
        self.subscribe_url = subscribe_url(url)

    def profile(self, path: str | Path) -> Profile:
        """Load an application profile, with this broker in place of the one that the file names."""
        from triplewire.jsap.profile import Profile  # noqa: PLC0415 - pytest imports this file for every project

        port = int(self.url.rpartition(":")[2])
        local_endpoints = {
            "host": "127.0.0.1",
            "sparql11protocol": {
                "protocol": "http",
                "host": "127.0.0.1",
                "port": port,
                "query": {"path": "/query"},
                "update": {"path": "/update"},
            },
            "sparql11seprotocol": {
                "protocol": "ws",
                "host": "127.0.0.1",
                "availableProtocols": {"ws": {"port": port, "path": "/subscribe"}},
            },
        }
        original = Profile.load(path)
        # An operation can have its own endpoint, which a test must not reach either.
        entries = {
            "queries": dict.fromkeys(original.queries, local_endpoints),
            "updates": dict.fromkeys(original.updates, local_endpoints),
        }
        return Profile.load(path, overrides={**local_endpoints, **entries, "oauth.enable": False})

    def connect(self, profile: str | Path | None = None, **options: Unpack[ConnectionOptions]) -> connect:
        """Return a `connect` context manager for this broker, with the queries and updates of the JSAP file `profile`.

        Without a profile, operations are given as SPARQL text.
        """
        return connect(self.url if profile is None else self.profile(profile), **options)


@contextmanager
def embedded_broker(**settings: object) -> Iterator[EmbeddedBroker]:
    """Run an empty broker for the duration of a `with` block.

    Args:
        **settings: Settings of the broker, with `__` in place of the dot, such as `limits__update_s=1`.
    """
    running = _run_broker(settings)
    broker = _BROKER_EVENT_LOOP_THREAD.run(running.__aenter__())
    try:
        yield broker
    finally:
        _BROKER_EVENT_LOOP_THREAD.run(running.__aexit__(None, None, None))


@asynccontextmanager
async def _run_broker(settings: dict[str, object]) -> AsyncIterator[EmbeddedBroker]:
    from triplewire.broker import config  # noqa: PLC0415 - importing the engine takes two seconds
    from triplewire.broker.server import app  # noqa: PLC0415 - importing the engine takes two seconds

    user_overrides = [f"{name.replace('__', '.')}={value}" for name, value in settings.items()]
    test_defaults = (
        "http.port=0",
        "websocket.port=0",
        "stream.port=0",
        "store.data=",
        "scheduler.reader_isolation=thread",
    )
    async with app.serve_broker(
        config.load(path=None, overrides=[*test_defaults, *user_overrides])
    ) as broker:
        yield EmbeddedBroker(f"http://{broker.addresses.http}")


@pytest.fixture(name="triplewire")
def _embedded_broker_fixture() -> Iterator[EmbeddedBroker]:
    """Provide an empty broker for one test."""
    with embedded_broker() as broker:
        yield broker
