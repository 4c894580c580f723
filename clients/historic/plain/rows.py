"""Reads the rows of local CSV, JSON and Parquet files, with the same cells and faults as the readers in `sources/`."""

from __future__ import annotations

import codecs
import csv
import io
import json
import re
from collections.abc import Generator, Iterable, Iterator
from dataclasses import dataclass, replace
from itertools import chain, islice, zip_longest
from pathlib import Path
from typing import IO, Any, Final

from triplewire.broker.values.listings import name_first
from triplewire.clients.historic.errors import SourceError, SparkRequired
from triplewire.clients.historic.part_files import is_local_path
from triplewire.clients.historic.plan import FILE_NAME_FIELD, MESSAGE_FIELD, MappingSource, RowRejectionReason
from triplewire.clients.historic.references import JsonPathSegments, parse_json_path
from triplewire.clients.historic.sources.csv_layout import (
    MAX_PREAMBLE_LINES,
    WHITESPACE_DELIMITER,
    ExpectedColumns,
    detect_checked_layout,
    join_preamble_cells,
)
from triplewire.clients.historic.sources.file_doubts import FileDoubts
from triplewire.clients.historic.sources.local_files import list_local_files
from triplewire.clients.historic.sources.parquet_files import ParquetSchema
from triplewire.clients.historic.sources.partitions import Partitions
from triplewire.clients.historic.sources.saved_pages import describe_missing_pages, has_next_page
from triplewire.clients.historic.sources.unpacked import (
    SUFFIXES_ONLY_FOR_SPARK,
    build_file_name_cell,
    decode_content,
    open_source_file,
)

from .evaluation import Row, select_json_values
from .json_values import parse_json
from .parquet_rows import read_parquet_rows, read_partition_cells

_FORMATS: Final = ("csv", "json", "jsonl", "parquet")
MAX_JSON_DOCUMENT_CHARS: Final = 64 << 20
_PADDING: Final = "".join(map(chr, range(33)))  # Spark trims spaces and control characters.
_UNDECODABLE_REGEX: Final = re.compile("[\udc80-\udcff]")  # The error handler `surrogateescape` writes these.


@dataclass(frozen=True, slots=True)
class SourceRow:
    """A row of a file: its place, its text, and either its cells or the reason why it cannot be parsed."""

    file: Path
    line: int
    text: str
    cells: Row
    fault: RowRejectionReason | None = None


