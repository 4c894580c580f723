"""The process that reads a file for the web interface: it drafts a mapping, and evaluates it without Spark.

The broker (`gates/web/file_import.py`) starts this module in a temporary folder, and kills it after a timeout. The
folder has the options in `request.json` and the file in `upload/`. The result goes to `response.json`, or a refusal to
`error.json`.

The mapping always comes from the draft. A mapping from the client could name any file on the broker's machine.
"""

from __future__ import annotations

import json
import os
import sys
import tomllib
from pathlib import Path
from typing import Any, Final

from pydantic import TypeAdapter, ValidationError

from triplewire.broker.runtime.system import limit_own_resources
from triplewire.clients.historic.loading.corrections import build_removal
from triplewire.clients.historic.parts.report import DEFAULT_MAX_REJECTED, RejectedRowLimit
from triplewire.clients.historic.plain.preview import ImportPreview, preview_files
from triplewire.clients.historic.short_mapping.corrections import DraftCorrections
from triplewire.clients.historic.short_mapping.drafting import draft_mapping
from triplewire.clients.historic.short_mapping.mapping_file import parse_toml_mapping
from triplewire.clients.historic.short_mapping.register_drafting import RegisterDraft, draft_register
from triplewire.clients.historic.sources.spreadsheets import list_table_sheets

from .errors import HistoryError
from .lexical import SOSA_SIMPLE_RESULT
from .reading_table import build_reading_table, describe_reading_count
from .register import Register
from .upload_form import describe_draft, describe_repeated_hour
from .upload_updates import build_insertion, build_replacement_queries, build_sensor_queries, split_into_batches

MAX_IMPORTED_READINGS: Final = 50_000
_MAX_CHECKED_VALUES: Final = 2 * MAX_IMPORTED_READINGS  # Some cells are empty.
_MAX_UPDATES_CHARS: Final = 88 << 20  # The page refuses a preview of more than 96 MiB.
_MAX_LISTED_REJECTIONS: Final = 5
_MAX_LISTED_IRIS: Final = 101  # The page's query filters by at most 100.
_MAX_MEMORY_BYTES: Final = 2 << 30
_MAX_WRITTEN_FILE_BYTES: Final = 128 << 20
_MAX_CPU_S: Final = 120  # Ends the process if the broker was killed first.


def preview_upload(path: Path, corrections: DraftCorrections, *, with_updates: bool = False) -> dict[str, Any]:
    """Draft a mapping for a file and evaluate it. Return the JSON object that `/import/preview` sends.

    If the draft cannot be evaluated, the object says why in `problem`, so that the user can correct it. While
    the draft has `doubts`, the object has no updates.

    Raises:
        HistoryError: The file has no table.
    """
    if (register_draft := draft_register(path, corrections)) is not None:
        return _preview_register(register_draft, path, corrections, with_updates=with_updates)
    draft = draft_mapping(path, corrections)
    values = tomllib.loads(draft.text)
    response: dict[str, Any] = {
        "kind": "readings",
        "sheets": list_table_sheets(path),
        **describe_draft(draft, corrections),
    }
    if draft.key.times is None and not corrections.kind:
        return response | {"problem": f"{draft.failure}, or draft the file as a register of things"}
    if draft.key.times is None or not draft.value_columns:
        return response | {"problem": draft.failure}
    try:
        mapping = parse_toml_mapping(values, path)
        preview = preview_files(mapping, max_values=_MAX_CHECKED_VALUES, max_quads=sys.maxsize)
    except HistoryError as error:
        return response | {"problem": str(error).removeprefix(f"{path}: ")}
    response["doubts"] += filter(None, map(describe_repeated_hour, preview.doubts))
    preview.doubts = [doubt for doubt in preview.doubts if not describe_repeated_hour(doubt)]
    is_too_large = not preview.is_complete or len(preview.readings) > MAX_IMPORTED_READINGS
    response |= _describe_result(preview, mapping.base_iri) | {"is_too_large": is_too_large}
    response["warning"] = draft.failure or response["warning"]
    if is_too_large:
        return response
    queries = build_replacement_queries(preview.quads)
    sensor_queries = []
    if draft.guessed_sensor and preview.readings:
        observations = [reading.observation for reading in preview.readings]
        sensor_queries = build_sensor_queries(preview.readings[0].sensor, observations)
    results = {quad[0]: quad[2] for quad in preview.quads if quad[1] == SOSA_SIMPLE_RESULT}
    char_count = sum(map(len, [*queries, *sensor_queries, *results, *results.values()]))
    if char_count > _MAX_UPDATES_CHARS:
        return response | {"is_too_large": True}
    if with_updates and not response["doubts"]:
        batches = list(split_into_batches(preview.quads))
        updates = list(map(build_insertion, batches))
        removals = list(map(build_removal, batches))
        if char_count + sum(map(len, updates + removals)) > _MAX_UPDATES_CHARS:
            return response | {"is_too_large": True}
        response |= {"updates": updates, "removals": removals}
    return response | {"replacement_queries": queries, "sensor_queries": sensor_queries, "values": results}


