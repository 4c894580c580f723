"""Which columns of a table have its times, and in which form; day and month are told apart by the rows and their order."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from itertools import pairwise
from typing import Final
from zoneinfo import available_timezones

from triplewire.clients.historic.execution.time_patterns import ISO, ISO_SPELLINGS, OFFSET

from .sheet import Sheet

_SHARE: Final = 0.9
_DATE: Final = r"(?P<a>[0-9]{1,4})(?P<mark>[-./])(?P<b>[0-9]{1,2}|[A-Za-z]{3})(?P=mark)(?P<c>[0-9]{2,4})"
_CLOCK: Final = (
    r"(?P<hour>[0-9]{1,2})(?P<tick>[:.])[0-9]{2}(?P<second>(?P=tick)[0-9]{2})?"
    r"(?P<fraction>[.,][0-9]+)?(?P<half> *[AaPp][Mm])?"
)
_TIME: Final = re.compile(rf"{_DATE}(?:(?P<gap>[T ]+){_CLOCK}(?P<offset> ?{OFFSET})?)?")
_ALONE: Final = re.compile(_CLOCK)
_HOUR_MINUTE: Final = re.compile(r"(?:[01][0-9]|2[0-3])[0-5][0-9]|2400")
_COMPACT: Final = {8: "yyyyMMdd", 10: "yyyyMMddHH", 12: "yyyyMMddHHmm", 14: "yyyyMMddHHmmss"}
_EPOCHS: Final = {10: "epoch_s", 13: "epoch_ms", 16: "epoch_us", 19: "epoch_ns"}
_GMT: Final = re.compile(
    r"(?:GMT|UTC|(?<![a-z])(?:gmt|utc))\s*(?:([+-])\s*(\d{1,2}?)(?::?(\d\d)|\.(\d+))?)?(?![A-Za-z0-9])"
)
_UTC: Final = re.compile(r"(?i)(?<![a-z])(?:GMT|UTC)(?![a-z])")
_AREA: Final = re.compile(r"\b[A-Z][A-Za-z]+/[A-Z][A-Za-z_/-]+")
# Those that mean one zone only, where they stand alone or in brackets; summer's are those of a logger that stays in it.
_SHORT_ZONES: Final = {
    **{name: name for name in ("CET", "EET", "WET")},
    "EST": "Etc/GMT+5",
    "EDT": "Etc/GMT+4",
    "MST": "Etc/GMT+7",
    "MDT": "Etc/GMT+6",
    "PST": "Etc/GMT+8",
    "PDT": "Etc/GMT+7",
}
_SHORT: Final = re.compile(rf"(?:^|[(\[])({'|'.join(_SHORT_ZONES)})(?:$|[)\]])")
_ZONES: Final = re.compile(r"(?i)\s*(?:tz|tz_?cd|time ?zone)\b")
_HOUR: Final = re.compile(r"(?i)(?:hh|h|hr|hour|heure|stunde|uur|hora|ora)")
_CLOCKS: Final = re.compile(
    r"(?i)(?:(?:utc|lst)[ _])?(?:time|zeit|uhrzeit|tijd|tid|klo|hhmm|heure|hora|ora)(?: utc)?"
)
_ISO_FORM: Final = "iso"
_PARTS: Final = {
    "yyyy": re.compile(r"(?i)year|yyyy|yr|jahr|jaar|ann[\u00e9e]e"),
    "M": re.compile(r"(?i)month|mo|monat|maand|mois"),
    "d": re.compile(r"(?i)day|dy|tag|dag|jour"),
    "H": _HOUR,
    "m": re.compile(r"(?i)minute|minuut"),
    "s": re.compile(r"(?i)second|sekunde|seconde"),
}
_LIKE_ZONE: Final = re.compile(r"\b(?:UTC|[A-Z]{1,2}[SDEM]T|MES?Z)\b")


@dataclass(frozen=True, slots=True)
class Times:
    """The columns by their places; `format` is empty for ISO 8601."""

    places: tuple[int, ...]
    format: str
    has_zone: bool = False
    zone: str = ""
    is_unsure: bool = False
    hint: str = ""
    """What the file says of its zone, where that does not name one for sure."""


def times_of(sheet: Sheet) -> Times | None:
    """The times of a sheet, with the zone that it tells; None where it has none."""
    columns = [sheet.column(place) for place in range(len(sheet.names))]
    found = _in_columns(sheet.names, columns) or _in_parts(sheet.names, columns)
    return found if found is None or found.has_zone else _with_zone(found, sheet)


def _in_parts(names: Sequence[str], columns: Sequence[Sequence[str]]) -> Times | None:
    """Year, month and day, and what there is of the clock, each in a column of that name."""
    counts = [place for place, cells in enumerate(columns) if "".join(cells).isdigit()]
    parts: dict[str, int] = {}
    for letters, name in _PARTS.items():
        part = next((place for place in counts if name.fullmatch(names[place])), None)
        if part is None:
            break
        parts[letters] = part
    return Times(tuple(parts.values()), " ".join(parts)) if "d" in parts else None


def _in_columns(names: Sequence[str], columns: Sequence[Sequence[str]]) -> Times | None:
    """The column that has times; of several one that tells its zone; days go with the clock's column, if there is one."""
    found = {
        place: times
        for place, cells in enumerate(columns)
        if (times := _times(place, [cell for cell in cells if cell])) is not None
    }
    whole = [
        place
        for place, times in found.items()
        if "H" in times.format or "h" in times.format or times.has_zone or _has_clock(columns[place], times)
    ]
    if whole:
        zoned = [place for place in whole if found[place].has_zone]
        return found[_preferred(names, zoned or whole)]
    if not found:
        return None
    days = found[_preferred(names, list(found))]
    clocks = {
        place: clock
        for place, cells in enumerate(columns)
        if place not in found and (clock := _clock_alone(names[place], cells))
    }
    if clocks:
        place = _preferred(names, list(clocks))
        iso = "yyyy/MM/dd" if "/" in "".join(columns[days.places[0]]) else "yyyy-MM-dd"
        form = f"{days.format or iso} {clocks[place]}"
        days = replace(days, places=(days.places[0], place), format=form)
    return days


