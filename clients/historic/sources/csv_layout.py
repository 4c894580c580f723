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
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from io import StringIO
from itertools import chain, islice, repeat
from typing import TYPE_CHECKING, Any, Final

from triplewire.broker.values.missing import DEFAULT_MISSING_VALUE_MARKERS, build_missing_value_pattern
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
from triplewire.clients.historic.unit_lines import is_unit_line

from .header_lines import MAX_LINES_BELOW_NAMES, Header, find_full_names, normalize_name
from .unit_check import find_column_units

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
_MAX_KINDS_OF_CONTROL_CHARACTERS: Final = 3
# Labels with digits below the name of a time column: a width and a type such as `20d` in files of the US Geological
# Survey, or a zone with its offset.
_TIME_COLUMN_LABEL_REGEX: Final = re.compile(r"[0-9]+[a-z]|\W*(?:UTC|GMT|[A-Z]\w+/[A-Za-z_/-]+) ?\(?[+-][0-9:.]+\W*")
_POSITIONAL_NAME_REGEX: Final = re.compile(r".* \([0-9]+\)|column [0-9]+")
_MISSING_TIME_REGEX: Final = re.compile(build_missing_value_pattern(DEFAULT_MISSING_VALUE_MARKERS))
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
    ordered_names: tuple[str, ...] = ()
    key_names: frozenset[str] = frozenset()
    """The columns that identify a reading, such as its time and sensor. The mapping's order says nothing about them."""
    units: frozenset[tuple[str, str]] = frozenset()
    """Pairs of a column's name and the IRI of the unit that the mapping gives its numbers."""

    def count_required_cells(self, columns: Sequence[str], delimiter: str) -> int:
        """Return the fewest cells that a valid row can have.

        A row may lack trailing cells that the mapping does not use. Its last cell must then be unused too, because the
        line may be cut off within that cell. A row that is delimited by whitespace must be complete, because a blank
        cell shifts the later cells to the left.
        """
        used = self.time_column_names if self.has_short_rows else self.names
        positions = [position for position, name in enumerate(columns, start=1) if name in used]
        if not positions or delimiter == WHITESPACE_DELIMITER:
            return len(columns)
        return positions[-1] if self.has_short_rows else min(positions[-1] + 1, len(columns))


@dataclass(frozen=True, slots=True)
class CsvLayout:
    """A CSV file's column names as the mapping spells them, its delimiter, and the lines before its data rows."""

    columns: tuple[str, ...]
    delimiter: str
    preamble_lines: tuple[str, ...]
    preamble_cells: tuple[tuple[str, ...], ...]
    """The preamble lines, split into cells."""
    first_rows: tuple[tuple[str, ...], ...]
    """The first data rows, split into cells."""
    header: Header
    labels: tuple[str, ...]
    """The labels of the first columns, on which the positions of the mapped columns depend."""
    first_row_index: int = 0
    """The number of records above `first_rows`."""
    stray_rows: tuple[tuple[str, ...], ...] = ()
    """The lines between the header and the first time, from the first that has a reading. Those are rejected rows."""
    renamed_columns: tuple[int, ...] = ()
    """The indexes of the columns whose names in the mapping differ from the header in a status or in numbers."""


def detect_layout(text: str, source: MappingSource, expected: ExpectedColumns = ExpectedColumns()) -> CsvLayout:
    """Detect a CSV file's delimiter, header and other leading non-data lines from `text`, the start of the file.

    `text` must end with a complete line.
    """
    lines = list(islice(StringIO(text, newline=None), MAX_PREAMBLE_LINES))
    if not source.header:
        skipped = tuple(line.rstrip("\n") for line in lines[: source.skip_lines])
        cells = tuple(_parse_records(skipped, source.delimiter, source.quote).values())
        rows = tuple(_parse_records(lines[source.skip_lines :], source.delimiter, source.quote).values())
        labels = next((line for line in reversed(cells) if any(map(str.isalnum, "".join(line)))), ())
        header = Header([labels], 0)
        return CsvLayout(source.columns, source.delimiter, skipped, cells, rows, header, header.labels)
    delimiters = dict.fromkeys((source.delimiter, *CANDIDATE_DELIMITERS))
    layouts = (each for delimiter in delimiters for each in _list_layouts(lines, delimiter, source, expected))
    return max(layouts, key=lambda each: len(expected.names & {*each.columns}))


