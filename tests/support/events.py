"""Line-by-line reader of the broker's server-sent events."""

from __future__ import annotations

import json
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Self

if TYPE_CHECKING:
    from collections.abc import Iterator

    import httpx


@dataclass(frozen=True)
class ReceivedEvent:
    """One server-sent event or comment."""

    name: str = "message"
    id: str | None = None
    data: str | None = None
    comment: str | None = None

    @property
    def notification(self) -> dict[str, Any]:
        """Return the notification in the event's data."""
        assert self.data is not None
        return json.loads(self.data)["notification"]


class EventStream:
    """Streaming response to one request for server-sent events."""

    def __init__(self, client: httpx.Client, sparql: str, method: str = "GET", **request: Any) -> None:
        headers = {"Accept": "text/event-stream"} | request.pop("headers", {})
        if method == "GET":
            request["params"] = {"query": sparql} | request.get("params", {})
        self._context = client.stream(method, "/subscribe", headers=headers, **request)
        self.response = self._context.__enter__()
        self._events = self._read(_split_lines(self.response.iter_text()))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the connection."""
        self._context.__exit__(None, None, None)

    def __iter__(self) -> Iterator[ReceivedEvent]:
        return self._events

    def next(self) -> ReceivedEvent:
        """Read the next event or comment."""
        return next(self._events)

    def next_event(self) -> ReceivedEvent:
        """Read the next event, skipping comments."""
        return next(event for event in self._events if event.comment is None)

    @staticmethod
    def _read(lines: Iterator[str]) -> Iterator[ReceivedEvent]:
        fields: dict[str, str] = {}
        for line in lines:
            if line:
                name, _, value = line.partition(":")
                fields[{"": "comment", "event": "name"}.get(name, name)] = value.removeprefix(" ")
            elif fields:
                yield ReceivedEvent(**fields)
                fields = {}


def _split_lines(parts: Iterator[str]) -> Iterator[str]:
    """Split a text stream at line feeds only; httpx would also split at U+2028 in the data."""
    rest = ""
    for part in parts:
        *lines, rest = (rest + part).split("\n")
        yield from lines
