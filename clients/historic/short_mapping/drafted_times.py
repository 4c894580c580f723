"""Detects the time columns of a table, their format and their zone."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import chain
from typing import Final
from zoneinfo import available_timezones

from triplewire.broker.values.times import normalize_spaces
from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.execution.time_patterns import (
    ISO_TIME_PATTERN,
    ISO_VARIANT_REPLACEMENTS,
    UTC_OFFSET_PATTERN,
)
from triplewire.clients.historic.sources.utc_offsets import (
    GMT_OFFSET_REGEX,
    OFFSET_NAME_REGEX,
    find_offset_in_label,
    normalize_stated_offset,
)

from .corrections import DraftCorrections
from .date_order import DateOrder, settle_date_order
from .draft_doubts import Doubt
from .sheet import CsvSample
from .stated_offsets import find_stated_offsets

_MIN_MATCHING_CELL_FRACTION: Final = 0.9
_DATE_PATTERN: Final = (
    r"(?P<a>[0-9]{1,4})(?P<mark>[-./]| (?=[A-Za-z]))(?P<b>[0-9]{1,2}|[A-Za-z]{3})(?P=mark)(?P<c>[0-9]{2,4})"
)
_TIME_OF_DAY_PATTERN: Final = (
    r"(?P<hour>[0-9]{1,2})(?P<tick>[:.])[0-9]{2}(?P<second>(?P=tick)[0-9]{2})?"
    r"(?P<fraction>[.,][0-9]+)?(?P<half> *[AaPp][Mm])?"
)
_DATE_TIME_REGEX: Final = re.compile(
    rf"{_DATE_PATTERN}(?:(?P<gap>[T ]+|, +){_TIME_OF_DAY_PATTERN}(?P<offset> ?{UTC_OFFSET_PATTERN})?)?"
)
_TIME_OF_DAY_REGEX: Final = re.compile(_TIME_OF_DAY_PATTERN)
# Also a time with words in any language, or a range of times, but not a MAC address or a name such as B1:10.
_LOOSE_TIME_OF_DAY_REGEX: Final = re.compile(
    r"[^0-9:]*(?<![A-Za-z])[0-2]?[0-9]:[0-5][0-9](?::[0-5][0-9])?(?:[^0-9:].*)?"
)
_HHMM_REGEX: Final = re.compile(r"(?:[01][0-9]|2[0-3])[0-5][0-9]|2400")
_HHMMSS_REGEX: Final = re.compile(r"(?:[01][0-9]|2[0-3])[0-5][0-9][0-5][0-9]")
_DIGITS_ONLY_FORMAT_BY_LENGTH: Final = {
    8: "yyyyMMdd",
    10: "yyyyMMddHH",
    12: "yyyyMMddHHmm",
    14: "yyyyMMddHHmmss",
}
_EPOCH_FORMAT_BY_LENGTH: Final = {10: "epoch_s", 13: "epoch_ms", 16: "epoch_us", 19: "epoch_ns"}
# The day and the hour matter too, because Unix times start with 18 from 2027 on.
_DIGITS_ONLY_DATE_REGEX: Final = re.compile(
    r"(?:18|19|20)\d\d(?:0[1-9]|1[0-2])(?:[0-2]\d|3[01])(?:(?:[01]\d|2[0-4])\d*)?"
)
_UNIX_TIME_HEADER_REGEX: Final = re.compile(
    r"(?i)\b(?:unix[ _]?)?(?:time(?:[ _]?stamp)?|date(?:[ _]?time)?|epoch|ts|dt|t)\b"
)
_FORMAT_BY_TEXT_PATTERN: Final = {
    r"[0-9]{8}:[0-9]{4}": "yyyyMMdd:HHmm",
    r"[12][0-9]{9}\.[0-9]+": "epoch_s",
    r"[12][0-9]{3}-(?:0[1-9]|1[0-2])": "yyyy-MM",
    r"[12][0-9]{3}-[01][0-9]-[0-3][0-9]T[0-2][0-9]": "yyyy-MM-dd'T'HH",
}
_UTC_OR_GMT_REGEX: Final = re.compile(r"(?i)(?<![a-z])(?:GMT|UTC)(?![a-z])")
_IANA_ZONE_NAME: Final = re.compile(r"\b[A-Z][A-Za-z]+/[A-Z][A-Za-z_/-]+")
# Unambiguous abbreviations, accepted alone or in brackets. A summer abbreviation means a logger that never changes
# its offset.
_ZONE_BY_ABBREVIATION: Final = {
    **{name: name for name in ("CET", "EET", "WET")},
    "EST": "Etc/GMT+5",
    "EDT": "Etc/GMT+4",
    "MST": "Etc/GMT+7",
    "MDT": "Etc/GMT+6",
    "PST": "Etc/GMT+8",
    "PDT": "Etc/GMT+7",
}
_KNOWN_ZONE_ABBREVIATION_REGEX: Final = re.compile(rf"(?:^|[(\[])({'|'.join(_ZONE_BY_ABBREVIATION)})(?:$|[)\]])")
_TIME_ZONE_HEADER_REGEX: Final = re.compile(r"(?i)\s*(?:tz|tz_?cd|time ?zone)\b")
_HOUR_HEADER_REGEX: Final = re.compile(r"(?i)(?:hh|h|hr|hour|heure|stunde|uur|hora|ora|godzina|hodina|timme|tunti)")
_TIME_HEADER_REGEX: Final = re.compile(
    r"(?i)(?:(?:utc|lst)[ _])?(?:time|zeit|uhrzeit|tijd|tid|klo|hhmm|heure|hora|ora)(?: utc)?"
)
_ISO_FORMAT: Final = "iso"
_DECIMAL_COMMA_REGEX: Final = re.compile(r"-?[0-9]+,[0-9]{1,2}")
_DIGIT_REGEX: Final = re.compile(r"[0-9]")
_MIDNIGHT_REGEX: Final = re.compile(r",?[ T](?:0?0:00(?::00(?:\.0+)?)?|12:00(?::00)? AM)$")
_HEADER_REGEX_BY_DATE_FIELD: Final = {
    "yyyy": re.compile(r"(?i)year|yyyy|yr|jahr|jaar|ann[\u00e9e]e"),
    "M": re.compile(r"(?i)month|mo|monat|maand|mois"),
    "d": re.compile(r"(?i)day|dy|tag|dag|jour"),
    "H": _HOUR_HEADER_REGEX,
    "m": re.compile(r"(?i)minute|minuut"),
    "s": re.compile(r"(?i)second|sekunde|seconde"),
}
_ANY_ZONE_ABBREVIATION_REGEX: Final = re.compile(r"\b(?:UTC|[A-Z]{1,2}[SDEM]T|MES?Z)\b")


@dataclass(frozen=True, slots=True)
class DetectedTimeColumns:
    """The columns that hold a table's times, with their format and zone. An empty `format` means ISO 8601."""

    indexes: tuple[int, ...]
    format: str
    values_include_time_zone: bool = False
    zone: str = ""
    zone_column: int | None = None
    zone_names: tuple[tuple[str, str], ...] = ()
    """Each value of the zone column with its zone, which is empty if the value is unknown."""
    zone_key: str = ""
    """In place of a zone column, the column of places or `$file`, if each place or file states its own offset."""
    unresolved_time_zone_text: str = ""
    """What the file states about its zone, if that does not identify one zone."""
    date_order: str = ""
    """The order of the fields, such as `dmy`, if the format had left it open."""
    order_doubt: Doubt | None = None
    midnight_format: str = ""
    """The format of the cells that have only a date, as spreadsheets write midnight, or an empty string."""
    has_unknown_format: bool = False
    """Whether the user has chosen the columns, and their format is neither detected nor given."""

    @property
    def all_indexes(self) -> tuple[int, ...]:
        """The columns of the time, and then that of its zone, if there is one."""
        return self.indexes if self.zone_column is None else (*self.indexes, self.zone_column)


