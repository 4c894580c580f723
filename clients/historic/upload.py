"""The process that reads a file for the web interface: it drafts a mapping, and evaluates it without Spark.

The broker (`gates/web/file_import.py`) starts this module in a temporary folder, and kills it after a timeout. The
folder has the options in `request.json` and the file in `upload/`. The result goes to `response.json`, or a refusal to
`error.json`.

The mapping always comes from the draft. A mapping from the client could name any file on the broker's machine.
"""

from __future__ import annotations

import json
import os
import re
import sys
import tomllib
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from pydantic import TypeAdapter, ValidationError

from triplewire.clients.historic.loading.corrections import build_removal
from triplewire.clients.historic.plain.preview import ImportPreview, preview_files
from triplewire.clients.historic.short_mapping.corrections import DraftCorrections
from triplewire.clients.historic.short_mapping.drafting import MappingDraft, draft_mapping
from triplewire.clients.historic.short_mapping.mapping_file import parse_toml_mapping
from triplewire.clients.historic.short_mapping.register_drafting import RegisterDraft, draft_register
from triplewire.clients.historic.sources.spreadsheets import list_filled_sheets
from triplewire.clients.historic.units import SYMBOL_BY_UNIT_IRI

from .errors import HistoryError
from .reading_table import build_reading_table, describe_reading_count
from .register import Register
from .upload_updates import build_insertion, build_replacement_queries, split_into_batches

MAX_IMPORTED_READINGS: Final = 50_000
_MAX_CHECKED_VALUES: Final = 2 * MAX_IMPORTED_READINGS  # Some cells are empty.
_MAX_UPDATES_CHARS: Final = 62 << 20  # The page refuses a response of more than 64 MiB.
_MAX_LISTED_REJECTIONS: Final = 5
_MAX_LISTED_IRIS: Final = 101  # The page's query filters by at most 100.
_MAX_MEMORY_BYTES: Final = 2 << 30
_MAX_WRITTEN_FILE_BYTES: Final = 128 << 20
_MAX_CPU_S: Final = 120  # Ends the process if the broker was killed first.
_LABEL_BY_KEY: Final = {"column": "time", "template": "time", "formats": "time format", "nulls": "missing values"}
_GUESS_REGEX: Final = re.compile(
    r'"?(?P<key>\w+)"? = (?:\{ \w+ = )?(?P<value>.*?)(?: \})?  # guess: (?P<reason>.*)'
    r"|# (?P<remark>(?:guess|left out).*)"
)


