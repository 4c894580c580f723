"""Drafts a short mapping for a CSV file from its first rows. Uncertain guesses are written as comments."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.plan import MappingPlan, MappingSource
from triplewire.clients.historic.sources.unpacked import unpack_sources

from .drafted_times import DetectedTimeColumns, detect_time_columns
from .roles import (
    ColumnRoles,
    detect_column_roles,
    find_conflicting_observations,
    find_missing_value_markers,
    guess_missing_value_code,
    is_missing_value_marker,
)
from .sheet import NUMBER_REGEX, CsvSample, read_csv_sample
from .units import UNIT_IRI_BY_SYMBOL

_UNIT_IN_COLUMN_NAME_REGEX: Final = re.compile(
    r"^(.*?)[\s,_]*[(\[]\s*([^()\[\]]+?)\s*[)\]]\s*$|^(.*?)\s*[,;]\s*([^\s,;]+)(?:\s*\(.*\))?$"
)
# Symbols that are certainly units at the end of a column name, as in `Energy Wh` but not in `Phase A`.
_UNAMBIGUOUS_UNIT_SYMBOLS: Final = frozenset(
    symbol for symbol in UNIT_IRI_BY_SYMBOL if len(symbol) > 1 and re.search(r"[A-Z\u00b0/%]", symbol)
)
# Symbols that mean these units only in a column of units.
_UNIT_BY_AMBIGUOUS_SYMBOL: Final = {"C": "unit:DEG_C", "F": "unit:DEG_F"}
_COMMA_THOUSANDS_NUMBER_REGEX: Final = re.compile(r"[+-]?[1-9][0-9]{0,2}(?:,[0-9]{3})+(?:\.[0-9]+)?")
_POINT_THOUSANDS_NUMBER_REGEX: Final = re.compile(r"[+-]?[1-9][0-9]{0,2}(?:\.[0-9]{3})+(?:,[0-9]+)?")


def draft_mapping_from_csv(path: Path) -> str:
    """Guess how a CSV file's columns map to sensor observations, and return that mapping as TOML text.

    Raises:
        SourceError: The file cannot be read, or has no rows with a time and a number.
    """
    with unpack_sources(MappingPlan((MappingSource(path.name, str(path), "csv"),), ())) as unpacked_plan:
        unpacked_path = Path(unpacked_plan.sources[0].path)
        sheet = read_csv_sample(
            min(unpacked_path.iterdir(), default=unpacked_path) if unpacked_path.is_dir() else unpacked_path
        )
    times = detect_time_columns(sheet)
    if times is None:
        raise SourceError(f"{path}: no column has times in a known format: write the mapping by hand")
    roles = detect_column_roles(sheet, times.indexes)
    if not roles.measurement_columns:
        raise SourceError(f"{path}: no column has numbers: write the mapping by hand")
    lines = [
        'base = "http://example.org/"',
        *_draft_sensor_setting(sheet, roles, path),
        "",
        *_draft_source_section(sheet, path),
        "",
        *_draft_time_section(sheet, times),
    ]
    used_properties: set[str] = set()
    for index in roles.measurement_columns:
        lines += ["", *_draft_observation_section(sheet, index, roles, used_properties)]
    if conflict := find_conflicting_observations(sheet, times.indexes, roles):
        time, differing = conflict
        lines += [
            "",
            f"# rows with the same sensor, property and time differ in {', '.join(map(repr, differing))}:",
            "# if a column tells them apart, name it as `sensor`, as `property` or in [time];",
            f"# if {time} is in the hour that comes twice in autumn, name the `zone`",
        ]
    for indexes, explanation in (
        (roles.unmapped_numeric_columns, "a row has one property"),
        (roles.empty_columns, "the first rows have no value"),
        (roles.unused_columns, "they seem to have no readings"),
    ):
        if indexes:
            lines += [
                "",
                f"# left out, as {explanation}: {', '.join(repr(sheet.column_names[index]) for index in indexes)}",
            ]
    for index in roles.suffixed_number_columns:
        example = next(filter(None, sheet.column_cells(index)))
        lines += [
            "",
            f"# left out: {sheet.column_names[index]!r} has text beside its numbers, such as {example!r}",
        ]
    if not sheet.covers_whole_file:
        lines += [
            "",
            f"# based on the first {len(sheet.first_data_rows) + len(sheet.remaining_data_rows):,} rows: later rows may have other codes for missing values",
        ]
    return "\n".join(lines) + "\n"


def _draft_sensor_setting(sheet: CsvSample, roles: ColumnRoles, path: Path) -> list[str]:
    """Draft the `sensor` setting. Without a recognized column, use the file's name and suggest an unused column."""
    if roles.sensor_column is not None:
        return [f"sensor = {{ column = {_to_toml_string(sheet.column_names[roles.sensor_column])} }}"]
    stem = re.sub(r"[^A-Za-z0-9]+", "-", path.name.partition(".")[0]).strip("-").lower()
    lines = [f'sensor = "sensor/{stem or "1"}"  # for all rows, because no sensor column was recognized']
    for index in roles.unused_columns:
        cells = list(filter(None, sheet.column_cells(index)))
        if 1 < len(set(cells)) < len(cells):  # The names of several sensors both differ and repeat.
            column = _to_toml_string(sheet.column_names[index])
            return [*lines, f"# sensor = {{ column = {column} }}, if that column names the sensor"]
    return lines


