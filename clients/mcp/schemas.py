"""The definitions of the MCP tools: their names, their descriptions and the JSON schemas of their arguments.

`define_built_in_tools` apply to every broker. In addition, each query and update of a profile (JSAP) becomes a tool,
with its forced bindings as typed arguments.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, Literal

from mcp.types import Tool, ToolAnnotations

from triplewire.broker.sparql.lexer import tokens
from triplewire.broker.values.xsd import INTEGER_DATATYPES
from triplewire.broker.wire.aggregates import AGGREGATES, CLOSED_ENDS, COMBINATIONS, DEFAULT_AGGREGATES
from triplewire.jsap.entries import Entry
from triplewire.jsap.profile import Profile
from triplewire.jsap.terms import ForcedBinding

from .limits import McpLimits

_READ_ONLY_TOOL_ANNOTATIONS = ToolAnnotations(read_only_hint=True, open_world_hint=False)

_RDF_TERM_NOTATION_HELP = (
    'Terms are in SPARQL notation: <iri>, "text", "text"@en, 42, "2026-01-01"^^<datatype>, _:blank; null is unbound.'
)
_SUBSCRIPTION_ID_HELP = "The ID that `subscribe` returned, or its resource URI."
OperationKind = Literal["query", "update", "subscribe"]

# MCP clients restrict the characters and the length of a tool's name.
_INVALID_TOOL_NAME_CHARS_PATTERN = re.compile(r"[^A-Za-z0-9_-]+")
_MAX_TOOL_NAME_CHARS = 64
_DESTRUCTIVE_SPARQL_KEYWORDS = frozenset({"DELETE", "CLEAR", "DROP", "MOVE", "COPY"})
_JSON_TYPE_BY_DATATYPE = {
    **dict.fromkeys(("decimal", "double", "float"), "number"),
    **dict.fromkeys((name.rpartition("#")[2] for name in INTEGER_DATATYPES), "integer"),
    "boolean": "boolean",
}
_PYTHON_TYPES_BY_JSON_TYPE = {"number": (int, float), "integer": (int,), "boolean": (bool,), "string": (str,)}


def _string_schema(description: str, **constraints: Any) -> dict[str, Any]:
    """Return the schema of a string argument."""
    return {"type": "string", "description": description, **constraints}


def _define_read_only_tool(name: str, title: str, description: str, properties: dict[str, Any], *required: str) -> Tool:
    """Define a tool that does not change the dataset."""
    return Tool(
        name=name,
        title=title,
        description=description,
        input_schema=_tool_arguments_schema(properties, required),
        annotations=_READ_ONLY_TOOL_ANNOTATIONS,
    )


def _tool_arguments_schema(properties: dict[str, Any], required: tuple[str, ...]) -> dict[str, Any]:
    """Return the JSON schema of an object with a tool's arguments, `properties`, and no others."""
    return {
        "type": "object",
        "properties": properties,
        "required": list(required),
        "additionalProperties": False,
    }


def _row_limit_argument_schema(limits: McpLimits) -> dict[str, Any]:
    """Return the JSON schema of a tool's `limit` argument, the maximum number of rows to return."""
    return {
        "type": "integer",
        "minimum": 1,
        "maximum": limits.rows,
        "default": limits.rows,
        "description": "The maximum number of rows to return. The response says how many were left out.",
    }


def define_built_in_tools(limits: McpLimits, *, read_only: bool) -> list[Tool]:
    """Return the definitions of the general MCP tools, such as `query` and `subscribe`. `read_only` omits `update`."""
    tools = [
        _define_query_tool(limits),
        *_define_subscription_tools(limits),
        _define_explain_query_tool(),
        *_define_event_stream_tools(limits),
        *_define_history_tools(limits),
    ]
    return tools if read_only else [*tools, _define_update_tool()]


