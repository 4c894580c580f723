"""Reads the UTC offsets that files state in their headers, above their tables, or in a column."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from decimal import Decimal
from typing import Final

GMT_OFFSET_REGEX: Final = re.compile(
    r"(?:GMT|UTC|(?<![a-z])(?:gmt|utc))\s*(?:[+-]\s*\d{1,2}?(?::?\d\d|\.\d+)?)?(?![A-Za-z0-9])"
)
OFFSET_NAME_REGEX: Final = re.compile(
    r"(?i)[#\s]*(?:(?:utc|gmt|tz|time[ _]?zone)[ _-]?offset|offset[ _](?:from|to)[ _](?:utc|gmt))"
    r"(?:[ _(\[]*(?:in[ _])?(?P<unit>h|min|s)[a-z]*[)\]]?)?[:\s]*"
)
_ZONE_NAME_REGEX: Final = re.compile(r"(?i)[#\s]*(?:tz|tz_?cd|time[ _]?zone)\b.*")
_HOURS_AND_MINUTES_REGEX: Final = re.compile(r"([+-]?)([0-9]{1,2})(?::|(?<=[+-][01][0-9]))([0-5][0-9])(?::00)?")
_NAME_AND_VALUE_REGEX: Final = re.compile(r"([^:=]+?)\s*[:=]\s*(.+)")
_SECONDS_BY_UNIT: Final = {"h": 3600, "min": 60, "s": 1}
_MAX_OFFSET_S: Final = 14 * 3600
_OFFSET_GRANULARITY_S: Final = 900


def normalize_stated_offset(text: str, name: str = "") -> str:
    """Convert an offset such as `UTC+5:30` or `-4` to the form `+05:30`, or to `UTC`. Return "" for any other text.

    `name` is the name of the field, which may have the unit of a number. A number without a unit counts hours, or
    seconds if it is too large for minutes. Minutes need their unit, because JavaScript gives them the opposite sign.
    """
    number = re.sub(r"(?i)^\(?(?:UTC|GMT)|[\s)]", "", text.strip().replace("\u2212", "-"))
    name_match = OFFSET_NAME_REGEX.fullmatch(name)
    unit = (name_match["unit"] or "").lower() if name_match else ""
    if text.strip() and not number:
        return "UTC"
    if (match := _HOURS_AND_MINUTES_REGEX.fullmatch(number)) and (":" in number or unit != "s"):
        seconds = Decimal(f"{match[1]}{int(match[2]) * 3600 + int(match[3]) * 60}")
    elif re.fullmatch(r"[+-]?[0-9]{1,5}(?:[.,][0-9]+)?", number):
        count = Decimal(number.replace(",", "."))
        seconds = count * _SECONDS_BY_UNIT[unit or ("s" if abs(count) >= _OFFSET_GRANULARITY_S else "h")]
    else:
        return ""
    if seconds % _OFFSET_GRANULARITY_S or abs(seconds) > _MAX_OFFSET_S:
        return ""
    hours, minutes = divmod(int(abs(seconds)) // 60, 60)
    return f"{'-' if seconds < 0 else '+'}{hours:02}:{minutes:02}" if seconds else "UTC"


def find_offset_in_label(text: str) -> str | None:
    """Return the offset in a label such as `Time, GMT-04:00`, "" if that is invalid, or None if the label has none."""
    match = GMT_OFFSET_REGEX.search(text)
    return match and normalize_stated_offset(match[0])


def find_offsets_above_table(records: Sequence[list[str]], column_names: Sequence[str]) -> tuple[str, dict[str, str]]:
    """Find the offsets in the stripped cells of the lines above a table.

    Return the column of places on which the offset depends, and the offset for each of its values. The column is "" if
    all rows have one offset, and then the only key is "" too. An offset is "" where it is unknown.
    """
    # A zone's name may describe the station and not its clock, so only an offset counts.
    for name_regex in (OFFSET_NAME_REGEX, _ZONE_NAME_REGEX):
        for column, offsets in _list_offsets(records, name_regex):
            if len(set(offsets.values())) == 1 and (offset := next(iter(offsets.values()))):
                return "", {"": offset}
            if any(offsets.values()) and column in column_names:
                return column, offsets
    return "", {"": ""}


def _list_offsets(records: Sequence[list[str]], name_regex: re.Pattern[str]) -> Iterator[tuple[str, dict[str, str]]]:
    """For each field with a matching name, yield its offset, or the offsets below it by the cells of column 1."""
    for number, record in enumerate(records):
        filled = list(filter(None, record))
        if len(filled) == 1 and (match := _NAME_AND_VALUE_REGEX.fullmatch(filled[0])):
            filled = list(match.groups())
        if len(filled) == 2 and name_regex.fullmatch(filled[0]):
            yield "", {"": normalize_stated_offset(filled[1], filled[0])}
        for index, name in enumerate(record):
            if name_regex.fullmatch(name):
                offsets = {}
                for row in records[number + 1 :]:
                    if len(row) != len(record) or not re.search("[0-9]|^(?:UTC|GMT)$", row[index]):
                        break
                    offsets[row[0]] = normalize_stated_offset(row[index], name)
                yield record[0], offsets
