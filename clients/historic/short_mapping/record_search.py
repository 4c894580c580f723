"""Searches a JSON document for its records.

Each list of objects or arrays is a candidate, and so are an object whose members are alike and the document itself. The
candidate with the most values wins, and values count much more if they have times. Two layouts that a mapping cannot
read are candidates too, so that a small list beside them is not mistaken for the data: one array for each column, and
times as the names of members.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from triplewire.clients.historic.plain.record_fields import (
    flatten_record,
    format_cell,
    format_json_path,
    is_geometry,
    label_fields,
)
from triplewire.clients.historic.references import JsonPathSegments

from .drafted_times import list_time_candidates
from .sheet import CsvSample

_MAX_DEPTH: Final = 10
_MAX_INSPECTED_RECORDS: Final = 50
_MAX_SEARCHED_MEMBERS: Final = 100
_WEIGHT_WITH_TIMES: Final = 20
# The time of a whole document often only says when it was made.
_WEIGHT_OF_DOCUMENT_WITH_TIME: Final = 3


@dataclass(frozen=True, slots=True)
class RecordList:
    """The place of records in a document.

    Attributes:
        obstacle: Why no mapping can read these records, or an empty string.
        lost_names: A description of the names that group the records but that no mapping can read, or an empty string.
        remark: Where else the document has times, or an empty string.
        choices: The paths of the lists among which the user must choose. The draft's own choice comes first.
        index_names: The names that the document gives to the elements, if the records are arrays.
    """

    iterator: JsonPathSegments
    score: float
    has_times: bool
    obstacle: str = ""
    lost_names: str = ""
    remark: str = ""
    choices: tuple[str, ...] = ()
    index_names: tuple[str, ...] = ()


def find_records(documents: Sequence[Any], chosen_path: str = "") -> RecordList | None:
    """Return the records at `chosen_path` in some similar documents, or else the most plausible ones, or None."""
    candidates = list(_search_values(list(documents), (), len(documents)))
    whole = _rate_records([document for document in documents if _is_record(document)], ())
    if whole is not None:
        weight = _WEIGHT_OF_DOCUMENT_WITH_TIME / _WEIGHT_WITH_TIMES if whole.has_times else 0
        candidates.append(replace(whole, score=whole.score * weight))
    best = max(candidates, key=lambda candidate: candidate.score, default=None)
    if best is None:
        return None
    others = [each for each in candidates if each.has_times and each.iterator != best.iterator[: len(each.iterator)]]
    by_path = {format_json_path(candidate.iterator): candidate for candidate in (best, *others)}
    best = replace(by_path.get(chosen_path, best), choices=tuple(by_path))
    if best.iterator and not best.has_times and any(candidate.has_times for candidate in candidates):
        return replace(best, remark="the document has times only outside these rows, where a mapping cannot read them")
    return best


def _search_values(values: list[Any], path: JsonPathSegments, document_count: int) -> Iterator[RecordList]:
    """Yield the candidates at and below a path, at which the documents have `values`."""
    if len(path) > _MAX_DEPTH:
        return
    lists = [value for value in values if isinstance(value, list) and value]
    elements = [element for list_ in lists for element in list_ if isinstance(element, dict | list)]
    if candidate := _rate_records(list(filter(_is_record, elements)), (*path, None)):
        owners = format_json_path(path[: max((i + 1 for i, step in enumerate(path) if step is None), default=0)])
        lost_names = f"the rows are in separate lists for each {owners}" if len(lists) > document_count else ""
        yield replace(candidate, lost_names=lost_names)
    if elements:
        yield from _search_values(elements, (*path, None), document_count)
    objects = [value for value in values if isinstance(value, dict) and value and not is_geometry(value)]
    if not objects:
        return
    if candidate := _rate_unreadable_layout(objects, path):
        yield candidate
    else:
        yield from _search_members(objects, path, document_count)


def _search_members(objects: list[dict[str, Any]], path: JsonPathSegments, document_count: int) -> Iterator[RecordList]:
    if candidate := _rate_members_as_records(objects, path):
        yield candidate
    values_by_name: dict[str, list[Any]] = {}
    for object_ in objects:
        for name, value in object_.items():
            if isinstance(value, dict | list):
                values_by_name.setdefault(name, []).append(value)
    index_names = _find_index_names(objects[0])
    for name in list(values_by_name)[:_MAX_SEARCHED_MEMBERS]:
        for candidate in _search_values(values_by_name[name], (*path, name), document_count):
            yield replace(candidate, index_names=index_names) if len(candidate.iterator) == len(path) + 2 else candidate


def _is_record(value: Any) -> bool:
    return isinstance(value, dict) or (isinstance(value, list) and bool(value) and _is_scalar(value[0]))


def _is_scalar(value: Any) -> bool:
    return not isinstance(value, dict | list)


def _rate_records(records: list[Any], iterator: JsonPathSegments) -> RecordList | None:
    rows = list(map(flatten_record, records[:_MAX_INSPECTED_RECORDS]))
    paths = list(dict.fromkeys(path for row in rows for path, value in row.items() if not isinstance(value, list)))
    if not paths:
        return None
    cells = tuple(tuple(format_cell(row.get(path)) for path in paths) for row in rows)
    has_times = _has_times(label_fields(paths), cells)
    value_count = len(records) * sum(bool(cell) for row in cells for cell in row) / len(rows)
    # Arrays without times are mostly coordinates, or the cells of a grid.
    if isinstance(records[0], list) and not has_times and iterator.count(None) > 1:
        return None
    weight = _WEIGHT_WITH_TIMES if has_times else 1 / _WEIGHT_WITH_TIMES if isinstance(records[0], list) else 1
    return RecordList(iterator, value_count * weight, has_times)


def _has_times(labels: tuple[str, ...], rows: tuple[tuple[str, ...], ...]) -> bool:
    return bool(list_time_candidates(CsvSample(",", "utf-8", labels, first_data_rows=rows)))


def _are_times(values: Sequence[Any]) -> bool:
    return _has_times(("",), tuple((format_cell(value),) for value in values[:_MAX_INSPECTED_RECORDS]))


def _rate_members_as_records(objects: list[dict[str, Any]], path: JsonPathSegments) -> RecordList | None:
    """Rate an object such as `{"kitchen": {...}, "hall": {...}}`, whose members have the same fields."""
    members = [member for object_ in objects for member in object_.values()]
    if len(objects[0]) < 2 or not all(isinstance(member, dict) for member in members):
        return None
    if 2 * sum(member.keys() == members[0].keys() for member in members) <= len(members):
        return None
    candidate = _rate_records(members, (*path, None))
    # Without times, such members are usually the fields of one record, as in `{"wind": {"value": 3}, ...}`.
    if candidate is None or (None in path and not candidate.has_times):
        return None
    return replace(candidate, lost_names=f"the rows are members with names such as {next(iter(objects[0]))!r:.60}")


def _rate_unreadable_layout(objects: list[dict[str, Any]], path: JsonPathSegments) -> RecordList | None:
    first, place = objects[0], format_json_path(path)
    if len(first) > 1 and _are_times(list(first)):
        value_count = sum(map(_count_values, objects))
        layout = f"the times in {place} are the names of members, such as {next(iter(first))!r:.60}"
    else:
        columns = {name: cells for name, value in first.items() if (cells := _list_column_cells(value))}
        length = max((len(cells) for cells in columns.values() if _are_times(cells)), default=0)
        names = [name for name, cells in columns.items() if len(cells) == length]
        if len(names) < 2:
            return None
        value_count = len(objects) * len(names) * length
        layout = f"{place} has a parallel list for each column, such as {names[0]!r:.80} and {names[1]!r:.80}"
    obstacle = (
        f"{layout}, which a mapping cannot read: export the data as CSV, or as a list with an object for each time"
    )
    return RecordList(path, value_count * _WEIGHT_WITH_TIMES, has_times=True, obstacle=obstacle)


def _list_column_cells(value: Any) -> list[Any]:
    """Return the scalars of an array, or of an object with row numbers as names, which pandas writes by default."""
    if isinstance(value, dict) and all(map(str.isdigit, value)):
        value = list(value.values())
    return value if isinstance(value, list) and all(map(_is_scalar, value)) else []


def _count_values(value: Any) -> int:
    return len(flatten_record(value)) if isinstance(value, dict | list) else 1


def _find_index_names(owner: dict[str, Any]) -> tuple[str, ...]:
    for key in ("columns", "fields", "header", "column_names"):
        names = owner.get(key)
        if isinstance(names, list) and all(isinstance(name, str) for name in names):
            return tuple(names)
    return ()
