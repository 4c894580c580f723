"""Reads the first records of JSON, JSON Lines and Parquet files as a table, so that a draft can treat them like CSV."""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Generator, Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import islice
from pathlib import Path
from typing import Any, Final

from triplewire.broker.runtime.text_files import explain_syntax_error
from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.plain.json_values import parse_json
from triplewire.clients.historic.plain.record_fields import (
    UNIT_NAME_REGEX,
    flatten_record,
    format_cell,
    format_column_name,
    format_json_path,
    is_geometry,
    label_fields,
)
from triplewire.clients.historic.plain.rows import MAX_JSON_DOCUMENT_CHARS, SourceReader
from triplewire.clients.historic.plan import MESSAGE_FIELD, MappingSource
from triplewire.clients.historic.references import JsonPathSegments
from triplewire.clients.historic.sources.csv_layout import ExpectedColumns
from triplewire.clients.historic.sources.csv_text import decode_sample
from triplewire.clients.historic.sources.unpacked import open_source_file, open_unpacked_files

from .missing_values import is_missing_value_marker
from .record_search import RecordList, find_records
from .sheet import CsvSample
from .upload_search import add_upload_rows, find_upload_paths, read_messages_with_lists, select_upload_fields

_FIRST_ROWS: Final = 1000
_MAX_SAMPLED_VALUES: Final = 300_000
_MAX_COLUMNS: Final = 2000
_MAX_SEARCHED_FILES: Final = 5
_MAX_SEARCHED_LINES: Final = 50
_MAX_SEARCHED_CHARS: Final = 4 << 20
_MIN_SHARE_OF_USUAL_TYPE: Final = 0.8
_SENSOR_LABEL_REGEX: Final = re.compile(r"(?i)(?:station|sensor|device|meter|entity)(?:[ _]?id)?")


@dataclass(frozen=True, kw_only=True)
class RecordSample(CsvSample):
    """The fields of records as a table. The column names are the paths by which a mapping reads the fields.

    Attributes:
        source: The unpacked files, their format and their iterator.
        labels: A name for each column like the header of a CSV file, from which its role can be guessed.
        geometry_columns: The columns whose cells are GeoJSON geometries.
        list_fields: The fields that are no columns, because they have lists.
        object_fields: The fields that are not columns, because they have objects more often than plain values.
        upload_fields: The numbers that are not columns, because an upload has them beside its list.
    """

    source: MappingSource
    records: RecordList
    paths: tuple[JsonPathSegments, ...]
    labels: tuple[str, ...]
    geometry_columns: tuple[int, ...] = ()
    list_fields: tuple[str, ...] = ()
    object_fields: tuple[str, ...] = ()
    upload_fields: tuple[str, ...] = ()

    @property
    def unread_fields(self) -> tuple[str, ...]:
        """All fields that are not columns."""
        return self.list_fields + self.object_fields + self.upload_fields

    @property
    def value_member_columns(self) -> tuple[int, ...]:
        """The columns whose path ends with `value`."""
        return tuple(index for index, path in enumerate(self.paths) if _is_value_member(path))

    def with_plain_names(self) -> CsvSample:
        """Return the table with the labels as column names, and without the geometries, which name no sensor."""
        return self._labeled_table

    @cached_property
    def _labeled_table(self) -> RecordSample:
        rows = self.all_rows
        if self.geometry_columns:
            rows = tuple(
                tuple("" if index in self.geometry_columns else cell for index, cell in enumerate(row)) for row in rows
            )
        return replace(
            self, column_names=self.labels, first_data_rows=rows[:_FIRST_ROWS], remaining_data_rows=rows[_FIRST_ROWS:]
        )

    def find_columns(self, names: Sequence[str]) -> tuple[int, ...]:
        """Return the indexes of the columns with these paths, even in a table whose column names are labels.

        Raises:
            SourceError: A field does not exist, or has no single values.
        """
        for name in names:
            if name in self.list_fields:
                raise SourceError(f"{name!r} has lists, but a column needs a single value in each record")
            if name in self.object_fields:
                raise SourceError(f"{name!r} is an object in most records: name one of its members")
        path_names = tuple(format_column_name(path, self.source.format) for path in self.paths)
        # A user need not know that a field of an upload is outside its list.
        aliases = {name.removeprefix(f"{MESSAGE_FIELD}."): name for name in path_names}
        names = [name if name in path_names else aliases.get(name, name) for name in names]
        return CsvSample(self.delimiter, self.encoding, path_names).find_columns(names)

    def scan_rows(self) -> Iterator[tuple[str, ...]]:
        """Yield the cells of all records in all files, beyond the sample."""
        if self.covers_whole_file:
            return iter(self.all_rows)
        reader = SourceReader(self.source, ExpectedColumns())
        return (tuple(format_cell(fields.get(path)) for path in self.paths) for _, fields in _read_fields(reader))


