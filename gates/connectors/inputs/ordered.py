"""Applies the messages of a source in order and exactly once.

The messages that were received together are converted together, and one transaction persists their idempotency keys.
After a reload, those that are still pending are converted again, and keep their keys.

The updates are applied strictly in order, because the store takes a key's number as proof that all lower numbers were
applied. Waiting messages that need no special care are submitted as a pipeline (`broker/engine/pipeline.py`), which
ends at the first update that is not written. That message is then submitted alone. With the setting `batch`, several
messages form one update under the key of the last one. The store cuts a batch that would hide a reading
(`broker/readings/portions.py`), and its parts then form a pipeline.

Each Kafka partition has its own keys, so its messages share no update with those of another. For a batch from several
partitions, the input asks the store within which parts the order does not matter, and divides those by partition.

A message that cannot become an update, or whose update is given up (`submission.py`), is set aside before a later one
is applied. `application.py` does the same for single elements.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import groupby, islice

from triplewire.broker.errors import BrokerError, UpdateTimedOut
from triplewire.broker.model import BatchCuts, Elements
from triplewire.gates.connectors.conversion.elements import ConvertedMessage
from triplewire.gates.connectors.state.input_state import InputConnectorStateFile

from .application import BatchMustBeCut, apply_elements, build_plain_request, build_request, record_plain_result
from .attempts import Attempts
from .delivery import Delivery, DeliveryState
from .ledger import InputLedger, describe_dropped
from .refusals import build_refusal
from .settings import InputSettings
from .submission import SettingsReplaced, UpdateSubmitter

_MAX_ELEMENTS_OF_UPLOADS = 4000  # the core divides a batch in one job


class OrderedApplier:
    """A `DeliveryApplier` that recognizes a redelivered message by its delivery ID.

    `wait_for_turn` returns the deliveries that may go before those of other inputs (`backlog_merge.py`).
    """

    def __init__(
        self,
        submitter: UpdateSubmitter,
        state_file: InputConnectorStateFile,
        ledger: InputLedger,
        attempts: Attempts,
        wait_for_turn: Callable[[Sequence[Delivery]], Awaitable[Iterable[Delivery]]] | None = None,
    ) -> None:
        self._wait_for_turn = wait_for_turn
        self._submitter = submitter
        self._state_file = state_file
        self._ledger = ledger
        self._attempts = attempts

    async def apply_next(self, deliveries: Sequence[Delivery], settings: InputSettings) -> None:
        """Convert the pending deliveries with `settings` if that is still to do, and apply the first few."""
        if deliveries[0].converted_with is not settings or deliveries[-1].converted_with is None:
            await self._convert(
                [each for each in _select_pending(deliveries) if each.converted_with is not settings], settings
            )
        due = deliveries if self._wait_for_turn is None else await self._wait_for_turn(deliveries)
        with suppress(SettingsReplaced):
            if settings.config.batch == 1 and await self._apply_pipeline([each] for each in _select_pending(due)):
                return
            batch = _take_batch(due, settings.config.batch)
            if len(set(map(_get_partition, batch))) > 1:
                await self._apply_sub_batches(_divide_by_partition(batch, await self._request_cuts(batch)))
            elif batch:
                await self._apply_batch(batch)

    async def _request_cuts(self, batch: Sequence[Delivery]) -> BatchCuts:
        request = build_request([_get_converted(delivery) for delivery in batch])
        with suppress(BrokerError):  # the update with the message at fault fails again
            result = await self._submitter.submit(batch, request._replace(is_trial=True))
            if result is not None and isinstance(result.deferral, BatchCuts):
                return result.deferral
        # A remote store cannot tell. But a producer that sets keys sends all readings of a sensor to one partition.
        return BatchCuts([len(batch)], may_reorder=all(each.message.kafka_record_key for each in batch))

    async def _apply_pipeline(self, batches: Iterable[Sequence[Delivery]]) -> bool:
        """Apply the first pending batches as a pipeline, if they can form one. Return whether any was applied."""
        requests = list(islice(_build_plain_requests(batches), self._submitter.max_pipeline_length))
        if len(requests) < 2:
            return False
        results = await self._submitter.submit_pipeline(requests)
        for (batch, _), result in zip(requests, results, strict=False):
            if not result.was_already_applied:
                record_plain_result(list(map(_get_converted, batch)), result)
            self._finish_batch(batch, is_new=not result.was_already_applied)
        return bool(results)

    async def _apply_sub_batches(self, parts: Sequence[Sequence[Delivery]]) -> None:
        """Apply the parts into which a batch was cut."""
        while parts := [pending for part in parts if (pending := list(_select_pending(part)))]:
            if not await self._apply_pipeline(parts):
                await self._apply_batch(parts[0][:1] if parts[0][0].may_be_applied else parts[0])

    async def _convert(self, deliveries: Sequence[Delivery], settings: InputSettings) -> None:
        """Give the deliveries their keys and updates, and finish those that are refused or were applied before."""
        errors = await self._attempts.repeat(
            partial(self._state_file.call, self._assign_keys_and_updates, deliveries, settings)
        )
        failures = []
        for delivery, error in zip(deliveries, errors, strict=True):
            if delivery.state is DeliveryState.REFUSED:
                self._ledger.count_redelivered()
                continue
            has_faults = error is not None or (delivery.may_be_applied and _get_converted(delivery).unstored)
            if has_faults and await self._submitter.was_applied(delivery):  # with earlier settings
                self._finish_redelivered(delivery)
            elif error is not None:
                failures.append((delivery, error))
        if failures:
            await self._refuse(failures)

    def _assign_keys_and_updates(
        self, deliveries: Sequence[Delivery], settings: InputSettings
    ) -> list[Exception | None]:
        """Fill in the deliveries on the state file's thread, and return the error of each, if it has one."""
        if new_deliveries := [each for each in deliveries if each.converted_with is None]:
            self._assign_keys(new_deliveries)
        return [self._assign_updates(delivery, settings) for delivery in deliveries]

    def _assign_keys(self, deliveries: Sequence[Delivery]) -> None:
        """Persist a key for each delivery, and mark it as refused if an earlier delivery was set aside."""
        keys = self._state_file.assign_idempotency_keys([delivery.message for delivery in deliveries])
        set_aside_keys = self._state_file.set_aside.find_deliveries(
            [key.text for key in keys if key.is_from_earlier_delivery]
        )
        for delivery, key in zip(deliveries, keys, strict=True):
            delivery.idempotency_key = key.text
            delivery.may_be_applied = key.is_from_earlier_delivery
            if key.text in set_aside_keys:
                delivery.state = DeliveryState.REFUSED

    def _assign_updates(self, delivery: Delivery, settings: InputSettings) -> Exception | None:
        """Convert the message of a delivery. Return the error if that fails."""
        earlier = () if delivery.converted is None else delivery.converted.elements  # from before a reload
        stored = {each.compute_id(): each.outcome for each in earlier if each.is_set_aside and each.outcome}
        if delivery.may_be_applied:
            stored |= self._state_file.set_aside.find_elements(delivery.idempotency_key)
        delivery.converted_with = settings
        try:
            delivery.converted = settings.converter.convert(delivery.message)
            delivery.converted.mark_set_aside(stored)
            delivery.converted.raise_if_refused()
        except Exception as error:  # noqa: BLE001 - one bad message must not affect the others
            return error
        return None

    async def _apply_batch(self, batch: Sequence[Delivery]) -> None:
        messages = list(map(_get_converted, batch))
        try:
            is_new = await apply_elements(
                messages, partial(self._submitter.submit, batch), partial(self._set_aside_elements, batch)
            )
        except SettingsReplaced:
            raise
        except BatchMustBeCut as cut:
            await self._apply_sub_batches(_cut(batch, cut.sizes))
        except Exception as error:  # noqa: BLE001 - no message may stop the input
            if len(batch) == 1:
                await self._refuse([(batch[0], error)])
            else:  # nothing was applied, and the culprit is unknown
                for delivery in _select_pending(batch):
                    await self._apply_batch([delivery])
        else:
            self._finish_batch(batch, is_new=is_new)

    def _finish_batch(self, batch: Sequence[Delivery], *, is_new: bool) -> None:
        for delivery in _select_pending(batch):
            if is_new:
                self._finish_applied(delivery)
            else:
                self._finish_redelivered(delivery)

    def _finish_applied(self, delivery: Delivery) -> None:
        delivery.state = DeliveryState.APPLIED
        self._ledger.count_applied(_get_converted(delivery))

    def _finish_redelivered(self, delivery: Delivery) -> None:
        delivery.state = DeliveryState.APPLIED
        if delivery.converted is not None and not delivery.converted.is_incomplete_snapshot:  # which is still a problem
            delivery.converted = None
        self._ledger.count_redelivered()

    async def _set_aside_elements(self, batch: Sequence[Delivery], converted: ConvertedMessage) -> None:
        delivery = next(delivery for delivery in batch if delivery.converted is converted)
        if delivery.state is DeliveryState.REFUSED:
            return
        if converted.is_all_unstored:
            refusal = describe_dropped(delivery.message, converted.elements)
            await self._store(
                partial(self._ledger.set_aside, [refusal._replace(delivery_key=delivery.idempotency_key)])
            )
            delivery.state = DeliveryState.REFUSED
            self._ledger.count_applied(converted)
        else:
            await self._store(partial(self._ledger.set_aside_parts, converted, delivery.idempotency_key))

    async def _refuse(self, failures: Sequence[tuple[Delivery, Exception]]) -> None:
        """Set aside and count messages of which nothing is applied."""
        refusals = [build_refusal(each.message, error, each.idempotency_key) for each, error in failures]
        whole_refusals = []
        for (delivery, _), refusal in zip(failures, refusals, strict=True):
            converted = delivery.converted
            if converted is not None and converted.has_set_aside_elements:
                converted.refuse_rest(refusal.reason)
                await self._store(partial(self._ledger.set_aside_parts, converted, delivery.idempotency_key))
            else:
                whole_refusals.append(refusal)
        await self._store(partial(self._ledger.set_aside, whole_refusals))
        for (delivery, error), refusal in zip(failures, refusals, strict=True):
            delivery.state = DeliveryState.REFUSED
            self._ledger.count_refused(refusal, delivery.converted)
            if isinstance(error, UpdateTimedOut):
                self._ledger.record_timeout()

    async def _store(self, write: Callable[[], Awaitable[None]]) -> None:
        """Change the state file, so that the change survives a crash or a takeover."""
        await self._attempts.repeat(write)
        await self._attempts.repeat(self._state_file.wait_until_shared)


