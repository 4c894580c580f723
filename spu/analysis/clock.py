"""Finds how a query uses NOW(), and so at which times its results can change without a write.

    ?seen < NOW() - "PT5M"^^xsd:duration      five minutes after each ?seen
    NOW() - ?seen > "PT5M"^^xsd:duration      the same
    HOURS(NOW()) >= 22                        when an hour begins
    (NOW() AS ?now)                           all the time

Both sides of a comparison are read as sums of NOW(), at most one variable, and constant durations. Such a
comparison flips when NOW() reaches the variable's value plus some offset. A variable that BIND sets to such a sum
represents the sum. Any other use of NOW() is unpredictable, and the query is evaluated periodically.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from typing import NamedTuple, TypeAlias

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
    TermKind,
    TreeNode,
    Variable,
    walk,
)
from triplewire.broker.values.durations import parse_xsd_duration_ns
from triplewire.broker.values.namespaces import XSD

# Functions whose result is one of the values that they are given.
_VALUE_PRESERVING_FUNCTIONS = frozenset({"MAX", "MIN", "SAMPLE", f"<{XSD}dateTime>"})
# Functions of NOW() whose result never changes.
_TIME_ZONE_FUNCTIONS = frozenset({"TZ", "TIMEZONE"})
# Functions of a time, and the period during which each keeps its value.
_CALENDAR_UNIT_BY_FUNCTION = {
    "MINUTES": "minute",
    "HOURS": "hour",
    "DAY": "day",
    f"<{XSD}date>": "day",
    "MONTH": "month",
    "YEAR": "year",
}
# The period during which a prefix of a timestamp's string keeps its value, by the prefix's length.
_CALENDAR_UNIT_BY_PREFIX_LENGTH = {"4": "year", "7": "month", "10": "day", "13": "hour", "16": "minute"}
_DURATION_DATATYPE_SUFFIXES = frozenset({f"^^<{XSD}duration>", f"^^<{XSD}dayTimeDuration>"})


class TimeThreshold(NamedTuple):
    """A comparison of NOW() with a timestamp variable, whose result flips at a fixed offset from that timestamp."""

    timestamp_variable: str
    offset_from_timestamp_ns: int


class CalendarPeriod(NamedTuple):
    """A calendar unit (minute, hour, day, month or year) that a query reads from NOW() plus `offset_from_now_ns`."""

    unit: str
    offset_from_now_ns: int


@dataclass(frozen=True, slots=True)
class NowFunctionUsage:
    """A summary of how a query uses NOW(), and of whether the times at which its results change can be predicted.

    They can if all uses are in `time_thresholds` and `calendar_periods`.
    """

    time_thresholds: frozenset[TimeThreshold] = frozenset()
    calendar_periods: frozenset[CalendarPeriod] = frozenset()
    has_predictable_change_times: bool = True


class NowComparison(NamedTuple):
    """A condition of the form `timestamp operator NOW() - offset`."""

    operator: str
    offset_before_now_ns: int


class LinearTimeExpression(NamedTuple):
    """The value `now_coefficient` * NOW() + `variable_coefficient` * `variable` + `offset_ns` nanoseconds."""

    now_coefficient: int = 0
    variable_coefficient: int = 0
    variable: str = ""
    offset_ns: int = 0

    def add_or_subtract(self, other: LinearTimeExpression, sign: int) -> LinearTimeExpression | None:
        """Add `other` if `sign` is 1, or subtract it if `sign` is -1. Return None if both have a variable."""
        if self.variable and other.variable:
            return None
        return LinearTimeExpression(
            self.now_coefficient + sign * other.now_coefficient,
            self.variable_coefficient + sign * other.variable_coefficient,
            self.variable or other.variable,
            self.offset_ns + sign * other.offset_ns,
        )

    @property
    def crosses_zero_once(self) -> bool:
        """Whether the sum is zero at exactly one time for each value of the variable."""
        return abs(self.now_coefficient) == 1 and self.variable_coefficient == -self.now_coefficient


_Aliases: TypeAlias = Mapping[str, LinearTimeExpression | None]  # the variables that BIND derives from NOW()


def find_now_usage(parsed: ParsedSparql[Select]) -> NowFunctionUsage | None:
    """Find how a query uses NOW(). Return None if it does not."""
    if not any(isinstance(node, FunctionCall) and node.name == "NOW" for node in walk(parsed.syntax_tree)):
        return None
    return _NowUsageFinder(parsed).find_usage()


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

    def find_usage(self) -> NowFunctionUsage:
        nodes = list(walk(self._parsed_query.syntax_tree))
        expressions: list[Expression] = []
        for node in nodes:
            if isinstance(node, Select):
                expressions += node.expressions_outside_where
            elif isinstance(node, Filter) or (isinstance(node, Bind) and not self._record_bind_of_now(node)):
                expressions.append(node.expression)
        uses_are_known = [self._record_expression_change_times(expression) for expression in expressions]
        is_predictable = all(uses_are_known) and not self._is_alias_used_outside_expressions(nodes)
        return NowFunctionUsage(frozenset(self._time_thresholds), frozenset(self._calendar_periods), is_predictable)

    def _record_bind_of_now(self, bind: Bind) -> bool:
        value = to_linear_time_expression(bind.expression, self._variables_derived_from_now)
        if value is None or not value.now_coefficient or bind.variable in self._variables_derived_from_now:
            return False
        self._variables_derived_from_now[bind.variable] = value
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
        if (difference := _subtract_comparison_sides(expression, self._variables_derived_from_now)) is not None:
            if difference.crosses_zero_once:
                self._time_thresholds.add(
                    TimeThreshold(difference.variable, -difference.now_coefficient * difference.offset_ns)
                )
            return difference.crosses_zero_once or not difference.now_coefficient
        part, time = _match_date_part_function(expression)
        value = None if time is None else to_linear_time_expression(time, self._variables_derived_from_now)
        if value is not None and value.now_coefficient == 1 and not value.variable:
            if part is not None:
                self._calendar_periods.add(CalendarPeriod(part, value.offset_ns))
            return True
        match expression:
            case FunctionCall("NOW"):
                return False
            case Variable(name):
                return name not in self._variables_derived_from_now
        children_are_known = [self._record_expression_change_times(child) for child in expression.children]
        return all(children_are_known)


def _match_date_part_function(expression: Expression) -> tuple[str | None, Expression | None]:
    """Match an expression such as `HOURS(time)`, and return its calendar unit and its `time` argument.

    The unit is None for a function of the time zone. Both are None for any other expression.
    """
    match expression:
        case FunctionCall(name, [time]) if name in _CALENDAR_UNIT_BY_FUNCTION or name in _TIME_ZONE_FUNCTIONS:
            return _CALENDAR_UNIT_BY_FUNCTION.get(name), time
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
    """Return a comparison's left side minus its right side, if both are sums of NOW(), a variable and durations."""
    match expression:
        case BinaryOperationChain([operator], [left, right]) if operator in COMPARISONS:
            left_sum, right_sum = (
                to_linear_time_expression(left, aliases),
                to_linear_time_expression(right, aliases),
            )
            return None if left_sum is None or right_sum is None else left_sum.add_or_subtract(right_sum, -1)
    return None


