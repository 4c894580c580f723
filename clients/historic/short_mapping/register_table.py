"""Reads the first rows of a register. Unlike a CSV file of readings, it need not have a time or a number in any row."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.plain.file_formats import detect_record_format
from triplewire.clients.historic.sources.unpacked import open_unpacked_files

from .corrections import DraftCorrections
from .file_scan import FileSample
from .record_sample import open_record_sample
from .sheet import CsvSample
from .table_search import find_table


@contextmanager
def open_register_table(path: Path, corrections: DraftCorrections) -> Iterator[CsvSample]:
    """Yield the header and the first rows of a file, or of the first file in a folder.

    Raises:
        SourceError: The file cannot be read, or has no line of column names with rows below it.
    """
    if format_ := detect_record_format(path):
        corrections.check_for_records()
        with open_record_sample(path, format_, corrections.encoding, corrections.records) as records:
            yield records
        return
    with open_unpacked_files(path, "csv", corrections.sheets) as (_, files):
        table = read_table_below_header(files, corrections)
        if table is None:
            raise SourceError(f"{path}: no table was found: a register needs a line of column names, and rows below it")
        yield table


def read_table_below_header(files: tuple[Path, ...], corrections: DraftCorrections) -> CsvSample | None:
    """Return the rows below the first line of names in the first of some CSV files, or None if there are none.

    Raises:
        SourceError: The file cannot be read.
    """
    table = find_table(files[0], corrections, has_times=False)
    return FileSample.extend(table, files) if table.first_data_rows else None
