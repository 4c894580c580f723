"""Flattens nested records into columns, and gives each column a path for the mapping and a label for the guesses."""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Mapping, Sequence
from decimal import Decimal
from typing import Any, Final

from triplewire.clients.historic.plan import FILE_NAME_FIELD, MESSAGE_FIELD
from triplewire.clients.historic.references import JsonPathSegments
from triplewire.clients.historic.sources.csv_layout import make_unique_column_names

_MAX_DEPTH: Final = 8
_PLAIN_NAME_REGEX: Final = re.compile(r"[\w@-]+")
# These names say little without the name of their object. `$date` and `$numberLong` are from MongoDB's exports.
_VALUE_NAME_REGEX: Final = re.compile(r"(?i)value|\$\w+")
_IDENTIFIER_NAME_REGEX: Final = re.compile(r"(?i)id|name")
UNIT_NAME_REGEX: Final = re.compile(r"(?i)units?(?:_?code)?|uom")
_WRAPPER_NAMES: Final = ("properties", "attributes", "fields", "data", "payload", MESSAGE_FIELD)


def flatten_record(record: Any) -> dict[JsonPathSegments, Any]:
    """Return the values in a record and its nested objects by their paths. A list or a geometry is one value."""
    fields: dict[JsonPathSegments, Any] = {}

    def add_members(members: Mapping[Any, Any], path: JsonPathSegments) -> None:
        for name, value in members.items():
            if isinstance(value, dict) and len(path) < _MAX_DEPTH and not is_geometry(value):
                add_members(value, (*path, name))
            else:
                fields[*path, name] = value

    add_members(dict(enumerate(record)) if isinstance(record, list) else record, ())
    fields.pop((FILE_NAME_FIELD,), None)
    if isinstance(record, dict) and (record.get("type") == "Feature" or record.keys() >= {"geometry", "properties"}):
        fields.pop(("type",), None)
    return fields


def is_geometry(value: Any) -> bool:
    """Return whether a value is a GeoJSON geometry."""
    return isinstance(value, dict) and "type" in value and ("coordinates" in value or "geometries" in value)


def format_cell(value: Any) -> str:
    """Return a value as the text that a CSV file would have for it. A geometry stays GeoJSON, and a list is empty."""
    if isinstance(value, str):
        return str(value)
    if isinstance(value, bool) or is_geometry(value):
        return json.dumps(value)
    if isinstance(value, float):
        # Programs write Unix times as 1.7e12 or 1700000000000.0.
        return f"{Decimal(repr(value)):.0f}" if value.is_integer() and 1e8 < value < 1e19 else repr(value)
    return str(value) if isinstance(value, int) else ""


def format_json_path(segments: JsonPathSegments) -> str:
    """Format steps as a JSONPath that starts with `$`."""
    return "$" + "".join(map(_format_segment, segments))


def _format_segment(segment: str | int | None) -> str:
    if not isinstance(segment, str):
        return f"[{'*' if segment is None else segment}]"
    return f".{segment}" if _PLAIN_NAME_REGEX.fullmatch(segment) else "['" + re.sub(r"(['\\])", r"\\\1", segment) + "']"


def format_column_name(segments: JsonPathSegments, format_: str) -> str:
    """Return the shortest text by which a mapping names a field in a source of some format."""
    if format_ != "parquet":
        if segments[0] == MESSAGE_FIELD and segments[1:]:
            return MESSAGE_FIELD + format_json_path(segments[1:]).removeprefix("$")
        return format_json_path(segments).removeprefix("$.")
    name = str(segments[0])
    return name if len(segments) == 1 and not name.startswith("$") else format_json_path(segments)


def label_fields(paths: Sequence[JsonPathSegments], index_names: Sequence[str] = ()) -> tuple[str, ...]:
    """Return a distinct label for each field, like the header of a CSV column: `temperature` for `temperature.value`.

    `index_names` are the names of the elements if the records are arrays.
    """
    words_by_path = [_list_label_words(path, index_names) for path in paths]
    counts = Counter(words[-1] for words in words_by_path)
    labels = []
    for words in words_by_path:
        if UNIT_NAME_REGEX.fullmatch(words[-1]):
            labels.append("unit")
        elif counts[words[-1]] > 1 or _IDENTIFIER_NAME_REGEX.fullmatch(words[-1]):
            labels.append("_".join(words[-2:]))
        else:
            labels.append(words[-1])
    return make_unique_column_names(tuple(labels))


def _list_label_words(path: JsonPathSegments, index_names: Sequence[str]) -> list[str]:
    first = path[0]
    if isinstance(first, int):
        first = index_names[first] if first < len(index_names) else f"element {first}"
    elif re.fullmatch(r"__index_level_\d+__", str(first)):  # the column that pandas writes for an unnamed index
        first = "index"
    *parents, name = map(str, (first, *path[1:]))
    words = [parent for parent in parents if parent not in _WRAPPER_NAMES]
    return words if words and _VALUE_NAME_REGEX.fullmatch(name) else [*words, name]