def list_time_candidates(sheet: CsvSample) -> list[DetectedTimeColumns]:
    """List the columns, and the combinations of columns, that hold times. The most plausible come first.

    The order of day and month and the zone are left to `complete_time_columns`.
    """
    names = (*sheet.short_names, *sheet.column_names[len(sheet.short_names) :])
    columns = [_read_cells(sheet, index) for index in range(len(names))]
    timestamps = {
        index: times
        for index, cells in enumerate(columns)
        if (times := _detect_column_time_format(index, list(filter(None, cells)), names[index])) is not None
    }
    dates = {
        index: date_format
        for index, times in timestamps.items()
        if (date_format := _detect_date_format(times, list(filter(None, columns[index]))))
    }
    clocks = {
        index: clock_format
        for index, cells in enumerate(columns)
        if index not in timestamps and (clock_format := _detect_time_of_day_format(names[index], cells))
    }

    def rank(index: int) -> tuple[bool, bool]:
        has_zone = index in timestamps and timestamps[index].values_include_time_zone
        return not has_zone, not _UTC_OR_GMT_REGEX.search(names[index])

    candidates = [timestamps[index] for index in sorted(timestamps.keys() - dates, key=lambda i: (rank(i), i))]
    for date_index, clock_index in zip(sorted(dates, key=rank), sorted(clocks, key=rank), strict=False):
        combined_format = f"{dates[date_index]} {clocks[clock_index]}"
        candidates.append(DetectedTimeColumns((date_index, clock_index), combined_format))
    candidates += [timestamps[index] for index in sorted(dates, key=rank)]
    date_parts = _detect_date_field_columns(names, columns)
    if date_parts is not None:
        if clocks and date_parts.format.endswith(" d"):
            index = min(clocks, key=rank)
            date_parts = DetectedTimeColumns((*date_parts.indexes, index), f"{date_parts.format} {clocks[index]}")
        candidates.append(date_parts)
    if 0 in dates or (date_parts is not None and 0 in date_parts.indexes):
        candidates.sort(key=lambda times: 0 not in times.indexes)  # Other times are details, such as that of a maximum.
    return sorted(candidates, key=lambda times: may_have_other_epoch(times, names[times.indexes[0]]))


