"""A message from a topic or a feed on its way through an input, and the interface of the code that applies it."""

from __future__ import annotations

import enum
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

from triplewire.gates.connectors.conversion.elements import ConvertedMessage
from triplewire.gates.connectors.message import InputMessage

from .settings import InputSettings


class DeliveryState(enum.Enum):
    """The state of a message. A message that is no longer pending can be acknowledged."""

    PENDING = enum.auto()
    APPLIED = enum.auto()  # also if it had nothing to apply, or if some elements are set aside
    REFUSED = enum.auto()  # set aside as a whole


@dataclass(slots=True)
class Delivery:
    """A received message, and the state of its processing.

    Attributes:
        idempotency_key: The key of the message's update, which stays the same if the message is converted again.
        may_be_applied: Whether an earlier delivery, or an attempt with an unknown outcome, may have been applied.
        needs_own_attempt: Whether the update has failed in a pipeline, and is now submitted alone.
        converted_with: The settings that `converted` comes from, or None before conversion.
        converted: The message's elements, unless it could not be split into any.
        sent_at_s: In a merge of backlogs, when the message was sent. Negative infinity if its readings do not tell.
    """

    message: InputMessage
    state: DeliveryState = DeliveryState.PENDING
    idempotency_key: str = ""
    may_be_applied: bool = False
    needs_own_attempt: bool = False
    converted_with: InputSettings | None = None
    converted: ConvertedMessage | None = None
    sent_at_s: float | None = None


class DeliveryApplier(Protocol):
    """The code that turns the messages of a source into updates, and submits them."""

    async def apply_next(self, deliveries: Sequence[Delivery], settings: InputSettings) -> None:
        """Apply or refuse the first of `deliveries`, which is pending, and perhaps further ones.

        If a reload replaces `settings` meanwhile, the first one can stay pending.
        """
