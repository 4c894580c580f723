"""The schedule on which a history's thread refreshes the totals of days."""

from __future__ import annotations

import logging
import time

from triplewire.broker.errors import StoreError
from triplewire.broker.history.points import DAY_US
from triplewire.broker.history.storage.day_totals import BEFORE_ALL_DAYS

from .file import HistoryFile

log = logging.getLogger("triplewire.broker.history")

_MIN_DAY_AGE_US = 2 * DAY_US  # today and yesterday still get points
_PAUSE_AFTER_SLICE_S = 0.05
# Late readings and backfills can make the same days stale again and again, so a costly pass delays the next one.
_PAUSE_PER_CPU_SECOND = 20
_MIN_PAUSE_AFTER_PASS_S, _MAX_PAUSE_AFTER_PASS_S = 10.0, 600.0


class TotalsSchedule:
    """The passes over the stale days of a file. Only the history's thread uses this class."""

    def __init__(self, file: HistoryFile) -> None:
        self._file = file
        self._position = BEFORE_ALL_DAYS
        self._pass_cpu_s = 0.0
        self._next_slice_at = time.monotonic() + 1.0  # after the start

    @property
    def remaining_s(self) -> float:
        """The time until the next slice is due."""
        return max(0.0, self._next_slice_at - time.monotonic())

    def refresh_if_due(self) -> None:
        """Run the next slice, if it is due. A failure only makes reads slower, so it does not stop the recording."""
        if self.remaining_s:
            return
        started_cpu_s = time.thread_time()
        try:
            position = self._file.refresh_day_totals(self._position, time.time_ns() // 1000 - _MIN_DAY_AGE_US)
        except StoreError as error:
            log.warning("cannot refresh the daily totals of a history: %s", error)
            self._next_slice_at = time.monotonic() + _MAX_PAUSE_AFTER_PASS_S
            return
        self._pass_cpu_s += time.thread_time() - started_cpu_s
        pause_s = _PAUSE_AFTER_SLICE_S
        if position is None:
            pause_s = max(_PAUSE_PER_CPU_SECOND * self._pass_cpu_s, _MIN_PAUSE_AFTER_PASS_S)
            self._pass_cpu_s = 0.0
        self._position = position or BEFORE_ALL_DAYS
        self._next_slice_at = time.monotonic() + min(pause_s, _MAX_PAUSE_AFTER_PASS_S)