def _list_layouts(
    lines: Sequence[str], delimiter: str, source: MappingSource, expected: ExpectedColumns
) -> Iterator[CsvLayout]:
    """Yield the layout whose header is the line with the most expected names, and then those with full names."""
    records = _parse_records(lines, delimiter, source.quote) or {0: ()}
    table, names = tuple(records.values()), expected.names

    def build_layout(main: int, end: int, name_by_index: Mapping[int, str]) -> CsvLayout:
        cells = tuple(name_by_index.get(index, cell) for index, cell in enumerate(table[main]))
        below = table[end:][:MAX_LINES_BELOW_NAMES]
        end += _count_unit_rows(below, make_unique_column_names(cells, names), expected)
        rows = table[end:]
        if 2 * sum(drop_final_separator(row, len(cells)) != row for row in rows) > len(rows):
            cells += ("",)
        elif has_surplus_separator(cells, rows):
            cells = cells[:-1]
        columns = make_unique_column_names(cells, names)
        header = Header(table[:end], main)
        pairs = zip(columns[: _count_decisive_labels(cells, columns, names)], header.labels, strict=False)
        # A time has only its name, because its offset can change.
        labels = tuple(name if name in expected.time_column_names else label for name, label in pairs)
        rejected = [main + offset for offset in _find_rows_without_time(header, columns, rows, source, expected)]
        rejected_lines = {list(records)[index] for index in rejected}
        numbered_lines = enumerate(lines[: list(records)[end - 1]], start=1)
        preamble = (
            line.rstrip("\n") for number, line in numbered_lines if line.strip(" \n") and number not in rejected_lines
        )
        preamble_cells = tuple(record for index, record in enumerate(table[:end]) if index not in rejected)
        stray_rows = table[min(rejected, default=end) : end]
        return CsvLayout(
            columns, delimiter, tuple(dict.fromkeys(preamble)), preamble_cells, rows, header, labels, end, stray_rows
        )

    main = locate_header(table, names)
    layout = build_layout(main, main + 1, {})
    yield layout
    if missing := names.difference(layout.columns):
        span, full_names = find_full_names(table, missing)
        if span:
            yield build_layout(span.start + locate_header(table[span.start : span.stop], names), span.stop, full_names)
        if len(full_names) < len(missing) and not may_select_by_position(missing):
            ordered = [name for name in expected.ordered_names if name not in expected.key_names - missing]
            outdated = layout.header.find_outdated_names(ordered, layout.columns[: len(table[main])])
            yield replace(build_layout(main, layout.first_row_index, outdated), renamed_columns=tuple(outdated))


def may_select_by_position(names: Iterable[str]) -> bool:
    """Return whether any of a mapping's names of columns has the form that stands for a position."""
    return any(map(_POSITIONAL_NAME_REGEX.fullmatch, names))


def _count_decisive_labels(cells: Sequence[str], columns: Sequence[str], names: Collection[str]) -> int:
    """Count the columns up to the last one that is selected by its position, or has the same name as such a column."""
    texts = list(map(normalize_name, cells))
    # Nothing can shift the first column.
    indexes = [index for index, text in enumerate(texts) if (texts.count(text) > 1 if text else index)]
    selected = {texts[index] or index for index in indexes if columns[index] in names}
    return max((index + 1 for index in indexes if (texts[index] or index) in selected), default=0)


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
    is_checked = source.expected_header and layout.first_rows and (layout.labels or not source.header)
    if is_checked and not layout.header.has_labels(source.expected_header, layout.labels):
        raise SourceError(
            f"{file_name}: the mapping selects columns by their positions in {list(source.expected_header)!r:.1000}, "
            "and this file has another header. Draft a mapping for it. If the columns still mean the same, write "
            f"expected_header = {json.dumps(layout.labels, ensure_ascii=False):.1000} under [source]"
        )
    return layout


def _find_rows_without_time(
    header: Header,
    columns: Sequence[str],
    rows: Sequence[Sequence[str]],
    source: MappingSource,
    expected: ExpectedColumns,
) -> Iterator[int]:
    """Yield the distance below the names of each line with a mapped number, as in a row with a damaged time."""
    lines = list(zip(*header.columns, strict=True))[header.main + 1 :]
    # No row comes before the first line of units, or has the numbers that the mapping expects in the header.
    start = next((at for at, line in enumerate(lines, start=1) if _has_units_of_rows(line, rows)), 0)
    for offset, line in enumerate(lines[start:], start=start + 1):
        if any(
            name in expected.names
            and _NUMERIC_CELL_REGEX.fullmatch(cell)
            and cell not in f"{name} {label}".split()
            and not (label and _is_same_but_for_numbers(label, own_label))
            for name, cell, own_label, label in zip(
                columns, line, header.labels, chain(source.expected_header, repeat("")), strict=False
            )
        ):
            yield offset


