"""SPARQL over HTTP: `SparqlClient` blocks, `AsyncSparqlClient` is for asyncio; they have the same methods."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager, contextmanager
from dataclasses import replace
from typing import TypeAlias

import httpx
from pyoxigraph import Literal, Triple

from triplewire.broker.errors import BrokerMisbehaved
from triplewire.broker.model import Bindings, Query, Update
from triplewire.clients.protocol.addresses import Addresses
from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.protocol.closing import AsyncClosing, Closing
from triplewire.clients.protocol.exchange import AsyncHttpDriver, HttpDriver
from triplewire.clients.protocol.flows import Answer, Method, SparqlFlows
from triplewire.jsap.forced_bindings import bind, check_names
from triplewire.jsap.terms import ForcedBinding

from .rows import Row, rows_of
from .settings import ClientSettings
from .solutions import Solution, solutions_of

Values: TypeAlias = Mapping[str, object]


class SparqlClient(Closing):
    """Queries and updates a broker, or any SPARQL 1.1 endpoint.  Threads can share a client, which pools its connections.

    `url` is a broker (`http://localhost:8000`) or an endpoint; `update_url` is for servers with another one for updates.
    """

    def __init__(
        self,
        url: str = "http://localhost:8000",
        update_url: str | None = None,
        *,
        settings: ClientSettings | None = None,
        authorization: Authorization | None = None,
        transport: httpx.BaseTransport | None = None,
    ) -> None:
        settings = settings or ClientSettings()
        self._at = Addresses.of(url)
        self._update_url = update_url or self._at.update
        self._flows = SparqlFlows(settings, authorization)
        self._driver = HttpDriver(settings, transport=transport)

    def query(
        self,
        query: str | Query,
        method: Method = Method.POST,
        *,
        values: Values | None = None,
        endpoint: str | None = None,
    ) -> Answer:
        """The results: Bindings for SELECT and ASK, a list of triples for CONSTRUCT and DESCRIBE.

        `values` are for variables of the query, here as in all methods: Python's values or terms, an IRI as `Iri`.

        Raises:
            ProfileError: a value is none for its variable.
            BrokerRefused: the broker's own error.
            ConnectionLost: it can't be reached, or did not respond in time.
        """
        return self._driver.run(
            self._flows.query(endpoint or self._at.query, as_query(query, values), method)
        )

    def rows(self, query: str | Query, values: Values | None = None) -> list[Row]:
        """The results as rows with Python values; raises as `query` does."""
        return rows_of(self.query(query, values=values))

    def select(self, query: str | Query, values: Values | None = None) -> list[Solution]:
        """The rows of a SELECT, each a mapping from its bound variables to terms; raises as `query` does."""
        return solutions_of(as_bindings(self.query(query, values=values)))

    def ask(self, query: str | Query, values: Values | None = None) -> bool:
        """The result of an ASK; raises as `query` does."""
        return as_boolean(self.query(query, values=values))

    def construct(self, query: str | Query, values: Values | None = None) -> list[Triple]:
        """The triples of a CONSTRUCT or DESCRIBE; raises as `query` does."""
        return as_triples(self.query(query, values=values))

    @contextmanager
    def download(self, query: str | Query, accept: str) -> Iterator[Iterator[bytes]]:
        """The results as bytes in a format of your choice, in chunks; raises as `query` does."""
        reply = self._driver.run(self._flows.download(self._at.query, as_query(query), accept))
        chunks = self._driver.chunks(reply)
        try:
            yield chunks
        finally:
            chunks.close()
            reply.stream.close()

    def update(
        self,
        update: str | Update,
        method: Method = Method.POST,
        *,
        values: Values | None = None,
        endpoint: str | None = None,
    ) -> None:
        """Change the dataset; returns when every subscriber's notification is on its way; raises as `query` does.

        An update is repeated only if the broker said that it had not begun it (429, 503).
        """
        self._driver.run(self._flows.update(endpoint or self._update_url, as_update(update, values), method))

    def add_to_graph(self, triples: bytes, graph: str | None = None) -> None:
        """Add N-Triples to a graph or to the default graph (Graph Store Protocol); raises as `query` does."""
        self._driver.run(self._flows.add_to_graph(self._at.graph_store, graph, triples))

    def close(self) -> None:
        """Close the connections; the client can't be used any more."""
        self._driver.close()