def _define_query_tool(limits: McpLimits) -> Tool:
    return _define_read_only_tool(
        "query",
        "Run a SPARQL query",
        "Run a SPARQL 1.1 query on the broker's RDF dataset: SELECT, ASK, CONSTRUCT or DESCRIBE. To explore it, "
        "try SELECT ?type (COUNT(?s) AS ?n) WHERE { ?s a ?type } GROUP BY ?type, and the same with "
        "GRAPH ?g { ... } for "
        "named graphs. Counting, sorting and searching texts read all matches, which is slow with millions of triples. "
        "There, sample first: SELECT DISTINCT ?p WHERE { { SELECT ?p WHERE { ?s ?p ?o } LIMIT 100000 } }. "
        f"{_RDF_TERM_NOTATION_HELP}",
        {
            "sparql": _string_schema("The whole query, with its PREFIX declarations."),
            "limit": _row_limit_argument_schema(limits),
        },
        "sparql",
    )


def _define_update_tool() -> Tool:
    return Tool(
        name="update",
        title="Apply a SPARQL update",
        description="Change the broker's RDF dataset atomically with a SPARQL 1.1 Update: INSERT DATA, DELETE DATA, "
        "DELETE/INSERT WHERE, CLEAR and so on. Subscribers are notified of the changes. To replace a value use "
        "DELETE { ?s ?p ?old } INSERT { ?s ?p ?new } WHERE { ... }.",
        input_schema=_tool_arguments_schema(
            {"sparql": _string_schema("The whole update, with its PREFIX declarations.")}, ("sparql",)
        ),
        annotations=ToolAnnotations(
            read_only_hint=False, destructive_hint=True, idempotent_hint=False, open_world_hint=False
        ),
    )


def _define_subscription_tools(limits: McpLimits) -> list[Tool]:
    return [
        _define_read_only_tool(
            "subscribe",
            "Subscribe to a query",
            "Subscribe to a SPARQL query. Returns the current results, an ID and a resource URI. "
            "When an update changes "
            "the results, the resource is updated. Read it, or call `read_subscription`, to see which rows were "
            f"added and removed. {_RDF_TERM_NOTATION_HELP}",
            {
                "sparql": _string_schema("A SELECT, ASK or CONSTRUCT query."),
                "limit": _row_limit_argument_schema(limits),
            },
            "sparql",
        ),
        _define_read_only_tool(
            "read_subscription",
            "Read the changes of a subscription",
            "Return the rows that were added to and removed from a subscription's results since the last read, and the "
            "current results. `gap` reports changes that are no longer kept. With wait_s, wait for the next change.",
            {
                "subscription": _string_schema(_SUBSCRIPTION_ID_HELP),
                "since": {
                    "type": "integer",
                    "minimum": 0,
                    "description": "Start after the change with this number, instead of after the last read.",
                },
                "wait_s": {
                    "type": "number",
                    "minimum": 0,
                    "maximum": limits.wait_s,
                    "default": 0,
                    "description": "If nothing has changed, wait up to this many seconds for a change.",
                },
                "limit": _row_limit_argument_schema(limits),
            },
            "subscription",
        ),
        _define_read_only_tool(
            "unsubscribe",
            "End a subscription",
            "End a subscription, and remove its resource.",
            {"subscription": _string_schema(_SUBSCRIPTION_ID_HELP)},
            "subscription",
        ),
    ]


