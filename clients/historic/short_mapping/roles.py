"""What the columns of a sheet are: which have readings, which name a sensor, what it observes, or the unit."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from decimal import Decimal
from itertools import pairwise
from typing import Final

from triplewire.clients.historic.sources.missing import NO_NUMBERS, number_of, pattern_of

from .sheet import NUMBER, Sheet

_SENSOR: Final = re.compile(
    r"(?i)(?:# ?)?(?:stations?(?:[ _]?(?:id|name))?|.*station number|stn|numer_sta|sensor(?:[ _]?id)?|device(?:[ _]?id)?|entity_id|host"
    r"|site(?:[ _]?(?:id|no|name))?|meter(?:[ _]?(?:id|number|nummer))?|contador"
    r"|locatie_code|location|name|series|id)"
)
_PROPERTY: Final = re.compile(
    r"(?i)_?(?:property|parameter(?: name)?|param|field|variable|measure|measurement|kind|type|metric"
    r"|register|grootheid_omschrijving)"
)
_UNIT: Final = re.compile(
    r"(?i)(?:units?(?:[ _]of[ _]measure(?:ment)?)?|unite|eenheid(?:_code)?|einheit|unidad)(?: \(\d+\))?"
)
_VALUE: Final = re.compile(
    r"(?i)_?value|sample[ _]measurement|(?:mess)?wert|valeur|valor|(?:numerieke)?waarde"
)
_NO_VALUE: Final = re.compile(
    r"(?i)(?:#|record|rn|index|row|table|result|id|qn(?:_\d+)?|eor|lat.*|lon.*|elevation|source|poc"
    r"|.*(?:[ _](?:id|cd|code|num|no|sign|number)|flag|quality|qc|attributes)"
    r"|year|month|day|hour|minute|second|hh|jahr|monat|tag|stunde|ann[\u00e9e]e|mois|jour|heure)"
)
_MISSING: Final = re.compile(pattern_of(NO_NUMBERS))
# A number of nines, as -999, 9999.9 or -99.99, the codes of Campbell's loggers and of ceilings, and the ends of 16 bits.
_CODE: Final = re.compile(r"[+-]?(?:9{2,}(?:[.,]9*0*)?|(?:[67]999|77777|88888|3276[78]|65535)(?:[.,]0*)?)")
_WORD: Final = re.compile(r"[A-Za-z]{1,12}")
_MIXED: Final = re.compile(r"[+-]?[0-9]+(?:[.,][0-9]+)? ?[^0-9.,:/\s-][^0-9]{0,9}")
_NAMED: Final = re.compile(r"0[0-9]+|[0-9]{13,}")  # 07005 is a station, and what is so long a meter


@dataclass(frozen=True, slots=True)
class Roles:
    """The places of columns; what there is only in some files may be None."""

    values: tuple[int, ...]
    units: tuple[int, ...]
    sensor: int | None
    kind: int | None
    mixed: tuple[int, ...] = ()
    """Numbers with something behind them, as `5.0 \u00b0C`: these can't be read."""
    beside: tuple[int, ...] = ()
    """Further numbers of a row that names one property."""
    empty: tuple[int, ...] = ()
    """Without a value in the rows that were looked at."""
    rest: tuple[int, ...] = ()
    """Texts, flags and numbers that name something."""
    codes: tuple[Decimal, ...] = ()
    """The numbers that stand for no value in this file."""

    def unit_of(self, value: int) -> int | None:
        """The column with the unit of that value: the next one, else the first."""
        return next((place for place in self.units if place > value), self.units[0] if self.units else None)


def roles_of(sheet: Sheet, times: Sequence[int]) -> Roles:
    """Those of all columns but the times'."""
    others = [place for place in range(len(sheet.names)) if place not in times and any(sheet.column(place))]
    values = tuple(place for place in others if _is_value(sheet, place))
    texts = [
        place for place in others if place not in values and not sheet.names[place].startswith("column ")
    ]
    kind = next((place for place in texts if _PROPERTY.fullmatch(sheet.names[place])), None)
    empty = [place for place in range(len(sheet.names)) if _is_empty(sheet, place)]
    # A sensor that was out of order at first has no numbers yet, while its detection limit has.
    named = tuple(place for place in (*values, *empty) if _VALUE.fullmatch(sheet.names[place]))
    taken = values if kind is None else (named or values)[:1]
    units = tuple(place for place in texts if _UNIT.fullmatch(sheet.names[place]))
    sensor = next((place for place in texts if _is_sensor(sheet, place, times)), None)
    mixed = tuple(place for place in texts if all(map(_MIXED.fullmatch, filter(None, sheet.column(place)))))
    used = {*values, *units, *mixed, *empty, sensor, kind}
    return Roles(
        taken,
        units,
        sensor,
        kind,
        mixed,
        beside=tuple(place for place in values if place not in taken),
        empty=tuple(empty) if kind is None else (),
        rest=tuple(place for place in others if place not in used),
        codes=_codes([sheet.cells(place) for place in taken]),
    )


