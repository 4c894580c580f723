"""Tells from the text of an expression whether its value can be a time or a duration."""

from __future__ import annotations

from collections.abc import Collection

from triplewire.broker.sparql.tree import BinaryOperationChain, Expression, FunctionCall, Term, TermKind
from triplewire.broker.values.namespaces import XSD

# The datatypes, casts and functions that give a part of a timestamp, any time, or a duration.
PARTIAL_TIMES = frozenset(
    f"<{XSD}{name}>" for name in ("date", "time", "gYear", "gYearMonth", "gMonth", "gMonthDay", "gDay")
)
TIMES = PARTIAL_TIMES | {"NOW", "ADJUST", f"<{XSD}dateTime>", f"<{XSD}dateTimeStamp>"}
DURATIONS = frozenset(
    {"TIMEZONE", *(f"<{XSD}{name}>" for name in ("duration", "dayTimeDuration", "yearMonthDuration"))}
)
_FUNCTIONS_OF_ANY_TYPE = frozenset({"STRDT", "OBJECT"})


def may_be_time(expression: Expression) -> bool:
    """Check whether an expression may give a timestamp or a part of one, such as a date."""
    return _may_have_type(expression, TIMES)


def may_be_duration(expression: Expression) -> bool:
    """Check whether an expression may give a duration."""
    return _may_have_type(expression, DURATIONS)


def _may_have_type(expression: Expression, names: Collection[str]) -> bool:
    pending = [expression]  # the expression may be nested too deeply to recurse
    while pending:
        match part := pending.pop():
            case FunctionCall("IF", [_, *choices]) | FunctionCall("COALESCE" | "MIN" | "MAX" | "SAMPLE", [*choices]):
                pending += choices
            case FunctionCall("SUM" | "AVG", operands) | BinaryOperationChain(["*" | "/", *_], operands):
                pending += operands if names is DURATIONS else ()
            case _ if _may_give_type(part, names):
                return True
    return False


def _may_give_type(expression: Expression, names: Collection[str]) -> bool:
    match expression:
        case Term(constant):
            name = constant.language_or_datatype_suffix.removeprefix("^^")
        case FunctionCall(name):
            if name in _FUNCTIONS_OF_ANY_TYPE or expression.is_extension_function:
                return True
        case BinaryOperationChain(_, operands):  # only a number can be added to a number
            return not any(isinstance(each, Term) and each.constant.kind is TermKind.NUMBER for each in operands)
        case _:
            return True
    return name in names or "\\" in name
