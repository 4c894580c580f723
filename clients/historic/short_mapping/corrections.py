"""The choices with which a user overrides the guesses of a draft."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal, TypeAlias

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.plan import FILE_NAME_FIELD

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
        sensor_columns: The columns that together name the sensor. If empty, all rows have the same sensor. `$file`
            stands for the name of each file.
        sensor_name: The name of that one sensor.
        units: A symbol or an IRI for each value column. An empty text means no unit.
        series_units: A symbol or an IRI for each name, if one value column has several properties or entities.
        value_columns: The only columns whose values become readings. Any column can be chosen, even one with text.
        quantity_columns: The columns that say what the one value of each row measures.
        unit_columns: The columns that have the units of the values.
        ignored_columns: The columns to leave out.
        asks_roles: Whether the doubt about the roles of the columns stays open, because the user is changing them.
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
        missing_values: The numbers and words that mean "no value" in all columns. All others are readings.
        is_code_missing: For each number or word that the draft suspects, whether it means "no value" there.
        drops_invalid_rows: Whether to leave out the rows that have a negative flag of validity.
        records: The JSONPath of the list to read, if a JSON file has several.
        zone_column: The column that has the zone of each time.
        repeated_hour: Which occurrence a time in the hour that repeats in autumn means, if the rows do not tell.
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
    quantity_columns: tuple[str, ...] | None = None
    unit_columns: tuple[str, ...] | None = None
    asks_roles: bool = False
    records: str = ""
    zone_column: str = ""
    repeated_hour: Literal["", "first", "second"] = ""

    @property
    def named_columns(self) -> tuple[str, ...]:
        """The columns that the user has named, which tell the header from other lines."""
        lists = (self.time_columns, self.sensor_columns, self.quantity_columns, self.value_columns, self.unit_columns)
        return tuple(name for names in lists for name in names or () if name != FILE_NAME_FIELD)

    def check_for_records(self) -> None:
        """Raise a `SourceError` for a choice that cannot apply to JSON or Parquet."""
        if self.header_line is not None or self.sheets:
            raise SourceError("only CSV and XLSX files have a header line, and only workbooks have sheets")

    def check_roles(self) -> None:
        """Raise a `SourceError` if the roles of the columns contradict each other."""
        counts = Counter((*self.named_columns, *self.ignored_columns))
        if repeated := [name for name, count in counts.items() if count > 1]:
            raise SourceError(f"the column {repeated[0]!r} is given twice, but can have only one role")
        has_several_values = len(self.value_columns or ()) > 1 and not self.sensor_per_column
        if self.quantity_columns and has_several_values and not self.asks_roles:
            raise SourceError("a row that names its quantity has one value: choose one column of values")