@contextmanager
def open_record_sample(path: Path, format_: str, encoding: str = "", chosen_path: str = "") -> Iterator[RecordSample]:
    """Find the records in a file or a folder, and yield the first of them. The files stay unpacked in the block.

    The `encoding` and the JSONPath of the list of records are detected unless they are given.

    Raises:
        SourceError: A file is invalid, lacks the chosen records or any, or has a layout that no mapping can read.
    """
    with open_unpacked_files(path, format_) as (source, files):
        yield _read_sample(source, files, encoding, chosen_path)


def _read_sample(source: MappingSource, files: Sequence[Path], encoding: str, chosen_path: str) -> RecordSample:
    records = RecordList((), 0, has_times=False)
    metadata: tuple[tuple[str, str], ...] = ()
    if source.format != "parquet":
        documents, encoding = _read_first_documents(files, source.format, encoding)
        records = _choose_records(documents, source.format, files[0], chosen_path)
        iterator = format_json_path(records.iterator) if source.format == "json" else ""
        source = replace(source, iterator=iterator, encoding=encoding)
        if records.iterator and isinstance(documents[0], dict):
            metadata = tuple((name, value) for name, value in documents[0].items() if isinstance(value, str))
    messages = read_messages_with_lists(files, source.encoding) if source.format == "jsonl" else []
    upload_lists = {format_json_path(path): path for path in find_upload_paths(messages)}
    records = replace(records, choices=tuple(upload_lists) or records.choices)
    if chosen_path and chosen_path not in records.choices:
        raise SourceError(f"{files[0]}: there is no list {chosen_path!r}; the lists are {', '.join(records.choices)}")
    list_path = upload_lists.get(chosen_path or next(iter(upload_lists), ""))
    if list_path is not None:
        source = replace(source, each=format_json_path(list_path).removeprefix("$."))
    rows: list[dict[JsonPathSegments, Any]] = []
    row_files: set[Path] = set()
    value_count = 0
    reader = SourceReader(source, ExpectedColumns())
    with closing(_read_fields(reader)) as all_rows:
        for file, fields in all_rows:
            rows.append(fields)
            row_files.add(file)
            value_count += len(fields)
            if value_count >= _MAX_SAMPLED_VALUES:
                break
    for file in reader.files_with_new_columns:
        if file not in row_files:
            with closing(_read_fields(reader, file)) as later_rows:
                rows += [fields for _, fields in islice(later_rows, _FIRST_ROWS)]
            row_files.add(file)
    upload_paths: list[JsonPathSegments] = []
    if list_path is not None:
        add_upload_rows(rows, messages, list_path)
        rows, upload_paths = select_upload_fields(rows)
    sheet = _build_table(rows, source, records, files[0])
    # A file with a single record is one message of a sensor, so its name is not the sensor's.
    has_file_for_each_sensor = len(row_files) < len(rows)
    return replace(
        sheet,
        files=tuple(files if has_file_for_each_sensor else files[:1]),
        covers_whole_file=value_count < _MAX_SAMPLED_VALUES,
        metadata_above_header=metadata,
        upload_fields=tuple(format_column_name(path, source.format) for path in upload_paths),
    )


