"""The interface of all SPARQL Processing Units (SPUs).

An SPU computes how the results of a query change. After each write that can affect the query, the core calls
`after_write`, which returns the changes. `NaiveSpu` evaluates the query again, and defines those changes. `DataflowSpu`
(`spu/dataflow/`) finds the same ones from the changed quads.

An SPU can serve many queries that have one plan. Each is an *instance*, and changes are returned per instance. An SPU
for a single query has a single instance.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping
from enum import Enum
from typing import Any, NamedTuple

from triplewire.broker.errors import BrokerError, CannotRunOnCore
from triplewire.broker.model import Bindings, BindingsDelta, DatasetView, QuadDelta, Query, Row, Term
from triplewire.spu.instances import QueryTemplateInstance
from triplewire.spu.pattern_index import AnchoredPattern


class EvaluationStrategy(Enum):
    """The ways of keeping a query's results up to date. The values are released metric labels, and cannot change.

    `FULL` is `NaiveSpu` on the core thread, and `BACKGROUND` is full evaluation in the background. All others are plans
    of the dataflow, and differ only as labels (`choose_label` in `spu/dataflow/description.py`).
    """

    JOINED = "joined"
    KEYED = "keyed"
    COUNTED = "counted"
    GROUPED = "grouped"
    SLICED = "sliced"
    CONSTRUCTED = "constructed"
    FULL = "whole"
    BACKGROUND = "beside"


class StateUnavailable(CannotRunOnCore):
    """The state that an SPU needs for a query exceeds a limit, so the query must be fully evaluated."""


class LoadTimedOut(StateUnavailable):
    """The time for a query has run out before its results were known. A full evaluation may well take as long."""


class BackgroundLoad(NamedTuple):
    """The circumstances in which a background task loads a query's state.

    Attributes:
        check_canceled: A function that raises BrokerError if the task was canceled or has timed out.
        is_return: Whether the query returns from background evaluation, and so has been too slow for the core.
        quad_count: The size of the dataset.
    """

    check_canceled: Callable[[], None]
    is_return: bool
    quad_count: int = 0


class Spu(ABC):
    """Base class of SPARQL Processing Units (SPUs), which compute how writes change a query's results.

    The methods run on the core thread, except that a background task may call `load_initial_state` and
    `get_loaded_results`. The docstring of `spu/dataflow/unit.py` gives the order of the calls.

    Every method that takes a dataset raises BrokerError if the query cannot be evaluated.

    Attributes:
        evaluation_strategy: The way in which the SPU keeps results up to date.
        can_load_results_in_background: Whether the SPU can compute an instance's changes while `load_initial_state` is
            still running.
        watched_patterns: Patterns for the quads that can affect the current instances. If this is None, the caller
            takes the patterns from the query's analysis.
        first_new_deadline_ns: The earliest of the computed deadlines that the latest write to the SPU has brought.
    """

    evaluation_strategy = EvaluationStrategy.FULL
    can_load_results_in_background = False
    watched_patterns: tuple[AnchoredPattern, ...] | None = None
    first_new_deadline_ns: int | None = None

    def get_computed_deadline_ns(self) -> int | None:
        """Return the next time at which a comparison of a computed time with NOW() can flip, if the SPU knows one."""
        return None

    @property
    def is_collecting_writes(self) -> bool:
        """Whether the caller must pass on each write that matches `watched_patterns`, regardless of their anchors."""
        return False

    # --- writes -------------------------------------------------------------------------------------------------

    @abstractmethod
    def after_write(
        self, delta: QuadDelta | None, dataset: DatasetView
    ) -> Mapping[QueryTemplateInstance, BindingsDelta]:
        """Return the added and removed rows of each subscribed query whose results the write has changed.

        The delta is None if it is unknown. After an error, all instances must be removed before the SPU is used again.
        """

    def after_time_passed(
        self, due_timestamps: Iterable[Term], previous_ns: int, dataset: DatasetView
    ) -> Mapping[QueryTemplateInstance, BindingsDelta]:
        """Return the changes of results since NOW() was `previous_ns`, like `after_write`.

        Of the stored timestamps, only `due_timestamps` can compare differently with NOW() than before.
        """
        return self.after_write(None, dataset)

    def take_abandoned_instances(self) -> Mapping[QueryTemplateInstance, BrokerError]:
        """Return each query that the SPU can no longer keep up to date, with the reason. The caller must remove it."""
        return {}

    # --- initial results ----------------------------------------------------------------------------------------

    def initial_results(self, query: Query, instance: QueryTemplateInstance, dataset: DatasetView) -> Bindings:
        """Return the current results of `query` for a new subscriber, in the query's order."""
        return self.install_initial_state(instance, self.load_initial_state(query, instance, dataset), dataset)

    def load_initial_state(
        self,
        query: Query,
        instance: QueryTemplateInstance,
        dataset: DatasetView,
        background: BackgroundLoad | None = None,
    ) -> Any:
        """Read the data that is needed for one query's initial results, and return it for `install_initial_state`.

        With `background`, any thread may call this method. `dataset` is then a snapshot, and the instance must have
        been added when the snapshot was taken.
        """
        del instance, background
        return dataset.evaluate(query)

    def get_loaded_results(self, state: Any) -> Bindings | None:
        """Return the results in the value that `load_initial_state` has returned.

        The caller must apply to them the changes that the SPU has returned since the snapshot. If this method returns
        None, `install_initial_state` returns the current results instead.
        """
        return state if isinstance(state, Bindings) else None

    def install_initial_state(self, instance: QueryTemplateInstance, state: Any, dataset: DatasetView) -> Bindings:
        """Store the data that `load_initial_state` has read for one query, and return that query's initial results."""
        del instance, dataset
        assert isinstance(state, Bindings)
        return state

    def delivered_results(self, instance: QueryTemplateInstance) -> Bindings | None:
        """Return the rows that the subscribers of a query have, or None if this evaluator does not know them.

        A background evaluation continues from them, so they stay valid after `after_write` has raised an error.
        """
        del instance
        return None

    # --- template instances -------------------------------------------------------------------------------------

    def add_template_instance(self, instance: QueryTemplateInstance) -> None:  # noqa: B027 - an SPU for a single query has nothing to do
        """Start computing result changes for the query `instance`, which now has its first subscription."""

    def remove_template_instance(self, instance: QueryTemplateInstance) -> None:  # noqa: B027 - an SPU for a single query has nothing to do
        """Stop computing result changes for the query `instance`, whose last subscription has ended."""

    def describe_evaluation(self) -> str | None:
        """Describe in one line how the results are kept up to date. Return None if that is by full evaluation."""
        return None


def order_stored_rows(ordered: Bindings, stored_rows: Counter[Row], keys: Collection[str]) -> Bindings:
    """Sort `stored_rows` into the order of the freshly evaluated results `ordered`.

    Rows that differ between the two are paired by their values of the GROUP BY columns `keys`.
    """
    key_indexes = [index for index, name in enumerate(ordered.vars) if name in keys]
    differing_rows: dict[Row, list[Row]] = {}
    for row in (stored_rows - ordered.bag()).elements():
        differing_rows.setdefault(tuple([row[index] for index in key_indexes]), []).append(row)
    rows: list[Row] = []
    remaining = stored_rows.copy()
    for row in ordered.rows:
        if remaining[row] > 0:
            remaining[row] -= 1
            rows.append(row)
        elif candidates := differing_rows.get(tuple([row[index] for index in key_indexes])):
            rows.append(candidates.pop())
    return Bindings(ordered.vars, (*rows, *(row for candidates in differing_rows.values() for row in candidates)))
