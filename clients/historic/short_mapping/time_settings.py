"""Drafts the settings that say how to read a time, for readings and for registers."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC
from typing import Final
from zoneinfo import ZoneInfo

from triplewire.clients.historic.clocks import read_clock
from triplewire.clients.historic.errors import SparkRequired
from triplewire.clients.historic.plan import TITLE_FIELD, TimeFormat

from .corrections import DraftCorrections
from .date_order import choose_first_year
from .draft_doubts import ZONE_SUBJECT, Answer, Doubt, DoubtMarker, DraftLine
from .draft_text import format_placeholder, mark_guess, to_toml_string
from .drafted_times import DetectedTimeColumns
from .sheet import CsvSample

_EXAMPLE_ZONE: Final = "Europe/Berlin"


def draft_time_section(
    sheet: CsvSample, times: DetectedTimeColumns | None, corrections: DraftCorrections, marker: DoubtMarker
) -> list[str]:
    """Draft the table `[time]`."""
    if times is None:
        return [
            "[time]",
            (
                'column = ""  # no column has times in a known format: name it, and remove its [[observation]] if '
                "it has one"
            ),
            '# formats = ["dd.MM.yyyy HH:mm"]',
            '# zone = "Europe/Berlin"',
        ]
    names = [sheet.column_names[index] for index in times.indexes]
    if len(names) == 1:
        setting = f"column = {to_toml_string(names[0])}"
    else:
        setting = f"template = {to_toml_string(' '.join(map(format_placeholder, names)))}"
    lines = ["[time]", setting]
    lines += map(DraftLine.format, draft_time_format(times, corrections, marker))
    if times.has_unknown_format:
        lines.append("# guess: the times are in ISO 8601, although no known format fits most of them")
    if times.zone_column is not None:
        lines.append(_draft_zone_column_setting(sheet.column_names[times.zone_column], times))
    elif times.zone_key:
        lines.append(_draft_zone_column_setting(times.zone_key, times))
    elif not times.values_include_time_zone:
        lines.append(draft_constant_zone(sheet, times, marker).format())
    return lines


def draft_time_format(
    times: DetectedTimeColumns, corrections: DraftCorrections, marker: DoubtMarker, *, is_register: bool = False
) -> list[DraftLine]:
    """Draft `formats` and `first_year`, unless the times are in ISO 8601."""
    if not times.format:
        return []
    setting = f"formats = [{', '.join(map(to_toml_string, filter(None, (times.format, times.midnight_format))))}]"
    if times.order_doubt:
        lines = [marker.build_line(setting, times.order_doubt)]
    else:
        lines = [DraftLine(setting, times.format_guess)]
    if times.format.count("y") != 2:
        return lines
    year = corrections.first_year or choose_first_year()
    setting = f"first_year = {year}"
    if corrections.first_year:
        return [*lines, DraftLine(setting)]
    if not is_register:  # Readings are in the past, but the dates of a register can lie ahead.
        return [*lines, DraftLine(setting, f"the two-digit years are between {year} and {year + 99}")]
    answers = tuple(
        Answer(f"from {first} to {first + 99}", {"first_year": first}, ("--first-year", str(first)))
        for first in (year, 2000, 1901)
    )
    return [*lines, marker.build_line(setting, Doubt("century", "the two-digit years can be", answers))]


def draft_constant_zone(sheet: CsvSample, times: DetectedTimeColumns, marker: DoubtMarker) -> DraftLine:
    """Draft `zone` for times without an offset. UTC stands in for an unknown zone, so that a preview is possible."""
    if times.zone:
        reason = "all tables have the zone of the first" if TITLE_FIELD in sheet.column_names else ""
        return DraftLine(f"zone = {to_toml_string(times.zone)}", reason)
    remark = ""
    if times.unresolved_time_zone_text:
        remark = f", and only says {times.unresolved_time_zone_text!r:.80}"
    elif len(sheet.lines_above_data) > 1 + len(sheet.unit_rows_below_header):
        remark = ", unless it does so above the table"
    text = find_time_example(sheet, times.indexes)
    in_utc, in_other_zone = "in UTC", f"in another zone, such as {_EXAMPLE_ZONE}"
    with suppress(SparkRequired, OverflowError):
        if clock := read_clock(text, TimeFormat((times.format,) if times.format else ())):
            other_time = clock.replace(tzinfo=ZoneInfo(_EXAMPLE_ZONE)).astimezone(UTC)
            in_utc, in_other_zone = f"{clock:%H:%M} UTC", f"{other_time:%H:%M} UTC, as in {_EXAMPLE_ZONE}"
    answers = tuple(
        Answer(meaning, {"zone": zone}, ("--zone", zone))
        for meaning, zone in ((in_utc, "UTC"), (in_other_zone, _EXAMPLE_ZONE))
    )
    question = f"the file does not state its time zone{remark}, so {text!r:.60} can be"
    return marker.build_line('zone = "UTC"', Doubt(ZONE_SUBJECT, question, answers))


def find_time_example(sheet: CsvSample, indexes: Sequence[int]) -> str:
    """Return the first time in some columns, as the file has it."""
    texts = (" ".join(row[index].strip() for index in indexes) for row in sheet.first_data_rows)
    return next((text for text in texts if text.strip()), "")


def _draft_zone_column_setting(column: str, times: DetectedTimeColumns) -> str:
    names = ", ".join(
        f"{to_toml_string(name)} = {to_toml_string(zone)}" for name, zone in times.zone_names if zone not in ("", name)
    )
    line = f"zone = {{ column = {to_toml_string(column)}{f', names = {{ {names} }}' if names else ''} }}"
    if unknown := [name for name, zone in times.zone_names if not zone]:
        return f"{line}  # rows with {', '.join(map(repr, unknown[:5]))} are rejected until `names` has their offsets"
    return mark_guess(line, "" if times.zone_key else "the column has the zone of the clock")
