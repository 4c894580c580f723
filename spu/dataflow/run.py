"""The context in which rules run: the dataset, the values of NOW(), and the limits on steps and time."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Collection, Hashable, Sequence
from dataclasses import dataclass
from typing import Any, Protocol, TypeAlias, TypeVar

from pyoxigraph import NamedNode

from triplewire.broker.errors import CannotRunOnCore, EvaluationTooSlow
from triplewire.broker.model import DatasetView, Row, Term
from triplewire.broker.runtime.write_budget import WriteBudget

# The state of the dataset before and after a write. The numbers index an `[old, new]` pair, such as `Run.times_ns`.
OLD, NEW = 0, 1

# Pairs of a row and its weight, which is the number of added copies, or negative for removed ones. A row holds terms
# and None, and also the `ParameterRow` of its instance if it has a column for the slot `INSTANCE`.
WeightedRows: TypeAlias = Collection[tuple[tuple[Any, ...], int]]

# The arguments of `Budget.restart`: the steps that one rule may take, and its extra seconds for the size of the write.
Allowance: TypeAlias = tuple[float, float]

DUE_TIMESTAMPS = "due timestamps"  # their key in `Run.changes`
STEPS_PER_CHECK = 128  # between two readings of the clock; a step takes 0.2 to 10 microseconds
_UNCONTESTED_STEPS = 200  # before the first rival of a race runs

_T = TypeVar("_T")


class TooManySteps(CannotRunOnCore):
    """A rule has used up its steps."""


class _RaceLost(Exception):
    """A rival has finished before `work`, which this exception stops."""

    def __init__(self, work: object, result: Any) -> None:
        self.work = work
        self.result = result


class Budget:
    """The steps and the time that the running rule may still take. A step is about one iteration of a loop.

    Attributes:
        countdown: The steps until the next check. Generated loops lower it themselves, which saves a call of `spend`.
        on_check: A function that is called whenever the time is checked, and that may raise BrokerError.
        large_reads: The rows that the running rule has read from large buckets, by predicate. They explain a timeout.
    """

    __slots__ = ("_countdown_end", "_limit", "countdown", "large_reads", "on_check", "write_budget")

    def __init__(self, steps: float = math.inf, write_budget: WriteBudget | None = None) -> None:
        self.write_budget = write_budget or WriteBudget()
        self.on_check: Callable[[], None] | None = None
        self.large_reads: Counter[NamedNode | None] = Counter()
        self._countdown_end: float = 0  # the step count at which `countdown` is zero
        self.countdown: float = 0
        self._set_limit(steps)

    @property
    def step_count(self) -> float:
        """The number of steps that have ever been taken."""
        return self._countdown_end - self.countdown

    def restart(self, steps: float, extra_s: float = 0.0) -> None:
        """Allow `steps` further steps, and start a new turn of the `WriteBudget` with `extra_s` additional seconds."""
        step_count = self._countdown_end - self.countdown  # this repeats `_set_limit`, because it is on the hot path
        self._limit = step_count + steps
        self.countdown = countdown = min(steps, STEPS_PER_CHECK)
        self._countdown_end = step_count + countdown
        if self.large_reads:
            self.large_reads.clear()
        self.write_budget.start_turn(extra_s)

    def spend(self, steps: int = 1) -> None:
        """Count steps, and check the time after every `STEPS_PER_CHECK` of them.

        Raises:
            TooManySteps: The steps are used up.
            EvaluationTooSlow: The time is used up.
        """
        self.countdown -= steps
        if self.countdown < 0:
            if self.step_count > self._limit:
                raise TooManySteps("finding the rows takes too many steps")
            self._set_limit(self._limit)
            self._check_time()
            if self.on_check is not None:
                self.on_check()

    def _check_time(self) -> None:
        try:
            self.write_budget.check()
        except EvaluationTooSlow as error:
            for predicate, count in self.large_reads.most_common(1):
                error.description += f" after reading {count} matches of {predicate or 'a variable predicate'}"
            raise

    def attempt(self, steps: float, work: Callable[[], _T]) -> _T | None:
        """Call `work` and return its result, or stop it and return None once it has taken more than `steps`.

        Those steps count toward the budget either way, and exceeding the whole budget raises as in `spend`. An attempt
        of at most `STEPS_PER_CHECK` steps never checks the time.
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

    def race(
        self,
        work: Callable[[], _T],
        list_rivals: Callable[[], Sequence[Callable[[], _T | None]]],
        count_free_steps: Callable[[], float],
    ) -> _T:
        """Return the result of `work`, or that of a rival which does the same job in fewer steps.

        `work` runs without a break, because it cannot be continued. Each time that its steps have doubled, the rivals
        get an `attempt`, and share half as many. So a right guess costs at most twice its own steps, and a wrong guess
        a few times those of the best rival.

        Args:
            work: The method that is likely the cheapest.
            list_rivals: A function that returns the other methods. It is called only if `work` takes long. A rival
                can decline by returning None.
            count_free_steps: A function that returns how many of the steps so far any method would have needed.
        """
        outer_check, limit = self.on_check, self._limit
        start_count = self._countdown_end - self.countdown
        next_round = _UNCONTESTED_STEPS

        def try_rivals() -> None:
            nonlocal start_count, next_round
            if outer_check is not None:
                outer_check()
            paused_count = self.step_count
            steps = paused_count - start_count - count_free_steps()
            if steps < next_round:
                return
            # `work` may be inside an attempt or a race of its own, which must not limit the rivals.
            inner_check, inner_limit = self.on_check, self._limit
            self.on_check = outer_check
            self._set_limit(limit)
            try:
                for rival in (rivals := list_rivals()):
                    if (result := self.attempt(steps / 2 / len(rivals), rival)) is not None:
                        raise _RaceLost(work, result)
            finally:
                self.on_check = inner_check
                self._set_limit(inner_limit)
            start_count += self.step_count - paused_count
            next_round = int(2 * steps)

        self.on_check = try_rivals
        try:
            return work()
        except _RaceLost as lost:
            if lost.work is not work:
                raise
            return lost.result  # type: ignore[no-any-return]  # it comes from a rival of this race
        finally:
            self.on_check = outer_check

    def _set_limit(self, limit: float) -> None:
        step_count = self._countdown_end - self.countdown
        self._limit = limit
        self.countdown = min(limit - step_count, STEPS_PER_CHECK)
        self._countdown_end = step_count + self.countdown