def may_have_other_epoch(times: DetectedTimeColumns, name: str) -> bool:
    """Return whether only their size suggests that numbers are Unix times. Some loggers count from 1990 or 2000."""
    return times.format.startswith("epoch") and not _UNIX_TIME_HEADER_REGEX.search(name.replace("_", " "))


def _read_cells(sheet: CsvSample, index: int) -> list[str]:
    return list(map(normalize_spaces, sheet.column_cells(index)))


def has_only_dates(sheet: CsvSample, times: DetectedTimeColumns) -> bool:
    """Return whether the times in some columns lack a time of day."""
    return bool(_detect_date_format(times, list(filter(None, _read_cells(sheet, times.indexes[0])))))


def is_date(text: str) -> bool:
    """Return whether a text is a date in a known format, with or without a time. A Unix time is just a number."""
    return not (_detect_cell_time_format(normalize_spaces(text)) or "epoch").startswith("epoch")


def is_time_of_day(text: str) -> bool:
    """Return whether a text is a time of day, even if its format is unknown."""
    return bool(_LOOSE_TIME_OF_DAY_REGEX.fullmatch(text))


def is_time_of_day_header(header: str) -> bool:
    """Return whether a column is named like a time of day."""
    return bool(_TIME_HEADER_REGEX.fullmatch(header))


