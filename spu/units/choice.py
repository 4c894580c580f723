"""Choose the SPU for a query: the first in this list that gives exactly the same changes as `NaiveSpu`.

- A basic graph pattern is joined outward from the changed quads (`joined.py`), even if FILTERs compare its
  timestamps with NOW() (`timed.py`).
- Another query is evaluated only for the key values of the changed quads (`keyed.py`). That needs keys for at
  least some patterns; the others are assumed to match rarely.
- Aggregates are stored per group, and updated by the added and removed solutions (`grouped.py`).
- For ORDER BY with LIMIT, the top rows and their successors are stored (`sliced.py`).
- Any other query is fully evaluated, and the results are compared (`naive.py`).

SELECT and ASK queries that differ only in constants share one SPU if their query template can be served in
one of the first two ways (`template.py`). CONSTRUCT instantiates its template with the changed solutions
(`constructed.py`).
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from dataclasses import replace
from typing import NamedTuple

from pyoxigraph import Variable

from triplewire.broker.model import Query, QueryForm
from triplewire.spu.analysis.analysis import ParameterizedQuery, QueryAnalysis
from triplewire.spu.analysis.reasons import FullEvaluationReason

from .construct_template import split_construct
from .constructed import ConstructedSpu
from .grouped import GroupedSpu
from .joined import JoinRowFinder
from .key_lookup import AffectedKeyFinder
from .keyed import DEFAULT_FULL_COST_IN_KEYS, KeyedRowFinder
from .sliced import SlicedSpu, split_ordered_limit
from .template import TemplateSpu
from .timed import TimedRowFinder
from .unit import RowFinder, Spu

Analyzer = Callable[[Query], QueryAnalysis]

# A query template covers very many instances, so its full evaluation pays off only for very many keys.
_TEMPLATE_FULL_COST_IN_KEYS = 2000
# Planning a join of more patterns is slow, and is better left to the store.
_MAX_JOINED_PATTERNS = 16


class SpuChoice(NamedTuple):
    """A new SPU, the key under which other queries can share it, and the analysis that says which writes affect it."""

    key: Hashable
    spu: Spu
    analysis: QueryAnalysis


def sharing_key(analysis: QueryAnalysis) -> Hashable:
    """Return a key that is equal for all queries that could share an SPU."""
    parameterized = analysis.parameterized
    return (
        analysis.query
        if parameterized is None
        else ("shape", analysis.form, parameterized.query, parameterized.parameters)
    )


def choose_spu(analysis: QueryAnalysis, analyze: Analyzer, max_changed_rows: int) -> SpuChoice | None:
    """Create the cheapest exact SPU for an analyzed query, or return None if the query needs full evaluation.

    `max_changed_rows` limits the number of rows that one update may change.
    """
    query = analysis.query
    timing = analysis.time_dependence
    if (timing is not None and not timing.depends_only_on_timestamps) or analysis.has_groups_without_columns:
        return None
    if analysis.form in {QueryForm.SELECT, QueryForm.ASK}:
        if analysis.parameterized is not None:
            template = analyze(analysis.parameterized.query)
            spu = _try_template_spu(
                analysis.form, template, analysis.parameterized, analyze, max_changed_rows
            )
            if spu is not None:
                return SpuChoice(sharing_key(analysis), spu, template)
        unshared = replace(analysis, parameterized=None)
        spu = _try_template_spu(analysis.form, unshared, None, analyze, max_changed_rows)
        if spu is not None:
            return SpuChoice(query, spu, unshared)
        if FullEvaluationReason.SLICE in analysis.full_evaluation_reasons:
            return _try_sliced_spu(analysis, analyze, max_changed_rows)
    if (
        analysis.form is QueryForm.CONSTRUCT
        and not analysis.is_order_dependent
        and _has_useful_keys(analysis)
    ):
        parts = split_construct(query)
        if parts is not None:
            return SpuChoice(
                query, ConstructedSpu(query, *parts, _choose_row_finder(analysis, max_changed_rows)), analysis
            )
    return None


def _try_sliced_spu(analysis: QueryAnalysis, analyze: Analyzer, max_changed_rows: int) -> SpuChoice | None:
    parts = split_ordered_limit(analysis.parse())
    if parts is None:
        return None
    text, slice_ = parts
    unsliced = analyze(replace(analysis.query, sparql=text))
    if (
        unsliced.form is not QueryForm.SELECT
        or unsliced.is_distinct
        or unsliced.is_order_dependent
        or unsliced.group_keys is not None
    ):
        return None
    variable = Variable(slice_.variable)
    rows = analyze(unsliced.select_with_keys((variable,)))
    is_unbound = (
        rows.has_one_row_per_solution
        and rows.basic_graph_pattern is not None
        and variable not in rows.certain_variables
    )
    if is_unbound or not _has_keys_for_all_patterns(rows):
        return None
    return SpuChoice(
        analysis.query,
        SlicedSpu(analysis.query, slice_, rows, _choose_row_finder(rows, max_changed_rows)),
        analysis,
    )


def _try_template_spu(
    form: QueryForm,
    template: QueryAnalysis,
    parameterized: ParameterizedQuery | None,
    analyze: Analyzer,
    max_changed_rows: int,
) -> TemplateSpu | None:
    """Create an SPU for a query template, or for a single query if `parameterized` is None. Return None if none fits.

    A template can lack parameters, if its instances differ only in the numbers that their FILTERs compare with.
    """
    parameters = (
        () if parameterized is None else tuple(variable.value for variable in parameterized.parameters)
    )
    timing = template.time_dependence
    if timing is not None and timing.uses_now_outside_where and template.group_keys is not None:
        return _try_stored_rows_spu(template) if parameterized is None else None
    if template.group_keys is not None and (
        template.simple_aggregates is not None or not template.full_evaluation_reasons
    ):
        spu = _try_aggregate_spu(template, parameters, analyze, max_changed_rows)
        if spu is not None:
            return spu
    if template.is_order_dependent:
        is_select = form is QueryForm.SELECT and template.group_keys is None
        return _try_stored_rows_spu(template) if is_select and parameterized is None else None
    if parameters:
        if not _has_keys_for_all_patterns(template):
            return None
        return TemplateSpu(
            _choose_row_finder(template, max_changed_rows, _TEMPLATE_FULL_COST_IN_KEYS), parameters, form
        )
    return (
        TemplateSpu(_choose_row_finder(template, max_changed_rows), (), form)
        if _has_useful_keys(template)
        else None
    )


def _try_aggregate_spu(
    template: QueryAnalysis, parameters: tuple[str, ...], analyze: Analyzer, max_changed_rows: int
) -> GroupedSpu | None:
    keys = template.group_keys
    if keys is None or template.form is not QueryForm.SELECT or template.has_exists_outside_where:
        return None
    solutions = analyze(template.without_aggregation())
    if solutions.is_order_dependent or not _has_keys_for_all_patterns(solutions):
        return None
    if template.simple_aggregates is None and not (
        keys
        and not template.full_evaluation_reasons
        and template.can_be_keys(keys)
        and set(keys) <= solutions.certain_variables
    ):
        return None
    return GroupedSpu(template, keys, _choose_row_finder(solutions, max_changed_rows), parameters)


def _try_stored_rows_spu(analysis: QueryAnalysis) -> GroupedSpu | None:
    """Create an SPU that stores the rows by their single key and evaluates the affected keys again, if there is such a key."""
    keys = {key for occurrence in analysis.occurrences for key in occurrence.all_keys}
    if len(keys) != 1 or not _has_keys_for_all_patterns(analysis):
        return None
    (key,) = keys
    return GroupedSpu(analysis, (key,), AffectedKeyFinder(analysis, key), ())


def _choose_row_finder(
    analysis: QueryAnalysis, max_changed_rows: int, full_cost_in_keys: int = DEFAULT_FULL_COST_IN_KEYS
) -> RowFinder:
    pattern = analysis.basic_graph_pattern
    if (
        pattern is not None
        and analysis.has_one_row_per_solution
        and len(pattern.triples) <= _MAX_JOINED_PATTERNS
    ):
        comparisons = analysis.now_comparisons
        if comparisons is not None:
            joined = JoinRowFinder(pattern, max_changed_rows)
            return TimedRowFinder(joined, KeyedRowFinder(analysis), comparisons) if comparisons else joined
    return KeyedRowFinder(analysis, full_cost_in_keys)


def _has_keys_for_all_patterns(analysis: QueryAnalysis) -> bool:
    """Check whether the changed rows can be found by key for every pattern of a query."""
    return _has_useful_keys(analysis) and all(occurrence.all_keys for occurrence in analysis.occurrences)


def _has_useful_keys(analysis: QueryAnalysis) -> bool:
    """Check whether some patterns have keys. Others are assumed to match rarely, except for zero-length paths."""
    return (
        not analysis.depends_on_everything
        and not analysis.full_evaluation_reasons
        and any(occurrence.all_keys for occurrence in analysis.occurrences)
        and not any(
            occurrence.is_in_closure and occurrence.matches_every_quad for occurrence in analysis.occurrences
        )
        and not analysis.features
    )
