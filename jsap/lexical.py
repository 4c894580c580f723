"""Writes Python values as XSD literals, and validates lexical forms (XML Schema 1.1 part 2, 3.3 and 3.4).

Oxigraph computes with decimals of 128 bits that have 18 decimal places.  It stores any other xsd:decimal as an opaque
literal: comparisons with it fail, and it makes the SUM and AVG of its whole group unbound.  Such decimals are therefore
never written; see `lexical`.
"""

from __future__ import annotations

import math
import re
from calendar import monthrange
from collections.abc import Callable
from datetime import date, datetime, time, timedelta
from decimal import ROUND_HALF_EVEN, Context, Decimal
from typing import Any, Final

XSD = "http://www.w3.org/2001/XMLSchema#"
RDF = "http://www.w3.org/1999/02/22-rdf-syntax-ns#"

# XSD 1.1, 3: the datatypes that literals may have
_INTEGERS = """
    integer long int short byte nonNegativeInteger positiveInteger nonPositiveInteger negativeInteger unsignedLong
    unsignedInt unsignedShort unsignedByte
"""
_OTHERS = """
    string boolean decimal float double duration dateTime time date gYearMonth gYear gMonthDay gDay gMonth hexBinary
    base64Binary anyURI QName NOTATION normalizedString token language NMTOKEN Name NCName yearMonthDuration
    dayTimeDuration dateTimeStamp
"""
XSD_NAMES = frozenset(_INTEGERS.split() + _OTHERS.split())
INTEGERS = frozenset(XSD + name for name in _INTEGERS.split())
_FLOATS = frozenset({XSD + "double", XSD + "float"})
_NUMBERS = INTEGERS | _FLOATS | {XSD + "decimal"}
_DECIMAL_PLACES: Final = 18
_DECIMAL_STEP: Final = Decimal(f"1e-{_DECIMAL_PLACES}")
_MAX_DECIMAL: Final = Decimal(f"{2**127 - 1}e-{_DECIMAL_PLACES}")
_ROUNDING: Final = Context(prec=40, rounding=ROUND_HALF_EVEN)  # independent of the application's context
_ZONE = r"(?:Z|[+-](?:0\d|1[0-3]):[0-5]\d|[+-]14:00)"
_YEAR = r"-?(?:[1-9]\d{3,}|0\d{3})"
_MONTH, _DAY = "(?:0[1-9]|1[0-2])", r"(?:0[1-9]|[12]\d|3[01])"
_TIME = r"(?:(?:[01]\d|2[0-3]):[0-5]\d:[0-5]\d(?:\.\d+)?|24:00:00(?:\.0+)?)"
_DATE = f"{_YEAR}-{_MONTH}-{_DAY}"
_NUMBER = r"[+-]?(?:\d+(?:\.\d*)?|\.\d+)"
_DAYS, _MONTHS = r"\d+D", r"(?:\d+Y(?:\d+M)?|\d+M)"
_HOURS = r"T(?:\d+H(?:\d+M)?(?:\d+(?:\.\d+)?S)?|\d+M(?:\d+(?:\.\d+)?S)?|\d+(?:\.\d+)?S)"

_FORMS: Final = {
    XSD + name: re.compile(pattern, re.ASCII)
    for name, pattern in {
        "boolean": "true|false|1|0",
        "decimal": _NUMBER,
        "double": rf"{_NUMBER}(?:[eE][+-]?\d+)?|[+-]?INF|NaN",
        "float": rf"{_NUMBER}(?:[eE][+-]?\d+)?|[+-]?INF|NaN",
        "dateTime": f"{_DATE}T{_TIME}{_ZONE}?",
        "dateTimeStamp": f"{_DATE}T{_TIME}{_ZONE}",
        "date": f"{_DATE}{_ZONE}?",
        "time": f"{_TIME}{_ZONE}?",
        "gYear": f"{_YEAR}{_ZONE}?",
        "gYearMonth": f"{_YEAR}-{_MONTH}{_ZONE}?",
        "gMonth": f"--{_MONTH}{_ZONE}?",
        "gMonthDay": f"--{_MONTH}-{_DAY}{_ZONE}?",
        "gDay": f"---{_DAY}{_ZONE}?",
        "duration": f"-?P(?:{_MONTHS}(?:{_DAYS})?(?:{_HOURS})?|{_DAYS}(?:{_HOURS})?|{_HOURS})",
        "dayTimeDuration": f"-?P(?:{_DAYS}(?:{_HOURS})?|{_HOURS})",
        "yearMonthDuration": f"-?P{_MONTHS}",
        "hexBinary": "(?:[0-9a-fA-F]{2})*",
    }.items()
}
_FORMS.update(dict.fromkeys(INTEGERS, re.compile(r"[+-]?\d+", re.ASCII)))
_DAY_OF_MONTH: Final = re.compile(r"-?(\d+)-(\d\d)-(\d\d)")
_SIZES: Final = {"long": 64, "int": 32, "short": 16, "byte": 8}
_RANGES: Final[dict[str, tuple[int | None, int | None]]] = {
    **{XSD + name: (-(2 ** (bits - 1)), 2 ** (bits - 1) - 1) for name, bits in _SIZES.items()},
    **{f"{XSD}unsigned{name.title()}": (0, 2**bits - 1) for name, bits in _SIZES.items()},
    XSD + "nonNegativeInteger": (0, None),
    XSD + "positiveInteger": (1, None),
    XSD + "nonPositiveInteger": (None, 0),
    XSD + "negativeInteger": (None, -1),
}