def _is_sensor(sheet: Sheet, place: int, times: Sequence[int]) -> bool:
    """An `id` with another number at each time is that of the row."""
    name, cells = sheet.names[place], sheet.column(place)
    moments = {tuple(row[one] for one in times) for row in sheet.rows}
    is_of_rows = all(map(str.isdigit, cells)) and 2 < len(cells) == len(set(cells)) == len(moments)
    return bool(_SENSOR.fullmatch(name)) and not (name.casefold() == "id" and is_of_rows)


def is_missing(cell: str) -> bool:
    """Whether it is a gap in any column of numbers."""
    return bool(_MISSING.fullmatch(cell))


def _is_empty(sheet: Sheet, place: int) -> bool:
    name = sheet.names[place]
    may_be = not name.startswith("column ") and not _NO_VALUE.fullmatch(name)
    return may_be and all(map(is_missing, sheet.column(place)))


def clash_in(sheet: Sheet, times: Sequence[int], roles: Roles) -> tuple[str, list[str]] | None:
    """The time of two rows that would give one observation two values, and the columns in which they differ."""
    keys = [place for place in (*times, roles.sensor, roles.kind) if place is not None]
    seen: dict[tuple[str, ...], tuple[str, ...]] = {}
    for row in (*sheet.rows, *sheet.later):
        other = seen.setdefault(tuple(row[place] for place in keys), row)
        if other is row:
            continue
        places = [place for place, cell in enumerate(row) if cell != other[place]]
        if any(
            not is_missing(row[one]) and not is_missing(other[one]) for one in places if one in roles.values
        ):
            return " ".join(row[place].strip() for place in times), [sheet.names[place] for place in places]
    return None


def doubtful_in(cells: Sequence[str]) -> str:
    """A number that may stand for no value, as -200: whole hundreds, and the only one below zero; or nothing."""
    below = {number for number in _numbers(cells) if number < 0}
    found = re.fullmatch(r"(-[0-9]+00)(?:\.0*)?", str(min(below))) if len(below) == 1 else None
    return found[1] if found else ""


def _codes(columns: Sequence[Sequence[str]]) -> tuple[Decimal, ...]:
    """Those that are sure in one column, or doubtful in several; -99 and -100 are too often measured."""
    doubtful = Counter(filter(None, map(doubtful_in, columns)))
    sure = [code for cells in columns for code in gaps_in(cells)]
    found = _numbers((*sure, *(code for code, count in doubtful.items() if count > 1)))
    return tuple(code for code in found if code <= -200)


def _numbers(cells: Iterable[str]) -> list[Decimal]:
    return [number for cell in cells if (number := number_of(cell.replace(",", "."))) is not None]


def _is_value(sheet: Sheet, place: int) -> bool:
    name = sheet.names[place]
    cells = [cell for cell in sheet.column(place) if not is_missing(cell)]
    if _NO_VALUE.fullmatch(name) or _SENSOR.fullmatch(name) or not cells or _is_counter(cells):
        return False
    if any(map(_NAMED.fullmatch, cells)):
        return False
    others = [cell for cell in cells if not NUMBER.fullmatch(cell)]
    numbers = len(cells) - len(others)
    is_gap = len(set(others)) == 1 and bool(_WORD.fullmatch(others[0])) and numbers >= len(others)
    return numbers >= 0.8 * len(cells) or is_gap


def _is_counter(cells: Sequence[str]) -> bool:
    """Whether it has the numbers of the rows."""
    return (
        len(cells) > 2
        and all(map(str.isdigit, cells))
        and all(int(later) == int(one) + 1 for one, later in pairwise(cells))
        and int(cells[0]) < 2
    )


def gaps_in(cells: Sequence[str], known: Sequence[Decimal] = ()) -> list[str]:
    """What stands for no value there, as in `nulls`: words, and numbers of nines far from all others.

    The codes that are `known` of the file count where no reading is near them: this column may have them further down.
    """
    words = {cell for cell in cells if _WORD.fullmatch(cell) and not is_missing(cell)}
    numbers = _numbers(cells)
    codes = set(_numbers(filter(_CODE.fullmatch, cells)))
    readings = [number for number in numbers if number not in codes and number not in known]
    limit = 3 * max(map(abs, readings), default=0)
    found = {code for code in codes if abs(code) > limit or min(numbers) == code <= -99}
    found |= {code for code in known if all(code < 3 * number for number in readings)}
    return [*(f'"{word}"' for word in sorted(words)), *map(str, sorted(found))]
