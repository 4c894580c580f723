"""Numbered events (`StreamEntry`), and the batches in which they are sent (`StreamEntryBatch`).

A stream numbers its events from 1 in the order in which it accepts them, and all consumers see that order.
The numbers are internal positions and never appear in Ztreamy's wire format.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property

from triplewire.broker.wire.event_json import encode_events_as_json_lines
from triplewire.broker.wire.items import Item, encode_event


@dataclass(frozen=True, slots=True)
class StreamEntry:
    """An event with its number in the stream and the Unix time at which the stream accepted it."""

    event_number: int
    event: Item
    accepted_at: float


@dataclass(frozen=True)
class StreamEntryBatch:
    """Consecutive events of one stream that are sent together. Their encodings are cached for all consumers."""

    stream_name: str
    entries: tuple[StreamEntry, ...]

    def __len__(self) -> int:
        return len(self.entries)

    @property
    def first_event_number(self) -> int:
        """The sequence number in the stream of the batch's first event. The batch must not be empty."""
        return self.entries[0].event_number

    @property
    def last_event_number(self) -> int:
        """The sequence number in the stream of the batch's last event. The batch must not be empty."""
        return self.entries[-1].event_number

    @cached_property
    def ztreamy_format_bytes(self) -> bytes:
        """The events in Ztreamy's native format (headers and body), concatenated without separators."""
        return b"".join([encode_event(entry.event) for entry in self.entries])

    @cached_property
    def ldjson_bytes(self) -> bytes:
        """The events as JSON objects, one per line, each ending with CRLF."""
        return encode_events_as_json_lines([entry.event for entry in self.entries])

    @cached_property
    def long_poll_body_cache(self) -> dict[tuple[bool, bool], bytes]:
        """The cached long-poll response bodies for this batch, keyed by (is JSON, is gzipped)."""
        return {}

    def slice_after_event_number(self, number: int) -> StreamEntryBatch:
        """Return a batch of the events whose number is greater than `number`.

        It may be empty, or be this same batch.
        """
        if not self.entries or self.first_event_number > number:
            return self
        return StreamEntryBatch(
            self.stream_name, tuple([entry for entry in self.entries if entry.event_number > number])
        )
