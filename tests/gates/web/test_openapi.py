"""The OpenAPI description of the HTTP port."""

from __future__ import annotations

import json
import re

import httpx
import pytest
from fastapi import APIRouter, FastAPI
from released.brokers import serve_with_open_registration
from released.user import enter_home, log_in, run
from support.checkout import ROOT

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


def test_document_has_renamed_paths_and_the_routes_of_fastapi(document):
    assert {"/change", "/oauth/token", "/health"} <= set(document["paths"])
    assert "/update" not in document["paths"]


@pytest.mark.slow
def test_document_has_each_path_of_the_manual(tmp_path):
    tables = "\n".join(
        line.partition(" | ")[0]
        for page in ("http", "connectors")
        for line in (ROOT / f"docs/reference/{page}.md").read_text(encoding="utf-8").splitlines()
        if line.startswith("| `") and "JSON Pointer" not in line
    )
    documented_paths = {
        path.replace("NAME", "{name}").replace("PATH", "{path}")
        for path in re.findall(r"`(?:[A-Z]+ )?(/[\w./-]+)`", tables)
    }
    with enter_home(tmp_path), serve_with_open_registration() as broker:
        run("query", "ASK {}", "--url", broker.http, "--identity", "administrator")
        described_paths = log_in(broker.http, "administrator").get("/openapi.json").json()["paths"]
    assert {"/query", "/connectors/inputs/{name}/set-aside"} < documented_paths <= described_paths.keys()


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
