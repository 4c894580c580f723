"""Limits and measured times for computing the initial results of a plan's instances.

The rules first try to compute a new instance's results in a limited number of steps. Beyond that the store is faster.
The time of the starts also says how long a write may take before it is cheaper to give the instances up.
"""

from __future__ import annotations

from triplewire.spu.instances import ParameterValue
from triplewire.spu.units.unit import BackgroundLoad

MAX_INITIAL_STEPS = 5000  # for the rules of a new instance, and for its paths
_MAX_INITIAL_SCAN_STEPS = 1000  # the same if the rules start with a whole class or predicate
_MAX_LATER_INITIAL_STEPS = 30_000  # for a later instance, which finds much in the caches
_MAX_EXCESS_FAILURES = 1
_QUADS_PER_ATTEMPTED_STEP = 100  # in the background; a failed attempt costs a fraction of the store's evaluation


class StartCosts:
    """The record of the starts of one plan's instances.

    Attributes:
        total_load_s: The processor time in which the present instances were loaded.
    """

    def __init__(self) -> None:
        self.total_load_s = 0.0
        self._load_times_s: dict[tuple[ParameterValue, ...], float] = {}
        self._excess_failures = 0  # the failed attempts for later instances, less the successful ones

    def choose_steps(self, *, is_selective: bool) -> int:
        """Return the steps that the rules may take on the core. Later instances get more, while that mostly helps."""
        if not is_selective:
            return _MAX_INITIAL_SCAN_STEPS
        if self._load_times_s and self._excess_failures <= _MAX_EXCESS_FAILURES:
            return _MAX_LATER_INITIAL_STEPS
        return MAX_INITIAL_STEPS

    def record_attempt(self, *, has_succeeded: bool) -> None:
        """Record whether the steps from `choose_steps` have sufficed."""
        if self._load_times_s:
            self._excess_failures += -1 if has_succeeded else 1

    def add(self, values: tuple[ParameterValue, ...], load_s: float) -> None:
        """Record the load of an instance, unless one with these parameter values is present."""
        if values not in self._load_times_s:
            self._load_times_s[values] = load_s
            self.total_load_s += load_s

    def remove(self, values: tuple[ParameterValue, ...]) -> None:
        """Forget the load of an instance that has ended."""
        self.total_load_s -= self._load_times_s.pop(values, 0.0)


def choose_background_steps(background: BackgroundLoad) -> int:
    """Return the steps that the rules may take in a background load, or 0 if they should not try."""
    steps = 0 if background.is_return else background.quad_count // _QUADS_PER_ATTEMPTED_STEP
    return steps if steps > MAX_INITIAL_STEPS else 0
