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
from .draft_doubts import ZONE_COLUMN_SUBJECT, ZONE_SUBJECT, Answer, Doubt, DoubtMarker, DraftLine
from .draft_text import format_placeholder, to_toml_string
from .drafted_times import DetectedTimeColumns
from .sheet import CsvSample

_EXAMPLE_ZONE: Final = "Europe/Berlin"


def draft_time_section(
    sheet: CsvSample, times: DetectedTimeColumns | None, corrections: DraftCorrections, marker: DoubtMarker
) -> list[str]:
    """Draft the table `[time]`."""
    if times is None:
        advice = "no column has times in a known format: name it, and remove its [[observation]] if it has one"
        return ["[time]", f'column = ""  # {advice}', '# formats = ["dd.MM.yyyy HH:mm"]', '# zone = "Europe/Berlin"']
    names = [sheet.column_names[index] for index in times.indexes]
    if len(names) == 1:
        setting = f"column = {to_toml_string(names[0])}"
    else:
        setting = f"template = {to_toml_string(' '.join(map(format_placeholder, names)))}"
    lines = ["[time]", setting]
    lines += map(DraftLine.format, draft_time_format(times, corrections, marker, is_recent=_is_recent(sheet, times)))
    if times.has_unknown_format:
        lines.append("# guess: the times are in ISO 8601, although no known format fits most of them")
    if times.zone_column is not None:
        name = sheet.column_names[times.zone_column]
        answers = (
            Answer(f"in the zone in {name!r}", {"zone_column": name}, ("--zone-column", name)),
            Answer("in UTC", {"zone": "UTC"}, ("--zone", "UTC")),
        )
        doubt = Doubt(ZONE_COLUMN_SUBJECT, f"the time {find_time_example(sheet, times.indexes)!r:.60} can be", answers)
        lines += _draft_zone_column(name, times, marker, None if corrections.zone_column else doubt)
    elif times.zone_key:
        lines += _draft_zone_column(times.zone_key, times, marker, None)
    elif times.zone and not corrections.zone and TITLE_FIELD in sheet.column_names:
        answer = Answer(f"in {times.zone} too", {"zone": times.zone}, (f"--zone={times.zone}",))
        doubt = Doubt(ZONE_SUBJECT, "only the first table's zone is read, and the other tables can be", (answer,))
        lines.append(marker.mark(f"zone = {to_toml_string(times.zone)}", doubt))
    elif not times.values_include_time_zone:
        lines.append(draft_constant_zone(sheet, times, marker).format())
    if corrections.repeated_hour:
        lines.append(f'repeated_hour = "{corrections.repeated_hour}"')
    return lines


def _is_recent(sheet: CsvSample, times: DetectedTimeColumns) -> bool:
    """Return whether neither the first nor the last row seems to be from the last century."""
    time_format = TimeFormat((times.format,), first_year=choose_first_year())
    texts = (
        " ".join(row[index].strip() for index in times.indexes) for row in sheet.all_rows[:1] + sheet.all_rows[-1:]
    )
    with suppress(SparkRequired):
        return all(clock.year >= 2000 for text in texts if (clock := read_clock(text, time_format)))
    return False


def draft_time_format(
    times: DetectedTimeColumns, corrections: DraftCorrections, marker: DoubtMarker, *, is_recent: bool
) -> list[DraftLine]:
    """Draft `formats` and `first_year`, except for ISO 8601. The century is a doubt unless the times are recent."""
    if not times.format:
        return []
    setting = f"formats = [{', '.join(map(to_toml_string, filter(None, (times.format, times.midnight_format))))}]"
    lines = [marker.build_line(setting, times.order_doubt)]
    if times.format.count("y") != 2:
        return lines
    year = corrections.first_year or choose_first_year()
    setting = f"first_year = {year}"
    if corrections.first_year:
        return [*lines, DraftLine(setting)]
    if is_recent:
        return [*lines, DraftLine(setting, f"the two-digit years are between {year} and {year + 99}")]
    answers = tuple(
        Answer(f"from {first} to {first + 99}", {"first_year": first}, ("--first-year", str(first)))
        for first in (year, 2000, 1901)
    )
    return [*lines, marker.build_line(setting, Doubt("century", "the two-digit years can be", answers))]


def draft_constant_zone(sheet: CsvSample, times: DetectedTimeColumns, marker: DoubtMarker) -> DraftLine:
    """Draft `zone` for times without an offset. UTC stands in for an unknown zone, so that a preview is possible."""
    if times.zone:
        return DraftLine(f"zone = {to_toml_string(times.zone)}")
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


def _draft_zone_column(column: str, times: DetectedTimeColumns, marker: DoubtMarker, doubt: Doubt | None) -> list[str]:
    names = ", ".join(
        f"{to_toml_string(name)} = {to_toml_string(zone)}" for name, zone in times.zone_names if zone not in ("", name)
    )
    line = f"zone = {{ column = {to_toml_string(column)}{f', names = {{ {names} }}' if names else ''} }}"
    unknown = ", ".join([repr(name) for name, zone in times.zone_names if not zone][:5])
    remarks = [f"# rows with {unknown} are rejected until `names` has their offsets"] if unknown else []
    return [marker.mark(line, doubt), *remarks]
