"""The lines of TOML that the drafts for readings and for registers share."""

from __future__ import annotations

import json
import re
import tomllib
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from triplewire.clients.historic.errors import MappingError
from triplewire.clients.historic.sources.csv_layout import find_columns_used_by_mapping, may_select_by_position
from triplewire.clients.historic.sources.header_check import read_decisive_labels
from triplewire.clients.historic.sources.spreadsheets import list_filled_sheets

from .id_columns import has_iris
from .mapping_file import find_format_by_suffix, parse_toml_mapping
from .record_sample import RecordSample
from .sheet import GROUPING_CHARACTERS, NUMBER_REGEX, CsvSample

_COMMA_THOUSANDS_NUMBER_REGEX: Final = re.compile(r"[+-]?[1-9][0-9]{0,2}(?:,[0-9]{3})+(?:\.[0-9]+)?")
_POINT_THOUSANDS_NUMBER_REGEX: Final = re.compile(r"[+-]?[1-9][0-9]{0,2}(?:\.[0-9]{3})+(?:,[0-9]+)?")


def to_toml_string(text: str) -> str:
    """Return a text as a TOML string, with quotes, backslashes and control characters escaped."""
    return json.dumps(text, ensure_ascii=False)


def mark_guess(line: str, reason: str) -> str:
    """Append the reason for a guess to a line of TOML. Without a reason, the line is a fact."""
    return f"{line}  # guess: {reason}" if reason else line


def format_name_from_columns(kind: str, sheet: CsvSample, indexes: Sequence[int], separator: str = "/") -> str:
    """Return the TOML value that names a sensor or a property after one or more columns."""
    names = [sheet.column_names[index] for index in indexes]
    if len(names) > 1:
        template = f"{kind}/{separator.join(map(format_placeholder, names))}"
        return f"{{ template = {to_toml_string(template)} }}"
    if has_iris(sheet.distinct_column_cells(indexes[0])):
        return f"{{ iri = {to_toml_string(names[0])} }}"
    if kind == "property":
        # Inputs and the drafts of wide files append the name directly to the base, and `column` would not.
        return f"{{ template = {to_toml_string(format_placeholder(names[0]))} }}"
    return f"{{ column = {to_toml_string(names[0])} }}"


def format_placeholder(column_name: str) -> str:
    """Return the part of a template that stands for a column."""
    return "{" + re.sub(r"([{}\\])", r"\\\1", column_name) + "}"


def draft_source_section(sheet: CsvSample, path: Path, chosen_sheets: Sequence[str]) -> list[str]:
    """Draft the `[source]` table that reads the file of a sample."""
    if isinstance(sheet, RecordSample):
        return _draft_record_source_section(sheet, path)
    lines = ["[source]", f"path = {to_toml_string(path.name)}"]
    if find_format_by_suffix(path.name) != "csv":
        lines.append('format = "csv"')
    if chosen_sheets:
        names = ", ".join(map(to_toml_string, chosen_sheets))
        lines.append(f"sheet = [{names}]" if len(chosen_sheets) > 1 else f"sheet = {names}")
    elif len(titles := list_filled_sheets(path)) > 1:
        names = ", ".join(map(repr, titles))
        lines[-1] = mark_guess(lines[-1], f"without `sheet`, only the first visible sheet of {names} is read")
    if sheet.delimiter != ",":
        lines.append(f"delimiter = {to_toml_string(sheet.delimiter)}")
    if sheet.has_line_breaks_in_cells:
        lines.append(mark_guess("multiline = true", "a quoted cell has a line break, unless a quote is missing"))
    if "windows-1252" in (sheet.encoding, sheet.original_encoding):
        lines.append('encoding = "windows-1252"  # guess: the file is not UTF-8')
    if not sheet.has_header:
        names = ", ".join(map(to_toml_string, sheet.column_names))
        reason = (
            "put together from the lines above the data"
            if sheet.has_rebuilt_header
            else "no header was found: choose the names"
        )
        lines += ["header = false", mark_guess(f"columns = [{names}]", reason)]
        if sheet.lines_above_data:
            lines.append(mark_guess(f"skip = {len(sheet.lines_above_data)}", "these lines precede the data"))
    return lines


