"""Detects the delimiter, encoding, header and rows of an unknown CSV file from its first rows."""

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

from triplewire.broker.text_files import detect_encoding
from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.sources.csv_layout import (
    CANDIDATE_DELIMITERS,
    WHITESPACE_DELIMITER,
    create_csv_reader,
    make_unique_column_names,
)

NUMBER_REGEX: Final = re.compile(
    r"(?![+-][0-9]{4},[0-9]$)[+-]?(?:[0-9]+(?:[.,][0-9]*)?|[.,][0-9]+)(?:[eE][+-]?[0-9]+)?"
    r"|[+-]?[0-9]{1,3}(?:(?:,[0-9]{3})+(?:\.[0-9]+)?|(?:\.[0-9]{3})+,[0-9]+)"
)
"""Matches a number with a decimal point or comma and optional grouping, but not NOAA's value with a code (`+0093,1`)."""
# Enough for a year of 15-minute values, including the repeated autumn hour.
_MAX_SAMPLE_BYTES: Final = 4 << 20
_MAX_ROWS_FOR_LAYOUT_DETECTION: Final = 1000
_GZIP_MAGIC: Final = b"\x1f\x8b"
_STARTS_WITH_TIMESTAMP_REGEX: Final = re.compile(
    r"\s*(?:[0-9]{1,4}[-./][0-9]{1,2}[-./][0-9]{1,4}|[0-9]{8}:[0-9]{4}|[0-9]{8,19}\s*$)"
)
_YEAR_MONTH_DAY_CELLS_REGEX: Final = re.compile(r"(?:18|19|20)[0-9]{2} [01]?[0-9] [0-3]?[0-9]")


@dataclass(frozen=True, slots=True)
class CsvSample:
    """The table detected in a CSV file: its column names, the unit rows below the header, and its first data rows."""

    delimiter: str
    encoding: str
    column_names: tuple[str, ...] = ()
    unit_rows_below_header: tuple[tuple[str, ...], ...] = ()
    first_data_rows: tuple[tuple[str, ...], ...] = ()
    has_header: bool = True
    metadata_above_header: tuple[tuple[str, str], ...] = ()
    """Names and values from the lines above the header."""
    remaining_data_rows: tuple[tuple[str, ...], ...] = ()
    """The rows after `rows`, used only to find rare things: codes for missing values, and repeated times."""
    covers_whole_file: bool = True
    """Whether the sample includes every row of the file."""

    def column_cells(self, index: int) -> list[str]:
        """Return the stripped cells of one column in the first rows."""
        return [row[index].strip() for row in self.first_data_rows if index < len(row)]

    def distinct_column_cells(self, index: int) -> list[str]:
        """Return the distinct stripped cells of one column, including the later rows."""
        return list(
            dict.fromkeys(row[index].strip() for row in (*self.first_data_rows, *self.remaining_data_rows))
        )


def read_csv_sample(path: Path) -> CsvSample:
    """Read the start of a CSV file, and detect its encoding, delimiter, header and data rows.

    Raises:
        SourceError: The file cannot be read, or contains no table.
    """
    try:
        with path.open("rb") as raw:
            data = raw.read(_MAX_SAMPLE_BYTES)
        if data.startswith(_GZIP_MAGIC):
            with gzip.open(path) as unpacked:
                data = unpacked.read(_MAX_SAMPLE_BYTES)
    except (OSError, EOFError) as error:
        raise SourceError(f"{path}: {error}") from error
    is_complete = len(data) < _MAX_SAMPLE_BYTES
    encoding, bom_length = detect_encoding(data)
    data = data[bom_length:]
    end = len(data) if is_complete else data.rfind("\n".encode(encoding))
    try:
        text = data[: end if end > 0 else len(data)].decode(encoding)
    except UnicodeDecodeError:
        if b"\0" in data:
            raise SourceError(f"{path}: the file is not text, so it cannot be CSV") from None
        encoding = "windows-1252"
        text = data.decode(encoding, "replace")
    candidates = [_parse_with_delimiter(text, delimiter, encoding) for delimiter in CANDIDATE_DELIMITERS]
    sheet = max(
        candidates,
        key=lambda candidate: (
            len(candidate.first_data_rows) * (len(candidate.column_names) - 1),
            candidate.has_header,
        ),
    )
    if len(sheet.column_names) < 2 or not sheet.first_data_rows:
        sheet = _parse_with_delimiter(text, WHITESPACE_DELIMITER, encoding)
    if len(sheet.column_names) < 2 or not sheet.first_data_rows:
        raise SourceError(f"{path}: there is no table in it: no rows with the same number of cells")
    return replace(
        sheet,
        remaining_data_rows=tuple(_read_rows_after_layout_sample(text, sheet)),
        covers_whole_file=is_complete,
    )