class AsyncSparqlClient(AsyncClosing):
    """`SparqlClient` for asyncio."""

    def __init__(
        self,
        url: str = "http://localhost:8000",
        update_url: str | None = None,
        *,
        settings: ClientSettings | None = None,
        authorization: Authorization | None = None,
        transport: httpx.AsyncBaseTransport | None = None,
    ) -> None:
        settings = settings or ClientSettings()
        self._at = Addresses.of(url)
        self._update_url = update_url or self._at.update
        self._flows = SparqlFlows(settings, authorization)
        self._driver = AsyncHttpDriver(settings, transport=transport)

    async def query(
        self,
        query: str | Query,
        method: Method = Method.POST,
        *,
        values: Values | None = None,
        endpoint: str | None = None,
    ) -> Answer:
        """As `SparqlClient.query`."""
        return await self._driver.run(
            self._flows.query(endpoint or self._at.query, as_query(query, values), method)
        )

    async def rows(self, query: str | Query, values: Values | None = None) -> list[Row]:
        """As `SparqlClient.rows`."""
        return rows_of(await self.query(query, values=values))

    async def select(self, query: str | Query, values: Values | None = None) -> list[Solution]:
        """As `SparqlClient.select`."""
        return solutions_of(as_bindings(await self.query(query, values=values)))

    async def ask(self, query: str | Query, values: Values | None = None) -> bool:
        """As `SparqlClient.ask`."""
        return as_boolean(await self.query(query, values=values))

    async def construct(self, query: str | Query, values: Values | None = None) -> list[Triple]:
        """As `SparqlClient.construct`."""
        return as_triples(await self.query(query, values=values))

    @asynccontextmanager
    async def download(self, query: str | Query, accept: str) -> AsyncIterator[AsyncIterator[bytes]]:
        """As `SparqlClient.download`."""
        reply = await self._driver.run(self._flows.download(self._at.query, as_query(query), accept))
        chunks = self._driver.chunks(reply)
        try:
            yield chunks
        finally:
            await chunks.aclose()
            await reply.stream.aclose()

    async def update(
        self,
        update: str | Update,
        method: Method = Method.POST,
        *,
        values: Values | None = None,
        endpoint: str | None = None,
    ) -> None:
        """As `SparqlClient.update`."""
        await self._driver.run(
            self._flows.update(endpoint or self._update_url, as_update(update, values), method)
        )

    async def add_to_graph(self, triples: bytes, graph: str | None = None) -> None:
        """As `SparqlClient.add_to_graph`."""
        await self._driver.run(self._flows.add_to_graph(self._at.graph_store, graph, triples))

    async def close(self) -> None:
        """As `SparqlClient.close`."""
        await self._driver.close()


def as_query(query: str | Query, values: Values | None = None) -> Query:
    """A query operation, with these values for its variables; a text has no dataset of its own."""
    made = Query(query) if isinstance(query, str) else query
    return replace(made, sparql=_bound(made.sparql, values)) if values else made


def as_update(update: str | Update, values: Values | None = None) -> Update:
    """An update operation, with these values for its variables; a text has no dataset of its own."""
    made = Update(update) if isinstance(update, str) else update
    return replace(made, sparql=_bound(made.sparql, values)) if values else made


def _bound(sparql: str, values: Values) -> str:
    check_names(sparql, values)
    return bind(sparql, {name: ForcedBinding() for name in values}, values, {})


def as_bindings(answer: Answer) -> Bindings:
    """The answer, where it is one of SELECT or ASK."""
    if isinstance(answer, Bindings):
        return answer
    raise BrokerMisbehaved("rows were asked for, but the answer is triples")


def as_boolean(answer: Answer) -> bool:
    """The answer, where it is one of ASK."""
    if isinstance(answer, Bindings) and answer.vars == ("boolean",) and len(answer.rows) == 1:
        return answer.rows[0] == (Literal(True),)
    raise BrokerMisbehaved("true or false was asked for, but the answer is something else")


def as_triples(answer: Answer) -> list[Triple]:
    """The answer, where it is one of CONSTRUCT or DESCRIBE."""
    if isinstance(answer, list):
        return answer
    raise BrokerMisbehaved("triples were asked for, but the answer is rows")
