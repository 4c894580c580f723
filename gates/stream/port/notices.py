"""Notices about what a client could not otherwise see: dropped events and missed events.

They are response headers, which Ztreamy's clients ignore. Browsers cannot read the headers of an `EventSource` or a
`WebSocket`, so they can ask for an event instead.
"""

from __future__ import annotations

from typing import TypeAlias
from urllib.parse import quote

from triplewire.broker.wire.items import Item
from triplewire.broker.wire.positions import create_history_gap_event
from triplewire.gates.stream.entry import StreamEntry, StreamEntryBatch
from triplewire.gates.stream.fanout.fanout import ResponseEncoding
from triplewire.gates.stream.feed import Feed
from triplewire.gates.stream.formats import SSE_FORMAT, create_position_event
from triplewire.gates.stream.requests import StreamRequest
from triplewire.gates.stream.responses import encode_http_chunk

Notices: TypeAlias = tuple[tuple[str, str], ...]  # header names and values

# Proxies refuse responses with long headers.
_MAX_HEADER_VALUE_CHARS = 512


def build_duplicate_notices(dropped_count: int) -> Notices:
    """Return the header that tells a publisher how many events the stream already had, if there were any."""
    return (("Triplewire-Duplicates", str(dropped_count)),) if dropped_count else ()


def build_history_notices(feed: Feed, *, has_gap: bool) -> Notices:
    """Return the headers that name the stream's history, and that tell a consumer if it may have missed events."""
    notices: Notices = (("Triplewire-Epoch", feed.history.identity.epoch),)
    if has_gap:
        notices += (("Triplewire-Gap", "true"),)
        start = quote(feed.history.starts_after.event_id, safe=":")
        if 0 < len(start) <= _MAX_HEADER_VALUE_CHARS:
            notices += (("Triplewire-History-After", start),)
    return notices


def build_position_notices(position: str) -> Notices:
    """Return the header with the `last-seen` value from which a consumer can resume, or nothing if that is ""."""
    return (("Triplewire-Position", quote(position, safe=":")),) if position else ()


def encode_opening_event(
    feed: Feed, request: StreamRequest, encoding: ResponseEncoding, position: str, *, has_gap: bool
) -> bytes:
    """Encode the event that repeats the headers about a gap or a start position, for clients that cannot read them."""
    if not position or encoding.uses_deflate:
        return b""
    if has_gap and request.wants_gap_event:
        data = _encode_event(feed, encoding, create_history_gap_event(position, feed.source_id))
    elif encoding.has_position_events:
        data = _encode_event(feed, encoding, create_position_event(position))
    elif encoding.wire_format is SSE_FORMAT:
        # This client expects no event. A browser keeps an ID without data, and dispatches nothing (HTML, 9.2.6).
        data = b"id: %b\n\n" % position.encode()
    else:
        return b""
    return encode_http_chunk(data) if encoding.uses_chunked_encoding else data


def _encode_event(feed: Feed, encoding: ResponseEncoding, event: Item) -> bytes:
    entry = StreamEntry(0, event, feed.history.clock())
    return encoding.wire_format.encode_batch(StreamEntryBatch(feed.name, (entry,)))
