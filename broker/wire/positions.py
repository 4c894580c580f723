"""Positions in a stream, from which the server can tell whether a consumer has missed events.

::

    alive:<epoch>.<fingerprint>[.<nonce>]:<ID of the last event before the position>

The *epoch* identifies a history. It differs between servers, and changes when a server restarts without its events. It
is empty if the consumer comes from another server. The *fingerprint* tells events with the same ID apart. The event's
ID is empty for the start of a history that has dropped nothing. Heartbeats have a nonce, so that their IDs are unique.

Servers without epochs ignore what stands between the first two colons, and so accept these positions.
"""

from __future__ import annotations

import re
import zlib
from typing import Final, NamedTuple

from .items import Item

POSITION_PREFIX: Final = "alive:"
# The types of two events that a consumer can request. They are in no history, and their IDs are positions.
HISTORY_GAP_EVENT_TYPE: Final = "Triplewire-History-Gap"
POSITION_EVENT_TYPE: Final = "Triplewire-Position"
NOTICE_SOURCE_ID: Final = "triplewire"
_POSITION_PATTERN: Final = re.compile(r"alive:([0-9a-f]*)\.([0-9a-f]*)(?:\.[0-9a-f]+)?:(.*)", re.DOTALL)


class Position(NamedTuple):
    """The place after an event. An empty `fingerprint` matches every event with the ID."""

    event_id: str = ""
    fingerprint: str = ""
    epoch: str = ""

    def encode(self, nonce: str = "") -> str:
        """Return the position as a value for `last-seen`."""
        suffix = f".{nonce}" if nonce else ""
        return f"{POSITION_PREFIX}{self.epoch}.{self.fingerprint}{suffix}:{self.event_id}"

    def names_same_event(self, other: Position) -> bool:
        """Return whether `other` follows the same event as this position, in any history."""
        return self.event_id == other.event_id and self.fingerprint in {"", other.fingerprint}


def get_position_after(event: Item, epoch: str = "") -> Position:
    """Return the position after an event.

    Relays and mirrors preserve the fingerprint. An event that is published again to another stream gets a new one.
    """
    origin = event.aggregator_ids[0] if event.aggregator_ids else ""
    checksum = zlib.crc32(f"{origin} {event.timestamp}".encode(), zlib.crc32(event.body))
    return Position(event.event_id, f"{checksum:08x}", epoch)


def parse_position(text: str) -> Position | None:
    """Return the position in a value of `last-seen`, or None if the value says nothing about a history."""
    match = _POSITION_PATTERN.fullmatch(text)
    return None if match is None else Position(match[3], match[2], match[1])


def find_named_event(text: str) -> Position:
    """Return the event that any value of `last-seen` names: a position, a heartbeat without an epoch, or an ID."""
    if not text.startswith(POSITION_PREFIX):
        return Position(text)
    return parse_position(text) or Position(text.removeprefix(POSITION_PREFIX).partition(":")[2])


def create_history_gap_event(position: str, source_id: str = NOTICE_SOURCE_ID) -> Item:
    """Create the event that tells a consumer that events may be missing before `position`."""
    body = b"The replay buffer does not reach back to the last seen event."
    return Item(position, source_id, "text/plain", body, event_type=HISTORY_GAP_EVENT_TYPE)
