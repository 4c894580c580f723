"""Detects whether a table is a register, and the role of each column: ID, label, position, or a typed property."""

from __future__ import annotations

import math
import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from typing import Final
from urllib.parse import urlsplit

from triplewire.broker.values.missing import parse_finite_number
from triplewire.clients.historic.geometries import convert_to_wkt

from .cell_kinds import NUMBER_REGEX
from .corrections import ColumnRole, DraftCorrections
from .descriptions import BOOLEAN_BY_TEXT
from .drafted_times import list_time_candidates
from .id_columns import LABEL_HEADER_REGEX, find_id_columns, has_id_for_each_row, has_iris, is_id_header, split_header
from .missing_values import is_missing_value_marker
from .roles import find_unit_suffix
from .sheet import CsvSample

SINGLE_ROLES: Final = ("label", "latitude", "longitude", "altitude", "geometry")
"""The roles that at most one column can have."""
NUMERIC_ROLES: Final = ("integer", "decimal", "double")

# These expressions match the words of a header.
_CODE_HEADER_REGEX: Final = re.compile(r"(?:.* )?(?:zip|plz|post(?:al)?code|phone|tel|fax|version|address)|code .*")
_LABEL_HEADER_REGEXES: Final = (LABEL_HEADER_REGEX, re.compile(r".*name|(?:name|nom) .*"))
_HEADER_REGEX_BY_COORDINATE: Final[dict[ColumnRole, re.Pattern[str]]] = {
    "latitude": re.compile(
        r"(?:.* )?(?:lat|latitude?|breite?ngrad|geo ?breite)(?: (?:(?:decimal )?deg\w*|dd|wgs ?84|n))?"
    ),
    "longitude": re.compile(
        r"(?:.* )?(?:lon|lng|long|longitude?|l(?:\u00e4|ae)ngengrad|geo ?l(?:\u00e4|ae)nge)"
        r"(?: (?:(?:decimal )?deg\w*|dd|wgs ?84|e))?"
    ),
    "altitude": re.compile(r"(?:altitude|elevation) m"),  # Without a unit, these are often in feet.
}
_MAX_DEGREES: Final = 360
_AXIS_BY_COORDINATE: Final[dict[ColumnRole, str]] = {"longitude": "x", "latitude": "y"}
_TIME_HEADER_REGEX: Final = re.compile(
    r"(?:.* )?(?:t|ts|date|day|hour|month|year|when|period|datum|zeit\w*|\w*time|timestamp|epoch|at)(?: .*)?"
)
# Such a date is a fact about a thing. `created` and `updated` are left out, because readings often have them too.
_LIFE_DATE_HEADER_REGEX: Final = re.compile(
    r"instal|commission|built|construct|manufactur|purchas|open|clos|found|establish|since|until|expir|calibrat|inspect"
    r"|servic|mainten|warrant|inbetrieb|einbau|baujahr|er\u00f6ffn"
)
_GEOMETRY_REGEX: Final = re.compile(
    r'(?i)(?:SRID=\d+;)?(?:MULTI)?(?:POINT|LINESTRING|POLYGON) ?[ZM]* ?\(|\{.*"coordinates"'
)
_SHAPE_REGEX: Final = re.compile(r"(?i)polygon|linestring")
_PAIR_REGEX: Final = re.compile(r"[(\[]?-?[0-9]{1,3}\.[0-9]+ ?, ?-?[0-9]{1,3}\.[0-9]+[)\]]?")
_NUMERIC_CODE_REGEX: Final = re.compile(r"0[0-9]+|\+?[0-9]{13,}|\+[0-9]{8,}")
# A spreadsheet writes a date as midnight.
_CLOCK_REGEX: Final = re.compile(r"^[0-9]{10}|[ T](?!00:00(?::00)?$)[0-9]{1,2}[:.][0-9]")
_SERIAL_DATE_REGEX: Final = re.compile(r"[2-5][0-9]{4}")
_YEAR_REGEX: Final = re.compile(r"(?:1[789]|20)[0-9]{2}")


@dataclass(frozen=True, slots=True)
class RegisterColumn:
    """A column with its role, and the reason for doubt if the role is only a guess.

    `words` has the words of its name. `values` has the distinct cells, without the markers of missing values.
    """

    index: int
    name: str
    words: str
    values: tuple[str, ...]
    role: ColumnRole = "string"
    doubt: str = ""

    @property
    def has_shapes(self) -> bool:
        """Whether the column has lines or polygons."""
        return self.role == "geometry" and any(map(_SHAPE_REGEX.search, self.values))


def _split_headers(table: CsvSample) -> list[str]:
    return list(map(split_header, table.with_plain_names().column_names))


def is_register(table: CsvSample) -> bool:
    """Return whether each row seems to be another thing, and the table lacks the times or the values of readings."""
    columns = map(table.column_cells, range(len(table.column_names)))
    if not find_id_columns(table) and not any(map(has_geometries, columns)):
        return False
    if not _has_reading_times(table):
        return True
    detected = detect_register_columns(table, (), DraftCorrections())
    return any(column.has_shapes for column in detected) or not any(map(_may_have_readings, detected))


