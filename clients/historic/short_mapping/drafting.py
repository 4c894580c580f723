"""Drafts a short mapping for a file of readings or a folder. Lines are marked `# guess:` or `# doubt:`."""

from __future__ import annotations

import re
import textwrap
import tomllib
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from itertools import filterfalse
from pathlib import Path
from typing import Final

from triplewire.broker.values.units import UNIT_BY_AMBIGUOUS_SYMBOL, UNIT_IRI_BY_SYMBOL
from triplewire.clients.historic.doubts import GUESSED_SENSOR_REASON
from triplewire.clients.historic.errors import HistoryError, SourceError
from triplewire.clients.historic.plain.file_formats import detect_record_format
from triplewire.clients.historic.plain.preview import preview_files
from triplewire.clients.historic.plain.terms import encode_template_value
from triplewire.clients.historic.plan import FILE_NAME_FIELD, PercentEncoding
from triplewire.clients.historic.sources.unpacked import open_unpacked_files

from . import home_assistant
from .cell_kinds import NUMBER_REGEX
from .column_units import UNAMBIGUOUS_UNIT_SYMBOLS, ColumnUnit, find_column_unit, guess_unit_from_column_name
from .corrections import DraftCorrections
from .draft_doubts import Answer, Doubt, DoubtMarker
from .draft_text import (
    add_header_check,
    draft_source_section,
    format_name_from_columns,
    format_placeholder,
    mark_guess,
    to_toml_string,
)
from .drafted_tables import open_table_sample
from .drafted_times import DetectedTimeColumns
from .header_choice import doubt_header
from .id_columns import has_id_for_each_row
from .live_series import LiveSeries
from .mapping_file import parse_toml_mapping
from .missing_values import find_words, is_missing_value_marker
from .number_settings import NumberSettings
from .plain_tables import doubt_roles
from .record_sample import RecordSample, open_record_sample
from .register_table import read_table_below_header
from .roles import ColumnRoles, find_states, find_unit_suffix, state_influxdb_roles
from .row_keys import RowKey, propose_row_key
from .sensor_names import SensorNames, find_sensor_names
from .sheet import CsvSample
from .time_settings import draft_time_section, find_time_example
from .transposed_tables import describe_times_in_header

# In a header these more often mean minimum, horizontal or daily.
_DURATION_SYMBOLS: Final = ("min", "h", "d")
_NO_TIME_FAILURE: Final = "no column has times in a known format: name the column and its format"
_NO_VALUES_FAILURE: Final = "no column has numbers that look like readings: choose the columns of values"
_MAX_SERIES_WITH_UNITS: Final = 100
_ENTITY_HEADER_REGEX: Final = re.compile(r"(?i)entity(?:[ _]?id)?")
# HOBOware ends a header with `(LGR S/N: 1, SEN S/N: 2, LBL: north)`.
_PROBE_LABEL_REGEX: Final = re.compile(r"\bLBL: *(\S.*)\)$")
_PROBE_SERIAL_REGEX: Final = re.compile(r"\bSEN S/N: *([^,()\s]+)")
_ONE_LOGGER_REMARK: Final = (
    "# This mapping is for this one logger. For another one, change `sensor`, or its readings will replace these."
)


@dataclass(frozen=True, slots=True)
class MappingDraft:
    """A drafted mapping as TOML text, with what it is based on.

    `failure` says why the mapping cannot be used as it is, or is empty.
    """

    text: str
    column_names: tuple[str, ...]
    key: RowKey
    failure: str = ""
    series_names: tuple[str, ...] = ()
    """The properties or entities that share the only value column, and so may need different units."""
    time_example: str = ""
    """The first time, as the file has it."""
    guessed_sensor: str = ""
    """The name of the sensor of all rows, if the draft has taken it from the file's name or from above the table."""
    value_columns: tuple[str, ...] = ()
    """The columns that the mapping reads values from. Without any, the draft has a `failure`."""
    header_line: int = 0
    """The number of the line that is used as the header, or 0 if there is none."""
    may_list_things: bool = False
    """Whether the rows could also be the things of a register."""
    doubts: tuple[Doubt, ...] = ()
    """The questions that the text marks, and that stop an import."""
    separating_columns: tuple[str, ...] = ()
    """The columns in which rows differ that the mapping gives the same sensor, property and time."""