def _read_rows_after_layout_sample(text: str, sheet: CsvSample) -> Iterator[tuple[str, ...]]:
    reader = create_csv_reader(text.splitlines(keepends=True), sheet.delimiter)
    with suppress(csv.Error):
        for record in islice(reader, _MAX_ROWS_FOR_LAYOUT_DETECTION, None):
            if len(record) == len(sheet.column_names) and _count_numeric_cells(record):
                yield tuple(record)


def _parse_with_delimiter(text: str, delimiter: str, encoding: str) -> CsvSample:
    """Parse CSV text with one candidate delimiter, and find its header and data rows.

    The data rows are those with the most common number of cells. The header is the line above them with the most
    filled cells.
    """
    try:
        reader = create_csv_reader(text.splitlines(keepends=True), delimiter)
        records = [
            tuple(record)
            for record in islice(reader, _MAX_ROWS_FOR_LAYOUT_DETECTION)
            if any(map(str.strip, record))
        ]
    except csv.Error:
        records = []
    data_row_widths = Counter(
        len(record) for record in records if _find_time_cells(record) and _count_numeric_cells(record)
    )
    widths = data_row_widths or Counter(len(record) for record in records if _count_numeric_cells(record) > 1)
    if not widths:
        return CsvSample(delimiter, encoding)
    width = max(widths, key=lambda width: (widths[width], width))
    same_width = [record for record in records if len(record) == width]
    first_row = _find_first_data_row(same_width)
    comments = [
        record for record in same_width[:first_row] if len(record[0]) > 1 and record[0].startswith("#")
    ]
    # The Dutch weather service has its header in the last comment.
    header_candidates = [record for record in same_width[:first_row] if record not in comments] or comments[
        -1:
    ]
    # Station metadata may form a separate table above the header.
    numeric_positions = [
        index for index, record in enumerate(header_candidates, start=1) if _count_numeric_cells(record)
    ]
    header_candidates = (
        header_candidates[numeric_positions[-1] :] or header_candidates
        if numeric_positions
        else header_candidates
    )
    last_row = max(
        index
        for index, record in enumerate(same_width)
        if _count_numeric_cells(record) or _find_time_cells(record)
    )
    rows = tuple(same_width[first_row : last_row + 1])  # Omits any footer.
    if not header_candidates:
        names = tuple(f"column {index + 1}" for index in range(width))
        return CsvSample(delimiter, encoding, names, first_data_rows=rows, has_header=False)
    header = max(header_candidates, key=_score_header_candidate)
    unit_rows = tuple(header_candidates[header_candidates.index(header) + 1 :])
    return CsvSample(
        delimiter,
        encoding,
        make_unique_column_names(header),
        unit_rows,
        rows,
        metadata_above_header=_parse_metadata_above_header(records[: records.index(header)]),
    )


def _find_first_data_row(records: Sequence[Sequence[str]]) -> int:
    """Return the index of the first row that has a number, and a time in the column with the most distinct times.

    The column matters, because a meter number above the table can resemble a time.
    """
    time_columns_by_row = {
        index: _find_time_cells(record)
        for index, record in enumerate(records)
        if _count_numeric_cells(record)
    }
    distinct_times = {
        (column, records[index][column])
        for index, columns in time_columns_by_row.items()
        for column in columns
    }
    counts = Counter(column for column, _ in distinct_times)
    column = max(sorted(counts), key=counts.__getitem__) if counts else None
    return next(
        index for index, columns in time_columns_by_row.items() if column is None or column in columns
    )


def _score_header_candidate(record: Sequence[str]) -> tuple[bool, int]:
    """Return a sort key by which the CSV line that is most likely the header ranks highest.

    More filled cells rank higher. A rule of dashes, or one device name above every column, ranks below any other
    line.
    """
    filled = [cell.strip() for cell in record if cell.strip(" \t-=_*")]
    return len(set(filled)) > 1 or len(filled) == 1, len(filled)


def _parse_metadata_above_header(records: Sequence[Sequence[str]]) -> tuple[tuple[str, str], ...]:
    """Parse name-value pairs, where a value is beside its name or in a line of values below a line of names."""
    pairs: list[tuple[str, str]] = []
    for record, following in pairwise([*records, ()]):
        if len(record) > 1 and not any(record[2:]):
            pairs.append((record[0], record[1]))
        elif len(record) == len(following) > 1:
            pairs += zip(record, following, strict=True)
    return tuple((name.strip(), value.strip()) for name, value in pairs)


def _count_numeric_cells(record: Sequence[str]) -> int:
    return sum(bool(NUMBER_REGEX.fullmatch(cell.strip())) for cell in record)


def _find_time_cells(record: Sequence[str]) -> list[int]:
    """Return the indexes of the cells at which a time may start."""
    return [
        index
        for index, cell in enumerate(record)
        if _STARTS_WITH_TIMESTAMP_REGEX.match(cell)
        or _YEAR_MONTH_DAY_CELLS_REGEX.fullmatch(" ".join(map(str.strip, record[index : index + 3])))
    ]