def lexical(value: object, datatype: str | None) -> tuple[str, str]:
    """Return the lexical form and the datatype of a Python value.

    The datatype is `datatype`, or the natural one for the value's type if that is None.  A decimal that Oxigraph cannot
    compute with becomes the nearest xsd:double.  If `datatype` is xsd:decimal, the decimal is rounded to 18 places
    instead, and becomes a double only if it is too large.

    Raises:
        ValueError: the value has no natural datatype, or `datatype` cannot represent the value.
    """
    if datatype is None and isinstance(value, Decimal) and value.is_finite():
        # Not rounded: small numbers would lose their digits, and Oxigraph fails on products that need over 18 places.
        return _number(value, XSD + ("decimal" if is_computable(value) else "double"))
    # bool is an int and datetime is a date: the order matters
    for kind, name, write in _NATURAL:
        if isinstance(value, kind):
            if datatype in _NUMBERS:
                return _number(value, datatype)
            if datatype == XSD + "date" and isinstance(value, datetime):
                return value.date().isoformat(), datatype
            return write(value), datatype or XSD + name
    raise ValueError(f"a {type(value).__name__} is no value for a variable")


def is_computable(value: Decimal) -> bool:
    """Return whether Oxigraph can compute with a finite decimal as an xsd:decimal."""
    return value.copy_abs() <= _MAX_DECIMAL and _ROUNDING.quantize(value, _DECIMAL_STEP) == value


def _number(value: Any, datatype: str) -> tuple[str, str]:
    """Write a number for a numeric datatype; return the lexical form and the datatype that was used."""
    if isinstance(value, bool) or not isinstance(value, int | float | Decimal):
        raise ValueError(f"{value!r} is not a number, as {datatype} is")  # noqa: TRY004 - the kind is data here
    if datatype in _FLOATS:
        nearest = float(value)
        if math.isinf(nearest) and isinstance(value, Decimal) and value.is_finite():
            raise ValueError(f"{value:.3e} is too large for {datatype}")
        return _float(nearest), datatype
    if not math.isfinite(value) or (datatype in INTEGERS and value != int(value)):
        raise ValueError(f"{value!r} can't be written as {datatype}")
    if datatype in INTEGERS:
        return str(int(value)), datatype
    number = Decimal(repr(float(value))) if isinstance(value, float) else Decimal(value)
    if number.copy_abs() > _MAX_DECIMAL:
        return _number(number, XSD + "double")
    if int(number.as_tuple().exponent) < -_DECIMAL_PLACES:
        number = _ROUNDING.quantize(number, _DECIMAL_STEP)
    return _decimal(number), datatype


def _float(value: float) -> str:
    if math.isnan(value):
        return "NaN"
    if math.isinf(value):
        return "INF" if value > 0 else "-INF"
    return repr(float(value))


def _decimal(value: Decimal) -> str:
    if not value.is_finite():
        raise ValueError(f"{value} can't be written as {XSD}decimal")
    return format(value, "f")  # XSD's decimals have no exponent


def _instant(value: datetime | time) -> str:
    return value.isoformat().replace("+00:00", "Z")


def _duration(value: timedelta) -> str:
    microseconds = (value.days * 86400 + value.seconds) * 10**6 + value.microseconds
    return day_time_duration(microseconds * 1000 + getattr(value, "nanoseconds", 0))  # pandas has them


def day_time_duration(nanoseconds: int) -> str:
    """Write a number of nanoseconds as an xsd:dayTimeDuration."""
    seconds, fraction = divmod(abs(nanoseconds), 10**9)
    days, seconds = divmod(seconds, 86400)
    decimals = f".{fraction:09}".rstrip("0") if fraction else ""
    return f"{'-' if nanoseconds < 0 else ''}P{days}DT{seconds}{decimals}S"


_NATURAL: tuple[tuple[type, str, Callable[[Any], str]], ...] = (
    (bool, "boolean", lambda value: str(value).lower()),
    (int, "integer", lambda value: str(int(value))),
    (float, "double", _float),
    (Decimal, "decimal", _decimal),
    (datetime, "dateTime", _instant),
    (date, "date", date.isoformat),
    (time, "time", _instant),
    (timedelta, "dayTimeDuration", _duration),
)


def form(text: str, datatype: str | None) -> str:
    """The text without the space around it that the datatype ignores; a text of any other datatype as it is.

    Raises:
        ValueError: it is no value of that datatype.
    """
    pattern = _FORMS.get(datatype or "")
    if pattern is None or datatype is None:
        return text
    found = text.strip(" \t\r\n")
    if (
        pattern.fullmatch(found) is None
        or not _is_in_range(found, datatype)
        or not _is_a_day(found, datatype)
    ):
        zone = " (it needs a time zone)" if datatype == XSD + "dateTimeStamp" else ""
        raise ValueError(f"{text!r:.100} is not an {datatype.replace(XSD, 'xsd:')}{zone}")
    return found


def _is_in_range(text: str, datatype: str) -> bool:
    least, most = _RANGES.get(datatype, (None, None))
    if least is None and most is None:
        return True
    if len(text) > 1000:  # Python reads no integers of thousands of digits
        return False
    return (least is None or int(text) >= least) and (most is None or int(text) <= most)


def _is_a_day(text: str, datatype: str) -> bool:
    if datatype not in {XSD + "dateTime", XSD + "dateTimeStamp", XSD + "date"}:
        return True
    found = _DAY_OF_MONTH.match(text)
    assert found is not None  # the pattern has these
    # The calendar repeats itself every 400 years
    return int(found[3]) <= monthrange(int(found[1][-4:]) % 400 + 400, int(found[2]))[1]
