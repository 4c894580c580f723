"""Hiding of rolled-back writes from subscribers.

If Kafka does not confirm a commit, the sync thread withholds all outcomes until the core has undone the writes. So no
sender is refused while its change is visible, and the notifications of a write and of its undoing can cancel out.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from itertools import starmap
from typing import TypeAlias

from triplewire.broker.errors import BrokerError
from triplewire.broker.model import (
    CoreOutputMessage,
    CoreRequest,
    CoreRequestOutcome,
    FollowUp,
    JournalReplayRequest,
    Notification,
    SubscriberId,
)
from triplewire.broker.model.coalescing import CoalescedDelta

_NetChanges: TypeAlias = dict[tuple[SubscriberId, str], CoalescedDelta]  # by subscriber and spuid


def ends_rollback(request: CoreRequest) -> bool:
    """Return whether a request follows the last undoing. No other record is replayed during a rollback."""
    return isinstance(request, JournalReplayRequest) and not request.is_rollback


def cancel_out_notifications(
    outcomes: Sequence[CoreRequestOutcome | BrokerError],
) -> list[CoreRequestOutcome | BrokerError]:
    """Give each subscription's first notification the net change of all, and empty the others.

    The empty notifications remain, because clients expect the sequence numbers to rise by one.
    """
    net_changes: _NetChanges = {}
    for outcome in outcomes:
        if isinstance(outcome, BrokerError):
            continue
        follow_up = outcome.follow_up or FollowUp()
        for subscriber, message in (*outcome.subscriber_messages, *follow_up.subscriber_messages):
            if isinstance(message, Notification):
                change = net_changes.setdefault((subscriber, message.spuid), CoalescedDelta(message.delta.vars))
                change.add(message.delta)
    return [
        outcome if isinstance(outcome, BrokerError) else _rewrite_outcome(outcome, net_changes) for outcome in outcomes
    ]


def _rewrite_outcome(outcome: CoreRequestOutcome, net_changes: _NetChanges) -> CoreRequestOutcome:
    def rewrite(subscriber: SubscriberId, message: CoreOutputMessage) -> tuple[SubscriberId, CoreOutputMessage]:
        if not isinstance(message, Notification):
            return subscriber, message
        change = net_changes.pop((subscriber, message.spuid), CoalescedDelta(message.delta.vars))
        return subscriber, replace(message, delta=change.net_delta())

    messages = tuple(starmap(rewrite, outcome.subscriber_messages))  # these are delivered first
    if (follow_up := outcome.follow_up) is not None:
        follow_up = replace(follow_up, subscriber_messages=tuple(starmap(rewrite, follow_up.subscriber_messages)))
    return replace(outcome, subscriber_messages=messages, follow_up=follow_up)