def _is_same_but_for_numbers(label: str, other_label: str) -> bool:
    return re.sub(r"[0-9][0-9.,]*", "0", label) == re.sub(r"[0-9][0-9.,]*", "0", other_label)


def _has_units_of_rows(line: Sequence[str], rows: Sequence[Sequence[str]]) -> bool:
    """Return whether a line has units for the numbers of `rows`. A damaged row has none, although `1` is a unit."""
    return is_unit_line(line) and any(
        cell.strip("-0123456789.,") and _NUMERIC_CELL_REGEX.fullmatch(below)
        for row in rows
        for cell, below in zip(line[1:], row[1:], strict=False)
    )


def _has_many_control_characters(text: str) -> bool:
    """Return whether a text has more distinct control characters than delimiters and message framing would need."""
    return len(set(CONTROL_CHARACTER_REGEX.findall(text))) > _MAX_KINDS_OF_CONTROL_CHARACTERS


def parse_filled_records(lines: Sequence[str], delimiter: str, **options: Any) -> list[tuple[str, ...]]:
    """Return the cells of each line that is not blank, without a final separator that the header or rows lack."""
    records = [cells for cells in _parse_records(lines, delimiter, **options).values() if any(map(str.strip, cells))]
    width = max(map(len, records[len(records) // 2 :]), default=0)
    later_rows = records[len(records) // 2 :]
    records = [record[:-1] if has_surplus_separator(record, later_rows[-3:]) else record for record in records]
    shortened = [drop_final_separator(record, width - 1) for record in records]
    return shortened if width - 1 in map(len, records) and width not in map(len, shortened) else records


def has_surplus_separator(header: Sequence[str], rows: Sequence[Sequence[str]]) -> bool:
    """Return whether a line ends with a separator, and most rows have one cell less."""
    ends_with_separator = len(header) > 2 and not header[-1].strip()
    return ends_with_separator and 2 * sum(len(row) == len(header) - 1 for row in rows) > len(rows)


def drop_final_separator(row: Sequence[str], column_count: int) -> tuple[str, ...]:
    """Return a row without its last cell, if that cell is empty and one more than its table has columns."""
    return tuple(row[:-1] if len(row) == column_count + 1 and not row[-1].strip() else row)


def join_preamble_cells(cells: Sequence[str], count: int) -> str:
    """Join the cells of a title, header or unit line into the string by which Spark recognizes and drops that line.

    The cells are padded or cut to `count`, as when Spark reads the line with the table's columns.
    """
    return re.sub(PADDING_REGEX_CLASS, "", CELL_SENTINEL.join([*cells, *[""] * count][:count]))


def _parse_records(
    lines: Sequence[str], delimiter: str, quote: str = '"', limit: int | None = None, **options: Any
) -> dict[int, tuple[str, ...]]:
    """Return the cells of each record up to the first invalid one, by the number of its last line."""
    options |= {"quotechar": quote} if quote else {"quoting": csv.QUOTE_NONE}
    reader = create_csv_reader(lines, delimiter, **options)
    records = {}
    with suppress(csv.Error):
        for cells in filter(None, islice(reader, limit)):
            records[reader.line_num] = tuple(cells)
    return records


def create_csv_reader(lines: Iterable[str], delimiter: str, **options: Any) -> Reader:
    """Return a `csv.reader` that also supports the delimiter `WHITESPACE_DELIMITER`."""
    if delimiter == WHITESPACE_DELIMITER:
        lines = (re.sub(r"[ \t]+", " ", line.strip()) for line in lines)
        delimiter = " "
    return csv.reader(lines, delimiter=delimiter, **options)


def _normalize_case_and_separators(name: str) -> str:
    """Normalize case and separators, so that `Temp Max` matches `temp_max`."""
    return re.sub(r"[ _-]+", " ", normalize_name(name)).casefold()


def _match_column_names(cells: Sequence[str], names: Collection[str]) -> dict[int, str]:
    """Return by index each of `names` that matches exactly one header cell.

    An exact match is tried first, then one that ignores case and separators.
    """
    name_by_index: dict[int, str] = {}
    for normalize in (normalize_name, _normalize_case_and_separators):
        spellings = {normalize(name): name for name in set(names).difference(name_by_index.values())}
        counts = Counter(map(normalize, cells))
        for index, text in enumerate(map(normalize, cells)):
            if counts[text] == 1 and text in spellings:
                name_by_index.setdefault(index, spellings[text])
    return name_by_index


def make_unique_column_names(cells: Sequence[str], names: Collection[str] = ()) -> tuple[str, ...]:
    """Return a unique name for each header cell: `column 5` if it is empty, `t (1)` and `t (2)` for duplicates."""
    name_by_index = _match_column_names(cells, names)
    base_names = [
        name_by_index.get(index) or normalize_name(cell) or f"column {index + 1}" for index, cell in enumerate(cells)
    ]
    counts = Counter(base_names)
    seen = Counter[str]()
    columns = []
    for name in base_names:
        seen[name] += 1
        columns.append(name if counts[name] == 1 else f"{name} ({seen[name]})")
    return tuple(columns)


def locate_header(records: Sequence[Sequence[str]], names: Collection[str]) -> int:
    """Return the index of the first line that has the most of `names`. A blank line is the last choice."""
    ranks = [(count_header_matches(cells, names), any(map(str.strip, cells))) for cells in records]
    return ranks.index(max(ranks))


def count_header_matches(cells: Sequence[str], names: Collection[str]) -> int:
    """Count how many of the expected column `names` occur in `cells`, to judge whether that line is the header.

    Numbered duplicates such as `t (2)` count, and empty cells do not.
    """
    return sum(
        name in names
        for cell, name in zip(cells, make_unique_column_names(cells, names), strict=True)
        if normalize_name(cell)
    )


def _count_unit_rows(lines: Sequence[Sequence[str]], columns: Sequence[str], expected: ExpectedColumns) -> int:
    """Count the lines between a header and the first time, except for last ones that may be readings without a time.

    Those have a mapped number, but no caption as in `Total,51.5`, and no repeated name needs their numbers.
    """
    count = caption_count = 0
    takes_numbers = may_select_by_position(expected.names if expected.names <= set(columns) else columns)
    for number, cells in enumerate(lines if expected.time_column_names & set(columns) else (), start=1):
        row = dict(zip(columns, cells, strict=False))
        times = [row.get(name, "").strip() for name in expected.time_column_names]
        if any(re.search("[0-9]", time) and not _TIME_COLUMN_LABEL_REGEX.fullmatch(time) for time in times):
            return max(count, caption_count)
        if takes_numbers or not all(map(_MISSING_TIME_REGEX.match, times)):
            caption_count = number
        if not any(_NUMERIC_CELL_REGEX.fullmatch(row.get(name, "")) for name in expected.names):
            count = number
    return count


def find_columns_used_by_mapping(mapping: MappingPlan, source: str) -> ExpectedColumns:
    """Return the columns of a source that a mapping uses, and those that must hold times."""
    names: list[str] = []
    times: set[str] = set()
    formatted_times: set[tuple[SourceFieldReference, TimeFormat]] = set()
    for expression, value_format in _iter_mapping_expressions(mapping, source):
        for reference in list_field_references(expression):
            parts = reference.concatenated_pieces or (reference,)
            columns = [part.name for part in parts if isinstance(part, SourceFieldReference)]
            names += columns
            term_format = value_format if reference is expression else None
            if isinstance(time_format := term_format or reference.value_format, TimeFormat):
                names.extend(zone.name for zone in list_field_references(time_format.zone_field))
                times.update(columns)
                formatted_times.add((reference, time_format))
    names.extend(
        reference.name for each in mapping.sources if each.name == source for reference, _ in (*each.keep, *each.drop)
    )
    # A row without an optional time, such as the date of a repair, is not a row of units.
    times -= {field.name for rule in mapping.rules if rule.source_name == source for field in rule.skip_if_null_fields}
    has_entities = any(isinstance(field, FilteredField) for field in list_optional_fields(mapping, source))
    ordered = tuple(name for name in dict.fromkeys(names) if name != FILE_NAME_FIELD)
    subjects = (rule.subject.expression for rule in mapping.rules if rule.source_name == source)
    keys = frozenset(times).union(field.name for subject in subjects for field in list_field_references(subject))
    units = find_column_units(mapping, source)
    return ExpectedColumns(
        frozenset(ordered), frozenset(times), frozenset(formatted_times), has_entities, ordered, keys, units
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
