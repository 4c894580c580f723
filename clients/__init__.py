"""The Python client library: query a broker, update it, and subscribe to queries.

Start with `connect`. It offers live rows with Python values, changes to iterate over, and updates that wait in an
outbox while the broker is unavailable. The other clients each have an asyncio version, with `Async` before the
name:

- `SparqlClient` and `Subscriber` take URLs and SPARQL text.
- `Producer`, `Consumer`, `Aggregator` and `GenericClient` wrap those two for an application profile (JSAP).

The library consists of the modules in this folder and of `connections` (behind `connect`), `protocol`, `auth` and
`streams`. Its optional parts are `notebook`, `rdflib` and `testing`. The rest of the folder is not part of the library:

- `cli` and `commands` are the `triplewire` command.
- `historic` imports and archives observations with Spark.
- `mcp` is a server that gives language models access to a broker.
- `mqtt` and `kafka` are connections to those systems, for the broker's connectors, its replicas and the archive.

Each name is imported on first use, so that a program loads only what it needs.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from triplewire.broker.errors import (
    BrokerMisbehaved,
    BrokerRefused,
    ClientError,
    ConnectionLost,
    HistoryIncomplete,
    OutboxFull,
    ProfileError,
    UpdateUnconfirmed,
)

if TYPE_CHECKING:
    from triplewire.broker.model import QuadCounts
    from triplewire.clients.connections.asynchronous import AsyncConnection
    from triplewire.clients.connections.blocking import Connection, connect
    from triplewire.clients.protocol.flows import Method
    from triplewire.clients.protocol.histories import History, Period
    from triplewire.clients.protocol.history_edits import Backfill, Deletion, HistoryEdit, Rename
    from triplewire.clients.protocol.identity import Identity
    from triplewire.jsap.profile import Profile
    from triplewire.jsap.values import Iri, Text

    from .aggregator import Aggregator, AsyncAggregator
    from .async_subscriber import AsyncSubscriber
    from .callbacks import Callbacks
    from .changes import Change
    from .client_credentials import ClientCredentials
    from .consumer import AsyncConsumer, Consumer
    from .generic import AsyncGenericClient, GenericClient
    from .history_editor import AsyncHistoryEditor, HistoryEditor
    from .live_query import LiveQuery, LiveState, SubscriptionStatus
    from .producer import AsyncProducer, Producer
    from .rows import Row
    from .settings import ClientSettings
    from .solutions import Solution, solutions_of
    from .sparql import AsyncSparqlClient, SparqlClient
    from .subscriber import Subscriber

__all__ = [
    "Aggregator",
    "AsyncAggregator",
    "AsyncConnection",
    "AsyncConsumer",
    "AsyncGenericClient",
    "AsyncHistoryEditor",
    "AsyncProducer",
    "AsyncSparqlClient",
    "AsyncSubscriber",
    "Backfill",
    "BrokerMisbehaved",
    "BrokerRefused",
    "Callbacks",
    "Change",
    "ClientCredentials",
    "ClientError",
    "ClientSettings",
    "Connection",
    "ConnectionLost",
    "Consumer",
    "Deletion",
    "GenericClient",
    "History",
    "HistoryEdit",
    "HistoryEditor",
    "HistoryIncomplete",
    "Identity",
    "Iri",
    "LiveQuery",
    "LiveState",
    "Method",
    "OutboxFull",
    "Period",
    "Producer",
    "Profile",
    "ProfileError",
    "QuadCounts",
    "Rename",
    "Row",
    "Solution",
    "SparqlClient",
    "Subscriber",
    "SubscriptionStatus",
    "Text",
    "UpdateUnconfirmed",
    "connect",
    "solutions_of",
]

_LAZY_EXPORTS_BY_MODULE = {
    "triplewire.broker.model": ("QuadCounts",),
    "triplewire.jsap.profile": ("Profile",),
    "triplewire.jsap.values": ("Iri", "Text"),
    ".aggregator": ("Aggregator", "AsyncAggregator"),
    ".connections.asynchronous": ("AsyncConnection",),
    ".async_subscriber": ("AsyncSubscriber",),
    ".connections.blocking": ("Connection", "connect"),
    ".callbacks": ("Callbacks",),
    ".changes": ("Change",),
    ".client_credentials": ("ClientCredentials",),
    ".consumer": ("AsyncConsumer", "Consumer"),
    ".protocol.flows": ("Method",),
    ".protocol.histories": ("History", "Period"),
    ".protocol.history_edits": ("Backfill", "Deletion", "HistoryEdit", "Rename"),
    ".protocol.identity": ("Identity",),
    ".history_editor": ("AsyncHistoryEditor", "HistoryEditor"),
    ".generic": ("AsyncGenericClient", "GenericClient"),
    ".live_query": ("LiveQuery", "LiveState", "SubscriptionStatus"),
    ".producer": ("AsyncProducer", "Producer"),
    ".rows": ("Row",),
    ".settings": ("ClientSettings",),
    ".solutions": ("Solution", "solutions_of"),
    ".sparql": ("AsyncSparqlClient", "SparqlClient"),
    ".subscriber": ("Subscriber",),
}
_MODULE_BY_LAZY_EXPORT = {name: module for module, names in _LAZY_EXPORTS_BY_MODULE.items() for name in names}

if not TYPE_CHECKING:  # otherwise mypy would accept any attribute

    def __getattr__(name: str) -> object:
        if name not in _MODULE_BY_LAZY_EXPORT:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        value = getattr(import_module(_MODULE_BY_LAZY_EXPORT[name], __name__), name)
        globals()[name] = value
        return value

    def __dir__() -> list[str]:
        return sorted({*globals(), *__all__})
