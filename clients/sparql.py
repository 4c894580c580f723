"""Clients for SPARQL over HTTP: the blocking `SparqlClient`, and `AsyncSparqlClient` with the same methods."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager, contextmanager
from dataclasses import replace
from typing import TypeAlias, Unpack

import httpx
from pyoxigraph import Literal, Triple

from triplewire.broker.errors import BrokerMisbehaved
from triplewire.broker.model import Bindings, QuadCounts, Query, Update
from triplewire.broker.model.dataset_facts import DatasetFacts
from triplewire.broker.values.namespaces import STANDARD_PREFIXES
from triplewire.clients.protocol.addresses import EndpointUrls
from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.protocol.closing import AsyncClosing, Closing
from triplewire.clients.protocol.dataset_facts import fetch_dataset_facts
from triplewire.clients.protocol.flows import Method, QueryResults, SparqlRequestFlows
from triplewire.clients.protocol.histories import (
    ROWS_PER_DOWNLOADED_PAGE,
    History,
    PointOptions,
    PointPager,
    list_histories,
    locate_history,
    read_points,
)
from triplewire.clients.protocol.history_edits import HistoryEditFlows
from triplewire.clients.protocol.http_drivers import AsyncHttpDriver, HttpDriver
from triplewire.clients.protocol.identity import Identity, fetch_identity
from triplewire.clients.protocol.prefixes import fetch_prefixes
from triplewire.clients.protocol.retried_updates import RetriedUpdateFlows
from triplewire.jsap.forced_bindings import bind, check_variable_names
from triplewire.jsap.iri_positions import convert_strings_to_iris
from triplewire.jsap.terms import ForcedBinding

from .history_editor import AsyncHistoryEditor, HistoryEditor
from .prefixed_values import refuse_prefixed_values
from .rows import Row, results_to_rows
from .settings import ClientSettings
from .solutions import Solution, solutions_of

VariableValues: TypeAlias = Mapping[str, object]


class SparqlClient(Closing):
    """A blocking client that queries and updates a broker or any SPARQL 1.1 endpoint.

    Threads can share a client, which pools its connections.

    Args:
        url: A broker's base URL, such as `http://localhost:8000`, or the URL of a SPARQL endpoint.
        update_url: The endpoint for updates, if the server has a separate one.
        settings: Timeouts, retries and TLS options.
        authorization: `ClientCredentials`, or a function that returns a bearer token.
        transport: An httpx transport to send the requests with.

    Raises:
        ValueError: `url` is not an HTTP or HTTPS URL.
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
        self._endpoint_urls = EndpointUrls.from_url(url)
        self._update_url = update_url or self._endpoint_urls.update
        self._flows = SparqlRequestFlows(settings, authorization)
        self._retried_flows = RetriedUpdateFlows(self._flows, settings)
        self._driver = HttpDriver(settings, transport=transport)

    def query(
        self,
        query: str | Query,
        method: Method = Method.POST,
        *,
        values: VariableValues | None = None,
        endpoint: str | None = None,
    ) -> QueryResults:
        """Run a query of any form.

        Args:
            query: The SPARQL query.
            method: How to send the query over HTTP.
            values: Values for the query's variables: Python objects or RDF terms, with `Iri` for an IRI. The
                other methods take the same.
            endpoint: The URL to send this query to, instead of the client's.

        Returns:
            `Bindings` for SELECT and ASK, or a list of triples for CONSTRUCT and DESCRIBE.

        Raises:
            ProfileError: A value does not fit its variable.
            BrokerRefused: The broker refused the query.
            ConnectionLost: The broker is unreachable, or did not respond in time.
        """
        return self._driver.run_flow(
            self._flows.query(endpoint or self._endpoint_urls.query, as_query(query, values), method)
        )

    def rows(self, query: str | Query, values: VariableValues | None = None) -> list[Row]:
        """Run a query, and return its results as rows with Python values. Raises like `query`."""
        return results_to_rows(self.query(query, values=values))

    def select(self, query: str | Query, values: VariableValues | None = None) -> list[Solution]:
        """Run a SELECT query, and return each row as a mapping from variable names to terms. Raises like `query`."""
        return solutions_of(expect_bindings(self.query(query, values=values)))

    def ask(self, query: str | Query, values: VariableValues | None = None) -> bool:
        """Run an ASK query, and return its result. Raises like `query`."""
        return expect_boolean(self.query(query, values=values))

    def construct(self, query: str | Query, values: VariableValues | None = None) -> list[Triple]:
        """Run a CONSTRUCT or DESCRIBE query, and return its triples. Raises like `query`."""
        return expect_triples(self.query(query, values=values))

    @contextmanager
    def download(
        self, query: str | Query, accept: str, method: Method = Method.POST, *, endpoint: str | None = None
    ) -> Iterator[Iterator[bytes]]:
        """Run a query, and stream its serialized results. Raises like `query`.

        Args:
            query: The SPARQL query.
            accept: The media type of the results.
            method: How to send the query over HTTP.
            endpoint: The URL to send this query to, instead of the client's.

        Yields:
            An iterator over the chunks of the response body, valid within the `with` block.
        """
        reply = self._driver.run_flow(
            self._flows.download(endpoint or self._endpoint_urls.query, as_query(query), accept, method)
        )
        chunks = self._driver.iter_response_body(reply)
        try:
            yield chunks
        finally:
            chunks.close()
            reply.streamed_response.close()

    def update(
        self,
        update: str | Update,
        method: Method = Method.POST,
        *,
        values: VariableValues | None = None,
        endpoint: str | None = None,
        retry: bool = False,
    ) -> QuadCounts | None:
        """Send an update, and wait until the broker has applied it and queued all notifications.

        By default, the update is retried only if the broker responds that it has not started it (429 or 503). With
        `retry`, it also outlasts a lost connection or a restart of up to `timeout_s`, and is applied only once. The
        other arguments and the exceptions are those of `query`.

        Returns:
            The numbers of added and removed quads, or None if the server does not tell them.
        """
        flows = self._retried_flows if retry else self._flows
        return self._driver.run_flow(flows.update(endpoint or self._update_url, as_update(update, values), method))

    def add_to_graph(self, triples: bytes, graph: str | None = None) -> None:
        """Add N-Triples to a graph, or to the default graph, with the Graph Store Protocol. Raises like `query`."""
        self._driver.run_flow(self._flows.add_to_graph(self._endpoint_urls.graph_store, graph, triples))

    def replace_graph(self, turtle: bytes, graph: str) -> None:
        """Replace a named graph with a Turtle document, atomically. Raises like `query`."""
        self._driver.run_flow(self._flows.replace_graph(self._endpoint_urls.graph_store, graph, turtle))

    def add_to_dataset(self, trig: bytes) -> None:
        """Add the graphs of a TriG document in one update, with the Graph Store Protocol. Raises like `query`."""
        self._driver.run_flow(self._flows.add_to_dataset(self._endpoint_urls.graph_store, trig))

    def prefixes(self) -> dict[str, str] | None:
        """Return the namespace of each prefix that needs no declaration, or None if the server does not say.

        Raises like `query`.
        """
        return self._driver.run_flow(fetch_prefixes(self._flows, self._endpoint_urls.query))

    def whoami(self) -> Identity:
        """Return the client's own name, IRI and rights, as the broker knows them. Raises like `query`."""
        return self._driver.run_flow(fetch_identity(self._flows, self._endpoint_urls.query))

    def dataset_facts(self) -> DatasetFacts:
        """Return the dataset's `id`, and `has_union` for its default graph, as far as the server states them."""
        return self._driver.run_flow(fetch_dataset_facts(self._flows, self._endpoint_urls.query))

    def histories(self) -> list[History]:
        """Return the histories that the broker records and the client may read. Raises like `query`."""
        return self._driver.run_flow(list_histories(self._flows, self._endpoint_urls.query))

    def points(self, name: str, **options: Unpack[PointOptions]) -> list[Row]:
        """Read points of a history, ordered by key and then by time. Long results take several requests.

        Args:
            name: The name of the history.
            **options: Any of the following. Without any, all points are read.

        Keyword Args:
            key (object): A key, or a list of keys. A plain string matches an IRI or a literal's text. If the key has
                several variables, pass a dict with a key or a list for any of them.
            start (datetime | date | str): The start of the period, inclusive. `"newest-1h"` counts from each key's
                newest point.
            end (datetime | date | str): The end of the period, exclusive.
            last (int): Read only this many of each key's newest points.
            at (datetime | date | str): Read only each key's last point at or before this time.
            every (timedelta | str): Aggregate the points of each interval of this length, such as `"15m"` or
                `"P1M"`.
            timezone (ZoneInfo | str): The zone in which days start, and of times that have none. The default is UTC.
            align (str): `"calendar"` starts weeks on Monday, and intervals of less than a day at local midnight.
            closed (str): `"end"` counts a point for the interval that it ends, as suits an amount of rain.
            aggregates (list[str]): The aggregates to compute, such as `["sum", "increase"]`. Without `every`, they
                cover the whole period.
            fill (str): `"previous"` carries the last earlier value into each interval, or into the period.
            max_hold (timedelta | str): The longest time for which a value holds, or `"none"`. The default is the
                history's setting.
            restarts (bool | str): For `increase`, True if the meters start again from zero, False if they are lifetime
                totals, or `"auto"`. The default is the history's setting.
            keys (str): A SELECT. Its columns that are named like the key's variables choose the keys, and its other
                columns label the rows.
            combine (str): How to combine the aggregates of the keys that have the same labels, such as `"sum"`.
            order (str): `"time"` orders the rows by time first.
            on_missing (Callable): Called with a list of `Period` if the broker lacks points, instead of raising
                `HistoryIncomplete`. The other points are then returned.

        Returns:
            Rows with `key`, `time` and `value`. The aggregates replace `value`, and are `count`, `min`, `max` and
            `mean` by default. A key of several variables has a column `key_VARIABLE` for each. With `combine`, the rows
            have no key, and `series` is the number of keys in each.

        Raises:
            HistoryIncomplete: The broker lacks a part of the period.
            BrokerRefused: The history does not exist, or the options are invalid or contradict each other.
            ConnectionLost: The broker is unreachable, or did not respond in time.
        """
        return results_to_rows(
            self._driver.run_flow(read_points(self._flows, self._endpoint_urls.query, name, options))
        )

    def download_points(self, name: str, accept: str, **options: Unpack[PointOptions]) -> Iterator[bytes]:
        """Read points as `points` does, but yield them in pages, each a complete document of the type `accept`."""
        pager = PointPager(self._flows, self._endpoint_urls.query, name, options, accept, ROWS_PER_DOWNLOADED_PAGE)
        while pager.has_next_page:
            yield self._driver.run_flow(pager.fetch_next_page()).body

    def edit_history(self, name: str) -> HistoryEditor:
        """Return an editor that deletes, renames and adds points of the history `name`."""
        flows = HistoryEditFlows(self._flows, locate_history(self._endpoint_urls.query, name))
        return HistoryEditor(lambda create_flow: self._driver.run_flow(create_flow(flows)))

    @property
    def expired_time_count(self) -> int:
        """The number of times in this client's low-priority writes that were too old for a retention policy."""
        return self._flows.expired_time_count

    def close(self) -> None:
        """Close the connections. The client cannot be used afterwards."""
        self._driver.close()


