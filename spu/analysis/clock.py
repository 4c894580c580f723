"""Finds how a query uses NOW(), and so at which times its results can change without a write.

    ?seen < NOW() - "PT5M"^^xsd:duration      five minutes after each ?seen
    NOW() - ?seen > "PT5M"^^xsd:duration      the same
    ?seen + ?timeout < NOW()                  at times that the query computes
    ?opens <= xsd:time(NOW())                 at times that the query computes, on every day
    HOURS(NOW()) >= 22                        when an hour begins
    (NOW() AS ?now)                           all the time

Both sides of a comparison are read as sums. If they have only NOW(), one variable and constant durations, the
comparison flips when NOW() reaches the variable's value plus some offset. With any other summands, its time is
*computed*, and only the dataflow can tell when it flips. A variable that BIND sets to a sum with NOW() represents the
sum. Any other use of NOW() is unpredictable, and the query is evaluated periodically.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, tzinfo
from enum import Flag, auto
from typing import NamedTuple, TypeAlias

from triplewire.broker.sparql.expressions.table import get_function
from triplewire.broker.sparql.expressions.zones import find_zone_constant, read_zone, read_zone_constant
from triplewire.broker.sparql.parser import ParsedSparql
from triplewire.broker.sparql.tree import (
    COMPARISONS,
    MIRRORED_OPERATORS,
    BinaryOperationChain,
    Bind,
    Expression,
    Filter,
    FunctionCall,
    Select,
    Term,
    TreeNode,
    Variable,
    walk,
)
from triplewire.broker.values.durations import parse_xsd_duration_ns
from triplewire.broker.values.namespaces import XSD

from .occurrence import parse_canonical_term

TIME_OF_DAY_CAST = f"<{XSD}time>"
# Functions whose result is one of the values that they are given.
_VALUE_PRESERVING_FUNCTIONS = frozenset({"MAX", "MIN", "SAMPLE", f"<{XSD}dateTime>"})
# Functions of NOW() whose result never changes.
_TIME_ZONE_FUNCTIONS = frozenset({"TZ", "TIMEZONE"})
# The period during which a prefix of a timestamp's string keeps its value, by the prefix's length.
_CALENDAR_UNIT_BY_PREFIX_LENGTH = {"4": "year", "7": "month", "10": "day", "13": "hour", "16": "minute"}
_DURATION_DATATYPE_SUFFIXES = frozenset({f"^^<{XSD}duration>", f"^^<{XSD}dayTimeDuration>"})


class ComputedTimes(Flag):
    """The kinds of computed times that a query compares with NOW()."""

    NONE = 0
    TIMESTAMPS = auto()
    TIMES_OF_DAY = auto()


class TimeThreshold(NamedTuple):
    """A comparison of NOW() with a timestamp variable, whose result flips at a fixed offset from that timestamp."""

    timestamp_variable: str
    offset_from_timestamp_ns: int


class CalendarPeriod(NamedTuple):
    """A calendar unit (minute, hour, day, month or year) that a query reads from NOW() plus `offset_from_now_ns`.

    The unit is that of the calendar in `zone`, whose offset from UTC is taken at NOW() plus `zone_offset_from_now_ns`.
    """

    unit: str
    offset_from_now_ns: int
    zone: tzinfo = UTC
    zone_offset_from_now_ns: int = 0


@dataclass(frozen=True, slots=True)
class NowFunctionUsage:
    """A summary of how a query uses NOW(), and of whether the times at which its results change can be predicted.

    They can if all uses are in `time_thresholds` and `calendar_periods`, or are comparisons with computed times.
    `computed_time_variables` has the variables of such comparisons.
    """

    time_thresholds: frozenset[TimeThreshold] = frozenset()
    calendar_periods: frozenset[CalendarPeriod] = frozenset()
    has_predictable_change_times: bool = True
    computed_time_variables: frozenset[str] = frozenset()
    computed_times: ComputedTimes = ComputedTimes.NONE


class NowComparison(NamedTuple):
    """A condition of the form `timestamp operator NOW() - offset`."""

    operator: str
    offset_before_now_ns: int


class LinearTimeExpression(NamedTuple):
    """The value `now_coefficient` * NOW() + `variable_coefficient` * `variable` + `offset_ns` nanoseconds.

    Attributes:
        is_computed: Whether the value has further summands.
        other_summands: The parts of the expression that are no sums, and that may use NOW() in their own way.
        zone: The zone to which NOW() is adjusted, or None if that is no constant.
        zone_offset_ns: The part of `offset_ns` that is added before the adjustment.
        is_time_of_day: Whether only the time of day of NOW() counts.
    """

    now_coefficient: int = 0
    variable_coefficient: int = 0
    variable: str = ""
    offset_ns: int = 0
    is_computed: bool = False
    other_summands: tuple[Expression, ...] = ()
    zone: tzinfo | None = UTC
    zone_offset_ns: int = 0
    is_time_of_day: bool = False

    def add_or_subtract(self, other: LinearTimeExpression, sign: int) -> LinearTimeExpression:
        """Add `other` if `sign` is 1, or subtract it if `sign` is -1."""
        with_now = self if self.now_coefficient else other
        return LinearTimeExpression(
            self.now_coefficient + sign * other.now_coefficient,
            self.variable_coefficient + sign * other.variable_coefficient,
            self.variable or other.variable,
            self.offset_ns + sign * other.offset_ns,
            self.is_computed or other.is_computed or bool(self.variable and other.variable),
            self.other_summands + other.other_summands,
            with_now.zone,
            with_now.zone_offset_ns,
            self.is_time_of_day or other.is_time_of_day,
        )

    @property
    def crosses_zero_once(self) -> bool:
        """Whether the sum is zero at exactly one time, which depends only on the value of the variable."""
        is_linear = abs(self.now_coefficient) == 1 and self.variable_coefficient == -self.now_coefficient
        return is_linear and not self.is_computed and self.zone is not None

    @property
    def is_shifted_now(self) -> bool:
        """Whether the sum is NOW() plus a constant duration."""
        return self.now_coefficient == 1 and not self.variable and not self.is_computed


_Aliases: TypeAlias = Mapping[str, LinearTimeExpression]  # the variables that BIND derives from NOW()


def find_now_usage(parsed: ParsedSparql[Select]) -> NowFunctionUsage | None:
    """Find how a query uses NOW(). Return None if it does not."""
    if not any(isinstance(node, FunctionCall) and node.name == "NOW" for node in walk(parsed.syntax_tree)):
        return None
    return _NowUsageFinder(parsed).find_usage()


def find_time_threshold(condition: Expression, aliases: _Aliases) -> TimeThreshold | None:
    """Return the threshold of a comparison of one variable with NOW(), or None for any other expression."""
    difference = _subtract_comparison_sides(condition, aliases)
    if difference is None or not difference.crosses_zero_once:
        return None
    return TimeThreshold(difference.variable, -difference.now_coefficient * difference.offset_ns)


def find_calendar_time(expression: Expression, aliases: _Aliases) -> LinearTimeExpression | None:
    """Return the time of which an expression such as `HOURS(NOW())` reads a part, or None for any other expression."""
    _, time = _match_date_field_function(expression)
    value = None if time is None else to_linear_time_expression(time, aliases)
    return value if value is not None and value.is_shifted_now else None


def find_now_comparison(condition: Expression, aliases: _Aliases) -> NowComparison | None:
    """Bring a comparison of one variable with NOW() into its simplest form. Return None for any other expression."""
    difference = _subtract_comparison_sides(condition, aliases)
    if difference is None or not difference.crosses_zero_once or not isinstance(condition, BinaryOperationChain):
        return None
    (operator,) = condition.operators
    if operator not in MIRRORED_OPERATORS:
        return None
    return NowComparison(
        operator if difference.variable_coefficient > 0 else MIRRORED_OPERATORS[operator],
        -difference.now_coefficient * difference.offset_ns,
    )


class _NowUsageFinder:
    """Classifier of every use of NOW() in a query, and of the variables that BIND derives from NOW()."""

    def __init__(self, parsed: ParsedSparql[Select]) -> None:
        self._parsed_query = parsed
        self._variables_derived_from_now: dict[str, LinearTimeExpression] = {}
        self._time_thresholds: set[TimeThreshold] = set()
        self._calendar_periods: set[CalendarPeriod] = set()
        self._computed_time_variables: set[str] = set()
        self._computed_times = ComputedTimes.NONE

    def find_usage(self) -> NowFunctionUsage:
        nodes = list(walk(self._parsed_query.syntax_tree))
        expressions: list[Expression] = []
        for node in nodes:
            if isinstance(node, Select):
                expressions += node.expressions_outside_where
            elif isinstance(node, Filter) or (isinstance(node, Bind) and not self._record_bind(node, expressions)):
                expressions.append(node.expression)
        uses_are_known = [self._record_expression_change_times(expression) for expression in expressions]
        is_predictable = all(uses_are_known) and not self._is_alias_used_outside_expressions(nodes)
        return NowFunctionUsage(
            frozenset(self._time_thresholds),
            frozenset(self._calendar_periods),
            is_predictable,
            frozenset(self._computed_time_variables),
            self._computed_times,
        )

    def _record_bind(self, bind: Bind, expressions: list[Expression]) -> bool:
        """Record a BIND of a sum with NOW(), and append its other parts to `expressions`. Return False for others."""
        value = to_linear_time_expression(bind.expression, self._variables_derived_from_now)
        if not value.now_coefficient or bind.variable in self._variables_derived_from_now:
            return False
        self._variables_derived_from_now[bind.variable] = value._replace(other_summands=())
        expressions += value.other_summands
        return True

    def _is_alias_used_outside_expressions(self, nodes: list[TreeNode]) -> bool:
        """Check whether a variable that BIND derives from NOW() is used as a column or in a pattern.

        `SELECT *` counts as such a use.
        """
        if not self._variables_derived_from_now:
            return False
        in_expressions = Counter(node.name for node in nodes if isinstance(node, Variable))
        in_text = Counter(token.text[1:] for token in self._parsed_query.variable_tokens)
        return any(isinstance(node, Select) and node.star_text_span for node in nodes) or any(
            in_text[name] != in_expressions[name] + 1 for name in self._variables_derived_from_now
        )

    def _record_expression_change_times(self, expression: Expression) -> bool:
        """Record the times at which NOW() changes an expression's value. Return False if they are unpredictable."""
        aliases = self._variables_derived_from_now
        if (threshold := find_time_threshold(expression, aliases)) is not None:
            self._time_thresholds.add(threshold)
            return True
        parts = expression.children
        difference = _subtract_comparison_sides(expression, aliases)
        if difference is not None and abs(difference.now_coefficient) == 1:
            self._computed_time_variables |= expression.variables
            self._computed_times |= (
                ComputedTimes.TIMES_OF_DAY if difference.is_time_of_day else ComputedTimes.TIMESTAMPS
            )
            parts = difference.other_summands
        elif difference is not None and not difference.now_coefficient and not difference.is_computed:
            parts = difference.other_summands
        elif (time := find_calendar_time(expression, aliases)) is not None:
            self._record_calendar_period(_match_date_field_function(expression)[0], time)
            parts = time.other_summands
        elif isinstance(expression, Variable):
            return expression.name not in aliases
        elif isinstance(expression, FunctionCall) and expression.name == "NOW":
            return False
        parts_are_known = [self._record_expression_change_times(part) for part in parts]
        return all(parts_are_known)

    def _record_calendar_period(self, unit: str | None, time: LinearTimeExpression) -> None:
        if time.zone is None:  # the offset of any zone is a number of minutes
            self._calendar_periods.add(CalendarPeriod("minute", time.offset_ns))
            self._calendar_periods.add(CalendarPeriod("minute", time.zone_offset_ns))
        elif unit is not None or time.zone.utcoffset(None) is None:  # a period also ends when the zone's offset changes
            self._calendar_periods.add(CalendarPeriod(unit or "day", time.offset_ns, time.zone, time.zone_offset_ns))


