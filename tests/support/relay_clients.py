"""HTTP consumers and publishers for an overlay's streams. Each runs until its `async with` block ends."""

from __future__ import annotations

import asyncio
import time
from contextlib import suppress
from typing import TYPE_CHECKING, Self

from support.overlay import items
from triplewire.broker.errors import ClientError
from triplewire.broker.wire.gap_markers import parse_gap_marker
from triplewire.clients.streams.consumer import AsyncStreamConsumer
from triplewire.clients.streams.publisher import AsyncStreamPublisher
from triplewire.clients.streams.settings import StreamSettings

if TYPE_CHECKING:
    from triplewire.broker.wire.gap_markers import MissingEvents
    from triplewire.clients.streams.following import Gap

_RETRY_DELAY_S = 0.3


class RecordingConsumer:
    """A stream consumer that records the IDs of its events in `given`, with gap markers in their places."""

    def __init__(self, *urls: str, region: str = "") -> None:
        self.given: list[str | MissingEvents] = []
        self.times: dict[str | MissingEvents, float] = {}
        self.reported_gaps: list[Gap] = []
        self.reconnections = 0
        settings = StreamSettings(region=region, backoff_longest_s=1.0)
        self._consumer = AsyncStreamConsumer(
            *urls,
            settings=settings,
            on_gap=self.reported_gaps.append,
            on_reconnect=self._on_reconnect,
            commands=True,
        )
        self._task: asyncio.Task[None] | None = None

    def _on_reconnect(self) -> None:
        self.reconnections += 1

    async def __aenter__(self) -> Self:
        self._task = asyncio.create_task(self._consume())
        return self

    async def __aexit__(self, *_: object) -> None:
        assert self._task is not None
        await self._consumer.close()
        await self._task

    async def _consume(self) -> None:
        async for item in self._consumer:
            entry = parse_gap_marker(item) or item.event_id
            self.times[entry] = time.monotonic()
            self.given.append(entry)

    @property
    def relay(self) -> str:
        """URL of the relay that the consumer reads from, or last read from."""
        return self._consumer._session._servers.current_relay_url or ""

    @property
    def ids(self) -> list[str]:
        """The IDs of the received events, without the gap markers."""
        return [each for each in self.given if isinstance(each, str)]

    @property
    def gaps(self) -> list[MissingEvents]:
        """The received gap markers."""
        return [each for each in self.given if not isinstance(each, str)]


class SteadyPublisher:
    """Publishes events of `source` at a steady rate, retrying each until it is accepted. `sent` has their IDs."""

    def __init__(self, url: str, source: str, per_s: float = 20.0) -> None:
        self.sent: dict[str, list[str]] = {source: []}
        self.refused = 0
        self._source = source
        self._per_s = per_s
        self._publisher = AsyncStreamPublisher(url)
        self._ends = asyncio.Event()
        self._task: asyncio.Task[None] | None = None

    async def __aenter__(self) -> Self:
        self._task = asyncio.create_task(self._publish_steadily())
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.stop()
        await self._publisher.close()

    async def stop(self) -> None:
        """Stop publishing, after the current event has been accepted."""
        self._ends.set()
        assert self._task is not None
        await self._task

    async def _publish_steadily(self) -> None:
        sent = self.sent[self._source]
        started_at = time.monotonic()
        while not self._ends.is_set():
            events = items(1, self._source)
            sent += [item.event_id for item in events]
            while True:
                try:
                    await self._publisher.publish(*events)
                    break
                except ClientError:
                    self.refused += 1
                    await asyncio.sleep(_RETRY_DELAY_S)
            with suppress(TimeoutError):
                next_at = started_at + len(sent) / self._per_s
                await asyncio.wait_for(self._ends.wait(), max(0.0, next_at - time.monotonic()))