def _preferred(names: Sequence[str], places: Sequence[int]) -> int:
    """The first of the columns, but for one that is in UTC by its name."""
    return next((place for place in places if _UTC.search(names[place])), places[0])


def _clock_alone(name: str, cells: Sequence[str]) -> str:
    """The pattern of a column that has only the time of day, or the hour; empty for others."""
    filled = [cell for cell in cells if cell]
    matches = [_ALONE.fullmatch(cell) for cell in filled]
    if filled and matches[0] is not None and all(matches):
        # 18.50 may be half past six.
        return _clock(matches[0]) if matches[0]["tick"] == ":" or matches[0]["second"] else ""
    is_unnamed = name.startswith("column ") and len(set(filled)) > 1
    if filled and all(map(_HOUR_MINUTE.fullmatch, filled)):
        return "HHmm" if _CLOCKS.fullmatch(name) or (is_unnamed and _is_even(filled)) else ""
    may_be = _HOUR.fullmatch(name) or is_unnamed
    return "H" if filled and may_be and all(cell.isdigit() and int(cell) <= 24 for cell in filled) else ""


def _is_even(clocks: Sequence[str]) -> bool:
    """Whether most of them follow each other by the same step, as 1013 and 1015 hectopascal do not."""
    minutes = [int(clock[:2]) * 60 + int(clock[2:]) for clock in clocks]
    steps = Counter((later - one) % (24 * 60) for one, later in pairwise(minutes))
    ((step, count),) = steps.most_common(1)
    return step > 0 and count > 1 and count >= _SHARE * steps.total()


def _has_clock(cells: Sequence[str], found: Times) -> bool:
    return found.format.startswith("epoch") or (not found.format and any(":" in cell for cell in cells))


def _times(place: int, cells: Sequence[str]) -> Times | None:
    forms = Counter(form for cell in cells if (form := _form(cell)) is not None)
    if not forms or forms.total() < _SHARE * len(cells):
        return None
    form = forms.most_common(1)[0][0]
    if form.startswith("epoch") and len(cells) > 1 and len(set(cells)) == 1:
        return None
    if form == _ISO_FORM:
        has_zone = all(re.search(rf":[0-9.]+{OFFSET}$", _spelled(cell)) for cell in cells if ":" in cell)
        return Times((place,), "", has_zone=has_zone and any(":" in cell for cell in cells))
    if "?" not in form:
        return Times((place,), form, has_zone=form.startswith("epoch") or "XXX" in form)
    found = [match for cell in cells if (match := _TIME.fullmatch(cell)) and _is_date(match)]
    is_day_first, is_unsure = _is_day_first(found)
    first, second = ("dd", "MM") if is_day_first else ("MM", "dd")
    return Times(
        (place,), form.replace("?1", first).replace("?2", second), "XXX" in form, is_unsure=is_unsure
    )


def _spelled(text: str) -> str:
    for pattern, instead in ISO_SPELLINGS:
        text = re.sub(pattern, re.sub(r"\$(\d)", r"\\g<\1>", instead), text)
    return text


