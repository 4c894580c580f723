"""Applies the elements of messages as one update, and sets aside those that are dropped.

A message has one idempotency key, and once the store has used that key, it no longer tells which elements have matched.
So elements are set aside *before* the others are applied. The store writes nothing while an element matches nothing
(`Elements.must_match`). The input then stores that element under the message's key, and submits the rest. After a kill
at any point, the redelivered message leaves out the stored elements, and the store applies the rest at most once.

If the store refuses the update, as for a violated shape, trials of ever smaller groups find the elements at fault.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import TypeAlias

from triplewire.broker.errors import IdempotencyKeyReused, RequestError
from triplewire.broker.model import BatchCuts, ElementOutcome, Elements, Update, UpdateResult
from triplewire.gates.connectors.conversion.elements import ConvertedMessage, Element

from .refusals import describe_refusal, is_broker_trouble, is_message_fault

SubmitFunction: TypeAlias = Callable[[Elements], Awaitable[UpdateResult | None]]
SetAsideFunction: TypeAlias = Callable[[ConvertedMessage], Awaitable[None]]

_MAX_TRIALS = 200  # enough for about 15 faults among 1,000 elements; the groups that still fail are refused whole


class BatchMustBeCut(Exception):
    """Nothing of a batch was applied, because one of its messages would hide a reading of another."""

    def __init__(self, cuts: BatchCuts) -> None:
        super().__init__()
        self.sizes = cuts.sizes


async def apply_elements(
    messages: Sequence[ConvertedMessage], submit: SubmitFunction, set_aside: SetAsideFunction | None
) -> bool:
    """Give each pending element its outcome. Return False instead if the key of `submit` had been applied before.

    `set_aside` must store a message's `unstored` elements. Without it, the caller can store those afterwards.

    Raises:
        BatchMustBeCut: The messages must be applied in smaller batches.
        Exception: The error of `submit`, unless it concerns only some elements. The key has not been used up.
    """
    first = messages[0]
    must_match = set_aside is not None and not first.filters
    while True:
        pending: list[Element] = []
        sizes = []
        for message in messages:
            message_pending = message.pending
            pending += message_pending
            sizes.append(len(message_pending))
            if set_aside is not None and len(message_pending) < len(message.elements) and message.unstored:
                await set_aside(message)
        before = None if first.is_incomplete_snapshot else first.before
        if not pending and before is None:
            return True
        try:
            request = _build_request(pending, before, sizes, must_match=must_match)
            result = await submit(request._replace(feed_graph=first.feed_graph) if first.feed_graph else request)
        except RequestError as error:
            if (
                len(messages) > 1
                or first.is_atomic
                or not await _refuse_faulty_elements(pending, before, error, submit)
            ):
                raise
            continue
        if result is not None and result.was_already_applied:
            return False
        if result is not None and isinstance(result.deferral, BatchCuts):
            raise BatchMustBeCut(result.deferral)
        if _assign_outcomes(pending, result, must_match=must_match):
            first.is_snapshot_changed = before is not None and not _has_changed_nothing(result)
            first.result = result
            return True


def build_plain_request(messages: Sequence[ConvertedMessage]) -> Elements | None:
    """Return the request for the pending elements of some messages, or None if they need `apply_elements`."""
    for message in messages:
        if message.before is not None or (len(message.pending) < len(message.elements) and message.unstored):
            return None
    return build_request(messages)


def build_request(messages: Sequence[ConvertedMessage]) -> Elements:
    """Return the request for the pending elements of some messages, without any `before`."""
    pending = [message.pending for message in messages]
    elements = [element for message_pending in pending for element in message_pending]
    return _build_request(elements, None, list(map(len, pending)), must_match=not messages[0].filters)


def record_plain_result(messages: Sequence[ConvertedMessage], result: UpdateResult) -> None:
    """Give the elements their outcomes, after the store has written the request from `build_plain_request`."""
    _assign_outcomes([element for message in messages for element in message.pending], result, must_match=False)
    messages[0].result = result


def _build_request(
    elements: Sequence[Element], before: Update | None, message_sizes: Sequence[int] = (), *, must_match: bool = False
) -> Elements:
    updates = [element.update for element in elements if element.update is not None]
    times = [element.time for element in elements if element.time is not None]
    declared = [element.declared for element in elements if element.declared is not None]
    return Elements(updates, before, times, must_match, message_sizes=message_sizes, declared=declared)


def _assign_outcomes(elements: Sequence[Element], result: UpdateResult | None, *, must_match: bool) -> bool:
    """Give the elements their outcomes, or only the unmatched ones if nothing was written. Return whether it was."""
    outcomes = None if result is None else result.element_outcomes
    if outcomes is None:  # from a remote store
        is_unchanged = _has_changed_nothing(result)
        outcomes = [ElementOutcome.UNCHANGED if is_unchanged else ElementOutcome.CHANGED] * len(elements)
    is_written = not must_match or ElementOutcome.UNMATCHED not in outcomes
    for element, outcome in zip(elements, outcomes, strict=True):
        if outcome is ElementOutcome.UNMATCHED:
            element.leave_out(outcome, "the update's WHERE clause matched nothing")
        elif is_written:
            element.outcome = outcome
    return is_written


def _has_changed_nothing(result: UpdateResult | None) -> bool:
    return result is not None and result.delta is not None and not result.delta


def _can_concern_one_element(error: RequestError) -> bool:
    return is_message_fault(error) and not is_broker_trouble(error) and error.code != IdempotencyKeyReused.code


async def _refuse_faulty_elements(
    elements: Sequence[Element], before: Update | None, error: RequestError, submit: SubmitFunction
) -> bool:
    """Refuse the elements that cause the `error` of their update, unless that is all or none. Return whether it did."""
    if len(elements) < 2 or not _can_concern_one_element(error):
        return False
    faults: list[tuple[Element, RequestError]] = []
    failed_groups = [(elements, error)]
    trial_count = 0
    for group, group_error in failed_groups:  # which grows
        if len(group) == 1 or trial_count >= _MAX_TRIALS:
            faults += [(element, group_error) for element in group]
            continue
        for half in group[: len(group) // 2], group[len(group) // 2 :]:
            trial_count += 1
            try:
                await submit(_build_request(half, before)._replace(is_trial=True))
            except RequestError as half_error:
                if not _can_concern_one_element(half_error):
                    raise
                failed_groups.append((half, half_error))
    if len(faults) == len(elements):
        return False
    for element, fault in faults:
        element.leave_out(ElementOutcome.REFUSED, describe_refusal(fault))
    return bool(faults)
