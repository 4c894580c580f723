"""The wait of a forwarded update for its journal record, and the results of the latest records."""

from __future__ import annotations

import asyncio
from collections import deque

from triplewire.broker.model import UpdateResult

_MAX_CACHED_UPDATE_RESULTS = 1000
_MAX_CACHED_WEIGHT = 50_000  # about 20 MB, not counting the oldest result


class AppliedRecordTracker:
    """A tracker that lets a forwarded update wait until its journal record has been applied on this broker.

    Use it on one event loop only.
    """

    def __init__(self) -> None:
        self._last_applied_sequence_number = 0
        self._update_results_by_sequence: dict[int, UpdateResult | None] = {}
        self._result_eviction_order: deque[tuple[int, int]] = deque()  # sequence number, and total weight so far
        self._total_weight = 0
        self._waiter_futures_by_sequence: dict[int, asyncio.Future[UpdateResult | None]] = {}

    def mark_applied(self, sequence: int, result: UpdateResult | None) -> None:
        """Store the result of the record that was just applied, and wake the requests that wait for that record."""
        if sequence > self._last_applied_sequence_number + 1:  # the change has included earlier records
            self.skip_to_sequence_number(sequence - 1)
        self._last_applied_sequence_number = sequence
        self._update_results_by_sequence[sequence] = result
        if result is not None and (delta := result.delta) is not None:
            # Weighing a large delta would block the event loop.
            self._total_weight += len(delta.inserted) + len(delta.deleted) if delta.is_large else delta.weigh()
        order = self._result_eviction_order
        order.append((sequence, self._total_weight))
        while len(order) > _MAX_CACHED_UPDATE_RESULTS or self._total_weight - order[0][1] > _MAX_CACHED_WEIGHT:
            self._update_results_by_sequence.pop(order.popleft()[0], None)
        future = self._waiter_futures_by_sequence.pop(sequence, None)
        if future is not None and not future.done():
            future.set_result(result)

    def skip_to_sequence_number(self, sequence: int) -> None:
        """Treat all journal records up to `sequence` as applied, and wake the requests that wait for any of them."""
        self._last_applied_sequence_number = sequence
        for awaited_sequence in [
            awaited_sequence for awaited_sequence in self._waiter_futures_by_sequence if awaited_sequence <= sequence
        ]:
            future = self._waiter_futures_by_sequence.pop(awaited_sequence)
            if not future.done():
                future.set_result(None)

    async def wait_until_applied(self, sequence: int, timeout_s: float) -> UpdateResult | None:
        """Wait until record `sequence` is applied, and return its result, or None if the result is no longer known.

        Raises:
            TimeoutError: The record did not arrive in time.
        """
        if sequence <= self._last_applied_sequence_number:
            return self._update_results_by_sequence.get(sequence)
        future = self._waiter_futures_by_sequence.setdefault(sequence, asyncio.get_running_loop().create_future())
        async with asyncio.timeout(timeout_s):
            return await asyncio.shield(future)
