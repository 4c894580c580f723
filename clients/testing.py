"""The pytest fixture `triplewire`: an in-process broker for the tests of an application.

    def test_rooms(triplewire):
        with triplewire.connect("building.jsap") as app:

Each test gets an empty broker, which starts in a few hundredths of a second and listens on free local ports.
The module is a pytest plugin, so the fixture needs no import. `embedded_broker` also works without pytest.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Unpack

# pytest imports this module in every run, so the client and the broker are imported only where they are used.
if TYPE_CHECKING:
    from triplewire.clients.connections.asynchronous import ConnectionOptions
    from triplewire.clients.connections.blocking import connect
    from triplewire.clients.protocol.loop_thread import EventLoopThread
    from triplewire.jsap.profile import Profile


class EmbeddedBroker:
    """A broker that runs in this process.

    Attributes:
        url: The base URL of the broker's HTTP port.
        subscribe_url: The broker's WebSocket URL.
    """

    def __init__(self, url: str) -> None:
        from triplewire.clients.protocol.addresses import subscribe_url

        self.url = url
        self.subscribe_url = subscribe_url(url)

    def profile(self, path: str | Path) -> Profile:
        """Load an application profile, with this broker in place of the one that the file names."""
        from triplewire.clients.connections.asynchronous import load_profile_for_local_broker

        return load_profile_for_local_broker(path, int(self.url.rpartition(":")[2]))

    def connect(self, profile: str | Path | None = None, **options: Unpack[ConnectionOptions]) -> connect:
        """Return a `connect` context manager for this broker, with the queries and updates of the JSAP file `profile`.

        Without a profile, operations are given as SPARQL text.
        """
        from triplewire.clients.connections.blocking import connect

        return connect(self.url if profile is None else self.profile(profile), **options)


@contextmanager
def embedded_broker(**settings: object) -> Iterator[EmbeddedBroker]:
    """Run an empty broker for the duration of a `with` block.

    Args:
        **settings: Settings of the broker, with `__` in place of the dot, such as `limits__update_s=1`.
    """
    loop_thread = _get_broker_loop_thread()
    running = _run_broker(settings)
    broker = loop_thread.run(running.__aenter__())
    try:
        yield broker
    finally:
        loop_thread.run(running.__aexit__(None, None, None))


@cache
def _get_broker_loop_thread() -> EventLoopThread:
    """Return the event loop that all embedded brokers share, which is separate from the clients' loop."""
    from triplewire.clients.protocol.loop_thread import EventLoopThread

    return EventLoopThread()


@asynccontextmanager
async def _run_broker(settings: dict[str, object]) -> AsyncIterator[EmbeddedBroker]:
    from triplewire.broker import config
    from triplewire.broker.server import app

    test_defaults = {
        "http__port": 0,
        "websocket__port": 0,
        "stream__port": 0,
        "store__data": "",
        "scheduler__reader_isolation": "thread",
    }
    async with app.serve_broker(config.load_with_keywords(None, test_defaults | settings)) as broker:
        yield EmbeddedBroker(f"http://{broker.addresses.http}")


with suppress(ModuleNotFoundError):  # only the fixture needs pytest
    import pytest

    @pytest.fixture(name="triplewire")
    def _embedded_broker_fixture() -> Iterator[EmbeddedBroker]:
        """Provide an empty broker for one test."""
        with embedded_broker() as broker:
            yield broker
