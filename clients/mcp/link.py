"""One caller's way to the broker: where its requests go, and its connections over HTTP and WebSocket."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import Any
from urllib.parse import quote, urlsplit

from triplewire.broker.errors import BrokerMisbehaved, ProtocolError
from triplewire.broker.model import Query, Update
from triplewire.broker.wire.item_json import encode_object
from triplewire.broker.wire.item_reader import ItemReader
from triplewire.broker.wire.media import N_TRIPLES, TSV, essence
from triplewire.clients.application import Addressed, Application
from triplewire.clients.async_subscriber import AsyncSubscriber
from triplewire.clients.callbacks import Callbacks
from triplewire.clients.live_query import LiveQuery
from triplewire.clients.protocol.addresses import Addresses, socket_url
from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.protocol.exchange import AsyncHttpDriver
from triplewire.clients.protocol.flows import Call, Method, Reply, SparqlFlows
from triplewire.clients.settings import ClientSettings

from .errors import ToolRefused
from .limits import Limits
from .rows import CutAnswer, fitting

STREAM_PORTS = {"http": 8001, "https": 8444}
_ANSWERS = f"{TSV.media_type}, {N_TRIPLES.media_type};q=0.9"
_CATALOGUE = "application/ld+json"
_ITEMS = "application/ztreamy-stream"


@dataclass(frozen=True, slots=True)
class Addressing:
    """Where requests go: to the broker at `url`, or, where that is None, where the profile sends them.

    One of the two is there.  `streams` is the base of the stream port, as `http://localhost:8001`.
    """

    url: str | None
    application: Application | None
    streams: str

    def query(self, text: str, values: Mapping[str, object] | None = None) -> Addressed[Query]:
        """A SPARQL text, or with a profile also a query's id; raises ProfileError."""
        if self.application is None:
            return Addressed(Query(text), self._at.query)
        to = self.application.query(text, values or {})
        return to if self.url is None else replace(to, url=self._at.query, method=Method.POST)

    def update(self, text: str, values: Mapping[str, object] | None = None) -> Addressed[Update]:
        """As `query`."""
        if self.application is None:
            return Addressed(Update(text), self._at.update)
        to = self.application.update(text, values or {})
        return to if self.url is None else replace(to, url=self._at.update, method=Method.POST)

    def subscription(self, text: str, values: Mapping[str, object] | None = None) -> Addressed[Query]:
        """As `query`."""
        if self.application is None:
            return Addressed(Query(text), self._at.subscribe)
        to = self.application.subscription(text, values or {})
        return to if self.url is None else replace(to, url=socket_url(self.url))

    @property
    def _at(self) -> Addresses:
        assert self.url is not None  # without a profile it was given
        return Addresses.of(self.url)


def streams_beside(url: str) -> str:
    """Where the stream port of a broker is by default: on the host of its HTTP port."""
    parts = urlsplit(url)
    host = parts.hostname or "localhost"
    return f"{parts.scheme}://{f'[{host}]' if ':' in host else host}:{STREAM_PORTS[parts.scheme]}"


