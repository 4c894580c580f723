"""Incoming messages, and the interface of the sources that deliver them."""

from __future__ import annotations

import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, NamedTuple, Protocol, runtime_checkable


@dataclass(frozen=True, slots=True)
class InputMessage:
    """A received MQTT message or Kafka record, which is to be converted to a SPARQL update.

    Attributes:
        timestamp: The time of arrival, or Kafka's timestamp. None if the timestamp is invalid.
        delivery_id: An identifier by which a redelivery is recognized. Empty if the message is never redelivered.
        released_id_prefix: The start of the delivery IDs that cannot come again once this message is new.
        idempotency_key: The key for the message's update, if the source can derive one that is the same each time.
        is_first_delivery: Whether the message is certainly not a redelivery.
        ack_handle: The data that the source needs in order to acknowledge the message.
        is_tombstone: Whether the message is a Kafka record without a value, which marks its key as deleted.
        partition: The Kafka partition. Messages of different partitions can be redelivered in another order.
        waiting_since: The monotonic time since which the message is known to have been waiting for the input.
    """

    topic: str
    body: bytes
    timestamp: datetime | None
    kafka_record_key: str | None = None
    delivery_id: str = ""
    is_first_delivery: bool = False
    ack_handle: Any = None
    is_mqtt_retained: bool = False
    partition: int = 0
    waiting_since: float = field(default_factory=time.monotonic)
    idempotency_key: str = ""
    is_tombstone: bool = False
    released_id_prefix: str = ""


class Backlog(NamedTuple):
    """The messages that a source has not yet handed to its input.

    Attributes:
        message_count: The number of those messages that the source can count.
        waiting_since: The monotonic time since which messages have been waiting at the server, if that is known.
        has_uncounted_messages: Whether the server holds back further messages.
        volatile_count: The number of unacknowledged messages, handed over or not, that a stop would lose.
    """

    message_count: int = 0
    waiting_since: float | None = None
    has_uncounted_messages: bool = False
    volatile_count: int = 0


class SourceUnavailable(Exception):
    """The MQTT or Kafka server from which messages are read is unreachable or refuses the client."""


class KeyLookup(Protocol):
    """The interface by which a source finds out how far the dataset has got in its keys, `NAME:NUMBER`.

    The store counts each number up to a name's highest one as applied.
    """

    def take_journaled_number(self, name: str) -> int | None:
        """Return the last number of a name that has got a journal record since the previous call, if any has."""

    async def is_applied(self, name: str, number: int) -> bool:
        """Return whether an update with this number or a higher one was applied."""

    async def find_highest_number(self, name: str, applied_number: int) -> int:
        """Return the highest number that was applied, given one that `is_applied`."""


class MessageSource(Protocol):
    """The interface for receiving MQTT or Kafka messages. It connects on first use, and again after each failure.

    Attributes:
        acknowledges_without_round_trip: Whether `acknowledge` returns without waiting for a server or a disk, so that
            it can follow each update.
    """

    acknowledges_without_round_trip: bool

    async def receive(self) -> list[InputMessage]:
        """Return the available messages in order, or an empty list after a short wait.

        Raises:
            SourceUnavailable: If no messages can be received.
        """

    async def acknowledge(self, messages: Sequence[InputMessage]) -> None:
        """Record that `messages` have been processed, so that they are not delivered again.

        Raises:
            StoreError: If the input's state cannot be written.
        """

    @property
    def last_error(self) -> str:
        """The reason why no messages, or not all, can be received, or an empty string."""

    @property
    def dropped_message_count(self) -> int:
        """The number of messages that the source dropped because too many were waiting."""

    @property
    def has_caught_up(self) -> bool:
        """Whether all messages that waited at the server at the first connection have been acknowledged."""

    @property
    def backlog(self) -> Backlog:
        """The messages that `receive` has yet to return."""

    async def close(self) -> None:
        """Close the connection."""


@runtime_checkable
class BatchingSource(Protocol):
    """The further interface of a `MessageSource` to which the setting `batch` applies."""

    async def let_batch_fill(self, size: int, timeout_s: float) -> None:
        """Wait for `size` messages, but at most for `timeout_s`, and not while the server may be holding any back."""
