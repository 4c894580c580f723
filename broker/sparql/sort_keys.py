"""Sort keys: ASCII strings that compare like the rows of a query with ORDER BY, so that any client can sort the rows.

`sort_columns.py` appends a *sort column* to a query for each condition of its ORDER BY. The engine treats
these columns like any other, so sharing, coalescing and resuming need not know about order. Their names describe them,
and the encoder of notifications replaces them with one key for each row.

A key has one part for each condition. No part is a prefix of another, so keys compare part by part, and inverting the
bits of a part reverses its order.

The order of terms is that of Oxigraph's ORDER BY, MIN and MAX, which is total. `encode_term` is its only copy, and
rankings and aggregates use it too. `_Rank` lists the groups of terms. Within a group, numbers compare exactly, and a
time without a zone counts as UTC. An invalid literal is sorted by its text, and so is a time or a duration that is
out of Oxigraph's range.
"""

from __future__ import annotations

import math
import re
import string
from binascii import b2a_base64
from bisect import bisect_left
from collections.abc import Callable, Sequence
from datetime import date
from decimal import Decimal
from enum import IntEnum, auto
from functools import lru_cache, partial
from typing import NamedTuple

from pyoxigraph import BlankNode, Literal, NamedNode, Triple

from triplewire.broker.model import Row, Term
from triplewire.broker.values.namespaces import RDF, XSD, XSD_STRING
from triplewire.broker.values.xsd import EXACT_NUMBER_DATATYPES, get_base_datatype, is_well_formed

SORT_COLUMN_PREFIX = "_triplewire_sort"
SORT_KEY_FUNCTION = NamedNode("urn:x-triplewire:sort-key")

_SORT_COLUMN_NAME = re.compile(rf"{SORT_COLUMN_PREFIX}[0-9]+_(asc|desc)(?:_(.+))?")
_INVERTED_BYTES = bytes(range(255, -1, -1))
_TO_ASCENDING_BASE64 = bytes.maketrans(
    f"{string.ascii_uppercase}{string.ascii_lowercase}{string.digits}+/".encode(),
    f"-{string.digits}{string.ascii_uppercase}_{string.ascii_lowercase}".encode(),
)
_COMMON_DATATYPES = (f"{RDF}langString", XSD_STRING)  # in ascending order
_DIGITS_TO_NIBBLES = str.maketrans(string.digits, "123456789a")
_MAX_VALUE_CHARS = 400  # the longest double has about 330
# Oxigraph's integers have 64 bits. Its decimals, which also hold its seconds, have 128 bits and 18 fractional digits.
_INTEGER_LIMIT, _DECIMAL_LIMIT, _DECIMAL_PLACES = 2**63, 2**127, 18
_MAX_EXPONENT = 16_000  # what fits into a key
_FLOAT_BITS, _MIN_FLOAT_EXPONENT, _FLOAT_LIMIT = 24, -149, 2.0**128

_INSTANT = re.compile(
    r"(-?\d{4,})(?:-(\d\d)(?:-(\d\d)(?:T(\d\d):(\d\d):([\d.]+))?)?)?(?:Z|([+-])(\d\d):(\d\d))?", re.ASCII
)
_DURATION = re.compile(r"(-?)P(?:(\d+)Y)?(?:(\d+)M)?(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:([\d.]+)S)?)?", re.ASCII)
_DAYS_IN_400_YEARS = 146_097
_SECONDS_IN_DAY = 86_400


class _Rank(IntEnum):
    """The groups of terms, in ascending order."""

    UNBOUND = auto()
    BLANK_NODE = auto()
    IRI = auto()
    NUMBER = auto()  # including the booleans, as 0 and 1
    NOT_A_NUMBER = auto()
    DATE = auto()
    TIMESTAMP = auto()
    DAY = auto()
    MONTH = auto()
    MONTH_AND_DAY = auto()
    YEAR = auto()
    YEAR_AND_MONTH = auto()
    TIME_OF_DAY = auto()
    DURATION = auto()
    TEXT = auto()
    TRIPLE = auto()


class SortColumn(NamedTuple):
    """One condition of ORDER BY: the position of its value in a row, and its direction."""

    position: int
    is_descending: bool


def name_sort_column(number: int, *, is_descending: bool, selected_variable: str = "") -> str:
    """Return the variable of a sort column. With `selected_variable`, the value is in that column instead."""
    name = f"{SORT_COLUMN_PREFIX}{number}_{'desc' if is_descending else 'asc'}"
    return f"{name}_{selected_variable}" if selected_variable else name


@lru_cache(maxsize=4096)
def find_sort_columns(variables: tuple[str, ...]) -> tuple[SortColumn, ...]:
    """Return the conditions that the last of a result's variables describe, one for each such variable."""
    columns = []
    for name in reversed(variables):
        match = _SORT_COLUMN_NAME.fullmatch(name)
        if match is None or (match[2] or name) not in variables:
            break
        columns.append(SortColumn(variables.index(match[2] or name), match[1] == "desc"))
    return tuple(reversed(columns))


