"""The adaptive batching window: how long a stream's events wait so that they can be sent together.

A batch costs one write per consumer, however many events it has. A stream with many consumers cannot afford a
batch per event, while a stream with few consumers need not wait at all.

*If events arrive close together, the first one waits for the minimum period.* A fixed tick would also delay events, but
combine fewer: with a window of 0.5 s and 4 random events per second it sends 1.7 batches per second, and this rule 1.4.
*If the last batch had only one event, the next event is sent immediately*, because the stream is quiet. Events that
follow within the period wait for its end.

*The period is the minimum, or twice the time for writing the last batch* if that is longer, up to the
maximum. A batch is then written before the next is due, and half of the time remains for publishers and new
consumers. The measured time decays by half each second, so the period shrinks with the load and no single measurement
dominates for long. With a minimum of 0, an idle stream has no delay. With a maximum of 0 too, no stream has.

A batch that reaches its size limit is sent early, since waiting longer would raise its cost. This bounds the
pending events.

This module reads no clock. Callers pass monotonic times in seconds.
"""

from __future__ import annotations

import math

BATCH_PERIOD_TO_SEND_TIME_RATIO = 2.0
# The measured send time decays by half in this time.
SEND_TIME_DECAY_HALF_LIFE_S = 1.0
# A batch of this size is sent immediately. With 500 consumers it is half a gigabyte on the wire.
MAX_BATCH_BYTES = 1024 * 1024
MAX_BATCH_EVENTS = 4096


class BatchingWindow:
    """Policy for how long a stream collects events before it sends them to consumers as one batch.

    The period grows with the time that sending takes. A maximum period below the minimum is raised to the minimum.
    """

    def __init__(self, min_period_s: float, max_period_s: float) -> None:
        self._min_period_s = min_period_s
        self._max_period_s = max(min_period_s, max_period_s)
        self._last_batch_sent_at = -math.inf
        self._last_batch_had_one_event = True  # The last batch had one event.
        self.batch_period_s = min_period_s  # current time between two batches
        self._decayed_peak_send_duration_s = 0.0  # as of the last batch
        self._last_batch_send_duration_s = 0.0  # slowest report since the last batch

    def next_batch_due_at(self, now: float) -> float:
        """Return when to send a batch whose first event arrives at `now`. A past time means immediately."""
        due_at = self._last_batch_sent_at + self.batch_period_s
        return due_at if self._last_batch_had_one_event else max(due_at, now + self._min_period_s)

    def record_batch_send_duration(self, seconds: float) -> None:
        """Record how long writing a batch took. If several processes report a time, the longest counts."""
        self._last_batch_send_duration_s = max(self._last_batch_send_duration_s, seconds)
        self._update_batch_period()

    def record_batch_sent(self, now: float, event_count: int) -> None:
        """Record that a batch of `event_count` events is sent at `now`."""
        if self._last_batch_sent_at > -math.inf:
            decayed_s = self._decayed_peak_send_duration_s * 0.5 ** (
                (now - self._last_batch_sent_at) / SEND_TIME_DECAY_HALF_LIFE_S
            )
            self._decayed_peak_send_duration_s = max(decayed_s, self._last_batch_send_duration_s)
            self._last_batch_send_duration_s = 0.0
        self._last_batch_sent_at = now
        self._last_batch_had_one_event = event_count == 1
        self._update_batch_period()

    def _update_batch_period(self) -> None:
        busy_s = BATCH_PERIOD_TO_SEND_TIME_RATIO * max(
            self._decayed_peak_send_duration_s, self._last_batch_send_duration_s
        )
        self.batch_period_s = min(max(self._min_period_s, busy_s), self._max_period_s)
