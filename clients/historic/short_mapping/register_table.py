"""Reads the first rows of a register. Unlike a CSV file of readings, it need not have a time or a number in any row."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from itertools import islice
from pathlib import Path
from typing import Final

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.plain.file_formats import detect_record_format
from triplewire.clients.historic.sources.csv_layout import (
    CANDIDATE_DELIMITERS,
    MAX_PREAMBLE_LINES,
    count_header_matches,
    make_unique_column_names,
    parse_filled_records,
)
from triplewire.clients.historic.sources.csv_text import decode_sample, read_csv_lines
from triplewire.clients.historic.sources.unpacked import open_source_file, open_unpacked_files

from .corrections import DraftCorrections
from .record_sample import open_record_sample
from .sheet import NUMBER_REGEX, CsvSample

_MAX_SAMPLE_LINES: Final = 20_000
_FIRST_ROWS: Final = 1000
_YEAR_REGEX: Final = re.compile(r"(?:19|20)[0-9]{2}")


@contextmanager
def open_register_table(path: Path, corrections: DraftCorrections) -> Iterator[CsvSample]:
    """Yield the header and the first rows of a file, or of the first file in a folder.

    Raises:
        SourceError: The file cannot be read, or has no line of column names with rows below it.
    """
    if format_ := detect_record_format(path):
        with open_record_sample(path, format_) as records:
            yield records
        return
    with open_unpacked_files(path, "csv", corrections.sheets) as (_, files):
        table = read_table_below_header(files, corrections.named_columns)
        if table is None:
            raise SourceError(f"{path}: no table was found: a register needs a line of column names, and rows below it")
        yield table


def read_table_below_header(files: tuple[Path, ...], named_columns: Sequence[str]) -> CsvSample | None:
    """Return the rows below the first line of names in the first of some CSV files, or None if there are none.

    A later line is the header if it has more of `named_columns`.

    Raises:
        SourceError: The file cannot be read.
    """
    with open_source_file(files[0]) as (content, _):
        _, encoding = decode_sample(content.read(4 << 20))
    lines = list(islice(read_csv_lines(files[0], encoding), _MAX_SAMPLE_LINES))
    layouts = {delimiter: _find_width(lines[:MAX_PREAMBLE_LINES], delimiter) for delimiter in CANDIDATE_DELIMITERS}
    delimiter = max(layouts, key=layouts.__getitem__)
    records = parse_filled_records(lines, delimiter, skipinitialspace=True)
    records = [record for record in records if len(record) == layouts[delimiter][1]]
    candidates = filter(_may_be_header, records[:MAX_PREAMBLE_LINES])
    header = max(candidates, key=lambda record: count_header_matches(record, named_columns), default=None)
    rows = () if header is None else tuple(row for row in records[records.index(header) :] if row != header)
    if header is None or not rows:
        return None
    return CsvSample(
        delimiter,
        encoding,
        make_unique_column_names(header),
        first_data_rows=rows[:_FIRST_ROWS],
        remaining_data_rows=rows[_FIRST_ROWS:],
        covers_whole_file=len(lines) < _MAX_SAMPLE_LINES,
        files=files,
    )


def _find_width(lines: Sequence[str], delimiter: str) -> tuple[int, int]:
    """Return how many lines have the most common number of cells, and that number."""
    records = parse_filled_records(lines, delimiter, skipinitialspace=True)
    widths = Counter(len(record) for record in records if len(record) > 1)
    return max(((count, width) for width, count in widths.items()), default=(0, 0))


def _may_be_header(record: Sequence[str]) -> bool:
    """Return whether most cells have a name, which excludes a title that a spreadsheet has padded with empty cells."""
    names = [cell.strip() for cell in record if cell.strip()]
    has_numbers = any(NUMBER_REGEX.fullmatch(name) and not _YEAR_REGEX.fullmatch(name) for name in names)
    return len(names) > 1 and 2 * len(names) > len(record) and not has_numbers