def _read_fields(
    reader: SourceReader, only_file: Path | None = None
) -> Generator[tuple[Path, dict[JsonPathSegments, Any]]]:
    with closing(reader.read_rows(only_file)) as rows:
        yield from ((row.file, flatten_record(row.cells)) for row in rows if row.fault is None)


def _read_first_documents(files: Sequence[Path], format_: str, stated_encoding: str) -> tuple[list[Any], str]:
    """Parse the first valid files or lines. Return their values, and the encoding of the first."""
    documents: list[Any] = []
    errors = []
    encodings = []
    char_count = 0
    for file in files[:_MAX_SEARCHED_FILES]:
        text, encoding = _read_text(file, format_, stated_encoding)
        encodings.append(encoding)
        for part in re.split(r"[\r\n]+", text) if format_ == "jsonl" else [text]:
            if len(documents) == _MAX_SEARCHED_LINES:
                break
            try:
                documents.append(parse_json(part))
            except json.JSONDecodeError as error:
                hint = explain_syntax_error(part, error.lineno, error.colno)
                errors.append(f"{file}: line {error.lineno}, column {error.colno} is not JSON: {error.msg}{hint}")
            except ValueError as error:
                errors.append(f"{file}: {error}")
        char_count += len(text)
        if documents and char_count > _MAX_SEARCHED_CHARS:
            break
    if not documents:
        raise SourceError(errors[0])
    return documents, encodings[0]


def _read_text(file: Path, format_: str, stated_encoding: str) -> tuple[str, str]:
    """Return a whole document or the first lines of JSON Lines, and the name of the encoding for a mapping."""
    with open_source_file(file) as (stream, _):
        if format_ == "json":
            data = stream.read(MAX_JSON_DOCUMENT_CHARS + 1)
        else:
            data = b"".join(stream.readlines(_MAX_SEARCHED_CHARS))
    if len(data) > MAX_JSON_DOCUMENT_CHARS:
        raise SourceError(
            f"{file}: the document is over {MAX_JSON_DOCUMENT_CHARS >> 20} MiB: draft from a smaller file of its kind"
        )
    text, encoding = decode_sample(data, stated_encoding)
    if format_ == "jsonl" and encoding.startswith(("UTF-16", "UTF-32")):
        raise SourceError(f"{file}: JSON Lines can't be read from {encoding[:6]}: save the file as UTF-8")
    return text, encoding


def _choose_records(documents: list[Any], format_: str, file: Path, chosen_path: str) -> RecordList:
    records = find_records(documents, chosen_path)
    if records is None:
        raise SourceError(f"{file}: no records were found: the file has no object with values, and no list of them")
    if records.obstacle:
        raise SourceError(f"{file}: {records.obstacle}")
    return records if format_ == "json" else RecordList((), 0, has_times=False)


