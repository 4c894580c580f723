"""The SPU for CONSTRUCT, which instantiates the template with the added and removed solutions.

It counts the solutions that produce each triple, and removes a triple with its last solution. If the template
has blank
nodes, which differ for each solution, it also counts the duplicates of each solution.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from typing import NamedTuple

from triplewire.broker.errors import RequestError
from triplewire.broker.model import Bindings, BindingsDelta, Dataset, QuadDelta, Query, QueryForm, Row
from triplewire.spu.analysis.analysis import Analysis
from triplewire.spu.cases import Case

from .construct import TRIPLE_VARS, Template
from .shaped import ShapedSpu
from .unit import Changes, Strategy


class ConstructState(NamedTuple):
    """The number of solutions behind each constructed triple and, if there are blank nodes, the count of each solution."""

    triples: Counter[Row]
    seen: Counter[Row]


class ConstructedSpu(ShapedSpu):
    """SPU that incrementally maintains the triples of one CONSTRUCT query."""

    keeps_answers = True

    def __init__(self, query: Query, solutions_query: Query, template: Template, row_finder: Changes) -> None:
        """Create the SPU. `solutions_query` selects the solutions for `template`, and `row_finder` finds their changes."""
        super().__init__(row_finder, (), QueryForm.CONSTRUCT)
        self.strategy = Strategy.CONSTRUCTED
        self._query = query
        self._solutions_query = solutions_query
        self._template = template
        self._made: ConstructState | None = None
        self._deferred_changes: list[tuple[Counter[Row], Counter[Row], Mapping[str, int]]] = []

    def load(self, query: Query, instance: Case, dataset: Dataset) -> ConstructState:  # noqa: ARG002 - there is one instance
        """Evaluate the solutions and count the triples that they produce, unless the SPU already has those counts."""
        if self._made is not None:
            return self._made
        try:
            self._template.read(dataset)
            solutions = dataset.evaluate(self._solutions_query)
        except RequestError:
            dataset.evaluate(self._query)  # so that the error refers to the client's own text
            raise
        state = ConstructState(Counter(), Counter())
        column_indexes = {name: index for index, name in enumerate(solutions.vars)}
        self._count(Counter(solutions.rows), column_indexes, state.triples, state.seen, 1)
        return state

    def take(self, instance: Case, state: ConstructState, dataset: Dataset) -> Bindings:  # noqa: ARG002 - there is one instance
        """Adopt the loaded counts, apply the changes since they were loaded, and return the current triples."""
        if self._made is None:
            self._made = state
            deferred_changes, self._deferred_changes = self._deferred_changes, []
            for added_solutions, removed_solutions, column_indexes in deferred_changes:
                self._change(self._made, added_solutions, removed_solutions, column_indexes)
        return Bindings(TRIPLE_VARS, tuple(self._made.triples))

    def after_write(self, delta: QuadDelta | None, dataset: Dataset) -> dict[Case, BindingsDelta]:
        """Return the triples that the write has added and removed. While the counts are loading, defer the change."""
        added_solutions, removed_solutions = self.way.after(delta, dataset)
        if self._made is None:
            self._deferred_changes.append((added_solutions, removed_solutions, self.way.places))
            return {}
        change = self._change(self._made, added_solutions, removed_solutions, self.way.places)
        return dict.fromkeys(self._cases.of((), {}), change) if change else {}

    def describe(self, analysis: Analysis) -> str:
        """Describe how the constructed triples are kept up to date."""
        return f"the CONSTRUCT template is filled with the changed solutions: {super().describe(analysis)}"

    def _change(
        self,
        state: ConstructState,
        added_solutions: Counter[Row],
        removed_solutions: Counter[Row],
        column_indexes: Mapping[str, int],
    ) -> BindingsDelta:
        count_changes: Counter[Row] = Counter()
        self._count(removed_solutions, column_indexes, count_changes, state.seen, -1)
        self._count(added_solutions, column_indexes, count_changes, state.seen, 1)
        added: Counter[Row] = Counter()
        removed: Counter[Row] = Counter()
        for triple, count in count_changes.items():
            if count == 0:
                continue
            old_count = state.triples[triple]
            state.triples[triple] = old_count + count
            if old_count == 0:
                added[triple] = 1
            elif old_count + count == 0:
                removed[triple] = 1
                del state.triples[triple]
        return BindingsDelta(TRIPLE_VARS, added, removed)

    def _count(
        self,
        rows: Counter[Row],
        column_indexes: Mapping[str, int],
        triple_counts: Counter[Row],
        solution_counts: Counter[Row],
        sign: int,
    ) -> None:
        """Add the triples that these solutions produce to `triple_counts`, or subtract them if `sign` is -1."""
        names = self._template.variables
        for row, count in rows.items():
            values = {name: row[column_indexes[name]] if name in column_indexes else None for name in names}
            if not self._template.has_blanks:
                for triple in set(self._template.filled(values, 0)):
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
                for triple in set(self._template.filled(values, duplicate_number)):
                    triple_counts[triple] += sign
            if not solution_counts[solution]:
                del solution_counts[solution]