def detect_format_of_columns(sheet: CsvSample, indexes: tuple[int, ...]) -> DetectedTimeColumns:
    """Detect the format of the time columns that the user has chosen: a time, or a date and a time of day."""
    cells = list(filter(None, _read_cells(sheet, indexes[0])))
    unknown = DetectedTimeColumns(indexes, "", has_unknown_format=True)
    times = _detect_column_time_format(indexes[0], cells, "time") or unknown
    if len(indexes) == 1:
        return times
    date_format = _detect_date_format(times, cells)
    clock_cells = _read_cells(sheet, indexes[1])
    clock_format = _detect_time_of_day_format("time", clock_cells) or _detect_time_of_day_format("hour", clock_cells)
    if times.has_unknown_format or len(indexes) > 2 or not date_format or not clock_format:
        return unknown
    return DetectedTimeColumns(indexes, f"{date_format} {clock_format}")


def complete_time_columns(
    times: DetectedTimeColumns, sheet: CsvSample, corrections: DraftCorrections
) -> DetectedTimeColumns:
    """Return `times` with the order of day and month, and with the zone, unless the user has corrected them."""
    if corrections.time_format:
        has_zone = corrections.time_format.startswith("epoch") or "X" in corrections.time_format
        times = DetectedTimeColumns(times.indexes, corrections.time_format, has_zone)
    else:
        times = _add_date_order(times, sheet, corrections.date_order)
    if times.values_include_time_zone:
        return times
    times = _add_midnight_format(times, sheet)
    if corrections.zone:
        return replace(times, zone=corrections.zone)
    if not corrections.zone_column:
        return _add_zone_column(times, sheet, range(len(sheet.column_names))) or _add_detected_time_zone(times, sheet)
    if chosen := _add_zone_column(times, sheet, sheet.find_columns([corrections.zone_column])):
        return chosen
    raise SourceError(f"the column {corrections.zone_column!r} has no time zones, or the header of the times has one")


def _add_midnight_format(times: DetectedTimeColumns, sheet: CsvSample) -> DetectedTimeColumns:
    """Return `times` with a format for dates without a time of day, if the column has such cells."""
    match = re.match(r"([dMy]+[-./ ][dMy]+[-./ ][dMy]+)\W.*[Hh]", times.format)
    if match and len(times.indexes) == 1:
        cells = sheet.distinct_column_cells(times.indexes[0])
        if any(re.fullmatch(_DATE_PATTERN, cell) for cell in cells):
            return replace(times, midnight_format=match[1])
    return times


def _detect_date_field_columns(names: Sequence[str], columns: Sequence[Sequence[str]]) -> DetectedTimeColumns | None:
    """Detect times whose year, month, day, and optionally hour, minute and second are in columns with such names."""
    numeric_columns = [index for index, cells in enumerate(columns) if "".join(cells).isdigit()]
    parts: dict[str, int] = {}
    for letters, name_regex in _HEADER_REGEX_BY_DATE_FIELD.items():
        part_index = next((index for index in numeric_columns if name_regex.fullmatch(names[index])), None)
        # An abbreviation such as `mm` is a month or a minute only if it directly follows the previous part.
        following = [index for index in numeric_columns if not parts or index == [*parts.values()][-1] + 1]
        if part_index is None:
            part_index = next(
                (index for index in following if re.fullmatch(rf"(?i)#? ?{letters[0]}{{2,4}}", names[index])),
                None,
            )
        if part_index is None:
            break
        parts[letters] = part_index
    if "M" not in parts:
        return None
    time_format = " ".join(parts)
    if all(len(cell) == 2 for cell in columns[parts["yyyy"]]):
        time_format = time_format.replace("yyyy", "yy")
    return DetectedTimeColumns(tuple(parts.values()), time_format)


