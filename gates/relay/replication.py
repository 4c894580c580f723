"""Replication of a stream through an overlay: local events go to the other nodes, and their events arrive here.

**A publisher gets its response once its events are stored locally and have been sent to the overlay.** Before
the stream accepts anything, it asks the replicator whether sending is possible; if not, the request fails without any
effect. If events are accepted but sending fails anyway, the publisher gets an error, the events are retried in the
background, and nothing new is accepted until they are out. A publisher that repeats them gets its response after they
have been sent.

Events are sent as the local stream stored them, with a timestamp and with the stream's Source-Id among their
Aggregator-Ids. Events from other nodes arrive once each, in their publisher's order. A gap marker
(`broker/wire/gap_markers.py`) takes the place of events that could not be recovered.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Protocol

from triplewire.broker.config.overlay import RelayConfig
from triplewire.broker.errors import BrokerError, EngineError, Overloaded, ShuttingDown
from triplewire.broker.runtime.backoff import Backoff
from triplewire.broker.wire.event_bodies import validate_event_body
from triplewire.broker.wire.gap_markers import MissingEvents, create_gap_marker
from triplewire.broker.wire.items import HEARTBEAT_COMMAND, Item, ItemError
from triplewire.gates.relay.chains.checkpoints import PublisherChainCheckpoints
from triplewire.gates.relay.chains.gaps import EventSink
from triplewire.gates.stream.entry import StreamEntry, StreamEntryBatch
from triplewire.gates.stream.feed import Feed, FeedWrapper, PublishEventsResult
from triplewire.gates.stream.sources.publishing import publish_with_retry
from triplewire.gates.stream.stream import Stream

log = logging.getLogger("triplewire.gates.relay")

_FIRST_RETRY_DELAY_S = 0.2
_MAX_RETRY_DELAY_S = 5.0
_CLOSE_TIMEOUT_S = 5.0  # for events that are still unsent when the stream closes
_EVENT_STORAGE_TIMEOUT_S = 5.0  # for storing received events, before the stream counts as unavailable


class Replicator(Protocol):
    """Interface of the node that exchanges a stream's events with other nodes. All calls run on the event loop."""

    def add_stream(self, stream: str, sink: EventSink, checkpoints: PublisherChainCheckpoints | None = None) -> None:
        """Register a local stream. Other nodes' events go to `sink`; a persistent stream passes its `checkpoints`."""

    async def remove_stream(self, stream: str) -> None:
        """Unregister a local stream."""

    def set_consumer_count(self, stream: str, consumers: int) -> None:
        """Record the number of a stream's local consumers. This is called whenever the number changes."""

    async def wait_until_allowed_to_publish(self, stream: str) -> None:
        """Wait until events can be published in `stream`. The first call makes this node a publisher.

        Raises:
            Overloaded: No tracker answered in time, or the node is cut off from the overlay.
            Forbidden: The tracker does not allow this node to publish.
        """

    def is_stream_available(self, stream: str) -> bool:
        """Return whether the stream is replicated here, and not cut off from other relays for over `relay.dial_s`."""

    def report_shared_source_id(self, stream: str) -> None:
        """Record that a stream has dropped events of another relay, which uses the same `source_id`."""

    async def publish_events(self, stream: str, events: Sequence[Item]) -> None:
        """Send events to the other relays that carry the stream, and return once they have been sent.

        The events are numbered before the first `await`, so concurrent calls keep their order.

        Raises:
            BrokerError: The events were not sent, and will not be.
        """


@dataclass(slots=True)
class ReplicatedEventCounts:
    """Event counters of one replicated stream since it was opened. The field names are keys of `/health`."""

    carried: int = 0  # events sent to other nodes
    came: int = 0  # events received from other nodes
    unfit: int = 0  # received events that were dropped because they would break consumers
    gaps: int = 0  # gap markers


@dataclass(slots=True)
class _PendingPublish:
    """The numbers of locally published events that are still to be sent.

    `send_result_future` resolves to an error or None.
    """

    first_event_number: int
    last_event_number: int
    send_result_future: asyncio.Future[BrokerError | None] = field(repr=False)