def _may_have_readings(column: RegisterColumn) -> bool:
    is_text = column.role == "string" and not _is_code_header(column.words)
    return column.role in NUMERIC_ROLES or (is_text and any(map(NUMBER_REGEX.fullmatch, column.values)))


def _has_reading_times(table: CsvSample) -> bool:
    words = _split_headers(table)
    indexes = {times.indexes[0] for times in list_time_candidates(table.with_plain_names())}
    if indexes or not has_id_for_each_row(table):
        # These may have times in a format that the draft does not know.
        indexes |= {i for i, text in enumerate(words) if _TIME_HEADER_REGEX.fullmatch(text) and "zone" not in text}
    indexes = {i for i in indexes if not _LIFE_DATE_HEADER_REGEX.search(words[i]) and not _is_code_header(words[i])}
    return bool(indexes - _find_lifetime_columns(table, indexes))


def _find_lifetime_columns(table: CsvSample, time_indexes: Collection[int]) -> set[int]:
    """Return adjacent columns of dates that are often years apart, as the start and end of a reading are not."""
    years_by_index = {
        index: list(map(_YEAR_REGEX.search, table.column_cells(index)))
        for index in time_indexes
        if not any(map(_CLOCK_REGEX.search, table.column_cells(index)))
    }
    lifetime_indexes = set()
    for index, starts in years_by_index.items():
        pairs = zip(starts, years_by_index.get(index + 1, ()), strict=False)
        durations = [int(end[0]) - int(start[0]) for start, end in pairs if start and end]
        if 4 * sum(years > 1 for years in durations) > len(durations):
            lifetime_indexes |= {index, index + 1}
    return lifetime_indexes


def _is_code_header(words: str) -> bool:
    return is_id_header(words) or bool(_CODE_HEADER_REGEX.fullmatch(words))


def detect_register_columns(
    table: CsvSample, id_indexes: Sequence[int], corrections: DraftCorrections
) -> list[RegisterColumn]:
    """Return each column with the role that the user has chosen, or else with the role that it seems to have.

    Raises:
        SourceError: `corrections` names a column that the table lacks.
    """
    table.find_columns(list(corrections.column_roles))
    time_indexes = {
        times.indexes[0] for times in list_time_candidates(table.with_plain_names()) if len(times.indexes) <= 2
    }
    lifetime_indexes = _find_lifetime_columns(table, time_indexes)
    columns = []
    for index, (name, words) in enumerate(zip(table.column_names, _split_headers(table), strict=True)):
        values = tuple(cell for cell in table.distinct_column_cells(index) if not is_missing_value_marker(cell))
        column = RegisterColumn(index, name, words, values)
        if index in lifetime_indexes:
            column = replace(column, role="date")
        elif tuple(id_indexes) == (index,) and has_iris(values):
            column = replace(column, role="ignored")  # The thing's IRI need not be a property too.
        elif index not in id_indexes and _links_to_own_iris(column, table, id_indexes):
            column = replace(column, role="link")
        elif index not in id_indexes:
            column = _detect_datatype(column, table, has_times=index in time_indexes)
        columns.append(column)
    for column in (*_detect_label(columns), *_detect_place(columns)):
        if column.role not in corrections.column_roles.values():
            columns[column.index] = column
    return [
        replace(column, role=corrections.column_roles[column.name], doubt="")
        if column.name in corrections.column_roles
        else column
        for column in columns
    ]


def _links_to_own_iris(column: RegisterColumn, table: CsvSample, id_indexes: Sequence[int]) -> bool:
    """Return whether the things have IRIs, and a column has IRIs of the same host."""
    if len(id_indexes) != 1 or not has_iris(column.values):
        return False
    ids = table.distinct_column_cells(id_indexes[0])
    return has_iris(ids) and len({urlsplit(iri).netloc for iri in (*ids, *column.values) if iri}) == 1


def _detect_datatype(column: RegisterColumn, table: CsvSample, *, has_times: bool) -> RegisterColumn:
    words, values = column.words, column.values
    if not values:
        return replace(column, role="ignored")
    if re.search(r"\b(?:num|number|no)$", words) and all(map(str.isdigit, values)):
        return replace(column, doubt="the numbers are codes, and not counts")
    if _is_code_header(words) or any(regex.fullmatch(words) for regex in _LABEL_HEADER_REGEXES):
        return column
    is_date_header = _TIME_HEADER_REGEX.fullmatch(words) or _LIFE_DATE_HEADER_REGEX.search(words)
    if has_times and (not values[0].isdigit() or (is_date_header and len(values[0]) >= 8)):
        return replace(column, role="dateTime" if any(map(_CLOCK_REGEX.search, values)) else "date")
    if is_date_header and all(map(_SERIAL_DATE_REGEX.fullmatch, values)):
        return replace(column, role="integer", doubt="if these are a spreadsheet's day numbers, export them as dates")
    truth_values = {BOOLEAN_BY_TEXT.get(cell) for cell in values}
    # A column that has only NO may be a country, and 0 and 1 may be counts.
    is_certain = len(truth_values) == 2 or values[0].lower() in ("true", "false", "yes")
    if None not in truth_values and is_certain and not any(map(str.isdigit, values)):
        return replace(column, role="boolean")
    return _detect_number_type(column, table)