def encode_sort_key(row: Row, columns: Sequence[SortColumn]) -> str:
    """Return the key of a row. It needs no escapes in JSON."""
    return "".join([encode_key_component(row[position], is_descending) for position, is_descending in columns])


def encode_key_component(term: Term | None, is_descending: bool) -> str:
    """Return the part of a key that stands for the value of one condition."""
    data = encode_conditions((term,), (is_descending,))
    return b2a_base64(data, newline=False).translate(_TO_ASCENDING_BASE64, b"=").decode()


def encode_conditions(terms: Row, descending: Sequence[bool]) -> bytes:
    """Return bytes that sort like a row whose conditions have the values `terms`."""
    key = b""
    for term, is_descending in zip(terms, descending, strict=True):
        data = encode_term(term)
        key += data.translate(_INVERTED_BYTES) if is_descending else data
    return key


def compute_key_component(term: Term, is_descending: Term) -> Literal:
    """Implement `SORT_KEY_FUNCTION`, which is `encode_key_component` inside a query."""
    return Literal(encode_key_component(term, is_descending == Literal(True)))


def encode_term(term: Term | None) -> bytes:
    """Return bytes that sort like a term. Equal numbers, instants and durations have the same bytes."""
    if isinstance(term, Literal):
        return _encode_literal(term)
    if isinstance(term, NamedNode):
        return b"%c%b" % (_Rank.IRI, _encode_text(term.value))
    if isinstance(term, BlankNode):
        return b"%c%b" % (_Rank.BLANK_NODE, _encode_text(term.value))
    if term is None:
        return b"%c" % _Rank.UNBOUND
    parts = []
    while isinstance(term, Triple):  # Not recursive: updates can nest stored terms to any depth.
        parts.append(b"%c%b%b" % (_Rank.TRIPLE, encode_term(term.subject), encode_term(term.predicate)))
        term = term.object
    return b"".join(parts) + encode_term(term)


def _encode_literal(literal: Literal) -> bytes:
    text = literal.value
    datatype = literal.datatype.value
    base = get_base_datatype(literal)
    if base in _PARSERS_BY_DATATYPE:
        if len(text) <= _MAX_VALUE_CHARS:
            data = _encode_value(text, base)
        else:
            data = _encode_value.__wrapped__(text, base) if base in EXACT_NUMBER_DATATYPES else None
        if data:
            return data
    language = literal.language or ""
    if literal.direction is not None:
        language += f" {literal.direction}"
    return b"%c%b%b%b" % (_Rank.TEXT, _encode_text(text), _encode_datatype(datatype), _encode_text(language))


@lru_cache(maxsize=1024)  # many queries compare the values of the same update
def _encode_value(text: str, datatype: str) -> bytes | None:
    """Encode the value of a number, a boolean, a time or a duration. Return None if Oxigraph sees no value."""
    if not is_well_formed(text, datatype):
        return None
    if text == "NaN":
        return b"%c" % _Rank.NOT_A_NUMBER
    rank, parse = _PARSERS_BY_DATATYPE[datatype]
    try:
        return b"%c%b" % (rank, _encode_number(parse(text)))
    except OverflowError:
        return None


def _encode_datatype(datatype: str) -> bytes:
    """Encode an IRI as its position among the common datatypes, followed by its text unless it is one of them."""
    position = 2 * bisect_left(_COMMON_DATATYPES, datatype)
    if datatype in _COMMON_DATATYPES:
        return b"%c" % (position + 1)
    return b"%c%b" % (position, _encode_text(datatype))


def _encode_text(text: str) -> bytes:
    """Encode a text as UTF-8, which sorts by code point, and end it with a byte that it does not contain."""
    return text.encode().replace(b"\1", b"\1\2").replace(b"\0", b"\1\1") + b"\0"


def _encode_number(value: Decimal) -> bytes:
    """Encode a number as its sign, its exponent and its significant digits, of which two fit into a byte."""
    if not value:
        return b"\x80"
    if value.is_infinite():
        magnitude = b"\xff"
    else:
        nibbles = f"{value:f}".replace(".", "").strip("-0").translate(_DIGITS_TO_NIBBLES)
        end = "0" if len(nibbles) % 2 else "00"
        exponent = max(-_MAX_EXPONENT, min(value.adjusted(), _MAX_EXPONENT))
        magnitude = (0xC000 + exponent).to_bytes(2) + bytes.fromhex(nibbles + end)
    return magnitude.translate(_INVERTED_BYTES) if value.is_signed() else magnitude


# --- values -----------------------------------------------------------------------------------------------------------
# These functions take a well-formed text. They raise OverflowError if Oxigraph cannot hold its value.


def _parse_boolean(text: str) -> Decimal:
    return Decimal(text in {"true", "1"})