def to_linear_time_expression(expression: Expression, aliases: _Aliases) -> LinearTimeExpression | None:
    """Read an expression as a sum of NOW(), at most one variable, and durations. Return None if it is no such sum."""
    match expression:
        case Variable(name):
            return aliases.get(name, LinearTimeExpression(variable_coefficient=1, variable=name))
        case FunctionCall("NOW"):
            return LinearTimeExpression(now_coefficient=1)
        case FunctionCall(name, [argument]) if name in _VALUE_PRESERVING_FUNCTIONS:
            return to_linear_time_expression(argument, aliases)
        case Term(constant) if (
            constant.kind is TermKind.STRING and constant.language_or_datatype_suffix in _DURATION_DATATYPE_SUFFIXES
        ):
            length = parse_xsd_duration_ns(
                constant.text.removesuffix(constant.language_or_datatype_suffix).strip("\"'")
            )
            return None if length is None else LinearTimeExpression(offset_ns=length)
        case BinaryOperationChain(operators, [first, *rest]) if operators[0] in {"+", "-"}:
            total = to_linear_time_expression(first, aliases)
            for operator, operand in zip(operators, rest, strict=True):
                term = to_linear_time_expression(operand, aliases)
                total = (
                    None if total is None or term is None else total.add_or_subtract(term, 1 if operator == "+" else -1)
                )
            return total
    return None