def _detect_date_format(times: DetectedTimeColumns, cells: Sequence[str]) -> str:
    """Return the pattern of a column that has only dates, or else an empty string.

    Spreadsheets and databases write a date as midnight, which then is a constant text in the pattern.
    """
    midnights = {match and match[0] for match in map(_MIDNIGHT_REGEX.search, filter(_DIGIT_REGEX.match, cells))}
    if len(midnights) == 1 and (midnight := midnights.pop()):
        cells = [cell.removesuffix(midnight) for cell in cells]
        dates = _detect_column_time_format(times.indexes[0], cells)
        date_format = "" if dates is None else _detect_date_format(dates, cells)
        return date_format and f"{date_format}'{midnight}'"
    if "h" in times.format.lower() or times.values_include_time_zone or any(":" in cell for cell in cells):
        return ""
    return times.format or ("yyyy/MM/dd" if "/" in "".join(cells) else "yyyy-MM-dd")


def _detect_time_of_day_format(name: str, cells: Sequence[str]) -> str:
    """Return the datetime pattern of a column that holds only a time of day or an hour, or else an empty string."""
    filled = [cell for cell in cells if cell]
    matches = [_TIME_OF_DAY_REGEX.fullmatch(cell) for cell in filled]
    if filled and matches[0] is not None and all(matches):
        # 18.50 may be a decimal number of hours.
        return _time_of_day_format(matches[0]) if matches[0]["tick"] == ":" or matches[0]["second"] else ""
    if filled and all(map(_HHMM_REGEX.fullmatch, filled)):
        return "HHmm" if _TIME_HEADER_REGEX.fullmatch(name) else ""
    if filled and all(map(_HHMMSS_REGEX.fullmatch, filled)) and _TIME_HEADER_REGEX.fullmatch(name):
        return "HHmmss"
    may_be_hour = _HOUR_HEADER_REGEX.fullmatch(name)
    return "H" if filled and may_be_hour and all(cell.isdigit() and int(cell) <= 24 for cell in filled) else ""


def _detect_column_time_format(index: int, cells: Sequence[str], name: str = "") -> DetectedTimeColumns | None:
    may_be_before_2001 = bool(_UNIX_TIME_HEADER_REGEX.fullmatch(name))
    format_counts = Counter(
        time_format
        for cell in cells
        if (
            time_format := _detect_cell_time_format(cell)
            or (_detect_early_epoch_format(cell) if may_be_before_2001 else None)
        )
        is not None
    )
    # A short file can have one other cell, such as `Total`.
    if not format_counts or format_counts.total() < min(
        _MIN_MATCHING_CELL_FRACTION * len(cells), max(3, len(cells) - 1)
    ):
        return None
    formats = [each for each, _ in format_counts.most_common()]
    # Dates without a time of day can be the midnights among other times.
    time_format = next((each for each in formats if re.match(rf"{re.escape(formats[0])}\W", each)), formats[0])
    if time_format == _ISO_FORMAT:
        has_zone = all(
            re.search(rf":[0-9.]+{UTC_OFFSET_PATTERN}$", _normalize_iso_time(cell)) for cell in cells if ":" in cell
        )
        return DetectedTimeColumns(
            (index,), "", values_include_time_zone=has_zone and any(":" in cell for cell in cells)
        )
    return DetectedTimeColumns((index,), time_format, time_format.startswith("epoch") or "X" in time_format)


def _detect_early_epoch_format(text: str) -> str | None:
    """Return the unit of a Unix time from 1973 to 2001, which has one digit less than today's."""
    return _EPOCH_FORMAT_BY_LENGTH.get(len(text) + 1) if text.isdigit() else None


def _normalize_iso_time(text: str) -> str:
    for pattern, replacement in ISO_VARIANT_REPLACEMENTS:
        text = re.sub(pattern, re.sub(r"\$(\d)", r"\\g<\1>", replacement), text)
    return text


