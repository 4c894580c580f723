"""The JSON responses of the authorization server. Errors use SEPA's flat format, which also conforms to RFC 6749."""

from __future__ import annotations

import json
import logging
from collections.abc import Awaitable, Callable
from datetime import UTC, datetime
from typing import Any

from fastapi import Request, Response
from starlette.requests import ClientDisconnect

from triplewire.broker.errors import BrokerError, EngineError
from triplewire.broker.model import Failure
from triplewire.broker.security.anonymous import BEARER_CHALLENGE
from triplewire.broker.security.tokens import TokenGrantResult
from triplewire.broker.wire.subscribe import encode_failure
from triplewire.gates.basic_auth import BASIC_CHALLENGE
from triplewire.gates.http.response import JSON_CONTENT_TYPE, build_error_headers
from triplewire.gates.origins import is_from_browser

log = logging.getLogger("triplewire.gates.oauth")

CACHE_CONTROL_NO_STORE = "no-store"  # RFC 6749, 5.1


def build_json_response(
    document: dict[str, Any], status: int = 200, cache_control: str = CACHE_CONTROL_NO_STORE
) -> Response:
    """Build a JSON response, which by default must not be cached."""
    headers = {"Content-Type": JSON_CONTENT_TYPE, "Cache-Control": cache_control}
    # A lone surrogate from the request cannot be encoded in UTF-8, so it is written as an escape.
    body = json.dumps(document, ensure_ascii=False).encode("utf-8", "backslashreplace")
    return Response(body, status, headers)


def format_timestamp(timestamp: float) -> str:
    """Format seconds since the epoch as a time in UTC (RFC 3339)."""
    text = datetime.fromtimestamp(timestamp, UTC).isoformat(timespec="milliseconds")
    return text.replace("+00:00", "Z")


def build_token_response(grant: TokenGrantResult, status: int) -> Response:
    """Build a response with the token both at the top level (RFC 6749, 5.1) and under `token`, for SEPA's clients."""
    token_fields = {
        "access_token": grant.issued_token.token,
        "token_type": "bearer",
        "expires_in": grant.expires_in,
        "scope": " ".join(sorted(scope.value for scope in grant.issued_token.scopes)),
    }
    return build_json_response({**token_fields, "token": token_fields}, status)


def build_error_response(error: BrokerError) -> Response:
    """Build the response for an error, with the headers that its status requires."""
    headers = {
        "Content-Type": JSON_CONTENT_TYPE,
        "Cache-Control": CACHE_CONTROL_NO_STORE,
        **dict(build_error_headers(error)),
    }
    body = encode_failure(Failure(error.code, error.status, error.description))
    return Response(body.encode("utf-8", "backslashreplace"), error.status, headers)


def log_and_build_error_response(log: logging.Logger, request: Request, error: BrokerError) -> Response:
    """Log an error, with a traceback if it is internal, and build its response. The request's content is not logged."""
    if isinstance(error, EngineError):
        log.error("%s %s failed", request.method, request.url.path, exc_info=error)
    else:
        log.info(
            "%s %s %d %s: %.200s",
            request.method,
            request.url.path,
            error.status,
            error.code,
            error.description,
        )
    response = build_error_response(error)
    if response.headers.get("www-authenticate") == BASIC_CHALLENGE and is_from_browser(request.headers):
        response.headers["www-authenticate"] = BEARER_CHALLENGE  # the browser would ask for a password, and store it
    return response


def with_error_responses(
    handler: Callable[[Request], Awaitable[Response]],
) -> Callable[[Request], Awaitable[Response]]:
    """Wrap a route handler so that its exceptions become error responses. Secrets and tokens are never logged."""

    async def endpoint(request: Request) -> Response:
        try:
            return await handler(request)
        except ClientDisconnect:
            return Response(status_code=400)  # the client will not read this
        except BrokerError as error:
            return log_and_build_error_response(log, request, error)
        except Exception:
            log.exception("%s %s failed", request.method, request.url.path)
            return build_error_response(EngineError("internal error"))

    return endpoint