class SourceReader:
    """A reader of the rows of one source. Its `path` must already be unpacked (`sources/prepared.py`).

    Raises:
        SparkRequired: The source is not a local CSV, JSON or Parquet file.
    """

    def __init__(self, source: MappingSource, expected: ExpectedColumns) -> None:
        if source.uses_spark_reader or source.format not in _FORMATS or not is_local_path(source.path):
            raise SparkRequired(f"{source.name} is not a local CSV, JSON or Parquet file")
        self._source = source
        self._expected = expected
        self._files = list_local_files(source.path)
        if not self._files:
            # Spark knows more kinds of globs, and its default file system may be remote.
            raise SparkRequired(f"{source.path}: no local file with content was found")
        parquet_files = self._files if source.format == "parquet" else []
        if not parquet_files and any(file.suffix in SUFFIXES_ONLY_FOR_SPARK for file in self._files):
            raise SparkRequired(f"{source.name} has a compression that only Spark reads")
        self._columns_by_file: dict[Path, tuple[str, ...]] = {}
        self._parquet_schema = ParquetSchema(parquet_files)
        self._partitions = Partitions(source.path, parquet_files)
        names = (*self._parquet_schema.column_names, *self._partitions.types)
        for file in parquet_files:
            self._columns_by_file[file] = (*names, *(name for name in expected.names if _is_path_into(name, names)))
        self._files_without_rows: list[Path] = []
        self._files_with_next_page: set[Path] = set()
        self.file_doubts = FileDoubts(source, expected)
        self._read_bytes = 0.0

    @property
    def read_fraction(self) -> float:
        """The part of the source's bytes that `read_rows` has consumed."""
        return self._read_bytes / sum(file.stat().st_size for file in self._files)

    @property
    def files_with_new_columns(self) -> list[Path]:
        """The files that may add columns to those before them. Only Parquet tells, so otherwise this is the last."""
        return self._parquet_schema.files_with_new_columns or self._files[-1:]

    @property
    def column_names(self) -> list[str]:
        """The columns of the files read so far. JSON has none."""
        return list(dict.fromkeys(chain.from_iterable(self._columns_by_file.values())))

    def check_columns(self) -> list[str]:
        """Return a note for each file read so far that lacks a mapped column, or has nothing at the iterator.

        Further notes name unread files and sheets, and say if the files are pages of a longer list.

        Raises:
            SourceError: All files lack a mapped column.
        """
        columns = self.column_names
        absent = sorted(self._expected.names - set(columns))
        if absent and len(self._columns_by_file) == len(self._files):
            raise SourceError(
                f"{self._source.name}: there is no column {absent[0]!r}; the columns are {', '.join(columns)[:300]}"
            )
        files_by_header: dict[tuple[str, ...], list[Path]] = {}
        for file, names in self._columns_by_file.items():
            files_by_header.setdefault(names, []).append(file)
        notes = [
            f"{name_first(files)}: no column {', '.join(missing)}"
            for names, files in files_by_header.items()
            if (missing := [name for name in (*columns, *absent) if name in self._expected.names and name not in names])
        ] + [f"{file}: the iterator {self._source.iterator} selects no rows" for file in self._files_without_rows]
        if self._files_with_next_page.issuperset(self._files):
            notes.append(describe_missing_pages(str(self._files[-1])))
        return [
            *self._source.notes,
            *map(self._source.origins.restore_names, notes),
        ]

    def read_rows(self, only_file: Path | None = None) -> Generator[SourceRow]:
        """Yield the rows of all files in order, or of one. The source's `nulls`, `keep` and `drop` are not applied.

        Raises:
            SourceError: A file cannot be read, or has none of the expected columns.
            SparkRequired: A JSON document is too large.
        """
        for file in self._files if only_file is None else [only_file]:
            earlier_bytes = self._read_bytes
            try:
                yield from self._read_parquet(file) if self._source.format == "parquet" else self._read_text(file)
                self._read_bytes = earlier_bytes + file.stat().st_size
            except (OSError, csv.Error, UnicodeError) as error:
                raise SourceError(f"{file} can't be read: {error}") from error

    def _read_text(self, file: Path) -> Iterator[SourceRow]:
        earlier_bytes = self._read_bytes
        with open_source_file(file) as (content, count_stored_bytes), self._decode(content) as text:
            if self._source.format == "json":
                yield from self._read_json_document(file, text)
                return
            for row in self._read_csv(file, text) if self._source.format == "csv" else self._read_jsonl(file, text):
                self._read_bytes = earlier_bytes + count_stored_bytes()
                yield row

    def _read_parquet(self, file: Path) -> Iterator[SourceRow]:
        earlier_bytes, size = self._read_bytes, file.stat().st_size
        other_cells = read_partition_cells(self._partitions, file) | _build_file_name_cells(file)
        unstated_columns = [name for name in self._partitions.partial_columns if other_cells[name] is None]
        # As in Spark, a column that only some files have is null in the others.
        null_cells = dict.fromkeys(self._parquet_schema.column_names)
        for number, (cells, fraction) in enumerate(read_parquet_rows(file, self._parquet_schema), start=1):
            self._read_bytes = earlier_bytes + fraction * size
            for name in unstated_columns:
                other_cells[name] = None if cells.get(name) is None else str(cells[name])
            yield SourceRow(
                file,
                number,
                _format_json({name: cell for name, cell in cells.items() if cell is not None}),
                null_cells | cells | other_cells,
            )

    def _decode(self, content: io.BufferedReader) -> io.TextIOWrapper[Any]:
        try:
            codec = codecs.lookup(self._source.encoding).name
            return decode_content(content, "utf-8" if codec == "ascii" else codec, "surrogateescape")
        except LookupError:
            raise SourceError(f"{self._source.name}: the encoding {self._source.encoding!r} is not known") from None

    def _read_csv(self, file: Path, text: io.TextIOWrapper[Any]) -> Iterator[SourceRow]:
        source = self._source
        head = list(islice(text, MAX_PREAMBLE_LINES))
        layout = detect_checked_layout(_replace_undecodable("".join(head)), source, self._expected, str(file))
        self.file_doubts.add_file(file, layout)
        columns = self._columns_by_file[file] = layout.columns
        is_multiline = source.multiline or text.encoding.startswith("utf-16")
        source = replace(source, delimiter=layout.delimiter)
        splitter = _CellSplitter(source)
        required_cells = self._expected.count_required_cells(columns, layout.delimiter)
        preamble_lines = set(layout.preamble_lines)
        preamble_cells = {join_preamble_cells(cells, len(columns)) for cells in layout.preamble_cells}
        other_cells = dict.fromkeys(self._expected.names) | _build_file_name_cells(file)
        lines = chain(head, text)
        for number, line in _group_lines_into_records(lines, source) if is_multiline else enumerate(lines, start=1):
            record = _replace_undecodable(line.rstrip("\r\n"))
            if not record.strip(" ") or record in preamble_lines:
                continue
            cells = splitter.split(record)
            if is_multiline and cells and join_preamble_cells(cells, len(columns)) in preamble_cells:
                continue
            if _UNDECODABLE_REGEX.search(line):
                yield SourceRow(file, number, record, {}, RowRejectionReason.BAD_ENCODING)
            elif cells is None:
                yield SourceRow(file, number, record, {}, RowRejectionReason.BAD_LINE)
            elif len(cells) > len(columns):
                yield SourceRow(file, number, record, {}, RowRejectionReason.TOO_MANY_COLUMNS)
            elif len(cells) < required_cells:
                yield SourceRow(file, number, record, {}, RowRejectionReason.TOO_FEW_COLUMNS)
            else:
                yield SourceRow(file, number, record, other_cells | dict(zip_longest(columns, cells)))

    def _read_jsonl(self, file: Path, lines: Iterable[str]) -> Iterator[SourceRow]:
        list_path = parse_json_path(self._source.each) if self._source.each else None
        for number, line in enumerate(lines, start=1):
            text = _replace_undecodable(line.strip())
            if not text:
                continue
            value, fault = _parse_json(line)
            if fault is not None:
                yield SourceRow(file, number, text, {}, fault)
            elif list_path is None:
                yield _build_json_row(file, number, text, value)
            else:
                for row_text, record in _split_upload(text, value, list_path):
                    row = _build_json_row(file, number, row_text, record)
                    yield replace(row, cells={**row.cells, MESSAGE_FIELD: value})

    def _read_json_document(self, file: Path, text: IO[str]) -> Iterator[SourceRow]:
        content = text.read(MAX_JSON_DOCUMENT_CHARS + 1)
        if len(content) > MAX_JSON_DOCUMENT_CHARS:
            raise SparkRequired(f"{file} is too large to be read at once")
        iterator = parse_json_path(self._source.iterator or "$")
        document, fault = _parse_json(content, iterator)
        if fault is not None:
            yield SourceRow(file, 1, _replace_undecodable(content[:1000]), {}, fault)
        elif has_next_page(content):
            self._files_with_next_page.add(file)
        values = select_json_values(document, iterator)
        if fault is None and not values:
            self._files_without_rows.append(file)
        size = file.stat().st_size
        for number, value in enumerate(values, start=1):
            self._read_bytes += size / len(values)
            yield _build_json_row(file, number, _format_json(value, sort_keys=True), value)


