"""The choices with which a user overrides the guesses of a draft."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal, TypeAlias

ColumnRole: TypeAlias = Literal[
    "string",
    "integer",
    "decimal",
    "double",
    "boolean",
    "date",
    "dateTime",
    "link",
    "label",
    "latitude",
    "longitude",
    "altitude",
    "geometry",
    "ignored",
]
"""The role of a column in a register: a typed property, a link, or a key of `[[description]]`."""
DraftKind: TypeAlias = Literal["", "readings", "register"]


@dataclass(frozen=True, slots=True)
class DraftCorrections:
    """A user's corrections. The draft decides whatever is left at its default. The field names are JSON keys.

    Attributes:
        time_columns: The columns that together hold the time.
        time_format: A datetime pattern for those columns, joined with spaces.
        date_order: `dmy`, `mdy` or `ymd`, for dates that can be read in several ways.
        zone: The IANA name of the clock's zone.
        sensor_columns: The columns that together name the sensor. If empty, all rows have the same sensor.
        sensor_name: The name of that one sensor.
        units: A symbol or an IRI for each value column. An empty text means no unit.
        series_units: A symbol or an IRI for each name, if one value column has several properties or entities.
        value_columns: The only columns whose values become readings. Any column can be chosen, even one with text.
        ignored_columns: The numeric columns that have no readings.
        kind: Whether the rows are readings or the things of a register. A register takes its IDs from
            `sensor_columns`, and applies `date_order` and `zone` to all its times.
        register_name: The name of the register, which follows `register/` in its IRI.
        class_name: The local name of the things' class.
        iri_prefix: The path between the base and a thing's ID.
        column_roles: The role of each column of a register.
        sheets: The sheets to read of each workbook, or `*` for all visible ones.
        sensor_per_column: The name of a quantity. If it is given, each column of values is a sensor of that quantity.
        sensor_separator: The text between the values of several `sensor_columns` in the sensor's IRI.
        encoding: The encoding of the text.
        delimiter: The character between the cells, or `whitespace`.
        header_line: The number of the line with the names of the columns, or 0 if the file has none.
        multiline: Whether quoted cells may have line breaks.
        first_year: The earliest year that a two-digit year can mean.
        decimal: The decimal mark of numbers such as 1.012, in which the other mark separates thousands.
        missing_values: The numbers and words that mean "no value" in all columns. All other numbers are readings.
        is_code_missing: For each number that the draft suspects, whether it means "no value" where it is suspected.
        drops_invalid_rows: Whether to leave out the rows that have a negative flag of validity.
    """

    time_columns: tuple[str, ...] = ()
    time_format: str = ""
    date_order: Literal["", "dmy", "mdy", "ymd"] = ""
    zone: str = ""
    sensor_columns: tuple[str, ...] | None = None
    sensor_name: str = ""
    units: Mapping[str, str] = field(default_factory=dict)
    series_units: Mapping[str, str] = field(default_factory=dict)
    ignored_columns: tuple[str, ...] = ()
    kind: DraftKind = ""
    register_name: str = ""
    class_name: str = ""
    iri_prefix: str = ""
    column_roles: Mapping[str, ColumnRole] = field(default_factory=dict)
    value_columns: tuple[str, ...] | None = None
    sheets: tuple[str, ...] = ()
    sensor_per_column: str = ""
    sensor_separator: str = "/"
    encoding: str = ""
    delimiter: Literal["", ",", ";", "\t", "|", "whitespace"] = ""
    header_line: int | None = None
    multiline: bool | None = None
    first_year: int = 0
    decimal: Literal["", ".", ","] = ""
    missing_values: tuple[str, ...] | None = None
    is_code_missing: Mapping[str, bool] = field(default_factory=dict)
    drops_invalid_rows: bool | None = None

    @property
    def named_columns(self) -> tuple[str, ...]:
        """The columns that the user has named, which tell the header from other lines."""
        return (*self.time_columns, *(self.sensor_columns or ()), *(self.value_columns or ()))