def _get_converted(delivery: Delivery) -> ConvertedMessage:
    assert delivery.converted is not None, "a message that cannot be converted is refused at once"
    return delivery.converted


def _get_partition(delivery: Delivery) -> int:
    return delivery.message.partition


def _cut(batch: Sequence[Delivery], sizes: Iterable[int]) -> list[list[Delivery]]:
    deliveries = iter(batch)
    return [list(islice(deliveries, size)) for size in sizes]


def _divide_by_partition(batch: Sequence[Delivery], cuts: BatchCuts) -> list[list[Delivery]]:
    parts = _cut(batch, cuts.sizes)
    if cuts.may_reorder:
        parts = [sorted(part, key=_get_partition) for part in parts]
    return [list(run) for part in parts for _, run in groupby(part, _get_partition)]


def _select_pending(deliveries: Iterable[Delivery]) -> Iterable[Delivery]:
    return (delivery for delivery in deliveries if delivery.state is DeliveryState.PENDING)


def _build_plain_requests(batches: Iterable[Sequence[Delivery]]) -> Iterator[tuple[Sequence[Delivery], Elements]]:
    """Yield the batches with their requests, up to the first that cannot be part of a pipeline."""
    for position, batch in enumerate(batches):
        if batch[0].needs_own_attempt or (len(batch) > 1 and batch[0].may_be_applied):
            return
        request = build_plain_request(list(map(_get_converted, batch)))
        if request is None or not (request.updates or position):
            return
        if request.updates:  # a message that is filtered out needs no update, and so need not interrupt the pipeline
            yield batch, request


def _take_batch(deliveries: Iterable[Delivery], max_updates: int) -> list[Delivery]:
    """Return the first pending deliveries that have up to `max_updates` together.

    A message that may have been applied stays alone, since its neighbors may not have been.
    """
    batch: list[Delivery] = []
    update_count = element_count = 0
    for delivery in deliveries:
        if update_count >= max_updates:
            break
        if delivery.state is not DeliveryState.PENDING:
            continue
        elements = _get_converted(delivery).elements
        element_count += len(elements)
        # The uploads of the short form share their portions, each of which has one reading of a value.
        nodes = {element.declared.node for element in elements if element.declared is not None}
        update_count += len(nodes) or len(elements) or 1
        is_too_large = update_count > max_updates or element_count > max(max_updates, _MAX_ELEMENTS_OF_UPLOADS)
        if batch and (is_too_large or delivery.may_be_applied or batch[0].may_be_applied):
            break
        batch.append(delivery)
    return batch