def _format_json(value: Any, *, sort_keys: bool = False) -> str:
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"), sort_keys=sort_keys, default=str)


def _is_path_into(name: str, columns: tuple[str, ...]) -> bool:
    return name.startswith(("$.", "$[")) and parse_json_path(name)[0] in columns


def _build_file_name_cells(file: Path) -> dict[str, str]:
    return {FILE_NAME_FIELD: build_file_name_cell(file)}


def _replace_undecodable(text: str) -> str:
    return _UNDECODABLE_REGEX.sub("\N{REPLACEMENT CHARACTER}", text)


def _split_upload(text: str, message: Any, list_path: JsonPathSegments) -> list[tuple[str, Any]]:
    """Return the text and the value of each element of a message's list, or of the message if it lacks that list."""
    elements = select_upload_elements(message, list_path)
    if elements is None:
        return [(text, message)]
    return [(_format_json(element, sort_keys=True), element) for element in elements]


def select_upload_elements(message: Any, list_path: JsonPathSegments) -> list[Any] | None:
    """Return the elements of a message's list that are not null, or None if the message lacks that list."""
    match select_json_values(message, list_path):
        case [list(elements)]:
            return [element for element in elements if element is not None]
    return None


def _parse_json(text: str, iterator: JsonPathSegments = ()) -> tuple[Any, RowRejectionReason | None]:
    if _UNDECODABLE_REGEX.search(text):
        return None, RowRejectionReason.BAD_ENCODING
    try:
        return parse_json(text, iterator), None
    except ValueError:
        return None, RowRejectionReason.BAD_LINE


