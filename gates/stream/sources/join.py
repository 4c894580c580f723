"""Source for streams that are derived from other streams of the same broker: joins and filters.

Events are forwarded as soon as they are accepted, so a derived stream does not wait for its inputs' batches.
The order within each input is preserved. An event that already passed through the target stream carries its ID, and
is dropped.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from triplewire.gates.stream.feed import Feed
from triplewire.gates.stream.filters.configured import ConfiguredFilter

from .publishing import create_missed_period_marker, publish_with_retry
from .reader import HistoryReader

_READ_BATCH_SIZE = 256


class MergedStreamsSource:
    """Source that copies the new events of the streams `inputs` to `target_feed`, if they pass a filter."""

    def __init__(self, target_feed: Feed, inputs: Sequence[Feed], event_filter: ConfiguredFilter) -> None:
        self._target_feed = target_feed
        self._event_filter = event_filter
        self._input_feeds_and_readers = [(feed, HistoryReader(feed, feed.history.last_event_number)) for feed in inputs]

    @property
    def missed_event_count(self) -> int:
        """The number of events that were evicted from the input streams' histories before they could be copied."""
        return sum(reader.missed_event_count for _, reader in self._input_feeds_and_readers)

    async def run(self) -> None:
        """Copy the events that pass the filter from the input streams to the target, until all inputs have ended."""
        async with asyncio.TaskGroup() as tasks:
            for feed, reader in self._input_feeds_and_readers:
                tasks.create_task(self._forward_events(feed, reader))

    async def _forward_events(self, feed: Feed, reader: HistoryReader) -> None:
        missed = reader.missed_event_count
        since = feed.history.clock()
        async for entries in reader.iter_entry_batches(_READ_BATCH_SIZE):
            events = [entry.event for entry in entries if self._event_filter.accepts_event(entry.event)]
            if reader.missed_event_count > missed:
                missed = reader.missed_event_count
                events.insert(0, create_missed_period_marker(self._target_feed, since, entries[0].accepted_at))
            since = entries[-1].accepted_at
            if events:
                await publish_with_retry(self._target_feed, events, feed.name)
