"""Compares the UTC offset that each CSV file states with the zone of the mapping, for both engines.

A mapping is drafted from one file and then used for others, which may have been exported with another offset. In a
zone with daylight saving time, the offset depends on the date, so it is compared at the times of the file's first rows.
For a longer local file, it is also compared once for each day between the first rows and the last row.
"""

from __future__ import annotations

import csv
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from functools import cache, partial
from pathlib import Path
from typing import Final

from triplewire.broker.values.zones import parse_zone
from triplewire.clients.historic.clocks import read_clock
from triplewire.clients.historic.errors import SourceError, SparkRequired
from triplewire.clients.historic.origins import FileOrigins
from triplewire.clients.historic.plan import FILE_NAME_FIELD, SourceFieldReference, TimeFormat

from .csv_layout import CsvLayout, ExpectedColumns, create_csv_reader
from .unpacked import build_file_name_cell, decode_content, open_source_file
from .utc_offsets import find_offset_in_label, find_offsets_above_table

_BLOCK_CHARS: Final = 1 << 20
_TAIL_CHARS: Final = 16 << 10
_TIME_WITH_OFFSET_REGEX: Final = re.compile(r":[0-9.,]+ ?(?:[AP]M ?)?(?:Z|UTC|GMT|[+-][0-9])", re.IGNORECASE)


class OffsetCheck:
    """A collector of the files of one source that state an offset which contradicts the mapping's zone."""

    def __init__(self, expected: ExpectedColumns, origins: FileOrigins) -> None:
        self._origins = origins
        self._expected = expected
        self._files_by_contradiction: dict[tuple[str, str], dict[str, datetime | None]] = {}

    def add_file(self, file: Path, layout: CsvLayout) -> None:
        """Compare the offsets in the preamble of a file with the zone that the mapping gives its times."""
        time_indexes = [index for index, name in enumerate(layout.columns) if name in self._expected.time_column_names]
        first_row = next(iter(layout.first_rows), ())
        first_time = " ".join(first_row[index] for index in time_indexes if index < len(first_row))
        if not time_indexes or _TIME_WITH_OFFSET_REGEX.search(first_time):
            return
        column, offsets = _find_stated_offsets(layout, time_indexes)
        read_last_rows = cache(partial(_read_last_rows, file, layout))
        for time, time_format in self._expected.times:
            for place, offset in offsets.items():
                zone = _find_applied_zone(time_format, {column: place, FILE_NAME_FIELD: build_file_name_cell(file)})
                if not offset or not zone:
                    continue
                first_times = _read_wall_times(layout, layout.first_rows, (column, place), time, time_format)
                later_days = []
                if first_times and len(_list_offsets_since_1970(zone)) > 1:
                    last_times = _read_wall_times(layout, read_last_rows(), (column, place), time, time_format)
                    later_days = _list_days_between(first_times, last_times)
                if not _has_offset(zone, offset, first_times + later_days):
                    files = self._files_by_contradiction.setdefault((offset, zone), {})
                    wall_times = first_times + later_days
                    example = next((each for each in wall_times if not _has_offset(zone, offset, [each])), None)
                    files[self._origins.find_short_name(file)] = example

    def describe_contradictions(self) -> list[str]:
        """Return a doubt for each pair of a stated offset and a zone, with the first of its files."""
        doubts = []
        for (offset, zone), files in sorted(self._files_by_contradiction.items()):
            subject = f"{min(files)} states" if len(files) == 1 else f"{min(files)} and {len(files) - 1} more state"
            readings = ""
            if (time := files[min(files)]) is not None:
                stated, mapped = (time.replace(tzinfo=parse_zone(name)).astimezone(UTC) for name in (offset, zone))
                readings = (
                    f": {time:%Y-%m-%d %H:%M} is {stated:%H:%M} UTC by the file, and {mapped:%H:%M} by the mapping"
                )
            doubts.append(
                f"{subject} the offset {offset}, but the mapping's `zone` is {zone}{readings}. If the file is right, "
                f'write zone = "{offset}"'
            )
        return doubts


