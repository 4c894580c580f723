"""Chooses the SPU for a query: the first in this list that gives the same changes as `NaiveSpu`.

- ORDER BY with LIMIT or OFFSET, HAVING, expressions over aggregates, and some DISTINCT are split off as a last step
  (`ranking.py`, `derived.py`), and the rest of the query goes through this list again.
- Aggregates are stored per group, and updated by the added and removed solutions (`grouped.py`).
- A basic graph pattern is joined outward from the changed quads (`joined.py`), even if FILTERs compare its
  timestamps with NOW() (`timed.py`).
- Another query is evaluated only for the key values of the changed quads (`keyed.py`). That needs keys for at
  least some patterns; the others are assumed to match rarely.
- Any other query is fully evaluated, and the results are compared (`naive.py`).

SELECT and ASK queries that differ only in constants share one SPU if all patterns of their query template have keys
(`template.py`). So do the descriptions of fixed resources (`described.py`). CONSTRUCT instantiates its template with
the changed solutions (`constructed.py`).
"""

from __future__ import annotations

from collections.abc import Hashable
from dataclasses import dataclass, replace
from typing import NamedTuple

from triplewire.broker.errors import RequestError
from triplewire.broker.model import QueryForm
from triplewire.spu.analysis.analysis import ParameterizedQuery, QueryAnalysis, QueryAnalyzer
from triplewire.spu.analysis.decomposition import Ranking, split_last_step
from triplewire.spu.lookups.neighbors import NeighborCache

from .construct_template import split_construct_query
from .constructed import ConstructQuerySpu
from .derived import RowMappingSpu
from .described import DescribeSpu, find_described_resources
from .grouped import AggregateQuerySpu
from .joined import ChangedRowJoinFinder
from .keyed import DEFAULT_BREAK_EVEN_KEY_COUNT, KeyedChangedRowFinder
from .ranking import RankingSpu
from .rows_by_key import RowsByKeySpu
from .template import QueryTemplateSpu
from .threshold_filter import ThresholdFilter
from .timed import NowFilteredRowFinder
from .unit import ChangedRowFinder, Spu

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
    analysis: QueryAnalysis,
    analyze: QueryAnalyzer,
    max_changed_rows: int,
    neighbors: NeighborCache | None = None,
) -> SpuChoice | None:
    """Create the cheapest evaluator (SPU) that computes a query's result changes incrementally and exactly.

    Return None if the query must be evaluated from scratch after each write.

    Args:
        analysis: The analysis of the query.
        analyze: The function that analyzes the queries which are derived from it.
        max_changed_rows: The limit on the number of rows that one update may change.
        neighbors: The cache for evaluation by lookups. Without it, the store evaluates all keys.
    """
    return _SpuFactory(analyze, max_changed_rows, neighbors).choose(analysis)


