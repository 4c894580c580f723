"""Routes on the HTTP port for listing streams, and for creating and removing them at run time."""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import asdict
from typing import Any

from fastapi import APIRouter, Request, Response

from triplewire.broker.config import StreamConfig, build_section
from triplewire.broker.errors import ConfigError, MalformedRequest
from triplewire.broker.rights import Scope
from triplewire.broker.wire.depth import parse_untrusted_json
from triplewire.gates.http.parameters import UrlParameters
from triplewire.gates.http.router import require_token_scope
from triplewire.gates.http.starlette_body import read_starlette_body
from triplewire.gates.oauth.responses import build_json_response, with_error_responses

from .directory import JSON_LD_MEDIA_TYPE, STREAM_LIST_URL_PATH, StreamListRenderer
from .hub import StreamHub

log = logging.getLogger("triplewire.gates.stream")

_SECURE_PATH_PREFIX = "/secure"
_MAX_STREAM_DEFINITION_BYTES = 64 * 1024
_STREAM_LIST_OPENAPI_RESPONSES: dict[int | str, dict[str, Any]] = {
    200: {
        "content": {
            JSON_LD_MEDIA_TYPE: {"schema": {"type": "object"}},
            "text/html": {"schema": {"type": "string"}},
        }
    }
}


class StreamAdministration:
    """HTTP handlers that list, create and remove streams.

    They expect the router to have stored the client's permissions (`Access`) in the request's ASGI scope.
    """

    def __init__(
        self,
        hub: StreamHub,
        stream_list_renderer: StreamListRenderer,
        build_stream_port_url: Callable[[str | None, str], str],
        body_timeout_s: float,
    ) -> None:
        """Create the handlers.

        `build_stream_port_url` maps a request's host name and scheme to the stream port's URL.
        """
        self._hub = hub
        self._stream_list_renderer = stream_list_renderer
        self._build_stream_port_url = build_stream_port_url
        self._body_timeout_s = body_timeout_s

    def build_router(self) -> APIRouter:
        """Return the routes for the FastAPI application."""
        router = APIRouter(tags=["streams"])
        for path, method, handler in (
            (STREAM_LIST_URL_PATH, "GET", self.directory),
            (STREAM_LIST_URL_PATH, "POST", self.add),
            (f"{STREAM_LIST_URL_PATH}/{{name}}", "DELETE", self.remove),
            (STREAM_LIST_URL_PATH, "HEAD", self.directory),
        ):
            for prefix in ("", _SECURE_PATH_PREFIX):
                router.add_api_route(
                    f"{prefix}{path}",
                    with_error_responses(handler),
                    methods=[method],
                    name=f"streams_{handler.__name__}",
                    description=handler.__doc__,
                    response_model=None,
                    responses=_STREAM_LIST_OPENAPI_RESPONSES if method == "GET" else None,
                    include_in_schema=not prefix and method != "HEAD",
                )
        return router

    async def directory(self, request: Request) -> Response:
        """List the streams, as an HTML page for browsers and otherwise as JSON-LD (DCAT)."""
        access = require_token_scope(request.scope, Scope.SUBSCRIBE)
        UrlParameters.from_scope(request.scope).refuse_unknown()
        body, media_type = self._stream_list_renderer.render(
            # Without a stream port, the links lead to this port, whose 404 explains that.
            self._build_stream_port_url(request.url.hostname, request.url.scheme)
            or str(request.url.replace(query="")).removesuffix(STREAM_LIST_URL_PATH),
            request.headers.get("accept", ""),
            access,
        )
        return Response(
            body,
            headers={
                "Content-Type": media_type,
                "Vary": "Accept",
                "X-Frame-Options": "DENY",
                "Cache-Control": "no-store",
            },
        )

    async def add(self, request: Request) -> Response:
        """Create a stream that exists until the broker stops.

        The body has `name` and the settings of [streams.NAME].
        """
        access = require_token_scope(request.scope, Scope.ADMIN)
        UrlParameters.from_scope(request.scope).refuse_unknown()
        body = await read_starlette_body(request, _MAX_STREAM_DEFINITION_BYTES, self._body_timeout_s)
        name, config = _parse_stream_definition(body.decode("utf-8", "replace"))
        self._hub.add_stream(name, config)
        log.info("%r created stream %s", access.client_id, name)
        summary = {"name": name, "kept": "in memory only: it is not there after a restart"}
        return build_json_response(summary | asdict(config), 201)

    async def remove(self, request: Request) -> Response:
        """Remove a stream. A stream that is defined in the settings returns at the next start."""
        access = require_token_scope(request.scope, Scope.ADMIN)
        UrlParameters.from_scope(request.scope).refuse_unknown()
        name = request.path_params["name"]
        await self._hub.remove_stream(name)
        log.info("%r removed stream %.100s", access.client_id, name)
        return Response(status_code=204)


def _parse_stream_definition(text: str) -> tuple[str, StreamConfig]:
    try:
        document = parse_untrusted_json(text)
    except ValueError as error:
        raise MalformedRequest(f"the body is not JSON: {error}") from error
    if not isinstance(document, dict) or not isinstance(document.get("name"), str):
        raise MalformedRequest('the body must be a JSON object with the member "name"')
    name = document.pop("name")
    try:
        return name, build_section(StreamConfig, document, f"streams.{name:.100}")
    except ConfigError as error:
        raise MalformedRequest(str(error)) from error