def _find_stated_offsets(layout: CsvLayout, time_indexes: list[int]) -> tuple[str, dict[str, str]]:
    """Return the result of `find_offsets_above_table`. As in a draft, the label of a time column comes first."""
    for label in _list_time_labels(layout, time_indexes):
        if offset := find_offset_in_label(label):
            return "", {"": offset}
    records = [[cell.strip() for cell in cells] for cells in layout.preamble_cells]
    return find_offsets_above_table(records, layout.columns)


def _list_time_labels(layout: CsvLayout, time_indexes: list[int]) -> Iterator[str]:
    header_lines = list(zip(*layout.header.columns, strict=True))
    for cells in (layout.columns, *header_lines[layout.header.main + 1 :]):
        yield from (cells[index] for index in time_indexes if index < len(cells))


def _find_applied_zone(time_format: TimeFormat, cells: dict[str, str]) -> str:
    """Return the zone of the rows that have `cells`, or "" if none applies or it depends on other cells."""
    if time_format.formats and all(format_.startswith("epoch_") for format_ in time_format.formats):
        return ""
    if time_format.zone_field is None:
        return "" if time_format.needs_offset else time_format.zone
    return dict(time_format.zone_names).get(cells.get(time_format.zone_field.name, ""), "")


def _read_last_rows(file: Path, layout: CsvLayout) -> list[list[str]]:
    """Return the last rows of a file, or no rows if the file is remote or damaged. The import reports the damage."""
    tail = ""
    try:
        with open_source_file(file) as (content, _):
            text = decode_content(content, "utf-8", "replace")
            while block := text.read(_BLOCK_CHARS):
                tail = (tail + block)[-_TAIL_CHARS:]
        lines = tail.splitlines()[1:]  # the first may be cut off
        return list(create_csv_reader(lines, layout.delimiter))
    except (SourceError, csv.Error):
        return []


def _list_days_between(first_times: list[datetime], last_times: list[datetime]) -> list[datetime]:
    """Return a time for each day between a file's first rows and its last row, which can be earlier or later."""
    if not last_times:
        return []
    start, end = sorted((first_times[-1], last_times[-1]))
    return [start + timedelta(days=day) for day in range((end - start).days)] + [end]


def _read_wall_times(
    layout: CsvLayout,
    rows: Iterable[Sequence[str]],
    place_cell: tuple[str, str],
    time: SourceFieldReference,
    time_format: TimeFormat,
) -> list[datetime]:
    """Return the valid times of the rows that have `place_cell`, which is a column and its value."""
    column, place = place_cell
    wall_times = []
    for cells in rows:
        row = dict(zip(layout.columns, map(str.strip, cells), strict=False))
        if (
            row.get(column, "") == place
            and (wall_time := read_row_time(row, time, time_format))
            and not wall_time.tzinfo
        ):
            wall_times.append(wall_time)
    return wall_times


def read_row_time(row: Mapping[str, str], time: SourceFieldReference, time_format: TimeFormat) -> datetime | None:
    """Return the time of a row, or None if it is invalid or only Spark can parse it."""
    parts = time.concatenated_pieces or (time,)
    text = "".join(part if isinstance(part, str) else row.get(part.name, "") for part in parts)
    try:
        return read_clock(text, time_format)
    except SparkRequired:
        return None


def _has_offset(zone: str, offset: str, wall_times: list[datetime]) -> bool:
    """Return whether a zone has an offset at all the given times, or if there are none, at any time."""
    stated_offset = parse_zone(offset).utcoffset(None)
    if not wall_times:
        return stated_offset in _list_offsets_since_1970(zone)
    rules = parse_zone(zone)
    # A time in the repeated hour of autumn has both offsets.
    return all(
        stated_offset in (time.replace(tzinfo=rules, fold=fold).utcoffset() for fold in (0, 1)) for time in wall_times
    )


@cache
def _list_offsets_since_1970(zone: str) -> set[timedelta | None]:
    rules = parse_zone(zone)
    years = range(1970, datetime.now(UTC).year + 1)
    return {datetime(year, month, 15, tzinfo=rules).utcoffset() for year in years for month in (1, 7)}