class AsyncSparqlClient(AsyncClosing):
    """The asyncio version of `SparqlClient`."""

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
        self._endpoint_urls = EndpointUrls.from_url(url)
        self._update_url = update_url or self._endpoint_urls.update
        self._flows = SparqlRequestFlows(settings, authorization)
        self._retried_flows = RetriedUpdateFlows(self._flows, settings)
        self._driver = AsyncHttpDriver(settings, transport=transport)

    async def query(
        self,
        query: str | Query,
        method: Method = Method.POST,
        *,
        values: VariableValues | None = None,
        endpoint: str | None = None,
    ) -> QueryResults:
        """Run a query of any form. See `SparqlClient.query`."""
        return await self._driver.run_flow(
            self._flows.query(endpoint or self._endpoint_urls.query, as_query(query, values), method)
        )

    async def rows(self, query: str | Query, values: VariableValues | None = None) -> list[Row]:
        """Run a query, and return its results as rows with Python values."""
        return results_to_rows(await self.query(query, values=values))

    async def select(self, query: str | Query, values: VariableValues | None = None) -> list[Solution]:
        """Run a SELECT query, and return each row as a mapping from variable names to terms."""
        return solutions_of(expect_bindings(await self.query(query, values=values)))

    async def ask(self, query: str | Query, values: VariableValues | None = None) -> bool:
        """Run an ASK query, and return its result."""
        return expect_boolean(await self.query(query, values=values))

    async def construct(self, query: str | Query, values: VariableValues | None = None) -> list[Triple]:
        """Run a CONSTRUCT or DESCRIBE query, and return its triples."""
        return expect_triples(await self.query(query, values=values))

    @asynccontextmanager
    async def download(
        self, query: str | Query, accept: str, method: Method = Method.POST, *, endpoint: str | None = None
    ) -> AsyncIterator[AsyncIterator[bytes]]:
        """Run a query, and stream its serialized results. See `SparqlClient.download`."""
        reply = await self._driver.run_flow(
            self._flows.download(endpoint or self._endpoint_urls.query, as_query(query), accept, method)
        )
        chunks = self._driver.iter_response_body(reply)
        try:
            yield chunks
        finally:
            await chunks.aclose()
            await reply.streamed_response.aclose()

    async def update(
        self,
        update: str | Update,
        method: Method = Method.POST,
        *,
        values: VariableValues | None = None,
        endpoint: str | None = None,
        retry: bool = False,
    ) -> QuadCounts | None:
        """Send an update, and wait until the broker has applied it. See `SparqlClient.update`."""
        flows = self._retried_flows if retry else self._flows
        return await self._driver.run_flow(
            flows.update(endpoint or self._update_url, as_update(update, values), method)
        )

    async def add_to_graph(self, triples: bytes, graph: str | None = None) -> None:
        """Add N-Triples to a graph, or to the default graph, with the Graph Store Protocol."""
        await self._driver.run_flow(self._flows.add_to_graph(self._endpoint_urls.graph_store, graph, triples))

    async def replace_graph(self, turtle: bytes, graph: str) -> None:
        """Replace a named graph with a Turtle document, atomically."""
        await self._driver.run_flow(self._flows.replace_graph(self._endpoint_urls.graph_store, graph, turtle))

    async def add_to_dataset(self, trig: bytes) -> None:
        """Add the graphs of a TriG document in one update, with the Graph Store Protocol."""
        await self._driver.run_flow(self._flows.add_to_dataset(self._endpoint_urls.graph_store, trig))

    async def prefixes(self) -> dict[str, str] | None:
        """Return the prefixes that need no declaration. See `SparqlClient.prefixes`."""
        return await self._driver.run_flow(fetch_prefixes(self._flows, self._endpoint_urls.query))

    async def whoami(self) -> Identity:
        """Return the client's own name, IRI and rights. See `SparqlClient.whoami`."""
        return await self._driver.run_flow(fetch_identity(self._flows, self._endpoint_urls.query))

    async def dataset_facts(self) -> DatasetFacts:
        """Return what the server states about its dataset. See `SparqlClient.dataset_facts`."""
        return await self._driver.run_flow(fetch_dataset_facts(self._flows, self._endpoint_urls.query))

    async def histories(self) -> list[History]:
        """Return the histories that the broker records and the client may read."""
        return await self._driver.run_flow(list_histories(self._flows, self._endpoint_urls.query))

    async def points(self, name: str, **options: Unpack[PointOptions]) -> list[Row]:
        """Read points of a history. See `SparqlClient.points`."""
        flow = read_points(self._flows, self._endpoint_urls.query, name, options)
        return results_to_rows(await self._driver.run_flow(flow))

    async def download_points(self, name: str, accept: str, **options: Unpack[PointOptions]) -> AsyncIterator[bytes]:
        """Read points of a history, and yield them in serialized pages. See `SparqlClient.download_points`."""
        pager = PointPager(self._flows, self._endpoint_urls.query, name, options, accept, ROWS_PER_DOWNLOADED_PAGE)
        while pager.has_next_page:
            yield (await self._driver.run_flow(pager.fetch_next_page())).body

    def edit_history(self, name: str) -> AsyncHistoryEditor:
        """Return an editor that deletes, renames and adds points of the history `name`."""
        flows = HistoryEditFlows(self._flows, locate_history(self._endpoint_urls.query, name))
        return AsyncHistoryEditor(lambda create_flow: self._driver.run_flow(create_flow(flows)))

    async def close(self) -> None:
        """Close the connections. The client cannot be used afterwards."""
        await self._driver.close()


