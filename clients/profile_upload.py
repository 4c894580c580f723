"""The process that reads an application profile for the forms of the web interface, and binds their values.

The broker starts this module in a temporary folder, and kills it after a timeout. `gates/web/profile_forms.py`
describes the request in `request.json`, and the response.

A form has only texts. A variable whose texts are unchanged gets no value, so that its default applies as the profile
has typed it. Any other text, and an empty one for a string without a default,
is bound as the commands bind the value of `--bind`.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from triplewire.broker.errors import ProfileError
from triplewire.broker.runtime.system import limit_own_resources
from triplewire.broker.values.namespaces import XSD
from triplewire.jsap import Entry, ForcedBinding, Profile
from triplewire.jsap.documents import GRAPH_URI_KEYS
from triplewire.jsap.forced_bindings import substitute_terms
from triplewire.jsap.uploaded_files import MissingInclude, UploadedFiles

from .application import JsapRequestBuilder

_MAX_MEMORY_BYTES: Final = 1 << 30
_MAX_RESPONSE_BYTES: Final = 32 << 20
_MAX_CPU_S: Final = 60  # Ends the process if the broker was killed first.


@dataclass(frozen=True, slots=True)
class FormSubmission:
    """The texts that a user has entered for the variables of a query or an update."""

    kind: str
    name: str
    values: dict[str, list[str]]


def answer_request(body: bytes) -> dict[str, Any]:
    """Return the response to the body of a request, or a refusal with the members `error` and `code`."""
    try:
        texts, submission = _parse_request(body)
        files = UploadedFiles(texts)
        name = files.find_main_file()
        profile = Profile.of(files.load(name))
        if submission is not None:
            return _bind(profile, submission)
        return {
            "name": name,
            "updates": [_describe_entry("update", entry) for entry in profile.updates.values()],
            "queries": [_describe_entry("query", entry) for entry in profile.queries.values()],
        }
    except MissingInclude as error:
        return {"error": str(error), "code": "missing_include"}
    except ProfileError as error:
        return {"error": str(error), "code": "invalid_profile"}


def _parse_request(body: bytes) -> tuple[dict[str, str], FormSubmission | None]:
    try:
        request = json.loads(body)
    except (ValueError, RecursionError) as error:
        raise ProfileError("", f"the request is not JSON: {error}") from error
    match request:
        case {"files": dict(texts), **others} if texts and _are_texts(list(texts.values())):
            pass
        case _:
            raise ProfileError("files", "expected an object with the text of each file")
    match others:
        case {"operation": {"kind": "query" | "update" as kind, "name": str(name), "values": dict(values)}} if all(
            map(_are_texts, values.values())
        ):
            return texts, FormSubmission(kind, name, values)
    if others:
        raise ProfileError("operation", "expected only this member, with a kind, a name, and lists of texts as values")
    return texts, None


def _are_texts(items: object) -> bool:
    return isinstance(items, list) and all(isinstance(item, str) for item in items)


def _describe_entry(kind: str, entry: Entry) -> dict[str, Any]:
    bindings = [
        {
            "variable": variable,
            "type": binding.type,
            "datatype": binding.datatype,
            "language": binding.language,
            "is_required": binding.is_required,
            "takes_list": kind == "query" or _takes_list(entry, variable),
            "takes_empty_text": _takes_empty_text(binding),
            "defaults": _format_defaults(binding),
            "has_typed_default": any(isinstance(value, int | float) for value in _list_defaults(binding)),
        }
        for variable, binding in entry.forced_bindings.items()
    ]
    return {"kind": kind, "name": entry.id, "sparql": entry.sparql, "bindings": bindings}


def _takes_list(entry: Entry, variable: str) -> bool:
    """Return whether an update can have several values for a variable, as it can in `IN (...)`."""
    try:
        substitute_terms(entry.sparql, {}, {variable: ["1", "2"]})
    except ProfileError:
        return False
    return True


def _takes_empty_text(binding: ForcedBinding) -> bool:
    return binding.type == "literal" and binding.datatype in {None, "xsd:string", f"{XSD}string"}


def _list_defaults(binding: ForcedBinding) -> tuple[object, ...]:
    return binding.value if isinstance(binding.value, tuple) else (binding.value,)


def _format_defaults(binding: ForcedBinding) -> list[str]:
    """Return the texts with which the form fills the fields of a variable. There is at least one."""
    return [_format_default(value) for value in _list_defaults(binding)] or [""]


def _format_default(value: object) -> str:
    if isinstance(value, Mapping):
        value = value.get("value")
    if isinstance(value, bool):
        return json.dumps(value)
    return "" if value is None else str(value)


def _bind(profile: Profile, submission: FormSubmission) -> dict[str, Any]:
    builder = JsapRequestBuilder(profile)
    graphs: tuple[tuple[str, ...], ...]
    if submission.kind == "query":
        query = builder.bind_query(submission.name, _read_values(profile.queries, submission))
        sparql = query.sparql
        graphs = (query.default_graphs, query.named_graphs, (), ())
    else:
        update = builder.bind_update(submission.name, _read_values(profile.updates, submission))
        sparql = update.sparql
        graphs = ((), (), update.using_graphs, update.using_named_graphs)
    return {"sparql": sparql, "graphs": {key: iris for key, iris in zip(GRAPH_URI_KEYS, graphs, strict=True) if iris}}


def _read_values(entries: Mapping[str, Entry], submission: FormSubmission) -> dict[str, object]:
    """Convert a form's texts to the values of the variables that the user has changed."""
    if submission.name not in entries:
        raise ProfileError("operation.name", f"the profile has no {submission.kind} {submission.name!r}")
    bindings = entries[submission.name].forced_bindings
    values: dict[str, object] = {}
    for variable, texts in submission.values.items():
        binding = bindings.get(variable, ForcedBinding())  # the builder reports an unknown variable
        default_texts = _format_defaults(binding)
        if texts == default_texts and not (binding.is_required and _takes_empty_text(binding)):
            continue
        # A default that is a number or a whole term stays one beside the values that the user has added.
        typed_defaults = {
            text: value
            for text, value in zip(default_texts, _list_defaults(binding), strict=False)
            if value is not None
        }
        items = [typed_defaults.get(text, text) for text in texts]
        values[variable] = items[0] if len(items) == 1 else items
    return values


def _write_response() -> None:
    try:
        response = answer_request(Path("request.json").read_bytes())
        text = json.dumps(response)
    except MemoryError:
        text = None
    if text is None or len(text) > _MAX_RESPONSE_BYTES:
        response = {"error": "the profile is too large with its values: use the command line"}
        text = json.dumps(response)
    Path("error.json" if "error" in response else "response.json").write_text(text, encoding="ascii")


if __name__ == "__main__":
    limit_own_resources(memory_bytes=_MAX_MEMORY_BYTES, file_bytes=_MAX_RESPONSE_BYTES, cpu_s=_MAX_CPU_S)
    _write_response()