def draft_mapping(
    path: Path, corrections: DraftCorrections | None = None, live_series: Sequence[LiveSeries] = ()
) -> MappingDraft:
    """Draft a mapping for a table, a file of records or a folder, and check that it keeps the rows distinct.

    The entities in an export of Home Assistant continue those of `live_series` that have similar names.

    Raises:
        SourceError: The file cannot be read, has no table with a row for each time, or lacks a column that
            `corrections` names.
    """
    corrections = corrections or DraftCorrections()
    if home_assistant.is_home_assistant_export(path, corrections):
        return _draft_home_assistant_export(path, corrections, live_series)
    corrections.check_roles()
    if corrections.sensor_per_column or (corrections.sensor_name and not corrections.sensor_columns):
        corrections = replace(corrections, sensor_columns=())
    with _open_sample(path, corrections) as sheet:
        corrections = state_influxdb_roles(sheet, corrections)
        key = propose_row_key(sheet.with_plain_names(), corrections)
    value_columns = tuple(sheet.column_names[index] for index in key.roles.value_columns)
    sensor = find_sensor_names(sheet, path, key.roles, corrections)
    marker = DoubtMarker()
    text = add_header_check(_format_draft(sheet, key, sensor, path, corrections, marker=marker), sheet, path)
    failure = _find_failure(sheet, key)
    separating_columns: tuple[str, ...] = ()
    if not failure and key.times and key.has_conflicts:
        failure, separating_columns = _check_rows(text, path, key.times)
    if failure:
        lines = textwrap.wrap(f"FAILED: {failure}", 116, break_long_words=False, break_on_hyphens=False)
        text = "".join(f"# {line}\n" for line in lines) + text
    header_index = sheet.find_header_index(sheet.split_lines(sheet.lines_above_data))
    return MappingDraft(
        text,
        sheet.column_names,
        key,
        failure,
        series_names=_find_series(sheet, key.roles)[1],
        time_example=find_time_example(sheet, key.times.indexes) if key.times else "",
        guessed_sensor=sensor.constant if sensor.constant == sensor.guess else "",
        value_columns=value_columns,
        header_line=0 if header_index is None else header_index + 1,
        may_list_things=key.times is None or has_id_for_each_row(sheet) or _do_names_tell_rows_apart(sheet, key),
        doubts=marker.doubts,
        separating_columns=separating_columns,
    )


def _do_names_tell_rows_apart(sheet: CsvSample, key: RowKey) -> bool:
    """Return whether most rows differ in more than their times and values. The readings of a sensor do not."""
    roles = key.roles
    indexes = {*roles.sensor_columns, *roles.left_out_columns}.difference(
        roles.measurement_columns, key.other_time_columns
    )
    names = {tuple(row[index] for index in indexes) for row in sheet.all_rows}
    return 2 * len(names) > len(sheet.all_rows)


def _draft_home_assistant_export(
    path: Path, corrections: DraftCorrections, live_series: Sequence[LiveSeries]
) -> MappingDraft:
    marker = DoubtMarker()
    text, numeric_entities = home_assistant.draft_entities(path, corrections, live_series, marker)
    columns = home_assistant.COLUMNS
    times = DetectedTimeColumns((columns.index(home_assistant.TIME_COLUMN),), "", values_include_time_zone=True)
    roles = ColumnRoles(
        value_columns=(columns.index(home_assistant.STATE_COLUMN),),
        sensor_columns=(columns.index(home_assistant.ENTITY_COLUMN),),
    )
    return MappingDraft(
        text,
        columns,
        RowKey(times, roles),
        series_names=numeric_entities[:_MAX_SERIES_WITH_UNITS],
        value_columns=(home_assistant.STATE_COLUMN,),
        header_line=1,
        doubts=marker.doubts,
    )


