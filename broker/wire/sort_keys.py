"""Sort keys: ASCII strings that compare like the rows of a query with ORDER BY, so that any client can sort the rows.

`broker/sparql/sort_columns.py` appends a *sort column* to a query for each condition of its ORDER BY. The engine treats
these columns like any other, so sharing, coalescing and resuming need not know about order. Their names describe them,
and the encoder of notifications replaces them with one key for each row.

A key has one part for each condition. No part is a prefix of another, so keys compare part by part, and inverting the
bits of a part reverses its order.

Unbound values come first, then blank nodes, IRIs, literals and triple terms (SPARQL 1.1 Query, 15.1). The standard
leaves the order of incomparable literals open, and Oxigraph's is not transitive. Here they are grouped as in `_Rank`.
Numbers of all datatypes are ordered by their digits. Rankings, MIN and MAX use the same order (`spu/term_order.py`).
"""

from __future__ import annotations

import re
import string
from binascii import b2a_base64
from collections.abc import Callable, Sequence
from datetime import date
from decimal import Decimal
from enum import IntEnum, auto
from functools import lru_cache
from typing import NamedTuple

from pyoxigraph import BlankNode, Literal, NamedNode, Triple

from triplewire.broker.model import Row, Term
from triplewire.broker.values.namespaces import RDF, XSD, XSD_STRING

SORT_COLUMN_PREFIX = "_triplewire_sort"
SORT_KEY_FUNCTION = NamedNode("urn:x-triplewire:sort-key")

_SORT_COLUMN_NAME = re.compile(rf"{SORT_COLUMN_PREFIX}[0-9]+_(asc|desc)(?:_(.+))?")
_INVERTED_BYTES = bytes(range(255, -1, -1))
_TO_ASCENDING_BASE64 = bytes.maketrans(
    f"{string.ascii_uppercase}{string.ascii_lowercase}{string.digits}+/".encode(),
    f"-{string.digits}{string.ascii_uppercase}_{string.ascii_lowercase}".encode(),
)
_SHORT_DATATYPES = {f"{RDF}langString": "\1", XSD_STRING: "\2"}
_MAX_VALUE_CHARS = 400  # the longest double has about 330

_NUMBER = re.compile(r"[+-]?(?:(?:\d+(?:\.\d*)?|\.\d+)(?:[eE][+-]?\d{1,4})?|INF)", re.ASCII)
_INSTANT = re.compile(
    r"(-?\d{4,})(?:-(\d\d)(?:-(\d\d)(?:T(\d\d):(\d\d):(\d\d)(?:\.(\d+))?)?)?)?(?:Z|([+-])(\d\d):(\d\d))?", re.ASCII
)
_DURATION = re.compile(
    r"(-?)P(?:(\d+)Y)?(?:(\d+)M)?(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+)(?:\.(\d+))?S)?)?", re.ASCII
)
_DAYS_IN_400_YEARS = 146_097
_SECONDS_OF_DURATION_FIELDS = (31_556_952, 2_629_746, 86_400, 3600, 60, 1)  # with the mean year and month


class _Rank(IntEnum):
    """The groups of terms, in ascending order."""

    UNBOUND = auto()
    BLANK_NODE = auto()
    IRI = auto()
    NUMBER = auto()
    INSTANT = auto()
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
    return "".join([encode_key_part(row[position], is_descending) for position, is_descending in columns])


def encode_key_part(term: Term | None, is_descending: bool) -> str:
    """Return the part of a key that stands for the value of one condition."""
    data = encode_term(term)
    if is_descending:
        data = reverse_order(data)
    return b2a_base64(data, newline=False).translate(_TO_ASCENDING_BASE64, b"=").decode()


def compute_key_part(term: Term, is_descending: Term) -> Literal:
    """Implement `SORT_KEY_FUNCTION`, which is `encode_key_part` inside a query."""
    return Literal(encode_key_part(term, is_descending == Literal(True)))


