"""Publishers to a stream: `StreamPublisher` blocks, `AsyncStreamPublisher` is for asyncio.

A server answers when it has taken the items, before anybody has got them.  It takes a POST whole or not at all, and passes
over an id that is in its history: so one whose answer was lost can be sent again.  For many small items without waiting for
each answer there is `continuous.py`.
"""

from __future__ import annotations

import gzip
from collections.abc import Iterable, Iterator, Sequence

import httpx

from triplewire.broker.wire.item_json import encode_array
from triplewire.broker.wire.items import Item, encode_item
from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.protocol.closing import AsyncClosing, Closing
from triplewire.clients.protocol.exchange import AsyncHttpDriver, HttpDriver
from triplewire.clients.protocol.flows import Call, Flow, Flows

from .addresses import published_url
from .settings import StreamSettings

EVENTS = "application/ztreamy-event"
_ANSWERS = "application/json, */*;q=0.1"


class PublishFlows(Flows):
    """Makes the flows; `as_json` sends JSON instead of items, `compressed` as gzip."""

    def __init__(
        self,
        settings: StreamSettings,
        authorization: Authorization | None,
        *,
        as_json: bool,
        compressed: bool,
    ) -> None:
        super().__init__(settings, authorization)
        self._most_items = settings.post_items
        self._most_bytes = settings.post_bytes
        self._as_json = as_json
        self._compressed = compressed

    def publish(self, url: str, items: Iterable[Item]) -> Flow[None]:
        """Send them, in one POST or in several; returns when the last has been taken.

        Raises:
            BrokerRefused: one of the POSTs was not taken, and no later one was sent.
            ConnectionLost: it may have been taken, or not.
        """
        for batch in batches(items, self._most_items, self._most_bytes):
            yield from self.exchange(self._call(url, batch), _ANSWERS)

    def _call(self, url: str, items: Sequence[Item]) -> Call:
        if self._as_json:
            body, media_type = encode_array(items), "application/json"
        else:
            body, media_type = b"".join(map(encode_item, items)), EVENTS
        headers = {"content-type": media_type}
        if self._compressed:
            body = gzip.compress(body, 6, mtime=0)
            headers["content-encoding"] = "gzip"
        return Call("POST", url, (), headers, body, safe=True)


def batches(items: Iterable[Item], most_items: int, most_bytes: int) -> Iterator[list[Item]]:
    """The items in order, in batches of at most so many items, and of so many bytes where they are more than one."""
    batch: list[Item] = []
    size = 0
    for item in items:
        length = len(encode_item(item))
        if batch and (len(batch) >= most_items or size + length > most_bytes):
            yield batch
            batch, size = [], 0
        batch.append(item)
        size += length
    if batch:
        yield batch


class StreamPublisher(Closing):
    """Publishes events to a stream.  Threads can share a publisher, which keeps its connections.

    `url` is the stream's (`http://localhost:8001/events`); `compressed` sends gzip, `as_json` JSON.
    """

    def __init__(  # noqa: PLR0913 - all but one are keywords
        self,
        url: str,
        *,
        settings: StreamSettings | None = None,
        authorization: Authorization | None = None,
        as_json: bool = False,
        compressed: bool = False,
        transport: httpx.BaseTransport | None = None,
    ) -> None:
        settings = settings or StreamSettings()
        self._url = published_url(url)
        self._flows = PublishFlows(settings, authorization, as_json=as_json, compressed=compressed)
        self._driver = HttpDriver(settings, transport=transport)

    def publish(self, *items: Item) -> None:
        """Publish events in order; returns when the server has accepted them.

        Events of one POST (`post_items`, `post_bytes`) are accepted all or none.

        Raises:
            BrokerRefused: the server's own error; earlier POSTs were accepted.
            ConnectionLost: it can't be reached, or did not respond: the events may have been accepted.
                Publishing them again is harmless while the server's history has their IDs.
        """
        self._driver.run(self._flows.publish(self._url, items))

    def close(self) -> None:
        """Close the connections."""
        self._driver.close()


class AsyncStreamPublisher(AsyncClosing):
    """`StreamPublisher` for asyncio."""

    def __init__(  # noqa: PLR0913 - all but one are keywords
        self,
        url: str,
        *,
        settings: StreamSettings | None = None,
        authorization: Authorization | None = None,
        as_json: bool = False,
        compressed: bool = False,
        transport: httpx.AsyncBaseTransport | None = None,
    ) -> None:
        settings = settings or StreamSettings()
        self._url = published_url(url)
        self._flows = PublishFlows(settings, authorization, as_json=as_json, compressed=compressed)
        self._driver = AsyncHttpDriver(settings, transport=transport)

    async def publish(self, *items: Item) -> None:
        """As `StreamPublisher.publish`."""
        await self._driver.run(self._flows.publish(self._url, items))

    async def close(self) -> None:
        """As `StreamPublisher.close`."""
        await self._driver.close()
