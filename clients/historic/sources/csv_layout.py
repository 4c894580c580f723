"""Finds the table in a CSV file from a logger or spreadsheet, which may have titles, comments and rows of units.

The mapping names the columns, so the header is the line that contains the most of those names, with the
delimiter that gives the most matches. The lines above the header, the header, and the unit rows directly
below it form the *preamble*. A mapping can also name a column by several lines (`header_lines.py`).

A repeated or missing name leaves only the position, as in `t (2)` and `column 5`. That position has its meaning only
while the columns before it keep their *labels*, which are their cells in all lines of the header.
"""

from __future__ import annotations

import csv
import json
import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import islice, zip_longest
from typing import TYPE_CHECKING, Any, Final

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.plan import (
    FILE_NAME_FIELD,
    FilteredField,
    MappingExpression,
    MappingPlan,
    MappingSource,
    SourceFieldReference,
    TermMap,
    TimeFormat,
    ValueFormat,
    list_field_references,
    list_optional_fields,
)

from .header_lines import find_header_lines, list_column_parts, normalize_full_name

if TYPE_CHECKING:
    from _csv import Reader


CANDIDATE_DELIMITERS: Final = (",", ";", "\t", "|")
WHITESPACE_DELIMITER: Final = "whitespace"
"""The delimiter value for aligned columns, which are separated by any run of spaces and tabs."""
CELL_SENTINEL: Final = "\u0001"
"""A character that no real cell contains."""
PADDING_REGEX_CLASS: Final = "[ \t\r\n\ufeff]"
UNCLOSED_QUOTE_HINT: Final = "a quoted cell does not end in a quote; if cells have line breaks, set multiline = true"
NOT_TEXT_PROBLEM: Final = (
    "the file is not text, so it cannot be CSV: save a spreadsheet as .xlsx, and unpack any archive other than zip"
)
CONTROL_CHARACTER_REGEX: Final = re.compile(r"[\x00-\x08\x0e-\x1f]")
BINARY_ROW_HINT: Final = "the row has binary data"
"""The explanation for a row with a bad encoding and a control character. Messages show it in place of the row."""
_BINARY_SIGNATURE_CHARS: Final = 64
MAX_PREAMBLE_LINES: Final = 200
_MAX_UNIT_ROWS_BELOW_HEADER: Final = 5
_MAX_KINDS_OF_CONTROL_CHARACTERS: Final = 3
_DIGIT_REGEX: Final = re.compile(r"[0-9]")
# Labels with digits below the name of a time column: a width and a type such as `20d` in files of the US Geological
# Survey, or a zone with its offset.
_TIME_COLUMN_LABEL_REGEX: Final = re.compile(r"[0-9]+[a-z]|\W*(?:UTC|GMT|[A-Z]\w+/[A-Za-z_/-]+) ?\(?[+-][0-9:.]+\W*")
_POSITIONAL_NAME_REGEX: Final = re.compile(r".* \([0-9]+\)|column [0-9]+")
_NUMERIC_CELL_REGEX: Final = re.compile(r"\s*[+-]?[0-9][0-9., ]*(?:[eE][+-]?[0-9]+)?\s*")


@dataclass(frozen=True, slots=True)
class ExpectedColumns:
    """The columns that a mapping uses, those among them that must hold times, and each time with its format.

    With `has_short_rows`, a row may end after its time, because only some entities have the later columns.
    """

    names: frozenset[str] = frozenset()
    time_column_names: frozenset[str] = frozenset()
    times: frozenset[tuple[SourceFieldReference, TimeFormat]] = frozenset()
    has_short_rows: bool = False

    def count_required_cells(self, columns: Sequence[str], delimiter: str) -> int:
        """Return the fewest cells that a valid row can have."""
        if not self.has_short_rows or delimiter == WHITESPACE_DELIMITER:
            return count_required_cells(columns, self.names, delimiter)
        positions = [position for position, name in enumerate(columns, start=1) if name in self.time_column_names]
        return max(positions, default=len(columns))