def reverse_order(data: bytes) -> bytes:
    """Convert a result of `encode_term` to bytes that sort in the opposite order."""
    return data.translate(_INVERTED_BYTES)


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
    if datatype in _PARSERS_BY_DATATYPE and len(text) <= _MAX_VALUE_CHARS:
        rank, parse = _PARSERS_BY_DATATYPE[datatype]
        if (value := parse(text)) is not None:
            return b"%c%b" % (rank, _encode_number(value))
    suffix = _SHORT_DATATYPES.get(datatype, datatype) + (literal.language or "")
    return b"%c%b%b" % (_Rank.TEXT, _encode_text(text), _encode_text(suffix))


def _encode_text(text: str) -> bytes:
    """Encode a text as UTF-8, which sorts by code point, and end it with a byte that it does not contain."""
    return text.encode().replace(b"\1", b"\1\2").replace(b"\0", b"\1\1") + b"\0"


def _encode_number(value: Decimal) -> bytes:
    """Encode a number as its sign, its exponent and its significant digits."""
    if not value:
        return b"\x80"
    if value.is_infinite():
        magnitude = b"\xff"
    else:
        digits = "".join(map(str, value.as_tuple().digits)).rstrip("0")
        magnitude = (0xC000 + value.adjusted()).to_bytes(2) + digits.encode() + b"\0"
    return magnitude.translate(_INVERTED_BYTES) if value.is_signed() else magnitude


def _parse_number(text: str) -> Decimal | None:
    return Decimal(text) if _NUMBER.fullmatch(text) else None


def _parse_instant(text: str) -> Decimal | None:
    """Return the start of a timestamp, day, month or year in seconds. A value without a time zone counts as UTC."""
    match = _INSTANT.fullmatch(text)
    if match is None:
        return None
    year, month, day, hour, minute, second, fraction, zone_sign, zone_hour, zone_minute = match.groups("0")
    cycle, year_in_cycle = divmod(int(year), 400)  # `date` has only the years 1 to 9999
    try:
        days = date(400 + year_in_cycle, int(month) or 1, int(day) or 1).toordinal() + cycle * _DAYS_IN_400_YEARS
    except ValueError:
        return None
    zone_minutes = (int(zone_hour) * 60 + int(zone_minute)) * (-1 if zone_sign == "-" else 1)
    seconds = ((days * 24 + int(hour)) * 60 + int(minute) - zone_minutes) * 60 + int(second)
    return Decimal(f"{seconds * 10 ** len(fraction) + int(fraction)}e-{len(fraction)}")  # a sum would be rounded


def _parse_time_of_day(text: str) -> Decimal | None:
    return _parse_instant(f"1972-12-31T{text}")  # the reference day of XPath's op:time-less-than


def _parse_duration(text: str) -> Decimal | None:
    match = _DURATION.fullmatch(text)
    if match is None:
        return None
    sign, *fields, fraction = match.groups("0")
    seconds = sum(int(field) * factor for field, factor in zip(fields, _SECONDS_OF_DURATION_FIELDS, strict=True))
    return Decimal(f"{sign}{seconds}.{fraction}")


_PARSERS_BY_DATATYPE: dict[str, tuple[_Rank, Callable[[str], Decimal | None]]] = {
    XSD + name: (rank, parse)
    for rank, parse, names in (
        (_Rank.NUMBER, _parse_number, "decimal double float integer long int short byte"),
        (_Rank.NUMBER, _parse_number, "positiveInteger negativeInteger nonPositiveInteger nonNegativeInteger"),
        (_Rank.NUMBER, _parse_number, "unsignedLong unsignedInt unsignedShort unsignedByte"),
        (_Rank.INSTANT, _parse_instant, "dateTime dateTimeStamp date gYearMonth gYear"),
        (_Rank.TIME_OF_DAY, _parse_time_of_day, "time"),
        (_Rank.DURATION, _parse_duration, "duration dayTimeDuration yearMonthDuration"),
    )
    for name in names.split()
}
