"""Streams made of streams of the same broker: a join takes the items of several, a filter those that pass.

Items go over as they are taken, not when they leave in a batch: a second stream adds no window of its own.  The order
within each stream is kept.  An item that has been here already bears this stream's id, and is not taken again.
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
    """Feeds `into` from the streams `of`, from now on."""

    def __init__(self, into: Feed, of: Sequence[Feed], passing: EventFilter) -> None:
        self._into = into
        self._passing = passing
        self._following = [(feed, StreamReader(feed, feed.history.last)) for feed in of]

    @property
    def missed(self) -> int:
        """Items that were let go of before they could be taken."""
        return sum(following.missed for _, following in self._following)

    async def run(self) -> None:
        """Until all of them have ended."""
        async with asyncio.TaskGroup() as tasks:
            for feed, following in self._following:
                tasks.create_task(self._pass_on(feed, following))

    async def _pass_on(self, feed: Feed, following: StreamReader) -> None:
        missed, since = following.missed, feed.history.clock()
        async for entries in following.batches(_AT_ONCE):
            items = [entry.item for entry in entries if self._passing.passes(entry.item)]
            if following.missed > missed:
                missed = following.missed
                items.insert(0, gap_marker(self._into, since, entries[0].taken_at))
            since = entries[-1].taken_at
            if items:
                await publish_with_retry(self._into, items, feed.name)
