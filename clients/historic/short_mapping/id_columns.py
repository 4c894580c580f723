"""Finds the columns that identify things: the rows of a register, or the sensors of readings.

A column's name only makes it a candidate. In a register the cells decide, by how many rows they tell apart.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from enum import IntEnum
from itertools import pairwise
from typing import Final

from triplewire.broker.values.graph_names import is_absolute_iri

from .sheet import CsvSample

ID_WORD_PATTERN: Final = r"(?:id|uu?id|identifier|identifiant|code|key|ref|no|nr|num|number|nummer|serial|eui|mac)"
SENSOR_WORD_PATTERN: Final = r"(?:station|sensor|device|meter|site|entity|logger|probe|node)"
LABEL_HEADER_REGEX: Final = re.compile(r"name|label|title|nom|nombre|naam|navn|namn|bezeichnung")

_SENSOR_HEADER_REGEX: Final = re.compile(
    r"(?i)(?:# ?)?(?:stations?(?:[ _]?(?:id|name))?|.*station(?: number)?|stn|numer_sta|sensor(?:[ _]?id)?|device(?:[ "
    r"_]?id)?|entity_id|host|dev(?:ice)?[ _]?eui"
    r"|site(?:[ _]?(?:id|no|name))?|meter(?:[ _]?(?:id|number|nummer))?|contador"
    r"|locatie_code|location|name|series|id)"
)
# Unlike the names above, these can also be the headers of readings.
_PLACE_HEADER_REGEX: Final = re.compile(
    r"(?i)(?:room|place|area|building|floor|node|probe|logger|channel|point|topic|mac)(?:[ _]?(?:id|name|no))?"
    r"|(?:sensor|device|location)[ _]?name|ger(?:\u00e4|ae)t|messstelle|raum|standort"
)
# `NO` and `ref` can be the headers of readings, but these cannot.
_PLAIN_ID_HEADER_REGEX: Final = re.compile(r"id \w{3,}.*|.* id|.*stations?(?:id|nummer)")
_IRI_HEADER_REGEX: Final = re.compile(rf"(?:{SENSOR_WORD_PATTERN} ?)?[ui]ri")
_DEVICE_HEADER_REGEX: Final = re.compile(
    rf"(?:{SENSOR_WORD_PATTERN}|room|location|host)(?: ?(?:name|{ID_WORD_PATTERN}))?"
    rf"|.+ {SENSOR_WORD_PATTERN} ?{ID_WORD_PATTERN}|(?:id|code) {SENSOR_WORD_PATTERN}|stations?(?:id|nummer)"
    rf"|(?:.* |dev)?(?:serial|ean|eui|mac)(?: {ID_WORD_PATTERN})?"
)
_LONG_NUMBER_REGEX: Final = re.compile(r"[0-9]{11,}")
_CODE_REGEX: Final = re.compile(r"[A-Za-z][\w.:/-]*|[0-9]\w*")
_MIN_DISTINCT_FRACTION: Final = 0.9


class _Rank(IntEnum):
    """The kinds of headers that suggest an ID, with the strongest first."""

    SENSOR_ID = 0
    BARE_ID = 1
    OTHER_ID = 2
    NAME = 3
    NONE = 4


_HEADER_REGEX_BY_RANK: Final = {
    _Rank.SENSOR_ID: re.compile(
        rf"{SENSOR_WORD_PATTERN} ?{ID_WORD_PATTERN}|(?:id|code) {SENSOR_WORD_PATTERN}|dev ?eui"
    ),
    _Rank.BARE_ID: re.compile("id"),
    _Rank.OTHER_ID: re.compile(
        rf"(?:.* )?{ID_WORD_PATTERN}|id .*|.*stations?(?:id|nummer)|(?:object|f|g|dev)(?:id|eui)"
    ),
}


def split_header(name: str) -> str:
    """Return the words of a column's name in lowercase, such as `station id` for `stationId`."""
    return " ".join(re.findall(r"[^\W_]+", re.sub(r"(?<=[a-z])(?=[A-Z])", " ", name))).lower()


def is_id_header(name: str) -> bool:
    """Return whether a column's name suggests an ID or a code."""
    return _rank_header(name) < _Rank.NAME


def is_sensor_or_place_header(name: str) -> bool:
    """Return whether a column's name suggests that it names a sensor or a place."""
    return bool(_SENSOR_HEADER_REGEX.fullmatch(name) or _PLACE_HEADER_REGEX.fullmatch(name))


def has_ids(name: str, cells: Sequence[str]) -> bool:
    """Return whether a column identifies something, so that its numbers are not readings."""
    is_named_id = _rank_header(name) is _Rank.SENSOR_ID or _PLAIN_ID_HEADER_REGEX.fullmatch(split_header(name))
    has_fractions = any(re.fullmatch(r"-?[0-9]*[.,]0*[1-9][0-9]*", cell) for cell in cells)
    return bool(_SENSOR_HEADER_REGEX.fullmatch(name) or (is_named_id and not has_fractions))


