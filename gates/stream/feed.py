"""`Feed`, the interface of a stream for the code that serves its consumers.

A feed is a stream in this process, a worker's copy of one, or a filtered view of one.

**A consumer joins without gaps or duplicates** within one iteration of the event loop. It is sent
`history.replay` up to `last_sent_event_number`, and then the part of each batch beyond that
(`StreamFanout.add_consumer`). A consumer without a `last-seen` ID or a limit receives only whole batches. A consumer
that has already seen a pending event on /priority receives one partial batch.

An implementation must add an entry to `history` when it is accepted, not when it is sent, and must keep
`last_sent_event_number` at the end of the last batch.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from typing import Generic, NamedTuple, Protocol, TypeVar

from triplewire.broker.config import StreamConfig
from triplewire.broker.errors import Forbidden
from triplewire.broker.rights import GraphSet
from triplewire.broker.wire.items import Item
from triplewire.gates.stream.replay.buffer import ReplayBuffer

from .entry import StreamEntry, StreamEntryBatch

_log = logging.getLogger("triplewire.gates.stream")
T = TypeVar("T")


class PublishEventsResult(NamedTuple):
    """Result of publishing events: how many were accepted or dropped, and the last assigned number or 0.

    An event is dropped if it is a duplicate, or has looped back to this stream through relays.
    """

    accepted_event_count: int
    duplicate_event_count: int
    looped_back_event_count: int
    last_event_number: int

    @property
    def dropped_event_count(self) -> int:
        """The number of events that were dropped because the stream has had them before."""
        return self.duplicate_event_count + self.looped_back_event_count


class Feed(Protocol):
    """Interface of an event stream, for publishing to it and listening to it. It is used only on the event loop."""

    name: str  # as in URLs
    config: StreamConfig
    source_id: str  # appended to the Aggregator-Ids of its events
    source_graphs: GraphSet  # whose data its events carry
    history: ReplayBuffer  # includes events that wait for the next batch

    @property
    def last_sent_event_number(self) -> int:
        """The number of the last event that was sent in a batch, or 0."""

    @property
    def heartbeat_interval_s(self) -> float:
        """The longest time between two events or heartbeats sent to a consumer, or 0 if there is no guarantee."""

    @property
    def is_cut_off_from_relays(self) -> bool:
        """Whether the stream's other relays have been unreachable for so long that consumers should leave."""

    @property
    def closed(self) -> bool:
        """Whether the stream has ended, and no longer accepts or sends events."""

    def add_batch_listener(self, on_batch: Callable[[StreamEntryBatch], None]) -> Callable[[], None]:
        """Call `on_batch` with each batch, in order. Return a function that removes the listener."""

    def add_event_listener(self, on_entries: Callable[[StreamEntryBatch], None]) -> Callable[[], None]:
        """Call `on_entries` with new events, without batching delay. Return a function that removes the listener."""

    def add_close_listener(self, on_close: Callable[[], None]) -> Callable[[], None]:
        """Call `on_close` once after the stream's last batch. Return a function that removes the listener."""

    def adjust_consumer_count(self, delta: int) -> None:
        """Add `delta` to the number of the stream's consumers, which includes long polls and internal readers."""

    def record_batch_send_duration(self, seconds: float) -> None:
        """Report how long writing a batch to consumers took.

        The delay for which the stream collects events into a batch adapts to the slowest report.
        """

    async def publish(self, events: Sequence[Item], publisher: str) -> PublishEventsResult:
        """Add all of the events to the stream or none, and return the counts of accepted and dropped events.

        This returns before the events are sent to consumers.

        Raises:
            BrokerError: The publisher may not publish an event, the history cannot be written, or the stream
                is closed.
        """

    async def read_initial_results(self) -> StreamEntry:
        """Return an event with the present results of the stream's query, and the number of the last event in them.

        Raises:
            BrokerError: The stream has no query, or the query has no results yet.
        """