def _draft_source_section(sheet: CsvSample, path: Path) -> list[str]:
    lines = ["[source]", f"path = {_to_toml_string(path.name)}"]
    if not re.search(r"(?i)\.(?:csv|tsv|txt|xlsx|xlsm)(?:\.gz)?$", path.name):
        lines.append('format = "csv"')
    if sheet.delimiter != ",":
        lines.append(f"delimiter = {_to_toml_string(sheet.delimiter)}")
    if sheet.encoding == "windows-1252":
        lines.append('encoding = "windows-1252"  # the file is not UTF-8')
    if not sheet.has_header:
        names = ", ".join(map(_to_toml_string, sheet.column_names))
        lines += ["header = false", f"columns = [{names}]  # the file has no header: choose the names"]
    return lines


def _draft_time_section(sheet: CsvSample, times: DetectedTimeColumns) -> list[str]:
    names = [sheet.column_names[index] for index in times.indexes]
    if len(names) == 1:
        lines = ["[time]", f"column = {_to_toml_string(names[0])}"]
    else:
        template = " ".join("{" + re.sub(r"([{}\\])", r"\\\1", name) + "}" for name in names)
        lines = ["[time]", f"template = {_to_toml_string(template)}"]
    if times.format:
        note = "  # or month first: the rows are ambiguous" if times.is_day_month_order_ambiguous else ""
        lines.append(f"formats = [{_to_toml_string(times.format)}]{note}")
    if times.zone:
        lines.append(f"zone = {_to_toml_string(times.zone)}")
    elif not times.values_include_time_zone:
        zone_remark = (
            f"says {times.unresolved_time_zone_text!r}: name that zone"
            if times.unresolved_time_zone_text
            else "does not say"
        )
        lines.append(
            f'zone = "UTC"  # the zone of the clock, such as "Europe/Berlin": the file {zone_remark}'
        )
    return lines


def _draft_observation_section(
    sheet: CsvSample, index: int, roles: ColumnRoles, used_properties: set[str]
) -> list[str]:
    """Return the TOML lines of the `[[observation]]` table that maps the CSV column `index`.

    `used_properties` keeps the property names distinct if a quantity appears in two units.
    """
    name = sheet.column_names[index]
    label, symbol = _split_name_and_unit(name)
    if symbol not in UNIT_IRI_BY_SYMBOL:
        candidates = (name, *(row[index].strip(" []()") for row in sheet.unit_rows_below_header))
        keys = (f"{name} unit".casefold(), f"{name} units".casefold())
        metadata_unit = next(
            (
                unit
                for key, unit in sheet.metadata_above_header
                if key.casefold() in keys and not is_missing_value_marker(unit)
            ),
            "",
        )
        symbol = next(
            (candidate for candidate in candidates if candidate in UNIT_IRI_BY_SYMBOL),
            _UNIT_BY_AMBIGUOUS_SYMBOL.get(metadata_unit.upper(), metadata_unit) or symbol,
        )
    slugs = [re.sub(r"[^\w.]+", "-", text).strip("-") for text in (label, name, f"column {index + 1}")]
    slug = next(slug for slug in slugs if slug and slug not in used_properties)
    used_properties.add(slug)
    property_value = (
        _to_toml_string(slug)
        if roles.observed_property_column is None
        else f"{{ column = {_to_toml_string(sheet.column_names[roles.observed_property_column])} }}"
    )
    lines = ["[[observation]]", f"property = {property_value}", f"value = {_to_toml_string(name)}"]
    if (unit := roles.find_unit_column(index)) is not None:
        lines += _draft_unit_column_setting(sheet, unit, index)
    elif symbol in UNIT_IRI_BY_SYMBOL or symbol in _UNIT_BY_AMBIGUOUS_SYMBOL.values():
        lines.append(f"unit = {_to_toml_string(symbol)}")
    elif symbol and roles.observed_property_column is None:
        lines.append(
            f"# unit: the file says {symbol!r}, which is not known: write its IRI, such as unit:DEG_C"
        )
    elif possible_unit := _guess_unit_from_column_name(name):
        lines.append(f"# unit = {_to_toml_string(possible_unit)}, if that is what the name means")
    lines += _draft_number_separators(sheet, sheet.column_cells(index))
    cells = sheet.distinct_column_cells(index)
    if codes := find_missing_value_markers(cells, roles.missing_value_codes):
        lines.append(f"nulls = [{', '.join(codes)}]")
    if (code := guess_missing_value_code(cells)) and code not in codes:
        lines.append(
            f"# nulls = [{', '.join([*codes, code])}], if {code} means no value: it is the only negative number"
        )
    return lines


