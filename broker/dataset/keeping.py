"""When a dataset is flushed, written into a snapshot, renewed, and mended after a failure."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable
from typing import TYPE_CHECKING

from triplewire.broker.errors import StoreError

if TYPE_CHECKING:
    from .dataset import Dataset

log = logging.getLogger("triplewire.broker.dataset")

# What takes a processor, or the disk, for a while rests for this many times as long.
_REST = 4
# What failed is not tried again at once; whether updates can be written again is found out sooner.
_RETRY_S, _MEND_S = 1.5, 1.0


class Keeper:
    """Does what is due; for one thread that is not the core's."""

    def __init__(self, dataset: Dataset) -> None:
        self._dataset = dataset
        self._flush_at = self._snapshot_at = self._renewal_at = self._mend_at = 0.0
        self.problems: dict[str, str] = {}  # what failed the last time, and why

    def is_due(self) -> bool:
        """Whether `keep` may have anything to do; at once, on any thread: it costs less than a thread's wake."""
        dataset, kept, now = self._dataset, self._dataset.kept, time.monotonic()
        return (
            (dataset.is_broken and now >= self._mend_at)
            or (dataset.is_disk and now >= self._flush_at)
            or (kept is not None and kept.journal.is_snapshot_due())
            or dataset.churn.is_due
        )

    def keep(self) -> None:
        """Do it; may take long.  Failures are logged, and tried again later."""
        dataset, kept, now = self._dataset, self._dataset.kept, time.monotonic()
        if dataset.is_broken and now >= self._mend_at:
            dataset.mend()
            self._mend_at = _after(now, _MEND_S)
            if not dataset.is_broken:  # what hindered the others has gone as well
                self._flush_at = self._snapshot_at = self._renewal_at = 0.0
        if kept is not None and kept.flush_s is not None and now >= self._flush_at:
            done = self._try("flushes", "flushing the store", dataset.flush)
            self._flush_at = now + kept.flush_s if done else _after(now, _RETRY_S)
        if kept is not None and kept.journal.is_snapshot_due() and now >= self._snapshot_at:
            began = time.monotonic()
            done = self._try("snapshots", "writing a snapshot", dataset.snapshot)
            self._snapshot_at = 0.0 if done else _after(began, _RETRY_S)
        if dataset.churn.is_due and now >= self._renewal_at:
            began = time.monotonic()
            done = self._try("renewals", "renewing the store", dataset.renew)
            self._renewal_at = _after(began, 0.0 if done else _RETRY_S)

    def _try(self, part: str, what: str, work: Callable[[], object]) -> bool:
        try:
            work()
        except Exception as error:
            reason = f"{type(error).__name__}: {error!s:.300}"
            if isinstance(error, StoreError):
                reason = error.description
            if reason != self.problems.get(part):
                is_bug = not isinstance(error, StoreError | OSError)
                log.log(logging.ERROR, "! %s failed: %s", what, reason, exc_info=is_bug)
            self.problems[part] = reason
            self._dataset.upkeep.failures += 1
            return False
        self.problems.pop(part, None)
        return True


def _after(began: float, least_s: float) -> float:
    """When something that began then, and has just ended, may begin again."""
    now = time.monotonic()
    return now + max(least_s, _REST * (now - began))
