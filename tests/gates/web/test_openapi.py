"""The OpenAPI description of the HTTP port."""

from __future__ import annotations

import json

import httpx
import pytest
from fastapi import APIRouter, FastAPI

from triplewire.broker.config import PathsConfig
from triplewire.gates.web.openapi import build_openapi


@pytest.fixture(scope="module")
def document():
    """Return the description of an application with one extra route and a custom update path."""
    app = FastAPI(title="Triplewire", version="1")
    router = APIRouter()

    @router.post("/oauth/token")
    async def token() -> None:
        """Issue a token."""

    @app.api_route("/health", methods=["GET", "HEAD"])
    async def health() -> None:
        """Report the health."""

    app.include_router(router)
    return build_openapi(app, PathsConfig(update="/change"))


def find_references(node):
    """Return every $ref in a JSON document."""
    if isinstance(node, dict):
        return [value for key, value in node.items() if key == "$ref"] + [
            reference for value in node.values() for reference in find_references(value)
        ]
    return [reference for value in node for reference in find_references(value)] if isinstance(node, list) else []


def test_openapi_document_lists_the_sparql_paths_and_all_fastapi_routes(document):
    assert set(document["paths"]) == {
        "/query",
        "/change",
        "/sparql",
        "/rdf-graph-store",
        "/subscribe",
        "/explain",
        "/explain/patterns",
        "/explain/removals",
        "/import/preview",
        "/inputs/{name}",
        "/updates/{name}",
        "/echo",
        "/whoami",
        "/prefixes",
        "/alarms",
        "/history",
        "/history/{name}",
        "/history/{name}/query",
        "/history/{name}/rename",
        "/history/{name}/undo",
        "/history/{name}/edits",
        "/journal",
        "/journal/undo",
        "/",
        "/health",
        "/subscriptions",
        "/units",
        "/metrics",
        "/oauth/token",
    }


def test_document_is_json_and_its_references_resolve(document):
    assert json.loads(json.dumps(document)) == document
    assert set(find_references(document)) == {"#/components/responses/error"}
    assert document["components"]["responses"]["error"]
    assert document["openapi"].startswith("3.")


def test_every_operation_lists_authentication_and_rate_limit_errors(document):
    for operations in document["paths"].values():
        for operation in operations.values():
            assert {"401", "403", "429"} <= set(operation["responses"])


def test_path_configured_for_both_queries_and_updates_is_documented_with_both_media_types():
    path_item = build_openapi(FastAPI(), PathsConfig(query="/sparql", update="/sparql"))["paths"]["/sparql"]

    assert {"application/sparql-query", "application/sparql-update"} < set(path_item["post"]["requestBody"]["content"])


def test_broker_serves_the_openapi_document(broker):
    document = httpx.get(f"{broker.http}/openapi.json", trust_env=False, timeout=30).json()

    assert {"/query", "/update", "/sparql", "/rdf-graph-store", "/health"} <= set(document["paths"])
