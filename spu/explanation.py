"""Descriptions for `/explain` and `triplewire explain` of how a query is evaluated and which changes affect it."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace

from triplewire.broker.errors import RequestError
from triplewire.broker.model import Query
from triplewire.broker.sparql.mistakes import Findings
from triplewire.spu.analysis.analysis import QueryAnalysis
from triplewire.spu.analysis.occurrence import AnalyzedTriplePattern, UnsupportedQuery
from triplewire.spu.analysis.timing import QueryTimeDependence
from triplewire.spu.dataflow.cost_warnings import CostWarning, WarningKind, find_cost_warnings
from triplewire.spu.dataflow.description import describe_plan, format_rules
from triplewire.spu.dataflow.planner.queries import plan_query

EVERY_CHANGE_DESCRIPTION = "every change"
NO_EXACT_DELTAS_REASON = "the store does not report its changes"
# The default interval between evaluations of a query whose next change with time cannot be predicted.
DEFAULT_REEVALUATION_INTERVAL_S = 10.0
_DURATION_UNITS = ((86400, "d"), (3600, "h"), (60, "min"), (1, "s"))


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
    events += ["NOW() is a computed time"] if timing.has_computed_times else []
    events += [f"a new {part} begins" for part in sorted({period.unit for period in timing.calendar_periods})]
    text = f"; changes with time when {' or '.join(events)}" if events else ""
    return text if timing.has_predictable_change_times else f"{text}; evaluated every {poll_interval_s:g} s"


def _format_time_offset(offset_ns: int) -> str:
    if not offset_ns:
        return ""
    seconds = abs(offset_ns) / 10**9
    size, name = next((size, name) for size, name in _DURATION_UNITS if seconds % size == 0 or size == 1)
    return f" {'+' if offset_ns > 0 else '-'} {seconds / size:g} {name}"


@dataclass(frozen=True, slots=True)
class QueryExplanation:
    """A report of how a query's results are kept up to date, and which writes affect them.

    The field names are keys in the JSON of `/explain`.

    Attributes:
        followed: A description of how the query's results are kept up to date.
        touched_by: The patterns of the quads that affect the query, in which `_` matches any term.
        plan: The lines of the query's plan in the dataflow. Empty if the query is fully evaluated.
        warnings: The reasons for which the cost of an update can grow with the data, although the query has a plan,
            and the parts of the query that probably match other data than its author expects.
    """

    followed: str
    touched_by: tuple[str, ...]
    plan: tuple[str, ...] = ()
    warnings: tuple[CostWarning, ...] = ()

    def add_background_reason(self, reason: str | None) -> QueryExplanation:
        """Return the report with a warning that says why the query is in the background, unless `reason` is None."""
        if reason is None:
            return self
        message = f"The broker currently evaluates this query in the background, because {reason}."
        return replace(self, warnings=(*self.warnings, CostWarning(WarningKind.BACKGROUND, message)))


def explain_query(
    query: Query,
    analyze_query: Callable[[Query], QueryAnalysis] | None,
    poll_interval_s: float = DEFAULT_REEVALUATION_INTERVAL_S,
    *,
    has_exact_deltas: bool = True,
) -> QueryExplanation:
    """Report how a subscription to a query would be evaluated and which writes would affect it.

    `analyze_query` is None if the broker does not analyze queries. `has_exact_deltas` is false for a remote store.
    """
    if analyze_query is None:
        return QueryExplanation(f"full: {NO_EXACT_DELTAS_REASON}", (EVERY_CHANGE_DESCRIPTION,))
    analysis = analyze_query(replace(query, sees_internal_graphs=True))  # without the filters that the broker adds
    patterns = (
        [EVERY_CHANGE_DESCRIPTION]
        if analysis.is_affected_by_every_write
        else map(_format_triple_pattern, analysis.triple_patterns)
    )
    touched_by = tuple(dict.fromkeys(patterns))
    timing = analysis.time_dependence
    time_suffix = describe_time_dependence(timing and timing.without_dataflow(), poll_interval_s)
    if not has_exact_deltas:
        return QueryExplanation(f"full: {NO_EXACT_DELTAS_REASON}{time_suffix}", touched_by)
    warnings = _list_mistake_warnings(analysis)
    try:
        planned = plan_query(analysis)
    except UnsupportedQuery as reason:
        return QueryExplanation(f"full: {reason}{time_suffix}", touched_by, warnings=warnings)
    parameters = ", ".join(map(str, dict.fromkeys(planned.instance.parameter_values)))
    sharing = f"; shared by queries that differ only in {parameters}" if parameters else ""
    followed = f"{describe_plan(planned.plan)}{describe_time_dependence(timing, poll_interval_s)}{sharing}"
    return QueryExplanation(
        followed, touched_by, tuple(format_rules(planned)), (*warnings, *find_cost_warnings(planned))
    )


def _list_mistake_warnings(analysis: QueryAnalysis) -> tuple[CostWarning, ...]:
    try:
        root = analysis.parse().syntax_tree
    except RequestError:  # the planner reports that the query is not understood
        return ()
    return tuple(CostWarning(kind, message) for kind, message in Findings([root]).list_mistakes())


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
