"""The expressions that a prepared update evaluates in Python: those that name a sensor, count, and compare values.

SPARQL's rules for errors and for mixed types are left to Oxigraph. So a function either returns the value that Oxigraph
would, or raises `NeedsGeneralPlannerError` or `ValueError`.
"""

from __future__ import annotations

import operator
import re
import uuid
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from decimal import Context, Decimal
from typing import Any, TypeAlias
from urllib.parse import quote

from pyoxigraph import Literal, NamedNode

from triplewire.broker.sparql import tree
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xsd import get_base_datatype

from .canonical import canonicalize_literal, may_be_noncanonical
from .overlay import NeedsGeneralPlannerError
from .templates import parse_constant

Slots: TypeAlias = list[Any]  # a solution: the terms of an operation by index, with None for an unbound variable
SlotFinder: TypeAlias = Callable[[tree.Expression], int]  # of a variable, a constant or NOW()

_MAX_STRING_CHARS = 2048  # a few calls of CONCAT could otherwise fill the memory
_XSD_STRING = NamedNode(f"{XSD}string")
_XSD_DATETIME = NamedNode(f"{XSD}dateTime")
_XSD_INTEGER = NamedNode(f"{XSD}integer")
_XSD_DECIMAL = NamedNode(f"{XSD}decimal")
_EXACT_CONTEXT = Context(prec=28)  # an application that embeds the broker may have changed the current context
_TIME_WITH_ZONE_PATTERN = re.compile(r"(.{19})(\.[0-9]+|)(Z|[+-].{5})")


def compile_value(expression: tree.Expression, find_slot: SlotFinder) -> Callable[[Slots], Any]:
    """Compile an expression to a function that returns its term. Raise `NeedsGeneralPlannerError` if unsupported."""
    match expression:
        case tree.Variable() | tree.Term() | tree.FunctionCall("NOW", []):
            return operator.itemgetter(find_slot(expression))
        case tree.FunctionCall("UUID", []):
            return lambda _: NamedNode(uuid.uuid4().urn)
        case tree.FunctionCall("STRUUID", []):
            return lambda _: Literal(str(uuid.uuid4()))
        case tree.FunctionCall("CONCAT", arguments):
            parts = [compile_value(argument, find_slot) for argument in arguments]
            return lambda slots: Literal("".join([_get_string(part(slots)) for part in parts]))
        case tree.FunctionCall(name, [argument]) if name in _UNARY_FUNCTIONS:
            function, operand = _UNARY_FUNCTIONS[name], compile_value(argument, find_slot)
            return lambda slots: function(operand(slots))
        case tree.BinaryOperationChain(["+" | "-" as symbol], operands):
            calculation = _EXACT_CONTEXT.add if symbol == "+" else _EXACT_CONTEXT.subtract
            values = [compile_value(operand, find_slot) for operand in operands]
            return lambda slots: _calculate(calculation, [value(slots) for value in values])
    raise NeedsGeneralPlannerError


def compile_condition(expression: tree.Expression, find_slot: SlotFinder) -> Callable[[Slots], bool]:
    """Compile the expression of a FILTER to a predicate. Raise `NeedsGeneralPlannerError` if it is unsupported."""
    match expression:
        case tree.FunctionCall("BOUND", [tree.Variable() as variable]):
            slot = find_slot(variable)
            return lambda slots: slots[slot] is not None
        case tree.UnaryOperation("!", operand):
            condition = compile_condition(operand, find_slot)
            return lambda slots: not condition(slots)
        case tree.BinaryOperationChain(["||" | "&&" as symbol, *_], operands):
            combine = any if symbol == "||" else all
            conditions = [compile_condition(operand, find_slot) for operand in operands]
            return lambda slots: combine(condition(slots) for condition in conditions)
        case tree.BinaryOperationChain([symbol], operands) if symbol in tree.COMPARISONS:
            values = [compile_value(operand, find_slot) for operand in operands]
            return lambda slots: _compare(tree.COMPARISONS[symbol], [value(slots) for value in values])
    raise NeedsGeneralPlannerError


def read_clock() -> NamedNode | Literal:
    """Return the value of NOW()."""
    return canonicalize_literal(Literal(f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%S.%f}Z", datatype=_XSD_DATETIME))


def _get_string(term: Any) -> str:
    if type(term) is not Literal or term.datatype != _XSD_STRING or len(text := term.value) > _MAX_STRING_CHARS:
        raise NeedsGeneralPlannerError
    return text


def _convert_to_string(term: Any) -> Literal:
    if not isinstance(term, NamedNode | Literal) or len(text := term.value) > _MAX_STRING_CHARS:
        raise NeedsGeneralPlannerError
    return Literal(text)


def _convert_to_iri(term: Any) -> Any:
    return term if type(term) is NamedNode else parse_constant(f"<{_get_string(term)}>")


_UNARY_FUNCTIONS: dict[str, Callable[[Any], Any]] = {
    "IRI": _convert_to_iri,
    "URI": _convert_to_iri,
    "STR": _convert_to_string,
    "ENCODE_FOR_URI": lambda term: Literal(quote(_get_string(term), safe="")),
}


def _calculate(calculation: Callable[[Any, Any], Any], terms: Sequence[Any]) -> NamedNode | Literal:
    """Add or subtract two numbers. Those that are certainly canonical are too short to overflow or to be rounded."""
    left, right = map(_convert_to_comparable, terms)
    if type(left) is not Decimal or type(right) is not Decimal:
        raise NeedsGeneralPlannerError
    datatype = _XSD_DECIMAL if _XSD_DECIMAL in (terms[0].datatype, terms[1].datatype) else _XSD_INTEGER
    return canonicalize_literal(Literal(f"{calculation(left, right).normalize(_EXACT_CONTEXT):f}", datatype=datatype))


def _compare(comparison: Callable[[Any, Any], bool], terms: Sequence[Any]) -> bool:
    if type(terms[0]) is type(terms[1]) is NamedNode and comparison in {operator.eq, operator.ne}:
        return comparison(*terms)
    left, right = map(_convert_to_comparable, terms)
    if type(left) is not type(right):
        raise NeedsGeneralPlannerError
    return comparison(left, right)


def _convert_to_comparable(term: Any) -> Decimal | tuple[datetime, Decimal] | str:
    """Convert an integer, a decimal, a time with a zone, or a string. A certainly canonical literal is also valid."""
    if type(term) is Literal and not may_be_noncanonical(term):
        datatype = get_base_datatype(term)
        if datatype in {_XSD_INTEGER.value, _XSD_DECIMAL.value}:
            return Decimal(term.value)
        if datatype == _XSD_DATETIME.value and (time := _TIME_WITH_ZONE_PATTERN.fullmatch(term.value)):
            return datetime.fromisoformat(time[1] + time[3]), Decimal(f"0{time[2]}")
    return _get_string(term)