def _define_history_tools(limits: McpLimits) -> list[Tool]:
    aggregates = "; ".join(f"{name}: {description}" for name, description in AGGREGATES.items())
    return [
        _define_read_only_tool(
            "list_histories",
            "List the histories",
            "List the histories, which record the past values of a query. Each has the "
            "variables of its `key`, and the times of its `first` and `last` point. If its `time` is null, it records "
            "only changes, so read it with weighted_mean and fill. To filter, rank or join past values, read them in "
            "a SPARQL query: PREFIX h: <urn:triplewire:history:> SELECT * { SERVICE h:NAME { [] h:key ?key ; "
            'h:from "now-7d" ; h:every "1d" ; h:time ?day ; h:mean ?mean } }. A constant is an argument of '
            "`read_history`, except keys, aggregates, order and limit. A variable takes a column: one of the "
            "`key_columns`, time or local_time, and either value or aggregates. "
            "Subscriptions and updates cannot do this.",
            {},
        ),
        _define_read_only_tool(
            "read_history",
            "Read past values",
            "Return the points of a history, or their aggregates for each key and interval. To group keys by the "
            f"present dataset, use keys and combine. `missing` lists periods without data. {_RDF_TERM_NOTATION_HELP}",
            {
                "history": _string_schema("A name from `list_histories`.", pattern="^[A-Za-z0-9_-]+$"),
                "key": _string_schema("Read only this key: an IRI or a literal's text. For several, use keys."),
                "keys": _string_schema(
                    "A SELECT. Its columns that are named like the variables of the history's key choose the keys, "
                    "and its other columns label the rows."
                ),
                "from": _string_schema(
                    "The start, inclusive: a date, or a time such as 2026-05-04T10:00:00Z, now-15m, or now-1d/d for "
                    "the start of yesterday. newest-1h counts from each key's newest point."
                ),
                "to": _string_schema("The end, exclusive."),
                "at": _string_schema("Read only each key's last point at or before this time."),
                "last": {"type": "integer", "minimum": 1, "description": "Read only each key's newest points."},
                "every": _string_schema("Aggregate over intervals such as 15m, 1d, 1w, or P1M for months."),
                "timezone": _string_schema("The zone of days and of times without an offset, such as Europe/Rome."),
                "align": _string_schema("Start weeks on Monday, and hours at local midnight.", enum=["calendar"]),
                "closed": _string_schema(
                    "With end, a point counts for the interval that it ends, as suits rain.", enum=list(CLOSED_ENDS)
                ),
                "aggregates": {
                    "type": "array",
                    "items": {"type": "string", "enum": list(AGGREGATES)},
                    "minItems": 1,
                    "description": f"{aggregates}. Without every, they cover the whole period. With every, the "
                    f"default is {', '.join(DEFAULT_AGGREGATES)}.",
                },
                "fill": _string_schema("Carry the last earlier value into each interval.", enum=["previous"]),
                "max_hold": _string_schema("The longest time for which a value holds, such as 2h, or none."),
                "restarts": {
                    "type": "boolean",
                    "description": "For increase: true for counters that start again from zero, such as today's rain, "
                    "and false for lifetime totals.",
                },
                "combine": _string_schema(
                    "Combine the aggregates of the keys that have the same labels.", enum=list(COMBINATIONS)
                ),
                "order": _string_schema("What to sort the rows by first.", enum=["key", "time"]),
                "limit": _row_limit_argument_schema(limits),
            },
            "history",
        ),
    ]


def _define_explain_query_tool() -> Tool:
    return _define_read_only_tool(
        "explain",
        "Explain the cost of a subscription",
        "Explain how the broker would keep a query's results up to date for a subscriber, how costly that is, "
        "and which "
        "changes would affect them. The broker is not contacted. A query that cannot be analyzed is fully "
        "re-evaluated.",
        {"sparql": _string_schema("A SPARQL query.")},
        "sparql",
    )


def _define_event_stream_tools(limits: McpLimits) -> list[Tool]:
    return [
        _define_read_only_tool(
            "list_streams",
            "List the event streams",
            (
                "List the broker's event streams, with their names, their events per second, "
                "and the number of events kept."
            ),
            {},
        ),
        _define_read_only_tool(
            "read_stream",
            "Read the latest events of a stream",
            "Return the newest events that the broker keeps of a stream, oldest first, or with last_seen those after "
            "that event. An event has headers, such as Event-Id and Timestamp, and a Body.",
            {
                "stream": _string_schema("The stream's name, as `list_streams` returns it.", minLength=1),
                "limit": {
                    "type": "integer",
                    "minimum": 1,
                    "maximum": limits.items,
                    "default": min(10, limits.items),
                    "description": "The maximum number of events to return.",
                },
                "last_seen": _string_schema("The Event-Id of the last event already seen."),
            },
            "stream",
        ),
    ]


