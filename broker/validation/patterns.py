"""`sh:pattern` within the limits of a validation.

A match takes linear time, but that can be a microsecond or a minute, and it cannot be interrupted. So its worst case
decides where it runs. Most matches are far faster than their worst case, and count only the time that they took.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import partial

from triplewire.broker.errors import RequestTooLarge, StoreError
from triplewire.broker.sparql.regex.pattern import Pattern
from triplewire.broker.sparql.regex.process import search_in_process
from triplewire.broker.sparql.regex.syntax import PatternError
from triplewire.broker.store.computation import STEPS_PER_CHECKPOINT

_STEP_S = 5e-6
# Limits on the worst-case time of a match. Above them, in order, the match is timed, leaves the event loop, is counted
# before it starts, and runs in a subprocess.
_MAX_UNMEASURED_S, _MAX_EVENT_LOOP_S, _MAX_UNANNOUNCED_S, _MAX_UNINTERRUPTIBLE_S = 50e-6, 0.001, 0.05, 0.5


class PatternMatcher:
    """The matcher for one validation. It reports its work to `count_steps`, which may raise to move or end the work."""

    def __init__(self, count_steps: Callable[[int], None]) -> None:
        self._count_steps = count_steps
        self._verdicts: dict[tuple[Pattern, str], bool] = {}
        self._has_left_event_loop = False
        self._counted_until_s = 0.0

    def matches(self, pattern: Pattern, text: str) -> bool:
        """Return whether a text has a match.

        Raises:
            RequestTooLarge: The pattern cannot be matched against this text.
            StoreError: The process for a long match failed.
        """
        verdict = self._verdicts.get((pattern, text))
        if verdict is None:
            try:
                verdict = self._verdicts[pattern, text] = self._search(pattern, text)
            except PatternError as error:
                raise RequestTooLarge(f"sh:pattern {pattern.expression!r:.200} cannot be checked: {error}") from error
        return verdict

    def _search(self, pattern: Pattern, text: str) -> bool:
        worst_case_s = pattern.estimate_worst_case_s(len(text))
        if worst_case_s <= _MAX_UNMEASURED_S and text.isascii():
            self._count_steps(1)
            return pattern.search(text)
        if worst_case_s > _MAX_EVENT_LOOP_S and not self._has_left_event_loop:
            self._count_steps(STEPS_PER_CHECKPOINT)
            self._has_left_event_loop = True
        if worst_case_s > _MAX_UNANNOUNCED_S:
            self._count_steps(int(min(worst_case_s, _MAX_UNINTERRUPTIBLE_S) / _STEP_S))
        if worst_case_s > _MAX_UNINTERRUPTIBLE_S:
            try:
                return search_in_process(pattern, text, partial(self._count_steps, STEPS_PER_CHECKPOINT))
            except OSError as error:
                raise StoreError(f"sh:pattern could not be checked: {error}") from error
        self._counted_until_s = time.thread_time()
        pattern.prepare(text, self._count_elapsed_time)
        has_match = pattern.search(text)
        self._count_elapsed_time()
        return has_match

    def _count_elapsed_time(self) -> None:
        now_s = time.thread_time()
        elapsed_s = now_s - self._counted_until_s
        self._counted_until_s = now_s
        self._count_steps(int(elapsed_s / _STEP_S))
