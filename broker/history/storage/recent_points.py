"""The points of a history's latest commits, with which a client continues after a cursor.

The file cannot tell when a point was written, since a point can arrive long after its time. So this list is in memory,
and a cursor is valid only until the broker stops.
"""

from __future__ import annotations

import secrets
import threading
from array import array
from collections import deque
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Any

from triplewire.broker.errors import Gone

_MAX_POINTS = 100_000
_MIN_POINTS_PER_COMMIT = 5  # a smaller commit is counted as this large, because its entry needs memory too


class RecentPoints:
    """The series and times of the points of the latest commits. One thread writes, and any thread may read."""

    def __init__(self) -> None:
        self._run_id = secrets.token_hex(6)
        self._lock = threading.Lock()
        self._commits: deque[array[int]] = deque()  # series and time, alternating
        self._forgotten_commit_count = 0
        self._point_count = 0
        self._is_commit_pending = False

    def prepare_commit(self, rows: Sequence[tuple[Any, ...]]) -> int:
        """Remember the points of the next commit, before a reader can see that commit. Return its number."""
        entry = array("q", [number for row in rows for number in row[:2]])
        with self._lock:
            self._commits.append(entry)
            self._is_commit_pending = True
            return self._forgotten_commit_count + len(self._commits)

    def prepare_unlisted_commit(self) -> int:
        """Expire all cursors, and return the next commit's number. Use this if a commit deletes or rewrites points."""
        with self._lock:
            self._forgotten_commit_count += len(self._commits) + 1
            self._commits.clear()
            self._point_count = 0
            return self._forgotten_commit_count

    def cancel_commit(self) -> None:
        """Forget the prepared commit, if there is one."""
        with self._lock:
            if self._is_commit_pending:
                self._commits.pop()
            self._is_commit_pending = False

    def confirm_commit(self) -> None:
        """Keep the prepared commit, if there is one, and forget the oldest ones beyond the limit."""
        with self._lock:
            if self._is_commit_pending:
                self._point_count += _count_points(self._commits[-1])
            self._is_commit_pending = False
            while self._point_count > _MAX_POINTS:
                self._point_count -= _count_points(self._commits.popleft())
                self._forgotten_commit_count += 1

    def format_cursor(self, commit_count: int) -> str:
        """Return the cursor for a response that has seen this many commits."""
        return f"{self._run_id}.{commit_count}"

    def list_points(self, cursor: str, commit_count: int) -> Iterator[tuple[int, int]]:
        """Return the series and time of the points after a cursor, up to the commit `commit_count`.

        Raises:
            Gone: The cursor is unknown or too old.
        """
        run_id, _, number = cursor.partition(".")
        seen_count = int(number) if number.isascii() and number.isdigit() and len(number) < 20 else -1
        with self._lock:
            first = seen_count - self._forgotten_commit_count
            if run_id != self._run_id or first < 0 or seen_count > commit_count:
                raise Gone("the cursor in `after` is too old, or is from another broker or run; read the range again")
            commits = list(islice(self._commits, first, first + commit_count - seen_count))
        return (point for entry in commits for point in zip(entry[::2], entry[1::2], strict=True))


def _count_points(entry: array[int]) -> int:
    return max(len(entry) // 2, _MIN_POINTS_PER_COMMIT)
