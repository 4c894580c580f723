"""The parts of a point as the file stores them, and their conversion from and to RDF terms.

A time is a number of microseconds since 1970. A key is its terms in N-Triples, separated by tabs, and so already a part
of a row of TSV results.
"""

from __future__ import annotations

import math
import re
from datetime import UTC, datetime, timedelta, tzinfo
from decimal import Decimal
from typing import NamedTuple, TypeAlias

import pyoxigraph
from pyoxigraph import BlankNode, Literal, NamedNode, RdfFormat

from triplewire.broker.model import Term
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.times import parse_xsd_datetime
from triplewire.broker.values.xsd import RANGE_BY_DATATYPE

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_EPOCH_WITHOUT_ZONE = EPOCH.replace(tzinfo=None)
MICROSECOND = timedelta(microseconds=1)
DAY_US = 86_400 * 10**6
# A year short of Python's range at each end, so that the days of every time zone can be computed.
MIN_TIME_US = (datetime(2, 1, 1, tzinfo=UTC) - EPOCH) // MICROSECOND
MAX_TIME_US = (datetime(9999, 1, 1, tzinfo=UTC) - EPOCH) // MICROSECOND
_TIME_PATTERN = re.compile(r"(\d{4}-\d\d-\d\d)(?:T(\d\d:\d\d(?::\d\d(?:\.\d+)?)?))?(Z|[+-]\d\d:\d\d)?", re.ASCII)
_TIME_DATATYPES = frozenset(NamedNode(f"{XSD}{name}") for name in ("dateTime", "dateTimeStamp", "date"))

# The values of the column `type`. They are part of the file format.
NO_VALUE_TYPE, _TEXT_TYPE = 0, 1
_NUMBER_DATATYPES = {2: f"{XSD}integer", 3: f"{XSD}decimal", 4: f"{XSD}double", 5: f"{XSD}float"}
_NUMBER_TYPES = {NamedNode(datatype): code for code, datatype in _NUMBER_DATATYPES.items()}
_NUMBER_TYPES |= {NamedNode(datatype): _TEXT_TYPE for datatype in RANGE_BY_DATATYPE}  # the text has the datatype
_INTEGER_TYPE = 2
_DOUBLE_TYPE = 4
_PLAIN_NUMBER_TYPES = {f"<{_NUMBER_DATATYPES[code]}>": code for code in (2, 3, 4)}  # a float would be rounded
_PLAIN_NUMBER_PATTERN = re.compile(r"-?[0-9]{1,15}(?:\.[0-9]{1,18})?")
_NUMBER_PATTERN = re.compile(r"[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:[eE][+-]?\d+)?", re.ASCII)
# Signs, the point and digits sort before the colon. So one comparison rules out booleans, IRIs and words.
QUOTED_NUMBERS_END = '":'
_SHORT_FORMS: dict[Term, str] = {Literal(True): "true", Literal(False): "false"}

# The columns `type`, `number` and `text`.
Value: TypeAlias = tuple[int, float | None, str | None]
NO_VALUE: Value = (NO_VALUE_TYPE, None, None)
# A key, the time if the row has one, and a value.
KeyedPoint: TypeAlias = tuple[str, int | None, Value]


class Position(NamedTuple):
    """The identity of a journal record.

    A journal that has lost its last records uses their sequence numbers again, so the time is compared too. A time of 0
    is unknown.
    """

    sequence: int
    time_ms: int


class Period(NamedTuple):
    """The times from `start_us` up to but excluding `end_us`. None leaves that end open."""

    start_us: int | None
    end_us: int | None

    @classmethod
    def between_records(cls, first_ms: int, last_ms: int) -> Period:
        """Return the period that includes two record times. If the first is unknown, the period has no start."""
        return cls(first_ms * 1000 or None, (last_ms + 1) * 1000)


def encode_value(term: Term | None) -> Value:
    """Convert a term to the columns of a value. The text is None for a number that `format_value` can reproduce."""
    if term is None:
        return NO_VALUE
    if (
        isinstance(term, Literal)
        and (code := _NUMBER_TYPES.get(term.datatype))
        and _NUMBER_PATTERN.fullmatch(term.value)
    ):
        text = term.value
        number = float(text) + 0.0  # SQLite would drop the sign of -0.0
        if math.isfinite(number):
            is_short = code != _TEXT_TYPE and _format_number(number) == text
            return (code, number, None) if is_short else (_TEXT_TYPE, number, str(term))
    return _TEXT_TYPE, None, _SHORT_FORMS.get(term) or str(term)


