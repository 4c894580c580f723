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

from .construct_template import split_construct_query
from .constructed import ConstructQuerySpu
from .grouped import AggregateQuerySpu
from .joined import ChangedRowJoinFinder
from .key_lookup import AffectedKeyFinder
from .keyed import DEFAULT_BREAK_EVEN_KEY_COUNT, KeyedChangedRowFinder
from .sliced import OrderedLimitSpu, split_off_order_by_and_limit
from .template import QueryTemplateSpu
from .timed import NowFilteredRowFinder
from .unit import ChangedRowFinder, Spu

QueryAnalyzerFunction = Callable[[Query], QueryAnalysis]

# A query template covers very many instances, so its full evaluation pays off only for very many keys.
_TEMPLATE_BREAK_EVEN_KEY_COUNT = 2000
# Planning a join of more patterns is slow, and is better left to the store.
_MAX_JOINED_PATTERNS = 16


class SpuChoice(NamedTuple):
    """The evaluator (SPU) chosen for a query, the key by which others share it, and the analysis that it uses.

    The analysis says which writes affect the SPU.
    """

    sharing_key: Hashable
    spu: Spu
    query_analysis: QueryAnalysis


def query_sharing_key(analysis: QueryAnalysis) -> Hashable:
    """Return a key that is equal for all queries whose result changes one evaluator could compute together."""
    parameterized = analysis.parameterized_query
    return (
        analysis.query
        if parameterized is None
        else ("shape", analysis.form, parameterized.template_query, parameterized.parameters)
    )


def choose_spu(
    analysis: QueryAnalysis, analyze: QueryAnalyzerFunction, max_changed_rows: int
) -> SpuChoice | None:
    """Create the cheapest evaluator (SPU) that computes a query's result changes incrementally and exactly.

    Return None if the query must be evaluated from scratch after each write.

    `max_changed_rows` limits the number of rows that one update may change.
    """
    query = analysis.query
    timing = analysis.time_dependence
    if (
        timing is not None and not timing.depends_only_on_timestamps
    ) or analysis.has_grouping_without_projection:
        return None
    if analysis.form in {QueryForm.SELECT, QueryForm.ASK}:
        if analysis.parameterized_query is not None:
            template = analyze(analysis.parameterized_query.template_query)
            spu = _try_create_query_template_spu(
                analysis.form, template, analysis.parameterized_query, analyze, max_changed_rows
            )
            if spu is not None:
                return SpuChoice(query_sharing_key(analysis), spu, template)
        unshared = replace(analysis, parameterized_query=None)
        spu = _try_create_query_template_spu(analysis.form, unshared, None, analyze, max_changed_rows)
        if spu is not None:
            return SpuChoice(query, spu, unshared)
        if FullEvaluationReason.SLICE in analysis.full_evaluation_reasons:
            return _try_create_ordered_limit_spu(analysis, analyze, max_changed_rows)
    if (
        analysis.form is QueryForm.CONSTRUCT
        and not analysis.depends_on_evaluation_order
        and _can_evaluate_by_key_variables(analysis)
    ):
        parts = split_construct_query(query)
        if parts is not None:
            return SpuChoice(
                query,
                ConstructQuerySpu(query, *parts, _choose_changed_row_finder(analysis, max_changed_rows)),
                analysis,
            )
    return None


def _try_create_ordered_limit_spu(
    analysis: QueryAnalysis, analyze: QueryAnalyzerFunction, max_changed_rows: int
) -> SpuChoice | None:
    parts = split_off_order_by_and_limit(analysis.parse())
    if parts is None:
        return None
    text, slice_ = parts
    unsliced = analyze(replace(analysis.query, sparql=text))
    if (
        unsliced.form is not QueryForm.SELECT
        or unsliced.is_distinct
        or unsliced.depends_on_evaluation_order
        or unsliced.group_by_variables is not None
    ):
        return None
    variable = Variable(slice_.sort_variable)
    rows = analyze(unsliced.select_with_key_columns((variable,)))
    is_unbound = (
        rows.has_one_row_per_solution
        and rows.basic_graph_pattern is not None
        and variable not in rows.always_bound_variables
    )
    if is_unbound or not _all_patterns_have_key_variables(rows):
        return None
    return SpuChoice(
        analysis.query,
        OrderedLimitSpu(analysis.query, slice_, rows, _choose_changed_row_finder(rows, max_changed_rows)),
        analysis,
    )