def _match_date_field_function(expression: Expression) -> tuple[str | None, Expression | None]:
    """Match an expression such as `HOURS(time)`, and return its calendar unit and its `time` argument.

    The unit is None for a function of the time zone. Both are None for any other expression.
    """
    match expression:
        case FunctionCall(name, [time]) if get_function(name).calendar_unit or name in _TIME_ZONE_FUNCTIONS:
            return get_function(name).calendar_unit, time
        case FunctionCall("STRBEFORE", [FunctionCall("STR", [time]), Term(separator)]) if (
            separator.text.strip("\"'") == "T"
        ):
            return "day", time
        case FunctionCall("SUBSTR", [FunctionCall("STR", [time]), Term(first), Term(length)]) if (
            first.text == "1" and length.text in _CALENDAR_UNIT_BY_PREFIX_LENGTH
        ):
            return _CALENDAR_UNIT_BY_PREFIX_LENGTH[length.text], time
    return None, None


def _subtract_comparison_sides(expression: Expression, aliases: _Aliases) -> LinearTimeExpression | None:
    """Return a comparison's left side minus its right side, or None for any other expression."""
    match expression:
        case BinaryOperationChain([operator], [left, right]) if operator in COMPARISONS:
            left_sum = to_linear_time_expression(left, aliases)
            return left_sum.add_or_subtract(to_linear_time_expression(right, aliases), -1)
    return None