def _scale(text: str) -> int:
    """Return a decimal as the integer that Oxigraph stores for it."""
    digits, _, fraction = text.partition(".")
    fraction = fraction.rstrip("0")
    if len(fraction) > _DECIMAL_PLACES:
        raise OverflowError
    return _check_range(int(digits + fraction.ljust(_DECIMAL_PLACES, "0")))


def _check_range(scaled: int) -> int:
    if not -_DECIMAL_LIMIT <= scaled < _DECIMAL_LIMIT:
        raise OverflowError
    return scaled


def _unscale(scaled: int) -> Decimal:
    return Decimal(f"{scaled}e-{_DECIMAL_PLACES}")  # a division would be rounded


def _parse_double(text: str) -> Decimal:
    return Decimal(float(text))


def _parse_float(text: str) -> Decimal:
    """Round a number to single precision."""
    value = float(text)
    if abs(value) < _FLOAT_LIMIT:
        unit = 2.0 ** max(math.frexp(value)[1] - _FLOAT_BITS, _MIN_FLOAT_EXPONENT)
        units = value / unit
        if units % 1 == 0.5:  # the double is halfway between two floats, but the text need not be
            units += int(Decimal(text).compare(Decimal(value))) / 4
        value = round(units) * unit
    return Decimal(value if abs(value) < _FLOAT_LIMIT else value * math.inf)


def _count_days(year: int, month: int, day: int) -> int:
    """Return the number of days since the start of the year 1."""
    cycle, year_in_cycle = divmod(year - 1, 400)  # `date` has only the years 1 to 9999
    return date(year_in_cycle + 1, month, day).toordinal() - 1 + cycle * _DAYS_IN_400_YEARS


def _parse_instant(text: str) -> Decimal:
    """Return the start of a timestamp, day, month or year in seconds."""
    match = _INSTANT.fullmatch(text)
    assert match is not None, "the text is well-formed"
    year, month, day, hour, minute, second, zone_sign, zone_hour, zone_minute = match.groups("0")
    days = _count_days(int(year), int(month) or 1, int(day) or 1)
    zone_minutes = (int(zone_hour) * 60 + int(zone_minute)) * (-1 if zone_sign == "-" else 1)
    minutes = (days * 24 + int(hour)) * 60 + int(minute) - zone_minutes
    return _unscale(_check_range(minutes * 60 * 10**_DECIMAL_PLACES + _scale(second)))


def _parse_recurring_instant(start: str, text: str) -> Decimal:
    """Parse a value without a year, whose missing fields are in `start`."""
    return _parse_instant(start + text.lstrip("-").replace("24:00:00", "00:00:00"))


def _parse_duration(text: str) -> Decimal:
    """Return the seconds that a duration has if it starts with the year 1."""
    match = _DURATION.fullmatch(text)
    assert match is not None, "the text is well-formed"
    minus, years, months, days, hours, minutes, seconds = match.groups("0")
    sign = -1 if minus else 1
    month_count = sign * (int(years) * 12 + int(months))
    if not -_INTEGER_LIMIT <= month_count < _INTEGER_LIMIT:
        raise OverflowError
    year_count, month = divmod(month_count, 12)
    days_of_months = _count_days(year_count + 1, month + 1, 1)
    whole_minutes = (int(days) * 24 + int(hours)) * 60 + int(minutes)
    rest = _check_range(sign * (whole_minutes * 60 * 10**_DECIMAL_PLACES + _scale(seconds)))
    return _unscale(days_of_months * _SECONDS_IN_DAY * 10**_DECIMAL_PLACES + rest)


_PARSERS_BY_DATATYPE: dict[str, tuple[_Rank, Callable[[str], Decimal]]] = {
    f"{XSD}integer": (_Rank.NUMBER, Decimal),
    f"{XSD}boolean": (_Rank.NUMBER, _parse_boolean),
    f"{XSD}decimal": (_Rank.NUMBER, Decimal),
    f"{XSD}double": (_Rank.NUMBER, _parse_double),
    f"{XSD}float": (_Rank.NUMBER, _parse_float),
    f"{XSD}date": (_Rank.DATE, _parse_instant),
    f"{XSD}dateTime": (_Rank.TIMESTAMP, _parse_instant),
    f"{XSD}gDay": (_Rank.DAY, partial(_parse_recurring_instant, "1972-12-")),
    f"{XSD}gMonth": (_Rank.MONTH, partial(_parse_recurring_instant, "1972-")),
    f"{XSD}gMonthDay": (_Rank.MONTH_AND_DAY, partial(_parse_recurring_instant, "1972-")),
    f"{XSD}gYear": (_Rank.YEAR, _parse_instant),
    f"{XSD}gYearMonth": (_Rank.YEAR_AND_MONTH, _parse_instant),
    f"{XSD}time": (_Rank.TIME_OF_DAY, partial(_parse_recurring_instant, "1972-12-31T")),
    f"{XSD}duration": (_Rank.DURATION, _parse_duration),
    f"{XSD}dayTimeDuration": (_Rank.DURATION, _parse_duration),
    f"{XSD}yearMonthDuration": (_Rank.DURATION, _parse_duration),
}