@contextmanager
def _open_sample(path: Path, corrections: DraftCorrections) -> Iterator[CsvSample]:
    if format_ := detect_record_format(path):
        corrections.check_for_records()
        with open_record_sample(path, format_, corrections.encoding, corrections.records) as records:
            yield records
        return
    with open_unpacked_files(path, "csv", corrections.sheets) as (_, files):
        # A sample would take a line of times for a row of data.
        table = None
        if not corrections.value_columns and not corrections.time_format:
            with suppress(SourceError):  # The search for the table of readings reports it.
                table = read_table_below_header(files, replace(corrections, time_columns=(), sensor_columns=None))
        if table and (obstacle := describe_times_in_header(table, counts_years=True)):
            raise SourceError(f"{path}: {obstacle}")
        with open_table_sample(files, corrections) as sheet:
            yield sheet


def _find_failure(sheet: CsvSample, key: RowKey) -> str:
    """Return what the roles of a draft lack, or an empty string."""
    if not key.roles.value_columns:
        return _NO_VALUES_FAILURE
    if key.times is None:
        return _NO_TIME_FAILURE
    is_unnamed = not key.roles.sensor_columns and not key.roles.quantity_columns
    if isinstance(sheet, RecordSample) and sheet.records.lost_names and (is_unnamed or key.has_conflicts):
        return (
            f"{sheet.records.lost_names}, and a mapping reads only the fields of a row, so the groups are merged: copy "
            "the name of its group into each row, or change `iterator` to select one group"
        )
    return ""


def _find_entity_columns(sheet: CsvSample, roles: ColumnRoles) -> list[int]:
    """Return the column of entities in an export of Home Assistant that has been edited, if there is one."""
    return [index for index in roles.sensor_columns if _ENTITY_HEADER_REGEX.fullmatch(sheet.column_names[index])]


def _find_series(sheet: CsvSample, roles: ColumnRoles) -> tuple[str, tuple[str, ...]]:
    """Return the column that says what the only value column measures, and its names, if there are several."""
    if len(roles.value_columns) == 1 and not roles.unit_columns:
        for index in roles.quantity_columns[-1:] or _find_entity_columns(sheet, roles):
            names = tuple(filter(None, sheet.distinct_column_cells(index)))
            if 1 < len(names) <= _MAX_SERIES_WITH_UNITS:
                return sheet.column_names[index], names
    return "", ()


def _format_chosen_unit(sheet: CsvSample, roles: ColumnRoles, name: str, corrections: DraftCorrections) -> str | None:
    """Return the TOML value of the unit that the user chose for a column, "" for no unit, or None for no choice."""
    column, names = _find_series(sheet, roles) if any(corrections.series_units.values()) else ("", ())
    if not names:
        unit = corrections.units.get(name)
        return unit and to_toml_string(unit)
    pairs = []
    for series in names:
        unit = corrections.series_units.get(series) or "unit:UNKNOWN"  # A name without a unit would reject its rows.
        if ":" not in unit and unit not in UNIT_IRI_BY_SYMBOL:
            return to_toml_string(unit)  # As a constant it is reported; among `names` it would be a relative IRI.
        pairs.append(f"{to_toml_string(series)} = {to_toml_string(UNIT_IRI_BY_SYMBOL.get(unit, unit))}")
    return f"{{ column = {to_toml_string(column)}, names = {{ {', '.join(pairs)} }} }}"


def _check_rows(text: str, path: Path, times: DetectedTimeColumns) -> tuple[str, tuple[str, ...]]:
    """Run a draft whose rows seem to conflict. Return the warning, if any, and the columns that separate the rows."""
    try:
        preview = preview_files(parse_toml_mapping(tomllib.loads(text), path))
    except (HistoryError, tomllib.TOMLDecodeError) as error:
        return f"different rows have the same sensor, property and time, and the draft can't be checked: {error}", ()
    if preview.conflicts is not None:
        return preview.conflicts.describe(), preview.conflicts.separating_columns or ()
    if preview.is_complete or times.zone or times.zone_column is not None:  # The zone separates the rows.
        return "", ()
    return f"after the first {preview.checked_rows:,} rows, different rows have the same sensor, property and time", ()


