"""Query results as DataFrames, with one column for each variable and one row for each row, including duplicates.

A column has a specific type if all its terms are of one kind, and holds text otherwise:

| terms | column |
|---|---|
| xsd:integer and its derived types | `Int64`; Python ints as `object` if a value needs more than 64 bits |
| other numbers | `Float64`; int, Decimal and float as `object` if a double would lose digits |
| xsd:boolean | `boolean` |
| xsd:dateTime with a time zone | UTC timestamps in microseconds, or in nanoseconds if a value needs them |
| xsd:dateTime without a time zone, xsd:date | naive timestamps; taken as UTC if other values have a time zone |
| anything else, mixed kinds, or an ill-typed literal | `string`: the IRI, the lexical form, or `_:label` |

An unbound variable is `pd.NA`, or `NaT` among timestamps. A value that a type cannot hold stays text or an
object, and is never rounded.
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
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xsd import INTEGER_DATATYPES
from triplewire.clients.client_credentials import resolve_authorization
from triplewire.clients.live_query import LiveQuery
from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.settings import ClientSettings
from triplewire.clients.solutions import Solution
from triplewire.clients.sparql import SparqlClient

_TRIPLE_COLUMNS = ("subject", "predicate", "object")

# XML Schema 1.1 part 2, 3.3.7 (dateTime) and 3.3.9 (date). Years with more than four digits are not supported.
_DATE_TIME_PATTERN: Final = re.compile(
    r"(\d{4})-(\d\d)-(\d\d)"
    r"(?:T(\d\d):([0-5]\d):([0-5]\d)(?:\.(\d+))?)?"
    r"(?:(Z)|([+-])(\d\d):([0-5]\d))?",
    re.ASCII,
)
_UNIX_EPOCH_DATE_ORDINAL: Final = date(1970, 1, 1).toordinal()
_NANOSECONDS_PER_SECOND: Final = 1_000_000_000

ColumnTerms: TypeAlias = "Sequence[Term | None]"
Number: TypeAlias = int | Decimal | float
# A term's datatype and text. The datatype is "" for a term that is not a literal, and None means unbound.
DatatypeAndText: TypeAlias = tuple[str, str] | None

_XSD_DECIMAL: Final = f"{XSD}decimal"
_INTEGER_PATTERN: Final = re.compile(r"[+-]?\d+", re.ASCII)
_DECIMAL_PATTERN: Final = re.compile(r"[+-]?(\d+(\.\d*)?|\.\d+)", re.ASCII)
_DOUBLE_PATTERN: Final = re.compile(r"[+-]?((\d+(\.\d*)?|\.\d+)([eE][+-]?\d+)?|INF)|NaN", re.ASCII)
_BOOLEAN_BY_LEXICAL_FORM: Final = {"true": True, "1": True, "false": False, "0": False}
_INT64_BOUND: Final = 2**63
_MAX_EXACT_DOUBLE_INTEGER: Final = 2**53
_MAX_EXACT_DOUBLE_DIGITS: Final = 15  # the decimal digits that a double always preserves
_MAX_EXACT_DOUBLE_EXPONENT: Final = 300
_NUMPY_NAT_AS_INT64: Final = np.iinfo(np.int64).min  # NumPy's representation of NaT


def frame(
    results: Bindings | LiveQuery | Iterable[Solution] | Iterable[Triple],
    columns: Sequence[str] | None = None,
) -> pd.DataFrame:
    """Convert SPARQL results or triples to a DataFrame. The module's docstring lists the column types.

    Args:
        results: The result of `SparqlClient.query`, `select` or `construct`, the rows passed to a callback,
            or a subscription.
        columns: The variables, in order. Without this, rows given as mappings lack the variables that are
            always unbound.

    Raises:
        TypeError: `results` is none of these.
    """
    variables, rows = _extract_variables_and_rows(results)
    if columns is None:
        return rows_to_frame(variables, rows)
    indexes = [variables.index(name) if name in variables else None for name in columns]
    return rows_to_frame(
        tuple(columns), [tuple(None if index is None else row[index] for index in indexes) for row in rows]
    )


def query(
    url: str,
    sparql: str | Query,
    *,
    identity: str | None = None,
    authorization: Authorization | None = None,
    settings: ClientSettings | None = None,
) -> pd.DataFrame:
    """Run a query at a broker or any SPARQL 1.1 endpoint, and return the results as a DataFrame.

    Args:
        url: A broker's base URL, or the URL of a SPARQL endpoint.
        sparql: The query.
        identity: For a secure broker, an identity that `triplewire register` has registered.
        authorization: A source of tokens, instead of `identity`.
        settings: Timeouts, retries and TLS options.

    Returns:
        The results. ASK has one row with the column `boolean`. CONSTRUCT and DESCRIBE have the columns
            `subject`, `predicate` and `object`.

    Raises:
        BrokerRefused: The broker refused the query.
        ConnectionLost: The broker is unreachable, or did not respond in time.
    """
    tokens = resolve_authorization(url, identity, authorization, settings)
    with SparqlClient(url, authorization=tokens, settings=settings) as client:
        results = client.query(sparql)
    return frame(results, None if isinstance(results, Bindings) else _TRIPLE_COLUMNS)


def rows_to_frame(variables: tuple[str, ...], rows: Sequence[Row]) -> pd.DataFrame:
    """Convert tuples of terms to a DataFrame with a default integer index."""
    index = pd.RangeIndex(len(rows))
    columns: Iterable[Any] = zip(*rows, strict=True) if rows else ([] for _ in variables)
    return pd.DataFrame(
        {name: pd.Series(build_dataframe_column(terms), index) for name, terms in zip(variables, columns, strict=True)},
        index=index,
        columns=pd.Index(variables, dtype=object),
    )


def solutions_to_frame(variables: tuple[str, ...], solutions: Iterable[Solution]) -> pd.DataFrame:
    """Convert mappings from variable names to RDF terms to a DataFrame with a default integer index."""
    return rows_to_frame(variables, [tuple(map(solution.get, variables)) for solution in solutions])


def _extract_variables_and_rows(results: Any) -> tuple[tuple[str, ...], Sequence[Row]]:
    if isinstance(results, Bindings):
        return results.vars, results.rows
    if isinstance(results, LiveQuery):
        solutions = results.answer
        return results.vars, [tuple(map(row.get, results.vars)) for row in solutions]
    rows = list(results) if isinstance(results, Iterable) and not isinstance(results, str | bytes) else None
    if rows is not None and all(isinstance(row, Mapping) for row in rows):
        names = tuple(dict.fromkeys(name for row in rows for name in row))
        return names, [tuple(map(row.get, names)) for row in rows]
    if rows is not None and all(isinstance(row, Triple) for row in rows):
        return _TRIPLE_COLUMNS, [(row.subject, row.predicate, row.object) for row in rows]
    raise TypeError(f"expected query results, rows or triples, not {type(results).__name__}")


@dataclass(frozen=True, slots=True)
class ParsedTimestamp:
    """A timestamp in nanoseconds since 1970: in UTC if it has a time zone, and otherwise in local time."""

    nanoseconds_since_epoch: int
    has_time_zone: bool

    @classmethod
    def parse(cls, text: str) -> ParsedTimestamp | None:
        """Parse a dateTime, or a date as its midnight.

        Return None if the text is invalid or cannot be represented exactly.
        """
        match = _DATE_TIME_PATTERN.fullmatch(text)
        if match is None:
            return None
        year, month, day, hour, minute, second, fraction, utc, sign, zone_hour, zone_minute = match.groups()
        seconds = int(hour or 0) * 3600 + int(minute or 0) * 60 + int(second or 0)
        offset_s = int(zone_hour or 0) * 3600 + int(zone_minute or 0) * 60
        fraction_digits = (fraction or "").rstrip("0")
        # 24:00:00 is the end of a day, and the largest time zone offset is 14:00.
        if seconds > 86400 or (seconds == 86400 and fraction_digits) or offset_s > 50400 or len(fraction_digits) > 9:
            return None
        try:
            days = date(int(year), int(month), int(day)).toordinal() - _UNIX_EPOCH_DATE_ORDINAL
        except ValueError:
            return None
        epoch_seconds = days * 86400 + seconds - (-offset_s if sign == "-" else offset_s)
        return cls(
            epoch_seconds * _NANOSECONDS_PER_SECOND + int(fraction_digits.ljust(9, "0") or 0),
            utc is not None or sign is not None,
        )


def build_dataframe_column(terms: ColumnTerms) -> Any:
    """Convert the terms of one variable to a pandas or NumPy array of the most specific type."""
    cells = [None if term is None else _term_to_datatype_and_text(term) for term in terms]
    builders = {
        _COLUMN_BUILDERS_BY_DATATYPE.get(datatype) for datatype in {cell[0] for cell in cells if cell is not None}
    }
    if len(builders) == 1:
        (build,) = builders
        typed_column = build(cells) if build is not None else None
        if typed_column is not None:
            return typed_column
    return pd.array([pd.NA if cell is None else cell[1] for cell in cells], dtype="string")


def _term_to_datatype_and_text(term: Term) -> DatatypeAndText:
    """Return a term's datatype and its plain text, without quotes, brackets or language tag."""
    if isinstance(term, Literal):
        return term.datatype.value, term.value
    return "", term.value if isinstance(term, NamedNode) else str(term)


