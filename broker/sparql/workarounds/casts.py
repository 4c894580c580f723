"""The workarounds for casts from doubles and floats to integers and decimals, and for casts to derived integer types.

Oxigraph multiplies the value by 1e18 as a double, so `xsd:integer(3.6e6)` is 3599999. But it writes a double with the
fewest digits that identify it, and without an exponent. So a number is cast by way of its text:

    xsd:integer(?x)      xsd:integer(COALESCE(xsd:decimal(STR(+?x)), ?x))

The `+` fails for anything but a number, and the inner cast fails for a text with more than 18 decimals. Oxigraph's own
cast handles both. An operand that cannot be copied but is certain to be a number, as in `xsd:integer(RAND() * 6)`, is
cut at its decimal point instead, which is faster than a register.

Oxigraph has no cast to a derived type such as `xsd:int`. That becomes a cast to `xsd:integer` and a test of the range.
"""

from __future__ import annotations

import re

from triplewire.broker.sparql.tree import BinaryOperationChain, Expression, FunctionCall
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xsd import INTEGER_DATATYPES, RANGE_BY_DATATYPE

from .copies import OperandCopier
from .products import is_product

_INTEGER_CAST = f"<{XSD}integer>"
_DECIMAL_CAST = f"<{XSD}decimal>"
_CASTS = frozenset({_DECIMAL_CAST, *(f"<{datatype}>" for datatype in INTEGER_DATATYPES)})
_CAST_SUFFIXES = tuple(cast[cast.index("#") :] for cast in _CASTS)
_MAX_INTEGER = 2**63 - 1
_EXACT_NUMBER_TEMPLATE = f"COALESCE( <{XSD}decimal> ( STR( + ( {{0}} ) ) ) , {{0}} )"
_TRUNCATION_TEMPLATE = f'{_INTEGER_CAST} ( STRBEFORE( CONCAT( STR( {{0}} ) , "." ) , "." ) )'
_NUMERIC_FUNCTIONS = frozenset({"RAND", "ABS", "CEIL", "FLOOR", "ROUND"})
_ASCII_ESCAPE_PATTERN = re.compile(r"\\(?:u00|U000000)([0-7][0-9A-Fa-f])")


def may_name_cast(constant: str) -> bool:
    """Check whether a constant, as the client wrote it, may be the IRI of a cast that `rewrite_cast` must see."""
    return constant.endswith(_CAST_SUFFIXES) or ("\\" in constant and constant[0] == "<")


def rewrite_cast(expression: Expression, copier: OperandCopier) -> None:
    """If an expression casts to an integer type or a decimal, make it exact, and check the range of a derived type."""
    match expression:
        case FunctionCall(name, [argument]) if (cast := _unescape(name)) in _CASTS:
            base = cast if cast == _DECIMAL_CAST else _INTEGER_CAST
            truncation = _TRUNCATION_TEMPLATE if base == _INTEGER_CAST and _is_number(argument) else ""
            copier.rewrite(expression, f"{base} ( {_EXACT_NUMBER_TEMPLATE} )", [argument], without_copies=truncation)
            if cast != base:
                _restrict_range(expression, *RANGE_BY_DATATYPE[cast[1:-1]], copier)


def _restrict_range(integer: Expression, low: float, high: float, copier: OperandCopier) -> None:
    """Make an expression fail outside a range. A bound that all of Oxigraph's integers meet is not tested."""
    tests = []
    if low > -_MAX_INTEGER:
        tests.append(f"{{0}} >= {low}")
    if high < _MAX_INTEGER:
        tests.append(f"{{0}} <= {high}")
    if tests:
        copier.rewrite(integer, f"IF( {' && '.join(tests)} , {{0}} , COALESCE( ) )", [integer])


def _is_number(expression: Expression) -> bool:
    """Check whether an expression is certain to give a number or an error."""
    if isinstance(expression, BinaryOperationChain) and expression.operators[0] in "+-":
        return any(map(_is_number, expression.operands))
    return is_product(expression) or (isinstance(expression, FunctionCall) and expression.name in _NUMERIC_FUNCTIONS)


def _unescape(iri: str) -> str:
    return _ASCII_ESCAPE_PATTERN.sub(lambda match: chr(int(match[1], 16)), iri)