def _format_draft(
    sheet: CsvSample,
    key: RowKey,
    sensor: SensorNames,
    path: Path,
    corrections: DraftCorrections,
    *,
    marker: DoubtMarker,
) -> str:
    roles = key.roles
    numbers = NumberSettings(sheet, roles.measurement_columns, corrections, marker)
    header_doubt = doubt_header(sheet, key.times.indexes[0], corrections) if key.times else None
    table_doubts = (header_doubt, doubt_roles(sheet, key, sensor, corrections))
    marker.add(*table_doubts)  # There may be no column of values whose line could be marked.
    lines = [
        'base = "http://example.org/"',
        *_draft_sensor_setting(sheet, roles, sensor, corrections),
        "",
        *draft_source_section(sheet, path, corrections, marker),
        *_draft_row_filter(sheet, roles, corrections, marker),
        "",
        *draft_time_section(sheet, key.times, corrections, marker),
    ]
    used_names: set[str] = set()
    for index in roles.measurement_columns:
        name = sheet.column_names[index]
        series = _draft_series_names(sheet, index, roles, used_names, corrections.sensor_per_column)
        if index in roles.value_columns:
            setting = f"value = {to_toml_string(name)}"
            if index == roles.value_columns[0]:
                setting = marker.mark(setting, *table_doubts)
            unit = _format_chosen_unit(sheet, roles, name, corrections)
            lines += ["", "[[observation]]", *series, setting]
            lines += _draft_value_settings(sheet, index, roles, unit, numbers)
    if roles.left_out_columns:
        lines += ["", f"# left out: {', '.join(repr(sheet.column_names[index]) for index in roles.left_out_columns)}"]
    if not sheet.covers_whole_file or len(sheet.files) > 1:
        lines += ["", f"# based on the first {len(sheet.all_rows):,} rows: later rows may have other missing values"]
    return "\n".join(lines) + "\n"


def _draft_row_filter(
    sheet: CsvSample, roles: ColumnRoles, corrections: DraftCorrections, marker: DoubtMarker
) -> list[str]:
    """Draft `drop` if a column of validity flags has both positive and negative numbers, or for annotations."""
    if sheet.has_annotations_between_rows:
        return [f'drop = {{ {to_toml_string(sheet.column_names[0])} = ["#datatype", "#group", "#default"] }}']
    for index in roles.left_out_columns:
        name = sheet.column_names[index]
        flags = sheet.distinct_column_cells(index)
        negative = [flag for flag in flags if re.fullmatch("-[1-9][0-9]*", flag)]
        if name.casefold().startswith("valid") and 0 < len(negative) < len(flags):
            setting = f"drop = {{ {to_toml_string(name)} = [{', '.join(negative)}] }}"
            if corrections.drops_invalid_rows is not None:
                return [setting] if corrections.drops_invalid_rows else []
            invalid = Answer("invalid", {"drops_invalid_rows": True}, ("--drop-flagged",))
            answers = (invalid, Answer("valid", {"drops_invalid_rows": False}, ("--keep-flagged",)))
            return [marker.mark(setting, Doubt("validity", f"a row with {negative[0]} in {name!r} can be", answers))]
    return []


def _draft_sensor_setting(
    sheet: CsvSample, roles: ColumnRoles, sensor: SensorNames, corrections: DraftCorrections
) -> list[str]:
    """Draft the `sensor` setting, unless each column of values is a sensor."""
    if sensor.constant:
        name = to_toml_string("sensor/" + encode_template_value(sensor.constant, PercentEncoding.IRI))
        reason = "" if corrections.sensor_name else GUESSED_SENSOR_REASON
        return [_ONE_LOGGER_REMARK, mark_guess(f"sensor = {name}", reason)]
    separator = corrections.sensor_separator
    if sensor.uses_file_names and roles.sensor_columns:
        template = separator.join(map(format_placeholder, corrections.sensor_columns or ()))
        return [f"sensor = {{ template = {to_toml_string('sensor/' + template)} }}"]
    if sensor.uses_file_names:
        return [f'sensor = {{ column = "{FILE_NAME_FIELD}" }}']
    if roles.sensor_columns:
        return [f"sensor = {format_name_from_columns('sensor', sheet, roles.sensor_columns, separator)}"]
    return []


