"""Completing the updates of inputs that the store has deferred (`broker/readings/input_order.py`).

The store has checked a whole message, or batch, before it asks for portions. The portions then go to the core in
pipelines, between which other clients have their turns. The sender gets one result, as if the message had been one
write. If the portions are interrupted, the sender gets the error, and a repetition applies the rest
(`readings/portion_keys.py`).

Only the cuts of a batch go back to the input, which has the keys of the batch's messages.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import accumulate

from pyoxigraph import Quad

from triplewire.broker.errors import BrokerError, ValidationFailed
from triplewire.broker.model import ElementOutcome, Portions, QuadDelta, Splitting, Update, UpdateResult, Wait
from triplewire.broker.readings.portion_keys import build_finish, replace_with_portion_key
from triplewire.broker.update.combined import select_elements

from .pipeline import MAX_PIPELINE_UPDATES, UpdatePipeline, is_written


class InputWriter:
    """The part of the scheduler that sees an input's update through to its end.

    Args:
        submit_update: A function that passes an update to the core once.
        submit_pipeline: The same for a pipeline. It must not refuse a pipeline for a full queue.
    """

    def __init__(
        self,
        submit_update: Callable[[Update], Awaitable[UpdateResult | None]],
        submit_pipeline: Callable[[UpdatePipeline], Awaitable[None]],
    ) -> None:
        self._submit_update = submit_update
        self._submit_pipeline = submit_pipeline
        self._claim_released = asyncio.Event()

    async def write(self, update: Update) -> UpdateResult | None:
        """Apply an update that has `elements`, or raise `BrokerError`."""
        try:
            return await self._complete(update, await self._submit_update(update))
        finally:
            self._release([update])

    async def write_pipeline(self, pipeline: UpdatePipeline) -> None:
        """Do what `PipelineExecutor.submit_pipeline` promises, and complete the update that was deferred, if any."""
        try:
            await self._submit_pipeline(pipeline)
            if isinstance(pipeline.failure, UpdateResult):
                update = pipeline.updates[len(pipeline.results)]
                result = await self._complete(update, pipeline.failure)
                if result is not None and is_written(update, result):
                    pipeline.results.append(result)
                    pipeline.failure = None
        finally:
            self._release(pipeline.updates)

    async def _complete(self, update: Update, result: UpdateResult | None) -> UpdateResult | None:
        while result is not None and isinstance(result.deferral, Wait):
            await self._wait(result.deferral)
            result = await self._submit_update(update)
        if result is not None and isinstance(result.deferral, Portions):
            return await self._write_portions(_PortionQueue(update, result.deferral))
        return result

    async def _wait(self, wait: Wait) -> None:
        for claim in wait.earlier:
            while not claim.is_released:
                await self._claim_released.wait()

    def _release(self, updates: Iterable[Update]) -> None:
        for update in updates:
            if update.elements is not None and (claim := update.elements.claim) is not None:
                claim.is_released = True
                if claim.is_registered:
                    self._claim_released.set()  # wakes the tasks that wait now, and no later ones
                    self._claim_released.clear()

    async def _write_portions(self, queue: _PortionQueue) -> UpdateResult:
        while updates := queue.peek():
            pipeline = UpdatePipeline(updates)
            await self._submit_pipeline(pipeline)
            for result in pipeline.results:
                queue.finish_portion(result)
            match pipeline.failure:
                case UpdateResult(deferral=Wait() as wait):
                    await self._wait(wait)
                case UpdateResult() as result:  # an element no longer matches, and the input must set it aside first
                    queue.finish_portion(result)
                    break
                case ValidationFailed() if queue.join_portions():
                    pass  # the whole message has passed the check, so only a state in between is invalid
                case BrokerError() as error:
                    raise error
        if queue.finish is not None:
            with suppress(BrokerError):  # the message is applied, so its sender must not be told to repeat it
                await self._submit_update(queue.finish)
        return queue.result


class _PortionQueue:
    """The remaining portions of one message, the joint `result` of the others, and any update to `finish` with."""

    def __init__(self, message: Update, portions: Portions) -> None:
        assert message.elements is not None
        self._elements = message.elements._replace(splitting=Splitting.NEVER, outdated=portions.outdated)
        self._message = replace(message, must_change=False)
        self._delta = portions.delta
        self._last_number = portions.last_number
        count = len(self._elements.updates)
        self._order = [index for portion in portions.indexes for index in portion]
        self._earlier_count = count - len(self._order)
        # The positions in `_order` at which the remaining portions begin, followed by the end of the last portion.
        self._bounds = list(accumulate(map(len, portions.indexes), initial=0))
        self._updates: list[Update] = []  # of the first remaining portions
        self._join_count = 1
        self._outcomes = [ElementOutcome.CHANGED] * count
        self._inserted: set[Quad] = set()
        self._deleted: set[Quad] = set()
        self._displaced: list[QuadDelta] = []
        self.result = UpdateResult()
        self.finish = None
        if self._elements.content_digest:
            self.finish = build_finish(message, self._last_number + len(self._order))

    def peek(self) -> Sequence[Update]:
        """Return the updates of the next portions, as many as a pipeline can take."""
        for number in range(len(self._updates), min(len(self._bounds) - 1, MAX_PIPELINE_UPDATES)):
            self._updates.append(self._build_update(self._bounds[number], self._bounds[number + 1]))
        return self._updates.copy()

    def _build_update(self, start: int, end: int) -> Update:
        indexes = self._order[start:end]
        if end == len(self._order):
            return select_elements(self._message, self._elements, indexes)
        portion = select_elements(self._message, self._elements._replace(message_delta=self._delta), indexes)
        if self._elements.is_batch:  # see `readings/portions.py`
            return replace(portion, idempotency_key="", request_digest="")
        last_time = self._elements.times[indexes[-1]]
        return replace_with_portion_key(portion, self._last_number + end, self._earlier_count + end, last_time)

    def finish_portion(self, result: UpdateResult) -> None:
        """Remove the first portion, and record its outcomes."""
        del self._updates[0]
        start = self._bounds.pop(0)
        indexes = self._order[start : self._bounds[0]]
        for index, outcome in zip(indexes, result.element_outcomes or (), strict=False):
            self._outcomes[index] = outcome
        self._join_count = 1
        if result.delta is not None:
            self._add_to_net_change(result.delta)
        self.result = UpdateResult(
            self.result.notification_count + result.notification_count,
            delta=QuadDelta(self._inserted, self._deleted, displaced=self._displaced),
            journal_sequence_number=result.journal_sequence_number,
            element_outcomes=self._outcomes,
        )

    def _add_to_net_change(self, delta: QuadDelta) -> None:
        for quads, own, opposite in (
            (delta.deleted, self._deleted, self._inserted),
            (delta.inserted, self._inserted, self._deleted),
        ):
            undone = opposite.intersection(quads)
            own.update(quads)
            own.difference_update(undone)
            opposite.difference_update(undone)
        self._displaced += delta.displaced

    def join_portions(self) -> bool:
        """Extend the first portion by the next ones, twice as many each time. Return False if it is the last."""
        last = len(self._bounds) - 1
        del self._bounds[1 : min(1 + self._join_count, last)]
        self._join_count *= 2
        self._updates.clear()
        return last > 1
