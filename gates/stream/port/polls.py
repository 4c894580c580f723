"""Long polls: requests that return the available events, or else wait for the next batch."""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass

from triplewire.broker.wire.event_json import encode_events_as_json_array
from triplewire.broker.wire.items import HEARTBEAT_COMMAND
from triplewire.broker.wire.positions import get_position_after
from triplewire.gates.stream.entry import StreamEntryBatch
from triplewire.gates.stream.feed import Feed
from triplewire.gates.stream.formats import ZTREAMY_WIRE_FORMAT
from triplewire.gates.stream.responses import add_exposed_headers, build_response, gzip_body

from .notices import Notices, build_position_notices
from .protocol import StreamPortConnection

_JSON_MEDIA_TYPE = "application/json"


@dataclass(slots=True, eq=False)
class LongPoll:
    """An HTTP request that waits for a stream's next batch of events. `started_at` is in monotonic time."""

    poll_group: LongPollGroup
    connection: StreamPortConnection
    wants_json: bool
    wants_gzip: bool
    started_at: float
    notices: Notices = ()
    seen_number: int = 0  # An earlier poll may have returned events of the next batch.

    def on_disconnect(self) -> None:
        """Stop waiting, because the client has disconnected."""
        self.poll_group.remove(self)


class LongPollGroup:
    """The long polls that wait for one stream's next batch of events. `on_removed` is called when one stops waiting."""

    def __init__(self, feed: Feed, on_removed: Callable[[LongPollGroup], None]) -> None:
        self.feed = feed
        self._on_removed = on_removed
        self._waiting_polls: dict[LongPoll, None] = {}  # oldest first
        self._remove_batch_listener = feed.add_batch_listener(self._send_batch_to_waiting_polls)
        self._remove_close_listener = feed.add_close_listener(self.end_all_responses)

    def __len__(self) -> int:
        return len(self._waiting_polls)

    def add(self, poll: LongPoll) -> None:
        """Hold a long-poll request until the stream sends its next batch of events, and count it as a consumer."""
        self._waiting_polls[poll] = None
        self.feed.adjust_consumer_count(1)
        poll.connection.pending_response = poll

    def remove(self, poll: LongPoll) -> None:
        """Remove a poll from the waiting polls."""
        if poll in self._waiting_polls:
            del self._waiting_polls[poll]
            self.feed.adjust_consumer_count(-1)
            self._on_removed(self)

    def expire_old_polls(self, cutoff: float) -> None:
        """Send an empty response to the polls that started waiting at or before `cutoff`."""
        for poll in tuple(self._waiting_polls):
            if poll.started_at > cutoff:
                return
            self._respond_to_poll(poll, StreamEntryBatch(self.feed.name, ()), {})

    def end_all_responses(self) -> None:
        """Send an empty response to all waiting polls."""
        self.expire_old_polls(math.inf)

    abort_all_connections = end_all_responses

    def stop_listening_to_feed(self) -> None:
        """Unregister the callbacks through which the stream reports its batches and its end."""
        self._remove_batch_listener()
        self._remove_close_listener()

    def _send_batch_to_waiting_polls(self, batch: StreamEntryBatch) -> None:
        entries = tuple(entry for entry in batch.entries if entry.event.command != HEARTBEAT_COMMAND)
        if not entries:
            return  # Polling clients do not need heartbeats.
        batch = batch if len(entries) == len(batch) else StreamEntryBatch(batch.stream_name, entries)
        response_cache: dict[tuple[bool, bool, bool], bytes] = {}
        for poll in tuple(self._waiting_polls):
            unseen = batch.slice_after_event_number(poll.seen_number)
            if len(unseen):
                self._respond_to_poll(poll, unseen, response_cache if unseen is batch else {})

    def _respond_to_poll(
        self, poll: LongPoll, batch: StreamEntryBatch, response_cache: dict[tuple[bool, bool, bool], bytes]
    ) -> None:
        key = (poll.wants_json, poll.wants_gzip, poll.connection.can_keep_alive)
        if key not in response_cache:
            position = find_position_after_poll(self.feed, batch, poll.seen_number)
            response_cache[key] = build_poll_response(
                batch, json=poll.wants_json, gzip=poll.wants_gzip, keep_alive=key[2], position=position
            )
        self.remove(poll)
        poll.connection.send_response(add_exposed_headers(response_cache[key], poll.notices))


def find_position_after_poll(feed: Feed, batch: StreamEntryBatch, seen_number: int) -> str:
    """Return the position of a client that has received `batch`, and before it the events up to `seen_number`."""
    if len(batch):
        return get_position_after(batch.entries[-1].event, feed.history.identity.epoch).encode()
    return feed.history.new_heartbeat_id(max(feed.last_sent_event_number, seen_number))


def build_poll_response(
    batch: StreamEntryBatch,
    *,
    json: bool,
    gzip: bool,
    keep_alive: bool = True,
    head_only: bool = False,
    position: str = "",
) -> bytes:
    """Build the HTTP response that returns a batch of events to a long poll.

    `position` is the `last-seen` value for the client's next poll, sent as a header.
    """
    body = _encode_poll_body(batch, json=json, gzip=gzip)
    headers = [("Cache-Control", "no-store")]
    if gzip:
        headers.append(("Content-Encoding", "gzip"))
    media_type = _JSON_MEDIA_TYPE if json else ZTREAMY_WIRE_FORMAT.media_type
    response = build_response(
        200, body, media_type, headers, vary=("Accept", "Accept-Encoding"), keep_alive=keep_alive, head_only=head_only
    )
    return add_exposed_headers(response, build_position_notices(position))


def _encode_poll_body(batch: StreamEntryBatch, *, json: bool, gzip: bool) -> bytes:
    """Encode a batch as a response body. The result is cached on the batch, because many clients poll together."""
    key = (json, gzip)
    if key not in batch.long_poll_body_cache:
        body = (
            encode_events_as_json_array(entry.event for entry in batch.entries) if json else batch.ztreamy_format_bytes
        )
        batch.long_poll_body_cache[key] = gzip_body(body) if gzip else body
    return batch.long_poll_body_cache[key]
