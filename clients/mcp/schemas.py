"""The tools as a language model is told of them: names, descriptions and the schemas of their arguments.

Every broker has `base_tools`.  The queries and updates of a profile (JSAP) are tools of their own, with their forced
bindings as typed arguments.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, Literal

from mcp.types import Tool, ToolAnnotations

from triplewire.broker.sparql.lexer import tokens
from triplewire.jsap.entries import Entry
from triplewire.jsap.lexical import INTEGERS
from triplewire.jsap.profile import Profile
from triplewire.jsap.terms import ForcedBinding

from .limits import Limits

_READS = ToolAnnotations(read_only_hint=True, open_world_hint=False)

_TERMS = 'Terms are in SPARQL notation: <iri>, "text", "text"@en, 42, "2026-01-01"^^<datatype>, _:blank; null is unbound.'
_ID = "The id that `subscribe` gave, or its resource URI."
Kind = Literal["query", "update", "subscribe"]

# What clients of the protocol take as a tool's name.
_UNFIT = re.compile(r"[^A-Za-z0-9_-]+")
_LONGEST_NAME = 64
_REMOVING = frozenset({"DELETE", "CLEAR", "DROP", "MOVE", "COPY"})
_NUMBERS = {
    **dict.fromkeys(("decimal", "double", "float"), "number"),
    **dict.fromkeys((name.rpartition("#")[2] for name in INTEGERS), "integer"),
    "boolean": "boolean",
}
_KINDS = {"number": (int, float), "integer": (int,), "boolean": (bool,), "string": (str,)}


def _text(description: str, **more: Any) -> dict[str, Any]:
    """The schema of a text."""
    return {"type": "string", "description": description, **more}


def _tool(name: str, title: str, description: str, properties: dict[str, Any], *required: str) -> Tool:
    """A tool that changes nothing in the dataset."""
    return Tool(
        name=name,
        title=title,
        description=description,
        input_schema=_schema(properties, required),
        annotations=_READS,
    )


def _schema(properties: dict[str, Any], required: tuple[str, ...]) -> dict[str, Any]:
    """The schema of a tool's arguments, and of no others."""
    return {
        "type": "object",
        "properties": properties,
        "required": list(required),
        "additionalProperties": False,
    }


def _limit(limits: Limits) -> dict[str, Any]:
    """The argument `limit`."""
    return {
        "type": "integer",
        "minimum": 1,
        "maximum": limits.rows,
        "default": limits.rows,
        "description": "The most rows to give; what is left out is counted and said.",
    }


def base_tools(limits: Limits, *, read_only: bool) -> list[Tool]:
    """The tools, without `update` where nothing may be changed."""
    tools = [_query(limits), *_subscriptions(limits), _explain(), *_streams(limits)]
    return tools if read_only else [*tools, _update()]


def _query(limits: Limits) -> Tool:
    return _tool(
        "query",
        "Ask a SPARQL query",
        "Ask the broker's RDF dataset a SPARQL 1.1 query: SELECT, ASK, CONSTRUCT or DESCRIBE. To learn what there is, "
        "try SELECT ?type (COUNT(?s) AS ?n) WHERE { ?s a ?type } GROUP BY ?type, and the same with GRAPH ?g { ... } for "
        f"named graphs. {_TERMS}",
        {"sparql": _text("The whole query, with its PREFIX declarations."), "limit": _limit(limits)},
        "sparql",
    )


def _update() -> Tool:
    return Tool(
        name="update",
        title="Make a SPARQL update",
        description="Change the broker's RDF dataset by a SPARQL 1.1 Update, all or nothing: INSERT DATA, DELETE DATA, "
        "DELETE/INSERT WHERE, CLEAR and so on. Every subscriber hears what it changes. To replace a value use "
        "DELETE { ?s ?p ?old } INSERT { ?s ?p ?new } WHERE { ... }.",
        input_schema=_schema(
            {"sparql": _text("The whole update, with its PREFIX declarations.")}, ("sparql",)
        ),
        annotations=ToolAnnotations(
            read_only_hint=False, destructive_hint=True, idempotent_hint=False, open_world_hint=False
        ),
    )


def _subscriptions(limits: Limits) -> list[Tool]:
    return [
        _tool(
            "subscribe",
            "Follow the answer to a query",
            "Follow the answer to a SPARQL query: gives the answer now, an id and a resource URI. When an update changes "
            "the answer, the resource is updated; reading it, or the tool `read_subscription`, tells which rows were "
            f"added and which removed. {_TERMS}",
            {"sparql": _text("A SELECT, ASK or CONSTRUCT query."), "limit": _limit(limits)},
            "sparql",
        ),
        _tool(
            "read_subscription",
            "What has changed in a followed answer",
            "The rows that were added to and removed from a followed answer since it was last read, and the answer as "
            "it is now. `gap` tells of changes that are no longer kept. With wait_s it waits for the next change.",
            {
                "subscription": _text(_ID),
                "since": {
                    "type": "integer",
                    "minimum": 0,
                    "description": "Begin behind the change of this number instead of behind the last reading.",
                },
                "wait_s": {
                    "type": "number",
                    "minimum": 0,
                    "maximum": limits.wait_s,
                    "default": 0,
                    "description": "If nothing has changed, wait so many seconds for a change.",
                },
                "limit": _limit(limits),
            },
            "subscription",
        ),
        _tool(
            "unsubscribe",
            "Follow an answer no longer",
            "End a subscription. Its resource is gone by that.",
            {"subscription": _text(_ID)},
            "subscription",
        ),
    ]