def _detect_number_type(column: RegisterColumn, table: CsvSample) -> RegisterColumn:
    """Choose a numeric type if most cells are numbers, so that the import reports the others."""
    if code := next(filter(_NUMERIC_CODE_REGEX.fullmatch, column.values), None):
        return replace(column, doubt=f"{code} is a code and not a number")
    suffix = find_unit_suffix(column.values)
    cells = [cell for row in table.all_rows if not is_missing_value_marker(cell := row[column.index].strip())]
    numbers = [text for cell in cells if NUMBER_REGEX.fullmatch(text := cell.removesuffix(suffix).strip())]
    if 2 * len(numbers) <= len(cells):
        has_digits = sum(bool(re.match(r"\W{0,2}[0-9][0-9.,]*\W{0,2}$", cell)) for cell in cells) >= len(cells) / 5
        return replace(column, doubt="some cells look like numbers, but most are not valid" if has_digits else "")
    if any("e" in text.lower() for text in numbers):
        return replace(column, role="double")
    return replace(column, role="decimal" if any(re.search("[.,]", text) for text in numbers) else "integer")


def _detect_label(columns: Sequence[RegisterColumn]) -> list[RegisterColumn]:
    return [
        replace(column, role="label")
        for regex in _LABEL_HEADER_REGEXES
        for column in columns
        if column.values and regex.fullmatch(column.words)
    ][:1]


def _detect_place(columns: Sequence[RegisterColumn]) -> list[RegisterColumn]:
    """Return the columns of the position or the shape with their roles. An uncertain column has a `doubt`."""
    geometries = [replace(column, role="geometry") for column in columns if has_geometries(column.values)][:1]
    coordinates = {
        role: column
        for role, regex in _HEADER_REGEX_BY_COORDINATE.items()
        for column in reversed(columns)
        if column.values and regex.fullmatch(column.words)
    }
    place = [
        replace(column, role=role, doubt="")
        for role, column in coordinates.items()
        if _are_numbers(column, limit=math.inf if role == "altitude" else _MAX_DEGREES)
    ]
    if {"latitude", "longitude"} <= {column.role for column in place}:
        return [*place, *geometries]
    if geometries:
        return geometries
    doubt = "a position needs both a latitude and a longitude in decimal degrees"
    return _detect_unnamed_position(columns) or [
        replace(column, doubt=doubt) for role, column in coordinates.items() if role != "altitude"
    ]


def _detect_unnamed_position(columns: Sequence[RegisterColumn]) -> list[RegisterColumn]:
    """Find a column of pairs of coordinates, or the columns `x` and `y`."""
    for column in columns:
        if 2 * sum(map(bool, map(_PAIR_REGEX.fullmatch, column.values))) > len(column.values):
            return [replace(column, role="geometry")]
    axes = {
        role: column
        for role, axis in _AXIS_BY_COORDINATE.items()
        for column in columns
        if column.words == axis and _are_numbers(column)
    }
    if len(axes) < 2:
        return []
    if all(column.role == "decimal" and _are_numbers(column, limit=180) for column in axes.values()):
        return [replace(column, role=role, doubt="x and y are in degrees") for role, column in axes.items()]
    return [replace(column, doubt="x and y are not in degrees, so they give no position") for column in axes.values()]


def has_geometries(cells: Sequence[str]) -> bool:
    """Return whether most of the filled cells look like WKT or GeoJSON."""
    return 2 * sum(map(bool, map(_GEOMETRY_REGEX.match, cells))) > len(list(filter(None, cells)))


def _are_numbers(column: RegisterColumn, limit: float = math.inf) -> bool:
    numbers = [
        parse_finite_number(cell.replace(",", ".").replace("\u2212", "-").rstrip(" \u00b0")) for cell in column.values
    ]
    return 2 * sum(number is not None and abs(number) <= limit for number in numbers) > len(numbers)


def choose_first_axis(column: RegisterColumn) -> str:
    """Return which coordinate comes first in a column of pairs, or an empty string for a column of WKT or GeoJSON."""
    if has_geometries(column.values):
        return ""
    if re.search(r"\b(?:lon|lng)\w* ?lat", column.words):
        return "longitude"
    return max(
        ("latitude", "longitude"), key=lambda axis: sum(bool(convert_to_wkt(cell, axis)) for cell in column.values)
    )