@dataclass(frozen=True, slots=True)
class CsvLayout:
    """A CSV file's column names as the mapping spells them, its delimiter, and the lines before its data rows."""

    columns: tuple[str, ...]
    delimiter: str
    preamble_lines: tuple[str, ...] = ()
    preamble_cells: tuple[tuple[str, ...], ...] = ()
    """The preamble lines, split into cells."""
    unit_rows: tuple[tuple[str, ...], ...] = ()
    """The last of `preamble_cells`, which are below the header."""
    first_rows: tuple[tuple[str, ...], ...] = ()
    """The first data rows, split into cells."""
    labels: tuple[str, ...] = ()
    header_cells: tuple[str, ...] = ()
    decisive_label_count: int = 0
    """The number of first columns on which the positions of the mapped columns depend."""


@dataclass(frozen=True, slots=True)
class _CsvRecord:
    cells: tuple[str, ...]
    last_line_number: int


@dataclass(frozen=True, slots=True)
class _Header:
    """The `records` from `start` to before `end`, which give the columns the names in `cells`."""

    delimiter: str
    records: Sequence[_CsvRecord]
    start: int
    end: int
    cells: tuple[str, ...]
    match_count: int


def detect_layout(text: str, source: MappingSource, expected: ExpectedColumns = ExpectedColumns()) -> CsvLayout:
    """Detect a CSV file's delimiter, header and other leading non-data lines from `text`, the start of the file.

    `text` must end with a complete line.
    """
    lines = re.split(r"\r\n?|\n", text, maxsplit=MAX_PREAMBLE_LINES)[:MAX_PREAMBLE_LINES]
    if not source.header:
        skipped = lines[: source.skip_lines]
        cells = tuple(record.cells for record in _parse_records(skipped, source.delimiter, source.quote))
        rows = (record.cells for record in _parse_records(lines[source.skip_lines :], source.delimiter, source.quote))
        labels = next((line for line in reversed(cells) if any(map(str.isalnum, "".join(line)))), ())
        return CsvLayout(
            source.columns,
            source.delimiter,
            tuple(skipped),
            cells,
            first_rows=tuple(rows),
            labels=tuple(map(_normalize_whitespace, labels)),
            decisive_label_count=len(labels),
        )
    headers = [
        header
        for delimiter in dict.fromkeys((source.delimiter, *CANDIDATE_DELIMITERS))
        if (header := _find_header(lines, replace(source, delimiter=delimiter), expected.names)) is not None
    ]
    if not headers:
        return CsvLayout((), source.delimiter)
    header = max(headers, key=lambda header: header.match_count)
    records, delimiter = header.records, header.delimiter
    columns = make_unique_column_names(header.cells, expected.names)
    below = records[header.start + 1 :]
    last_preamble_record = records[header.end - 1]
    for record in records[header.end :][:_MAX_UNIT_ROWS_BELOW_HEADER]:
        if not _is_unit_row_below_header(record.cells, columns, expected):
            break
        last_preamble_record = record
    end = last_preamble_record.last_line_number
    preamble = tuple(dict.fromkeys(line for line in lines[:end] if line.strip()))
    return CsvLayout(
        columns,
        delimiter,
        preamble,
        tuple(entry.cells for entry in records if entry.last_line_number <= end),
        unit_rows=tuple(entry.cells for entry in below if entry.last_line_number <= end),
        first_rows=tuple(entry.cells for entry in below if entry.last_line_number > end),
        labels=_list_labels(header, end, columns, expected),
        header_cells=header.cells,
        decisive_label_count=_count_decisive_labels(header.cells, columns, expected.names),
    )


def _find_header(lines: Sequence[str], source: MappingSource, names: Collection[str]) -> _Header | None:
    """Return the line or the lines with the most of `names`, or else the first line that is not blank."""
    records = list(_parse_records(lines, source.delimiter, source.quote))
    if not records:
        return None
    ranks = [(count_header_matches(record.cells, names), any(map(str.strip, record.cells))) for record in records]
    index = ranks.index(max(ranks))
    header = _Header(source.delimiter, records, index, index + 1, records[index].cells, ranks[index][0])
    if header.match_count < len(names) and (found := find_header_lines([each.cells for each in records], names)):
        count = count_header_matches(found.names, names)
        if count > header.match_count:
            return _Header(source.delimiter, records, *found, count)
    return header


