"""The workarounds for casts from doubles and floats to decimals, and for casts to derived integer types.

Oxigraph casts the exact binary value, so `xsd:decimal(21.3e0)` is 21.300000000000000711. But it writes a double with
the fewest digits that identify it, and without an exponent. So a number is cast by way of its text:

    xsd:decimal(?x)      xsd:decimal(COALESCE(xsd:decimal(STR(+?x)), ?x))

The `+` fails for anything but a number, and the inner cast fails for a text with more than 18 decimals. Oxigraph's own
cast handles both.

Oxigraph has no cast to a derived type such as `xsd:int`. That becomes a cast to `xsd:integer`, a test of the range,
and a call of STRDT.
"""

from __future__ import annotations

import re

from triplewire.broker.sparql.tree import Expression, FunctionCall
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xsd import RANGE_BY_DATATYPE

from .copies import OperandCopier

_INTEGER_CAST = f"<{XSD}integer>"
_DECIMAL_CAST = f"<{XSD}decimal>"
_CASTS = frozenset({_DECIMAL_CAST, *(f"<{datatype}>" for datatype in RANGE_BY_DATATYPE)})
_CAST_SUFFIXES = tuple(cast[cast.index("#") :] for cast in _CASTS)
_MAX_INTEGER = 2**63 - 1
_DECIMAL_TEMPLATE = f"{_DECIMAL_CAST} ( COALESCE( {_DECIMAL_CAST} ( STR( + ( {{0}} ) ) ) , {{0}} ) )"
_ASCII_ESCAPE_PATTERN = re.compile(r"\\(?:u00|U000000)([0-7][0-9A-Fa-f])")


def may_name_cast(constant: str) -> bool:
    """Check whether a constant, as the client wrote it, may be the IRI of a cast that `rewrite_cast` must see."""
    return constant.endswith(_CAST_SUFFIXES) or ("\\" in constant and constant[0] == "<")


def rewrite_cast(expression: Expression, copier: OperandCopier) -> None:
    """Rewrite an expression if it casts to a decimal or to a derived integer type."""
    match expression:
        case FunctionCall(name, [argument]) if (cast := _unescape(name)) in _CASTS:
            if cast == _DECIMAL_CAST:
                copier.rewrite(expression, _DECIMAL_TEMPLATE, [argument])
            else:
                copier.rewrite(expression, f"{_INTEGER_CAST} ( {{0}} )", [argument])
                _restrict_range(expression, *RANGE_BY_DATATYPE[cast[1:-1]], copier)
                copier.rewrite(expression, f"STRDT( STR( {{0}} ) , {cast} )", [expression])


def _restrict_range(integer: Expression, low: float, high: float, copier: OperandCopier) -> None:
    """Make an expression fail outside a range. A bound that all of Oxigraph's integers meet is not tested."""
    tests = []
    if low > -_MAX_INTEGER:
        tests.append(f"{{0}} >= {low}")
    if high < _MAX_INTEGER:
        tests.append(f"{{0}} <= {high}")
    if tests:
        copier.rewrite(integer, f"IF( {' && '.join(tests)} , {{0}} , COALESCE( ) )", [integer])


def _unescape(iri: str) -> str:
    return _ASCII_ESCAPE_PATTERN.sub(lambda match: chr(int(match[1], 16)), iri)
