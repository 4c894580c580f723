"""Finds the stored timestamps and calendar periods at which time alone can change a query's results."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, replace
from typing import NamedTuple

from pyoxigraph import Variable

from triplewire.broker.model import Term
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.tree import (
    AlternativePath,
    Bind,
    Expression,
    FunctionCall,
    InversePath,
    PropertyPath,
    RepeatedPath,
    Select,
    SequencePath,
    Service,
    TriplesBlock,
    TripleTerm,
    Values,
)

from .clock import CalendarPeriod, ComputedTimes, NowFunctionUsage, TimeThreshold
from .occurrence import AnalyzedTriplePattern, constant_or_none
from .shape_analysis import QueryShapeAnalysis


class VariableProvenance:
    """Tracer of where a query's variables get their values: from matched quads, other variables or computation.

    Variables with the same name in different scopes are treated as one.
    """

    def __init__(self, select: Select) -> None:
        self._source_variables_by_variable: dict[
            str, set[str]
        ] = {}  # the variables from which each variable gets its values
        self._variables_of_unknown_origin: set[str] = set()
        self._operands_by_variable: dict[str, set[str]] = {}
        for node in tree.walk(select, services=False):
            self._visit(node)

    def trace_origins(self, name: str) -> frozenset[str] | None:
        """Return the variables from which a variable gets its values, or None if it can also have computed values."""
        origins: set[str] = set()
        pending = {name}
        while pending:
            variable = pending.pop()
            if variable in self._variables_of_unknown_origin:
                return None
            origins.add(variable)
            pending |= self._source_variables_by_variable.get(variable, set()) - origins
        return frozenset(origins)

    def trace_operands(self, names: Iterable[str]) -> set[str]:
        """Return some variables, and all from which their values are computed."""
        operands: set[str] = set()
        pending = set(names)
        while pending:
            operands.add(variable := pending.pop())
            pending |= self._operands_by_variable.get(variable, set()) - operands
        return operands

    def _visit(self, node: tree.TreeNode) -> None:
        match node:
            case TriplesBlock(items):
                for subject, path, object_ in items:
                    self._variables_of_unknown_origin |= set(_find_variables_not_from_quads(subject, path, object_))
            case Bind(expression, variable):
                self._record_assignment(variable, expression)
            case Values(variables) | Service(variables):
                self._variables_of_unknown_origin |= variables
            case Select():
                for item in node.columns_and_named_group_keys:
                    if item.expression is not None:
                        self._record_assignment(item.variable, item.expression)

    def _record_assignment(self, variable: str, expression: Expression) -> None:
        self._operands_by_variable.setdefault(variable, set()).update(expression.variables)
        match expression:
            case tree.Variable(source) | FunctionCall("MAX" | "MIN" | "SAMPLE", [tree.Variable(source)]):
                self._source_variables_by_variable.setdefault(variable, set()).add(source)
            case _:
                self._variables_of_unknown_origin.add(variable)


def _find_variables_not_from_quads(subject: object, path: PropertyPath, object_: object) -> Iterator[str]:
    """Yield the variables of a triple pattern whose values need not be terms of a quad that the pattern matches."""
    for end in (subject, object_):
        if isinstance(end, TripleTerm):
            yield from end.variables
        elif isinstance(end, str) and _has_repeated_path(path):
            yield end


def _has_repeated_path(path: PropertyPath) -> bool:
    match path:
        case RepeatedPath():
            return True
        case InversePath(inner):
            return _has_repeated_path(inner)
        case SequencePath(parts) | AlternativePath(parts):
            return any(map(_has_repeated_path, parts))
    return False


class TimestampSource(NamedTuple):
    """The subject and predicate (None for any) of the quads whose objects a query compares with NOW()."""

    subject: Term | None
    predicate: Term | None


@dataclass(frozen=True, slots=True)
class QueryTimeDependence:
    """The times at which a query's results can change without a write.

    These are the timestamps in `timestamp_sources` plus each of `offsets_from_timestamp_ns`, and the start of each of
    `calendar_periods`. With `has_computed_times`, the dataflow knows further times. If the dependence is not
    predictable, the results can change at any time.
    """

    # The variables that bind those timestamps in triple patterns.
    timestamp_variables: frozenset[str] = frozenset()
    timestamp_sources: tuple[TimestampSource, ...] = ()
    offsets_from_timestamp_ns: frozenset[int] = frozenset()
    calendar_periods: frozenset[CalendarPeriod] = frozenset()
    has_predictable_change_times: bool = True
    # The comparisons, with the variables that the query compares.
    time_thresholds: frozenset[TimeThreshold] = frozenset()
    computed_times: ComputedTimes = ComputedTimes.NONE
    # The quads from whose objects those times are computed.
    operand_sources: tuple[TimestampSource, ...] = ()

    @property
    def has_computed_times(self) -> bool:
        """Whether the query compares NOW() with times that it computes, or with times of day."""
        return bool(self.computed_times)

    @property
    def may_compare_timestamps(self) -> bool:
        """Whether the query may compare NOW() with timestamps, which are old if the dataset is."""
        has_timestamps = bool(self.timestamp_sources) or ComputedTimes.TIMESTAMPS in self.computed_times
        return has_timestamps or not self.has_predictable_change_times

    @property
    def depends_only_on_timestamps(self) -> bool:
        """Whether time changes the results only when NOW() passes a stored or a computed time."""
        return self.has_predictable_change_times and not self.calendar_periods

    @property
    def depends_only_on_calendar(self) -> bool:
        """Whether the times at which the results can change do not depend on the dataset."""
        return self.has_predictable_change_times and not self.timestamp_sources and not self.has_computed_times

    def without_dataflow(self) -> QueryTimeDependence:
        """Return the dependence of the query if it is fully evaluated, so that its computed times are unknown."""
        return (
            replace(self, computed_times=ComputedTimes.NONE, has_predictable_change_times=False)
            if self.has_computed_times
            else self
        )

    def without_deltas(self) -> QueryTimeDependence:
        """Return the dependence of the query if the store does not report its changes, so that no times are known."""
        return QueryTimeDependence(
            calendar_periods=self.calendar_periods, has_predictable_change_times=self.depends_only_on_calendar
        )

    def with_any_subject(self) -> QueryTimeDependence:
        """Return the dependence of all queries that differ from this one only in the subjects of their timestamps."""
        sources = (TimestampSource(None, source.predicate) for source in self.timestamp_sources)
        return replace(self, timestamp_sources=tuple(dict.fromkeys(sources)))


def find_time_dependence(
    usage: NowFunctionUsage,
    shape_analysis: QueryShapeAnalysis | None,
    occurrences: Collection[AnalyzedTriplePattern],
) -> QueryTimeDependence:
    """Work out when a query's results can change through NOW() alone, and which stored timestamps decide that.

    `shape_analysis` is None if the query is not understood.
    """
    provenance = None if shape_analysis is None else VariableProvenance(shape_analysis.syntax_tree)
    names: set[str] = set()
    stored_thresholds = set()
    operands = set(usage.computed_time_variables)
    computed_times = usage.computed_times
    for threshold in usage.time_thresholds:
        origins = None if provenance is None else provenance.trace_origins(threshold.timestamp_variable)
        if origins is None:
            operands.add(threshold.timestamp_variable)
            computed_times |= ComputedTimes.TIMESTAMPS
        else:
            stored_thresholds.add(threshold)
            names |= origins
    sources = find_timestamp_sources(names, occurrences)
    offsets_ns = frozenset(threshold.offset_from_timestamp_ns for threshold in stored_thresholds if sources)
    return QueryTimeDependence(
        frozenset(names),
        sources,
        offsets_ns,
        usage.calendar_periods,
        usage.has_predictable_change_times,
        frozenset(stored_thresholds),
        computed_times,
        operand_sources=find_timestamp_sources(provenance.trace_operands(operands) if provenance else (), occurrences),
    )


def find_timestamp_sources(
    names: Collection[str], occurrences: Iterable[AnalyzedTriplePattern]
) -> tuple[TimestampSource, ...]:
    """Return the subject and predicate of each triple pattern whose object is a timestamp variable in `names`."""
    matching = (
        occurrence
        for occurrence in occurrences
        if isinstance(occurrence.object, Variable) and occurrence.object.value in names
    )
    return tuple(
        dict.fromkeys(
            TimestampSource(constant_or_none(occurrence.subject), constant_or_none(occurrence.predicate))
            for occurrence in matching
        )
    )