def _build_number_column(cells: Sequence[DatatypeAndText]) -> Any:
    values = [None if cell is None else _parse_number(*cell) for cell in cells]
    if any(value is None and cell is not None for value, cell in zip(values, cells, strict=True)):
        return None
    present = [value for value in values if value is not None]
    missing_mask = np.array([value is None for value in values], dtype=np.bool_)
    if all(isinstance(value, int) for value in present):
        if all(-_INT64_BOUND <= value < _INT64_BOUND for value in present):
            return pd.arrays.IntegerArray(np.array([value or 0 for value in values], dtype=np.int64), missing_mask)
    elif all(map(_fits_double, present)):
        return pd.arrays.FloatingArray(np.array([float(value or 0) for value in values]), missing_mask)
    return _build_object_column(values)


def _parse_number(datatype: str, text: str) -> Number | None:
    """Return the value of a numeric literal, or None if its lexical form is invalid."""
    try:
        if datatype in INTEGER_DATATYPES:
            return int(text) if _INTEGER_PATTERN.fullmatch(text) else None
        if datatype == _XSD_DECIMAL:
            return Decimal(text) if _DECIMAL_PATTERN.fullmatch(text) else None
        return float(text) if _DOUBLE_PATTERN.fullmatch(text) else None
    except ValueError:  # Python refuses to parse integers with thousands of digits
        return None


