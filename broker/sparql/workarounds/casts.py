"""The workarounds for casts from doubles and floats to decimals, to derived integer types, and of long numbers.

Oxigraph casts the exact binary value, so `xsd:decimal(21.3e0)` is 21.300000000000000711. But it writes a double with
the fewest digits that identify it, and without an exponent. So a number is cast by way of its text:

    xsd:decimal(?x)      xsd:decimal(COALESCE(xsd:decimal(STR(+?x)), ?x))

The `+` fails for anything but a number, and the inner cast fails for a text with more than 18 decimals. Oxigraph's own
cast handles both.

Oxigraph has no cast to a derived type such as `xsd:int`. That becomes a cast to `xsd:integer`, a test of the range,
and a call of STRDT.

Where a cast fails, a Python function tries it again, because the number may only have too many digits for Oxigraph.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from decimal import Decimal
from typing import Any

from pyoxigraph import Literal, NamedNode

from triplewire.broker.sparql.oxigraph.expressions import Recipe
from triplewire.broker.sparql.oxigraph.markers import add_markers
from triplewire.broker.sparql.tree import Expression, FunctionCall, TreeNode
from triplewire.broker.values.long_numbers import is_long_number, round_long_number, round_to_decimal
from triplewire.broker.values.namespaces import XSD, XSD_STRING
from triplewire.broker.values.xsd import INTEGER_DATATYPES, RANGE_BY_DATATYPE, is_well_formed

from .copies import OperandCopier
from .products import read_number

_INTEGER, _DECIMAL = NamedNode(f"{XSD}integer"), NamedNode(f"{XSD}decimal")
_TO_INTEGER, _TO_ROUNDED_INTEGER, _TO_DECIMAL = (
    NamedNode(f"urn:x-triplewire:cast-{name}") for name in ("integer", "rounded-integer", "decimal")
)
_MAX_INTEGER = 2**63 - 1
_DECIMAL_TEMPLATE = (
    f"COALESCE( {_DECIMAL} ( COALESCE( {_DECIMAL} ( STR( + ( {{0}} ) ) ) , {{0}} ) ) , {_TO_DECIMAL} ( {{0}} ) )"
)
_ASCII_ESCAPE_PATTERN = re.compile(r"\\(?:u00|U000000)([0-7][0-9A-Fa-f])")


def is_integer_cast(node: TreeNode) -> bool:
    """Check whether a node is a cast to `xsd:integer` or to a type that is derived from it."""
    return isinstance(node, FunctionCall) and unescape_iri(node.name)[1:-1] in INTEGER_DATATYPES


def rewrite_cast(expression: Expression, copier: OperandCopier, conversion: Recipe | None) -> None:
    """Rewrite an expression if it casts to a decimal or an integer. `conversion` is from `operands`."""
    match expression:
        case FunctionCall(name, [argument]) if unescape_iri(name) == str(_DECIMAL):
            copier.rewrite(expression, _DECIMAL_TEMPLATE, [argument])
        case FunctionCall(name, [argument]) if is_integer_cast(expression):
            copier.rewrite(expression, _build_integer_template(unescape_iri(name)[1:-1], conversion), [argument])


def _build_integer_template(datatype: str, conversion: Recipe | None) -> str:
    integer = f"{_INTEGER} ( {{0}} )"
    if datatype in RANGE_BY_DATATYPE:
        integer = f"IF( {format_range_test(integer, datatype)} , {integer} , COALESCE( ) )"
    if conversion is Recipe.VALUE:
        return f"COALESCE( {integer} , {_TO_ROUNDED_INTEGER} ( {{0}} , <{datatype}> ) )"
    integer = f"COALESCE( {integer} , {_TO_INTEGER} ( {{0}} , <{datatype}> ) )"
    if conversion is None and datatype in RANGE_BY_DATATYPE:
        return add_markers(Recipe.STRDT, "STRDT( ", f"STR( {integer} ) , <{datatype}>", " )")
    return add_markers(Recipe.LONG_RESULT, integer)


def format_range_test(integer: str, datatype: str) -> str:
    """Write a test that an integer is in a derived type's range. It omits bounds that all of Oxigraph's meet."""
    low, high = RANGE_BY_DATATYPE[datatype]
    tests = []
    if low > -_MAX_INTEGER:
        tests.append(f"{integer} >= {low}")
    if high < _MAX_INTEGER:
        tests.append(f"{integer} <= {high}")
    return " && ".join(tests) or "true"


def unescape_iri(iri: str) -> str:
    """Replace the escapes of ASCII characters, with which an IRI can hide that it names a datatype."""
    return _ASCII_ESCAPE_PATTERN.sub(lambda match: chr(int(match[1], 16)), iri) if "\\" in iri else iri


def _read_number(term: object, target: NamedNode) -> Decimal | None:
    """Return the exact value of an integer or a decimal, or of a string that spells a value of the target type."""
    if isinstance(term, Literal) and term.datatype.value == XSD_STRING:
        term = Literal(term.value.strip(" \t\r\n"), datatype=target)
    try:
        number = read_number(term).value
    except ValueError:
        return None
    return number if isinstance(number, Decimal) else None


def _cast_to_integer(term: object, datatype: NamedNode) -> Literal | None:
    if (number := _read_number(term, _INTEGER)) is None:
        return None
    text = f"{number.to_integral_value('ROUND_DOWN') or Decimal(0):f}"  # an integer has no negative zero
    return Literal(text, datatype=_INTEGER) if is_well_formed(text, datatype.value) else None


def _cast_to_rounded_integer(term: object, datatype: NamedNode) -> Literal | None:
    integer = _cast_to_integer(term, datatype)
    return round_long_number(integer) if integer is not None and is_long_number(integer) else integer


def _cast_to_decimal(term: object) -> Literal | None:
    number = _read_number(term, _DECIMAL)
    return None if number is None else round_to_decimal(number)


CAST_FUNCTIONS: dict[NamedNode, Callable[..., Any]] = {
    _TO_INTEGER: _cast_to_integer,
    _TO_ROUNDED_INTEGER: _cast_to_rounded_integer,
    _TO_DECIMAL: _cast_to_decimal,
}