class Link:
    """Asks and changes a broker as one caller."""

    def __init__(self, settings: ClientSettings, authorization: Authorization | None, limits: Limits) -> None:
        self._settings = settings
        self._authorization = authorization
        self._limits = limits
        self._flows = SparqlFlows(settings, authorization)
        self._driver = AsyncHttpDriver(settings)
        self._subscribers: dict[str, AsyncSubscriber] = {}  # by URL: a profile names a few

    async def query(self, to: Addressed[Query], rows: int) -> dict[str, Any]:
        """The answer, cut where it is long; raises ClientError."""
        reply = await self._driver.run(self._flows.download(to.url, to.operation, _ANSWERS))
        media_type = essence(reply.headers.get("content-type"))
        if media_type not in {TSV.media_type, N_TRIPLES.media_type}:
            await reply.stream.aclose()
            raise BrokerMisbehaved(f"the answer is neither TSV nor N-Triples, but {media_type or 'untyped'}")
        answer = CutAnswer(self._limits, rows, triples=media_type == N_TRIPLES.media_type)
        whole = await self._read(reply, answer.feed)
        return answer.document(whole=whole)

    async def update(self, to: Addressed[Update]) -> None:
        """Make an update, by the method that its address wants; raises ClientError."""
        await self._driver.run(self._flows.update(to.url, to.operation, to.method))

    async def follow(self, to: Addressed[Query], callbacks: Callbacks) -> LiveQuery:
        """Subscribe; raises ClientError."""
        if to.url not in self._subscribers:
            self._subscribers[to.url] = AsyncSubscriber(
                to.url, settings=self._settings, authorization=self._authorization
            )
        return await self._subscribers[to.url].follow(to.operation, None, callbacks)

    async def leave(self, url: str, live: LiveQuery) -> None:
        """Unsubscribe; raises ConnectionLost where nobody confirms it."""
        subscriber = self._subscribers.get(url)
        if subscriber is not None:
            await subscriber.unsubscribe(live)

    async def streams(self, base: str) -> list[dict[str, Any]]:
        """What the stream port at `base` has; raises ClientError."""
        data = await self._get(f"{base}/streams", _CATALOGUE)
        try:
            return [_stream(dataset) for dataset in json.loads(data)["dcat:dataset"]]
        except (ValueError, KeyError, TypeError, RecursionError) as error:
            raise BrokerMisbehaved(f"{base}/streams is no catalogue of streams") from error

    async def items(self, base: str, name: str, count: int, last_seen: str | None) -> dict[str, Any]:
        """The newest items of a stream that are kept, or those behind `last_seen`; raises ClientError."""
        params: tuple[tuple[str, str], ...] = (("past-events-limit", str(count)), ("non-blocking", "1"))
        params += (("last-seen", last_seen),) if last_seen else ()
        data = await self._get(f"{base}/{quote(name, safe='')}/long-polling", _ITEMS, params)
        reader = ItemReader()
        try:
            items = [*reader.feed(data), *reader.finish()]
        except ProtocolError as error:
            raise BrokerMisbehaved(f"the stream's items can't be read: {error}") from error
        newest_first = [json.loads(encode_object(item)) for item in reversed(items)]
        kept, _ = fitting(newest_first, count, self._limits.answer_bytes)
        document: dict[str, Any] = {"items": kept[::-1], "count": len(items)}
        if len(kept) < len(items):
            document["note"] = f"Cut: the newest {len(kept)} of {len(items)} items fit; ask for fewer."
        return document

    async def close(self) -> None:
        """Close every connection; what is subscribed ends with it."""
        for subscriber in tuple(self._subscribers.values()):
            await subscriber.close()
        await self._driver.close()

    async def _get(self, url: str, accept: str, params: tuple[tuple[str, str], ...] = ()) -> bytes:
        call = Call("GET", url, params, safe=True, streamed=True)
        reply = await self._driver.run(self._flows.exchange(call, accept))
        data = bytearray()

        def take(chunk: bytes) -> bool:
            data.extend(chunk)
            return len(data) <= self._limits.scanned_bytes

        if not await self._read(reply, take):
            raise ToolRefused(
                f"{url} has more than the {self._limits.scanned_bytes} bytes that are read; ask for fewer"
            )
        return bytes(data)

    async def _read(self, reply: Reply, take: Callable[[bytes], bool]) -> bool:
        """Give the body to `take` while it wants more; whether that was all of it."""
        chunks = self._driver.chunks(reply)
        try:
            async for chunk in chunks:
                if not take(chunk):
                    return False
        finally:
            await chunks.aclose()
            await reply.stream.aclose()
        return True


def _stream(dataset: dict[str, Any]) -> dict[str, Any]:
    times = dataset.get("dct:temporal", {})
    return {
        "name": dataset["@id"].rpartition("/")[2],
        "title": dataset["dct:title"],
        "kind": dataset["dct:type"],
        "items_per_second": dataset["tw:itemsPerSecond"],
        "items_kept": dataset["tw:itemsKept"],
        "oldest": times.get("dcat:startDate"),
        "newest": times.get("dcat:endDate"),
        "url": f"{dataset['@id']}/stream",
    }
