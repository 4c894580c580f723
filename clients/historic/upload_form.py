"""Describes a draft for the web interface's form: its settings, its guesses and its doubts, in the form's words."""

from __future__ import annotations

import re
import tomllib
from collections.abc import Iterator
from typing import Any, Final

from triplewire.broker.values.units import SYMBOL_BY_UNIT_IRI
from triplewire.clients.historic.execution.hour_order import REPEATED_HOUR_ANSWERS
from triplewire.clients.historic.short_mapping.corrections import DraftCorrections
from triplewire.clients.historic.short_mapping.draft_doubts import ZONE_SUBJECT, Answer, Doubt
from triplewire.clients.historic.short_mapping.drafting import MappingDraft
from triplewire.clients.historic.short_mapping.mapping_file import find_format_by_suffix
from triplewire.clients.historic.short_mapping.register_drafting import RegisterDraft

# The label of the form's field that sets each key of a mapping.
_LABEL_BY_KEY: Final = {
    "first_year": "Earliest year",
    "sensor": "Sensor",
    "thing": "ID",
    "unit": "Unit",
    "decimal": "Number format",
    "encoding": "Encoding",
    "columns": "Header line",
    "skip": "Header line",
    "register": "The file has",
    "type": "Class",
    **dict.fromkeys(("label", "latitude", "longitude", "altitude", "geometry"), "Import as"),
}
_KEYS_WITHOUT_SHOWN_VALUE: Final = ("columns", "skip", "register")
_FORM_WORDS: Final = {"`nulls`": "Missing values", ": choose the names": ""}
_GUESS_REGEX: Final = re.compile(
    r'"?(?P<key>[\w.]+)"? = (?:\{ \w+ = )?(?P<value>.*?)(?: \})?  # guess: (?P<reason>.*)'
    r"|# (?:guess: |(?=left out))(?P<remark>.*)"
)


def describe_draft(draft: MappingDraft | RegisterDraft, corrections: DraftCorrections) -> dict[str, Any]:
    """Return the members of a preview that the form is built from."""
    values = tomllib.loads(draft.text)
    if isinstance(draft, RegisterDraft):
        settings = _describe_register_settings(draft)
    else:
        settings = _describe_reading_settings(draft, values) | {"sensor_per_column": corrections.sensor_per_column}
    if any(doubt.subject == ZONE_SUBJECT for doubt in draft.doubts):
        settings["zone"] = None
    return {
        "mapping": draft.text,
        "settings": settings | _describe_file_settings(values),
        "guesses": list(dict.fromkeys(_list_guesses(draft.text))),
        "doubts": list(map(_describe_doubt, draft.doubts)),
    }


def describe_repeated_hour(message: str) -> dict[str, Any] | None:
    """Return the form's question for a doubt of the import, if that is about the hour that repeats in autumn."""
    if not message.endswith(REPEATED_HOUR_ANSWERS):
        return None
    answers = (
        Answer("in summer time", {"repeated_hour": "first"}),
        Answer("an hour later, in winter time", {"repeated_hour": "second"}),
    )
    return _describe_doubt(Doubt("repeated hour", message.removesuffix(REPEATED_HOUR_ANSWERS), answers))


def _describe_doubt(doubt: Doubt) -> dict[str, Any]:
    return {
        "subject": doubt.subject,
        "question": doubt.question,
        "answers": [{"meaning": each.meaning, "corrections": each.corrections} for each in doubt.answers],
        "columns": [column._asdict() for column in doubt.columns],
        "sensor_name": doubt.sensor_name,
    }


def _describe_file_settings(values: dict[str, Any]) -> dict[str, Any]:
    """Return the choices that drafts of both kinds make."""
    source = values["source"]
    columns = values.get("observation") or [
        table for each in values.get("description", ()) for table in each.get("properties", {}).values()
    ]
    first_years = (table["first_year"] for table in (values.get("time", {}), *columns) if "first_year" in table)
    return {
        "encoding": source.get("encoding", ""),
        "delimiter": source.get("delimiter", ","),
        "is_csv": source.get("format", find_format_by_suffix(source["path"])) == "csv",
        "first_year": next(first_years, 0),
        "missing_values": list(dict.fromkeys(str(code) for table in columns for code in table.get("nulls", ()))),
    }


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


def _describe_reading_settings(draft: MappingDraft, values: dict[str, Any]) -> dict[str, Any]:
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
        "value_columns": [names[index] for index in roles.value_columns],
        "units": {name: unit for name, unit in units.items() if isinstance(unit, str)},
        "series_names": draft.series_names,
        "known_units": list(SYMBOL_BY_UNIT_IRI.values()),
    }


def _list_guesses(mapping_text: str) -> Iterator[str]:
    """Yield each guess after the label of the field that corrects it. The few without a field say where else."""
    is_property = False
    for line in mapping_text.splitlines():
        is_property |= line == "[description.properties]"
        if (match := _GUESS_REGEX.fullmatch(line)) is None:
            continue
        key, reason = match["key"], match["remark"] or match["reason"]
        for mapping_words, form_words in _FORM_WORDS.items():
            reason = reason.replace(mapping_words, form_words)
        if key is None:
            yield reason
        elif is_property:
            yield f"Import {match['value'].partition(', ')[0]:.100} as: {reason}"
        elif key in _KEYS_WITHOUT_SHOWN_VALUE:
            yield f"{_LABEL_BY_KEY[key]}: {reason}"
        elif key in _LABEL_BY_KEY:
            yield f"{_LABEL_BY_KEY[key]} {match['value']:.100}: {reason}"
        else:
            yield f"{key} {match['value']:.100}: {reason}. To change that, save the mapping and use the command"
