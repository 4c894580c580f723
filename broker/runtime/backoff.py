"""Exponential back-off between the attempts of a retry loop."""

from __future__ import annotations

from random import Random


class Backoff:
    """A sequence of growing delays between `first_s` and `max_s` seconds.

    With jitter, each delay is drawn evenly between `first_s` and a ceiling that grows by `factor` at every attempt, so
    that the clients of a restarted server do not all reconnect together. Without jitter, the delays are exactly
    `first_s`, `first_s * factor`, and so on.

    Args:
        first_s: Shortest delay.
        max_s: Longest delay.
        factor: Growth of the delay from one attempt to the next.
        jitter: Whether to randomize the delays.
        rng: Source of the jitter.
    """

    def __init__(
        self,
        first_s: float = 0.1,
        max_s: float = 30.0,
        *,
        factor: float = 2.0,
        jitter: bool = True,
        rng: Random | None = None,
    ) -> None:
        self.max_s = max_s
        self._min_delay_s = min(first_s, max_s)
        self._factor = factor
        self._rng = (rng or Random()) if jitter else None  # noqa: S311 - jitter is no secret
        self._current_max_delay_s = self._min_delay_s

    def next_delay_s(self) -> float:
        """Return the seconds to wait before the next attempt."""
        previous_s = self._current_max_delay_s
        self._current_max_delay_s = min(previous_s * self._factor, self.max_s)
        return self._rng.uniform(self._min_delay_s, self._current_max_delay_s) if self._rng else previous_s

    def reset(self) -> None:
        """Start again with the shortest delay, after a success."""
        self._current_max_delay_s = self._min_delay_s