def has_iris(cells: Sequence[str]) -> bool:
    """Return whether a column has values, and all of them are web addresses or URNs."""
    return any(cells) and all(
        cell.startswith(("http://", "https://", "urn:")) and is_absolute_iri(cell) for cell in filter(None, cells)
    )


def find_iri_column(table: CsvSample) -> int | None:
    """Return the column in which a file gives the IRIs of its things. A column of links to web pages is not that."""
    for index, name in enumerate(table.with_plain_names().column_names):
        if _IRI_HEADER_REGEX.fullmatch(split_header(name)) and has_iris(table.distinct_column_cells(index)):
            return index
    return None


def has_row_numbers(cells: Sequence[str]) -> bool:
    """Return whether the cells number the rows consecutively from 0 or 1."""
    return (
        len(cells) > 2
        and all(map(str.isdecimal, cells))
        and all(int(current) == int(previous) + 1 for previous, current in pairwise(cells))
        and int(cells[0]) < 2
    )


def find_id_columns(table: CsvSample) -> tuple[int, ...]:
    """Return the columns that identify the rows of a register, or none if no header suggests that rows are things."""
    iri_index = find_iri_column(table)
    if iri_index is not None and 2 * _count_distinct(table, iri_index) > len(table.all_rows):
        return (iri_index,)
    candidates = []
    for index, rank in enumerate(map(_rank_header, table.with_plain_names().column_names)):
        fraction = 0 if rank is _Rank.NONE else _count_distinct(table, index) / len(table.all_rows)
        # A few repeated IDs are mistakes that the user should see, so they do not make a column of names win.
        if fraction > 0.5:
            is_doubtful = fraction < (1 if rank is _Rank.NAME else _MIN_DISTINCT_FRACTION)
            candidates.append((rank > _Rank.BARE_ID, is_doubtful, fraction < _MIN_DISTINCT_FRACTION, rank, index))
    if not candidates:
        return ()
    has_weak_header, is_doubtful, *_, index = min(candidates)
    return (_find_unique_codes(table) if has_weak_header and is_doubtful else ()) or (index,)


def has_id_for_each_row(table: CsvSample) -> bool:
    """Return whether each row has an ID of its own, which is not just the number or the ID of a reading."""
    indexes = find_id_columns(table)
    if not indexes or _count_distinct(table, *indexes) < len(table.all_rows):
        return False
    name = table.with_plain_names().column_names[indexes[0]]
    return indexes[0] == find_iri_column(table) or _rank_header(name) is _Rank.SENSOR_ID


def list_sensor_columns(sheet: CsvSample, indexes: Sequence[int]) -> list[int]:
    """List those of some columns whose headers suggest that they name sensors. The most plausible come first."""
    names = sheet.column_names
    iri_index = find_iri_column(sheet)
    candidates = [
        index
        for index in indexes
        if index == iri_index
        or is_device_header(names[index])
        or is_sensor_or_place_header(names[index])
        or has_ids(names[index], sheet.column_cells(index))
        or all(map(_LONG_NUMBER_REGEX.fullmatch, sheet.column_cells(index)))
    ]

    def rank(index: int) -> tuple[bool, bool, bool]:
        name = names[index]
        return index != iri_index, not is_device_header(name), not is_id_header(name)

    return sorted(candidates, key=rank)


def is_device_header(name: str) -> bool:
    """Return whether a column's name says that it identifies a device or its place, unlike a bare `id` or `name`."""
    return bool(_DEVICE_HEADER_REGEX.fullmatch(split_header(name)))


def _rank_header(name: str) -> _Rank:
    words = split_header(name)
    is_name = is_sensor_or_place_header(words) or LABEL_HEADER_REGEX.fullmatch(words)
    return next(
        (rank for rank, regex in _HEADER_REGEX_BY_RANK.items() if regex.fullmatch(words)),
        _Rank.NAME if is_name else _Rank.NONE,
    )


def _count_distinct(table: CsvSample, *indexes: int) -> int:
    """Count the distinct combinations of the cells in some columns, apart from the one that is all empty."""
    return sum(map(any, {tuple(row[index].strip() for index in indexes) for row in table.all_rows}))


def _find_unique_codes(table: CsvSample) -> tuple[int, ...]:
    """Return a column of codes, or the first two, that no two rows share. Later numbers may be unique by chance."""
    cells_by_index = {
        index: cells
        for index in range(len(table.column_names))
        if all(map(_CODE_REGEX.fullmatch, cells := table.column_cells(index))) and not has_row_numbers(cells)
    }
    keys: list[tuple[int, ...]] = [
        (index,) for index, cells in cells_by_index.items() if index == 0 or "".join(cells).isupper()
    ]
    if {0, 1} <= cells_by_index.keys():
        keys.append((0, 1))
    labels = table.with_plain_names().column_names
    keys = [key for key in keys if all(_rank_header(labels[index]) is not _Rank.NAME for index in key)]
    return next((key for key in keys if _count_distinct(table, *key) == len(table.all_rows)), ())
