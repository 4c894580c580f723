"""Decides from the order of rows which times are in the second of the two equal hours when daylight saving time ends.

Within one series (a sensor and its property), the first time that is not later than its predecessor starts the second
hour. If the rows are sorted by wall-clock time, the second row of each equal pair is in the second hour.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, date, datetime, timedelta, timezone
from functools import cache
from itertools import pairwise
from typing import Final

from triplewire.broker.values.zones import parse_zone
from triplewire.clients.historic.plan import (
    MappingPlan,
    SourceFieldReference,
    StringTemplate,
    TimeFormat,
    list_field_references,
)

from .time_patterns import UNIT_EXPONENT_BY_EPOCH_FORMAT

REPEATED_HOUR_ANSWERS: Final = (
    ' in summer time, or an hour later in winter time. Write repeated_hour = "first" or "second" under [time], as '
    "--repeated-hour does in a draft, or a fixed offset as `zone` if the clock never changes"
)
"""The end of the doubt about such a time. The web interface offers its own answers in place of this text."""
_MICROSECONDS_PER_HOUR: Final = 3_600_000_000
_HOUR_PATTERN_LETTERS: Final = frozenset("HhKk")
_DST_SEARCH_FIRST_DAY: Final = date(1970, 1, 1).toordinal()
_DST_SEARCH_END_DAY: Final = date(2038, 1, 1).toordinal()


@dataclass(frozen=True, slots=True)
class DaylightSavingTransitionRow:
    """A row near the end of daylight saving time: its file position, its wall-clock time, and whether that repeats."""

    file_uri: str
    file_split_offset: int
    row_index: int
    wall_time_us: int
    wall_time_occurs_twice: bool
    series: str = ""


def find_rows_in_second_occurrence(
    rows: Iterable[DaylightSavingTransitionRow],
) -> tuple[set[DaylightSavingTransitionRow], list[DaylightSavingTransitionRow]]:
    """Return the rows in the second occurrence of the hour that repeats when daylight saving time ends.

    The second result lists the rows for which the order in the file does not show which occurrence is meant.
    """
    rows_by_series: dict[tuple[str, str], list[DaylightSavingTransitionRow]] = defaultdict(list)
    for row in sorted(rows, key=lambda row: (row.file_uri, row.file_split_offset, row.row_index)):
        rows_by_series[row.file_uri, row.series].append(row)
    second_hour_rows: set[DaylightSavingTransitionRow] = set()
    ambiguous_rows: list[DaylightSavingTransitionRow] = []
    for series_rows in rows_by_series.values():
        for night in _group_rows_by_dst_night(series_rows):
            second_of_night, ambiguous_of_night = _disambiguate_dst_night(night)
            second_hour_rows.update(second_of_night)
            ambiguous_rows += ambiguous_of_night
    return second_hour_rows, ambiguous_rows


def settle_ambiguous_rows(
    rows: Sequence[DaylightSavingTransitionRow], repeated_hour: str
) -> tuple[Sequence[DaylightSavingTransitionRow], Sequence[DaylightSavingTransitionRow]]:
    """Apply the setting `repeated_hour` to rows whose order does not show which hour is meant.

    Returns:
        The rows that are in the second hour, and those that remain a doubt.
    """
    if repeated_hour == "second":
        return rows, ()
    if repeated_hour == "first":
        return (), ()
    return (), rows


def describe_ambiguous_rows(rows: Sequence[DaylightSavingTransitionRow], file_name: str) -> str:
    """Return the doubt about rows whose order does not show which hour is meant. `file_name` has the first of them."""
    wall_time = datetime(1970, 1, 1, tzinfo=UTC) + timedelta(microseconds=rows[0].wall_time_us)
    count_phrase = "1 time is" if len(rows) == 1 else f"{len(rows):,} times are"
    return (
        f"{count_phrase} in the hour that repeats when daylight saving time ends, and the row order does not "
        f"show which occurrence is meant: {wall_time:%Y-%m-%d %H:%M} in {file_name} can be{REPEATED_HOUR_ANSWERS}"
    )


def _group_rows_by_dst_night(
    rows: Sequence[DaylightSavingTransitionRow],
) -> Iterable[list[DaylightSavingTransitionRow]]:
    night: list[DaylightSavingTransitionRow] = []
    for row in rows:
        if night and abs(row.wall_time_us - night[-1].wall_time_us) > 4 * _MICROSECONDS_PER_HOUR:
            yield night
            night = []
        night.append(row)
    if night:
        yield night


def _disambiguate_dst_night(
    night: list[DaylightSavingTransitionRow],
) -> tuple[list[DaylightSavingTransitionRow], list[DaylightSavingTransitionRow]]:
    """Use the row order to find the rows in the second occurrence of the hour that daylight saving time repeats.

    Return these rows, and the rows that stay ambiguous.

    The file may list its newest row first.
    """
    directions = [
        (next_row.wall_time_us > previous_row.wall_time_us) - (next_row.wall_time_us < previous_row.wall_time_us)
        for previous_row, next_row in pairwise(night)
    ]
    ordered = night[::-1] if sum(directions) < 0 else night
    repeated_rows = [row for row in ordered if row.wall_time_occurs_twice]
    pairs = {
        row.wall_time_us: row
        for previous_row, row in pairwise(repeated_rows)
        if row.wall_time_us == previous_row.wall_time_us
    }
    if len(pairs) > 1 and all(
        previous_row.wall_time_us <= row.wall_time_us for previous_row, row in pairwise(repeated_rows)
    ):
        return list(pairs.values()), [row for row in repeated_rows if row.wall_time_us not in pairs]
    second_hour_rows: list[DaylightSavingTransitionRow] = []
    previous: DaylightSavingTransitionRow | None = None
    for row in ordered:
        if not row.wall_time_occurs_twice:
            previous = None
            continue
        if second_hour_rows or (previous is not None and row.wall_time_us <= previous.wall_time_us):
            second_hour_rows.append(row)
        previous = row
    return second_hour_rows, [] if second_hour_rows else repeated_rows


def find_dst_ambiguous_columns(
    mapping: MappingPlan, source: str
) -> list[tuple[SourceFieldReference, TimeFormat, tuple[SourceFieldReference, ...]]]:
    """Find the time columns whose local times can occur twice, when daylight saving time ends.

    Each comes with its format and with the columns that identify a row's time series, such as the sensor.
    """
    series_by_time: dict[tuple[SourceFieldReference, TimeFormat], dict[SourceFieldReference, None]] = {}
    for rule in mapping.rules:
        if rule.source_name != source or not isinstance(rule.subject.expression, StringTemplate):
            continue
        references = list_field_references(rule.subject.expression)
        for time in references:
            if isinstance(time.value_format, TimeFormat) and can_be_dst_ambiguous(time.value_format):
                series_references = [
                    reference for reference in references if not isinstance(reference.value_format, TimeFormat)
                ]
                series_by_time.setdefault((replace(time, value_format=None), time.value_format), {}).update(
                    dict.fromkeys(series_references)
                )
    return [(time, time_format, tuple(series)) for (time, time_format), series in series_by_time.items()]


@cache
def can_be_dst_ambiguous(time_format: TimeFormat) -> bool:
    """Return whether a time in this format can occur twice, when daylight saving time ends.

    A date counts as midnight, and an epoch count is never ambiguous.
    """
    wall_time_patterns = [pattern for pattern in time_format.formats if pattern not in UNIT_EXPONENT_BY_EPOCH_FORMAT]
    if not time_format.zone or (time_format.formats and not wall_time_patterns):
        return False
    if time_format.zone_field is not None:
        return True
    zone = parse_zone(time_format.zone)
    if isinstance(zone, timezone):  # a fixed offset
        return False
    if wall_time_patterns and not any(_HOUR_PATTERN_LETTERS & set(pattern) for pattern in wall_time_patterns):
        days = (date.fromordinal(day) for day in range(_DST_SEARCH_FIRST_DAY, _DST_SEARCH_END_DAY))
        return any(wall_time_occurs_twice(datetime(day.year, day.month, day.day, tzinfo=zone)) for day in days)
    return any(
        datetime(year, 1, 1, tzinfo=zone).utcoffset() != datetime(year, 7, 1, tzinfo=zone).utcoffset()
        for year in range(1970, 2038)
    )


def wall_time_occurs_twice(wall_time: datetime) -> bool:
    """Return whether the clocks of a time's zone show that time twice."""
    first_offset = wall_time.utcoffset()
    second_offset = wall_time.replace(fold=1).utcoffset()
    return first_offset is not None and second_offset is not None and first_offset > second_offset