class BatchedFunction(Protocol):
    """A function whose values the store computes for many rows of arguments at once."""

    def ask(self, run: Run, rows: Collection[Row]) -> None:
        """Compute the values, and put them into `run.values`."""


@dataclass(slots=True)
class Run:
    """The inputs and the working data of one pass through a plan's rules.

    Attributes:
        dataset: The dataset in its new state.
        budget: The steps and the time that remain.
        times_ns: The old and the new value of NOW().
        changes: The changed rows of each operator by its number, and the due timestamps under `DUE_TIMESTAMPS`. An
            operator's rows start with their `ParameterRow`. A `DeadlineOperator` has its due rows here. Tables hold
            their own changes.
        values: The values that the store has computed for expressions during this run, by function and arguments.
        missing_values: The arguments for which each function has postponed its query, and has returned None.
        changed_keys: Everything that has changed so far: table objects, and the keys of `changes`.
        instance: The only `ParameterRow` whose changes are being computed, or None for all.
        evaluated_rows: The rows that the running join has found so far, so that a load can limit their number.
        due_instances: The instances whose `DeadlineOperator` may have due rows.
        first_new_deadline_ns: The earliest deadline of the rows that such an operator has gained in this run.
        needs_large_reserves: Whether a new operator should store as many successors or values as it may.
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
    due_instances: Collection[Any] = ()
    first_new_deadline_ns: int | None = None
    needs_large_reserves: bool = False

    @classmethod
    def start(cls, dataset: DatasetView, budget: Budget) -> Run:
        """Create a run in which NOW() does not change."""
        return cls(dataset, budget, (dataset.now_ns, dataset.now_ns), {}, {}, {})
