"""Source for streams that are derived from other streams of the same broker: joins and filters.

Events are forwarded as soon as they are accepted, so a derived stream does not wait for its inputs' batches.
The order within each input is preserved, and no event is lost (`reader.py`). After a crash, a batch can be forwarded
again, and the target drops it by its IDs.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from triplewire.gates.stream.feed import Feed
from triplewire.gates.stream.filters.configured import ConfiguredFilter

from .publishing import publish_with_retry
from .reader import ReplayReader

_READ_BATCH_SIZE = 256


class MergedStreamsSource:
    """Source that copies the events that `readers` yield to `target_feed`, if they pass a filter."""

    def __init__(self, target_feed: Feed, readers: Sequence[ReplayReader], event_filter: ConfiguredFilter) -> None:
        self.readers = readers
        self._target_feed = target_feed
        self._event_filter = event_filter

    @property
    def last_error(self) -> str:
        """The reason why the filter has recently skipped an event without checking it, or ""."""
        return self._event_filter.losses.describe_problem()

    @property
    def missed_event_count(self) -> int:
        """The number of events that the filter has skipped without checking them."""
        return self._event_filter.losses.count

    async def run(self) -> None:
        """Copy the events that pass the filter from the input streams to the target, until all inputs have ended."""
        async with asyncio.TaskGroup() as tasks:
            for reader in self.readers:
                tasks.create_task(self._forward_events(reader))

    async def _forward_events(self, reader: ReplayReader) -> None:
        async for entries in reader.iter_entry_batches(_READ_BATCH_SIZE):
            events = [entry.event for entry in entries if self._event_filter.accepts_event(entry.event)]
            await publish_with_retry(self._target_feed, events, reader.feed.name)
            if self._target_feed.closed:
                return  # The batch stays unread, because the target may lack it.