def encode_number(text: str, datatype: str) -> Value | None:
    """Convert the text of a plain number to a value. This is a fast path for `encode_value` that parses no term.

    `datatype` is an IRI in angle brackets. Return None if the store might normalize an integer or a decimal, or the
    datatype is not a plain one. The caller must then take the general path.
    """
    code = _PLAIN_NUMBER_TYPES.get(datatype)
    if code == _DOUBLE_TYPE and _NUMBER_PATTERN.fullmatch(text):
        return encode_double(float(text))
    if code is None or not _PLAIN_NUMBER_PATTERN.fullmatch(text) or (code == _INTEGER_TYPE and "." in text):
        return None
    number = float(text)
    text = text.removesuffix(".0")
    return (code, number, None) if _format_number(number) == text != "-0" else None


def encode_double(number: float) -> Value | None:
    """Encode a double in the store's form, with the fewest digits and no exponent. Return None unless it is finite."""
    if 1e-4 <= abs(number) < 1e16:  # In this range, Python writes no exponent either.
        return _DOUBLE_TYPE, number, None
    if not math.isfinite(number):
        return None
    text = f"{Decimal(_format_number(number)):f}"
    return encode_value(Literal(text, datatype=NamedNode(_NUMBER_DATATYPES[_DOUBLE_TYPE])))


def format_value(code: int, number: float | None, text: str | None) -> str:
    """Return the term of a value as a cell of TSV results, which is empty if there is no value."""
    if text is not None or number is None:
        return text or ""
    return f'"{_format_number(number)}"^^<{_NUMBER_DATATYPES[code]}>'


def is_same_number(value: Value, other: Value) -> bool:
    """Return whether two values are numbers that differ at most in their datatypes, such as decimal and double."""
    if value[1] is None or value[1] != other[1]:
        return False
    # Two long integers or decimals can round to the same float, so their digits are compared too.
    return format_value(*value).partition("^^")[0] == format_value(*other).partition("^^")[0]


def format_double(number: float) -> str:
    """Return an aggregate as a cell of TSV results."""
    return f'"{_format_number(number).replace("inf", "INF")}"^^<{XSD}double>'


def _format_number(number: float) -> str:
    return repr(number).removesuffix(".0")


def parse_term(text: str) -> NamedNode | BlankNode | Literal:
    """Parse one term in N-Triples. Raise `SyntaxError` if it is invalid."""
    (quad,) = pyoxigraph.parse(f"<urn:s> <urn:p> {text} .", format=RdfFormat.N_TRIPLES, lenient=True)
    term = quad.object
    assert isinstance(term, NamedNode | BlankNode | Literal), "rows with triple terms are not recorded"
    return term


def parse_key(key: str) -> list[NamedNode | BlankNode | Literal]:
    """Return the terms of a stored key."""
    return list(map(parse_term, key.split("\t")))


def read_time(term: Term | None) -> int | None:
    """Return the time that a literal stands for, or None if it is no time. A time without a zone is in UTC."""
    return parse_time(term.value) if isinstance(term, Literal) and term.datatype in _TIME_DATATYPES else None


def parse_time(text: str, zone: tzinfo = UTC) -> int | None:
    """Parse a date with an optional time and offset, or return None. Without an offset, the time is in `zone`."""
    match = _TIME_PATTERN.fullmatch(text)
    if match is None:
        return None
    try:
        moment = parse_xsd_datetime(text if match[2] else f"{match[1]}T00:00{match[3] or ''}", zone)
    except ValueError:
        return None
    return to_microseconds(moment)


def to_microseconds(moment: datetime) -> int:
    """Convert an aware datetime to a time."""
    return (moment - EPOCH) // MICROSECOND


def to_datetime(time_us: int) -> datetime:
    """Convert a time to a datetime in UTC."""
    return EPOCH + MICROSECOND * time_us


def format_time(time_us: int) -> str:
    """Write a time in UTC, with no, three or six fractional digits."""
    text = (_EPOCH_WITHOUT_ZONE + MICROSECOND * time_us).isoformat()  # a zone would double the cost
    return f"{text.removesuffix('000')}Z"