def _build_json_row(file: Path, number: int, text: str, value: Any) -> SourceRow:
    if isinstance(value, list):
        value = dict(enumerate(value))
    if not isinstance(value, dict):
        raise SparkRequired(f"{file} has rows that are neither JSON objects nor arrays")
    return SourceRow(file, number, text, value | _build_file_name_cells(file))


def _group_lines_into_records(lines: Iterable[str], source: MappingSource) -> Iterator[tuple[int, str]]:
    """Yield the first line number and the text of each CSV record, whose quoted cells may contain line ends."""
    if source.delimiter == WHITESPACE_DELIMITER:
        raise SourceError(f"{source.name}: aligned columns can't be read with multiline, or from UTF-16")
    record_lines: list[str] = []

    def collect_lines() -> Iterator[str]:
        for line in lines:
            record_lines.append(line)
            yield line

    quoting: dict[str, Any] = {"quotechar": source.quote} if source.quote else {"quoting": csv.QUOTE_NONE}
    reader = csv.reader(collect_lines(), delimiter=source.delimiter, **quoting)
    for _ in reader:
        yield reader.line_num - len(record_lines) + 1, "".join(record_lines)
        record_lines.clear()


class _CellSplitter:
    """A splitter of CSV records. Unlike `csv.reader`, it trims only unquoted cells, and notices unclosed quotes."""

    def __init__(self, source: MappingSource) -> None:
        self._is_aligned = source.delimiter == WHITESPACE_DELIMITER
        self._delimiter = " " if self._is_aligned else source.delimiter
        self._quote = source.quote
        self._padding = _PADDING if source.trim_cells else ""
        quote, delimiter = re.escape(source.quote or '"'), re.escape(self._delimiter)
        indent = " *" if source.trim_cells and self._delimiter != " " else ""
        self._cell_regex = re.compile(
            f"(?:{indent}{quote}((?>[^{quote}]|{quote}{quote})*+){quote}|(?!{quote})((?>(?!{delimiter}).)*+))"
            f"({delimiter}|\\Z)",
            re.DOTALL,
        )

    def split(self, record: str) -> list[str] | None:
        """Return the cells of a record, or None if its quotes are wrong."""
        if self._is_aligned:
            record = re.sub(r"[ \t]+", " ", record).strip(" ")
        if not self._quote or self._quote not in record:
            return [cell.strip(self._padding) for cell in record.split(self._delimiter)]
        cells = []
        position = 0
        while match := self._cell_regex.match(record, position):
            quoted, unquoted, delimiter = match.groups()
            cells.append(
                unquoted.strip(self._padding) if quoted is None else quoted.replace(self._quote * 2, self._quote)
            )
            if not delimiter:
                return cells
            position = match.end()
        return None