def _fits_double(value: Number) -> bool:
    """Return whether a double can hold a number without losing digits."""
    if isinstance(value, float):
        return True
    if isinstance(value, int):
        return abs(value) <= _MAX_EXACT_DOUBLE_INTEGER
    _, digits, exponent = value.as_tuple()
    if len(digits) <= _MAX_EXACT_DOUBLE_DIGITS:
        return int(exponent) >= -_MAX_EXACT_DOUBLE_EXPONENT
    significant = "".join(map(str, digits)).strip("0")  # `normalize` would round
    return len(significant) <= _MAX_EXACT_DOUBLE_DIGITS and abs(value.adjusted()) <= _MAX_EXACT_DOUBLE_EXPONENT


def _build_object_column(values: Sequence[Any]) -> Any:
    array = np.empty(len(values), dtype=object)
    array[:] = [pd.NA if value is None else value for value in values]
    return array


def _build_boolean_column(cells: Sequence[DatatypeAndText]) -> Any:
    if any(cell is not None and cell[1] not in _BOOLEAN_BY_LEXICAL_FORM for cell in cells):
        return None
    values: np.ndarray[Any, np.dtype[np.bool_]] = np.array(
        [cell is not None and _BOOLEAN_BY_LEXICAL_FORM[cell[1]] for cell in cells], dtype=np.bool_
    )
    return pd.arrays.BooleanArray(values, np.array([cell is None for cell in cells], dtype=np.bool_))


def _build_timestamp_column(cells: Sequence[DatatypeAndText]) -> Any:
    timestamps = [None if cell is None else ParsedTimestamp.parse(cell[1]) for cell in cells]
    present = [timestamp for timestamp in timestamps if timestamp is not None]
    has_invalid = any(timestamp is None and cell is not None for timestamp, cell in zip(timestamps, cells, strict=True))
    if has_invalid:
        return None
    unit, step = (
        ("us", 1000) if all(timestamp.nanoseconds_since_epoch % 1000 == 0 for timestamp in present) else ("ns", 1)
    )
    counts = [
        _NUMPY_NAT_AS_INT64 if timestamp is None else timestamp.nanoseconds_since_epoch // step
        for timestamp in timestamps
    ]
    if any(not -_INT64_BOUND < timestamp.nanoseconds_since_epoch // step < _INT64_BOUND for timestamp in present):
        return None  # nanosecond timestamps only cover the years 1677 to 2262
    index = pd.DatetimeIndex(np.array(counts, dtype=np.int64).view(f"datetime64[{unit}]"))
    zoned_count = sum(timestamp.has_time_zone for timestamp in present)
    if 0 < zoned_count < len(present):
        # One sensor without a time zone must not turn the whole column into text.
        warnings.warn(
            f"{len(present) - zoned_count} of {len(present)} times have no zone: assuming UTC",
            stacklevel=2,
        )
    return (index.tz_localize("UTC") if zoned_count else index).array


_COLUMN_BUILDERS_BY_DATATYPE: Final[dict[str, Callable[[Sequence[DatatypeAndText]], Any]]] = {
    **dict.fromkeys((*INTEGER_DATATYPES, _XSD_DECIMAL, f"{XSD}double", f"{XSD}float"), _build_number_column),
    f"{XSD}boolean": _build_boolean_column,
    **dict.fromkeys((f"{XSD}dateTime", f"{XSD}dateTimeStamp", f"{XSD}date"), _build_timestamp_column),
}