def _list_labels(header: _Header, end: int, columns: Sequence[str], expected: ExpectedColumns) -> tuple[str, ...]:
    """Return each column's cells down to the line `end`. A time has only its name, because its offset can change."""
    lines = [record.cells for record in header.records[header.start :] if record.last_line_number <= end]
    above = [record.cells for record in header.records[: header.start][-1:] if is_line_of_groups(record.cells, columns)]
    labels = map(" ".join, list_column_parts([*above, *lines]))
    return tuple(
        name if name in expected.time_column_names else label for name, label in zip(columns, labels, strict=False)
    )


def is_line_of_groups(cells: Sequence[str], columns: Sequence[str]) -> bool:
    """Return whether the line above a header labels its columns. A title or a setting would start in the first cell."""
    return len(cells) == len(columns) and not _normalize_whitespace(cells[0]) and any(map(str.strip, cells[1:]))


def may_select_by_position(names: Iterable[str]) -> bool:
    """Return whether any of a mapping's names of columns has the form that stands for a position."""
    return any(map(_POSITIONAL_NAME_REGEX.fullmatch, names))


def _count_decisive_labels(cells: Sequence[str], columns: Sequence[str], names: Collection[str]) -> int:
    """Count the columns up to the last one that is selected by its position, or has the same name as such a column."""
    texts = list(map(_normalize_whitespace, cells))
    indexes = [
        index
        for index, (text, name) in enumerate(zip(texts, columns, strict=True))
        # Nothing can shift the first column.
        if name in names and (index if text in ("", f"column {index + 1}") else texts.count(text) > 1)
    ]
    repeated = {texts[index] for index in indexes} - {""}
    return max((index + 1 for index, text in enumerate(texts) if index in indexes or text in repeated), default=0)


def _describe_other_header(layout: CsvLayout, expected_labels: Sequence[str]) -> str:
    """Return the first difference between a file's labels and the expected ones, or an empty string.

    An expected label that has only the column's name fits whatever the other lines say.
    """
    labels = layout.labels[: max(len(expected_labels), layout.decisive_label_count)]
    for number, pair in enumerate(zip_longest(labels, expected_labels), start=1):
        fitting_labels = (pair[0], *layout.header_cells[number - 1 : number])
        if None in pair or normalize_full_name(pair[1]) not in map(normalize_full_name, fitting_labels):
            label, expected_label = ("no column" if each is None else f"{each!r:.100}" for each in pair)
            return f"at position {number} it has {label}, where the mapping expects {expected_label}"
    return ""


def detect_checked_layout(text: str, source: MappingSource, expected: ExpectedColumns, file_name: str) -> CsvLayout:
    """Detect a file's layout as `detect_layout` does, and check that it has a header that the mapping can use.

    Raises:
        SourceError: The file is not text, or its header has another encoding, none of the expected columns, or
            other labels than the source's `expected_header`.
    """
    layout = detect_layout(text, source, expected)
    has_wrong_encoding = any("\N{REPLACEMENT CHARACTER}" in name for name in layout.columns)
    lacks_columns = bool(expected.names) and not expected.names & set(layout.columns)
    if source.header:
        # A logger that loses power leaves arbitrary bytes between its rows, so a file with a valid header is text.
        is_binary = (has_wrong_encoding or lacks_columns) and ("\0" in text or _has_many_control_characters(text))
    else:
        is_binary = not layout.preamble_lines and _has_many_control_characters(text[:_BINARY_SIGNATURE_CHARS])
    if is_binary:
        raise SourceError(f"{file_name}: {NOT_TEXT_PROBLEM}")
    if has_wrong_encoding:
        raise SourceError(
            f"{file_name}: the header is not in {source.encoding}: {', '.join(layout.columns)[:100]!r}; "
            'name the source\'s encoding, such as encoding = "windows-1252" for files from Excel'
        )
    if lacks_columns:
        raise SourceError(
            f"{file_name}: no line has the columns {', '.join(sorted(expected.names))[:300]}; "
            f"the first has {', '.join(layout.columns)[:300]}"
        )
    selects_by_position = layout.decisive_label_count or not source.header
    if (
        source.expected_header
        and selects_by_position
        and layout.first_rows
        and (difference := _describe_other_header(layout, source.expected_header))
    ):
        raise SourceError(
            f"{file_name}: the mapping selects columns by their positions, and this file has another header: "
            f"{difference}. Draft a mapping for this file. If the columns still mean the same, write "
            f"expected_header = {json.dumps(layout.labels[: layout.decisive_label_count], ensure_ascii=False):.1000} "
            "under [source], or only the columns' names if the other lines of the header vary"
        )
    return layout