def _try_create_query_template_spu(
    form: QueryForm,
    template: QueryAnalysis,
    parameterized: ParameterizedQuery | None,
    analyze: QueryAnalyzerFunction,
    max_changed_rows: int,
) -> QueryTemplateSpu | None:
    """Create an incremental evaluator for queries that differ only in constants, or return None if none fits.

    If `parameterized` is None, the evaluator serves a single query.

    A template can lack parameters, if its instances differ only in the numbers that their FILTERs compare with.
    """
    parameters = (
        () if parameterized is None else tuple(variable.value for variable in parameterized.parameters)
    )
    timing = template.time_dependence
    if timing is not None and timing.uses_now_outside_where and template.group_by_variables is not None:
        return _try_create_rows_by_key_spu(template) if parameterized is None else None
    if template.group_by_variables is not None and (
        template.simple_aggregates is not None or not template.full_evaluation_reasons
    ):
        spu = _try_create_aggregate_spu(template, parameters, analyze, max_changed_rows)
        if spu is not None:
            return spu
    if template.depends_on_evaluation_order:
        is_select = form is QueryForm.SELECT and template.group_by_variables is None
        return _try_create_rows_by_key_spu(template) if is_select and parameterized is None else None
    if parameters:
        if not _all_patterns_have_key_variables(template):
            return None
        return QueryTemplateSpu(
            _choose_changed_row_finder(template, max_changed_rows, _TEMPLATE_BREAK_EVEN_KEY_COUNT),
            parameters,
            form,
        )
    return (
        QueryTemplateSpu(_choose_changed_row_finder(template, max_changed_rows), (), form)
        if _can_evaluate_by_key_variables(template)
        else None
    )


def _try_create_aggregate_spu(
    template: QueryAnalysis,
    parameters: tuple[str, ...],
    analyze: QueryAnalyzerFunction,
    max_changed_rows: int,
) -> AggregateQuerySpu | None:
    keys = template.group_by_variables
    if keys is None or template.form is not QueryForm.SELECT or template.has_exists_outside_where:
        return None
    solutions = analyze(template.without_aggregation())
    if solutions.depends_on_evaluation_order or not _all_patterns_have_key_variables(solutions):
        return None
    if template.simple_aggregates is None and not (
        keys
        and not template.full_evaluation_reasons
        and template.can_substitute_variables(keys)
        and set(keys) <= solutions.always_bound_variables
    ):
        return None
    return AggregateQuerySpu(
        template, keys, _choose_changed_row_finder(solutions, max_changed_rows), parameters
    )


def _try_create_rows_by_key_spu(analysis: QueryAnalysis) -> AggregateQuerySpu | None:
    """Create an evaluator that stores a query's rows by one variable's value, and reevaluates affected values.

    Return None unless the same single variable identifies the changed rows of all triple patterns.
    """
    keys = {key for occurrence in analysis.triple_patterns for key in occurrence.all_key_variables}
    if len(keys) != 1 or not _all_patterns_have_key_variables(analysis):
        return None
    (key,) = keys
    return AggregateQuerySpu(analysis, (key,), AffectedKeyFinder(analysis, key), ())


def _choose_changed_row_finder(
    analysis: QueryAnalysis, max_changed_rows: int, full_cost_in_keys: int = DEFAULT_BREAK_EVEN_KEY_COUNT
) -> ChangedRowFinder:
    pattern = analysis.basic_graph_pattern
    if (
        pattern is not None
        and analysis.has_one_row_per_solution
        and len(pattern.triples) <= _MAX_JOINED_PATTERNS
    ):
        comparisons = analysis.now_comparisons
        if comparisons is not None:
            joined = ChangedRowJoinFinder(pattern, max_changed_rows)
            return (
                NowFilteredRowFinder(joined, KeyedChangedRowFinder(analysis), comparisons)
                if comparisons
                else joined
            )
    return KeyedChangedRowFinder(analysis, full_cost_in_keys)


def _all_patterns_have_key_variables(analysis: QueryAnalysis) -> bool:
    """Check whether every triple pattern of a query has variables that identify the rows a matching quad affects."""
    return _can_evaluate_by_key_variables(analysis) and all(
        occurrence.all_key_variables for occurrence in analysis.triple_patterns
    )


def _can_evaluate_by_key_variables(analysis: QueryAnalysis) -> bool:
    """Check whether a query's changes can be found by evaluating it only for values taken from the changed quads.

    Some patterns must have keys. Others are assumed to match rarely, except for zero-length paths.
    """
    return (
        not analysis.is_affected_by_every_write
        and not analysis.full_evaluation_reasons
        and any(occurrence.all_key_variables for occurrence in analysis.triple_patterns)
        and not any(
            occurrence.is_in_repeated_path and occurrence.matches_every_quad
            for occurrence in analysis.triple_patterns
        )
        and not analysis.syntax_extensions
    )
