"""The operations that Python computes itself, because a query to Oxigraph costs a hundred times as much.

Oxigraph defines the value of every expression. So a function here either returns what Oxigraph would, with None for an
error, or raises `UncertainError`. It takes terms in the store's canonical form, and returns them in that form.
"""

from __future__ import annotations

import math
import operator
from collections.abc import Callable
from decimal import Decimal
from functools import lru_cache, partial
from typing import Any, NamedTuple, TypeAlias
from urllib.parse import quote

from pyoxigraph import BlankNode, Literal, NamedNode

from triplewire.broker.model import Term
from triplewire.broker.sparql.prologue import has_scheme
from triplewire.broker.sparql.sort_keys import encode_term
from triplewire.broker.sparql.tree import COMPARISONS
from triplewire.broker.sparql.workarounds.products import convert_to_double

from . import numbers
from .comparison_keys import Kind, find_kind
from .numbers import DECIMAL_SCALE, parse_number
from .texts import is_string
from .times import add_duration, parse_exact_timestamp

Truth: TypeAlias = bool | None

TRUE, FALSE = Literal(True), Literal(False)
BOOLEANS: dict[Truth, Term | None] = {True: TRUE, False: FALSE, None: None}
NEGATIONS: dict[Truth, Truth] = {True: False, False: True, None: None}
ARITHMETIC_OPERATORS = {"+": operator.add, "-": operator.sub, "*": operator.mul, "/": operator.truediv}
RESOURCE_TYPES = (NamedNode, BlankNode)

# The places of the parts in an xsd:dateTime with a year of four digits.
_TIMESTAMP_FIELDS = {"YEAR": (0, 4), "MONTH": (5, 7), "DAY": (8, 10), "HOURS": (11, 13), "MINUTES": (14, 16)}
_MAX_CACHED_VALUES, _MAX_CACHED_CHARS = 10_000, 400
# Exact numbers up to these sizes cannot overflow, or lose digits, in Oxigraph's arithmetic.
_MAX_SCALED_SUMMAND, _MAX_SCALED_FACTOR = 4 * 10**18 * DECIMAL_SCALE, 10**9 * DECIMAL_SCALE


class UncertainError(ValueError):
    """Only Oxigraph can compute an expression, or its value for these operands."""


def combine(decisive: bool, *truths: Truth) -> Truth:
    """Compute `||` if `decisive` is true, or else `&&`. An operand with the decisive value overrides errors."""
    if decisive in truths:
        return decisive
    return None if None in truths else not decisive


# --- comparisons and arithmetic ---------------------------------------------------------------------------------------


class _Value(NamedTuple):
    """The value of a term, in the form that comparisons and arithmetic need.

    Attributes:
        kind: The kind of literals among which `key` is comparable, or None if Python cannot tell.
        key: The value to compare: nanoseconds, an exact number times `DECIMAL_SCALE`, a double, or a sort key.
        is_ordered: Whether `<` is defined for the kind. Tagged strings only have a sort order.
        approximation: For numbers, the value as a double.
        is_decimal: Whether the datatype is xsd:decimal.
    """

    kind: Kind | None = None
    key: Any = None
    is_ordered: bool = False
    approximation: float | None = None
    is_decimal: bool = False


class _ValueCache(dict[Term, _Value]):
    def __missing__(self, term: Term) -> _Value:
        value = _parse_value(term)
        if len(self) > _MAX_CACHED_VALUES:
            self.clear()
        if len(str(term)) <= _MAX_CACHED_CHARS:
            self[term] = value
        return value


_VALUES = _ValueCache()


def _parse_value(term: Term) -> _Value:
    if (time_ns := parse_exact_timestamp(term)) is not None:
        return _Value(Kind.ZONED_TIMESTAMP, time_ns, is_ordered=True)
    if not isinstance(term, Literal) or (kind := find_kind(term)) in {Kind.OTHER, Kind.ZONED_TIMESTAMP}:
        return _Value()
    if kind == Kind.TEXT or (number := parse_number(term)) is None:
        return _Value(kind, encode_term(term), is_ordered=term.language is None)
    if number.exact_value is None:
        return _Value(kind, number.float_value, True, number.float_value)
    return _Value(kind, numbers.scale_decimal(term.value), True, number.float_value, term.datatype == numbers.DECIMAL)


def _compare(compare: Callable[[Any, Any], bool], is_equality: bool, left: Term, right: Term) -> bool:
    if is_equality and (isinstance(left, RESOURCE_TYPES) or isinstance(right, RESOURCE_TYPES)):
        return compare(left, right)
    first, second = _VALUES[left], _VALUES[right]
    if first.kind == second.kind:
        if (first.is_ordered and second.is_ordered) or (is_equality and first.kind):
            return compare(first.key, second.key)
    elif (
        first.approximation is not None
        and second.approximation is not None
        # One number is converted to the other's type, and rounding could decide between two close ones.
        and not math.isclose(first.approximation, second.approximation, rel_tol=numbers.ROUNDING_TOLERANCE)
    ):
        return compare(first.approximation, second.approximation)
    raise UncertainError


