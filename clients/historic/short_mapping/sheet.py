"""The sample of a table from which a mapping is drafted. `table_search.py` finds it in a CSV file."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import chain, islice
from pathlib import Path

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.plan import FILE_NAME_FIELD
from triplewire.clients.historic.sources.csv_layout import (
    ExpectedColumns,
    count_header_matches,
    create_csv_reader,
    drop_final_separator,
    locate_header,
    parse_filled_records,
)
from triplewire.clients.historic.sources.stacked_tables import find_labeled_sensor_name

from .cell_kinds import may_be_data_row


@dataclass(frozen=True)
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
    """The rows after `first_data_rows`, used only to find rare things: codes for missing values, and repeated times."""
    covers_whole_file: bool = True
    """Whether the sample includes every row of the file."""
    lines_above_data: tuple[str, ...] = ()
    has_rebuilt_header: bool = False
    """Whether no line of the file has the column names as they are, so that the mapping must list them."""
    has_misaligned_header: bool = False
    """Whether the header has more or fewer names than the rows have cells, so that the names may be shifted."""
    short_names: tuple[str, ...] = ()
    """The cells of the header's main line, if `column_names` are from several lines."""
    files: tuple[Path, ...] = ()
    has_annotations_between_rows: bool = False
    """Whether the file is an export of InfluxDB that repeats its annotations for each type of value."""
    late_cells: Mapping[int, tuple[str, ...]] = field(default_factory=dict)
    """For each column that is empty in the first rows and has values later, the first of those values."""
    original_encoding: str = ""
    """The encoding of the user's files, if `files` are converted copies."""
    unit_line: tuple[str, ...] = ()
    """The cells of a line of units directly above or below the names."""

    @property
    def has_line_breaks_in_cells(self) -> bool:
        """Whether a quoted cell of the sample spans several lines."""
        return any("\n" in cell for row in self.all_rows for cell in row)

    @cached_property
    def _likely_used_columns(self) -> ExpectedColumns:
        """The columns that a draft is likely to use: those with numbers or times, and that of the sensor."""
        names = (
            name
            for index, name in enumerate(self.column_names)
            if find_labeled_sensor_name((name, name)) or may_be_data_row(self.column_cells(index))
        )
        return ExpectedColumns(frozenset(names))

    def fit_row(self, record: Sequence[str], names: Sequence[str]) -> tuple[str, ...]:
        """Pad a short row with empty cells to the width of `names`, or drop a final separator, as the import does."""
        if len(names) > len(record) >= self._likely_used_columns.count_required_cells(names, self.delimiter):
            return (*record, *[""] * (len(names) - len(record)))
        return drop_final_separator(record, len(names))

    def parse_rows(self, lines: Iterable[str], names: Sequence[str], start: int = 0) -> Iterator[tuple[str, ...]]:
        """Yield the data rows that fit the columns `names`, from the record `start` on. Raises `csv.Error`."""
        for cells in islice(create_csv_reader(lines, self.delimiter), start, None):
            record = self.fit_row(cells, names)
            if len(record) == len(names) and may_be_data_row(record):
                yield record

    @property
    def all_rows(self) -> tuple[tuple[str, ...], ...]:
        """All data rows of the sample."""
        return self.first_data_rows + self.remaining_data_rows

    def with_plain_names(self) -> CsvSample:
        """Return the table with the column names from which roles and units are guessed. A header has those."""
        return self

    def find_columns(self, names: Sequence[str]) -> tuple[int, ...]:
        """Return the indexes of the named columns.

        Raises:
            SourceError: A column does not exist.
        """
        for name in names:
            if name not in self.column_names:
                raise SourceError(f"there is no column {name!r}; the columns are {', '.join(self.column_names)[:300]}")
        return tuple(map(self.column_names.index, names))

    def find_stated_columns(self, names: Sequence[str]) -> tuple[int, ...]:
        """Return the indexes of the columns that the user has named, apart from `$file`. Raises `SourceError`."""
        return self.find_columns([name for name in names if name != FILE_NAME_FIELD])

    def scan_column(self, index: int) -> Iterator[str]:
        """Yield the stripped cells of one column in all rows of all files, beyond the sample.

        Raises:
            SourceError: A file cannot be read to its end.
        """
        return (row[index].strip() for row in self.scan_rows())

    def scan_rows(self) -> Iterator[Sequence[str]]:
        """Yield the data rows of all files. A subclass reads those beyond the sample, and may raise `SourceError`."""
        return iter(self.all_rows)

    def read_column_names(self, path: Path) -> tuple[str, ...]:
        """Return the column names of one of `files`."""
        return self.column_names

    def read_lines_above_data(self, path: Path) -> Sequence[str]:
        """Return the lines of one of `files` that precede its rows."""
        return self.lines_above_data

    def split_lines(self, lines: Iterable[str]) -> list[list[str]]:
        """Return the stripped cells of each line."""
        records = (parse_filled_records([line], self.delimiter) for line in lines)
        return [[cell.strip() for cell in chain(*record)] for record in records]

    def find_header_index(self, records: Sequence[Sequence[str]]) -> int | None:
        """Return the index of the first line that has the most column names, or None if no line has any."""
        if not self.has_header or not records:
            return None
        index = locate_header(records, self.column_names)
        return index if count_header_matches(records[index], self.column_names) else None

    def add_empty_columns(self, names: Sequence[str]) -> CsvSample:
        """Return the sample with further columns, which have no values in its rows."""
        if not names:
            return self
        padding = ("",) * len(names)
        return replace(
            self,
            column_names=(*self.column_names, *names),
            unit_rows_below_header=tuple(row + padding for row in self.unit_rows_below_header),
            unit_line=self.unit_line and self.unit_line + padding,
            first_data_rows=tuple(row + padding for row in self.first_data_rows),
            remaining_data_rows=tuple(row + padding for row in self.remaining_data_rows),
        )

    def filled_column_cells(self, index: int) -> list[str]:
        """Return the stripped cells of one column in the first rows, or its later values if those rows have none."""
        return list(self.late_cells.get(index, ())) or self.column_cells(index)

    def column_cells(self, index: int) -> list[str]:
        """Return the stripped cells of one column in the first rows."""
        return [row[index].strip() for row in self.first_data_rows if index < len(row)]

    def distinct_column_cells(self, index: int) -> list[str]:
        """Return the distinct stripped cells of one column, including the later rows."""
        return list(dict.fromkeys((*(row[index].strip() for row in self.all_rows), *self.late_cells.get(index, ()))))