def _quote_legend(sheet: CsvSample, name: str) -> list[str]:
    """Return as comments the lines above the table that explain a column, and may state its factor and codes."""
    return [
        f"# check `unit`, `factor` and `nulls`: the file says {' '.join(line.split())!r}"
        for line in sheet.lines_above_data
        if re.match(rf"[#\s]*{re.escape(name)}\s*[=:]", line)
    ]


def _draft_series_names(
    sheet: CsvSample, index: int, roles: ColumnRoles, used_names: set[str], common_quantity: str
) -> list[str]:
    """Draft the `property` of a column. If all columns have a `common_quantity`, the header names the `sensor`.

    `used_names` keeps the names distinct if a header appears with two units. Names are spelled as by an input.
    """
    header = sheet.column_names[index]
    unit = find_column_unit(sheet.with_plain_names(), index)
    label = unit.label
    if common_quantity and not (
        unit.symbol in UNIT_IRI_BY_SYMBOL and header.endswith((f"({unit.symbol})", f"[{unit.symbol}]"))
    ):
        label = header  # The ends of `Room A` and `Berlin, Mitte` belong to the sensor's name.
    elif probe := _find_probe_name(sheet, index, roles):
        label = f"{label} {probe}"
    name = next(text for text in (label, header, f"column {index + 1}") if text and text not in used_names)
    used_names.add(name)
    lines = []
    if common_quantity:
        lines.append(f"sensor = {to_toml_string('sensor/' + encode_template_value(name, PercentEncoding.IRI))}")
    if roles.quantity_columns:
        value = format_name_from_columns("property", sheet, roles.quantity_columns)
        return [*lines, f"property = {value}"]
    return [*lines, f"property = {to_toml_string(encode_template_value(common_quantity or name, PercentEncoding.IRI))}"]


def _find_probe_name(sheet: CsvSample, index: int, roles: ColumnRoles) -> str:
    """Return the label or else the serial number of a logger's probe, if other probes measure the same quantity."""
    header = sheet.column_names[index]
    match = _PROBE_LABEL_REGEX.search(header) or _PROBE_SERIAL_REGEX.search(header)
    if match is None:
        return ""
    plain_sheet = sheet.with_plain_names()
    quantities = [find_column_unit(plain_sheet, other).label for other in roles.measurement_columns]
    return match[1].strip() if quantities.count(find_column_unit(plain_sheet, index).label) > 1 else ""


def _draft_value_settings(
    sheet: CsvSample, index: int, roles: ColumnRoles, chosen_unit: str | None, settings: NumberSettings
) -> list[str]:
    """Draft the keys that say how to read a column of values. `chosen_unit` is a result of `_format_chosen_unit`."""
    name = sheet.column_names[index]
    labeled_sheet = sheet.with_plain_names()
    unit = find_column_unit(labeled_sheet, index)
    suffix = find_unit_suffix(sheet.filled_column_cells(index))
    cells = sheet.distinct_column_cells(index)
    states = find_states(sheet, index, roles.quantity_columns or _find_entity_columns(sheet, roles))
    if not states and index in roles.text_value_columns:
        return [_draft_text_datatype(cells)]
    reason = f"values such as {min(states)!r:.60} are readings too" if states else ""
    states.update(filterfalse(settings.means_no_value, find_words(cells)))
    cells = [cell for cell in cells if cell not in states]
    lines = [mark_guess('datatype = "mixed"', reason)] if states else []
    lines += _quote_legend(sheet, name)
    if suffix:
        lines.append(f"suffix = {to_toml_string(suffix)}")
    unit_index = roles.find_unit_column(index)
    if chosen_unit is not None:
        lines += [f"unit = {chosen_unit}"] if chosen_unit else []
    elif unit_index is not None and not suffix:
        lines += _draft_unit_column_setting(sheet, unit_index, index)
    else:
        lines += _draft_constant_unit(labeled_sheet.column_names[index], unit, roles)
    numbers = [cell.removesuffix(suffix).strip().replace("\u2212", "-") for cell in cells]
    separators = [line.format() for line in settings.draft_separators(numbers)]
    if not separators and not any("." in number for number in numbers) and settings.file_decimal == ",":
        separators = ['decimal = ","']  # Otherwise the next file's 1.012 would be read as about one.
    return lines + separators + settings.draft_missing_values(numbers, roles.missing_value_codes)