def preview_upload(path: Path, corrections: DraftCorrections, *, with_updates: bool = False) -> dict[str, Any]:
    """Draft a mapping for a file and evaluate it. Return the JSON object that `/import/preview` sends.

    If the draft cannot be evaluated, the object says why in `problem`, so that the user can correct it.

    Raises:
        HistoryError: The file has no table.
    """
    if (register_draft := draft_register(path, corrections)) is not None:
        return _preview_register(register_draft, path, with_updates=with_updates)
    draft = draft_mapping(path, corrections)
    values = tomllib.loads(draft.text)
    response: dict[str, Any] = {
        "kind": "readings",
        "sheets": list_filled_sheets(path),
        "mapping": draft.text,
        "settings": _describe_settings(draft, values) | {"sensor_per_column": corrections.sensor_per_column},
        "guesses": list(dict.fromkeys(_list_guesses(draft.text))),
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
    is_too_large = not preview.is_complete or len(preview.readings) > MAX_IMPORTED_READINGS
    response |= _describe_result(preview, mapping.base_iri) | {"is_too_large": is_too_large}
    response["warning"] = draft.failure or response["warning"]
    if is_too_large:
        return response
    queries = build_replacement_queries(preview.quads)
    if sum(map(len, queries)) > _MAX_UPDATES_CHARS:
        return response | {"is_too_large": True}
    if with_updates:
        batches = list(split_into_batches(preview.quads))
        updates = list(map(build_insertion, batches))
        removals = list(map(build_removal, batches))
        if sum(map(len, updates + removals + queries)) > _MAX_UPDATES_CHARS:
            return response | {"is_too_large": True}
        response |= {"updates": updates, "removals": removals}
    return response | {"replacement_queries": queries}


def _preview_register(draft: RegisterDraft, path: Path, *, with_updates: bool) -> dict[str, Any]:
    response: dict[str, Any] = {
        "kind": "register",
        "sheets": list_filled_sheets(path),
        "mapping": draft.text,
        "settings": _describe_register_settings(draft),
        "guesses": list(dict.fromkeys(_list_guesses(draft.text))),
    }
    try:
        mapping = parse_toml_mapping(tomllib.loads(draft.text), path)
        preview = preview_files(mapping, max_values=_MAX_CHECKED_VALUES, max_quads=sys.maxsize)
    except HistoryError as error:
        return response | {"problem": str(error).removeprefix(f"{path}: ")}
    register = Register.from_quads(mapping, preview.quads)
    headings, *table = register.build_table()
    response |= {"headings": headings, "table": table, "is_too_large": not preview.is_complete}
    response |= _describe_rejections(preview)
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
    return response | {"updates": list(register.build_updates())} if with_updates else response


def _describe_register_settings(draft: RegisterDraft) -> dict[str, Any]:
    """Return the choices of a register's draft, under the names by which `DraftCorrections` changes them."""
    return {
        "columns": [column.name for column in draft.columns],
        "column_roles": {column.name: column.role for column in draft.columns},
        "sensor_columns": draft.sensor_columns,
        "register_name": draft.register_name,
        "class_name": draft.class_name,
        "iri_prefix": draft.iri_prefix,
        "date_order": next((times.date_order for times in draft.times if times.date_order), ""),
        "zone": next((times.zone for times in draft.local_times if times.zone), "UTC"),
        "has_offsets": not draft.local_times,
    }


def _describe_rejections(preview: ImportPreview) -> dict[str, Any]:
    return {
        "rejected": len(preview.rejections),
        "rejections": preview.rejections[:_MAX_LISTED_REJECTIONS],
        "notes": preview.notes,
    }


def _describe_settings(draft: MappingDraft, values: dict[str, Any]) -> dict[str, Any]:
    """Return the choices of a draft, under the names by which `DraftCorrections` changes them."""
    names, times, roles = draft.column_names, draft.key.times, draft.key.roles
    zone, sensor = values["time"].get("zone"), values.get("sensor")
    units = {observation["value"]: observation.get("unit", "") for observation in values.get("observation", ())}
    return {
        "columns": names,
        "time_columns": [names[index] for index in times.indexes] if times else [],
        "time_format": times.format if times else "",
        "date_order": times.date_order if times else "",
        "zone": zone if isinstance(zone, str) else "",
        "has_offsets": times is not None and times.values_include_time_zone,
        "sensor_columns": [names[index] for index in roles.sensor_columns],
        "sensor_name": sensor.removeprefix("sensor/") if isinstance(sensor, str) else "",
        "value_columns": [names[index] for index in roles.measurement_columns],
        "units": {name: unit for name, unit in units.items() if isinstance(unit, str)},
        "series_names": draft.series_names,
        "known_units": list(SYMBOL_BY_UNIT_IRI.values()),
    }


def _list_guesses(mapping_text: str) -> Iterator[str]:
    for match in filter(None, map(_GUESS_REGEX.fullmatch, mapping_text.splitlines())):
        yield (
            match["remark"]
            or f"{_LABEL_BY_KEY.get(match['key'], match['key'])} {match['value']:.100}: {match['reason']}"
        )


def _describe_result(preview: ImportPreview, base_iri: str) -> dict[str, Any]:
    return {
        "table": build_reading_table(preview.readings, base_iri),
        "readings": preview.total_readings,
        "summary": describe_reading_count(preview),
        **_describe_rejections(preview),
        "warning": preview.conflicts and preview.conflicts.describe(),
        "sensors": list(dict.fromkeys(reading.sensor for reading in preview.readings))[:_MAX_LISTED_IRIS],
        "properties": list(dict.fromkeys(reading.property for reading in preview.readings))[:_MAX_LISTED_IRIS],
    }


def _limit_resources() -> None:
    """Limit this process where the system allows that, because a small compressed file can be huge."""
    with suppress(ImportError):
        import resource

        os.nice(10)
        os.environ["ARROW_DEFAULT_MEMORY_POOL"] = "system"  # PyArrow's own allocator reserves gigabytes of addresses.
        for kind, limit in (
            (resource.RLIMIT_AS, _MAX_MEMORY_BYTES),
            (resource.RLIMIT_FSIZE, _MAX_WRITTEN_FILE_BYTES),
            (resource.RLIMIT_CPU, _MAX_CPU_S),
        ):
            with suppress(ValueError, OSError):
                resource.setrlimit(kind, (limit, limit))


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
    _limit_resources()
    _response = _answer_request(Path.cwd())
    Path("error.json" if "error" in _response else "response.json").write_text(json.dumps(_response), encoding="ascii")
