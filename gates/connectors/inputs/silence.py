"""Tracking how long an input has been silent, that is, without a reading that takes effect."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Iterable

from triplewire.broker.model import ElementOutcome


class SilenceMonitor:
    """The time of an input's last element that was `changed` or `unchanged`, and the outcomes of those after it."""

    def __init__(self) -> None:
        self._last_effect_at = time.monotonic()
        self._counts_since_effect: Counter[ElementOutcome] = Counter()

    @property
    def duration_s(self) -> float:
        """The time since the last effect, or since the input's start."""
        return time.monotonic() - self._last_effect_at

    def record_effect(self) -> None:
        """End the silence."""
        self._last_effect_at = time.monotonic()
        self._counts_since_effect.clear()

    def record_without_effect(self, outcomes: Iterable[ElementOutcome]) -> None:
        """Count the elements of a message that has had no effect."""
        self._counts_since_effect.update(outcomes)

    def describe(self) -> str:
        """Describe how long the silence has lasted, and the outcomes of any messages during it."""
        if not self._counts_since_effect:
            return f"no new reading for {self.duration_s:.0f} s (max_silence_s)"
        counts = ", ".join(f"{count} {outcome.value}" for outcome, count in self._counts_since_effect.most_common())
        return f"messages arrive, but none has taken effect for {self.duration_s:.0f} s (max_silence_s): {counts}"
