"""Descriptions for `/explain` and `triplewire explain` of how a query is evaluated and which changes affect it."""

from __future__ import annotations

import sys
from collections.abc import Callable
from dataclasses import dataclass

from triplewire.broker.model import Query
from triplewire.spu.analysis.analysis import QueryAnalysis
from triplewire.spu.analysis.occurrence import AnalyzedTriplePattern
from triplewire.spu.analysis.timing import QueryTimeDependence
from triplewire.spu.units.choice import choose_spu
from triplewire.spu.units.unit import Spu

EVERY_CHANGE_DESCRIPTION = "every change"
# The default interval between evaluations of a query whose next change with time cannot be predicted.
DEFAULT_REEVALUATION_INTERVAL_S = 10.0
_DURATION_UNITS = ((86400, "d"), (3600, "h"), (60, "min"), (1, "s"))


def describe_evaluation_strategy(analysis: QueryAnalysis | None, unit: Spu | None) -> str:
    """Describe in one line how the evaluator `unit` keeps a query's results up to date.

    If `unit` is None, describe why the query is evaluated from scratch.

    `analysis` is the one from which the SPU was built, or None if queries are not analyzed.
    """
    if analysis is None:
        return "full: the store does not report its changes"
    return analysis.describe_full_evaluation() if unit is None else unit.describe_evaluation(analysis)


def describe_time_dependence(timing: QueryTimeDependence | None, poll_interval_s: float) -> str:
    """Describe when time alone changes a query's results, as a suffix for its description.

    Return "" if it never does.
    """
    if timing is None:
        return ""
    events = [
        f"NOW() is ?{name}{_format_time_offset(offset_ns)}"
        for name, offset_ns in sorted(timing.time_thresholds)
        if timing.timestamp_sources
    ]
    events += [f"a new {part} begins" for part in sorted({period.unit for period in timing.calendar_periods})]
    text = f"; changes with time when {' or '.join(events)}" if events else ""
    return text if timing.has_predictable_change_times else f"{text}; evaluated every {poll_interval_s:g} s"


def _format_time_offset(offset_ns: int) -> str:
    if not offset_ns:
        return ""
    seconds = abs(offset_ns) / 10**9
    size, name = next((size, name) for size, name in _DURATION_UNITS if seconds % size == 0 or size == 1)
    return f" {'+' if offset_ns > 0 else '-'} {seconds / size:g} {name}"


def describe_evaluation(
    analysis: QueryAnalysis,
    analyze_query: Callable[[Query], QueryAnalysis],
    poll_interval_s: float = DEFAULT_REEVALUATION_INTERVAL_S,
) -> str:
    """Describe in one line how the broker would evaluate a subscription to an analyzed query."""
    choice = choose_spu(analysis, analyze_query, sys.maxsize)
    time_suffix = describe_time_dependence(analysis.time_dependence, poll_interval_s)
    if choice is None:
        return f"{describe_evaluation_strategy(analysis, None)}{time_suffix}"
    text = f"{describe_evaluation_strategy(choice.query_analysis, choice.spu)}{time_suffix}"
    if choice.sharing_key == analysis.query:
        return text
    instance = choice.spu.template_instance_for(analysis, shared=True)
    differences = [str(constant) for constant in instance.parameter_values]
    differences += [f"{variable} {operator} {number}" for variable, operator, number in instance.numeric_conditions]
    return f"{text}; shared by queries that differ only in {', '.join(differences)}"


@dataclass(frozen=True, slots=True)
class QueryExplanation:
    """A report of how a query's results are kept up to date, and which writes affect them.

    The field names are keys in the JSON of `/explain`.

    Attributes:
        followed: A description of how the query's results are kept up to date.
        touched_by: The patterns of the quads that affect the query, in which `_` matches any term.
    """

    followed: str
    touched_by: tuple[str, ...]


def explain_query(
    query: Query,
    analyze_query: Callable[[Query], QueryAnalysis] | None,
    poll_interval_s: float = DEFAULT_REEVALUATION_INTERVAL_S,
) -> QueryExplanation:
    """Report how a subscription to a query would be evaluated and which writes would affect it.

    `analyze_query` is None if the broker does not analyze queries.
    """
    if analyze_query is None:
        return QueryExplanation(describe_evaluation_strategy(None, None), (EVERY_CHANGE_DESCRIPTION,))
    analysis = analyze_query(query)
    patterns = (
        [EVERY_CHANGE_DESCRIPTION]
        if analysis.is_affected_by_every_write
        else map(_format_triple_pattern, analysis.triple_patterns)
    )
    return QueryExplanation(
        describe_evaluation(analysis, analyze_query, poll_interval_s), tuple(dict.fromkeys(patterns))
    )


def _format_triple_pattern(occurrence: AnalyzedTriplePattern) -> str:
    if occurrence.graphs.named_graphs is None:
        graphs_text = "in any graph" if occurrence.graphs.includes_default_graph else "in any named graph"
    else:
        names = [f"<{graph.value}>" for graph in sorted(occurrence.graphs.named_graphs, key=str)]
        graphs_text = "in " + " or ".join(
            [*(["the default graph"] if occurrence.graphs.includes_default_graph else []), *names]
        )
    terms = (occurrence.subject, occurrence.predicate, occurrence.object)
    return " ".join([*("_" if term is None else str(term) for term in terms), graphs_text])