def _draft_text_datatype(cells: Sequence[str]) -> str:
    values = [cell for cell in cells if not is_missing_value_marker(cell)]
    if set(values) <= {"true", "false"}:
        return 'datatype = "boolean"'
    if set(map(str.lower, values)) <= {"true", "false"}:
        return 'datatype = "mixed"'  # `boolean` would keep the spelling, and `True` is not an xsd:boolean.
    example = next(cell for cell in values if not NUMBER_REGEX.fullmatch(cell))
    return mark_guess('datatype = "string"', f"most values are not numbers, such as {example!r:.60}")


def _draft_constant_unit(name: str, unit: ColumnUnit, roles: ColumnRoles) -> list[str]:
    """Draft the `unit` of a column from the symbol in its header or its cells, or a comment if that is too unsure."""
    symbol = unit.symbol
    if symbol in _DURATION_SYMBOLS and not unit.is_certain:
        return [f"# unit = {to_toml_string(symbol)}, if the values are durations"]
    if symbol == "\u00b0" and "temp" in name.casefold():  # The bare symbol would make it an angle.
        return ['# unit = "\u00b0C" or "\u00b0F": the file does not say which']
    if symbol in UNIT_IRI_BY_SYMBOL or symbol in UNIT_BY_AMBIGUOUS_SYMBOL.values():
        is_certain = symbol in UNAMBIGUOUS_UNIT_SYMBOLS or not symbol.isalnum() or unit.is_certain
        doubt = "" if is_certain else f"{symbol!r} in the header is a unit"
        return [mark_guess(f"unit = {to_toml_string(symbol)}", doubt)]
    if symbol and not roles.quantity_columns:
        return [f"# unit: the file says {symbol!r}, which is not known: write its IRI, such as unit:DEG_C"]
    if possible_unit := guess_unit_from_column_name(name):
        return [f"# unit = {to_toml_string(possible_unit)}, if that is what the name means"]
    return []


def _draft_unit_column_setting(sheet: CsvSample, unit_index: int, value_index: int) -> list[str]:
    """Draft the `unit` setting for a column of units, or a comment if the column has unknown symbols."""
    name = to_toml_string(sheet.column_names[unit_index])
    rows = zip(sheet.column_cells(unit_index), sheet.column_cells(value_index), strict=True)
    symbols = {
        cell
        for cell, number in rows
        if cell and not (is_missing_value_marker(cell) and is_missing_value_marker(number))
    }
    nonstandard = sorted(symbols - UNIT_IRI_BY_SYMBOL.keys())
    if unknown := [symbol for symbol in nonstandard if symbol not in UNIT_BY_AMBIGUOUS_SYMBOL]:
        examples = ", ".join(map(repr, unknown[:5]))
        return [f"# unit: the column {name} has {examples}, which are not known: give them `names`"]
    names = ", ".join(
        f"{to_toml_string(symbol)} = {to_toml_string(UNIT_BY_AMBIGUOUS_SYMBOL[symbol])}" for symbol in nonstandard
    )
    is_certain = abs(unit_index - value_index) == 1 and not names
    doubt = "C and F are temperatures" if names else "the nearest column of units belongs to this value"
    line = f"unit = {{ column = {name}{f', names = {{ {names} }}' if names else ''} }}"
    return [mark_guess(line, "" if is_certain else doubt)]