def _detect_cell_time_format(text: str) -> str | None:
    """Return the datetime pattern of one text, with `?1` and `?2` for fields that may be either day or month."""
    if text.isdigit():
        if len(text) in _DIGITS_ONLY_FORMAT_BY_LENGTH and _DIGITS_ONLY_DATE_REGEX.fullmatch(text):
            return _DIGITS_ONLY_FORMAT_BY_LENGTH[len(text)]
        # Epoch times since 2001 start with 1 or 2. Other long numbers are identifiers.
        return _EPOCH_FORMAT_BY_LENGTH.get(len(text)) if text[0] in "12" else None
    for pattern, time_format in _FORMAT_BY_TEXT_PATTERN.items():
        if re.fullmatch(pattern, text):
            return time_format
    if re.search(ISO_TIME_PATTERN, _normalize_iso_time(text)):
        return _ISO_FORMAT
    match = _DATE_TIME_REGEX.fullmatch(text)
    if match is None or not _is_plausible_date(match):
        return None
    separator = match["mark"]
    year = "yyyy" if len(match["c"]) == 4 else "yy"
    if len(match["a"]) == 4:
        date_format = f"yyyy{separator}MM{separator}dd"
    elif match["b"].isalpha():
        date_format = f"dd{separator}MMM{separator}{year}"
    else:
        date_format = f"?1{separator}?2{separator}{year}"
    if match["hour"] is None:
        return date_format
    offset = re.sub(r"\S+", lambda text: "XXX" if ":" in text[0] or text[0] == "Z" else "X", match["offset"] or "")
    return date_format + match["gap"].replace("T", "'T'") + _time_of_day_format(match) + offset


def _is_plausible_date(match: re.Match[str]) -> bool:
    """Return whether three matched fields can be a day, a month and a year in some order, unlike `18.00.00`."""
    if len(match["a"]) > 2:
        return match["b"].isdigit()
    if match["b"].isalpha():
        return True
    month, day = sorted((int(match["a"]), int(match["b"])))
    return (1 <= month <= 12 and day <= 31) or (
        match["mark"] != "." and 1 <= int(match["b"]) <= 12 and 1 <= int(match["c"]) <= 31
    )


def _time_of_day_format(match: re.Match[str]) -> str:
    am_pm, separator = match["half"], match["tick"]
    pattern = ("hh" if am_pm else "HH") + f"{separator}mm" + (f"{separator}ss" if match["second"] else "")
    if match["fraction"]:
        pattern += match["fraction"][0] + "S" * (len(match["fraction"]) - 1)
    return pattern + (f"{am_pm[:-2]}a" if am_pm else "")


def _add_date_order(times: DetectedTimeColumns, sheet: CsvSample, chosen_order: str) -> DetectedTimeColumns:
    """Return `times` with the open fields `?1` and `?2` of its format settled."""
    match = re.fullmatch(r"\?1(.)\?2.(y+)(.*)", times.format)
    if match is None:
        return times
    (separator, year, time_of_day) = match.groups()
    index = times.indexes[0]
    header = " ".join(row[index] for row in (sheet.column_names, *sheet.unit_rows_below_header))
    if chosen_order:
        order = DateOrder(chosen_order)
    else:
        seems_american = time_of_day.endswith("a") or any("\u00b0F" in name for name in sheet.column_names)
        texts = (cell.strip() for row in sheet.first_data_rows for cell in row)
        seems_european = sheet.delimiter == ";" or any(map(_DECIMAL_COMMA_REGEX.fullmatch, texts))
        rows = chain(sheet.first_data_rows, sheet.scan_rows())
        cells = (" ".join(row[index].strip() for index in times.indexes) for row in rows)
        order = settle_date_order(
            cells, header, has_points=separator == ".", seems_american=seems_american, seems_european=seems_european
        )
    date_format = separator.join({"d": "dd", "m": "MM", "y": year}[field] for field in order.fields)
    return replace(times, format=date_format + time_of_day, order_doubt=order.doubt, date_order=order.fields)


