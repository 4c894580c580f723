"""The cases in which the order of `broker/wire/sort_keys.py` is also that of Oxigraph's ORDER BY, MIN and MAX.

Literals have a well-defined order only within one *family*: numbers; strings with or without a language; booleans; and
dates or timestamps, either all with a time zone or all without. Oxigraph compares literals of different families by
their text, which is not transitive, so callers leave such a mix to the store. NaN follows all other numbers.

Sort keys order numbers by their digits. SPARQL first rounds one number to the datatype of the other (SPARQL 1.1 Query,
17.3), so `21.333333333333333333` ties with `21.333333333333332e0`, and the float `0.1` is greater than `0.1e0`. The
*kinds* of numbers tell whether that can happen: a double keeps any 15 digits apart, and a float any 6. If it can, the
two orders still differ only between numbers that are *close*, for which callers use `compare_close_numbers`.
"""

from __future__ import annotations

import math
import re
from datetime import datetime
from decimal import Decimal
from enum import IntEnum
from fractions import Fraction
from functools import lru_cache
from typing import NamedTuple

from pyoxigraph import Literal, NamedNode, Triple

from triplewire.broker.model import Term
from triplewire.broker.sparql.workarounds.products import convert_to_double
from triplewire.broker.values.namespaces import RDF, XSD
from triplewire.broker.wire.sort_keys import encode_term

from .numbers import DOUBLE, FLOAT, ROUNDING_TOLERANCE, parse_number


class Kind(IntEnum):
    """The kind of a term. Each is one bit, so that an integer can stand for a set of kinds, also in a query."""

    NO_LITERAL = 0
    SHORT_NUMBER = 1 << 0  # an integer or a decimal that a float can represent in few digits
    MEDIUM_NUMBER = 1 << 1  # one that a double can
    EXACT_NUMBER = 1 << 2  # any other; in a comparison key, every integer and decimal
    DOUBLE = 1 << 3
    FLOAT = 1 << 4
    TEXT = 1 << 5
    BOOLEAN = 1 << 6
    LOCAL_DATE = 1 << 7
    ZONED_DATE = 1 << 8
    LOCAL_TIMESTAMP = 1 << 9
    ZONED_TIMESTAMP = 1 << 10
    OTHER = 1 << 11


ALL_NUMBERS = Kind.SHORT_NUMBER | Kind.MEDIUM_NUMBER | Kind.EXACT_NUMBER | Kind.DOUBLE | Kind.FLOAT
_MAX_SHORT_CHARS, _MAX_MEDIUM_CHARS = 7, 15  # seven characters are an integer below 2^24, or at most six digits
_MAX_TYPED_LITERAL_CHARS = 400  # the longest double has about 330
_FLOAT_BITS, _MIN_FLOAT_EXPONENT = 24, -149
_SUBNORMAL_TOLERANCE = 1e-44  # the smallest floats have too few digits for `ROUNDING_TOLERANCE`
_TEXT_DATATYPES = (f"{XSD}string", f"{RDF}langString")
_FLOATING_KINDS = {DOUBLE.value: Kind.DOUBLE, FLOAT.value: Kind.FLOAT}
_DATE, _ZONE = r"\d{4}-\d\d-\d\d", r"(Z|[+-](?:(?:0\d|1[0-3]):[0-5]\d|14:00))?"


class _Calendar(NamedTuple):
    pattern: re.Pattern[str]  # the groups are the value in whole seconds, and the zone
    local_kind: Kind
    zoned_kind: Kind


_CALENDARS = {
    f"{XSD}dateTime": _Calendar(
        re.compile(rf"({_DATE}T\d\d:\d\d:\d\d)(?:\.\d{{1,18}})?{_ZONE}", re.ASCII),
        Kind.LOCAL_TIMESTAMP,
        Kind.ZONED_TIMESTAMP,
    ),
    f"{XSD}date": _Calendar(re.compile(rf"({_DATE}){_ZONE}", re.ASCII), Kind.LOCAL_DATE, Kind.ZONED_DATE),
}


class StoreEvaluationRequired(Exception):
    """A result cannot be computed exactly or cheaply in Python, so the caller must query the store."""


class OrderKey(NamedTuple):
    """The kind of a term, and bytes that sort like the term among the terms of that kind's family."""

    kind: Kind
    sort_value: bytes


# --- kinds ------------------------------------------------------------------------------------------------------------


def to_order_key(term: Term | None) -> OrderKey:
    """Return the sort key of a term in the store's canonical form.

    Raises:
        StoreEvaluationRequired: Only the store can order the term.
    """
    if isinstance(term, Literal):
        if term.datatype.value in _TEXT_DATATYPES:
            return OrderKey(Kind.TEXT, encode_term(term))
        if len(term.value) > _MAX_TYPED_LITERAL_CHARS:
            raise StoreEvaluationRequired
        return _to_typed_order_key(term)
    if isinstance(term, Triple):
        raise StoreEvaluationRequired
    return OrderKey(Kind.NO_LITERAL, encode_term(term))


@lru_cache(maxsize=1024)  # many queries compare the values of the same update
def _to_typed_order_key(literal: Literal) -> OrderKey:
    try:
        return OrderKey(_find_kind(literal), encode_term(literal))
    except ValueError as error:  # a day or a number outside Python's or Oxigraph's range
        raise StoreEvaluationRequired from error