def _draft_number_separators(sheet: CsvSample, cells: Sequence[str]) -> list[str]:
    """Guess a column's decimal and thousands separators from its cells, and return the TOML lines that set them.

    1,013 means a thousand if commas delimit the cells, and so does 1.013 if other numbers have a decimal comma.
    """
    with_comma, with_point = (
        [cell for cell in cells if separator in cell and NUMBER_REGEX.fullmatch(cell)] for separator in ",."
    )
    if with_comma and all(map(_COMMA_THOUSANDS_NUMBER_REGEX.fullmatch, with_comma)):
        if with_point:
            return ['grouping = ","']
        if sheet.delimiter == ",":
            return [f'grouping = ","  # or decimal = ",", if {with_comma[0]} has no thousands separator']
        return [f'decimal = ","  # or grouping = ",", if {with_comma[0]} has a thousands separator']
    if with_point and all(map(_POINT_THOUSANDS_NUMBER_REGEX.fullmatch, with_point)):
        if with_comma:
            return ['decimal = ","', 'grouping = "."']
        other_cells = (cell.strip() for row in sheet.first_data_rows for cell in row if "," in cell)
        if any(
            NUMBER_REGEX.fullmatch(cell) and not _COMMA_THOUSANDS_NUMBER_REGEX.fullmatch(cell)
            for cell in other_cells
        ):
            return [
                'decimal = ","',
                f'grouping = "."  # or neither, if {with_point[0]} has no thousands separator',
            ]
    return ['decimal = ","'] if with_comma else []


def _guess_unit_from_column_name(name: str) -> str:
    """Return the word of a column name that looks like a unit symbol, as in `Peak W`, or an empty string.

    The guess may be wrong, as in `Phase A`.
    """
    *words, last = re.split(r"[ _.]", name)
    return (
        last
        if last in UNIT_IRI_BY_SYMBOL and not last.isdigit()
        else next((word for word in words if word in _UNAMBIGUOUS_UNIT_SYMBOLS), "")
    )


def _draft_unit_column_setting(sheet: CsvSample, unit_index: int, value_index: int) -> list[str]:
    """Draft the `unit` setting for a column of units, or a comment if the column has unknown symbols."""
    name = _to_toml_string(sheet.column_names[unit_index])
    rows = zip(sheet.column_cells(unit_index), sheet.column_cells(value_index), strict=True)
    symbols = {
        cell
        for cell, number in rows
        if cell and not (is_missing_value_marker(cell) and is_missing_value_marker(number))
    }
    nonstandard = sorted(symbols - UNIT_IRI_BY_SYMBOL.keys())
    if unknown := [symbol for symbol in nonstandard if symbol not in _UNIT_BY_AMBIGUOUS_SYMBOL]:
        examples = ", ".join(map(repr, unknown[:5]))
        return [f"# unit: the column {name} has {examples}, which are not known: give them `names`"]
    names = ", ".join(
        f"{_to_toml_string(symbol)} = {_to_toml_string(_UNIT_BY_AMBIGUOUS_SYMBOL[symbol])}"
        for symbol in nonstandard
    )
    return [f"unit = {{ column = {name}{f', names = {{ {names} }}' if names else ''} }}"]


def _split_name_and_unit(name: str) -> tuple[str, str]:
    """Split a column name such as `Temp (°C)`, `Barometer - in Hg` or `Energy Wh` into a label and a unit symbol."""
    bare_name = re.sub(r"\s*\([^()]*:[^()]*\)$", "", name)
    for separator, symbols in ((" - ", UNIT_IRI_BY_SYMBOL), (" ", _UNAMBIGUOUS_UNIT_SYMBOLS)):
        label, _, symbol = bare_name.rpartition(separator)
        if label and symbol in symbols:
            return label, symbol
    match = _UNIT_IN_COLUMN_NAME_REGEX.match(bare_name)
    if match is None:
        return bare_name, ""
    label, symbol = (match[1], match[2]) if match[2] else (match[3], match[4])
    leading_words, _, last_word = label.rpartition(" ")
    if leading_words and last_word in _UNAMBIGUOUS_UNIT_SYMBOLS and re.fullmatch(r"[ABC]|L?[123]", symbol):
        return f"{leading_words} {symbol}", last_word  # In `Energy Wh (A)`, A is a phase and not amperes.
    # In `Usage (1)`, the number distinguishes two columns and does not mean "unitless".
    return (bare_name, "") if symbol.isdigit() and bare_name.endswith(")") else (label or bare_name, symbol)


def _to_toml_string(text: str) -> str:
    """Return a text as a TOML string, with quotes, backslashes and tabs escaped."""
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"').replace("\t", "\\t") + '"'
