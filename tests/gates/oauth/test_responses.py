"""The JSON responses and error responses of the authorization server."""

from __future__ import annotations

import json

import pytest
from fastapi import Request

from triplewire.broker.errors import Forbidden, StoreError, TooManyRequests, Unauthorized
from triplewire.broker.rights import Scope
from triplewire.broker.security.tokens import IssuedToken, TokenGrantResult
from triplewire.gates.oauth.responses import (
    build_error_response,
    build_json_response,
    build_token_response,
    with_error_responses,
)

REQUEST = Request({"type": "http", "method": "POST", "path": "/oauth/token", "headers": [], "query_string": b""})


def test_response_is_not_cacheable_by_default():
    assert build_json_response({}).headers["cache-control"] == "no-store"
    assert (
        build_json_response({}, cache_control="public, max-age=300").headers["cache-control"] == "public, max-age=300"
    )


@pytest.mark.parametrize("text", ["ü", "\ud800", "\0", "\U0001f511"])
def test_any_text_is_encoded_as_valid_json(text):
    assert isinstance(json.loads(bytes(build_json_response({"name": text}).body)), dict)


def test_token_response_has_its_fields_at_the_top_level_and_again_under_token():
    issued = IssuedToken("a.b.c", "jti", 1.0, 1.0, frozenset({Scope.UPDATE, Scope.QUERY}))
    result = json.loads(bytes(build_token_response(TokenGrantResult(issued, 7), 201).body))
    flat = {"access_token": "a.b.c", "token_type": "bearer", "expires_in": 7, "scope": "query update"}
    assert result == {**flat, "token": flat}


def test_error_response_has_www_authenticate_for_401_and_retry_after_for_429():
    refused = build_error_response(Unauthorized("no", www_authenticate_challenge='Basic realm="x"'))
    assert (refused.status_code, refused.headers["www-authenticate"]) == (401, 'Basic realm="x"')
    late = TooManyRequests("later")
    late.retry_after_s = 17
    assert (build_error_response(late).status_code, build_error_response(late).headers["retry-after"]) == (
        429,
        "17",
    )
    assert "www-authenticate" not in build_error_response(Forbidden("no")).headers


@pytest.mark.parametrize(
    ("error", "status", "level"),
    [
        (Forbidden("not for you"), 403, "INFO"),
        (StoreError("the disk"), 500, "ERROR"),
        (RuntimeError("hidden detail"), 500, "ERROR"),
    ],
)
async def test_only_internal_errors_log_a_traceback_and_no_details_reach_the_client(error, status, level, caplog):
    caplog.set_level("INFO", "triplewire.gates.oauth")

    async def fail(_):
        raise error

    response = await with_error_responses(fail)(REQUEST)
    assert response.status_code == status
    assert json.loads(bytes(response.body))["status_code"] == status
    assert b"hidden detail" not in bytes(response.body)
    (record,) = caplog.records
    assert record.levelname == level
    assert (record.exc_info is not None) == (level == "ERROR")
    assert "/oauth/token" in record.getMessage()
