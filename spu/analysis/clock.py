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

import re
from collections import Counter
from dataclasses import dataclass
from typing import NamedTuple

from triplewire.broker.namespaces import XSD
from triplewire.broker.sparql.parser import Parsed, Rewriter
from triplewire.broker.sparql.tree import (
    MIRRORED_OPERATORS,
    Bind,
    Call,
    Expression,
    Filter,
    Operation,
    Select,
    Term,
    TermKind,
    TreeNode,
    Variable,
    walk,
)

_COMPARISONS = frozenset({"=", "!=", "<", ">", "<=", ">="})
# Functions whose result is one of the values that they are given.
_SELECTING_FUNCTIONS = frozenset({"MAX", "MIN", "SAMPLE", f"<{XSD}dateTime>"})
# Functions of NOW() whose result never changes.
_ZONE_FUNCTIONS = frozenset({"TZ", "TIMEZONE"})
# Functions of a time, and the period during which each keeps its value.
_PERIOD_OF_FUNCTION = {
    "MINUTES": "minute",
    "HOURS": "hour",
    "DAY": "day",
    f"<{XSD}date>": "day",
    "MONTH": "month",
    "YEAR": "year",
}
# The period during which a prefix of a timestamp's string keeps its value, by the prefix's length.
_PERIOD_OF_LENGTH = {"4": "year", "7": "month", "10": "day", "13": "hour", "16": "minute"}
_DURATION = re.compile(r"(-)?P(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+)(?:\.(\d{1,9})0*)?S)?)?", re.ASCII)
_DURATION_SUFFIXES = frozenset({f"^^<{XSD}duration>", f"^^<{XSD}dayTimeDuration>"})


class TimeThreshold(NamedTuple):
    """A comparison with NOW() that flips `offset_ns` nanoseconds after the timestamp in `variable`."""

    variable: str
    offset_ns: int


class CalendarPeriod(NamedTuple):
    """A calendar unit (minute, hour, day, month or year) that a query reads from NOW() plus `offset_ns` nanoseconds."""

    unit: str
    offset_ns: int


@dataclass(frozen=True, slots=True)
class ClockUsage:
    """All uses of NOW() in a query. The usage is predictable if it consists only of `thresholds` and `periods`."""

    thresholds: frozenset[TimeThreshold] = frozenset()
    periods: frozenset[CalendarPeriod] = frozenset()
    is_predictable: bool = True


class NowComparison(NamedTuple):
    """The condition `?variable operator NOW() - offset_ns`. `text` is the query's own condition in normal spelling."""

    variable: str
    operator: str
    offset_ns: int
    text: str


class _TimeSum(NamedTuple):
    """The value `now_factor` * NOW() + `variable_factor` * `variable` + `offset_ns` nanoseconds."""

    now_factor: int = 0
    variable_factor: int = 0
    variable: str = ""
    offset_ns: int = 0

    def plus(self, other: _TimeSum, sign: int) -> _TimeSum | None:
        """Add or subtract another sum. Return None if both have a variable."""
        if self.variable and other.variable:
            return None
        return _TimeSum(
            self.now_factor + sign * other.now_factor,
            self.variable_factor + sign * other.variable_factor,
            self.variable or other.variable,
            self.offset_ns + sign * other.offset_ns,
        )

    @property
    def crosses_zero(self) -> bool:
        """Whether the sum is zero at exactly one time for each value of the variable."""
        return abs(self.now_factor) == 1 and self.variable_factor == -self.now_factor


def find_clock_usage(parsed: Parsed[Select]) -> ClockUsage | None:
    """Find how a query uses NOW(). Return None if it does not."""
    if not any(isinstance(node, Call) and node.name == "NOW" for node in walk(parsed.root)):
        return None
    return _ClockUsageFinder(parsed).find_usage()


def find_now_comparisons(parsed: Parsed[Select]) -> tuple[NowComparison, ...] | None:
    """List the conditions of all FILTERs, if each compares a variable with NOW(). Otherwise return None."""
    conditions = []
    for node in walk(parsed.root):
        for condition in node.expression.conjuncts() if isinstance(node, Filter) else ():
            difference = _subtract_operands(condition, {})
            if difference is None or not difference.crosses_zero or not isinstance(condition, Operation):
                return None
            (operator,) = condition.operators
            if operator not in MIRRORED_OPERATORS:
                return None
            conditions.append(
                NowComparison(
                    difference.variable,
                    operator if difference.variable_factor > 0 else MIRRORED_OPERATORS[operator],
                    -difference.now_factor * difference.offset_ns,
                    Rewriter(parsed).spelling(condition.start, condition.end),
                )
            )
    return tuple(conditions)


