"""The pytest fixture `triplewire`: an in-process broker for the tests of an application.

    def test_rooms(triplewire):
        with triplewire.connect("building.jsap") as app:

Each test gets an empty broker, which starts in a few hundredths of a second and listens on free local ports.
The module is a pytest plugin, so the fixture needs no import. `embedded_broker` also works without pytest.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, asynccontextmanager, closing, contextmanager, suppress
from dataclasses import replace
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Unpack

# pytest imports this module in every run, so the client and the broker are imported only where they are used.
if TYPE_CHECKING:
    from triplewire.broker.config import Config
    from triplewire.clients.connections.asynchronous import ConnectionOptions
    from triplewire.clients.connections.blocking import connect
    from triplewire.clients.protocol.loop_thread import EventLoopThread
    from triplewire.jsap.profile import Profile

_TEST_DEFAULTS: dict[str, object] = {
    "http__port": 0,
    "websocket__port": 0,
    "stream__port": 0,
    "store__data": "",
    "scheduler__reader_isolation": "thread",
}
# The sections that say where a broker runs, and not what the application does.
_SITE_SECTIONS = ("http", "websocket", "stream", "tls", "paths", "store", "journal", "follow", "relay", "tracing")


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

    def load(self, path: str | Path, graph: str | None = None) -> None:
        """Load an RDF file, in any format and compression that `triplewire load` reads.

        Args:
            path: The file.
            graph: The graph for the triples that name none, as an IRI or with one of the broker's prefixes.
                Without it, those triples go into the default graph.

        Raises:
            OSError: The file cannot be opened.
            ValueError: The file is not valid RDF.
            BrokerRefused: The broker has refused the triples.
        """
        from click import ClickException

        from triplewire.clients.commands.graph_options import GraphResolver
        from triplewire.clients.commands.load import load_into_broker
        from triplewire.clients.commands.load_files import FilePreparer
        from triplewire.clients.sparql import SparqlClient

        with closing(FilePreparer()) as preparer, SparqlClient(self.url) as client:
            graph_iri = None if graph is None else GraphResolver(client).resolve(graph)
            try:
                load_into_broker(preparer.prepare([Path(path)]), client, graph_iri)
            except ClickException as error:
                raise ValueError(error.message) from None


@contextmanager
def embedded_broker(config: str | Path | None = None, **settings: object) -> Iterator[EmbeddedBroker]:
    """Run an empty broker for the duration of a `with` block.

    Args:
        config: The application's settings file. The broker ignores what belongs to the real site: addresses,
            URL paths, directories, remote stores, replication, `security.enabled`, the secrets of posts, and the
            inputs, outputs and mirrors that have a `url`. Its data is in a temporary directory.
        **settings: Settings that override all of that, with `__` in place of the dot, such as `limits__update_s=1` or
            `outputs__pager__url=mock_url`.

    Raises:
        ConfigError: The file cannot be read, or a setting is invalid.
    """
    loop_thread = _get_broker_loop_thread()
    running = _run_broker(config, settings)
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
async def _run_broker(file: str | Path | None, settings: dict[str, object]) -> AsyncIterator[EmbeddedBroker]:
    from triplewire.broker.config import load_with_keywords
    from triplewire.broker.server import app

    with ExitStack() as stack:
        if file is None:
            config = load_with_keywords(None, _TEST_DEFAULTS | settings)
        else:
            data = stack.enter_context(TemporaryDirectory(prefix="triplewire-"))  # histories need a directory
            given = {name: value for name, value in settings.items() if value is not None}
            config = _load_isolated_config(Path(file), _TEST_DEFAULTS | {"store__data": data} | given)
        async with app.serve_broker(config) as broker:
            yield EmbeddedBroker(f"http://{broker.addresses.http}")


def _load_isolated_config(path: Path, settings: dict[str, object]) -> Config:
    """Load a settings file without the settings through which a test would read or change the real site."""
    from triplewire.broker.config import Config, StreamConfig, load_with_keywords, read_settings

    tables = {section: table for section, table in read_settings(path).items() if isinstance(table, dict)}
    overrides: dict[str, object] = {"security__enabled": False, "security__directory": "", "security__cluster_key": ""}
    for section in _SITE_SECTIONS:
        defaults = getattr(Config(), section)
        overrides |= {f"{section}__{key}": getattr(defaults, key, None) for key in tables.get(section, ())}
    for section in ("inputs", "outputs"):
        overrides |= {f"{section}__{name}__directory": "" for name in tables.get(section, ())}
    for name, input_ in tables.get("inputs", {}).items():
        if isinstance(input_, dict) and input_.get("receive"):
            overrides[f"inputs__{name}__secret"] = ""
    for name, stream in tables.get("streams", {}).items():
        overrides[f"streams__{name}__overlay"] = False
        if isinstance(stream, dict) and stream.get("kind") == "relay":
            overrides[f"streams__{name}__keep"] = True  # some mirrors are invalid without it beside a data directory
    config = load_with_keywords(path, overrides | settings)
    if not config.security.enabled:  # a broker refuses these settings without logins
        config = replace(config, security=replace(config.security, permissions="", provider=""))

    def is_local(section: str, name: str, url: str) -> bool:
        return not url or f"{section}__{name}__url" in settings

    # The inputs are removed only now, so that the prefixes and histories that they imply remain.
    return replace(
        config,
        inputs={name: each for name, each in config.inputs.items() if is_local("inputs", name, each.url)},
        outputs={name: each for name, each in config.outputs.items() if is_local("outputs", name, each.url)},
        streams={
            name: each if is_local("streams", name, each.url) else StreamConfig()
            for name, each in config.streams.items()
        },
    )


with suppress(ModuleNotFoundError):  # only the fixture needs pytest
    import pytest

    @pytest.fixture(name="triplewire")
    def _embedded_broker_fixture() -> Iterator[EmbeddedBroker]:
        """Provide an empty broker for one test."""
        with embedded_broker() as broker:
            yield broker
