"""A broker for the tests of an application, within their process: the pytest fixture `triplewire`.

    def test_it_is_told(triplewire):
        with triplewire.connect("building.jsap") as app:

It is empty at the beginning of each test, starts in some hundredths of a second, and listens on free ports of this machine.
pytest finds the fixture by itself, as it does with every plugin that is installed.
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
from triplewire.clients.protocol.loop_thread import LoopThread
from triplewire.jsap.profile import Profile

_LOOP = LoopThread()  # of all these brokers, and not that of the clients


class EmbeddedBroker:
    """A broker in this process; `url` is its HTTP port, and `subscribe_url` where its WebSocket is."""

    def __init__(self, url: str) -> None:
        self.url = url
        self.subscribe_url = subscribe_url(url)

    def profile(self, path: str | Path) -> Profile:
        """The application profile of a file, with this broker instead of its own."""
        from triplewire.jsap.profile import Profile  # noqa: PLC0415 - pytest imports this file for every project

        port = int(self.url.rpartition(":")[2])
        here = {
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
        found = Profile.load(path)
        # Some go elsewhere than the rest: a test must not
        entries = {
            "queries": dict.fromkeys(found.queries, here),
            "updates": dict.fromkeys(found.updates, here),
        }
        return Profile.load(path, overrides={**here, **entries, "oauth.enable": False})

    def connect(self, profile: str | Path | None = None, **options: Unpack[ConnectionOptions]) -> connect:
        """`connect` to this broker, by the names of a profile if there is one."""
        return connect(self.url if profile is None else self.profile(profile), **options)


@contextmanager
def embedded_broker(**settings: object) -> Iterator[EmbeddedBroker]:
    """A broker until the block ends; `settings` as those of the configuration, `limits__update_s=1`."""
    running = _running(settings)
    broker = _LOOP.run(running.__aenter__())
    try:
        yield broker
    finally:
        _LOOP.run(running.__aexit__(None, None, None))


@asynccontextmanager
async def _running(settings: dict[str, object]) -> AsyncIterator[EmbeddedBroker]:
    from triplewire.broker import config  # noqa: PLC0415 - the engine takes two seconds
    from triplewire.broker.server import app  # noqa: PLC0415 - the engine takes two seconds

    own = [f"{name.replace('__', '.')}={value}" for name, value in settings.items()]
    quick = (
        "http.port=0",
        "websocket.port=0",
        "stream.port=0",
        "store.data=",
        "scheduler.reader_isolation=thread",
    )
    async with app.running(config.load(path=None, overrides=[*quick, *own])) as broker:
        yield EmbeddedBroker(f"http://{broker.listening.http}")


@pytest.fixture(name="triplewire")
def _triplewire() -> Iterator[EmbeddedBroker]:
    """An empty broker of the test's own."""
    with embedded_broker() as broker:
        yield broker
