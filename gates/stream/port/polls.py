"""Long polls: requests that return the available events, or else wait for the next batch."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from urllib.parse import quote

from triplewire.broker.wire.item_json import encode_array
from triplewire.broker.wire.items import TEST_CONNECTION
from triplewire.gates.stream.entry import Batch
from triplewire.gates.stream.fanout.forms import ZTREAMY
from triplewire.gates.stream.feed import Feed
from triplewire.gates.stream.responses import gzipped, whole

from .delivery_mode import POSITION
from .protocol import Connection

_JSON_MEDIA_TYPE = "application/json"


@dataclass(slots=True, eq=False)
class Poll:
    """A request that waits for the next batch. `started_at` is in the server's monotonic time."""

    polls: Polls
    connection: Connection
    json: bool
    gzip: bool
    since: float

    def gone(self) -> None:
        """Stop waiting, because the client has disconnected."""
        self.polls.remove(self)


class Polls:
    """The long polls that wait for the next batch of one feed. `on_removed` is called when a poll stops waiting."""

    def __init__(self, feed: Feed, on_removed: Callable[[Polls], None]) -> None:
        self.feed = feed
        self._on_removed = on_removed
        self._waiting_polls: dict[Poll, None] = {}  # oldest first
        self._remove_batch_listener = feed.listen(self._on_batch)
        self._remove_close_listener = feed.when_closed(self.end)

    def __len__(self) -> int:
        return len(self._waiting_polls)

    def wait(self, poll: Poll) -> None:
        """Make a poll wait for the next batch."""
        self._waiting_polls[poll] = None
        self.feed.followed(1)
        poll.connection.waiting = poll

    def remove(self, poll: Poll) -> None:
        """Remove a poll from the waiting polls."""
        if poll in self._waiting_polls:
            del self._waiting_polls[poll]
            self.feed.followed(-1)
            self._on_removed(self)

    def expire(self, cutoff: float) -> None:
        """Send an empty response to the polls that started waiting at or before `cutoff`."""
        for poll in tuple(self._waiting_polls):
            if poll.since > cutoff:
                return
            self._answer(poll, Batch(self.feed.name, ()), {})

    def end(self) -> None:
        """Send an empty response to all waiting polls."""
        response_cache: dict[tuple[bool, bool, bool], bytes] = {}
        for poll in tuple(self._waiting_polls):
            self._answer(poll, Batch(self.feed.name, ()), response_cache)

    cut = end

    def stop(self) -> None:
        """Stop listening to the feed."""
        self._remove_batch_listener()
        self._remove_close_listener()

    def _on_batch(self, batch: Batch) -> None:
        entries = tuple(entry for entry in batch.entries if entry.item.command != TEST_CONNECTION)
        if not entries:
            return  # Polling clients do not need heartbeats.
        batch = batch if len(entries) == len(batch) else Batch(batch.stream, entries)
        response_cache: dict[tuple[bool, bool, bool], bytes] = {}
        for poll in tuple(self._waiting_polls):
            self._answer(poll, batch, response_cache)

    def _answer(self, poll: Poll, batch: Batch, response_cache: dict[tuple[bool, bool, bool], bytes]) -> None:
        key = (poll.json, poll.gzip, poll.connection.may_stay)
        if key not in response_cache:
            position = "" if len(batch) else self.feed.history.sign_id(self.feed.sent)
            response_cache[key] = polled(
                batch, json=poll.json, gzip=poll.gzip, keep_alive=key[2], position=position
            )
        self.remove(poll)
        poll.connection.answer(response_cache[key])


def polled(  # noqa: PLR0913 - all but one are keywords
    batch: Batch,
    *,
    json: bool,
    gzip: bool,
    keep_alive: bool = True,
    head_only: bool = False,
    position: str = "",
) -> bytes:
    """Build the response to a long poll. An empty response reports the `position` to poll from next."""
    body = _encode_poll_body(batch, json=json, gzip=gzip)
    headers = [("Cache-Control", "no-store"), ("Vary", "Accept, Accept-Encoding")]
    if gzip:
        headers.append(("Content-Encoding", "gzip"))
    if position:
        headers.append((POSITION, quote(position, safe=":")))
    media_type = _JSON_MEDIA_TYPE if json else ZTREAMY.media_type
    return whole(200, body, media_type, headers, keep_alive=keep_alive, head_only=head_only)


def _encode_poll_body(batch: Batch, *, json: bool, gzip: bool) -> bytes:
    """Encode a batch as a response body. The result is cached on the batch, because many clients poll together."""
    key = (json, gzip)
    if key not in batch.answers:
        body = encode_array(entry.item for entry in batch.entries) if json else batch.plain
        batch.answers[key] = gzipped(body) if gzip else body
    return batch.answers[key]
