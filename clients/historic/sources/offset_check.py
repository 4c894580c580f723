"""Compares the UTC offset that each CSV file states with the zone of the mapping, for both engines.

A mapping is drafted from one file and then used for others, which may have been exported with another offset.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from datetime import UTC, datetime
from functools import cache
from pathlib import PurePath
from typing import Final

from triplewire.broker.values.zones import parse_zone
from triplewire.clients.historic.plan import FILE_NAME_FIELD, TimeFormat

from .csv_layout import CsvLayout, ExpectedColumns
from .utc_offsets import find_offset_in_label, find_offsets_above_table

WRONG_ZONE_TAG: Final = "wrong zone: "
"""The start of a note about a contradiction, by which the commands make it a warning."""
_TIME_WITH_OFFSET_REGEX: Final = re.compile(r":[0-9.,]+ ?(?:[AP]M ?)?(?:Z|UTC|GMT|[+-][0-9])", re.IGNORECASE)


class OffsetCheck:
    """A collector of the files of one source whose stated offset the mapping's zone never has."""

    def __init__(self, expected: ExpectedColumns) -> None:
        self._expected = expected
        self._files_by_contradiction: dict[tuple[str, str], dict[str, None]] = {}

    def add_file(self, path: str, layout: CsvLayout) -> None:
        """Compare the offsets in the preamble of a file with the zone that the mapping gives its times."""
        time_indexes = [index for index, name in enumerate(layout.columns) if name in self._expected.time_column_names]
        first_time = " ".join(layout.first_row[index] for index in time_indexes if index < len(layout.first_row))
        if not time_indexes or _TIME_WITH_OFFSET_REGEX.search(first_time):
            return
        file = PurePath(path)
        column, offsets = _find_stated_offsets(layout, time_indexes)
        for time_format in self._expected.time_formats:
            for place, offset in offsets.items():
                cells = {column: place, FILE_NAME_FIELD: PurePath(file.name.removesuffix(".gz")).stem}
                zone = _find_applied_zone(time_format, cells)
                if offset and zone and not _has_offset(zone, offset):
                    self._files_by_contradiction.setdefault((offset, zone), {})[file.name] = None

    def describe_contradictions(self) -> list[str]:
        """Return a note for each pair of a stated offset and a zone, with the first of its files."""
        notes = []
        for (offset, zone), files in sorted(self._files_by_contradiction.items()):
            subject = f"{min(files)} states" if len(files) == 1 else f"{min(files)} and {len(files) - 1} more state"
            notes.append(
                f"{WRONG_ZONE_TAG}{subject} the offset {offset}, but the mapping's `zone` is {zone}, which would "
                "shift the times"
            )
        return notes


def _find_stated_offsets(layout: CsvLayout, time_indexes: list[int]) -> tuple[str, dict[str, str]]:
    """Return the result of `find_offsets_above_table`. As in a draft, the label of a time column comes first."""
    for label in _list_time_labels(layout, time_indexes):
        if offset := find_offset_in_label(label):
            return "", {"": offset}
    records = [[cell.strip() for cell in cells] for cells in layout.preamble_cells]
    return find_offsets_above_table(records, layout.columns)


def _list_time_labels(layout: CsvLayout, time_indexes: list[int]) -> Iterator[str]:
    for cells in (layout.columns, *layout.unit_rows):
        yield from (cells[index] for index in time_indexes if index < len(cells))


def _find_applied_zone(time_format: TimeFormat, cells: dict[str, str]) -> str:
    """Return the zone of the rows that have `cells`, or "" if none applies or it depends on other cells."""
    if time_format.formats and all(format_.startswith("epoch_") for format_ in time_format.formats):
        return ""
    if time_format.zone_field is None:
        return time_format.zone
    return dict(time_format.zone_names).get(cells.get(time_format.zone_field.name, ""), "")


@cache
def _has_offset(zone: str, offset: str) -> bool:
    """Return whether a zone has had an offset in the winter or the summer of any year since 1970."""
    rules = parse_zone(zone)
    years = range(1970, datetime.now(UTC).year + 1)
    offsets = {datetime(year, month, 15, tzinfo=rules).utcoffset() for year in years for month in (1, 7)}
    return parse_zone(offset).utcoffset(None) in offsets
