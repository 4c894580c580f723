"""Which of two hours a time is in, where clocks showed both alike: in the night when summer time ends.

The order of the rows tells it.  In the rows of one series (a sensor and what it observes), a time that is not later than the
one before is in the second hour, and so are those behind it; in rows that are sorted by their clock, the second of each pair.
Only rows of such nights are looked at for that, and found with their places.
"""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from datetime import date, datetime
from functools import cache
from itertools import pairwise
from typing import Final
from zoneinfo import ZoneInfo

from pyspark.sql import Column
from pyspark.sql import functions as F  # noqa: N812 - the name by which all know it
from pyspark.sql import types as T  # noqa: N812 - likewise

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.plan import Mapping, Moment, Reference, Template, references_in
from triplewire.clients.historic.sources.files import shown
from triplewire.clients.historic.sources.table import BLOCK, FILE, PLACE, Table

from .cells import text_of
from .moments import clocks, repeated, spelled
from .texts import Texts
from .time_patterns import EPOCHS

_HOUR_US: Final = 3_600_000_000
_MOST: Final = 1_000_000
_HOURS: Final = frozenset("HhKk")
_FIRST_DAY: Final = date(1970, 1, 1).toordinal()
_LAST_DAY: Final = date(2038, 1, 1).toordinal()


@dataclass(frozen=True, slots=True)
class Row:
    """One of such a night: where it stands, what its clock showed (microseconds), and whether clocks showed that twice."""

    file: str
    block: int
    place: int
    shown: int
    is_repeated: bool
    series: str = ""


def with_repeated_hours(table: Table, mapping: Mapping) -> Table:
    """The table, which knows where a time is in the second of two hours.

    Raises:
        SourceError: there are too many rows in such nights.
    """
    times = _times(mapping, table.source.name)
    if not times:
        return table
    rows = [row for time, reading, series in times for row in _rows(table, time, reading, series)]
    if not any(row.is_repeated for row in rows):
        return table
    second, unclear = second_hours(rows)
    notes = table.notes
    if unclear:
        first = unclear[0]
        clock = datetime.fromtimestamp(first.shown / 1e6, ZoneInfo("UTC")).strftime("%Y-%m-%d %H:%M")
        many = "1 time is" if len(unclear) == 1 else f"{len(unclear):,} times are"
        notes = (
            *notes,
            f"{many} in an hour that came twice, and the order of the rows does not tell in which: "
            f"taken as the first, as {clock} in {shown(first.file)}",
        )
    return replace(table, later=_in_spans(spans(rows, second)), notes=notes)


def second_hours(rows: Iterable[Row]) -> tuple[set[Row], list[Row]]:
    """The rows in second hours, and those of nights in which one hour may be missing."""
    series: dict[tuple[str, str], list[Row]] = defaultdict(list)
    for row in sorted(rows, key=lambda row: (row.file, row.block, row.place)):
        series[row.file, row.series].append(row)
    second: set[Row] = set()
    unclear: list[Row] = []
    for found in series.values():
        for night in _nights(found):
            later, left = _later_half(night)
            second.update(later)
            unclear += left
    return second, unclear


def spans(rows: Iterable[Row], second: set[Row]) -> dict[str, list[tuple[int, int, int]]]:
    """By file: block, first and last place of rows that follow each other and are all in second hours."""
    found: dict[str, list[tuple[int, int, int]]] = defaultdict(list)
    before: Row | None = None
    for row in sorted(rows, key=lambda row: (row.file, row.block, row.place)):
        if row in second:
            place = row.place
            if before in second and (before.file, before.block) == (row.file, row.block):
                place = found[row.file].pop()[1]
            found[row.file].append((row.block, place, row.place))
        before = row
    return dict(found)


def _nights(rows: Sequence[Row]) -> Iterable[list[Row]]:
    night: list[Row] = []
    for row in rows:
        if night and abs(row.shown - night[-1].shown) > 4 * _HOUR_US:
            yield night
            night = []
        night.append(row)
    if night:
        yield night