class FeedWrapper:
    """Base class for views of an event stream, which delegates every member of `Feed` to the wrapped stream."""

    def __init__(self, wrapped_feed: Feed) -> None:
        self._wrapped_feed = wrapped_feed
        self.name = wrapped_feed.name
        self.config = wrapped_feed.config
        self.source_id = wrapped_feed.source_id
        self.source_graphs = wrapped_feed.source_graphs
        self.history = wrapped_feed.history

    @property
    def last_sent_event_number(self) -> int:
        """The number of the last event that the wrapped feed sent in a batch."""
        return self._wrapped_feed.last_sent_event_number

    @property
    def heartbeat_interval_s(self) -> float:
        """The longest time between two events or heartbeats of the wrapped stream, or 0 if there is no guarantee."""
        return self._wrapped_feed.heartbeat_interval_s

    @property
    def is_cut_off_from_relays(self) -> bool:
        """Whether the other brokers that relay the wrapped stream have long been unreachable."""
        return self._wrapped_feed.is_cut_off_from_relays

    @property
    def closed(self) -> bool:
        """Whether the wrapped feed has ended."""
        return self._wrapped_feed.closed

    def add_batch_listener(self, on_batch: Callable[[StreamEntryBatch], None]) -> Callable[[], None]:
        """Call `on_batch` with each batch of the wrapped stream's events.

        Return a function that removes the listener.
        """
        return self._wrapped_feed.add_batch_listener(on_batch)

    def add_event_listener(self, on_entries: Callable[[StreamEntryBatch], None]) -> Callable[[], None]:
        """Register a listener for new events with the wrapped feed."""
        return self._wrapped_feed.add_event_listener(on_entries)

    def add_close_listener(self, on_close: Callable[[], None]) -> Callable[[], None]:
        """Register a callback for the end of the wrapped feed."""
        return self._wrapped_feed.add_close_listener(on_close)

    def adjust_consumer_count(self, delta: int) -> None:
        """Add `delta` to the wrapped feed's number of consumers."""
        self._wrapped_feed.adjust_consumer_count(delta)

    def record_batch_send_duration(self, seconds: float) -> None:
        """Tell the wrapped stream how long writing a batch to consumers took, so that it adapts its batching delay."""
        self._wrapped_feed.record_batch_send_duration(seconds)

    async def publish(self, events: Sequence[Item], publisher: str) -> PublishEventsResult:
        """Publish events to the wrapped feed."""
        return await self._wrapped_feed.publish(events, publisher)

    async def read_initial_results(self) -> StreamEntry:
        """Return the event with the present results of the wrapped feed's query."""
        return await self._wrapped_feed.read_initial_results()


class ReadOnlyDerivedFeed(FeedWrapper):
    """A read-only stream whose events come from a source such as a join, a filter, a relay or a subscription."""

    async def publish(self, events: Sequence[Item], publisher: str) -> PublishEventsResult:
        """Reject the events, because clients cannot publish to a derived stream.

        Raises:
            Forbidden: Always.
        """
        raise Forbidden(f"cannot publish to {self.name}: it is a {self.config.kind}")


class ListenerSet(Generic[T]):
    """Callbacks that are called in the order of registration. An exception in one does not affect the others.

    Listeners may be added or removed at any time, even during `notify`. A removed listener is not called again.
    """

    def __init__(self) -> None:
        self._listeners: dict[object, Callable[[T], None]] = {}

    def __len__(self) -> int:
        return len(self._listeners)

    def add(self, listener: Callable[[T], None]) -> Callable[[], None]:
        """Register a listener, and return an idempotent function that removes it."""
        key = object()
        self._listeners[key] = listener

        def remove() -> None:
            self._listeners.pop(key, None)

        return remove

    def notify(self, value: T) -> None:
        """Call every listener with `value`, and log any exceptions."""
        for key, listener in tuple(self._listeners.items()):
            if key in self._listeners:
                try:
                    listener(value)
                except Exception:  # noqa: BLE001 - the other listeners must still be called
                    _log.exception("stream listener failed")


class FeedListenersMixin:
    """Mixin with the listener methods of `Feed`, for feeds that notify their listeners themselves."""

    def __init__(self) -> None:
        self._batch_listeners: ListenerSet[StreamEntryBatch] = ListenerSet()
        self._event_listeners: ListenerSet[StreamEntryBatch] = ListenerSet()
        self._close_listeners: ListenerSet[None] = ListenerSet()

    def add_batch_listener(self, on_batch: Callable[[StreamEntryBatch], None]) -> Callable[[], None]:
        """Call `on_batch` with each batch. Return a function that removes the listener."""
        return self._batch_listeners.add(on_batch)

    def add_event_listener(self, on_entries: Callable[[StreamEntryBatch], None]) -> Callable[[], None]:
        """Call `on_entries` with new events, without batching delay. Return a function that removes the listener."""
        return self._event_listeners.add(on_entries)

    def add_close_listener(self, on_close: Callable[[], None]) -> Callable[[], None]:
        """Call `on_close` when the stream ends. Return a function that removes the listener."""
        return self._close_listeners.add(lambda _: on_close())
