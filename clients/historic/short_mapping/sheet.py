"""Finds the table in a CSV file that nothing is known of: its delimiter, encoding, header and rows, by looking at the first of them."""

from __future__ import annotations

import csv
import gzip
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import islice, pairwise
from pathlib import Path
from typing import Final

from triplewire.broker.wire.marked_text import encoding_of
from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.sources.csv_layout import DELIMITERS, WHITESPACE, names_of, reader_of

NUMBER: Final = re.compile(
    r"(?![+-][0-9]{4},[0-9]$)[+-]?(?:[0-9]+(?:[.,][0-9]*)?|[.,][0-9]+)(?:[eE][+-]?[0-9]+)?"
    r"|[+-]?[0-9]{1,3}(?:(?:,[0-9]{3})+(?:\.[0-9]+)?|(?:\.[0-9]{3})+,[0-9]+)"
)
"""A number with either decimal mark, and the other between thousands; `+0093,1` of NOAA's hourly files is one with a code behind it."""
_READ: Final = 4 << 20  # a year of quarters of an hour, with its autumn
_MOST_ROWS: Final = 1000
_GZIP: Final = b"\x1f\x8b"
_TIME: Final = re.compile(
    r"\s*(?:[0-9]{1,4}[-./][0-9]{1,2}[-./][0-9]{1,4}|[0-9]{8}:[0-9]{4}|[0-9]{8,19}\s*$)"
)
_DAY_IN_CELLS: Final = re.compile(r"(?:18|19|20)[0-9]{2} [01]?[0-9] [0-3]?[0-9]")


@dataclass(frozen=True, slots=True)
class Sheet:
    """The table of a file: names, the lines of units below them, and rows."""

    delimiter: str
    encoding: str
    names: tuple[str, ...] = ()
    below: tuple[tuple[str, ...], ...] = ()
    rows: tuple[tuple[str, ...], ...] = ()
    has_header: bool = True
    facts: tuple[tuple[str, str], ...] = ()
    """What the lines above the header say, as names and values."""
    later: tuple[tuple[str, ...], ...] = ()
    """The rows behind the first, which only tell what is rare: codes for no value, and times that come twice."""
    is_whole: bool = True
    """Whether the file has no further ones."""

    def column(self, place: int) -> list[str]:
        """The cells of one column, without white space around them."""
        return [row[place].strip() for row in self.rows if place < len(row)]

    def cells(self, place: int) -> list[str]:
        """The different cells of one column, in the later rows too."""
        return list(dict.fromkeys(row[place].strip() for row in (*self.rows, *self.later)))


def sheet_of(path: Path) -> Sheet:
    """The table at the start of a file.

    Raises:
        SourceError: it can't be read, or has no table.
    """
    try:
        with path.open("rb") as raw:
            data = raw.read(_READ)
        if data.startswith(_GZIP):
            with gzip.open(path) as unpacked:
                data = unpacked.read(_READ)
    except (OSError, EOFError) as error:
        raise SourceError(f"{path}: {error}") from error
    is_whole = len(data) < _READ
    encoding, mark = encoding_of(data)
    data = data[mark:]
    end = len(data) if is_whole else data.rfind("\n".encode(encoding))
    try:
        text = data[: end if end > 0 else len(data)].decode(encoding)
    except UnicodeDecodeError:
        if b"\0" in data:
            raise SourceError(f"{path}: this is no text, as CSV is") from None
        encoding = "windows-1252"
        text = data.decode(encoding, "replace")
    found = [_cut(text, delimiter, encoding) for delimiter in DELIMITERS]
    sheet = max(found, key=lambda one: (len(one.rows) * (len(one.names) - 1), one.has_header))
    if len(sheet.names) < 2 or not sheet.rows:
        sheet = _cut(text, WHITESPACE, encoding)
    if len(sheet.names) < 2 or not sheet.rows:
        raise SourceError(f"{path}: there is no table in it: no rows with the same number of cells")
    return replace(sheet, later=tuple(_later(text, sheet)), is_whole=is_whole)


