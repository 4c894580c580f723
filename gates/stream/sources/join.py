"""Source for streams that are derived from other streams of the same broker: joins and filters.

Events are forwarded as soon as they are accepted, so a derived stream does not wait for its inputs' batches.
The order within
each input is preserved. An event that already passed through the target stream carries its ID, and is dropped.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from triplewire.gates.stream.feed import Feed
from triplewire.gates.stream.filters.configured import EventFilter

from .joined import gap_marker, publish_with_retry
from .reader import StreamReader

_AT_ONCE = 256


class JoinedSource:
    """Source that copies the new events of the streams `inputs` to `target`, if they pass a filter."""

    def __init__(self, target: Feed, inputs: Sequence[Feed], event_filter: EventFilter) -> None:
        self._target = target
        self._passing = event_filter
        self._following = [(feed, StreamReader(feed, feed.history.last)) for feed in inputs]

    @property
    def missed(self) -> int:
        """The number of events that the inputs evicted before they were forwarded."""
        return sum(reader.missed for _, reader in self._following)

    async def run(self) -> None:
        """Forward events until all input streams have ended."""
        async with asyncio.TaskGroup() as tasks:
            for feed, reader in self._following:
                tasks.create_task(self._forward_events(feed, reader))

    async def _forward_events(self, feed: Feed, reader: StreamReader) -> None:
        missed, since = reader.missed, feed.history.clock()
        async for entries in reader.batches(_AT_ONCE):
            events = [entry.item for entry in entries if self._passing.passes(entry.item)]
            if reader.missed > missed:
                missed = reader.missed
                events.insert(0, gap_marker(self._target, since, entries[0].taken_at))
            since = entries[-1].taken_at
            if events:
                await publish_with_retry(self._target, events, feed.name)
