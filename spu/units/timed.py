"""Finds the added and removed rows of a basic graph pattern whose FILTERs compare timestamps with NOW().

Rows come from `joined.py`, so neither an update nor a deadline needs a query on the dataset. Timestamps that
`parse_exact_timestamp` can read are compared in Python. For other literals Oxigraph evaluates the FILTER.

`spu/analysis/clock.py` decides which comparisons are supported (`NowComparison`); this module only applies them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping

from pyoxigraph import Literal

from triplewire.broker.model import DatasetView, QuadDelta, Row, Term
from triplewire.spu.analysis.clock import NowComparison
from triplewire.spu.deadlines import parse_exact_timestamp
from triplewire.spu.numbers import COMPARISON_OPERATORS, parse_count
from triplewire.spu.row_queries import RowQuery

from .joined import ChangedRowJoinFinder
from .keyed import KeyedChangedRowFinder
from .unit import EvaluationStrategy


class NowFilteredRowFinder:
    """Finder of the changed rows of a basic graph pattern whose FILTERs compare timestamps with NOW()."""

    evaluation_strategy = EvaluationStrategy.JOINED

    def __init__(
        self,
        join_finder: ChangedRowJoinFinder,
        fallback_finder: KeyedChangedRowFinder,
        conditions: tuple[NowComparison, ...],
    ) -> None:
        """Create the finder. `fallback_finder` evaluates the whole query if a delta is unknown."""
        self._join_row_finder = join_finder
        self._fallback_row_finder = fallback_finder
        self._now_comparisons = conditions
        self._time_before_write_ns = 0
        self.column_indexes: Mapping[str, int] = join_finder.column_indexes
        self.strategy_description = join_finder.strategy_description

    def before_write(self, delta: QuadDelta | None, dataset: DatasetView) -> None:
        """Remember the current time, and let the underlying finder read the dataset before the write."""
        self._time_before_write_ns = dataset.now_ns
        (self._fallback_row_finder if delta is None else self._join_row_finder).before_write(delta, dataset)

    def after_write(self, delta: QuadDelta | None, dataset: DatasetView) -> tuple[Counter[Row], Counter[Row]]:
        """Return the added and removed rows that pass the FILTERs on NOW(), after a write or after time has passed."""
        if delta is None:
            changes = self._fallback_row_finder.after_write(delta, dataset)
            self.column_indexes = self._fallback_row_finder.column_indexes
            return changes
        self.column_indexes = self._join_row_finder.column_indexes
        if dataset.now_ns == self._time_before_write_ns:
            added, removed = self._join_row_finder.after_write(delta, dataset)
            return self._filter_rows(added, dataset.now_ns), self._filter_rows(removed, dataset.now_ns)
        # Nothing was written. Time has passed, and the timestamps of these quads are due.
        rows = self._join_row_finder.find_solutions_using_quads(delta.inserted, dataset)
        old_rows, new_rows = (
            self._filter_rows(rows, time_ns) for time_ns in (self._time_before_write_ns, dataset.now_ns)
        )
        return new_rows - old_rows, old_rows - new_rows

    def _filter_rows(self, rows: Counter[Row], now_ns: int) -> Counter[Row]:
        for condition in self._now_comparisons:
            if not rows:
                break
            index = self._join_row_finder.column_indexes[condition.variable]
            accepted_terms = _filter_terms_by_now_comparison({row[index] for row in rows}, condition, now_ns)
            rows = Counter({row: count for row, count in rows.items() if row[index] in accepted_terms})
        return rows


def _filter_terms_by_now_comparison(
    terms: Collection[Term | None], condition: NowComparison, now_ns: int
) -> set[Term | None]:
    """Return the terms that satisfy a comparison with NOW() at the time `now_ns`."""
    compare, threshold_ns = COMPARISON_OPERATORS[condition.operator], now_ns - condition.offset_before_now_ns
    accepted: set[Term | None] = set()
    inexact_terms: list[Term] = []
    for term in terms:
        timestamp_ns = parse_exact_timestamp(term)
        if timestamp_ns is not None:
            if compare(timestamp_ns, threshold_ns):
                accepted.add(term)
        elif isinstance(term, Literal):
            inexact_terms.append(term)
    return accepted | _filter_terms_in_oxigraph(inexact_terms, condition, now_ns) if inexact_terms else accepted


def _filter_terms_in_oxigraph(terms: list[Term], condition: NowComparison, now_ns: int) -> set[Term | None]:
    """Return the terms that satisfy a comparison with NOW(), as evaluated by Oxigraph.

    The query selects the terms' indexes, because Oxigraph may normalize a term.
    """
    name = condition.variable
    query = RowQuery(f"SELECT ?_{name} {{ FILTER({condition.sparql_text}) }}", (f"_{name}", name))
    rows = query.evaluate(((Literal(index), term) for index, term in enumerate(terms)), now_ns)
    return {terms[parse_count(index)] for (index,) in rows}