class _ClockUsageFinder:
    """Classifier of every use of NOW() in a query, and of the variables that BIND derives from NOW()."""

    def __init__(self, parsed: Parsed[Select]) -> None:
        self._parsed = parsed
        self._aliases: dict[str, _TimeSum] = {}
        self._thresholds: set[TimeThreshold] = set()
        self._periods: set[CalendarPeriod] = set()

    def find_usage(self) -> ClockUsage:
        nodes = list(walk(self._parsed.root))
        expressions: list[Expression] = []
        for node in nodes:
            if isinstance(node, Select):
                expressions += node.expressions
            elif isinstance(node, Filter) or (isinstance(node, Bind) and not self._define_alias(node)):
                expressions.append(node.expression)
        uses_are_known = [self._classify(expression) for expression in expressions]
        is_predictable = all(uses_are_known) and not self._alias_escapes(nodes)
        return ClockUsage(frozenset(self._thresholds), frozenset(self._periods), is_predictable)

    def _define_alias(self, bind: Bind) -> bool:
        value = _to_time_sum(bind.expression, self._aliases)
        if value is None or not value.now_factor or bind.variable in self._aliases:
            return False
        self._aliases[bind.variable] = value
        return True

    def _alias_escapes(self, nodes: list[TreeNode]) -> bool:
        """Check whether an alias occurs outside expressions, as a column or in a pattern, or could be in `SELECT *`."""
        if not self._aliases:
            return False
        in_expressions = Counter(node.name for node in nodes if isinstance(node, Variable))
        in_text = Counter(token.text[1:] for token in self._parsed.variables)
        return any(isinstance(node, Select) and node.star_span for node in nodes) or any(
            in_text[name] != in_expressions[name] + 1 for name in self._aliases
        )

    def _classify(self, expression: Expression) -> bool:
        """Record when the value of an expression changes with time. Return False if that is not known."""
        if (difference := _subtract_operands(expression, self._aliases)) is not None:
            if difference.crosses_zero:
                self._thresholds.add(
                    TimeThreshold(difference.variable, -difference.now_factor * difference.offset_ns)
                )
            return difference.crosses_zero or not difference.now_factor
        part, time = _date_part(expression)
        value = None if time is None else _to_time_sum(time, self._aliases)
        if value is not None and value.now_factor == 1 and not value.variable:
            if part is not None:
                self._periods.add(CalendarPeriod(part, value.offset_ns))
            return True
        match expression:
            case Call("NOW"):
                return False
            case Variable(name):
                return name not in self._aliases
        children_are_known = [self._classify(child) for child in expression.children]
        return all(children_are_known)


def _date_part(expression: Expression) -> tuple[str | None, Expression | None]:
    """Recognize a function of a time that keeps its value for a period, and return the period and the time.

    The period is None for a function of the zone. Both are None for any other expression.
    """
    match expression:
        case Call(name, [time]) if name in _PERIOD_OF_FUNCTION or name in _ZONE_FUNCTIONS:
            return _PERIOD_OF_FUNCTION.get(name), time
        case Call("STRBEFORE", [Call("STR", [time]), Term(separator)]) if separator.text.strip("\"'") == "T":
            return "day", time
        case Call("SUBSTR", [Call("STR", [time]), Term(first), Term(length)]) if (
            first.text == "1" and length.text in _PERIOD_OF_LENGTH
        ):
            return _PERIOD_OF_LENGTH[length.text], time
    return None, None


def _subtract_operands(expression: Expression, aliases: dict[str, _TimeSum]) -> _TimeSum | None:
    """Return the left side of a comparison minus its right side, if both are sums."""
    match expression:
        case Operation([operator], [left, right]) if operator in _COMPARISONS:
            left_sum, right_sum = _to_time_sum(left, aliases), _to_time_sum(right, aliases)
            return None if left_sum is None or right_sum is None else left_sum.plus(right_sum, -1)
    return None


def _to_time_sum(expression: Expression, aliases: dict[str, _TimeSum]) -> _TimeSum | None:
    match expression:
        case Variable(name):
            return aliases.get(name, _TimeSum(variable_factor=1, variable=name))
        case Call("NOW"):
            return _TimeSum(now_factor=1)
        case Call(name, [argument]) if name in _SELECTING_FUNCTIONS:
            return _to_time_sum(argument, aliases)
        case Term(constant) if constant.kind is TermKind.STRING and constant.suffix in _DURATION_SUFFIXES:
            length = parse_duration_ns(constant.text.removesuffix(constant.suffix).strip("\"'"))
            return None if length is None else _TimeSum(offset_ns=length)
        case Operation(operators, [first, *rest]) if operators[0] in {"+", "-"}:
            total = _to_time_sum(first, aliases)
            for operator, operand in zip(operators, rest, strict=True):
                term = _to_time_sum(operand, aliases)
                total = (
                    None if total is None or term is None else total.plus(term, 1 if operator == "+" else -1)
                )
            return total
    return None


def parse_duration_ns(text: str) -> int | None:
    """Return the length of a duration. Return None if it has months or years, or is finer than a nanosecond."""
    match = _DURATION.fullmatch(text)
    if match is None or text[-1] in "PT":
        return None
    sign, days, hours, minutes, seconds, fraction = match.groups(default="0")
    total_seconds = ((int(days) * 24 + int(hours)) * 60 + int(minutes)) * 60 + int(seconds)
    length = total_seconds * 10**9 + int(f"{fraction:0<9}")
    return -length if sign == "-" else length
