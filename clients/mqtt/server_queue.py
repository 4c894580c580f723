"""Detection of messages that wait at an MQTT server, which the protocol does not report.

A server sends only a *window* of unacknowledged messages, and queues the rest. The window is at most the client's
`in_flight`, but a server can have a smaller one that it does not announce: Mosquitto's is 20 with MQTT 3.1.1.

The subscriber therefore samples how many messages are unacknowledged from the server's point of view, and compares each
count with the previous one:

| count | without acknowledgments in between | with acknowledgments |
|---|---|---|
| fell, or is 0 | | The queue is empty. |
| rose | The queue was empty, since the window had room. | The same, unless the window seemed full. |
| stayed | The window seems full. | The server refills the window, if no count was ever larger. |

If the window seemed full, and acknowledgments then bring at least as many new messages, those come from the queue.
Mosquitto 2.0.11 sends a whole window for each acknowledgment, so the count can rise. If that happens before the window
has ever seemed full, the two causes of a rise look alike. So such a rise does not prove that a backlog has ended.
"""

from __future__ import annotations

from typing import NamedTuple


class WindowSample(NamedTuple):
    """The numbers of unacknowledged and acknowledged messages of a connection, as the server saw them at one moment."""

    unacknowledged_count: int
    acknowledged_count: int


class ServerQueueDetector:
    """An observer of one connection's samples, which tells since when the server has been holding messages back.

    Attributes:
        has_been_empty: Whether a sample has proved the server's queue to be empty.
    """

    def __init__(self, in_flight: int, connected_at: float) -> None:
        self._in_flight = in_flight
        self.has_been_empty = False
        self._largest_count = 0
        self._previous_sample = WindowSample(0, 0)
        self._previous_sample_time = connected_at
        self._empty_at = connected_at
        self._seems_full = False
        self._is_holding = False

    @property
    def holding_since(self) -> float | None:
        """The last time at which the server's queue was empty, or None if nothing shows that messages wait in it."""
        return self._empty_at if self._is_holding else None

    def estimate_publish_time(self, now: float) -> float:
        """Return since when a message that arrives at `now` may have been waiting at the server."""
        return self._empty_at if self._seems_full else now

    def add_sample(self, sample: WindowSample, now: float) -> None:
        """Draw the conclusions from a sample that was taken at `now`."""
        count = sample.unacknowledged_count
        change = count - self._previous_sample.unacknowledged_count
        has_acknowledged = sample.acknowledged_count > self._previous_sample.acknowledged_count
        if count == 0 or change < 0:
            self._record_empty_queue(now)
            self.has_been_empty = True
        elif has_acknowledged and (self._seems_full or (change == 0 and count == self._largest_count)):
            self._seems_full = self._is_holding = True
        elif change == 0 and not has_acknowledged:
            self._seems_full = True
        else:
            self._record_empty_queue(self._previous_sample_time)
            self._seems_full = self._is_holding = count >= self._in_flight
            self.has_been_empty |= not has_acknowledged and self._largest_count > 0
        self._largest_count = max(self._largest_count, count)
        self._previous_sample = sample
        self._previous_sample_time = now

    def _record_empty_queue(self, time: float) -> None:
        self._empty_at = time
        self._seems_full = self._is_holding = False
