"""The records that wait in Kafka for an input, and since when they have been waiting.

A record's timestamp alone does not tell that, because a producer can set any time. The tracker therefore also keeps a
*watermark*: the end offsets at a known time. Until the input has received all records before the watermark, one of them
has been waiting since that time. Afterwards, no further record can have been waiting for longer.
"""

from __future__ import annotations

import math
from collections.abc import Mapping

from triplewire.gates.connectors.message import Backlog


class KafkaBacklogTracker:
    """A comparison of a consumer's positions with the end offsets of its partitions. Times are monotonic."""

    def __init__(self) -> None:
        self._positions: dict[int, int] = {}
        self._end_offsets: dict[int, int] = {}
        self._watermark: tuple[float, dict[int, int]] | None = None
        self._caught_up_at = -math.inf

    @property
    def backlog(self) -> Backlog:
        """The records that the consumer has yet to receive."""
        return Backlog(self._count_records_before(self._end_offsets), self._watermark[0] if self._watermark else None)

    @property
    def end_offsets(self) -> Mapping[int, int]:
        """The highest known end of each partition."""
        return self._end_offsets

    def estimate_append_time(self, age_s: float, now: float) -> float:
        """Return since when a record has been waiting that is received at `now`, and whose timestamp is `age_s` old."""
        return max(now - max(age_s, 0.0), self._caught_up_at)

    def record_fetch(self, positions: Mapping[int, int], end_offsets: Mapping[int, int]) -> None:
        """Record the next offsets to receive in some partitions, and their end offsets, which may be outdated."""
        self._positions.update(positions)
        for partition, offset in end_offsets.items():
            self._end_offsets[partition] = max(offset, self._end_offsets.get(partition, 0))
        self._remove_passed_watermark()

    def record_survey(self, positions: Mapping[int, int], end_offsets: Mapping[int, int], surveyed_at: float) -> None:
        """Record the current positions in all partitions, and the end offsets that they had at `surveyed_at`."""
        self._positions = dict(positions)
        self._end_offsets = dict(end_offsets)
        self._remove_passed_watermark()
        if self._watermark is None:
            self._watermark = (surveyed_at, dict(end_offsets))
            self._remove_passed_watermark()

    def _remove_passed_watermark(self) -> None:
        # The end offsets fall below the watermark if the topic is created anew.
        if self._watermark is not None and not min(
            map(self._count_records_before, (self._watermark[1], self._end_offsets))
        ):
            self._caught_up_at = self._watermark[0]
            self._watermark = None

    def _count_records_before(self, offsets: Mapping[int, int]) -> int:
        return sum(max(0, offset - self._positions.get(partition, offset)) for partition, offset in offsets.items())
