"""How the MCP server reaches the broker: where requests go, and one caller's HTTP and WebSocket connections."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import Any
from urllib.parse import quote, urlsplit

from triplewire.broker.errors import BrokerMisbehaved, ProtocolError
from triplewire.broker.model import Query, Update
from triplewire.broker.runtime.addresses import format_address
from triplewire.broker.wire.event_json import encode_event_as_json
from triplewire.broker.wire.event_reader import EventReader
from triplewire.broker.wire.media import N_TRIPLES, TSV_RESULTS_FORMAT, bare_media_type
from triplewire.clients.application import JsapRequestBuilder, OperationWithEndpoint
from triplewire.clients.async_subscriber import AsyncSubscriber
from triplewire.clients.callbacks import Callbacks
from triplewire.clients.live_query import LiveQuery
from triplewire.clients.protocol.addresses import EndpointUrls, to_websocket_url
from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.protocol.flows import HttpReply, HttpRequestAction, Method, SparqlRequestFlows
from triplewire.clients.protocol.histories import Parameters, build_points_request, locate_histories
from triplewire.clients.protocol.http_drivers import AsyncHttpDriver
from triplewire.clients.protocol.prefixes import fetch_prefixes
from triplewire.clients.settings import ClientSettings

from .errors import ToolRefused
from .limits import McpLimits
from .truncation import TruncatingResultsParser, take_rows_within_limits

DEFAULT_STREAM_PORT_BY_SCHEME = {"http": 8001, "https": 8444}
_RESULTS_ACCEPT_HEADER = f"{TSV_RESULTS_FORMAT.media_type}, {N_TRIPLES.media_type};q=0.9"
_STREAM_CATALOG_MEDIA_TYPE = "application/ld+json"
_STREAM_EVENTS_MEDIA_TYPE = "application/ztreamy-stream"


@dataclass(frozen=True, slots=True)
class BrokerRequestBuilder:
    """A builder of the SPARQL requests that the MCP server sends to a broker URL, or to a JSAP file's endpoints.

    At least one of `broker_url` and `jsap_request_builder` is set. `streams_url` is the base URL of the stream port,
    such as `http://localhost:8001`.
    """

    broker_url: str | None
    jsap_request_builder: JsapRequestBuilder | None
    streams_url: str

    def build_query(self, text: str, values: Mapping[str, object] | None = None) -> OperationWithEndpoint[Query]:
        """Return the request for a query, given as SPARQL or as a name in the profile. Raises `ProfileError`."""
        if self.jsap_request_builder is None:
            return OperationWithEndpoint(Query(text), self._endpoint_urls.query)
        request = self.jsap_request_builder.build_query(text, values or {})
        return (
            request
            if self.broker_url is None
            else replace(request, url=self._endpoint_urls.query, http_method=Method.POST)
        )

    def build_update(self, text: str, values: Mapping[str, object] | None = None) -> OperationWithEndpoint[Update]:
        """Return the request for an update, given as SPARQL or as a name in the profile. Raises `ProfileError`."""
        if self.jsap_request_builder is None:
            return OperationWithEndpoint(Update(text), self._endpoint_urls.update)
        request = self.jsap_request_builder.build_update(text, values or {})
        return (
            request
            if self.broker_url is None
            else replace(request, url=self._endpoint_urls.update, http_method=Method.POST)
        )

    def build_subscription(self, text: str, values: Mapping[str, object] | None = None) -> OperationWithEndpoint[Query]:
        """Return the request for a subscription, given as SPARQL or as a name in the profile. Raises `ProfileError`."""
        if self.jsap_request_builder is None:
            return OperationWithEndpoint(Query(text), self._endpoint_urls.subscribe)
        request = self.jsap_request_builder.build_subscription(text, values or {})
        return request if self.broker_url is None else replace(request, url=to_websocket_url(self.broker_url))

    @property
    def histories_url(self) -> str:
        """The URL of the broker's list of histories."""
        return locate_histories(self.build_query("ASK {}").url)

    @property
    def _endpoint_urls(self) -> EndpointUrls:
        assert self.broker_url is not None  # the callers only get here if a URL was given
        return EndpointUrls.from_url(self.broker_url)