def _preview_register(
    draft: RegisterDraft, path: Path, corrections: DraftCorrections, *, with_updates: bool
) -> dict[str, Any]:
    response: dict[str, Any] = {
        "kind": "register",
        "sheets": list_table_sheets(path),
        **describe_draft(draft, corrections),
    }
    try:
        mapping = parse_toml_mapping(tomllib.loads(draft.text), path)
        preview = preview_files(mapping, max_values=_MAX_CHECKED_VALUES, max_quads=sys.maxsize)
    except HistoryError as error:
        return response | {"problem": str(error).removeprefix(f"{path}: ")}
    register = Register.from_quads(mapping, preview.quads)
    headings, *table = register.build_table()
    response |= {"headings": headings, "table": table, "is_too_large": not preview.is_complete}
    response |= _describe_rejections(
        preview, RejectedRowLimit(max_count=0)
    )  # The thing of a rejected row would be removed.
    if conflicts := register.describe_conflicts():
        return response | {"problem": conflicts}
    if not preview.is_complete:
        return response
    response |= {
        "register": register.term[1:-1],
        "things": [thing[1:-1] for thing in register.facts_by_thing],
        "members_query": register.build_members_query(),
        "view_query": register.build_view_query(),
        "has_points": any(quad[2].startswith('"POINT(') for quad in preview.quads),
    }
    return response | {"updates": list(register.build_updates())} if with_updates and not draft.doubts else response


def _describe_rejections(preview: ImportPreview, limit: RejectedRowLimit) -> dict[str, Any]:
    return {
        "rejected": len(preview.rejections),
        "rejections": preview.rejections[:_MAX_LISTED_REJECTIONS],
        "notes": preview.notes,
        "warning": _describe_contradictions(preview, limit),
    }


def _describe_contradictions(preview: ImportPreview, limit: RejectedRowLimit) -> str | None:
    """Return what would stop the command. The page imports such a file only with the user's consent."""
    texts = list(preview.doubts)
    if preview.conflicts is not None and not preview.conflicts.is_within_one_file:
        texts.append(preview.conflicts.describe())
    if not limit.allows(len(preview.rejections), preview.checked_rows):
        texts.append(f"{len(preview.rejections):,} of {preview.checked_rows:,} rows have invalid values")
    return ". ".join(texts) or None


def _describe_result(preview: ImportPreview, base_iri: str) -> dict[str, Any]:
    return {
        "table": build_reading_table(preview.readings, base_iri),
        "readings": preview.total_readings,
        "summary": describe_reading_count(preview),
        **_describe_rejections(preview, RejectedRowLimit.parse(DEFAULT_MAX_REJECTED)),
        "sensors": list(dict.fromkeys(reading.sensor for reading in preview.readings))[:_MAX_LISTED_IRIS],
        "properties": list(dict.fromkeys(reading.property for reading in preview.readings))[:_MAX_LISTED_IRIS],
    }


def _answer_request(folder: Path) -> dict[str, Any]:
    request = json.loads((folder / "request.json").read_bytes())
    (path,) = (folder / "upload").iterdir()
    try:
        corrections = TypeAdapter(DraftCorrections).validate_json(request["corrections"])
        return preview_upload(path, corrections, with_updates=request["updates"])
    except ValidationError as error:
        problem = error.errors()[0]
        return {"error": f"{'.'.join(map(str, ('corrections', *problem['loc'])))}: {problem['msg']}"}
    except (HistoryError, tomllib.TOMLDecodeError) as error:
        return {"error": str(error).replace(f"{path.parent}/", "")}
    except MemoryError:
        return {"error": f"{path.name} needs too much memory: use `triplewire import`"}


if __name__ == "__main__":
    os.environ["ARROW_DEFAULT_MEMORY_POOL"] = "system"  # PyArrow's own allocator reserves gigabytes of addresses.
    # A small compressed file can be huge.
    limit_own_resources(memory_bytes=_MAX_MEMORY_BYTES, file_bytes=_MAX_WRITTEN_FILE_BYTES, cpu_s=_MAX_CPU_S)
    _response = _answer_request(Path.cwd())
    Path("error.json" if "error" in _response else "response.json").write_text(json.dumps(_response), encoding="ascii")