def _later(text: str, sheet: Sheet) -> Iterator[tuple[str, ...]]:
    reader = reader_of(text.splitlines(keepends=True), sheet.delimiter)
    with suppress(csv.Error):
        for record in islice(reader, _MOST_ROWS, None):
            if len(record) == len(sheet.names) and _numbers(record):
                yield tuple(record)


def _cut(text: str, delimiter: str, encoding: str) -> Sheet:
    """The longest rows of one width, and as names the fullest line above them."""
    try:
        reader = reader_of(text.splitlines(keepends=True), delimiter)
        records = [tuple(record) for record in islice(reader, _MOST_ROWS) if any(map(str.strip, record))]
    except csv.Error:
        records = []
    likely = Counter(len(record) for record in records if _times(record) and _numbers(record))
    widths = likely or Counter(len(record) for record in records if _numbers(record) > 1)
    if not widths:
        return Sheet(delimiter, encoding)
    width = max(widths, key=lambda width: (widths[width], width))
    wide = [record for record in records if len(record) == width]
    first = _first_row(wide)
    comments = [record for record in wide[:first] if len(record[0]) > 1 and record[0].startswith("#")]
    # The Dutch weather service has its header in the last comment.
    above = [record for record in wide[:first] if record not in comments] or comments[-1:]
    # What a station is like may stand in a table of its own above.
    others = [place for place, record in enumerate(above, start=1) if _numbers(record)]
    above = above[others[-1] :] or above if others else above
    last = max(place for place, record in enumerate(wide) if _numbers(record) or _times(record))
    rows = tuple(wide[first : last + 1])  # without a greeting below them
    if not above:
        names = tuple(f"column {place + 1}" for place in range(width))
        return Sheet(delimiter, encoding, names, rows=rows, has_header=False)
    header = max(above, key=_fullness)
    below = tuple(above[above.index(header) + 1 :])
    return Sheet(
        delimiter, encoding, names_of(header), below, rows, facts=_facts(records[: records.index(header)])
    )


def _first_row(records: Sequence[Sequence[str]]) -> int:
    """The first with a number, and a time where the table has its times: a meter's number above it looks like one, too."""
    rows = {place: _times(record) for place, record in enumerate(records) if _numbers(record)}
    different = {(column, records[place][column]) for place, columns in rows.items() for column in columns}
    counts = Counter(column for column, _ in different)
    column = max(sorted(counts), key=counts.__getitem__) if counts else None
    return next(place for place, columns in rows.items() if column is None or column in columns)


def _fullness(record: Sequence[str]) -> tuple[bool, int]:
    """A rule of dashes, or a device's name above each column, is a header only where there is no other."""
    filled = [cell.strip() for cell in record if cell.strip(" \t-=_*")]
    return len(set(filled)) > 1 or len(filled) == 1, len(filled)


def _facts(records: Sequence[Sequence[str]]) -> tuple[tuple[str, str], ...]:
    """A value stands beside its name, or in a line of values below one of names."""
    found: list[tuple[str, str]] = []
    for record, following in pairwise([*records, ()]):
        if len(record) > 1 and not any(record[2:]):
            found.append((record[0], record[1]))
        elif len(record) == len(following) > 1:
            found += zip(record, following, strict=True)
    return tuple((name.strip(), value.strip()) for name, value in found)


def _numbers(record: Sequence[str]) -> int:
    return sum(bool(NUMBER.fullmatch(cell.strip())) for cell in record)


def _times(record: Sequence[str]) -> list[int]:
    """The places at which a time may begin."""
    return [
        place
        for place, cell in enumerate(record)
        if _TIME.match(cell) or _DAY_IN_CELLS.fullmatch(" ".join(map(str.strip, record[place : place + 3])))
    ]