def _calculate(symbol: str, left: Term, right: Term) -> Term:
    second = _VALUES[right]
    result: Term | None = None
    if second.kind is None and symbol in "+-":  # it may be a duration, and the time need not be parsed for its key
        result = add_duration(left, right, 1 if symbol == "+" else -1)
    elif (first := _VALUES[left]).kind == second.kind == Kind.EXACT_NUMBER:
        result = _calculate_exactly(symbol, first, second)
    elif {first.kind, second.kind} <= {Kind.EXACT_NUMBER, Kind.DOUBLE}:
        result = _calculate_with_doubles(symbol, _to_double(left, first), _to_double(right, second))
    if result is None:
        raise UncertainError
    return result


@lru_cache(maxsize=256)  # an alarm rule computes the same `?limit - 2` for each reading
def _calculate_exactly(symbol: str, left: _Value, right: _Value) -> Literal | None:
    """Return the result for integers and decimals, or None unless it is small and needs no rounding."""
    if (result := calculate_scaled(symbol, left.key, right.key)) is None:
        return None
    if left.is_decimal or right.is_decimal or symbol == "/":
        return numbers.format_scaled_decimal(result)
    return Literal(result // DECIMAL_SCALE)


def calculate_scaled(symbol: str, left: int, right: int) -> int | None:
    """Compute with numbers times `DECIMAL_SCALE`. Return None unless the result is small and needs no rounding."""
    limit = _MAX_SCALED_SUMMAND if symbol in "+-" else _MAX_SCALED_FACTOR
    if max(abs(left), abs(right)) > limit or (symbol == "/" and not right):
        return None
    if symbol == "*":
        result, remainder = divmod(left * right, DECIMAL_SCALE)
    elif symbol == "/":
        result, remainder = divmod(left * DECIMAL_SCALE, right)
    else:
        result, remainder = ARITHMETIC_OPERATORS[symbol](left, right), 0
    return None if remainder or abs(result) > limit else result


def _to_double(term: Term, value: _Value) -> float:
    number = parse_number(term) if value.kind == Kind.EXACT_NUMBER else None
    return float(value.key) if number is None else convert_to_double(Decimal(number.exact_value or 0))


def _calculate_with_doubles(symbol: str, left: float, right: float) -> Term | None:
    if symbol == "/" and not right:
        return None
    result = ARITHMETIC_OPERATORS[symbol](left, right)
    return numbers.format_floating_point(result, repr(result), numbers.DOUBLE) if math.isfinite(result) else None


# --- functions --------------------------------------------------------------------------------------------------------


def _read_timestamp_field(start: int, end: int, term: Term) -> Literal:
    if not isinstance(term, Literal) or _VALUES[term].kind not in {Kind.LOCAL_TIMESTAMP, Kind.ZONED_TIMESTAMP}:
        raise UncertainError
    return Literal(int(term.value[start:end]))


def _convert_to_string(term: Term) -> Literal:
    if not isinstance(term, NamedNode | Literal):
        raise UncertainError
    return Literal(term.value)


def _convert_to_iri(term: Term) -> NamedNode:
    if isinstance(term, NamedNode):
        return term
    text = _get_string(term)
    if not has_scheme(f"<{text}>") or "/." in text or ":." in text:  # Oxigraph resolves it against the base IRI
        raise UncertainError
    try:
        return NamedNode(text)
    except ValueError:
        raise UncertainError from None


def _get_string(term: Any) -> str:
    if not is_string(term):
        raise UncertainError
    text: str = term.value
    return text


# The operands of these are terms. The caller gives no value to a call in which an operand has none.
TESTS: dict[str, Callable[[Term, Term], bool]] = {
    symbol: partial(_compare, compare, symbol in {"=", "!="}) for symbol, compare in COMPARISONS.items()
}
OPERATIONS: dict[str, Callable[..., Term | None]] = {
    **{symbol: partial(_calculate, symbol) for symbol in ARITHMETIC_OPERATORS},
    **{name: partial(_read_timestamp_field, *span) for name, span in _TIMESTAMP_FIELDS.items()},
    "STR": _convert_to_string,
    "DATATYPE": lambda term: term.datatype if isinstance(term, Literal) else None,
    "IRI": _convert_to_iri,
    "URI": _convert_to_iri,
    "CONCAT": lambda *terms: Literal("".join(map(_get_string, terms))),
    "ENCODE_FOR_URI": lambda term: Literal(quote(_get_string(term), safe="")),
}
