"""The lines of TOML that the drafts for readings and for registers share."""

from __future__ import annotations

import json
import re
import tomllib
from collections.abc import Sequence
from contextlib import suppress
from itertools import chain
from pathlib import Path
from typing import Final

from triplewire.clients.historic.errors import MappingError
from triplewire.clients.historic.sources.csv_layout import find_columns_used_by_mapping, may_select_by_position
from triplewire.clients.historic.sources.csv_text import WINDOWS_1252
from triplewire.clients.historic.sources.header_check import read_decisive_labels
from triplewire.clients.historic.sources.spreadsheets import ALL_SHEETS, list_table_sheets

from .cell_kinds import has_time_cell
from .corrections import DraftCorrections
from .draft_doubts import ENCODING_SUBJECT, TABLE_SUBJECT, Answer, Doubt, DoubtMarker, DraftLine
from .id_columns import has_iris
from .mapping_file import find_format_by_suffix, parse_toml_mapping
from .record_sample import RecordSample
from .sheet import CsvSample

_NON_ASCII_WORD_REGEX: Final = re.compile(r"[^\s,;]*[^\x00-\x7f][^\s,;]*")


def to_toml_string(text: str) -> str:
    """Return a text as a TOML string, with quotes, backslashes and control characters escaped."""
    return json.dumps(text, ensure_ascii=False)


def mark_guess(line: str, reason: str) -> str:
    """Append the reason for a guess to a line of TOML. Without a reason, the line is a fact."""
    return DraftLine(line, guess=reason).format()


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


def draft_source_section(sheet: CsvSample, path: Path, corrections: DraftCorrections, marker: DoubtMarker) -> list[str]:
    """Draft the `[source]` table that reads the file of a sample."""
    lines = ["[source]", f"path = {to_toml_string(path.name)}"]
    # The format is stated unless the suffix does that, because the mapping may be saved elsewhere.
    format_ = sheet.source.format if isinstance(sheet, RecordSample) else "csv"
    if find_format_by_suffix(path.name) != format_:
        lines.append(f"format = {to_toml_string(format_)}")
    if isinstance(sheet, RecordSample):
        return lines + _draft_record_settings(sheet, corrections, marker)
    if corrections.sheets:
        names = ", ".join(map(to_toml_string, corrections.sheets))
        lines.append(f"sheet = [{names}]" if len(corrections.sheets) > 1 else f"sheet = {names}")
    elif len(titles := list_table_sheets(path)) > 1:
        meanings = {title: f"the sheet {title!r}" for title in titles} | {ALL_SHEETS: "all visible sheets"}
        answers = tuple(Answer(meaning, {"sheets": (name,)}, ("--sheet", name)) for name, meaning in meanings.items())
        lines[1] = marker.mark(lines[1], Doubt(TABLE_SUBJECT, "the data to import can be in", answers))
    if sheet.delimiter != ",":
        lines.append(f"delimiter = {to_toml_string(sheet.delimiter)}")
    if corrections.multiline or (corrections.multiline is None and sheet.has_line_breaks_in_cells):
        lines.append(marker.mark("multiline = true", None if corrections.multiline else _doubt_line_breaks(sheet)))
    lines += _draft_csv_encoding(sheet, corrections, marker)
    if not sheet.has_header:
        names = ", ".join(map(to_toml_string, sheet.column_names))
        reason = "no header was found: choose the names"
        if sheet.has_rebuilt_header:
            reason = "put together from the lines above the data"
        lines += ["header = false", mark_guess(f"columns = [{names}]", reason)]
        if sheet.lines_above_data:
            lines.append(mark_guess(f"skip = {len(sheet.lines_above_data)}", "these lines precede the data"))
    return lines


def _doubt_line_breaks(sheet: CsvSample) -> Doubt | None:
    """Return a doubt if a quoted cell has a line that looks like a row, as it does after a missing quote."""
    for line in (line for row in sheet.all_rows for cell in row for line in cell.split("\n")[1:]):
        cells = line.split(sheet.delimiter)
        if len(cells) > 1 and has_time_cell(cells):
            answers = (
                Answer("a part of a quoted cell", {"multiline": True}, ("--multiline",)),
                Answer("a row below a missing quote", {"multiline": False}, ("--no-multiline",)),
            )
            return Doubt("line breaks", f"the line {line.strip()!r:.60} can be", answers)
    return None


def _draft_csv_encoding(sheet: CsvSample, corrections: DraftCorrections, marker: DoubtMarker) -> list[str]:
    """Draft `encoding`, unless the file is valid Unicode, which the import recognizes by itself."""
    encoding = sheet.original_encoding or sheet.encoding
    if corrections.encoding or encoding == WINDOWS_1252:
        return [_draft_encoding(sheet, encoding, corrections, marker)]
    for word in _list_non_ascii_words(sheet):
        if encoding == "UTF-8" and "\N{REPLACEMENT CHARACTER}" in word:
            return [mark_guess('encoding = "UTF-8"', f"the word {word!r:.60} is damaged, or in another encoding")]
    return []


def _draft_encoding(sheet: CsvSample, encoding: str, corrections: DraftCorrections, marker: DoubtMarker) -> str:
    """Draft `encoding` with a decoded word. One damaged byte makes UTF-8 look like Windows-1252, which is a doubt."""
    setting = f"encoding = {to_toml_string(encoding)}"
    if corrections.encoding or encoding != WINDOWS_1252:
        return setting
    words = _list_non_ascii_words(sheet)
    for word in words:
        with suppress(UnicodeError):
            answers = tuple(
                Answer(f"{word.encode(WINDOWS_1252).decode(name)!r:.60}", {"encoding": name}, ("--encoding", name))
                for name in (WINDOWS_1252, "UTF-8")
            )
            return marker.mark(
                setting, Doubt(ENCODING_SUBJECT, "the file is only partly UTF-8, so a word can be", answers)
            )
    example = f", and then has the word {words[0]!r:.60}" if words else ""
    return mark_guess(setting, f"the file is not UTF-8{example}")


def _list_non_ascii_words(sheet: CsvSample) -> list[str]:
    cells = chain(sheet.column_names, *sheet.all_rows, sheet.lines_above_data)
    words = (word for cell in cells if not cell.isascii() for word in _NON_ASCII_WORD_REGEX.findall(cell))
    return list(dict.fromkeys(words))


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


def _draft_record_settings(sheet: RecordSample, corrections: DraftCorrections, marker: DoubtMarker) -> list[str]:
    """Draft the keys of `[source]` for JSON and Parquet. The choice among several lists with times is a doubt."""
    source, paths = sheet.source, sheet.records.choices
    answers = tuple(Answer(path, {"records": path}, ("--records", path)) for path in paths)
    is_open = len(paths) > 1 and not corrections.records
    doubt = Doubt(TABLE_SUBJECT, "the file has several lists, and the one to import can be", answers)
    lines = [
        marker.mark(f"{key} = {to_toml_string(path)}", doubt if is_open else None)
        for key, path in (("iterator", source.iterator), ("each", source.each))
        if path
    ]
    if sheet.records.remark:
        lines.append(f"# guess: {sheet.records.remark}")
    if source.encoding != "UTF-8":
        lines.append(_draft_encoding(sheet, source.encoding, corrections, marker))
    if sheet.unread_fields:
        lines.append(f"# left out, as a row has no single value there: {', '.join(map(repr, sheet.unread_fields))}")
    return lines
