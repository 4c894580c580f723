"""Finds the stored timestamps and calendar periods at which time alone can change a query's results."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from typing import NamedTuple

from pyoxigraph import Variable

from triplewire.broker.model import Term
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.tree import (
    Alternative,
    Bind,
    Call,
    Closure,
    Expression,
    Filter,
    Group,
    InGraph,
    Inverse,
    Minus,
    Optional,
    Path,
    Select,
    Sequence,
    Service,
    SubSelect,
    Triples,
    TripleTerm,
    Union,
    Values,
)

from .clock import CalendarPeriod, ClockUsage, TimeThreshold
from .occurrence import PatternOccurrence
from .shape_analysis import ShapeAnalysis


class VariableProvenance:
    """Tracer of whether a variable's values are always objects of quads that the query's patterns match.

    Variables with the same name in different scopes are treated as one.
    """

    def __init__(self, select: Select) -> None:
        self._copied_from: dict[str, set[str]] = {}  # the variables from which each variable gets its values
        self._untraceable_variables: set[str] = set()
        self._visit_select(select)

    def trace_origins(self, name: str) -> frozenset[str] | None:
        """Return the variables from which a variable gets its values, or None if it can also have computed values."""
        origins: set[str] = set()
        pending = {name}
        while pending:
            variable = pending.pop()
            if variable in self._untraceable_variables:
                return None
            origins.add(variable)
            pending |= self._copied_from.get(variable, set()) - origins
        return frozenset(origins)

    def _visit_select(self, select: Select) -> None:
        self._visit_group(select.where)
        for expression in select.expressions:
            self._visit_expression(expression)
        for item in select.named_columns:
            if item.expression is not None:
                self._record_assignment(item.variable, item.expression)

    def _record_assignment(self, variable: str, expression: Expression) -> None:
        match expression:
            case tree.Variable(source) | Call("MAX" | "MIN" | "SAMPLE", [tree.Variable(source)]):
                self._copied_from.setdefault(variable, set()).add(source)
            case _:
                self._untraceable_variables.add(variable)

    def _visit_expression(self, expression: Expression) -> None:
        for group in expression.exists_groups:
            self._visit_group(group)

    def _visit_group(self, group: Group) -> None:  # noqa: C901 - one case for each kind of element
        for element in group.elements:
            match element:
                case Triples(items):
                    for subject, path, object_ in items:
                        self._untraceable_variables |= set(
                            _find_untraceable_variables(subject, path, object_)
                        )
                case Filter(expression):
                    self._visit_expression(expression)
                case Bind(expression, variable):
                    self._visit_expression(expression)
                    self._record_assignment(variable, expression)
                case Optional(inner) | Minus(inner) | InGraph(_, inner):
                    self._visit_group(inner)
                case Union(groups):
                    for inner in groups:
                        self._visit_group(inner)
                case Values(variables) | Service(variables):
                    self._untraceable_variables |= variables
                case SubSelect(select):
                    self._visit_select(select)


def _find_untraceable_variables(subject: object, path: Path, object_: object) -> Iterator[str]:
    """Yield the variables of a triple pattern whose values need not be terms of a quad that the pattern matches."""
    for end in (subject, object_):
        if isinstance(end, TripleTerm):
            yield from end.variables
        elif isinstance(end, str) and _has_repetition(path):
            yield end


def _has_repetition(path: Path) -> bool:
    match path:
        case Closure():
            return True
        case Inverse(inner):
            return _has_repetition(inner)
        case Sequence(parts) | Alternative(parts):
            return any(map(_has_repetition, parts))
    return False


class TimestampSource(NamedTuple):
    """The subject and predicate (None for any) of the quads whose objects a query compares with NOW()."""

    subject: Term | None
    predicate: Term | None


@dataclass(frozen=True, slots=True)
class TimeDependence:
    """The times at which a query's results can change without a write.

    These are the timestamps in `sources` plus each of `offsets_ns`, and the start of each of `periods`. If
    the dependence is not predictable, the results can change at any time.
    """

    # The variables that bind those timestamps in triple patterns.
    timestamp_variables: frozenset[str] = frozenset()
    sources: tuple[TimestampSource, ...] = ()
    offsets_ns: frozenset[int] = frozenset()
    periods: frozenset[CalendarPeriod] = frozenset()
    is_predictable: bool = True
    # If NOW() is used outside the WHERE clause, groups can change although their solutions do not.
    uses_now_outside_where: bool = False
    # The comparisons, with the variables that the query compares.
    thresholds: frozenset[TimeThreshold] = frozenset()

    @property
    def depends_only_on_timestamps(self) -> bool:
        """Whether time changes only the rows that belong to a stored timestamp, when that timestamp is due."""
        return self.is_predictable and not self.periods


def find_time_dependence(
    usage: ClockUsage, shape_analysis: ShapeAnalysis | None, occurrences: Iterable[PatternOccurrence]
) -> TimeDependence:
    """Find the stored timestamps that a query compares with NOW(). `shape_analysis` is None if it is not understood."""
    provenance = None if shape_analysis is None else VariableProvenance(shape_analysis.select)
    names: set[str] = set()
    is_predictable = usage.is_predictable
    for threshold in usage.thresholds:
        origins = None if provenance is None else provenance.trace_origins(threshold.variable)
        is_predictable = is_predictable and origins is not None
        names |= origins or frozenset()
    sources = find_timestamp_sources(names, occurrences)
    offsets_ns = (
        frozenset(threshold.offset_ns for threshold in usage.thresholds) if sources else frozenset[int]()
    )
    outside_where = shape_analysis is None or "NOW" in shape_analysis.select.functions
    return TimeDependence(
        frozenset(names), sources, offsets_ns, usage.periods, is_predictable, outside_where, usage.thresholds
    )


def find_timestamp_sources(
    names: Collection[str], occurrences: Iterable[PatternOccurrence]
) -> tuple[TimestampSource, ...]:
    """Return the subjects and predicates of the patterns that have one of these variables as their object."""
    matching = (
        occurrence
        for occurrence in occurrences
        if isinstance(occurrence.object, Variable) and occurrence.object.value in names
    )
    return tuple(
        dict.fromkeys(
            TimestampSource(_constant_or_none(occurrence.subject), _constant_or_none(occurrence.predicate))
            for occurrence in matching
        )
    )


def _constant_or_none(term: Term | Variable | None) -> Term | None:
    return None if isinstance(term, Variable) else term
