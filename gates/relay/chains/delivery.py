"""The bounded queue that passes ordered batches and gap markers to a stream, one at a time.

A slow sink delays only itself. While its queue is full, new batches are not sequenced. They stay in the batch
cache, and are taken from there when the sink has caught up. Batches that the cache has evicted by then are an
ordinary gap: they are requested from neighbors, and reported by a marker if that fails.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Iterable
from typing import Final

from triplewire.broker.errors import BrokerError, ProtocolError
from triplewire.broker.wire.gap_markers import ANY_PUBLISHER_CHAIN_ID
from triplewire.gates.relay.protocol.signed_batches import unpack_events

from .counts import RelayNodeCounters
from .gaps import BatchSlice, BatchSliceOrGapMarker, EventSink, LostEventsMarker

log = logging.getLogger("triplewire.gates.relay")

_SINK_RETRY_DELAY_S: Final = 0.5
_CLOSE_TIMEOUT_S: Final = 2.0  # for deliveries that are still queued at shutdown


class EventDeliveryQueue:
    """A bounded queue that passes event batches and reports of lost events to the local stream, in order."""

    def __init__(  # noqa: PLR0917 - one argument for each collaborator
        self,
        event_sink: EventSink,
        max_size: int,
        get_publisher_client_id: Callable[[bytes], str],
        on_space_available: Callable[[], None],
        counters: RelayNodeCounters,
        on_delivered: Callable[[bytes, int], None] | None = None,
    ) -> None:
        """Create an empty queue.

        Args:
            event_sink: Receiver of the events.
            max_size: Number of deliveries at which the queue is full.
            get_publisher_client_id: Returns the client ID of a chain's publisher.
            on_space_available: Called whenever the queue is at most half full after a delivery.
            counters: The node's counters.
            on_delivered: Called with a chain and its next sequence number after each delivery.
        """
        self._event_sink = event_sink
        self._max_size = max_size
        self._get_publisher_client_id = get_publisher_client_id
        self._on_space_available = on_space_available
        self._counters = counters
        self._on_delivered = on_delivered
        self._queue: deque[BatchSliceOrGapMarker] = deque()
        self._wakeup_event = asyncio.Event()
        self._delivery_task: asyncio.Task[None] | None = None
        self._is_closed = False
        # Resolved when the queue empties during `close`.
        self._drained_future: asyncio.Future[None] | None = None

    def __len__(self) -> int:
        return len(self._queue)

    @property
    def is_full(self) -> bool:
        """Whether the queue has reached its limit, so that the caller should add nothing more."""
        return len(self._queue) >= self._max_size

    def put(self, deliveries: Iterable[BatchSliceOrGapMarker]) -> None:
        """Queue event batches and reports of lost events for delivery to the local stream."""
        self._queue.extend(deliveries)
        if self._queue:
            if self._delivery_task is None and not self._is_closed:
                self._delivery_task = asyncio.create_task(self._run_deliveries())
            self._wakeup_event.set()

    async def _run_deliveries(self) -> None:
        while True:
            await self._wakeup_event.wait()
            self._wakeup_event.clear()
            while self._queue:
                await self._deliver_with_retry(self._queue[0])
                self._queue.popleft()
                if not self._queue and self._drained_future is not None and not self._drained_future.done():
                    self._drained_future.set_result(None)
                if len(self._queue) <= self._max_size // 2:
                    self._notify_space_available()

    def _notify_space_available(self) -> None:
        try:
            self._on_space_available()
        except Exception:  # The queued deliveries must continue.
            log.exception("failed to resume deferred batches")

    async def _deliver_with_retry(self, delivery: BatchSliceOrGapMarker) -> None:
        while True:
            try:
                await self._deliver(delivery)
            except BrokerError as error:
                log.warning("the stream refused a delivery; retrying: %.200s", error.description)
                await asyncio.sleep(_SINK_RETRY_DELAY_S)
            except Exception:
                log.exception("the stream failed on a delivery")  # A retry would fail too, so skip it.
                if isinstance(delivery, BatchSlice):
                    batch = delivery.batch
                    await self._deliver_with_retry(
                        LostEventsMarker(batch.chain_id, delivery.first_event_number, batch.last_event_number)
                    )
                return
            else:
                self._report_next_event_number(delivery)
                return

    def _report_next_event_number(self, delivery: BatchSliceOrGapMarker) -> None:
        if self._on_delivered is None:
            return
        if isinstance(delivery, BatchSlice):
            self._on_delivered(delivery.batch.chain_id, delivery.batch.last_event_number + 1)
        elif delivery.is_loss_certain:
            self._on_delivered(delivery.chain_id, delivery.last_event_number + 1)

    async def _deliver(self, delivery: BatchSliceOrGapMarker) -> None:
        if isinstance(delivery, LostEventsMarker):
            await self._deliver_gap_marker(delivery)
            return
        batch = delivery.batch
        try:
            events = delivery.select_undelivered_events(unpack_events(batch))
        except ProtocolError as error:
            # The publisher has signed malformed events.
            log.warning("chain %s contains malformed events: %s", batch.chain_id.hex(), error)
            await self._deliver_gap_marker(
                LostEventsMarker(batch.chain_id, delivery.first_event_number, batch.last_event_number)
            )
            return
        await self._event_sink.accept_events(events, self._get_publisher_client_id(batch.chain_id))

    async def _deliver_gap_marker(self, gap: LostEventsMarker) -> None:
        self._counters.gaps += 1
        chain = gap.chain_id.hex() or ANY_PUBLISHER_CHAIN_ID
        await self._event_sink.report_lost_events(
            chain, self._get_publisher_client_id(gap.chain_id), gap.first_event_number, gap.last_event_number
        )

    async def close(self) -> None:
        """Deliver what is queued, waiting a short time at most, and stop."""
        self._is_closed = True
        if self._delivery_task is None:
            return
        if self._queue:
            self._drained_future = asyncio.get_running_loop().create_future()
            await asyncio.wait([self._drained_future], timeout=_CLOSE_TIMEOUT_S)
        self._delivery_task.cancel()
        await asyncio.gather(self._delivery_task, return_exceptions=True)
