"""The limit on what a message becomes.

A value that a message states once, such as its ID, is copied into the update of each of its readings. So a small
message could take gigabytes. Short values cost no more than the rest of an update, and the limit on elements bounds
them. The long ones may together exceed the message by `repeated_bytes`.
"""

from __future__ import annotations

from collections.abc import Iterable

from triplewire.broker.config import InputConfig
from triplewire.broker.errors import RequestTooLarge
from triplewire.gates.connectors.message import InputMessage

_MAX_SHORT_CHARS = 128


class RepetitionBudget:
    """The length that the further values of one message may have."""

    def __init__(self, message: InputMessage, config: InputConfig) -> None:
        self._limit = config.repeated_bytes
        self._remaining = len(message.body) + config.repeated_bytes

    def spend(self, values: Iterable[object]) -> None:
        """Count the values of one reading. Raise `RequestTooLarge` if the budget is used up."""
        self.spend_chars(count_long_chars(values))

    def spend_chars(self, count: int) -> None:
        """Do what `spend` does, given the result of `count_long_chars`."""
        self._remaining -= count
        if self._remaining < 0:
            raise RequestTooLarge(
                f"the message's readings repeat long values, by more than the {self._limit} bytes that "
                "`repeated_bytes` allows"
            )


def count_long_chars(values: Iterable[object]) -> int:
    """Return the length of the long values of one reading."""
    count = 0
    for text in set(map(str, values)):
        if len(text) > _MAX_SHORT_CHARS:
            count += len(text)
    return count


def check_id_length(value: object, max_chars: int) -> None:
    """Raise `ValueError` if an ID or a name is too long."""
    if isinstance(value, str) and len(value) > max_chars:
        raise ValueError(f"an ID or a name has more than the {max_chars} characters that `id_chars` allows")
