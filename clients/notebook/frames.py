"""Answers as DataFrames: a column for each variable, in the answer's order, a row for each row, duplicates included.

A column is typed where all of its terms are of one kind, and text where they are not:

| terms | column |
|---|---|
| xsd:integer and the types derived from it | `Int64`; where one has no place in 64 bits, Python's int as `object` |
| other numbers | `Float64`; where a double would lose digits of one, int, Decimal and float as `object` |
| xsd:boolean | `boolean` |
| xsd:dateTime with a zone | timestamps of UTC, to the microsecond, or the nanosecond where one has them |
| xsd:dateTime without, xsd:date | timestamps without a zone; among others with one, they are taken for UTC |
| anything else, or kinds mixed, or a literal that its type does not have | `string`: the IRI, the literal's text, `_:label` |

An unbound variable is `pd.NA` (`NaT` among timestamps).  What a type can't hold is kept as text or object, never rounded.
"""

from __future__ import annotations

import re
import warnings
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from typing import Any, Final, TypeAlias

import numpy as np
import pandas as pd
from pyoxigraph import Literal, NamedNode, Triple

from triplewire.broker.model import Bindings, Query, Row, Term
from triplewire.clients.client_credentials import tokens_for
from triplewire.clients.live_query import LiveQuery
from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.settings import ClientSettings
from triplewire.clients.solutions import Solution
from triplewire.clients.sparql import SparqlClient
from triplewire.jsap.lexical import INTEGERS

_TRIPLE = ("subject", "predicate", "object")

# XML Schema 1.1 part 2, 3.3.7 (dateTime) and 3.3.9 (date); years of more than four digits are beyond what is counted here.
_LEXICAL: Final = re.compile(
    r"(\d{4})-(\d\d)-(\d\d)"
    r"(?:T(\d\d):([0-5]\d):([0-5]\d)(?:\.(\d+))?)?"
    r"(?:(Z)|([+-])(\d\d):([0-5]\d))?",
    re.ASCII,
)
_EPOCH: Final = date(1970, 1, 1).toordinal()
_SECOND: Final = 1_000_000_000

Terms: TypeAlias = "Sequence[Term | None]"
Number: TypeAlias = int | Decimal | float
# A term's datatype, "" where it is text whatever it says, and its text; None is unbound.
Cell: TypeAlias = tuple[str, str] | None

_XSD: Final = "http://www.w3.org/2001/XMLSchema#"
_DECIMALS: Final = f"{_XSD}decimal"
_INTEGER: Final = re.compile(r"[+-]?\d+", re.ASCII)
_DECIMAL: Final = re.compile(r"[+-]?(\d+(\.\d*)?|\.\d+)", re.ASCII)
_DOUBLE: Final = re.compile(r"[+-]?((\d+(\.\d*)?|\.\d+)([eE][+-]?\d+)?|INF)|NaN", re.ASCII)
_TRUTHS: Final = {"true": True, "1": True, "false": False, "0": False}
_LARGEST: Final = 2**63
_EXACT_INTEGERS: Final = 2**53
_EXACT_DIGITS: Final = 15  # a double has as many decimal digits for certain
_EXACT_POWERS: Final = 300
_NOT_A_TIME: Final = np.iinfo(np.int64).min  # how NumPy writes NaT


def frame(
    results: Bindings | LiveQuery | Iterable[Solution] | Iterable[Triple],
    columns: Sequence[str] | None = None,
) -> pd.DataFrame:
    """What a client answered as a DataFrame; this module's docstring has its types.

    `results` is what `SparqlClient.query`, `select` or `construct` returns, what a callback is given, or a live query.
    `columns` are the variables and their order; rows that are mappings do not tell those that are unbound everywhere.

    Raises:
        TypeError: it is nothing of that kind.
    """
    variables, rows = _table(results)
    if columns is None:
        return of_rows(variables, rows)
    places = [variables.index(name) if name in variables else None for name in columns]
    return of_rows(
        tuple(columns), [tuple(None if place is None else row[place] for place in places) for row in rows]
    )


