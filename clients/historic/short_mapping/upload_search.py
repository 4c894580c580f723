"""Recognizes the lines of JSON Lines that are *uploads*: messages with a list of records of different times.

A list with times need not be an upload. A LoRaWAN message lists the gateways that received it, each with a time.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from triplewire.broker.values.missing import parse_finite_number
from triplewire.clients.historic.plain.json_values import parse_json
from triplewire.clients.historic.plain.record_fields import flatten_record, format_cell, label_fields
from triplewire.clients.historic.plain.rows import MAX_JSON_DOCUMENT_CHARS, select_upload_elements
from triplewire.clients.historic.plan import MESSAGE_FIELD
from triplewire.clients.historic.references import JsonPathSegments
from triplewire.clients.historic.sources.unpacked import open_source_file
from triplewire.clients.historic.sources.unread_lists import RECORD_LIST_PATTERN

from .drafted_times import list_time_candidates
from .sheet import CsvSample

Fields = dict[JsonPathSegments, Any]

_MAX_INSPECTED_RECORDS: Final = 200
# A draft misses uploads past these limits. `unread_lists.py` says which of them an import reports.
_MAX_SCANNED_BYTES: Final = 1 << 30
_MAX_PARSED_BYTES: Final = 8 << 20
_MAX_NAME_BYTES: Final = 100
_LIST_START_REGEX: Final = re.compile(RECORD_LIST_PATTERN.encode())
# Unlike the headers of tables, the keys of messages often join words without a separator, as in `chipid`.
_ID_NAME_ENDINGS: Final = ("id", "eui", "serial", "station", "sensor", "device", "meter", "node")
_WORDS_THAT_END_LIKE_IDS: Final = ("humid", "valid", "grid", "liquid", "fluid")
_FRACTION_REGEX: Final = re.compile(r"(?<=:\d\d)\.\d+")


def read_messages_with_lists(files: Sequence[Path], encoding: str) -> list[Any]:
    """Parse the first lines that have a list of records, for each name of such a list.

    A device may upload only after an outage, so the search goes far beyond a draft's sample.
    """
    messages = []
    counts_by_name = Counter[bytes]()
    parsed_bytes = 0
    for line in _scan_lines_with_lists(files):
        names = {_find_name_before(line, match.start()) for match in _LIST_START_REGEX.finditer(line)}
        if any(counts_by_name[name] < _MAX_INSPECTED_RECORDS for name in names):
            counts_by_name.update(names)
            with suppress(ValueError):
                messages.append(parse_json(line.decode(encoding, "replace").removeprefix("\ufeff")))
            parsed_bytes += len(line)
            if parsed_bytes > _MAX_PARSED_BYTES:
                break
    return messages


def _scan_lines_with_lists(files: Sequence[Path]) -> Iterator[bytes]:
    scanned_bytes = 0
    for file in files:
        with open_source_file(file) as (stream, _):
            while block := stream.read(1 << 20) + stream.readline(MAX_JSON_DOCUMENT_CHARS):
                if b"[" in block:
                    yield from filter(_LIST_START_REGEX.search, block.splitlines())
                scanned_bytes += len(block)
                if scanned_bytes > _MAX_SCANNED_BYTES:
                    return


def _find_name_before(line: bytes, offset: int) -> bytes:
    """Return the last quoted text before an offset."""
    return line[max(0, offset - _MAX_NAME_BYTES) : offset].rpartition(b'"')[0].rpartition(b'"')[2]


def find_upload_paths(messages: Sequence[Any]) -> list[JsonPathSegments]:
    """Return the paths of the lists that the uploads among some messages have. The most records come first."""
    uploads_by_path: dict[JsonPathSegments, list[Fields]] = defaultdict(list)
    for message in messages:
        fields: Fields = flatten_record(message) if isinstance(message, dict) else {(): message}
        for path, value in fields.items():
            if isinstance(value, list) and value and isinstance(value[0], dict | list):
                uploads_by_path[path].append(fields)
    record_counts = {
        path: sum(len(fields[path]) for fields in uploads)
        for path, uploads in uploads_by_path.items()
        if _are_uploads(uploads[:_MAX_INSPECTED_RECORDS], path)
    }
    return sorted(record_counts, key=record_counts.__getitem__, reverse=True)


def _are_uploads(messages: Sequence[Fields], path: JsonPathSegments) -> bool:
    lists = [[flatten_record(item) for item in message[path] if isinstance(item, dict | list)] for message in messages]
    time_paths = _find_time_paths([record for records in lists for record in records])
    if not time_paths:
        return False
    if not _find_time_paths(messages):
        return True
    long_lists = [records for records in lists if len(records) > 1]
    return 2 * sum(_count_seconds(records, time_paths) > 1 for records in long_lists) > len(long_lists)


def _count_seconds(records: Sequence[Fields], time_paths: Sequence[JsonPathSegments]) -> int:
    times = {tuple(format_cell(record.get(path)) for path in time_paths) for record in records}
    return len({_FRACTION_REGEX.sub("", " ".join(cells)) for cells in times if all(cells)})


def _find_time_paths(records: Sequence[Fields]) -> list[JsonPathSegments]:
    records = records[:_MAX_INSPECTED_RECORDS]
    paths = list(dict.fromkeys(path for record in records for path, value in record.items() if format_cell(value)))
    if not paths:
        return []
    cells = tuple(tuple(format_cell(record.get(path)) for path in paths) for record in records)
    candidates = list_time_candidates(CsvSample(",", "utf-8", label_fields(paths), first_data_rows=cells))
    return [paths[index] for candidate in candidates for index in candidate.indexes]


def add_upload_rows(rows: list[Fields], messages: Sequence[Any], path: JsonPathSegments) -> None:
    """Add rows from the uploads among some messages to a sample, if the sample ends before the first upload."""
    if not all(map(_is_single_message, rows)):
        return
    for message in messages:
        envelope = flatten_record({MESSAGE_FIELD: message})
        records = [each for each in select_upload_elements(message, path) or () if isinstance(each, dict | list)]
        rows.extend(flatten_record(record) | envelope for record in records[:_MAX_INSPECTED_RECORDS])


def select_upload_fields(rows: Sequence[Fields]) -> tuple[list[Fields], list[JsonPathSegments]]:
    """Return the rows of a source with `each` without the fields that would mislead a draft, and the omitted numbers.

    Of an upload's own fields, only those that can name the sensor remain. Its time and its other numbers describe the
    transmission, and not the moments in its list. A single message has each field twice, and keeps one.
    """
    upload_rows = [row for row in rows if not _is_single_message(row)]
    envelopes = [{path: value for path, value in row.items() if path[0] == MESSAGE_FIELD} for row in upload_rows]
    time_paths = _find_time_paths(envelopes)
    examples = {path: value for fields in envelopes for path, value in fields.items() if format_cell(value)}
    name_paths = {path for path, value in examples.items() if path not in time_paths and _may_be_name(path, value)}
    repeated_paths = {path[1:] for path in name_paths}.difference(*upload_rows)

    def is_selected(path: JsonPathSegments) -> bool:
        return path in name_paths if path[0] == MESSAGE_FIELD else path not in repeated_paths

    selected_rows = [{path: value for path, value in row.items() if is_selected(path)} for row in rows]
    return selected_rows, [path for path in examples if path not in name_paths and path not in time_paths]


def _is_single_message(row: Fields) -> bool:
    return all(path[0] == MESSAGE_FIELD or row.get((MESSAGE_FIELD, *path)) == value for path, value in row.items())


def _may_be_name(path: JsonPathSegments, value: Any) -> bool:
    key = str(path[-1]).lower()
    is_id = key.endswith(_ID_NAME_ENDINGS) and not key.endswith(_WORDS_THAT_END_LIKE_IDS)
    return is_id or parse_finite_number(format_cell(value)) is None
