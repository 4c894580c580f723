"""The interface of the destinations of outputs, and the ways in which a delivery fails."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from triplewire.gates.connectors.events import OutputEvent


class EventDeliveryError(Exception):
    """The receiver has not confirmed the events, so they must be sent again.

    Attributes:
        retry_after_s: The delay that the receiver asks for.
        first_unconfirmed_event: The first unconfirmed event, if the sink knows it. All earlier events were delivered.
        event_may_be_too_large: Whether the size of `first_unconfirmed_event` could be the cause.
    """

    def __init__(
        self,
        reason: str,
        retry_after_s: float = 0.0,
        *,
        first_unconfirmed_event: OutputEvent | None = None,
        event_may_be_too_large: bool = False,
    ) -> None:
        super().__init__(reason)
        self.retry_after_s = retry_after_s
        self.first_unconfirmed_event = first_unconfirmed_event
        self.event_may_be_too_large = event_may_be_too_large


class EventRejectedError(EventDeliveryError):
    """The receiver refused one particular event because of its content or size.

    After several rejections, the connector splits the event or moves it to the dead-letter file.
    """


class EventTooLargeError(EventRejectedError):
    """An event is too large for the receiver, so its rows should be split over several events.

    `max_bytes_after_split` limits their size. By default, the event is halved.
    """

    def __init__(self, reason: str, event: OutputEvent, max_bytes_after_split: int | None = None) -> None:
        super().__init__(reason, first_unconfirmed_event=event, event_may_be_too_large=True)
        self.max_bytes_after_split = max_bytes_after_split


class EventUnsendableError(EventRejectedError):
    """The sink cannot build a request for an event, so another attempt would fail too."""


class ReceiverPermanentlyGoneError(EventDeliveryError):
    """The receiver wants no further events."""


class OutputSink(Protocol):
    """The interface for sending events to a webhook, MQTT or Kafka, in batches of up to `max_batch_size`.

    A sink connects on first use, and after each failure.
    """

    max_batch_size: int

    async def send(self, events: Sequence[OutputEvent]) -> None:
        """Send events in order, and return when the receiver has confirmed all of them.

        Raises:
            Undelivered: If the receiver has not confirmed all events.
        """

    async def close(self) -> None:
        """Close the connection."""