def default_streams_url(url: str) -> str:
    """Return the URL where a broker serves event streams by default: the host of `url`, with port 8001 or 8444."""
    parts = urlsplit(url)
    host = parts.hostname or "localhost"
    return f"{parts.scheme}://{format_address(host, DEFAULT_STREAM_PORT_BY_SCHEME[parts.scheme])}"


class McpBrokerClient:
    """A client that queries, updates and subscribes at the broker with the token of one MCP caller."""

    def __init__(self, settings: ClientSettings, authorization: Authorization | None, limits: McpLimits) -> None:
        self._settings = settings
        self._authorization = authorization
        self._limits = limits
        self._flows = SparqlRequestFlows(settings, authorization)
        self._driver = AsyncHttpDriver(settings)
        # A profile may name several URLs.
        self._subscribers_by_url: dict[str, AsyncSubscriber] = {}

    async def query(self, request: OperationWithEndpoint[Query], max_rows: int) -> dict[str, Any]:
        """Run a query, and return its results as a JSON object, cut to `max_rows` rows and the response size limit.

        Raises `ClientError`.
        """
        reply = await self._driver.run_flow(
            self._flows.download(request.url, request.operation, _RESULTS_ACCEPT_HEADER)
        )
        return await self._read_results(reply, max_rows)

    async def has_more_rows(self, request: OperationWithEndpoint[Query], max_rows: int) -> bool:
        """Return whether a query has more than `max_rows` rows, and read no further. Raises `ClientError`."""
        reply = await self._driver.run_flow(
            self._flows.download(request.url, request.operation, _RESULTS_ACCEPT_HEADER)
        )
        line_count = 0

        def count_lines(chunk: bytes) -> bool:
            nonlocal line_count
            line_count += chunk.count(b"\n")
            return line_count <= max_rows + 1  # TSV has a header

        return not await self._pass_body_chunks_to_consumer(reply, count_lines)

    async def fetch_prefixes(self, query_url: str) -> dict[str, str] | None:
        """Return the broker's prefixes, or None if it does not publish them. Raises `ClientError`."""
        return await self._driver.run_flow(fetch_prefixes(self._flows, query_url))

    async def list_histories(self, url: str) -> list[dict[str, Any]]:
        """Return the broker's description of each history at `url`. Raises `ClientError`."""
        data = await self._fetch_response_body(url, "application/json")
        try:
            return list(json.loads(data)["histories"])
        except (ValueError, KeyError, TypeError, RecursionError) as error:
            raise BrokerMisbehaved(f"{url} is not a list of histories") from error

    async def read_history(self, url: str, parameters: Parameters, max_rows: int) -> dict[str, Any]:
        """Return rows of the history at `url` as `query` does, with the periods that it lacks. Raises `ClientError`."""
        call = replace(build_points_request(url, parameters), is_response_streamed=True)
        reply = await self._driver.run_flow(self._flows.request_or_raise(call, TSV_RESULTS_FORMAT.media_type))
        document = await self._read_results(reply, max_rows)
        if periods := reply.headers.get("triplewire-missing"):
            document["missing"] = periods.split(", ")
        return document

    async def _read_results(self, reply: HttpReply, max_rows: int) -> dict[str, Any]:
        media_type = bare_media_type(reply.headers.get("content-type"))
        if media_type not in {TSV_RESULTS_FORMAT.media_type, N_TRIPLES.media_type}:
            await reply.streamed_response.aclose()
            raise BrokerMisbehaved(f"the response is neither TSV nor N-Triples, but {media_type or 'untyped'}")
        results = TruncatingResultsParser(self._limits, max_rows, is_ntriples_input=media_type == N_TRIPLES.media_type)
        is_complete = await self._pass_body_chunks_to_consumer(reply, results.feed)
        return results.build_results_json(is_complete=is_complete)

    async def update(self, request: OperationWithEndpoint[Update]) -> None:
        """Send an update with the request's HTTP method. Raises `ClientError`."""
        await self._driver.run_flow(self._flows.update(request.url, request.operation, request.http_method))

    async def subscribe(self, request: OperationWithEndpoint[Query], callbacks: Callbacks) -> LiveQuery:
        """Subscribe to a query, and wait for the initial results. Raises `ClientError`."""
        if request.url not in self._subscribers_by_url:
            self._subscribers_by_url[request.url] = AsyncSubscriber(
                request.url, settings=self._settings, authorization=self._authorization
            )
        return await self._subscribers_by_url[request.url].follow(request.operation, None, callbacks)

    async def unsubscribe(self, url: str, subscription: LiveQuery) -> None:
        """End a subscription. Raise `ConnectionLost` if the broker does not confirm in time."""
        subscriber = self._subscribers_by_url.get(url)
        if subscriber is not None:
            await subscriber.unsubscribe(subscription)

    async def list_streams(self, streams_url: str) -> list[dict[str, Any]]:
        """Return the name, event rate and other facts of each event stream at `streams_url`. Raises `ClientError`."""
        data = await self._fetch_response_body(f"{streams_url}/streams", _STREAM_CATALOG_MEDIA_TYPE)
        try:
            return [_summarize_stream_catalog_entry(dataset) for dataset in json.loads(data)["dcat:dataset"]]
        except (ValueError, KeyError, TypeError, RecursionError) as error:
            raise BrokerMisbehaved(f"{streams_url}/streams is not a catalog of streams") from error

    async def read_stream_events(
        self, streams_url: str, name: str, count: int, last_seen: str | None
    ) -> dict[str, Any]:
        """Return the newest events in a stream's history, or those after `last_seen`. Raises `ClientError`."""
        params: tuple[tuple[str, str], ...] = (("past-events-limit", str(count)), ("non-blocking", "1"))
        params += (("last-seen", last_seen),) if last_seen else ()
        data = await self._fetch_response_body(
            f"{streams_url}/{quote(name, safe='')}/long-polling", _STREAM_EVENTS_MEDIA_TYPE, params
        )
        reader = EventReader()
        try:
            events = [*reader.feed(data), *reader.finish()]
        except ProtocolError as error:
            raise BrokerMisbehaved(f"the stream's items can't be read: {error}") from error
        newest_first = [json.loads(encode_event_as_json(event)) for event in reversed(events)]
        included, _ = take_rows_within_limits(newest_first, count, self._limits.answer_bytes)
        document: dict[str, Any] = {"items": included[::-1], "count": len(events)}
        if len(included) < len(events):
            document["note"] = f"Cut: the newest {len(included)} of {len(events)} items fit; ask for fewer."
        return document

    async def close(self) -> None:
        """Close all connections, which ends the subscriptions."""
        for subscriber in tuple(self._subscribers_by_url.values()):
            await subscriber.close()
        await self._driver.close()

    async def _fetch_response_body(self, url: str, accept: str, params: tuple[tuple[str, str], ...] = ()) -> bytes:
        call = HttpRequestAction("GET", url, params, is_safe_to_retry=True, is_response_streamed=True)
        reply = await self._driver.run_flow(self._flows.request_or_raise(call, accept))
        data = bytearray()

        def append_chunk(chunk: bytes) -> bool:
            data.extend(chunk)
            return len(data) <= self._limits.scanned_bytes

        if not await self._pass_body_chunks_to_consumer(reply, append_chunk):
            raise ToolRefused(
                f"the response from {url} exceeds the limit of {self._limits.scanned_bytes} bytes; request fewer items"
            )
        return bytes(data)

    async def _pass_body_chunks_to_consumer(self, reply: HttpReply, consume: Callable[[bytes], bool]) -> bool:
        """Pass the chunks of a response body to `consume` until it returns False.

        Return whether the body was complete.
        """
        chunks = self._driver.iter_response_body(reply)
        try:
            async for chunk in chunks:
                if not consume(chunk):
                    return False
        finally:
            await chunks.aclose()
            await reply.streamed_response.aclose()
        return True


def _summarize_stream_catalog_entry(dataset: dict[str, Any]) -> dict[str, Any]:
    time_range = dataset.get("dct:temporal", {})
    return {
        "name": dataset["@id"].rpartition("/")[2],
        "title": dataset["dct:title"],
        "kind": dataset["dct:type"],
        "items_per_second": dataset["tw:itemsPerSecond"],
        "items_kept": dataset["tw:itemsKept"],
        "oldest": time_range.get("dcat:startDate"),
        "newest": time_range.get("dcat:endDate"),
        "url": f"{dataset['@id']}/stream",
    }