def _build_table(
    rows: list[dict[JsonPathSegments, Any]], source: MappingSource, records: RecordList, file: Path
) -> RecordSample:
    all_paths = dict.fromkeys(path for row in rows for path in row)
    if not all_paths:
        raise SourceError(f"{file}: there are no records with values")
    if len(all_paths) > _MAX_COLUMNS:
        raise SourceError(f"{file}: the records have over {_MAX_COLUMNS:,} different fields: write the mapping by hand")
    filled_counts = Counter(path for row in rows for path, value in row.items() if format_cell(value))
    filled_paths = set(filled_counts)
    list_paths = {path for row in rows for path, value in row.items() if isinstance(value, list)} - filled_paths
    parents = {path for path, count in _count_objects(rows).items() if count > filled_counts[path]}
    paths = _place_units_after_values([path for path in all_paths if path not in list_paths | parents], filled_paths)
    label_by_path = dict(zip(paths, label_fields(paths, records.index_names), strict=True))
    paths.sort(key=lambda path: _rank_sensor_label(label_by_path[path]))
    cells = tuple(tuple(format_cell(row.get(path)) for path in paths) for row in rows)
    geometry_paths = {path for row in rows[:_FIRST_ROWS] for path, value in row.items() if is_geometry(value)}
    return RecordSample(
        ",",
        source.encoding,
        tuple(format_column_name(path, source.format) for path in paths),
        first_data_rows=cells[:_FIRST_ROWS],
        remaining_data_rows=cells[_FIRST_ROWS:],
        late_cells=_find_late_cells(cells),
        source=source,
        records=records,
        paths=tuple(paths),
        labels=_qualify_misleading_labels([label_by_path[path] for path in paths], cells),
        geometry_columns=tuple(index for index, path in enumerate(paths) if path in geometry_paths),
        list_fields=tuple(format_column_name(path, source.format) for path in all_paths if path in list_paths),
        object_fields=tuple(format_column_name(path, source.format) for path in filled_counts if path in parents),
    )


def _count_objects(rows: Sequence[dict[JsonPathSegments, Any]]) -> Counter[JsonPathSegments]:
    """Count for each path the flattened records that have an object there."""
    counts = Counter[JsonPathSegments]()
    for row in rows:
        counts.update({path[:length] for path in row for length in range(1, len(path))})
    return counts


def _is_value_member(path: JsonPathSegments) -> bool:
    return str(path[-1]).lower() == "value"


def _place_units_after_values(
    paths: list[JsonPathSegments], filled_paths: set[JsonPathSegments]
) -> list[JsonPathSegments]:
    """Move each `unit` behind the `value` of its object, because the order of members means nothing."""
    value_by_parent = {path[:-1]: path for path in paths if _is_value_member(path)}
    unit_by_value = {
        value_by_parent[path[:-1]]: path
        for path in paths
        if UNIT_NAME_REGEX.fullmatch(str(path[-1])) and path[:-1] in value_by_parent
    }
    units = set(unit_by_value.values())
    ordered = []
    for path in paths:
        if path not in units:
            ordered.append(path)
        if path in unit_by_value and path in filled_paths:
            ordered.append(unit_by_value[path])
    return ordered


def _rank_sensor_label(label: str) -> int:
    """Return a sort key that puts IDs first. The first such column names the sensor, whatever the order of members."""
    is_id = label.lower().endswith("id")
    return (0 if is_id else 1) if _SENSOR_LABEL_REGEX.fullmatch(label) else 2 if label.lower() == "id" else 3


def _find_late_cells(rows: Sequence[Sequence[str]]) -> dict[int, tuple[str, ...]]:
    late_cells = {
        index: tuple(row[index] for row in rows[_FIRST_ROWS:] if not is_missing_value_marker(row[index]))[:_FIRST_ROWS]
        for index in range(len(rows[0]))
        if all(is_missing_value_marker(row[index]) for row in rows[:_FIRST_ROWS])
    }
    return {index: cells for index, cells in late_cells.items() if cells}


def _qualify_misleading_labels(labels: Sequence[str], rows: Sequence[Sequence[str]]) -> tuple[str, ...]:
    """Rename an `id` or a `type` that describes the record. In a CSV file, these name the sensor and the property."""
    has_value_column = any(label.lower() == "value" for label in labels)
    has_other_sensor = any(map(_SENSOR_LABEL_REGEX.fullmatch, labels))
    qualified = []
    for index, label in enumerate(labels):
        describes_record = False
        if label.lower() == "id":
            describes_record = has_other_sensor
        elif label.lower() in ("type", "kind") and not has_value_column:
            ((_, count),) = Counter(row[index] for row in rows).most_common(1)
            describes_record = count >= _MIN_SHARE_OF_USUAL_TYPE * len(rows)
        qualified.append(f"record {label}" if describes_record else label)
    return tuple(qualified)
