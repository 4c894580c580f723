"""The context in which rules run: the dataset, the times, and the budget."""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Hashable
from dataclasses import dataclass
from typing import Any, Protocol, TypeAlias, TypeVar

from triplewire.broker.errors import CannotRunOnCore
from triplewire.broker.model import DatasetView, Row, Term
from triplewire.broker.runtime.write_budget import WriteBudget

# The two states of the dataset that a rule reads. They are indexes into pairs.
OLD, NEW = 0, 1

# Rows with the change of their number of copies. A row can also hold a `ParameterRow`.
WeightedRows: TypeAlias = Collection[tuple[tuple[Any, ...], int]]

# The steps that one rule may take for a write, and the seconds that it gets for the size of that write.
Allowance: TypeAlias = tuple[float, float]

STEPS_PER_CHECK = 128  # between two readings of the clock; a step takes 0.2 to 10 microseconds

_T = TypeVar("_T")


class TooManySteps(CannotRunOnCore):
    """A rule has used up its steps."""


class Budget:
    """The steps and the time that the running rule may still take. A step is about one iteration of a loop.

    Attributes:
        on_check: A function that is called whenever the time is checked, and that may raise BrokerError.
    """

    __slots__ = ("_countdown", "_countdown_end", "_limit", "on_check", "write_budget")

    def __init__(self, steps: float = math.inf, write_budget: WriteBudget | None = None) -> None:
        self.write_budget = write_budget or WriteBudget()
        self.on_check: Callable[[], None] | None = None
        self._countdown_end: float = 0  # the step count at which `_countdown` is zero
        self._countdown: float = 0
        self._set_limit(steps)

    @property
    def step_count(self) -> float:
        """The number of steps that have ever been taken."""
        return self._countdown_end - self._countdown

    def restart(self, steps: float, extra_s: float = 0.0) -> None:
        """Allow `steps` from now on, and start a turn of the write's budget of time."""
        step_count = self._countdown_end - self._countdown  # this repeats `_set_limit`, because it is on the hot path
        self._limit = step_count + steps
        self._countdown = countdown = min(steps, STEPS_PER_CHECK)
        self._countdown_end = step_count + countdown
        self.write_budget.start_turn(extra_s)

    def spend(self, steps: int = 1) -> None:
        """Take steps. Raise TooManySteps or EvaluationTooSlow if the budget is used up."""
        self._countdown -= steps
        if self._countdown < 0:
            if self.step_count > self._limit:
                raise TooManySteps("finding the rows takes too many steps")
            self._set_limit(self._limit)
            self.write_budget.check()
            if self.on_check is not None:
                self.on_check()

    def attempt(self, steps: float, work: Callable[[], _T]) -> _T | None:
        """Return the result of `work`, or None if it needs more than `steps`. Raise like `spend`.

        An attempt of at most `STEPS_PER_CHECK` steps never checks the time.
        """
        limit = self._limit
        self._set_limit(min(limit, self.step_count + steps))
        try:
            return work()
        except TooManySteps:
            if self.step_count > limit:
                raise
            return None
        finally:
            self._set_limit(limit)

    def _set_limit(self, limit: float) -> None:
        step_count = self._countdown_end - self._countdown
        self._limit = limit
        self._countdown = min(limit - step_count, STEPS_PER_CHECK)
        self._countdown_end = step_count + self._countdown


class BatchedFunction(Protocol):
    """A function whose values the store computes for many rows of arguments at once."""

    def ask(self, run: Run, rows: Collection[Row]) -> None:
        """Compute the values, and put them into `run.values`."""


@dataclass(slots=True)
class Run:
    """One evaluation of a plan's rules.

    Attributes:
        dataset: The dataset in its new state.
        budget: The steps and the time that remain.
        times_ns: The old and the new value of NOW().
        changes: By their key, the changed rows of the operators and the timestamps that are due.
        values: The values that the store has computed for expressions during this run.
        missing_values: The arguments for which a value is still needed. Until then, rules see None.
        changed_keys: The changed tables, and the keys of `changes`, for the rule whose changes are being computed.
        instance: The only `ParameterRow` for which they are computed, or None for all.
        evaluated_rows: The rows found so far, by the latest evaluation of a whole rule.
        needs_large_reserves: Whether new operators should store as many spare rows as they may.
    """

    dataset: DatasetView
    budget: Budget
    times_ns: tuple[int, int]
    changes: dict[Hashable, WeightedRows]
    values: dict[tuple[BatchedFunction, Row], Term | None]
    missing_values: dict[BatchedFunction, dict[Row, None]]
    changed_keys: tuple[Hashable, ...] = ()
    instance: Any = None
    evaluated_rows: Collection[Any] = ()
    needs_large_reserves: bool = False

    @classmethod
    def start(cls, dataset: DatasetView, budget: Budget) -> Run:
        """Create a run in which NOW() does not change."""
        return cls(dataset, budget, (dataset.now_ns, dataset.now_ns), {}, {}, {})