def _has_many_control_characters(text: str) -> bool:
    """Return whether a text has more distinct control characters than delimiters and message framing would need."""
    return len(set(CONTROL_CHARACTER_REGEX.findall(text))) > _MAX_KINDS_OF_CONTROL_CHARACTERS


def count_required_cells(columns: Sequence[str], used_names: Collection[str], delimiter: str) -> int:
    """Return the fewest cells that a valid row can have.

    A row may lack trailing cells that the mapping does not use. The last cell of such a short row must be unused too,
    because the line may be cut off within that cell. A row that is delimited by whitespace must be complete, because a
    blank cell shifts the later cells to the left.
    """
    used_positions = [position for position, name in enumerate(columns, start=1) if name in used_names]
    if not used_positions or delimiter == WHITESPACE_DELIMITER:
        return len(columns)
    return min(used_positions[-1] + 1, len(columns))


def join_preamble_cells(cells: Sequence[str], count: int) -> str:
    """Join the cells of a title, header or unit line into the string by which Spark recognizes and drops that line.

    The cells are padded or cut to `count`, as when Spark reads the line with the table's columns.
    """
    return re.sub(PADDING_REGEX_CLASS, "", CELL_SENTINEL.join([*cells, *[""] * count][:count]))


def _parse_records(lines: Sequence[str], delimiter: str, quote: str) -> Iterator[_CsvRecord]:
    quote_options: dict[str, Any] = {"quotechar": quote} if quote else {"quoting": csv.QUOTE_NONE}
    reader = create_csv_reader((f"{line}\n" for line in lines), delimiter, **quote_options)
    try:
        for cells in islice(reader, MAX_PREAMBLE_LINES):
            if cells:
                yield _CsvRecord(tuple(cells), reader.line_num)
    except csv.Error:
        return


def create_csv_reader(lines: Iterable[str], delimiter: str, **options: Any) -> Reader:
    """Return a `csv.reader` that also supports the delimiter `WHITESPACE_DELIMITER`."""
    if delimiter == WHITESPACE_DELIMITER:
        lines = (re.sub(r"[ \t]+", " ", line.strip()) for line in lines)
        delimiter = " "
    return csv.reader(lines, delimiter=delimiter, **options)


def _normalize_whitespace(name: str) -> str:
    """Strip a column name, remove byte order marks, and collapse inner whitespace to single spaces."""
    return " ".join(name.replace("\ufeff", "").split())


def _normalize_case_and_separators(name: str) -> str:
    """Normalize case and separators, so that `Temp Max` matches `temp_max`."""
    return re.sub(r"[ _-]+", " ", _normalize_whitespace(name)).casefold()


def _match_column_names(cells: Iterable[str], names: Collection[str]) -> dict[str, int]:
    """Return the column index of each of `names` that matches exactly one header cell.

    An exact match is tried first, then one that ignores case and separators.
    """
    index_by_name: dict[str, int] = {}
    for normalize in (_normalize_whitespace, _normalize_case_and_separators):
        indexes_by_name: dict[str, list[int]] = {}
        for index, cell in enumerate(cells):
            indexes_by_name.setdefault(normalize(cell), []).append(index)
        for name in names:
            indexes = indexes_by_name.get(normalize(name), [])
            if name not in index_by_name and len(indexes) == 1 and indexes[0] not in index_by_name.values():
                index_by_name[name] = indexes[0]
    return index_by_name