def to_linear_time_expression(expression: Expression, aliases: _Aliases) -> LinearTimeExpression:
    """Read an expression as a sum of NOW(), a variable, durations and other parts."""
    match expression:
        case Variable(name):
            return aliases.get(name, LinearTimeExpression(variable_coefficient=1, variable=name))
        case FunctionCall("NOW"):
            return LinearTimeExpression(now_coefficient=1)
        case FunctionCall(name, [argument]) if name in _VALUE_PRESERVING_FUNCTIONS:
            return to_linear_time_expression(argument, aliases)
        case FunctionCall(name, [argument]) if name == TIME_OF_DAY_CAST:
            time = to_linear_time_expression(argument, aliases)
            if time.now_coefficient == 1:
                return time._replace(is_computed=True, is_time_of_day=True)
        case FunctionCall("ADJUST", [argument, zone_argument]):
            time = to_linear_time_expression(argument, aliases)
            if time.is_shifted_now:
                zone = None if time.zone is None else _read_zone(expression)
                other_summands = time.other_summands if zone is not None else (*time.other_summands, zone_argument)
                return time._replace(zone=zone, zone_offset_ns=time.offset_ns, other_summands=other_summands)
        case Term() if (length_ns := _read_fixed_duration(expression)) is not None:
            return LinearTimeExpression(offset_ns=length_ns)
        case BinaryOperationChain(["+" | "-", *_]):
            return _add_up(expression, aliases)
    return LinearTimeExpression(is_computed=True, other_summands=(expression,))


def _add_up(sum_: BinaryOperationChain, aliases: _Aliases) -> LinearTimeExpression:
    total, *others = (to_linear_time_expression(operand, aliases) for operand in sum_.operands)
    for operator, other in zip(sum_.operators, others, strict=True):
        total = total.add_or_subtract(other, 1 if operator == "+" else -1)
    return total


def _read_fixed_duration(term: Term) -> int | None:
    suffix = term.constant.language_or_datatype_suffix
    if suffix not in _DURATION_DATATYPE_SUFFIXES:
        return None
    return parse_xsd_duration_ns(term.constant.text.removesuffix(suffix).strip("\"'"))


def _read_zone(adjustment: FunctionCall) -> tzinfo | None:
    """Return the zone of a call of ADJUST, or None unless it is a valid constant."""
    if (name := find_zone_constant(adjustment)) is not None:
        return read_zone_constant(name.text)
    argument = adjustment.arguments[1]
    if not isinstance(argument, Term) or _read_fixed_duration(argument) is None:
        return None
    return read_zone(parse_canonical_term(argument.constant.text, None))
