"""Converts the terms in results to Python values (`value_of`), and rdflib's terms and NumPy's scalars to ours (`own`).

Which of Python's types a binding accepts, and how each is written, is in `lexical.py`.
"""

from __future__ import annotations

import sys
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import TYPE_CHECKING, Any, Final, TypeAlias

from pyoxigraph import BlankNode, Literal, NamedNode, Triple

from .lexical import INTEGERS, XSD, form

if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Self


class Iri(str):
    """An IRI as a string that knows what it is: handed to a query or an update, it is the IRI again."""

    __slots__ = ()

    def __repr__(self) -> str:
        return f"Iri({str(self)!r})"


class Text(str):
    """A text in a language; handed to a query or an update, it has that language again."""

    __slots__ = ("language",)
    language: str

    def __new__(cls, text: str, language: str) -> Self:
        """A text and its language tag, as `en` or `pt-br`."""
        made = super().__new__(cls, text)
        made.language = language
        return made

    def __getnewargs__(self) -> tuple[str, str]:  # type: ignore[override]  # for copies and pickles
        return str(self), self.language

    def __repr__(self) -> str:
        return f"Text({str(self)!r}, {self.language!r})"


Value: TypeAlias = (
    bool
    | int
    | float
    | Decimal
    | datetime
    | date
    | time
    | timedelta
    | Iri
    | Text
    | str
    | BlankNode
    | Literal
    | Triple
)


def value_of(term: NamedNode | BlankNode | Literal | Triple) -> Value:
    """The Python value of a term.

    Numbers, booleans, times and durations are Python's; IRIs are `Iri`, and texts with a language `Text`, which both are
    strings.  What Python has nothing for stays the term: blank nodes, other datatypes, a text that its datatype does not
    have, a duration in months.
    """
    if isinstance(term, NamedNode):
        return Iri(term.value)
    if not isinstance(term, Literal):
        return term
    if term.language is not None:
        return term if term.direction is not None else Text(term.value, term.language)
    datatype = term.datatype.value
    if datatype == _STRING:
        return term.value
    read = _READ.get(datatype)
    if read is None:
        return term
    try:
        return read(form(term.value, datatype))
    except (ValueError, OverflowError):
        return term


def own(value: object) -> object:
    """A term of rdflib as one of ours, a scalar of NumPy as Python's; anything else as it is.

    Neither library is loaded for that.

    Raises:
        ValueError: it is no value for a variable.
    """
    rdflib, numpy = sys.modules.get("rdflib.term"), sys.modules.get("numpy")
    if rdflib is not None and isinstance(value, rdflib.Identifier):
        return _of_rdflib(value, rdflib)
    if numpy is not None and isinstance(value, numpy.generic):
        return _of_numpy(value, numpy)
    return value


def _of_rdflib(value: Any, rdflib: Any) -> NamedNode | BlankNode | Literal:
    if isinstance(value, rdflib.URIRef):
        return NamedNode(str(value))
    if isinstance(value, rdflib.BNode):
        return BlankNode(str(value))
    if isinstance(value, rdflib.Literal):
        if value.language:
            return Literal(str(value), language=value.language)
        return Literal(str(value), datatype=NamedNode(str(value.datatype)) if value.datatype else None)
    raise ValueError(f"a {type(value).__name__} of rdflib is no value for a variable")


def _of_numpy(value: Any, numpy: Any) -> object:
    if isinstance(value, numpy.datetime64 | numpy.timedelta64):
        if numpy.isnat(value):
            raise ValueError("NaT is no value for a variable")
        exact = value.astype("datetime64[us]" if isinstance(value, numpy.datetime64) else "timedelta64[us]")
        if exact != value:
            raise ValueError(f"{value} has parts of a microsecond")
        return value.item() if numpy.datetime_data(value.dtype)[0] == "D" else exact.item()
    if isinstance(value, numpy.floating):
        return float(str(value))  # 0.1 with 32 bits is not meant as 0.10000000149011612
    return value.item()


def _duration(text: str) -> timedelta:
    """Raises ValueError where it has years or months, which have no length."""
    sign = -1 if text.startswith("-") else 1
    days, _, times = text.lstrip("-P").partition("T")
    if days and not days.endswith("D"):
        raise ValueError("years and months")
    seconds = Decimal(0)
    for unit, length in (("H", 3600), ("M", 60), ("S", 1)):
        number, found, rest = times.partition(unit)
        if found:
            seconds, times = seconds + Decimal(number) * length, rest
    if "M" in days or "Y" in days or seconds * 1_000_000 % 1:
        raise ValueError("years and months, or parts of a microsecond")
    return sign * timedelta(days=int(days[:-1] or 0), microseconds=int(seconds * 1_000_000))


def _instant(kind: type[datetime | time]) -> Callable[[str], datetime | time]:
    def read(text: str) -> datetime | time:
        fraction = text.partition(".")[2].rstrip("Z").partition("+")[0].partition("-")[0]
        if len(fraction.rstrip("0")) > 6 or "T24" in text or text.startswith("24:"):
            raise ValueError("Python has no such time")
        return kind.fromisoformat(text)

    return read


_STRING: Final = XSD + "string"
_READ: Final[dict[str, Callable[[str], Value]]] = {
    **dict.fromkeys(INTEGERS, int),
    XSD + "decimal": Decimal,
    XSD + "double": float,
    XSD + "float": float,
    XSD + "boolean": lambda text: text in {"true", "1"},
    XSD + "dateTime": _instant(datetime),
    XSD + "dateTimeStamp": _instant(datetime),
    XSD + "date": date.fromisoformat,  # with a zone, it is none of Python's
    XSD + "time": _instant(time),
    XSD + "dayTimeDuration": _duration,
    XSD + "duration": _duration,
}