def query(
    url: str,
    sparql: str | Query,
    *,
    identity: str | None = None,
    authorization: Authorization | None = None,
    settings: ClientSettings | None = None,
) -> pd.DataFrame:
    """Ask a broker, or any SPARQL 1.1 endpoint, and have the answer as a DataFrame.

    ASK has one row and the column `boolean`, CONSTRUCT and DESCRIBE have `subject`, `predicate` and `object`.
    At a secure broker say an `identity` that `triplewire register` has registered, or where tokens come from.

    Raises:
        BrokerRefused: the broker's own error.
        ConnectionLost: it can't be reached, or did not answer in time.
    """
    tokens = tokens_for(url, identity, authorization, settings)
    with SparqlClient(url, authorization=tokens, settings=settings) as client:
        answer = client.query(sparql)
    return frame(answer, None if isinstance(answer, Bindings) else _TRIPLE)


def of_rows(variables: tuple[str, ...], rows: Sequence[Row]) -> pd.DataFrame:
    """Rows over `variables` as a DataFrame with the index 0, 1, 2 and so on."""
    index = pd.RangeIndex(len(rows))
    columns: Iterable[Any] = zip(*rows, strict=True) if rows else ([] for _ in variables)
    return pd.DataFrame(
        {name: pd.Series(column(terms), index) for name, terms in zip(variables, columns, strict=True)},
        index=index,
        columns=pd.Index(variables, dtype=object),
    )


def of_solutions(variables: tuple[str, ...], solutions: Iterable[Solution]) -> pd.DataFrame:
    """The same for rows that are mappings."""
    return of_rows(variables, [tuple(map(solution.get, variables)) for solution in solutions])


def _table(results: Any) -> tuple[tuple[str, ...], Sequence[Row]]:
    if isinstance(results, Bindings):
        return results.vars, results.rows
    if isinstance(results, LiveQuery):
        answer = results.answer
        return results.vars, [tuple(map(row.get, results.vars)) for row in answer]
    rows = list(results) if isinstance(results, Iterable) and not isinstance(results, str | bytes) else None
    if rows is not None and all(isinstance(row, Mapping) for row in rows):
        names = tuple(dict.fromkeys(name for row in rows for name in row))
        return names, [tuple(map(row.get, names)) for row in rows]
    if rows is not None and all(isinstance(row, Triple) for row in rows):
        return _TRIPLE, [(row.subject, row.predicate, row.object) for row in rows]
    raise TypeError(
        f"a DataFrame is made of an answer, of rows or of triples, not of {type(results).__name__}"
    )


@dataclass(frozen=True, slots=True)
class Moment:
    """Nanoseconds since 1970: of UTC where it has a zone, else of a clock on some wall."""

    nanoseconds: int
    has_zone: bool

    @classmethod
    def of(cls, text: str) -> Moment | None:
        """A dateTime, or the beginning of a date; None where it is none, or not to be counted exactly."""
        found = _LEXICAL.fullmatch(text)
        if found is None:
            return None
        year, month, day, hour, minute, second, fraction, utc, sign, zone_hour, zone_minute = found.groups()
        seconds = int(hour or 0) * 3600 + int(minute or 0) * 60 + int(second or 0)
        zone = int(zone_hour or 0) * 3600 + int(zone_minute or 0) * 60
        digits = (fraction or "").rstrip("0")
        # 24:00:00 is the end of a day; a zone goes to 14:00
        if seconds > 86400 or (seconds == 86400 and digits) or zone > 50400 or len(digits) > 9:
            return None
        try:
            days = date(int(year), int(month), int(day)).toordinal() - _EPOCH
        except ValueError:
            return None
        since = days * 86400 + seconds - (-zone if sign == "-" else zone)
        return cls(since * _SECOND + int(digits.ljust(9, "0") or 0), utc is not None or sign is not None)


def column(terms: Terms) -> Any:
    """One column, an array of pandas or NumPy, with a cell for each term."""
    cells = [None if term is None else _cell(term) for term in terms]
    kinds = {_KINDS.get(type_) for type_ in {cell[0] for cell in cells if cell is not None}}
    if len(kinds) == 1:
        (made,) = kinds
        typed = made(cells) if made is not None else None
        if typed is not None:
            return typed
    return pd.array([pd.NA if cell is None else cell[1] for cell in cells], dtype="string")


