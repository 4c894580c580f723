"""The SPU for CONSTRUCT, which instantiates the template with the added and removed solutions.

It counts the solutions that produce each triple, and removes a triple with its last solution. If the template
has blank nodes, which differ for each solution, it also counts the duplicates of each solution.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from typing import NamedTuple

from triplewire.broker.errors import RequestError
from triplewire.broker.model import Bindings, BindingsDelta, DatasetView, QuadDelta, Query, QueryForm, Row
from triplewire.spu.analysis.analysis import QueryAnalysis
from triplewire.spu.instances import QueryTemplateInstance

from .construct_template import TRIPLE_COLUMNS, ConstructTemplate
from .template import QueryTemplateSpu
from .unit import ChangedRowFinder, EvaluationStrategy


class ConstructQueryState(NamedTuple):
    """The number of solutions behind each constructed triple and, with blank nodes, the count of each solution."""

    triple_counts: Counter[Row]
    solution_counts: Counter[Row]


class ConstructQuerySpu(QueryTemplateSpu):
    """Evaluator that incrementally maintains the triples of one CONSTRUCT query."""

    stores_current_results = True

    def __init__(
        self, query: Query, solutions_query: Query, template: ConstructTemplate, row_finder: ChangedRowFinder
    ) -> None:
        """Create the evaluator. `solutions_query` selects the solutions that fill the CONSTRUCT `template`.

        `row_finder` finds the changes of those solutions.
        """
        super().__init__(row_finder, (), QueryForm.CONSTRUCT)
        self.evaluation_strategy = EvaluationStrategy.CONSTRUCTED
        self._query = query
        self._solutions_query = solutions_query
        self._construct_template = template
        self._triple_and_solution_counts: ConstructQueryState | None = None
        self._changes_while_loading: list[tuple[Counter[Row], Counter[Row], Mapping[str, int]]] = []

    def remove_template_instance(self, instance: QueryTemplateInstance) -> None:
        """Stop computing changes for the query, and drop its triples."""
        super().remove_template_instance(instance)
        self._triple_and_solution_counts, self._changes_while_loading = None, []

    def load_initial_state(
        self,
        query: Query,
        instance: QueryTemplateInstance,
        dataset: DatasetView,
    ) -> ConstructQueryState:
        """Evaluate the query and count how many solutions produce each triple, unless the counts are stored."""
        if self._triple_and_solution_counts is not None:
            return self._triple_and_solution_counts
        try:
            self._construct_template.parse_template_triples(dataset)
            solutions = dataset.evaluate(self._solutions_query)
        except RequestError:
            dataset.evaluate(self._query)  # so that the error refers to the client's own text
            raise
        state = ConstructQueryState(Counter(), Counter())
        column_indexes = {name: index for index, name in enumerate(solutions.vars)}
        self._update_triple_counts(
            Counter(solutions.rows), column_indexes, state.triple_counts, state.solution_counts, 1
        )
        return state

    def install_initial_state(
        self,
        instance: QueryTemplateInstance,
        state: ConstructQueryState,
        dataset: DatasetView,
    ) -> Bindings:
        """Store the triple counts from `load_initial_state`, apply the writes since then, and return the triples."""
        if self._triple_and_solution_counts is None:
            self._triple_and_solution_counts = state
            deferred_changes, self._changes_while_loading = self._changes_while_loading, []
            for added_solutions, removed_solutions, column_indexes in deferred_changes:
                self._apply_solution_changes(
                    self._triple_and_solution_counts, added_solutions, removed_solutions, column_indexes
                )
        return Bindings(TRIPLE_COLUMNS, tuple(self._triple_and_solution_counts.triple_counts))

    def after_write(self, delta: QuadDelta | None, dataset: DatasetView) -> dict[QueryTemplateInstance, BindingsDelta]:
        """Return the constructed triples that a write added and removed.

        While the initial results are still loading, save the change for later and return nothing.
        """
        added_solutions, removed_solutions = self.changed_row_finder.after_write(delta, dataset)
        if self._triple_and_solution_counts is None:
            self._changes_while_loading.append(
                (added_solutions, removed_solutions, self.changed_row_finder.column_indexes)
            )
            return {}
        change = self._apply_solution_changes(
            self._triple_and_solution_counts,
            added_solutions,
            removed_solutions,
            self.changed_row_finder.column_indexes,
        )
        return dict.fromkeys(self._template_instance_index.find_instances_for_row((), {}), change) if change else {}

    def describe_evaluation(self, analysis: QueryAnalysis) -> str:
        """Describe how the constructed triples are kept up to date."""
        return f"the CONSTRUCT template is filled with the changed solutions: {super().describe_evaluation(analysis)}"

    def _apply_solution_changes(
        self,
        state: ConstructQueryState,
        added_solutions: Counter[Row],
        removed_solutions: Counter[Row],
        column_indexes: Mapping[str, int],
    ) -> BindingsDelta:
        count_changes: Counter[Row] = Counter()
        self._update_triple_counts(removed_solutions, column_indexes, count_changes, state.solution_counts, -1)
        self._update_triple_counts(added_solutions, column_indexes, count_changes, state.solution_counts, 1)
        added: Counter[Row] = Counter()
        removed: Counter[Row] = Counter()
        for triple, count in count_changes.items():
            if count == 0:
                continue
            old_count = state.triple_counts[triple]
            state.triple_counts[triple] = old_count + count
            if old_count == 0:
                added[triple] = 1
            elif old_count + count == 0:
                removed[triple] = 1
                del state.triple_counts[triple]
        return BindingsDelta(TRIPLE_COLUMNS, added, removed)

    def _update_triple_counts(
        self,
        rows: Counter[Row],
        column_indexes: Mapping[str, int],
        triple_counts: Counter[Row],
        solution_counts: Counter[Row],
        sign: int,
    ) -> None:
        """Add the triples that these solutions produce to `triple_counts`, or subtract them if `sign` is -1."""
        names = self._construct_template.variables
        for row, count in rows.items():
            values = {name: row[column_indexes[name]] if name in column_indexes else None for name in names}
            if not self._construct_template.has_blank_nodes:
                for triple in set(self._construct_template.instantiate(values, 0)):
                    triple_counts[triple] += sign * count
                continue
            solution = tuple(values.values())
            for _ in range(count):
                if sign < 0:
                    duplicate_number = solution_counts[solution]
                    solution_counts[solution] -= 1
                else:
                    solution_counts[solution] += 1
                    duplicate_number = solution_counts[solution]
                for triple in set(self._construct_template.instantiate(values, duplicate_number)):
                    triple_counts[triple] += sign
            if not solution_counts[solution]:
                del solution_counts[solution]