def _form(text: str) -> str | None:
    """The pattern of one text, with `?1` and `?2` where day and month may be either."""
    if text.isdigit():
        is_date = text[:2] in ("18", "19", "20") and len(text) in _COMPACT and "01" <= text[4:6] <= "12"
        # An epoch's first digits are those of the years from 2001 on; other long numbers name something.
        is_epoch = text[0] in "12" and len(text) in _EPOCHS
        return _COMPACT[len(text)] if is_date else _EPOCHS[len(text)] if is_epoch else None
    if re.fullmatch(r"[0-9]{8}:[0-9]{4}", text):
        return "yyyyMMdd:HHmm"
    if re.search(ISO, _spelled(text)):
        return _ISO_FORM
    found = _TIME.fullmatch(text)
    if found is None or not _is_date(found):
        return None
    mark, year = found["mark"], "yyyy" if len(found["c"]) == 4 else "yy"
    if len(found["a"]) == 4:
        days = f"yyyy{mark}MM{mark}dd"
    elif found["b"].isalpha():
        days = f"dd{mark}MMM{mark}{year}"
    elif mark == ".":
        days = f"dd.MM.{year}"
    else:
        days = f"?1{mark}?2{mark}{year}"
    if found["hour"] is None:
        return days
    offset = "" if found["offset"] is None else " XXX" if found["offset"].startswith(" ") else "XXX"
    return days + found["gap"].replace("T", "'T'") + _clock(found) + offset


def _is_date(found: re.Match[str]) -> bool:
    """Whether there is such a day, by any order: 18.00.00 is a time."""
    if len(found["a"]) > 2:
        return found["b"].isdigit()
    if found["b"].isalpha():
        return True
    month, day = sorted((int(found["a"]), int(found["b"])))
    return 1 <= month <= 12 and day <= 31


def _clock(found: re.Match[str]) -> str:
    half, tick = found["half"], found["tick"]
    form = ("hh" if half else "HH") + f"{tick}mm" + (f"{tick}ss" if found["second"] else "")
    if found["fraction"]:
        form += found["fraction"][0] + "S" * (len(found["fraction"]) - 1)
    return form + (f"{half[:-2]}a" if half else "")


def _is_day_first(found: Sequence[re.Match[str]]) -> tuple[bool, bool]:
    """By a number above 12, else by the order in which the rows go on evenly; and whether that is unsure."""
    if any(int(match["a"]) > 12 for match in found):
        return True, False
    if any(int(match["b"]) > 12 for match in found):
        return False, False
    if any(match["half"] for match in found):
        return False, False  # who writes AM and PM writes the month first
    ways = {True: _way(found, day="a", month="b"), False: _way(found, day="b", month="a")}
    return ways[True] <= ways[False], ways[True] == ways[False]


def _way(found: Sequence[re.Match[str]], day: str, month: str) -> int:
    days = [datetime(2000 + int(one["c"]) % 100, int(one[month]), int(one[day])).toordinal() for one in found]  # noqa: DTZ001
    return sum(abs(later - one) for one, later in pairwise(days))


def _with_zone(found: Times, sheet: Sheet) -> Times:
    """A header may say it, or a column: `Date Time, GMT-04:00`; in the names of such zones the sign is the other way round."""
    said = [sheet.names[place] for place in found.places]
    for place, name in enumerate(sheet.names):
        if _ZONES.match(name):
            cells = set(sheet.column(place))
            said += [name, *(cells if len(cells) == 1 else ())]
    for text in said:
        if zone := _zone(text):
            return replace(found, zone=zone)
    above = next((value for name, value in sheet.facts if _ZONES.match(name)), "")
    # Only an offset is taken from there: a place may be the station's, and not the clock's.
    offset = f"UTC{int(above):+}" if re.fullmatch(r"[+-]?[0-9]{1,2}", above) else above
    if _GMT.fullmatch(offset) and (zone := _zone(offset)):
        return replace(found, zone=zone)
    return replace(found, hint=next(filter(_LIKE_ZONE.search, said), above))


def _zone(text: str) -> str:
    if hint := _GMT.search(text):
        hours = int(hint[2] or 0)
        if int(hint[3] or hint[4] or 0) or hours > 14:
            return ""  # only whole hours have such a name
        return "UTC" if not hours else f"Etc/GMT{'-' if hint[1] == '+' else '+'}{hours}"
    if (area := _AREA.search(text)) and area[0] in available_timezones():
        return area[0]
    short = _SHORT.search(text)
    return _SHORT_ZONES[short[1]] if short else ""