def _cell(term: Term) -> Cell:
    """The text is as a person writes it: without marks, language and type."""
    if isinstance(term, Literal):
        return term.datatype.value, term.value
    return "", term.value if isinstance(term, NamedNode) else str(term)


def _numbers(cells: Sequence[Cell]) -> Any:
    values = [None if cell is None else _number(*cell) for cell in cells]
    if any(value is None and cell is not None for value, cell in zip(values, cells, strict=True)):
        return None
    there = [value for value in values if value is not None]
    absent = np.array([value is None for value in values], dtype=np.bool_)
    if all(isinstance(value, int) for value in there):
        if all(-_LARGEST <= value < _LARGEST for value in there):
            return pd.arrays.IntegerArray(np.array([value or 0 for value in values], dtype=np.int64), absent)
    elif all(map(_is_exact, there)):
        return pd.arrays.FloatingArray(np.array([float(value or 0) for value in values]), absent)
    return _objects(values)


def _number(type_: str, text: str) -> Number | None:
    """Its value; None where it has none."""
    try:
        if type_ in INTEGERS:
            return int(text) if _INTEGER.fullmatch(text) else None
        if type_ == _DECIMALS:
            return Decimal(text) if _DECIMAL.fullmatch(text) else None
        return float(text) if _DOUBLE.fullmatch(text) else None
    except ValueError:  # Python reads no integers of thousands of digits
        return None


def _is_exact(value: Number) -> bool:
    """Whether a double holds it."""
    if isinstance(value, float):
        return True
    if isinstance(value, int):
        return abs(value) <= _EXACT_INTEGERS
    _, digits, exponent = value.as_tuple()
    if len(digits) <= _EXACT_DIGITS:
        return int(exponent) >= -_EXACT_POWERS
    significant = "".join(map(str, digits)).strip("0")  # `normalize` would round
    return len(significant) <= _EXACT_DIGITS and abs(value.adjusted()) <= _EXACT_POWERS


def _objects(values: Sequence[Any]) -> Any:
    made = np.empty(len(values), dtype=object)
    made[:] = [pd.NA if value is None else value for value in values]
    return made


def _booleans(cells: Sequence[Cell]) -> Any:
    if any(cell is not None and cell[1] not in _TRUTHS for cell in cells):
        return None
    truths: np.ndarray[Any, np.dtype[np.bool_]] = np.array(
        [cell is not None and _TRUTHS[cell[1]] for cell in cells], dtype=np.bool_
    )
    return pd.arrays.BooleanArray(truths, np.array([cell is None for cell in cells], dtype=np.bool_))


def _moments(cells: Sequence[Cell]) -> Any:
    moments = [None if cell is None else Moment.of(cell[1]) for cell in cells]
    there = [moment for moment in moments if moment is not None]
    unread = any(moment is None and cell is not None for moment, cell in zip(moments, cells, strict=True))
    if unread:
        return None
    unit, step = ("us", 1000) if all(moment.nanoseconds % 1000 == 0 for moment in there) else ("ns", 1)
    counts = [_NOT_A_TIME if moment is None else moment.nanoseconds // step for moment in moments]
    if any(not -_LARGEST < moment.nanoseconds // step < _LARGEST for moment in there):
        return None  # nanoseconds reach from 1677 to 2262 only
    index = pd.DatetimeIndex(np.array(counts, dtype=np.int64).view(f"datetime64[{unit}]"))
    zoned = sum(moment.has_zone for moment in there)
    if 0 < zoned < len(there):  # one clock without a zone must not make a text of every other time
        warnings.warn(
            f"{len(there) - zoned} of {len(there)} times have no zone: they are taken for UTC", stacklevel=2
        )
    return (index.tz_localize("UTC") if zoned else index).array


_KINDS: Final[dict[str, Callable[[Sequence[Cell]], Any]]] = {
    **dict.fromkeys((*INTEGERS, _DECIMALS, f"{_XSD}double", f"{_XSD}float"), _numbers),
    f"{_XSD}boolean": _booleans,
    **dict.fromkeys((f"{_XSD}dateTime", f"{_XSD}dateTimeStamp", f"{_XSD}date"), _moments),
}
