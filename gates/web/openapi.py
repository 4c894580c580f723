"""The OpenAPI description of the HTTP port, served at /openapi.json.

FastAPI describes its own routes. The SPARQL endpoints bypass FastAPI, so they are described here, following the
SPARQL 1.1 Protocol and the Graph Store HTTP Protocol. For endless responses, such as event streams and the journal,
only the media type is given.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import cache
from http import HTTPStatus
from typing import Any, TypeAlias

from fastapi import FastAPI
from fastapi.openapi.utils import get_openapi
from fastapi.routing import APIRoute

from triplewire.broker.config import PathsConfig
from triplewire.broker.config.connectors import INPUTS_URL_PATH
from triplewire.broker.wire.aggregates import AGGREGATES, CLOSED_ENDS, COMBINATIONS, RESTARTS
from triplewire.broker.wire.bundles import BUNDLE_MEDIA_TYPE
from triplewire.broker.wire.media import GRAPH_FORMATS, RESULTS_FORMATS
from triplewire.broker.wire.named_updates import NAMED_UPDATES_URL_PATH
from triplewire.broker.wire.proofs import PROOF_URL_PATH
from triplewire.broker.wire.records import SEARCH_SUBPATH, UNDO_SUBPATH
from triplewire.gates.connectors.names import CONNECTORS_URL_PATH
from triplewire.gates.event_source import EVENT_STREAM_MEDIA_TYPE
from triplewire.gates.history.paths import HISTORY_URL_PATH
from triplewire.gates.http.echo import ECHO_URL_PATH as ECHO
from triplewire.gates.http.request import FORM_MEDIA_TYPE
from triplewire.gates.http.response import CURSOR_HEADER, MISSING_PERIODS_HEADER, NEXT_PAGE_HEADER
from triplewire.gates.sparql.explain import EXPLAIN_URL_PATH as EXPLAIN
from triplewire.gates.sparql.explain import PATTERNS_URL_PATH, REMOVALS_URL_PATH
from triplewire.gates.sparql.prefixes import PREFIXES_URL_PATH
from triplewire.gates.sparql.query import SPARQL_QUERY_MEDIA_TYPE
from triplewire.gates.sparql.update import SPARQL_UPDATE

from .alarm_rules import ALARMS_URL_PATH
from .file_import import FILE_MEDIA_TYPE, PREVIEW_URL_PATH
from .profile_forms import JSAP_URL_PATH
from .whoami import WHOAMI_URL_PATH

OpenApiObject: TypeAlias = dict[str, Any]

_JSON_MEDIA_TYPE = "application/json"
_STRING_SCHEMA: OpenApiObject = {"type": "string"}
_IRI_SCHEMA: OpenApiObject = {"type": "string", "format": "iri"}
_IRI_LIST_SCHEMA: OpenApiObject = {"type": "array", "items": _IRI_SCHEMA}
_JSON_OBJECT_CONTENT: OpenApiObject = {_JSON_MEDIA_TYPE: {"schema": {"type": "object"}}}
_NAME_PARAMETER: OpenApiObject = {"name": "name", "in": "path", "required": True, "schema": _STRING_SCHEMA}
_ERROR_SCHEMA: OpenApiObject = {
    "type": "object",
    "required": ["error", "status_code", "error_description"],
    "properties": {
        "error": _STRING_SCHEMA,
        "status_code": {"type": "integer"},
        "error_description": _STRING_SCHEMA,
        "results": {"type": "array", "items": {"type": "object"}},
    },
}
_OBJECTS_SCHEMA = {"type": "array", "items": {"type": "object"}}
_BUNDLE_SCHEMA = {"type": "object", "required": ["updates"], "properties": {"updates": _OBJECTS_SCHEMA}}
_OUTCOMES_SCHEMA = {"type": "object", "required": ["outcomes"], "properties": {"outcomes": _OBJECTS_SCHEMA}}
_UPDATE_RESPONSE_SCHEMA: OpenApiObject = {
    "type": "object",
    "required": ["response"],
    "properties": {"response": {"type": "object"}, "notifications": {"type": "integer"}, "quads": {"type": "object"}},
}
# Errors that any path can return: invalid requests, missing or invalid tokens, exceeded limits, and unavailability.
_COMMON_ERROR_STATUSES = (400, 401, 403, 405, 413, 415, 429, 503, 504)
_QUERY_GRAPH_PARAMETERS = ("default-graph-uri", "named-graph-uri")
_UPDATE_GRAPH_PARAMETERS = ("using-graph-uri", "using-named-graph-uri")
_RESULT_MEDIA_TYPES = tuple(dict.fromkeys(format_.media_type for format_ in (*RESULTS_FORMATS, *GRAPH_FORMATS)))
_RDF_MEDIA_TYPES = tuple(format_.media_type for format_ in GRAPH_FORMATS)


def install_openapi(app: FastAPI, paths: PathsConfig) -> None:
    """Make `app` serve an OpenAPI document that also covers the SPARQL endpoints, which bypass FastAPI.

    The document is built on the first request.
    """

    @cache
    def get_document() -> OpenApiObject:
        return build_openapi(app, paths)

    app.openapi = get_document  # type: ignore[method-assign]  # as FastAPI's documentation recommends


def build_openapi(app: FastAPI, paths: PathsConfig) -> OpenApiObject:
    """Build the OpenAPI document for the HTTP port.

    Routes with several methods are described by hand, because FastAPI would give all their operations the same ID.
    """
    routes = [route for route in app.routes if not isinstance(route, APIRoute) or len(route.methods or ()) == 1]
    document = get_openapi(title=app.title, version=app.version, routes=routes)
    document.setdefault("components", {}).update(
        {
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
            "responses": {
                "error": {
                    "description": "SEPA's error object",
                    "content": _describe_content(_ERROR_SCHEMA, _JSON_MEDIA_TYPE),
                }
            },
        }
    )
    document["security"] = [{}, {"token": []}]
    for operations in document["paths"].values():
        for method, operation in operations.items():
            created = {"201": _describe_status(HTTPStatus.CREATED)} if method == "post" else {}
            operation["responses"] |= created | _error_responses(404)
    document["paths"] = _describe_sparql_paths(paths) | _describe_get_and_head_routes() | document["paths"]
    return document


def _describe_sparql_paths(paths: PathsConfig) -> OpenApiObject:
    query = _describe_query_endpoint()
    update = _describe_update_endpoint()
    combined = {
        "get": query["get"],
        "post": _build_operation(
            "Run a query or an update, depending on the media type or form field",
            ok=_describe_content({}, *_RESULT_MEDIA_TYPES, _JSON_MEDIA_TYPE),
            parameters=_describe_graph_parameters(*_QUERY_GRAPH_PARAMETERS, *_UPDATE_GRAPH_PARAMETERS),
            body=_describe_form_body("query", *_QUERY_GRAPH_PARAMETERS)
            | _describe_content(_STRING_SCHEMA, SPARQL_QUERY_MEDIA_TYPE, SPARQL_UPDATE),
            refusals=(406, 500, 502),
        ),
    }
    query_and_update_paths = (
        {paths.query: combined} if paths.query == paths.update else {paths.query: query, paths.update: update}
    )
    return {
        **_describe_histories(),
        **_describe_connectors(),
        **query_and_update_paths,
        paths.sparql: combined,
        paths.graph_store: _describe_graph_store(
            _describe_parameter("graph", _IRI_SCHEMA), _describe_parameter("default", {"type": "string", "enum": [""]})
        ),
        f"{paths.graph_store.rstrip('/')}/{{path}}": _describe_graph_store(
            _describe_parameter("path", _STRING_SCHEMA, required=True) | {"in": "path"}
        ),
        paths.subscribe: {
            "get": _build_operation(
                "Subscribe to a query with server-sent events",
                ok=_describe_content(_STRING_SCHEMA, EVENT_STREAM_MEDIA_TYPE),
                parameters=[
                    _describe_parameter("query", _STRING_SCHEMA, required=True),
                    *_describe_graph_parameters(*_QUERY_GRAPH_PARAMETERS),
                ],
                refusals=(406, 500),
            )
        },
        EXPLAIN: _describe_explain_endpoint(),
        PROOF_URL_PATH: {
            "get": _build_operation(
                "Show how the rules lead to an inferred triple",
                ok=_JSON_OBJECT_CONTENT,
                parameters=[
                    _describe_parameter("triple", _STRING_SCHEMA, required=True),
                    _describe_parameter("graph", _IRI_SCHEMA),
                ],
            )
        },
        PATTERNS_URL_PATH: {
            "post": _build_operation(
                "Divide a query into patterns that can be counted",
                ok=_JSON_OBJECT_CONTENT,
                body=_describe_content(_STRING_SCHEMA, SPARQL_QUERY_MEDIA_TYPE),
            )
        },
        REMOVALS_URL_PATH: {
            "post": _build_operation(
                "Translate an update into queries for what it would remove",
                ok=_JSON_OBJECT_CONTENT,
                parameters=_describe_graph_parameters(*_UPDATE_GRAPH_PARAMETERS),
                body=_describe_content(_STRING_SCHEMA, SPARQL_UPDATE),
            )
        },
        PREVIEW_URL_PATH: {
            "post": _build_operation(
                "Draft a mapping for a small CSV, XLSX, JSON or Parquet file, and show its readings",
                ok=_JSON_OBJECT_CONTENT,
                parameters=[
                    _describe_parameter("name", _STRING_SCHEMA),
                    _describe_parameter("corrections", _STRING_SCHEMA),
                    _describe_parameter("updates", {"type": "boolean"}),
                ],
                body=_describe_content({"type": "string", "format": "binary"}, FILE_MEDIA_TYPE),
            )
        },
        JSAP_URL_PATH: {
            "post": _build_operation(
                "List the queries and updates of an application profile, or bind values in one of them",
                ok=_JSON_OBJECT_CONTENT,
                body=_JSON_OBJECT_CONTENT,
            )
        },
        f"{NAMED_UPDATES_URL_PATH}/{{name}}": _describe_named_updates(),
        f"{INPUTS_URL_PATH}/{{name}}": {
            "post": _build_operation(
                "Apply a message with the update of an input that receives posts",
                ok=_JSON_OBJECT_CONTENT,
                parameters=[_NAME_PARAMETER],
                body=_describe_content({}, _JSON_MEDIA_TYPE),
                refusals=(404, 409, 422, 500, 502),
            )
        },
        WHOAMI_URL_PATH: {"get": _build_operation("Return the client's own name and rights", ok=_JSON_OBJECT_CONTENT)},
        PREFIXES_URL_PATH: {
            "get": _build_operation(
                "Return the prefixes that need no declaration",
                ok=_JSON_OBJECT_CONTENT,
            )
        },
        ALARMS_URL_PATH: {
            "get": _build_operation(
                "Return each alarm rule's numbers of watched, pending and open keys",
                ok=_JSON_OBJECT_CONTENT,
            )
        },
        ECHO: {
            "get": _build_operation(
                "Return the request as the broker received it",
                ok=_JSON_OBJECT_CONTENT,
            )
        },
        paths.journal: {
            "get": _build_operation(
                "Stream the journal's records to a follower",
                ok=_describe_content({}, "application/octet-stream"),
                parameters=[_describe_parameter("after", {"type": "integer", "minimum": 0})],
                refusals=(404, 410),
            )
        },
        paths.journal + SEARCH_SUBPATH: {
            "post": _build_operation(
                "Find records for `triplewire journal search`, in a format that is private to that command",
                ok={"*/*": {}},
                body=_JSON_OBJECT_CONTENT,
                refusals=(404, 409, 410),
            )
        },
        f"{paths.journal}/republish": {
            "post": _build_operation(
                "Republish the dataset to Kafka",
                ok=_JSON_OBJECT_CONTENT,
                refusals=(404, 409),
            )
        },
        paths.journal + UNDO_SUBPATH: {
            "post": _build_operation(
                "Preview or apply the undo of one record",
                ok=_JSON_OBJECT_CONTENT,
                body=_describe_content({"type": "object", "required": ["sequence"]}, _JSON_MEDIA_TYPE),
                refusals=(404, 409, 410, 422, 500, 502),
            )
        },
    }


def _describe_connectors() -> OpenApiObject:
    numbers = [_describe_parameter(bound, {"type": "integer", "minimum": 1}) for bound in ("first", "last")]

    def describe(summary: str, *parameters: OpenApiObject) -> OpenApiObject:
        return _build_operation(summary, ok=_JSON_OBJECT_CONTENT, parameters=parameters, refusals=(404, 409))

    return {
        CONNECTORS_URL_PATH: {"get": describe("Return the fingerprints of the connectors, for a follower")},
        f"{CONNECTORS_URL_PATH}/inputs/{{name}}/set-aside": {
            "get": describe("List an input's set-aside messages", _NAME_PARAMETER, *numbers),
            "post": describe("Retry an input's set-aside messages", _NAME_PARAMETER, *numbers),
            "delete": describe("Discard an input's set-aside messages", _NAME_PARAMETER, *numbers),
        },
        f"{CONNECTORS_URL_PATH}/inputs/{{name}}": {
            "delete": describe("Delete an input's orphaned state", _NAME_PARAMETER)
        },
        f"{CONNECTORS_URL_PATH}/outputs/{{name}}": {
            "delete": describe("Delete an output's orphaned state", _NAME_PARAMETER)
        },
    }


def _describe_named_updates() -> OpenApiObject:
    return {
        "get": _build_operation(
            "List the variables of a named update",
            ok=_JSON_OBJECT_CONTENT,
            parameters=[_NAME_PARAMETER],
            refusals=(404,),
        ),
        "post": _build_operation(
            "Run a named update with the values of its variables",
            ok=_describe_content(_UPDATE_RESPONSE_SCHEMA, _JSON_MEDIA_TYPE),
            parameters=[_NAME_PARAMETER],
            body=_JSON_OBJECT_CONTENT,
            refusals=(404, 409, 422, 500, 502),
        ),
    }


def _describe_query_endpoint() -> OpenApiObject:
    responses: OpenApiObject = {
        "ok": _describe_content({}, *_RESULT_MEDIA_TYPES),
        "refusals": (406, 500, 502),
    }
    return {
        "get": _build_operation(
            "Run a query, or return the service description if there is none",
            parameters=[
                _describe_parameter("query", _STRING_SCHEMA),
                *_describe_graph_parameters(*_QUERY_GRAPH_PARAMETERS),
            ],
            **responses,
        ),
        "post": _build_operation(
            "Run a query",
            parameters=_describe_graph_parameters(*_QUERY_GRAPH_PARAMETERS),
            body=_describe_form_body("query", *_QUERY_GRAPH_PARAMETERS)
            | _describe_content(_STRING_SCHEMA, SPARQL_QUERY_MEDIA_TYPE),
            **responses,
        ),
    }


def _describe_explain_endpoint() -> OpenApiObject:
    schema = {
        "type": "object",
        "required": ["followed", "touched_by"],
        "properties": {
            "followed": _STRING_SCHEMA,
            "touched_by": {"type": "array", "items": _STRING_SCHEMA},
            "warnings": {
                "type": "array",
                "items": {"type": "object", "properties": {"kind": _STRING_SCHEMA, "message": _STRING_SCHEMA}},
            },
            "next": {"type": "string", "format": "date-time"},
        },
    }
    summary = "Explain how a subscription to a query would be evaluated"
    ok = _describe_content(schema, _JSON_MEDIA_TYPE)
    return {
        "get": _build_operation(
            summary,
            ok=ok,
            parameters=[
                _describe_parameter("query", _STRING_SCHEMA, required=True),
                *_describe_graph_parameters(*_QUERY_GRAPH_PARAMETERS),
            ],
        ),
        "post": _build_operation(
            summary,
            ok=ok,
            parameters=_describe_graph_parameters(*_QUERY_GRAPH_PARAMETERS),
            body=_describe_form_body("query", *_QUERY_GRAPH_PARAMETERS)
            | _describe_content(_STRING_SCHEMA, SPARQL_QUERY_MEDIA_TYPE),
        ),
    }


def _describe_histories() -> OpenApiObject:
    key_parameter = _describe_parameter("key", {"type": "array", "items": _STRING_SCHEMA})
    list_schema = {"type": "object", "required": ["histories"], "properties": {"histories": {"type": "array"}}}
    choices = {
        "format": ["json", "xml", "csv", "tsv"],
        "align": ["calendar"],
        "closed": list(CLOSED_ENDS),
        "fill": ["previous"],
        "restarts": list(RESTARTS),
        "combine": list(COMBINATIONS),
        "order": ["key", "time"],
    }
    schemas: dict[str, OpenApiObject] = {
        "key": key_parameter["schema"],
        **dict.fromkeys(("keys", "from", "to", "at", "every", "max_hold", "timezone", "page", "after"), _STRING_SCHEMA),
        **{name: {"type": "integer", "minimum": 1} for name in ("last", "limit")},
        **{name: {"type": "string", "enum": values} for name, values in choices.items()},
        "aggregates": {"type": "array", "items": {"type": "string", "enum": list(AGGREGATES)}},
    }
    reading = _build_operation(
        "Read points or aggregates from a history",
        ok=_describe_content({}, *(format_.media_type for format_ in RESULTS_FORMATS)),
        parameters=[_NAME_PARAMETER, *(_describe_parameter(name, schema) for name, schema in schemas.items())],
        refusals=(404, 406, 410, 500),
    )
    reading["responses"]["200"]["headers"] = {
        name: {"schema": _STRING_SCHEMA} for name in (CURSOR_HEADER, NEXT_PAGE_HEADER, MISSING_PERIODS_HEADER)
    }
    form_reading = _build_operation(
        "Read from a history, with the parameters in a form",
        parameters=[_NAME_PARAMETER],
        body=_describe_content({"type": "object", "properties": schemas}, FORM_MEDIA_TYPE),
        others=reading["responses"],
    )
    listing = _build_operation(
        "List the histories that the client may read",
        ok=_describe_content(list_schema, _JSON_MEDIA_TYPE),
        parameters=[key_parameter],
        refusals=(500,),
    )
    edits = _describe_history_edits()
    return {
        HISTORY_URL_PATH: {"get": listing},
        f"{HISTORY_URL_PATH}/{{name}}": {"get": reading, **edits.pop("")},
        f"{HISTORY_URL_PATH}/{{name}}/query": {"post": form_reading},
        **{f"{HISTORY_URL_PATH}/{{name}}/{action}": operations for action, operations in edits.items()},
    }


def _describe_history_edits() -> dict[str, OpenApiObject]:
    """Describe the operations that change a history, by the end of their path."""

    def describe(summary: str, *parameters: str, body: OpenApiObject | None = None) -> OpenApiObject:
        return _build_operation(
            summary,
            ok=_JSON_OBJECT_CONTENT,
            parameters=[_NAME_PARAMETER, *(_describe_parameter(name, _STRING_SCHEMA) for name in parameters)],
            body=body,
            refusals=(404, 409, 500, 502),
        )

    points = _describe_content(_STRING_SCHEMA, "text/tab-separated-values", "text/csv")
    deletion = describe("Delete points", "key", "from", "to", "timezone", "above", "below", "dry_run")
    return {
        "": {"post": describe("Store past points", body=points), "delete": deletion},
        "rename": {"post": describe("Move points to another key", "key", "new_key", "dry_run")},
        "undo": {"post": describe("Undo an edit", "edit")},
        "edits": {"get": describe("List the edits that can be undone", "before")},
    }


def _describe_update_endpoint() -> OpenApiObject:
    return {
        "post": _build_operation(
            "Apply an update, and respond after the subscriptions have been evaluated",
            ok=_describe_content({"anyOf": [_UPDATE_RESPONSE_SCHEMA, _OUTCOMES_SCHEMA]}, _JSON_MEDIA_TYPE),
            parameters=[
                _describe_parameter("quads", _STRING_SCHEMA),
                *_describe_graph_parameters(*_UPDATE_GRAPH_PARAMETERS),
            ],
            body=_describe_form_body("update", *_UPDATE_GRAPH_PARAMETERS)
            | _describe_content(_STRING_SCHEMA, SPARQL_UPDATE)
            | _describe_content(_BUNDLE_SCHEMA, BUNDLE_MEDIA_TYPE),
            refusals=(500, 502),
        )
    }


def _describe_graph_store(*graph_parameters: OpenApiObject) -> OpenApiObject:
    document = _describe_content({}, *_RDF_MEDIA_TYPES)
    success_responses = {
        "201": _describe_status(HTTPStatus.CREATED),
        "204": _describe_status(HTTPStatus.NO_CONTENT),
    }
    not_modified = {"304": _describe_status(HTTPStatus.NOT_MODIFIED)}
    operations: list[tuple[str, str, OpenApiObject]] = [
        ("get", "Read a graph, or the whole dataset if none is named", {"ok": document, "others": not_modified}),
        ("put", "Replace a graph", {"body": document, "others": success_responses}),
        ("post", "Add to a graph", {"body": document, "others": success_responses}),
        ("delete", "Drop a graph", {"others": success_responses}),
    ]
    return {
        method: _build_operation(summary, parameters=[*graph_parameters], refusals=(404, 406, 412, 500, 502), **parts)
        for method, summary, parts in operations
    }


def _describe_get_and_head_routes() -> OpenApiObject:
    """Return the OpenAPI path entries for the FastAPI routes that accept both GET and HEAD."""
    health_schema: OpenApiObject = {"type": "object", "required": ["status"]}
    pages: list[tuple[str, str, OpenApiObject]] = [
        ("/", "The web interface", _describe_content(_STRING_SCHEMA, "text/html")),
        (
            "/subscriptions",
            "The queries of active subscriptions, and how their results are kept up to date",
            _JSON_OBJECT_CONTENT,
        ),
        ("/openapi.json", "This description", _JSON_OBJECT_CONTENT),
        ("/metrics", "The broker's Prometheus metrics", _describe_content(_STRING_SCHEMA, "text/plain")),
    ]
    paths = {path: {"get": _build_operation(summary, ok=ok)} for path, summary, ok in pages}
    health_operation = _build_operation("The broker's health", ok=_describe_content(health_schema, _JSON_MEDIA_TYPE))
    health_operation["responses"]["503"] = {
        "description": "The broker is stuck",
        "content": _describe_content(health_schema, _JSON_MEDIA_TYPE),
    }
    return {**paths, "/health": {"get": health_operation}}


def _build_operation(
    summary: str,
    *,
    ok: OpenApiObject | None = None,
    parameters: Iterable[OpenApiObject] = (),
    body: OpenApiObject | None = None,
    refusals: tuple[int, ...] = (),
    others: OpenApiObject | None = None,
) -> OpenApiObject:
    responses = {"200": {**_describe_status(HTTPStatus.OK), "content": ok}} if ok is not None else {}
    operation: OpenApiObject = {
        "summary": summary,
        "parameters": list(parameters),
        "responses": responses | (others or {}) | _error_responses(*refusals),
    }
    if body is not None:
        operation["requestBody"] = {"required": True, "content": body}
    return operation


def _error_responses(*extra_statuses: int) -> OpenApiObject:
    return {
        str(status): {"$ref": "#/components/responses/error"}
        for status in sorted({*_COMMON_ERROR_STATUSES, *extra_statuses})
    }


def _describe_status(status: HTTPStatus) -> OpenApiObject:
    return {"description": status.phrase}


def _describe_content(schema: OpenApiObject, *media_types: str) -> OpenApiObject:
    return {media_type: {"schema": schema} for media_type in media_types}


def _describe_form_body(text_field: str, *graph_fields: str) -> OpenApiObject:
    properties = {text_field: _STRING_SCHEMA} | dict.fromkeys(graph_fields, _IRI_LIST_SCHEMA)
    return _describe_content({"type": "object", "required": [text_field], "properties": properties}, FORM_MEDIA_TYPE)


def _describe_graph_parameters(*names: str) -> list[OpenApiObject]:
    return [_describe_parameter(name, _IRI_LIST_SCHEMA) for name in names]


def _describe_parameter(name: str, schema: OpenApiObject, *, required: bool = False) -> OpenApiObject:
    return {"name": name, "in": "query", "required": required, "schema": schema}