def _explain() -> Tool:
    return _tool(
        "explain",
        "How a query would be followed",
        "Tell how the broker would follow the answer to a query if it were subscribed to, how costly that is, and which "
        "changes would touch it. It asks nobody: what can't be understood is followed by evaluating it whole.",
        {"sparql": _text("A SPARQL query.")},
        "sparql",
    )


def _streams(limits: Limits) -> list[Tool]:
    return [
        _tool(
            "list_streams",
            "List the event streams",
            "The broker's event streams: their names, how many items a second come, and how many are kept.",
            {},
        ),
        _tool(
            "read_stream",
            "The last items of a stream",
            "The newest items of an event stream that the broker keeps, oldest first; with last_seen those that came "
            "behind that item. An item has headers, as Event-Id and Timestamp, and a Body.",
            {
                "stream": _text("The stream's name, as `list_streams` gives it.", minLength=1),
                "limit": {
                    "type": "integer",
                    "minimum": 1,
                    "maximum": limits.items,
                    "default": min(10, limits.items),
                    "description": "The most items to give.",
                },
                "last_seen": _text("The Event-Id of the last item that is known."),
            },
            "stream",
        ),
    ]


@dataclass(frozen=True, slots=True)
class ProfileTool:
    """A tool, and the entry of the profile that it stands for."""

    tool: Tool
    kind: Kind
    entry: Entry


def profile_tools(
    profile: Profile, limits: Limits, taken: Iterable[str], *, read_only: bool
) -> list[ProfileTool]:
    """A tool for each update, unless nothing may be changed, and two for each query: to ask and to follow it."""
    names = set(taken)
    made = []
    for entry in profile.queries.values():
        made.append(_made("query", entry, profile, limits, names))
        made.append(_made("subscribe", entry, profile, limits, names))
    if not read_only:
        made += [_made("update", entry, profile, limits, names) for entry in profile.updates.values()]
    return made


def _made(kind: Kind, entry: Entry, profile: Profile, limits: Limits, names: set[str]) -> ProfileTool:
    name = _name(f"{kind}_{entry.id}", names)
    properties = {
        variable: _parameter(declared, profile) for variable, declared in entry.forced_bindings.items()
    }
    required = tuple(name for name, declared in entry.forced_bindings.items() if declared.is_required)
    if kind != "update" and "limit" not in properties:
        properties["limit"] = _limit(limits)
    what = {
        "query": "Ask the application's query",
        "subscribe": "Follow the answer to the application's query",
        "update": "Make the application's update",
    }[kind]
    return ProfileTool(
        Tool(
            name=name,
            title=f"{what} {entry.id}",
            description=f"{what} {entry.id}. Its SPARQL, whose variables of the arguments' names are replaced by the "
            f"arguments:\n{entry.sparql[:4000]}",
            input_schema=_schema(properties, required),
            annotations=_annotations(kind, entry.sparql),
        ),
        kind,
        entry,
    )


def _name(wanted: str, names: set[str]) -> str:
    base = _UNFIT.sub("_", wanted)[:_LONGEST_NAME]
    name, number = base, 1
    while name in names:
        number += 1
        ending = f"_{number}"
        name = base[: _LONGEST_NAME - len(ending)] + ending
    names.add(name)
    return name


def _annotations(kind: Kind, sparql: str) -> ToolAnnotations:
    if kind != "update":
        return _READS
    words = {token.text.upper() for token in tokens(sparql) if token.kind == "word"}
    return ToolAnnotations(
        read_only_hint=False,
        destructive_hint=not _REMOVING.isdisjoint(words),
        idempotent_hint=False,
        open_world_hint=False,
    )


def _parameter(declared: ForcedBinding, profile: Profile) -> dict[str, Any]:
    if declared.type == "uri":
        prefixes = ", ".join(f"{prefix}:" for prefix in list(profile.namespaces)[:20])
        kind, description = "string", f"An IRI, or a name with one of the prefixes {prefixes}"
    elif declared.type == "bnode":
        kind, description = "string", "The label of a blank node."
    else:
        local = (declared.datatype or "").rpartition("#")[2].rpartition(":")[2]
        kind = _NUMBERS.get(local, "string")
        description = f"A literal of the datatype {declared.datatype}." if declared.datatype else "A text."
        if declared.language:
            description = f"A text in the language {declared.language}."
    parameter: dict[str, Any] = {"type": kind, "description": description}
    if not declared.is_required and isinstance(declared.value, _KINDS[kind]):
        parameter["default"] = declared.value
    return parameter