def _add_zone_column(
    times: DetectedTimeColumns, sheet: CsvSample, indexes: Sequence[int]
) -> DetectedTimeColumns | None:
    """Return `times` with the first of some columns that has time zones, or None if none or the header has one."""
    if any(_parse_time_zone(sheet.column_names[index]) for index in times.indexes):
        return None
    for index in indexes:
        name = sheet.column_names[index]
        cells = set(filter(None, sheet.column_cells(index)))
        if index in times.indexes or not cells:
            continue
        if OFFSET_NAME_REGEX.fullmatch(name) and all(normalize_stated_offset(cell, name) for cell in cells):
            names = {
                cell: normalize_stated_offset(cell, name)
                for cell in sorted(set(filter(None, sheet.scan_column(index))))
            }
            return replace(times, zone_column=index, zone_names=tuple(names.items()))
        is_named_zone = _TIME_ZONE_HEADER_REGEX.match(name) and all(map(_ANY_ZONE_ABBREVIATION_REGEX.fullmatch, cells))
        if is_named_zone or all(map(_parse_zone_cell, cells)):
            names = {cell: _parse_zone_cell(cell) for cell in sorted(set(filter(None, sheet.scan_column(index))))}
            for winter, summer, hours in (("WET", "WEST", 0), ("CET", "CEST", 1), ("EET", "EEST", 2)):
                if summer in names:
                    names |= {winter: f"+0{hours}:00", summer: f"+0{hours + 1}:00"}
            return replace(times, zone_column=index, zone_names=tuple(names.items()))
    return None


def _parse_zone_cell(cell: str) -> str:
    """Return the zone or offset of a cell that has nothing else, or an empty string."""
    if re.fullmatch(r"[+-](?:0[0-9]|1[0-4]):[0-5][0-9]", cell):
        return cell
    is_zone = cell in _ZONE_BY_ABBREVIATION or GMT_OFFSET_REGEX.fullmatch(cell) or _IANA_ZONE_NAME.fullmatch(cell)
    return _parse_time_zone(cell) if is_zone else ""


def _add_detected_time_zone(times: DetectedTimeColumns, sheet: CsvSample) -> DetectedTimeColumns:
    """Return `times` with the time zone that the CSV file states in a header, a zone column or its metadata.

    An example of such a header is `Date Time, GMT-04:00`.
    """
    candidates = [sheet.column_names[index] for index in times.indexes]
    candidates += [row[index] for row in sheet.unit_rows_below_header for index in times.indexes]
    for index, name in enumerate(sheet.column_names):
        if _TIME_ZONE_HEADER_REGEX.match(name):
            cells = set(sheet.column_cells(index))
            candidates += [name, *(cells if len(cells) == 1 else ())]
    for text in candidates:
        if zone := _parse_time_zone(text):
            return replace(times, zone=zone)
    key, offsets = find_stated_offsets(sheet)
    if key:
        return replace(times, zone_key=key, zone_names=tuple(offsets.items()))
    if offsets[""]:
        return replace(times, zone=offsets[""])
    metadata_zone = next(
        (value for name, value in sheet.metadata_above_header if _TIME_ZONE_HEADER_REGEX.match(name)), ""
    )
    unresolved_text = next(filter(_ANY_ZONE_ABBREVIATION_REGEX.search, candidates), metadata_zone)
    return replace(times, unresolved_time_zone_text=unresolved_text)


def _parse_time_zone(text: str) -> str:
    """Return the UTC offset or the IANA name of the time zone that a text mentions, or an empty string."""
    if (offset := find_offset_in_label(text)) is not None:
        return offset
    if (iana_match := _IANA_ZONE_NAME.search(text)) and iana_match[0] in available_timezones():
        return iana_match[0]
    abbreviation = _KNOWN_ZONE_ABBREVIATION_REGEX.search(text)
    return _ZONE_BY_ABBREVIATION[abbreviation[1]] if abbreviation else ""