def make_unique_column_names(cells: tuple[str, ...], names: Collection[str] = ()) -> tuple[str, ...]:
    """Return a unique name for each header cell: `column 5` if it is empty, `t (1)` and `t (2)` for duplicates."""
    name_by_index = {index: name for name, index in _match_column_names(cells, names).items()}
    base_names = [
        name_by_index.get(index) or _normalize_whitespace(cell) or f"column {index + 1}"
        for index, cell in enumerate(cells)
    ]
    counts = Counter(base_names)
    seen = Counter[str]()
    columns = []
    for name in base_names:
        seen[name] += 1
        columns.append(name if counts[name] == 1 else f"{name} ({seen[name]})")
    return tuple(columns)


def count_header_matches(cells: tuple[str, ...], names: Collection[str]) -> int:
    """Count how many of the expected column `names` occur in `cells`, to judge whether that line is the header.

    Numbered duplicates such as `t (2)` count, and empty cells do not.
    """
    return sum(
        name in names
        for cell, name in zip(cells, make_unique_column_names(cells, names), strict=True)
        if _normalize_whitespace(cell)
    )


def _is_unit_row_below_header(cells: tuple[str, ...], columns: tuple[str, ...], expected: ExpectedColumns) -> bool:
    """Return whether a line below the CSV header holds units or similar labels rather than data.

    Such a line has neither a time in a time column nor a number in another mapped column.
    """
    row = dict(zip(columns, cells, strict=False))
    times = [row[name] for name in expected.time_column_names if name in row]
    others = [row[name] for name in expected.names - expected.time_column_names if name in row]
    is_data_row = any(
        _DIGIT_REGEX.search(time) and not _TIME_COLUMN_LABEL_REGEX.fullmatch(time) for time in times
    ) or any(map(_NUMERIC_CELL_REGEX.fullmatch, others))
    return bool(expected.time_column_names & set(columns)) and not is_data_row


def find_columns_used_by_mapping(mapping: MappingPlan, source: str) -> ExpectedColumns:
    """Return the columns of a source that a mapping uses, and those that must hold times."""
    names: set[str] = set()
    times: set[str] = set()
    formatted_times: set[tuple[SourceFieldReference, TimeFormat]] = set()
    for expression, value_format in _iter_mapping_expressions(mapping, source):
        for reference in list_field_references(expression):
            names.update(_list_referenced_columns(reference))
            term_format = value_format if reference is expression else None
            if isinstance(time_format := term_format or reference.value_format, TimeFormat):
                names.update(zone.name for zone in list_field_references(time_format.zone_field))
                times.update(_list_referenced_columns(reference))
                formatted_times.add((reference, time_format))
    names.update(
        reference.name for each in mapping.sources if each.name == source for reference, _ in (*each.keep, *each.drop)
    )
    # A row without an optional time, such as the date of a repair, is not a row of units.
    times -= {field.name for rule in mapping.rules if rule.source_name == source for field in rule.skip_if_null_fields}
    has_entities = any(isinstance(field, FilteredField) for field in list_optional_fields(mapping, source))
    return ExpectedColumns(
        frozenset(names - {FILE_NAME_FIELD}), frozenset(times), frozenset(formatted_times), has_short_rows=has_entities
    )


def _iter_mapping_expressions(
    mapping: MappingPlan, source: str
) -> Iterator[tuple[MappingExpression | str | None, ValueFormat | None]]:
    """Yield every expression that the rules evaluate on a source, with the value format of its term map."""
    terms: list[TermMap | None] = []
    for rule in mapping.rules:
        if rule.source_name == source:
            terms += [rule.subject, rule.predicate, rule.graph, None if rule.join else rule.object]
            yield from ((child, None) for child, _ in (rule.join.child_parent_key_pairs if rule.join else ()))
        if rule.join is not None and rule.join.parent_source_name == source:
            terms.append(rule.object)
            yield from ((parent, None) for _, parent in rule.join.child_parent_key_pairs)
    for term in filter(None, terms):
        yield from ((term.expression, term.value_format), (term.language, None), (term.datatype, None))


def _list_referenced_columns(reference: SourceFieldReference) -> list[str]:
    if not reference.concatenated_parts:
        return [reference.name]
    return [
        name
        for part in reference.concatenated_parts
        if isinstance(part, SourceFieldReference)
        for name in _list_referenced_columns(part)
    ]