def as_query(query: str | Query, values: VariableValues | None = None) -> Query:
    """Convert SPARQL text or a `Query` to a `Query` with `values` in place of its variables.

    A query given as text has no dataset parameters.
    """
    operation = Query(query) if isinstance(query, str) else query
    return replace(operation, sparql=_bind_values_to_variables(operation.sparql, values)) if values else operation


def as_update(update: str | Update, values: VariableValues | None = None) -> Update:
    """Convert SPARQL text or an `Update` to an `Update` with `values` in place of its variables.

    An update given as text has no dataset parameters.
    """
    operation = Update(update) if isinstance(update, str) else update
    return replace(operation, sparql=_bind_values_to_variables(operation.sparql, values)) if values else operation


def _bind_values_to_variables(sparql: str, values: VariableValues) -> str:
    check_variable_names(sparql, values)
    bindings = dict.fromkeys(values, ForcedBinding())
    bound_sparql = bind(sparql, bindings, convert_strings_to_iris(sparql, bindings, values, STANDARD_PREFIXES), {})
    refuse_prefixed_values(sparql, bound_sparql)
    return bound_sparql


def expect_bindings(results: QueryResults) -> Bindings:
    """Return the results of a SELECT or ASK query. Raise `BrokerMisbehaved` for triples."""
    if isinstance(results, Bindings):
        return results
    raise BrokerMisbehaved("expected rows, but the results are triples")


def expect_boolean(results: QueryResults) -> bool:
    """Return the result of an ASK query. Raise `BrokerMisbehaved` for any other results."""
    if isinstance(results, Bindings) and results.vars == ("boolean",) and len(results.rows) == 1:
        return results.rows[0] == (Literal(True),)
    raise BrokerMisbehaved("expected true or false, but the results are not those of an ASK query")


def expect_triples(results: QueryResults) -> list[Triple]:
    """Return the results of a CONSTRUCT or DESCRIBE query. Raise `BrokerMisbehaved` for rows."""
    if isinstance(results, list):
        return results
    raise BrokerMisbehaved("expected triples, but the results are rows")