def _find_kind(literal: Literal) -> Kind:
    text, datatype = literal.value, literal.datatype.value
    if datatype == f"{XSD}boolean" and text in {"false", "true"}:
        return Kind.BOOLEAN
    if (calendar := _CALENDARS.get(datatype)) and (match := calendar.pattern.fullmatch(text)):
        datetime.fromisoformat(match[1])
        return calendar.zoned_kind if match[2] else calendar.local_kind
    if datatype in _FLOATING_KINDS and (text == "NaN" or parse_number(literal) is not None):
        return _FLOATING_KINDS[datatype]
    if parse_number(literal) is None:
        raise StoreEvaluationRequired
    if len(text) <= _MAX_SHORT_CHARS:
        return Kind.SHORT_NUMBER
    return Kind.MEDIUM_NUMBER if len(text) <= _MAX_MEDIUM_CHARS else Kind.EXACT_NUMBER


def to_comparison_key(term: Term) -> OrderKey:
    """Return a key with which `<` and `=` can be computed between terms of one kind, unless that is `Kind.OTHER`."""
    try:
        kind, sort_value = to_order_key(term)
    except StoreEvaluationRequired:
        return OrderKey(Kind.OTHER, b"")
    if kind & ALL_NUMBERS and parse_number(term) is None:  # NaN is not even equal to itself
        return OrderKey(Kind.OTHER, b"")
    return OrderKey(Kind.EXACT_NUMBER if kind & (Kind.SHORT_NUMBER | Kind.MEDIUM_NUMBER) else kind, sort_value)


def kind_expression(name: str) -> str:
    """Return a SPARQL expression that computes `OrderKey.kind` for the value of the variable `name`."""
    value, datatype, length = f"?{name}", f"DATATYPE(?{name})", f"STRLEN(STR(?{name}))"
    number = _format_cases(
        [
            *((f"{datatype} = <{iri}>", kind) for iri, kind in _FLOATING_KINDS.items()),
            (f"{length} <= {_MAX_SHORT_CHARS}", Kind.SHORT_NUMBER),
            (f"{length} <= {_MAX_MEDIUM_CHARS}", Kind.MEDIUM_NUMBER),
        ],
        Kind.EXACT_NUMBER,
    )
    cases: list[tuple[str, Kind | str]] = [(f"isNumeric({value})", number)]
    for iri, calendar in _CALENDARS.items():
        by_zone = _format_cases([(f'TZ({value}) = ""', calendar.local_kind)], calendar.zoned_kind)
        cases.append((f"{datatype} = <{iri}>", f"COALESCE({by_zone}, {Kind.OTHER})"))
    cases += [(f"{datatype} = <{iri}>", Kind.TEXT) for iri in _TEXT_DATATYPES]
    cases.append((f"{datatype} = <{XSD}boolean>", Kind.BOOLEAN))
    return f"COALESCE({_format_cases(cases, Kind.OTHER)}, {Kind.NO_LITERAL})"


def _format_cases(cases: list[tuple[str, Kind | str]], default: Kind) -> str:
    branches = "".join(f"IF({condition}, {result}, " for condition, result in cases)
    return f"{branches}{default}{')' * len(cases)}"


def are_one_family(kinds: int) -> bool:
    """Check whether the terms of some kinds can all be ordered with each other."""
    return not kinds & ~ALL_NUMBERS or (kinds.bit_count() == 1 and kinds != Kind.OTHER)


# --- rounding ---------------------------------------------------------------------------------------------------------


def can_rounding_matter(kinds: int) -> bool:
    """Check whether SPARQL can order two close numbers of these kinds otherwise than their sort keys do."""
    if kinds & Kind.FLOAT:
        return bool(kinds & (Kind.MEDIUM_NUMBER | Kind.EXACT_NUMBER | Kind.DOUBLE))
    return bool(kinds & Kind.DOUBLE and kinds & Kind.EXACT_NUMBER)


def are_close(first: Term | None, second: Term | None) -> bool:
    """Check whether two terms that have sort keys are numbers between which rounding may decide."""
    left, right = parse_number(first), parse_number(second)
    if left is None or right is None or math.isinf(left.float_value):
        return False
    return math.isclose(left.float_value, right.float_value, rel_tol=ROUNDING_TOLERANCE, abs_tol=_SUBNORMAL_TOLERANCE)


def close_kind_expression(name: str, term: Term | None) -> str:
    """Return an expression for the kind of a variable's value if that is close to `term`, and for 0 if not."""
    number = parse_number(term)
    if number is None or math.isinf(number.float_value):
        return "0"
    tolerance = max(abs(number.float_value) * ROUNDING_TOLERANCE, _SUBNORMAL_TOLERANCE)
    distance = f"ABS(?{name} - ({number.float_value:.17e}))"
    return f"COALESCE(IF({distance} <= {tolerance:.17e}, {kind_expression(name)}, 0), 0)"


def compare_close_numbers(first: Literal, second: Literal) -> int:
    """Return -1, 0 or 1 for two terms for which `are_close` holds, after rounding them to a common datatype."""
    datatypes = {first.datatype, second.datatype}
    left, right = (_round_to_common_datatype(literal, datatypes) for literal in (first, second))
    return (left > right) - (left < right)


def _round_to_common_datatype(literal: Literal, datatypes: set[NamedNode]) -> Fraction:
    number = parse_number(literal)
    assert number is not None, "the literal is close to another number"
    if literal.datatype == FLOAT:
        return _round_to_float(Fraction(literal.value))
    if number.exact_value is None:
        return Fraction(number.float_value)
    if DOUBLE in datatypes:
        return Fraction(convert_to_double(Decimal(number.exact_value)))
    if FLOAT in datatypes:  # Oxigraph converts a decimal to a double first, but not an integer
        return _round_to_float(Fraction(convert_to_double(number.exact_value)))
    return Fraction(number.exact_value)


def _round_to_float(value: Fraction) -> Fraction:
    """Round to single precision in one step. Rounding to a double first could give the neighboring float."""
    unit = Fraction(2) ** max(math.frexp(value)[1] - _FLOAT_BITS, _MIN_FLOAT_EXPONENT)
    return round(value / unit) * unit