@dataclass(frozen=True, slots=True)
class _SpuFactory:
    """Creator of SPUs. Each method returns None if its kind of SPU does not fit the query."""

    analyze: QueryAnalyzer
    max_changed_rows: int
    neighbors: NeighborCache | None

    def choose(self, analysis: QueryAnalysis) -> SpuChoice | None:
        timing = analysis.time_dependence
        if analysis.is_affected_by_every_write or analysis.has_grouping_without_projection:
            return None
        if timing is not None and not timing.depends_only_on_timestamps:
            return None
        if analysis.form is QueryForm.DESCRIBE:
            return self._choose_for_describe(analysis)
        if analysis.form is QueryForm.CONSTRUCT:
            return self._choose_for_construct(analysis)
        return self._choose_derived(analysis) or self._choose_for_select_or_ask(analysis)

    def _choose_for_describe(self, analysis: QueryAnalysis) -> SpuChoice | None:
        if not find_described_resources(analysis):
            return None
        any_resource = self.analyze(replace(analysis.query, sparql="DESCRIBE * {}"))
        return SpuChoice((QueryForm.DESCRIBE, any_resource.query), DescribeSpu(), any_resource)

    def _choose_for_construct(self, analysis: QueryAnalysis) -> SpuChoice | None:
        if analysis.depends_on_evaluation_order or not _can_evaluate_by_key_variables(analysis):
            return None
        query, parts = analysis.query, split_construct_query(analysis.query)
        if parts is None:
            return None
        return SpuChoice(query, ConstructQuerySpu(query, *parts, self._create_row_finder(analysis)), analysis)

    def _choose_derived(self, analysis: QueryAnalysis) -> SpuChoice | None:
        if _has_selective_distinct_keys(analysis):
            return None
        try:
            step = split_last_step(analysis)
        except (RequestError, RecursionError):  # the store will report it
            return None
        if step is None:
            return None
        source_analysis = self.analyze(step.source.build())
        spu: Spu
        if isinstance(step, Ranking):
            source = self.choose(source_analysis)
            # Evaluating all rows twice would cost much more than evaluating the top rows once.
            if source is None or not (
                source.spu.stores_current_results or _all_patterns_have_key_variables(source.query_analysis)
            ):
                return None
            spu = RankingSpu(source.spu, self.analyze, step)
        else:
            source = self.choose(source_analysis) if source_analysis.simple_aggregates else None
            if source is None or not source.spu.stores_current_results:
                return None
            spu = RowMappingSpu(source.spu, self.analyze, step)
        is_shared = source.sharing_key != source_analysis.query
        return SpuChoice((step, source.sharing_key) if is_shared else analysis.query, spu, source.query_analysis)

    def _choose_for_select_or_ask(self, analysis: QueryAnalysis) -> SpuChoice | None:
        assert analysis.form is not None, "the query is understood"
        if analysis.parameterized_query is not None:
            template = self.analyze(analysis.parameterized_query.template_query)
            spu = self._create_template_spu(analysis.form, template, analysis.parameterized_query)
            # Without GROUP BY, an aggregate has a row even if its template has no group for its constants.
            if spu is not None and (analysis.group_by_variables != () or spu.stores_current_results):
                return SpuChoice(query_sharing_key(analysis), spu, template)
        unshared = replace(analysis, parameterized_query=None)
        spu = self._create_template_spu(analysis.form, unshared, None)
        return None if spu is None else SpuChoice(analysis.query, spu, unshared)

    def _create_template_spu(
        self, form: QueryForm, template: QueryAnalysis, parameterized: ParameterizedQuery | None
    ) -> Spu | None:
        """Create an evaluator for queries that differ only in constants, or for one query if `parameterized` is None.

        A template can lack parameters, if its instances differ only in the numbers that their FILTERs compare with.
        """
        parameters = () if parameterized is None else tuple(variable.value for variable in parameterized.parameters)
        timing, is_aggregate = template.time_dependence, template.group_by_variables is not None
        if timing is not None and timing.uses_now_outside_where and is_aggregate:
            return _create_rows_by_key_spu(template) if parameterized is None else None
        if is_aggregate and (spu := self._create_aggregate_spu(template, parameters)) is not None:
            return spu
        if template.depends_on_evaluation_order:
            is_plain_select = form is QueryForm.SELECT and not is_aggregate
            return _create_rows_by_key_spu(template) if is_plain_select and parameterized is None else None
        if not (_all_patterns_have_key_variables if parameters else _can_evaluate_by_key_variables)(template):
            return None
        finder = self._create_row_finder(
            template, _TEMPLATE_BREAK_EVEN_KEY_COUNT if parameters else DEFAULT_BREAK_EVEN_KEY_COUNT
        )
        can_save_joins = parameterized and parameterized.numeric_conditions and len(template.triple_patterns) > 1
        return QueryTemplateSpu(finder, parameters, form, ThresholdFilter(template) if can_save_joins else None)

    def _create_aggregate_spu(self, template: QueryAnalysis, parameters: tuple[str, ...]) -> Spu | None:
        keys = template.group_by_variables
        if keys is None or template.form is not QueryForm.SELECT or template.has_exists_outside_where:
            return None
        solutions = self.analyze(template.without_aggregation())
        if solutions.depends_on_evaluation_order or not _all_patterns_have_key_variables(solutions):
            return None
        if template.simple_aggregates is None and not (
            keys
            and not template.full_evaluation_reasons
            and template.can_substitute_variables(keys)
            and set(keys) <= solutions.always_bound_variables
        ):
            return None
        return AggregateQuerySpu(template, keys, self._create_row_finder(solutions), parameters)

    def _create_row_finder(
        self, analysis: QueryAnalysis, full_cost_in_keys: int = DEFAULT_BREAK_EVEN_KEY_COUNT
    ) -> ChangedRowFinder:
        pattern = analysis.basic_graph_pattern
        if pattern is not None and analysis.has_one_row_per_solution and len(pattern.triples) <= _MAX_JOINED_PATTERNS:
            comparisons = analysis.now_comparisons
            if comparisons is not None:
                joined = ChangedRowJoinFinder(pattern, self.max_changed_rows)
                return (
                    NowFilteredRowFinder(joined, KeyedChangedRowFinder(analysis), comparisons)
                    if comparisons
                    else joined
                )
        return KeyedChangedRowFinder(analysis, full_cost_in_keys, self.neighbors)


def _create_rows_by_key_spu(analysis: QueryAnalysis) -> Spu | None:
    """Create a `RowsByKeySpu` if the same single variable identifies the changed rows of all triple patterns."""
    keys = {key for occurrence in analysis.triple_patterns for key in occurrence.all_key_variables}
    return RowsByKeySpu(analysis, *keys) if len(keys) == 1 and _all_patterns_have_key_variables(analysis) else None


def _has_selective_distinct_keys(analysis: QueryAnalysis) -> bool:
    """Check whether a SELECT DISTINCT is cheap to evaluate by key, so that its rows need not be stored and counted.

    A subject has few solutions, whereas an object, such as a class or a status, can have any number.
    """
    return (
        analysis.is_distinct
        and _all_patterns_have_key_variables(analysis)
        and any(pattern.subject in analysis.projected_variables for pattern in analysis.triple_patterns)
    )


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
            occurrence.is_in_repeated_path and occurrence.matches_every_quad for occurrence in analysis.triple_patterns
        )
        and not analysis.syntax_extensions
    )
