"""Finds the header that a mapping must insist on, because it selects columns by their positions."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from itertools import islice

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.part_files import is_local_path
from triplewire.clients.historic.plan import TITLE_FIELD, MappingSource

from .csv_layout import MAX_PREAMBLE_LINES, ExpectedColumns, detect_layout, may_select_by_position
from .csv_text import read_csv_lines
from .local_files import list_local_files
from .unpacked import open_unpacked_files


def read_decisive_labels(source: MappingSource, expected: ExpectedColumns) -> tuple[str, ...]:
    """Return the labels on which the positions of the mapped columns depend, or none if no position counts.

    They are those of the first file that the mapping itself names, or else of the first file that it is applied to.
    """
    is_csv = source.format == "csv" and not source.uses_spark_reader and TITLE_FIELD not in expected.names
    if not is_csv or (source.header and not may_select_by_position(expected.names)):
        return ()
    for path in filter(None, (source.declared_path, source.path)):
        for file in list_local_files(path)[:1] if is_local_path(path) else ():
            # The engines report a file that cannot be read, if they need it.
            with suppress(SourceError), open_unpacked_files(file, "csv", source.sheets) as (_, files):
                text = "".join(islice(read_csv_lines(files[0], source.encoding), MAX_PREAMBLE_LINES))
                layout = detect_layout(text, source, expected)
                if expected.names <= set(layout.columns) or path == source.path:
                    return layout.labels
    return ()


def add_expected_header(source: MappingSource, expected: ExpectedColumns) -> MappingSource:
    """Return the source with an `expected_header`, if it needs one and the mapping states none."""
    if source.expected_header or not source.header:  # Lines that are merely skipped can be a title with a date.
        return source
    return replace(source, expected_header=read_decisive_labels(source, expected))