def _later_half(night: list[Row]) -> tuple[list[Row], list[Row]]:
    """Decides which of two equal times is the later: one night's rows of the second hour, and those that may be of either.

    A file may have its newest row first.
    """
    steps = [(later.shown > one.shown) - (later.shown < one.shown) for one, later in pairwise(night)]
    ordered = night[::-1] if sum(steps) < 0 else night
    twice = [row for row in ordered if row.is_repeated]
    pairs = {row.shown: row for one, row in pairwise(twice) if row.shown == one.shown}
    if len(pairs) > 1 and all(one.shown <= row.shown for one, row in pairwise(twice)):
        return list(pairs.values()), [row for row in twice if row.shown not in pairs]
    found: list[Row] = []
    before: Row | None = None
    for row in ordered:
        if not row.is_repeated:
            before = None
            continue
        if found or (before is not None and row.shown <= before.shown):
            found.append(row)
        before = row
    return found, [] if found else twice


def _times(mapping: Mapping, source: str) -> list[tuple[Reference, Moment, tuple[Reference, ...]]]:
    """Times without an offset in a zone with summer time, and what tells the series of their rows apart."""
    found: dict[tuple[Reference, Moment], dict[Reference, None]] = {}
    for rule in mapping.rules:
        if rule.source != source or not isinstance(rule.subject.expression, Template):
            continue
        references = references_in(rule.subject.expression)
        for time in references:
            if isinstance(time.reading, Moment) and may_repeat(time.reading):
                others = [reference for reference in references if not isinstance(reference.reading, Moment)]
                found.setdefault((replace(time, reading=None), time.reading), {}).update(
                    dict.fromkeys(others)
                )
    return [(time, reading, tuple(series)) for (time, reading), series in found.items()]


@cache
def may_repeat(reading: Moment) -> bool:
    """Whether there can be times that clocks showed twice: dates alone are midnights, and counts from 1970 no clock's."""
    shown = [pattern for pattern in reading.formats if pattern not in EPOCHS]
    if not reading.zone or (reading.formats and not shown):
        return False
    there = ZoneInfo(reading.zone)
    if shown and not any(_HOURS & set(pattern) for pattern in shown):
        days = (date.fromordinal(day) for day in range(_FIRST_DAY, _LAST_DAY))
        return any(_is_repeated(datetime(day.year, day.month, day.day, tzinfo=there)) for day in days)
    return any(
        datetime(year, 1, 1, tzinfo=there).utcoffset() != datetime(year, 7, 1, tzinfo=there).utcoffset()
        for year in range(1970, 2038)
    )


def _is_repeated(shown: datetime) -> bool:
    first, second = shown.utcoffset(), shown.replace(fold=1).utcoffset()
    return first is not None and second is not None and first > second


def _rows(table: Table, time: Reference, reading: Moment, series: tuple[Reference, ...]) -> list[Row]:
    texts = Texts(table)
    value, type_, _ = texts.cell(time)
    if isinstance(type_, T.TimestampType):
        return []
    clock = _clock(value, type_, reading)
    names = [text_of(*texts.cell(reference)[:2]) for reference in series]
    frame = texts.steps.on(table.frame).select(
        FILE, BLOCK, PLACE, clock.alias("clock"), F.concat_ws("\t", *names, F.lit("")).alias("series")
    )
    is_near = [
        repeated(F.col("clock") + F.expr(f"INTERVAL {hours} HOUR"), reading.zone) for hours in (-1, 0, 1)
    ]
    near = frame.where(is_near[0] | is_near[1] | is_near[2])
    found = near.select(
        FILE, BLOCK, PLACE, F.unix_micros("clock"), F.coalesce(is_near[1], F.lit(False)), "series"
    ).take(_MOST + 1)
    if len(found) > _MOST:
        raise SourceError(
            f"{table.source.name}: more than {_MOST:,} rows are in nights when summer time ended"
        )
    return [Row(*row) for row in found]


def _clock(value: Column, type_: T.DataType, reading: Moment) -> Column:
    if not isinstance(type_, T.StringType | T.VariantType):
        return value.cast("timestamp")
    found = clocks(spelled(text_of(value, type_), reading), reading)
    return F.coalesce(*[F.when(~F.lit(clock.is_utc), clock.shown) for clock in found])


def _in_spans(places: dict[str, list[tuple[int, int, int]]]) -> Column:
    known = F.from_json(F.lit(json.dumps(places)), "map<string,array<array<bigint>>>")

    def has(span: Column) -> Column:
        first, last = F.get(span, F.lit(1)), F.get(span, F.lit(2))
        return (F.col(BLOCK) == F.get(span, F.lit(0))) & F.col(PLACE).between(first, last)

    return F.coalesce(F.exists(F.try_element_at(known, F.col(FILE)), has), F.lit(False))