@dataclass(frozen=True, slots=True)
class JsapOperationTool:
    """An MCP tool definition, with the named query or update of the application profile (JSAP) that it runs."""

    tool_definition: Tool
    operation_kind: OperationKind
    jsap_entry: Entry


def define_jsap_operation_tools(
    profile: Profile, limits: McpLimits, reserved_names: Iterable[str], *, read_only: bool
) -> list[JsapOperationTool]:
    """Define MCP tools for the named operations of an application profile (JSAP).

    Each query gets a query tool and a subscribe tool. Each update gets one tool, unless `read_only` is set.
    """
    names = set(reserved_names)
    tools = []
    for entry in profile.queries.values():
        tools.append(_define_jsap_operation_tool("query", entry, profile, limits, names))
        tools.append(_define_jsap_operation_tool("subscribe", entry, profile, limits, names))
    if not read_only:
        tools += [
            _define_jsap_operation_tool("update", entry, profile, limits, names) for entry in profile.updates.values()
        ]
    return tools


def _define_jsap_operation_tool(
    kind: OperationKind, entry: Entry, profile: Profile, limits: McpLimits, names: set[str]
) -> JsapOperationTool:
    name = _reserve_unique_tool_name(f"{kind}_{entry.id}", names)
    properties = {
        variable: _variable_argument_schema(binding, profile) for variable, binding in entry.forced_bindings.items()
    }
    required = tuple(name for name, binding in entry.forced_bindings.items() if binding.is_required)
    if kind != "update" and "limit" not in properties:
        properties["limit"] = _row_limit_argument_schema(limits)
    action = {
        "query": "Run the application's query",
        "subscribe": "Subscribe to the application's query",
        "update": "Apply the application's update",
    }[kind]
    return JsapOperationTool(
        Tool(
            name=name,
            title=f"{action} {entry.id}",
            description=f"{action} {entry.id}. In its SPARQL, each argument replaces the variable of the same "
            f"name:\n{entry.sparql[:4000]}",
            input_schema=_tool_arguments_schema(properties, required),
            annotations=_choose_tool_annotations(kind, entry.sparql),
        ),
        kind,
        entry,
    )


def _reserve_unique_tool_name(preferred_name: str, names: set[str]) -> str:
    base = _INVALID_TOOL_NAME_CHARS_PATTERN.sub("_", preferred_name)[:_MAX_TOOL_NAME_CHARS]
    name = base
    number = 1
    while name in names:
        number += 1
        suffix = f"_{number}"
        name = base[: _MAX_TOOL_NAME_CHARS - len(suffix)] + suffix
    names.add(name)
    return name


def _choose_tool_annotations(kind: OperationKind, sparql: str) -> ToolAnnotations:
    if kind != "update":
        return _READ_ONLY_TOOL_ANNOTATIONS
    keywords = {token.text.upper() for token in tokens(sparql) if token.kind == "word"}
    return ToolAnnotations(
        read_only_hint=False,
        destructive_hint=not _DESTRUCTIVE_SPARQL_KEYWORDS.isdisjoint(keywords),
        idempotent_hint=False,
        open_world_hint=False,
    )


def _variable_argument_schema(binding: ForcedBinding, profile: Profile) -> dict[str, Any]:
    if binding.type == "uri":
        prefixes = ", ".join(f"{prefix}:" for prefix in list(profile.namespaces)[:20])
        json_type = "string"
        description = f"An IRI, or a name with one of the prefixes {prefixes}"
    elif binding.type == "bnode":
        json_type, description = "string", "The label of a blank node."
    else:
        datatype_name = (binding.datatype or "").rpartition("#")[2].rpartition(":")[2]
        json_type = _JSON_TYPE_BY_DATATYPE.get(datatype_name, "string")
        description = f"A literal of the datatype {binding.datatype}." if binding.datatype else "A text."
        if binding.language:
            description = f"A text in the language {binding.language}."
    schema: dict[str, Any] = {"type": json_type, "description": description}
    if not binding.is_required and isinstance(binding.value, _PYTHON_TYPES_BY_JSON_TYPE[json_type]):
        schema["default"] = binding.value
    return schema
