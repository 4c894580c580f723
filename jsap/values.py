"""Conversion of result terms to Python values, and of rdflib terms and NumPy scalars to values that can be bound.

`lexical.py` defines which Python types a binding accepts, and how each is serialized.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Callable
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, Final, Self, TypeAlias

import yaml
from pyoxigraph import BlankNode, Literal, NamedNode, Triple

from triplewire.broker.values.long_numbers import is_long_number
from triplewire.broker.values.namespaces import XSD, XSD_STRING
from triplewire.broker.values.xsd import RANGE_BY_DATATYPE

from .exact_values import (
    ExactDate,
    ExactDateTime,
    ExactDecimal,
    ExactDuration,
    ExactFloat,
    ExactInteger,
    ExactTime,
    ValueWithOriginalLiteral,
)
from .lexical import format_day_time_duration, validate_lexical_form


class Iri(str):
    """A string that represents an IRI. When it is bound to a variable, it is written as an IRI and not as a literal."""

    __slots__ = ()

    def __repr__(self) -> str:
        return f"Iri({str(self)!r})"


class Text(str):
    """A string with a language tag. When it is bound to a variable, the literal keeps the tag."""

    __slots__ = ("language",)
    language: str

    def __new__(cls, text: str, language: str) -> Self:
        """Create a string with a language tag such as `en` or `pt-br`."""
        instance = super().__new__(cls, text)
        instance.language = language
        return instance

    def __getnewargs__(self) -> tuple[str, str]:  # type: ignore[override]  # for copies and pickles
        return str(self), self.language

    def __repr__(self) -> str:
        return f"Text({str(self)!r}, {self.language!r})"


def _represent_as_base_type(representer: yaml.representer.BaseRepresenter, value: Any) -> yaml.Node:
    return representer.represent_data(str(value) if isinstance(value, str) else value.to_plain())


# PyYAML would refuse these subclasses, or write them as Python objects.
for _representer in (yaml.representer.SafeRepresenter, yaml.representer.Representer):
    for _type in (Iri, Text, ValueWithOriginalLiteral):
        _representer.add_multi_representer(_type, _represent_as_base_type)

Value: TypeAlias = (
    bool | int | float | Decimal | datetime | date | time | timedelta | Iri | Text | str | BlankNode | Literal | Triple
)


def to_python_value(term: NamedNode | BlankNode | Literal | Triple) -> Value:
    """Convert a term to a Python value.

    Numbers, booleans, times and durations become Python's types, or subclasses that remember the literal where the type
    cannot hold all of it (see `exact_values.py`).  An IRI becomes an `Iri` and a literal with a language a `Text`; both
    are strings.  Terms without a Python counterpart are returned unchanged: blank nodes, literals of other datatypes,
    ill-typed literals, and durations in months.
    """
    if isinstance(term, NamedNode):
        return Iri(term.value)
    if not isinstance(term, Literal):
        return term
    datatype = term.datatype.value
    if datatype == XSD_STRING:
        return term.value
    if term.language is not None:
        return term if term.direction is not None else Text(term.value, term.language)
    reader = _LITERAL_PARSER_BY_DATATYPE.get(datatype)
    if reader is None:
        return term
    try:
        return reader(validate_lexical_form(term.value, datatype), term)
    except (ValueError, OverflowError):
        return term


def convert_rdflib_or_numpy_value(value: object) -> object:
    """Convert an rdflib term to a pyoxigraph term, and a NumPy scalar to a Python value. Return other values unchanged.

    Neither library is imported for this.

    Raises:
        ValueError: The value cannot be bound to a variable.
    """
    rdflib, numpy = sys.modules.get("rdflib.term"), sys.modules.get("numpy")
    if rdflib is not None and isinstance(value, rdflib.Identifier):
        return _convert_rdflib_term(value, rdflib)
    if numpy is not None and isinstance(value, numpy.generic):
        return _convert_numpy_scalar(value, numpy)
    return value


def _convert_rdflib_term(value: Any, rdflib: Any) -> NamedNode | BlankNode | Literal:
    if isinstance(value, rdflib.URIRef):
        return NamedNode(str(value))
    if isinstance(value, rdflib.BNode):
        return BlankNode(str(value))
    if isinstance(value, rdflib.Literal):
        if value.language:
            return Literal(str(value), language=value.language)
        return Literal(str(value), datatype=NamedNode(str(value.datatype)) if value.datatype else None)
    raise ValueError(f"a {type(value).__name__} of rdflib cannot be bound to a variable")


def _convert_numpy_scalar(value: Any, numpy: Any) -> object:
    if isinstance(value, numpy.datetime64 | numpy.timedelta64):
        if numpy.isnat(value):
            raise ValueError("NaT cannot be bound to a variable")
        in_microseconds = value.astype("datetime64[us]" if isinstance(value, numpy.datetime64) else "timedelta64[us]")
        if in_microseconds != value:
            return _convert_numpy_nanoseconds(value, numpy)
        return value.item() if numpy.datetime_data(value.dtype)[0] == "D" else in_microseconds.item()
    if isinstance(value, numpy.floating):
        return float(str(value))  # 0.1 with 32 bits is not meant as 0.10000000149011612
    return value.item()


def _convert_numpy_nanoseconds(value: Any, numpy: Any) -> Value:
    """Convert a NumPy datetime64 or timedelta64 with sub-microsecond digits to a Python value that preserves them."""
    if isinstance(value, numpy.datetime64):
        return to_python_value(Literal(numpy.datetime_as_string(value), datatype=NamedNode(XSD + "dateTime")))
    nanoseconds = value.astype("timedelta64[ns]")
    if nanoseconds != value:
        raise ValueError(f"{value} has fractions of a nanosecond")
    text = format_day_time_duration(int(nanoseconds.astype("int64")))
    return to_python_value(Literal(text, datatype=NamedNode(XSD + "dayTimeDuration")))


def _read_decimal(text: str, term: Literal) -> Decimal:
    number = Decimal(text)
    return ExactDecimal(text).with_term(term) if is_long_number(term) else number


def _read_datetime(text: str, term: Literal) -> datetime:
    if "T24" in text:  # Python 3.14 reads it, earlier versions do not
        raise ValueError("Python cannot represent the time 24:00:00")
    if _SUB_MICROSECOND_DIGITS_PATTERN.search(text) or term.datatype.value == XSD + "dateTimeStamp":
        return ExactDateTime.fromisoformat(text).with_term(term)
    return datetime.fromisoformat(text)


def _read_time(text: str, term: Literal) -> time:
    if _SUB_MICROSECOND_DIGITS_PATTERN.search(text):
        return ExactTime.fromisoformat(text).with_term(term)
    if text.startswith("24"):
        raise ValueError("Python cannot represent the time 24:00:00")
    return time.fromisoformat(text)


def _read_date(text: str, term: Literal) -> date:
    day = _TIME_ZONE_SUFFIX.sub("", text)
    return date.fromisoformat(day) if day == text else ExactDate.fromisoformat(day).with_term(term)


def _read_duration(text: str, term: Literal) -> timedelta:
    """Convert an XSD duration to a timedelta. Raise ValueError if it has years or months, whose length varies."""
    match = _DAY_TIME_DURATION_PATTERN.fullmatch(text)
    if match is None:
        raise ValueError("a timedelta cannot represent years or months")
    sign, *numbers, fraction = match.groups("")
    days, hours, minutes, seconds = (int(number or 0) for number in numbers)
    seconds += ((days * 24 + hours) * 60 + minutes) * 60
    microseconds = (seconds * 10**6 + int(fraction[:6].ljust(6, "0"))) * (-1 if sign else 1)
    if _SUB_MICROSECOND_DIGITS_PATTERN.search(text) or term.datatype.value == XSD + "duration":
        return ExactDuration(microseconds=microseconds).with_term(term)
    return timedelta(microseconds=microseconds)


_SUB_MICROSECOND_DIGITS_PATTERN: Final = re.compile(r"\.\d{6}0*[1-9]")
_TIME_ZONE_SUFFIX: Final = re.compile(r"(?:Z|[+-]\d\d:\d\d)$")
_DAY_TIME_DURATION_PATTERN: Final = re.compile(r"(-?)P(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+)(?:\.(\d+))?S)?)?")
# Each reader takes a valid lexical form, and the literal that it belongs to.
_LITERAL_PARSER_BY_DATATYPE: Final[dict[str, Callable[[str, Literal], Value]]] = {
    XSD + "integer": lambda text, _: int(text),
    **dict.fromkeys(RANGE_BY_DATATYPE, lambda text, term: ExactInteger(text).with_term(term)),
    XSD + "decimal": _read_decimal,
    XSD + "double": lambda text, _: float(text),
    XSD + "float": lambda text, term: ExactFloat(text).with_term(term),
    XSD + "boolean": lambda text, _: text in {"true", "1"},
    XSD + "dateTime": _read_datetime,
    XSD + "dateTimeStamp": _read_datetime,
    XSD + "date": _read_date,
    XSD + "time": _read_time,
    XSD + "dayTimeDuration": _read_duration,
    XSD + "duration": _read_duration,
}
