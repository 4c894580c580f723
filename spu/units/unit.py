"""The interface of all subscription processing units (SPUs).

An SPU computes how the results of a query change. Around each write that can affect the query, the core calls it twice:
`before_write`, so that an SPU without stored results can read the rows that are about to disappear, and `after_write`,
which returns the changes. Whatever its strategy, an SPU must return the same changes as `NaiveSpu`.

An SPU can serve many queries that differ only in constants. Each is an *instance* of the SPU's query template, and
changes are returned per instance. An SPU for a single query has a single instance.

Most SPUs leave the search for changed rows to a `ChangedRowFinder`, and only derive their results from those rows.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Collection, Mapping
from enum import Enum
from typing import Any, Protocol

from triplewire.broker.model import Bindings, BindingsDelta, DatasetView, QuadDelta, Query, Row
from triplewire.spu.analysis.analysis import QueryAnalysis
from triplewire.spu.instances import UNPARAMETERIZED_QUERY_INSTANCE, QueryTemplateInstance


class EvaluationStrategy(Enum):
    """The ways of keeping a query's results up to date. The values are released metric labels, and cannot change."""

    JOINED = "joined"
    KEYED = "keyed"
    COUNTED = "counted"
    GROUPED = "grouped"
    SLICED = "sliced"
    CONSTRUCTED = "constructed"
    FULL = "whole"
    BACKGROUND = "beside"


class Spu(ABC):
    """Base class of subscription processing units (SPUs), which compute how writes change a query's results.

    All methods but `load_initial_state` run on the core thread.

    Every method that takes a dataset raises BrokerError if the query cannot be evaluated.

    Attributes:
        evaluation_strategy: The way in which the SPU keeps results up to date.
        can_load_results_in_background: Whether the SPU can compute an instance's changes while `load_initial_state` is
            still running.
        stores_current_results: Whether `install_initial_state` returns the current results, and not those of the
            dataset that `load_initial_state` read.
    """

    evaluation_strategy = EvaluationStrategy.FULL
    can_load_results_in_background = False
    stores_current_results = False

    # --- writes -------------------------------------------------------------------------------------------------

    @abstractmethod
    def before_write(self, delta: QuadDelta | None, dataset: DatasetView) -> None:
        """Read the dataset before `delta` is written. The delta is None if it is unknown.

        If the write fails, `after_write` is not called, and the next call of this method starts afresh.
        """

    @abstractmethod
    def after_write(
        self, delta: QuadDelta | None, dataset: DatasetView
    ) -> Mapping[QueryTemplateInstance, BindingsDelta]:
        """Return the added and removed rows of each subscribed query whose results the write has changed.

        After an error, all instances must be removed before the SPU is used again.
        """

    # --- initial results ----------------------------------------------------------------------------------------

    def initial_results(self, query: Query, instance: QueryTemplateInstance, dataset: DatasetView) -> Bindings:
        """Return the current results of `query` for a new subscriber, in the query's order."""
        return self.install_initial_state(instance, self.load_initial_state(query, instance, dataset), dataset)

    def load_initial_state(self, query: Query, instance: QueryTemplateInstance, dataset: DatasetView) -> Any:
        """Read the data that is needed for one query's initial results, and return it for `install_initial_state`.

        Any thread may call this method.

        If `dataset` is a snapshot, the instance must have been added when the snapshot was taken.
        """
        del instance
        return dataset.evaluate(query)

    def install_initial_state(self, instance: QueryTemplateInstance, state: Any, dataset: DatasetView) -> Bindings:
        """Store the data that `load_initial_state` has read for one query, and return that query's initial results."""
        del instance, dataset
        assert isinstance(state, Bindings)
        return state

    def preview_rows(self, instance: QueryTemplateInstance, state: Any) -> Counter[Row]:
        """Return as many as are known of the rows that `install_initial_state` will return for `state`.

        Any thread may call this method. A derived SPU processes these rows while it loads, so that only the difference
        is left for the core thread.
        """
        del instance, state
        return Counter()

    def delivered_results(self, instance: QueryTemplateInstance) -> Bindings | None:
        """Return the rows that the subscribers of a query have, or None if this evaluator does not know them.

        A background evaluation continues from them, so they stay valid after `after_write` has raised an error.
        """
        del instance
        return None

    # --- template instances -------------------------------------------------------------------------------------

    def template_instance_for(self, analysis: QueryAnalysis, *, shared: bool) -> QueryTemplateInstance:
        """Return the object that identifies an analyzed query among those that this evaluator serves.

        `shared` is true if the SPU serves many queries that differ only in constants.
        """
        del analysis, shared
        return UNPARAMETERIZED_QUERY_INSTANCE

    def add_template_instance(self, instance: QueryTemplateInstance) -> None:  # noqa: B027 - an SPU for a single query has nothing to do
        """Start computing result changes for the query `instance`, which now has its first subscription."""

    def remove_template_instance(self, instance: QueryTemplateInstance) -> None:  # noqa: B027 - an SPU for a single query has nothing to do
        """Stop computing result changes for the query `instance`, whose last subscription has ended."""

    def describe_evaluation(self, analysis: QueryAnalysis) -> str:
        """Describe in one line how the analyzed query's results are kept up to date, for `/explain`."""
        return analysis.describe_full_evaluation()


class ChangedRowFinder(Protocol):
    """Finder of the rows that a write adds to and removes from a query's results, without storing the results.

    `before_write` and `after_write` are called like those of an `Spu`, and raise the same errors.
    """

    @property
    def column_indexes(self) -> Mapping[str, int]:
        """The index of each variable in a row. A change of the columns replaces the mapping with a new object."""

    @property
    def evaluation_strategy(self) -> EvaluationStrategy:
        """The way in which the rows are found."""

    @property
    def strategy_description(self) -> str:
        """A description of how the rows are found, for `/explain`."""

    def before_write(self, delta: QuadDelta | None, dataset: DatasetView) -> None:
        """Read the dataset before `delta` is written. The delta is None if it is unknown."""

    def after_write(self, delta: QuadDelta | None, dataset: DatasetView) -> tuple[Counter[Row], Counter[Row]]:
        """Return the rows that the write added and the rows that it removed. A row in both bags cancels out."""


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
