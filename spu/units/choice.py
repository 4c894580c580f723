"""Chooses the SPU for a query: the cheapest one that gives exactly the same changes as `NaiveSpu`.

- A basic graph pattern is joined outward from the changed quads (`joined.py`), even if FILTERs compare its
  timestamps with
  NOW() (`timed.py`).
- Another query is evaluated only for the key values of the changed quads (`keyed.py`). That needs keys for at
  least some
  patterns; the others are assumed to match rarely.
- Aggregates are stored per group, and updated by the added and removed solutions (`grouped.py`).
- For ORDER BY with LIMIT, the top rows and their successors are stored (`sliced.py`).
- Any other query is fully evaluated, and the results are compared (`naive.py`).

SELECT and ASK queries that differ only in constants share one SPU if their query template can be served in
one of the first
two ways (`template.py`). CONSTRUCT instantiates its template with the changed solutions (`constructed.py`).
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from dataclasses import replace
from typing import NamedTuple

from pyoxigraph import Variable

from triplewire.broker.model import Query, QueryForm
from triplewire.spu.analysis.analysis import Analysis, Lifted
from triplewire.spu.analysis.reasons import FullEvaluationReason

from .construct import taken_apart
from .constructed import ConstructedSpu
from .grouped import GroupedSpu
from .joined import JoinedRows
from .keyed import WHOLE_IN_KEYS, KeyedRows
from .reached import TouchedKeys
from .shaped import ShapedSpu
from .sliced import SlicedSpu, without_slice
from .timed import TimedRows
from .unit import Changes, Spu

Analyzer = Callable[[Query], Analysis]

# A query template covers very many instances, so its full evaluation pays off only for very many keys.
_TEMPLATE_FULL_COST_IN_KEYS = 2000
# Planning a join of more patterns is slow, and is better left to the store.
_MAX_JOINED_PATTERNS = 16


class Choice(NamedTuple):
    """A new SPU, the key under which other queries can share it, and the analysis that says which writes affect it."""

    key: Hashable
    unit: Spu
    analysis: Analysis


def shared_key(analysis: Analysis) -> Hashable:
    """Return a key that is equal for all queries that could share an SPU."""
    parameterized = analysis.lifted
    return (
        analysis.query
        if parameterized is None
        else ("shape", analysis.form, parameterized.query, parameterized.variables)
    )


def chosen(analysis: Analysis, analyze: Analyzer, max_changed_rows: int) -> Choice | None:
    """Create the cheapest exact SPU for an analyzed query, or return None if the query needs full evaluation.

    `max_changed_rows` limits the number of rows that one update may change.
    """
    query = analysis.query
    timing = analysis.timing
    if (timing is not None and not timing.is_by_times) or analysis.has_groups_without_columns:
        return None
    if analysis.form in {QueryForm.SELECT, QueryForm.ASK}:
        if analysis.lifted is not None:
            template = analyze(analysis.lifted.query)
            spu = _try_template_spu(analysis.form, template, analysis.lifted, analyze, max_changed_rows)
            if spu is not None:
                return Choice(shared_key(analysis), spu, template)
        unshared = replace(analysis, lifted=None)
        spu = _try_template_spu(analysis.form, unshared, None, analyze, max_changed_rows)
        if spu is not None:
            return Choice(query, spu, unshared)
        if FullEvaluationReason.SLICE in analysis.wellness:
            return _try_sliced_spu(analysis, analyze, max_changed_rows)
    if analysis.form is QueryForm.CONSTRUCT and not analysis.fickle and _has_useful_keys(analysis):
        parts = taken_apart(query)
        if parts is not None:
            return Choice(
                query, ConstructedSpu(query, *parts, _choose_row_finder(analysis, max_changed_rows)), analysis
            )
    return None


def _try_sliced_spu(analysis: Analysis, analyze: Analyzer, max_changed_rows: int) -> Choice | None:
    parts = without_slice(analysis.parse())
    if parts is None:
        return None
    text, slice_ = parts
    unsliced = analyze(replace(analysis.query, sparql=text))
    if (
        unsliced.form is not QueryForm.SELECT
        or unsliced.distinct
        or unsliced.fickle
        or unsliced.group_keys is not None
    ):
        return None
    variable = Variable(slice_.variable)
    rows = analyze(unsliced.asking((variable,)))
    is_unbound = rows.is_plain and rows.pattern is not None and variable not in rows.certain
    if is_unbound or not _has_keys_for_all_patterns(rows):
        return None
    return Choice(
        analysis.query,
        SlicedSpu(analysis.query, slice_, rows, _choose_row_finder(rows, max_changed_rows)),
        analysis,
    )


def _try_template_spu(
    form: QueryForm,
    template: Analysis,
    parameterized: Lifted | None,
    analyze: Analyzer,
    max_changed_rows: int,
) -> ShapedSpu | None:
    """Create an SPU for a query template, or for a single query if `parameterized` is None. Return None if none fits.

    A template can lack parameters, if its instances differ only in the numbers that their FILTERs compare with.
    """
    parameters = (
        () if parameterized is None else tuple(variable.value for variable in parameterized.variables)
    )
    timing = template.timing
    if timing is not None and timing.outside and template.group_keys is not None:
        return _try_stored_rows_spu(template) if parameterized is None else None
    if template.group_keys is not None and (template.aggregates is not None or not template.wellness):
        spu = _try_aggregate_spu(template, parameters, analyze, max_changed_rows)
        if spu is not None:
            return spu
    if template.fickle:
        is_select = form is QueryForm.SELECT and template.group_keys is None
        return _try_stored_rows_spu(template) if is_select and parameterized is None else None
    if parameters:
        if not _has_keys_for_all_patterns(template):
            return None
        return ShapedSpu(
            _choose_row_finder(template, max_changed_rows, _TEMPLATE_FULL_COST_IN_KEYS), parameters, form
        )
    return (
        ShapedSpu(_choose_row_finder(template, max_changed_rows), (), form)
        if _has_useful_keys(template)
        else None
    )


def _try_aggregate_spu(
    template: Analysis, parameters: tuple[str, ...], analyze: Analyzer, max_changed_rows: int
) -> GroupedSpu | None:
    keys = template.group_keys
    if keys is None or template.form is not QueryForm.SELECT or template.has_exists_outside:
        return None
    solutions = analyze(template.ungrouped())
    if solutions.fickle or not _has_keys_for_all_patterns(solutions):
        return None
    if template.aggregates is None and not (
        keys and not template.wellness and template.may_be_given(keys) and set(keys) <= solutions.certain
    ):
        return None
    return GroupedSpu(template, keys, _choose_row_finder(solutions, max_changed_rows), parameters)


def _try_stored_rows_spu(analysis: Analysis) -> GroupedSpu | None:
    """Create an SPU that stores the rows by their single key and evaluates the affected keys again, if there is such a key."""
    keys = {key for occurrence in analysis.occurrences for key in occurrence.columns}
    if len(keys) != 1 or not _has_keys_for_all_patterns(analysis):
        return None
    (key,) = keys
    return GroupedSpu(analysis, (key,), TouchedKeys(analysis, key), ())


def _choose_row_finder(
    analysis: Analysis, max_changed_rows: int, full_cost_in_keys: int = WHOLE_IN_KEYS
) -> Changes:
    pattern = analysis.pattern
    if pattern is not None and analysis.is_plain and len(pattern.triples) <= _MAX_JOINED_PATTERNS:
        comparisons = analysis.compared
        if comparisons is not None:
            joined = JoinedRows(pattern, max_changed_rows)
            return TimedRows(joined, KeyedRows(analysis), comparisons) if comparisons else joined
    return KeyedRows(analysis, full_cost_in_keys)


def _has_keys_for_all_patterns(analysis: Analysis) -> bool:
    """Check whether the changed rows can be found by key for every pattern of a query."""
    return _has_useful_keys(analysis) and all(occurrence.columns for occurrence in analysis.occurrences)


def _has_useful_keys(analysis: Analysis) -> bool:
    """Check whether some patterns have keys. Others are assumed to match rarely, except for zero-length paths."""
    return (
        not analysis.anything
        and not analysis.wellness
        and any(occurrence.columns for occurrence in analysis.occurrences)
        and not any(occurrence.closure and occurrence.is_any for occurrence in analysis.occurrences)
        and not analysis.features
    )
