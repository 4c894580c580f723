"""Gap markers: events that take the place of events that a relay could not fetch.

::

    Event-Id: gap-<chain>-<first>-<last>          identical on every relay
    Source-Id: <the stream's own ID>
    Syntax: application/json
    Event-Type: Triplewire-Gap

    {"gap": {"chain": "0011223344556677", "publisher": "client-1", "first": 7, "last": 9}}

A client that does not know about gap markers sees an ordinary event.

If the chain is "*", `first` and `last` are Unix times, and any event published between them may be missing.
"""

from __future__ import annotations

import json
import math
from typing import Final, NamedTuple

from .items import Item

GAP_EVENT_TYPE: Final = "Triplewire-Gap"
ANY_PUBLISHER_CHAIN_ID: Final = "*"
_JSON_MEDIA_TYPE: Final = "application/json"
# A longer body cannot be a gap marker, and is not parsed.
_MAX_MARKER_BODY_BYTES: Final = 4096


class MissingEvents(NamedTuple):
    """A range of one publisher's events, numbered `first` to `last`, that a relay could not fetch from other relays.

    `chain` identifies the sequence in which the publishing relay numbered the events.

    `publisher` is the client that the chain is certified for, or "" if there is none.
    """

    chain: str
    publisher: str
    first: int
    last: int


def create_gap_marker(missing: MissingEvents, source_id: str) -> Item:
    """Create an event that tells the consumers of the stream `source_id` that a range of its events is missing.

    Raises:
        ItemError: The values are not allowed in an event.
    """
    body = json.dumps({"gap": missing._asdict()}, separators=(",", ":")).encode()
    event_id = f"gap-{missing.chain}-{missing.first}-{missing.last}"
    return Item(event_id, source_id, _JSON_MEDIA_TYPE, body, event_type=GAP_EVENT_TYPE)


class MissedPeriodMarkers:
    """Factory of the gap markers for periods of time. Their IDs differ, because a stream drops an ID that it has."""

    def __init__(self, source_id: str) -> None:
        self._source_id = source_id
        self._last = 0

    def create(self, since: float, until: float) -> Item:
        """Create an event that tells consumers that events between two Unix times may be missing."""
        first = max(1, math.floor(since))
        self._last = max(first, math.ceil(until), self._last + 1)
        return create_gap_marker(MissingEvents(ANY_PUBLISHER_CHAIN_ID, "", first, self._last), self._source_id)


def parse_gap_marker(event: Item) -> MissingEvents | None:
    """Return the range of missing events that a marker event reports, or None if it is not a valid marker."""
    if (
        event.event_type != GAP_EVENT_TYPE
        or event.syntax != _JSON_MEDIA_TYPE
        or len(event.body) > _MAX_MARKER_BODY_BYTES
    ):
        return None
    try:
        document = json.loads(event.body)
    except (ValueError, RecursionError):
        return None
    gap = document.get("gap") if isinstance(document, dict) else None
    if not isinstance(gap, dict):
        return None
    chain, publisher, first, last = (gap.get(name) for name in MissingEvents._fields)
    if not isinstance(chain, str) or not isinstance(publisher, str) or not chain:
        return None
    # isinstance() would accept JSON's true, because bool is a subclass of int.
    if type(first) is not int or type(last) is not int or not 0 < first <= last:
        return None
    return MissingEvents(chain, publisher, first, last)
