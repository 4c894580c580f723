"""The context in which rules run: the dataset, the times, and the budget of steps."""

from __future__ import annotations

from collections.abc import Collection, Hashable
from dataclasses import dataclass
from typing import Any, Protocol, TypeAlias

from triplewire.broker.errors import CannotRunOnCore
from triplewire.broker.model import DatasetView, Row, Term

# The two states of the dataset that a rule reads. They are indexes into pairs.
OLD, NEW = 0, 1

# Rows with the change of their number of copies. A row can also hold a `ParameterRow`.
WeightedRows: TypeAlias = Collection[tuple[tuple[Any, ...], int]]


class Budget:
    """A number of steps that may still be taken. A step is about one iteration of a loop."""

    __slots__ = ("steps",)

    def __init__(self, steps: float) -> None:
        self.steps = steps

    def spend(self, steps: int = 1) -> None:
        """Take steps. Raise CannotRunOnCore if there are not enough."""
        self.steps -= steps
        if self.steps < 0:
            raise CannotRunOnCore("finding the changed rows takes too many steps")


class BatchedFunction(Protocol):
    """A function whose values the store computes for many rows of arguments at once."""

    def ask(self, run: Run, rows: Collection[Row]) -> None:
        """Compute the values, and put them into `run.values`."""


@dataclass(slots=True)
class Run:
    """One evaluation of a plan's rules.

    Attributes:
        dataset: The dataset in its new state.
        budget: The steps that remain.
        times_ns: The old and the new value of NOW().
        changes: By their key, the changed rows of the operators and the timestamps that are due.
        values: The values that the store has computed for expressions during this run.
        missing_values: The arguments for which a value is still needed. Until then, rules see None.
        changed_keys: The changed tables, and the keys of `changes`, for the rule whose changes are being computed.
        instance: The only `ParameterRow` for which they are computed, or None for all.
    """

    dataset: DatasetView
    budget: Budget
    times_ns: tuple[int, int]
    changes: dict[Hashable, WeightedRows]
    values: dict[tuple[BatchedFunction, Row], Term | None]
    missing_values: dict[BatchedFunction, dict[Row, None]]
    changed_keys: tuple[Hashable, ...] = ()
    instance: Any = None