def add_header_check(text: str, sheet: CsvSample, path: Path) -> str:
    """Return a draft with the setting `expected_header`, if it selects columns by their positions in a header."""
    if not (sheet.has_rebuilt_header or (sheet.has_header and may_select_by_position(sheet.column_names))):
        return text
    try:
        mapping = parse_toml_mapping(tomllib.loads(text), path)
    except (MappingError, tomllib.TOMLDecodeError):  # The user must complete this draft.
        return text
    source = mapping.sources[0]
    labels = read_decisive_labels(source, find_columns_used_by_mapping(mapping, source.name))
    if not labels:
        return text
    line = f"expected_header = [{', '.join(map(to_toml_string, labels))}]  # columns are selected by position"
    return re.sub(r"(?m)^\[source\]\n.*\n", lambda start: f"{start[0]}{line}\n", text, count=1)


def _draft_record_source_section(sheet: RecordSample, path: Path) -> list[str]:
    """Draft `[source]`. It states the format unless the suffix does, because the mapping may be saved elsewhere."""
    source = sheet.source
    lines = ["[source]", f"path = {to_toml_string(path.name)}"]
    if find_format_by_suffix(path.name) != source.format:
        lines.append(f"format = {to_toml_string(source.format)}")
    if source.iterator:
        lines.append(mark_guess(f"iterator = {to_toml_string(source.iterator)}", sheet.records.remark))
    if source.each:
        lines.append(mark_guess(f"each = {to_toml_string(source.each)}", "this list has records with their own times"))
    if sheet.upload_fields:
        lines.append(f"# left out, as they describe a whole upload: {', '.join(map(repr, sheet.upload_fields))}")
    if source.encoding != "UTF-8":
        doubt = "the file is not UTF-8" if source.encoding == "windows-1252" else ""
        lines.append(mark_guess(f"encoding = {to_toml_string(source.encoding)}", doubt))
    if sheet.list_fields:
        lines.append(f"# left out, as they are lists: {', '.join(map(repr, sheet.list_fields))}")
    if sheet.object_fields:
        names = ", ".join(map(repr, sheet.object_fields))
        lines.append(f"# left out, as these fields are objects in most records: the plain values of {names}")
    return lines


def draft_number_separators(sheet: CsvSample, cells: Sequence[str]) -> list[str]:
    """Guess a column's decimal and thousands separators from its cells, and return the TOML lines that set them.

    1,013 means a thousand if commas delimit the cells, and so does 1.013 if other numbers have a decimal comma.
    """
    with_comma, with_point = (
        [cell for cell in cells if separator in cell and NUMBER_REGEX.fullmatch(cell)] for separator in ",."
    )
    groupings = Counter(
        mark for cell in cells for mark in GROUPING_CHARACTERS if mark in cell and NUMBER_REGEX.fullmatch(cell)
    )
    if groupings:
        decimal = ['decimal = ","'] if len(with_comma) > len(with_point) else []
        return [*decimal, f"grouping = {json.dumps(groupings.most_common(1)[0][0])}"]
    if with_comma and all(map(_COMMA_THOUSANDS_NUMBER_REGEX.fullmatch, with_comma)):
        if with_point:
            return ['grouping = ","']
        if sheet.delimiter == ",":
            return [f'grouping = ","  # guess: or decimal = ",", if {with_comma[0]} has no thousands separator']
        return [f'decimal = ","  # guess: or grouping = ",", if {with_comma[0]} has a thousands separator']
    if with_point and all(map(_POINT_THOUSANDS_NUMBER_REGEX.fullmatch, with_point)):
        if with_comma:
            return ['decimal = ","', 'grouping = "."']
        other_cells = (cell.strip() for row in sheet.first_data_rows for cell in row if "," in cell)
        if any(
            NUMBER_REGEX.fullmatch(cell) and not _COMMA_THOUSANDS_NUMBER_REGEX.fullmatch(cell) for cell in other_cells
        ):
            return [
                'decimal = ","',
                f'grouping = "."  # guess: or neither, if {with_point[0]} has no thousands separator',
            ]
    if with_comma and with_point:
        decimal_mark, other = (",", with_point[0]) if len(with_comma) >= len(with_point) else (".", with_comma[0])
        return [mark_guess(f'decimal = "{decimal_mark}"', f"most numbers have it, and {other} is rejected")]
    return ['decimal = ","'] if with_comma else []
