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
from triplewire.broker.wire.gap_markers import ANY_CHAIN
from triplewire.gates.relay.protocol.signed_batches import unpack_events

from .counts import NodeCounts
from .gaps import BatchSlice, Delivery, EventSink, GapMarker

log = logging.getLogger("triplewire.gates.relay")

_SINK_RETRY_DELAY_S: Final = 0.5
_CLOSE_TIMEOUT_S: Final = 2.0  # for deliveries that are still queued at shutdown


class DeliveryQueue:
    """Bounded queue that passes batches and gap markers to a sink in order."""

    def __init__(  # noqa: PLR0913, PLR0917 - one argument for each collaborator
        self,
        sink: EventSink,
        max_size: int,
        get_publisher: Callable[[bytes], str],
        on_capacity: Callable[[], None],
        counters: NodeCounts,
        on_delivered: Callable[[bytes, int], None] | None = None,
    ) -> None:
        """Create an empty queue.

        Args:
            sink: Receiver of the events.
            max_size: Number of deliveries at which the queue is full.
            get_publisher: Returns the client ID of a chain's publisher.
            on_capacity: Called whenever the queue is at most half full after a delivery.
            counters: The node's counters.
            on_delivered: Called with a chain and its next sequence number after each delivery.
        """
        self._sink = sink
        self._max_size = max_size
        self._get_publisher = get_publisher
        self._on_capacity = on_capacity
        self._counters = counters
        self._on_delivered = on_delivered
        self._queue: deque[Delivery] = deque()
        self._wakeup = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        self._is_closed = False
        self._drained: asyncio.Future[None] | None = None  # resolved when the queue empties during `close`

    def __len__(self) -> int:
        return len(self._queue)

    @property
    def is_full(self) -> bool:
        """Whether the queue has reached its limit, so that the caller should add nothing more."""
        return len(self._queue) >= self._max_size

    def put(self, deliveries: Iterable[Delivery]) -> None:
        """Append deliveries to the queue."""
        self._queue.extend(deliveries)
        if self._queue:
            if self._task is None and not self._is_closed:
                self._task = asyncio.create_task(self._run_deliveries())
            self._wakeup.set()

    async def _run_deliveries(self) -> None:
        while True:
            await self._wakeup.wait()
            self._wakeup.clear()
            while self._queue:
                await self._deliver_with_retry(self._queue[0])
                self._queue.popleft()
                if not self._queue and self._drained is not None and not self._drained.done():
                    self._drained.set_result(None)
                if len(self._queue) <= self._max_size // 2:
                    self._notify_capacity()

    def _notify_capacity(self) -> None:
        try:
            self._on_capacity()
        except Exception:  # The queued deliveries must continue.
            log.exception("failed to resume deferred batches")

    async def _deliver_with_retry(self, delivery: Delivery) -> None:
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
                    await self._deliver_with_retry(GapMarker(batch.chain, delivery.first, batch.last))
                return
            else:
                self._report_position(delivery)
                return

    def _report_position(self, delivery: Delivery) -> None:
        if self._on_delivered is None:
            return
        if isinstance(delivery, BatchSlice):
            self._on_delivered(delivery.batch.chain, delivery.batch.last + 1)
        elif delivery.is_certain:
            self._on_delivered(delivery.chain, delivery.last + 1)

    async def _deliver(self, delivery: Delivery) -> None:
        if isinstance(delivery, GapMarker):
            await self._deliver_gap(delivery)
            return
        batch = delivery.batch
        try:
            events = delivery.select_events(unpack_events(batch))
        except ProtocolError as error:
            # The publisher has signed malformed events.
            log.warning("chain %s contains malformed events: %s", batch.chain.hex(), error)
            await self._deliver_gap(GapMarker(batch.chain, delivery.first, batch.last))
            return
        await self._sink.accept_events(events, self._get_publisher(batch.chain))

    async def _deliver_gap(self, gap: GapMarker) -> None:
        self._counters.gaps += 1
        chain = gap.chain.hex() or ANY_CHAIN
        await self._sink.report_gap(chain, self._get_publisher(gap.chain), gap.first, gap.last)

    async def close(self) -> None:
        """Deliver what is queued, waiting a short time at most, and stop."""
        self._is_closed = True
        if self._task is None:
            return
        if self._queue:
            self._drained = asyncio.get_running_loop().create_future()
            await asyncio.wait([self._drained], timeout=_CLOSE_TIMEOUT_S)
        self._task.cancel()
        await asyncio.gather(self._task, return_exceptions=True)
