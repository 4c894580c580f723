"""Notices when a broker's retention may have deleted observations whose remaining quads a load has yet to send.

The parts are sorted by subject, so the `result/…` node of an observation arrives long after the observation. If
retention deleted the observation in between, that node would stay forever, and a history that joins the two would miss
a point. The broker therefore pauses retention while a load's requests keep coming (`broker/automation/retention.py`).

After a break, such as an interruption or a restart of the broker, the load cannot know what was deleted. It goes back
to the first chunk for which the broker reported expired times. A load without expired times never goes back.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import replace

from .resume import LoadPosition

# The broker ends the pause after this long without a request, and after this long in total.
_PAUSE_ENDS_AFTER_S = 10
_MAX_PAUSE_S = 3600
_MAX_REPEATS = 3


class RetentionWatch:
    """The state of one load that decides whether it must go back, and where to.

    Attributes:
        resend_from: The position to go back to, or None if the broker has reported no expired times.
        has_given_up: Whether retention may have run during the load, and going back did not or would not help.
    """

    def __init__(self, start: LoadPosition, clock: Callable[[], float] = time.monotonic) -> None:
        self.resend_from = start if start.expired else None
        self.has_given_up = False
        self._clock = clock
        self._started_at = self._request_sent_at = self._previous_request_sent_at = clock()
        self._has_break = False
        self._repeat_count = 0

    def record_expired_times(self, position: LoadPosition) -> None:
        """Record that the first times that are too old for a retention policy come after `position`."""
        self.resend_from = replace(position, expired=True)

    def record_request(self) -> None:
        """Record that an update is about to be sent."""
        self._request_sent_at = self._clock()

    def record_response(self) -> None:
        """Record that the broker has applied the update, which renews the pause."""
        if self._clock() - self._previous_request_sent_at >= _PAUSE_ENDS_AFTER_S:
            self.record_break()
        self._previous_request_sent_at = self._request_sent_at

    def record_break(self) -> None:
        """Record that the pause may have ended."""
        self._has_break = self.resend_from is not None

    def claim_repeat(self) -> bool:
        """Return whether the load must now go back to `resend_from`. If so, the caller must do that."""
        if self.resend_from is None or self.has_given_up:
            return False
        if self._clock() - self._started_at >= _MAX_PAUSE_S or (self._has_break and self._repeat_count == _MAX_REPEATS):
            self.has_given_up = True
        if self.has_given_up or not self._has_break:
            return False
        self._has_break = False
        self._repeat_count += 1
        self._previous_request_sent_at = self._clock()
        return True
