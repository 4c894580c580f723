"""A consumer's position in a stream, and the file that preserves it across restarts."""

from __future__ import annotations

import json
import os
from dataclasses import dataclass, field
from pathlib import Path

from triplewire.broker.errors import ClientError
from triplewire.broker.runtime.files import write_atomically

# Enough for four escaped IDs of maximum header size and a URL. A larger file is not a state file.
_MAX_STATE_FILE_BYTES = 1024 * 1024


@dataclass(frozen=True, slots=True)
class LastSeen:
    """A consumer's position in a stream.

    Attributes:
        last_event_id: ID of the last processed event.
        previous_event_id: ID of the event before it, if known. Without `position`, the consumer resumes after this
            one, so that receiving the last event again proves that the server's history has no gap.
        relay_url: URL of the relay that sent the event, if there are several. Relays order the events of
            different publishers differently.
        published_at: Unix time at or before which the last event was published, if known.
        stream_id: ID of the stream that sent the event, if known.
        position: Value of `last-seen` that also names the server's history, if the server has such positions. After a
            heartbeat or a gap, it lies beyond the last event.
        body_checksums: CRC-32 of the bodies of the last event and the one before it, as far as they are known.
    """

    last_event_id: str
    previous_event_id: str | None = None
    relay_url: str | None = None
    published_at: float | None = None
    stream_id: str | None = None
    position: str | None = None
    body_checksums: tuple[int, ...] = field(default=(), compare=False)


class LastSeenPositionFile:
    """State file with a consumer's position. It has mode 600, and is synced and replaced atomically.

    All methods can raise `OSError`.
    """

    def __init__(self, path: str | os.PathLike[str]) -> None:
        self.path = Path(os.path.realpath(path))

    def read(self) -> LastSeen | None:
        """Return the saved position, or None if the file does not exist.

        Raises:
            ClientError: The file is not a consumer's state file.
        """
        try:
            with self.path.open("rb") as file:
                text = file.read(_MAX_STATE_FILE_BYTES + 1)
        except FileNotFoundError:
            return None
        try:
            document = json.loads(text)
            last = document["last_seen"]
            before = document["before"]
            relay = document.get("relay")
            at = document.get("at")
            stream_id = document.get("stream")
            position = document.get("position")
            checksums = tuple(document.get("bodies", ()))
        except (ValueError, RecursionError, KeyError, TypeError, AttributeError):
            last = before = relay = at = stream_id = position = 0
            checksums = ()
        if (
            not isinstance(last, str)
            or not all(isinstance(value, str | None) for value in (before, relay, stream_id, position))
            or not all(isinstance(checksum, int) for checksum in checksums)
            or not isinstance(at, float | None)
        ):
            raise ClientError(f"{self.path}: expected a consumer's state file with the last event's ID")
        return LastSeen(last, before, relay, at, stream_id, position, checksums)

    def save(self, position: LastSeen) -> None:
        """Write a consumer's position in the stream to the file as JSON, atomically replacing the previous one."""
        document: dict[str, object] = {
            "last_seen": position.last_event_id,
            "before": position.previous_event_id,
        }
        if position.relay_url is not None:
            document["relay"] = position.relay_url
        if position.published_at is not None:
            document["at"] = position.published_at
        if position.stream_id is not None:
            document["stream"] = position.stream_id
        if position.position is not None:
            document["position"] = position.position
            document["bodies"] = position.body_checksums
        text = json.dumps(document)
        write_atomically(self.path, f"{text}\n".encode(), private=True)
