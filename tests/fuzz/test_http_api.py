"""Fuzzing of the HTTP API with valid and invalid requests that schemathesis derives from the OpenAPI description.

TRIPLEWIRE_FUZZ_S sets the duration. Every response must match the description, and none may have status 500.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import httpx
import pytest
import requests
import schemathesis
from hypothesis import strategies as st
from schemathesis import GenerationMode
from schemathesis.specs.openapi.checks import (
    content_type_conformance,
    response_schema_conformance,
    status_code_conformance,
)
from support.fuzzing import fuzz, texts
from support.running import RunningBroker

if TYPE_CHECKING:
    from collections.abc import Iterator

STREAMING_PATHS = {"/subscribe", "/journal"}  # their successful responses never end
CHECKS = [status_code_conformance, content_type_conformance, response_schema_conformance]
TEXT_MEDIA_TYPES = (
    "application/sparql-query",
    "application/sparql-update",
    "text/turtle",
    "application/n-triples",
)
TEXT_MEDIA_TYPES += ("application/rdf+xml", "text/n3", "application/trig", "application/n-quads")
SECURE = ("security.enabled=true", "security.attempts_per_minute=0", "security.secret_kib=64")
PERMISSIONS = """
[clients.fuzzer]
scopes = ["query", "update", "subscribe", "publish", "admin"]
read = ["*"]
write = ["*"]
"""


@schemathesis.serializer(*TEXT_MEDIA_TYPES)
def as_text(_: Any, value: Any) -> bytes:
    """Serialize any generated value as bytes."""
    return value if isinstance(value, bytes) else str(value).encode("utf-8", "surrogatepass")


@pytest.fixture(scope="module", params=["open", "secure", "administrator"])
def access(request) -> str:
    """Access mode: an open broker, a secure broker without a token, or a secure broker with all scopes."""
    return request.param


@pytest.fixture(scope="module")
def client(access, tmp_path_factory) -> Iterator[httpx.Client]:
    """A client of a new broker, which must not log an error."""
    settings: list[str] = []
    if access != "open":
        directory = tmp_path_factory.mktemp("security")
        (directory / "permissions.toml").write_text(PERMISSIONS)
        settings = [
            *SECURE,
            f"security.directory={directory}",
            f"security.permissions={directory}/permissions.toml",
        ]
    broker = RunningBroker.start(*(part for setting in settings for part in ("--set", setting)))
    with httpx.Client(base_url=broker.http, trust_env=False, timeout=30) as http_client:
        if access == "administrator":
            http_client.headers["Authorization"] = f"Bearer {fetch_token(http_client)}"
        yield http_client
    assert broker.alive
    assert " ERROR " not in broker.log
    assert "Traceback" not in broker.log
    assert broker.stop() == 0


def fetch_token(client: httpx.Client) -> str:
    """Register a client and return its access token."""
    registration = {"register": {"client_identity": "fuzzer", "grant_types": ["client_credentials"]}}
    credentials = client.post("/oauth/register", json=registration).json()["credentials"]
    basic = (credentials["client_id"], credentials["client_secret"])
    return client.post("/oauth/token", data={"grant_type": "client_credentials"}, auth=basic).json()["access_token"]


@pytest.fixture(scope="module")
def description(access, client) -> dict[str, Any]:
    """The OpenAPI description. A secure broker gives it only to an administrator."""
    headers = {}
    if access == "secure":
        assert client.get("/openapi.json").status_code == 401
        headers["Authorization"] = f"Bearer {fetch_token(client)}"
    response = client.get("/openapi.json", headers=headers)
    assert response.status_code == 200, response.text
    return response.json()


def test_responses_to_generated_requests_conform_to_the_openapi_description(access, client, description, fuzz_s):
    schema = schemathesis.openapi.from_dict(description)
    schema.config.update(base_url=str(client.base_url))
    strategies = [
        operation.ok().as_strategy(generation_mode=mode)
        for operation in schema.get_all_operations()
        for mode in GenerationMode
        if operation.ok().path not in STREAMING_PATHS
    ]
    statuses: dict[tuple[str, int], int] = {}
    with requests.Session() as session:
        session.trust_env = False
        session.headers.update(client.headers)

        def check(case: schemathesis.Case) -> None:
            response = case.call(session=session, timeout=30)
            key = (f"{case.method} {case.operation.path}", response.status_code)
            statuses[key] = statuses.get(key, 0) + 1
            assert response.status_code not in {500, 502}, (case.as_curl_command(), response.text)
            case.validate_response(response, checks=CHECKS)

        assert fuzz(st.one_of(strategies), check, fuzz_s) > 0
    for key, count in sorted(statuses.items()):
        print(*key, count)
    # An administrator who lost the token would have tested nothing but refusals.
    assert client.get("/openapi.json").status_code == (401 if access == "secure" else 200)


@pytest.mark.parametrize("path", ["/query", "/update", "/sparql", "/rdf-graph-store?default", "/oauth/register"])
def test_arbitrary_headers_and_bodies_cause_no_server_error(client, path, fuzz_s):
    token = st.text(st.characters(min_codepoint=32, max_codepoint=126), max_size=30).map(str.strip)
    headers = st.fixed_dictionaries(
        {},
        optional={
            "Content-Type": st.one_of(st.sampled_from(["application/sparql-query", *TEXT_MEDIA_TYPES]), token),
            "Content-Encoding": st.one_of(st.sampled_from(["gzip", "deflate", "identity", "br"]), token),
            "Accept": st.one_of(st.sampled_from(["*/*;q=0", "text/csv", "text/turtle;q=x"]), token),
            "Accept-Encoding": st.one_of(st.sampled_from(["gzip;q=0.0", "*"]), token),
            "Authorization": st.one_of(st.sampled_from(["Bearer", "Bearer x", "bearer a.b.c", "Basic eDp5"]), token),
            "Priority": token,
            "Prefer": token,
            "Last-Event-ID": token,
            "Origin": token,
        },
    )
    bodies = st.one_of(st.binary(max_size=300), texts.map(lambda text: text.encode("utf-8", "surrogatepass")))

    def check(drawn: tuple[str, dict[str, str], bytes]) -> None:
        method, fields, body = drawn
        response = client.request(method, path, headers=fields, content=body)
        assert response.status_code < 500, response.text

    methods = st.sampled_from(["GET", "POST", "PUT", "PATCH"])
    assert fuzz(st.tuples(methods, headers, bodies), check, fuzz_s / 10) > 0
