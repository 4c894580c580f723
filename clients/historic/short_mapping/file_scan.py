"""Reads the CSV files of a sample to their ends, for what their first rows do not show."""

from __future__ import annotations

import csv
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import fields, replace
from itertools import islice
from pathlib import Path

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.sources.csv_layout import (
    MAX_PREAMBLE_LINES,
    drop_final_separator,
    make_unique_column_names,
)
from triplewire.clients.historic.sources.csv_text import read_csv_lines

from .sheet import CsvSample
from .table_search import read_csv_sample


class FileSample(CsvSample):
    """A sample that stands for several CSV files, whose headers may differ."""

    @classmethod
    def extend(cls, sheet: CsvSample, files: tuple[Path, ...]) -> FileSample:
        """Return the sample of the first of `files` as a sample of them all."""
        sheet = replace(sheet, files=files)
        return cls(**{field.name: getattr(sheet, field.name) for field in fields(sheet)})

    def scan_rows(self) -> Iterator[Sequence[str]]:
        """Yield the data rows of all files, with their cells in the order of `column_names`.

        Raises:
            SourceError: A file cannot be read to its end.
        """
        for path in self.files:
            names = self.read_column_names(path)
            positions = [names.index(name) if name in names else None for name in self.column_names]
            lines = islice(read_csv_lines(path, self.encoding), len(self.read_lines_above_data(path)), None)
            try:
                for record in self.parse_rows(lines, names):
                    is_in_order = names == self.column_names
                    yield record if is_in_order else ["" if index is None else record[index] for index in positions]
            except csv.Error as error:
                raise SourceError(f"{path}: {error}") from error

    def read_column_names(self, path: Path) -> tuple[str, ...]:
        """Return the column names of one of `files`, spelled as in `column_names` if they are among those."""
        if self.short_names:
            with suppress(SourceError):  # The file has no rows, or no table at all.
                names = read_csv_sample(path, max_lines=MAX_PREAMBLE_LINES).column_names
                return self.column_names if path == self.files[0] else names
        records = self.split_lines(self.read_lines_above_data(path))
        index = self.find_header_index(records)
        if index is None:
            return self.column_names
        header = drop_final_separator(records[index], len(self.column_names))
        return make_unique_column_names(header, self.column_names)

    def read_lines_above_data(self, path: Path) -> Sequence[str]:
        """Return the lines of one of `files` that precede its rows, or for a later file, that end with its header."""
        if path == self.files[0] or not self.has_header:
            return self.lines_above_data
        lines = [line.rstrip("\r\n") for line in islice(read_csv_lines(path, self.encoding), MAX_PREAMBLE_LINES)]
        index = self.find_header_index(self.split_lines(lines))
        return () if index is None else lines[: index + 1]