class ReplicatedStreamFeed(FeedWrapper):
    """A stream wrapper that sends locally published events to other relays, and stores their events in `feed`."""

    def __init__(
        self,
        feed: Feed,
        replicator: Replicator,
        retry_delay_s: float = _FIRST_RETRY_DELAY_S,
        checkpoints: PublisherChainCheckpoints | None = None,
        store_timeout_s: float = _EVENT_STORAGE_TIMEOUT_S,
    ) -> None:
        """Wrap `feed` and register it with the replicator.

        `feed` stores both local and received events. If the stream is persistent, `checkpoints` holds its position in
        each chain. Unsent events are first retried after `retry_delay_s`, and the delay doubles with each failure.
        The stream counts as unavailable while storing received events takes longer than `store_timeout_s`.
        """
        super().__init__(feed)
        self.event_counts = ReplicatedEventCounts()
        self.consumer_count = 0
        self._replicator = replicator
        self._checkpoints = checkpoints
        self._store_timeout_s = store_timeout_s
        self._event_storage_started_at: float | None = None  # set while received events are being stored
        self._retry_delay_s = retry_delay_s
        # Accepted in this iteration of the event loop.
        self._pending_publishes: deque[_PendingPublish] = deque()
        self._send_tasks: set[asyncio.Task[None]] = set()
        self._unsent_events: list[Item] = []  # accepted, but sending them failed
        self._retry_task: asyncio.Task[None] | None = None
        self._is_closing = False
        # Events up to this number were stored by an earlier process, which may not have sent them.
        self._last_event_number_before_restart = feed.history.last_event_number
        self._resent_event_numbers: set[int] = set()
        self._remove_event_listener = feed.add_event_listener(self._on_batch_stored)
        replicator.add_stream(feed.name, self, checkpoints)

    @property
    def unsent_event_count(self) -> int:
        """Number of accepted events whose sending failed and is being retried."""
        return len(self._unsent_events)

    def is_available(self) -> bool:
        """Return whether other relays' events arrive and can be stored. A full disk, for example, prevents that."""
        since = self._event_storage_started_at
        if since is not None and asyncio.get_running_loop().time() - since > self._store_timeout_s:
            return False
        return self._replicator.is_stream_available(self.name)

    def adjust_consumer_count(self, change: int) -> None:
        """Adjust the number of consumers by `change`, and report it to the replicator."""
        self.consumer_count += change
        if not self._is_closing:
            self._replicator.set_consumer_count(self.name, self.consumer_count)

    async def publish(self, events: Sequence[Item], publisher: str) -> PublishEventsResult:
        """Store events locally, and return once they have also been sent to the other relays.

        Raises:
            BrokerError: The feed refused the events, or they could not be sent. Events that were stored are retried.
        """
        await self._replicator.wait_until_allowed_to_publish(self.name)
        if self._is_closing:
            raise ShuttingDown(f"the stream {self.name} has left its overlay")
        self._raise_if_events_unsent()
        # Canceling the request during the stream's disk sync would store the events without forwarding them.
        storing = asyncio.ensure_future(self._store_for_sending(events, publisher))
        receipt, sent = await asyncio.shield(storing)
        if sent is not None and (error := await asyncio.shield(sent)) is not None:
            raise error
        if receipt.duplicate_event_count:
            await self._wait_until_sent()
        return receipt

    async def _store_for_sending(
        self, events: Sequence[Item], publisher: str
    ) -> tuple[PublishEventsResult, asyncio.Future[BrokerError | None] | None]:
        """Store events, and return the receipt with a future for the outcome of sending the new ones, if any."""
        inherited_entries = self._find_entries_from_before_restart(events)
        receipt = await self._wrapped_feed.publish(events, publisher)
        if self._is_closing or self.closed:  # The publisher's retry after the restart sends them.
            raise ShuttingDown(f"the stream {self.name} has left its overlay")
        if inherited_entries:
            self._resent_event_numbers.update(entry.event_number for entry in inherited_entries)
            self._start_send_task([entry.event for entry in inherited_entries], [])
        if not receipt.accepted_event_count:
            return receipt, None
        sent = asyncio.get_running_loop().create_future()
        first_number = receipt.last_event_number - receipt.accepted_event_count + 1
        self._pending_publishes.append(_PendingPublish(first_number, receipt.last_event_number, sent))
        return receipt, sent

    async def accept_events(self, events: Sequence[Item], publisher: str) -> None:
        """Store events from another node, dropping invalid ones. This waits if the store lags behind."""
        valid_events = [event for event in events if self._has_valid_body(event)]
        self.event_counts.came += len(valid_events)
        self.event_counts.unfit += len(events) - len(valid_events)
        if valid_events and self._seems_to_have_looped_back(valid_events[0]):
            self._replicator.report_shared_source_id(self.name)
        await self._store_events(valid_events, publisher)

    def _seems_to_have_looped_back(self, event: Item) -> bool:
        """Return whether another node has published an event under this stream's ID, so that the stream drops it."""
        has_own_id = event.aggregator_ids[-1:] == (self.source_id,)
        return has_own_id and self.history.find_entry_by_event_id(event.event_id) is None

    async def report_lost_events(self, chain: str, publisher: str, first: int, last: int) -> None:
        """Publish a marker event that tells consumers that a publisher's events `first` to `last` are lost."""
        self.event_counts.gaps += 1
        log.warning("%s: events %d to %d of chain %s are lost", self.name, first, last, chain)
        marker = create_gap_marker(MissingEvents(chain, publisher, first, last), self.source_id)
        await self._store_events([marker], publisher)

    async def _store_events(self, events: Sequence[Item], publisher: str) -> None:
        self._event_storage_started_at = asyncio.get_running_loop().time()
        try:
            await publish_with_retry(self._wrapped_feed, events, publisher or "the overlay")
        finally:
            self._event_storage_started_at = None
        if self._checkpoints is not None and self.closed:
            self._checkpoints.stop_updating()  # It is unknown whether the events were stored.

    async def close(self) -> None:
        """Stop accepting events, wait briefly for the accepted ones to be sent, and leave the relay network."""
        if self._is_closing:
            return
        self._is_closing = True
        if pending := self._get_sends_in_progress():
            await asyncio.wait(pending, timeout=_CLOSE_TIMEOUT_S)
        self._remove_event_listener()
        if self._retry_task is not None:
            self._retry_task.cancel()
            await asyncio.gather(self._retry_task, return_exceptions=True)
        if self._unsent_events:
            log.warning("%s: %d events were not sent to the overlay", self.name, len(self._unsent_events))
        await self._replicator.remove_stream(self.name)

    def _on_batch_stored(self, batch: StreamEntryBatch) -> None:
        """Send other relays the locally published events of a batch that the stream has just stored."""
        if self._checkpoints is not None:
            for entry in batch.entries:
                if entry.event.command != HEARTBEAT_COMMAND:  # Such commands are not stored.
                    self._checkpoints.set_last_stream_event_number(entry.event_number)
        events: list[Item] = []
        sent_futures: list[asyncio.Future[BrokerError | None]] = []
        for entry in batch.entries:
            if not self._pending_publishes:
                break
            publish = self._pending_publishes[0]
            if entry.event_number >= publish.first_event_number:
                events.append(entry.event)
            if entry.event_number == publish.last_event_number:
                sent_futures.append(self._pending_publishes.popleft().send_result_future)
        if events:
            self._start_send_task(events, sent_futures)

    def _start_send_task(self, events: list[Item], sent_futures: list[asyncio.Future[BrokerError | None]]) -> None:
        """Send events in a task of their own, so that they are sent even if the publisher's request is cancelled."""
        task = asyncio.get_running_loop().create_task(self._send_or_schedule_retry(events, sent_futures))
        self._send_tasks.add(task)
        task.add_done_callback(self._send_tasks.discard)

    async def _send_or_schedule_retry(
        self, events: list[Item], sent_futures: list[asyncio.Future[BrokerError | None]]
    ) -> None:
        error = await self._try_send_events(events)
        if error is not None:
            self._unsent_events += events
            if self._retry_task is None:
                self._retry_task = asyncio.get_running_loop().create_task(self._retry_unsent_events())
        for sent in sent_futures:
            if not sent.done():
                sent.set_result(error)

    async def _try_send_events(self, events: list[Item], *, is_retry: bool = False) -> BrokerError | None:
        """Send events, and return the error if that fails. A retry first checks that publishing is still possible."""
        try:
            if is_retry:
                await self._replicator.wait_until_allowed_to_publish(self.name)
            await self._replicator.publish_events(self.name, events)
        except BrokerError as error:
            log.warning("%s: failed to send %d events: %.200s", self.name, len(events), error.description)
            return error
        except Exception:
            log.exception("%s: failed to send %d events", self.name, len(events))
            return EngineError(f"the events were stored in {self.name}, but could not be sent to the overlay")
        self.event_counts.carried += len(events)
        return None

    async def _retry_unsent_events(self) -> None:
        backoff = Backoff(self._retry_delay_s, _MAX_RETRY_DELAY_S, jitter=False)
        while self._unsent_events:
            await asyncio.sleep(backoff.next_delay_s())
            events = self._unsent_events[:]
            if await self._try_send_events(events, is_retry=True) is None:
                del self._unsent_events[: len(events)]
        self._retry_task = None

    async def _wait_until_sent(self) -> None:
        """Wait for all sends in progress, because the original of a duplicate event may be among them."""
        if pending := self._get_sends_in_progress():
            await asyncio.wait(pending)
        self._raise_if_events_unsent()

    def _get_sends_in_progress(self) -> set[asyncio.Future[Any]]:
        return {*self._send_tasks, *(publish.send_result_future for publish in self._pending_publishes)}

    def _raise_if_events_unsent(self) -> None:
        if self._unsent_events:
            raise Overloaded(f"{len(self._unsent_events)} events of {self.name} have not been sent to the overlay yet")

    def _find_entries_from_before_restart(self, events: Sequence[Item]) -> list[StreamEntry]:
        """Return the stored copies of those `events` that were accepted before a restart and perhaps never sent."""
        if not self._last_event_number_before_restart:
            return []
        history = self._wrapped_feed.history
        if history.first_event_number > self._last_event_number_before_restart:
            self._last_event_number_before_restart = 0
            self._resent_event_numbers.clear()
            return []
        numbers = {
            history.find_last_seen_event_number(event.event_id) or self._last_event_number_before_restart + 1
            for event in events
        } - self._resent_event_numbers
        return [
            entry
            for number in sorted(numbers)
            if number <= self._last_event_number_before_restart
            for entry in history.entries_after_event_number(number - 1, up_to=number).entries
        ]

    def _has_valid_body(self, event: Item) -> bool:
        """Return whether consumers can parse the event. The node that published it may not have checked."""
        try:
            validate_event_body(event)
        except ItemError as error:
            log.warning("%s: dropped an invalid event from another node: %.200s", self.name, error)
            return False
        return True


def replicate_stream(
    stream: Stream, feed: Feed, replicator: Replicator, config: RelayConfig, folder: Path | None
) -> ReplicatedStreamFeed:
    """Wrap `feed` so that it exchanges its events with other relays. Checkpoints go into `folder`, if given.

    `feed` is `stream` itself or a wrapper of it.
    """
    checkpoints = None
    if folder is not None:
        path = folder / f"{stream.name}.places"
        checkpoints = PublisherChainCheckpoints(path, stream.source_id, stream.history.last_event_number, config.chains)
    overlay_feed = ReplicatedStreamFeed(feed, replicator, checkpoints=checkpoints, store_timeout_s=config.dial_s)
    stream.are_other_relays_reachable = overlay_feed.is_available
    return overlay_feed
