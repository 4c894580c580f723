"""Puts the authorization server on the HTTP port: the clients' endpoints, its metadata, and its administration."""

from __future__ import annotations

import logging
import time
from collections.abc import Awaitable, Callable
from datetime import UTC, datetime
from typing import Any
from urllib.parse import urlsplit

from fastapi import APIRouter, Request, Response

from triplewire.broker.config import PathsConfig
from triplewire.broker.errors import MalformedRequest
from triplewire.broker.rights import Scope
from triplewire.broker.security.clients import Client
from triplewire.gates.http.router import authorized

from .answers import answer, answering
from .endpoints import GRANT_TYPE, Endpoints
from .server import AuthorizationServer

log = logging.getLogger("triplewire.gates.oauth")

_PAGE = 1000
_AUTHENTICATION = ("client_secret_basic", "client_secret_post")
# Whoever meets a key that it does not know asks anew; this is how long a key that is gone may still be believed.
_CACHE = "public, max-age=300"
_SECURE = "/secure"
_WELL_KNOWN = "/.well-known/oauth-authorization-server"
# RFC 8414, 5 lets others look for it there: brokers whose provider this one is.
_OPENID = "/.well-known/openid-configuration"
_FORM = {
    "type": "object",
    "properties": {
        name: {"type": "string"}
        for name in ("grant_type", "client_id", "client_secret", "scope", "token", "token_type_hint")
    },
}
_REGISTER = {
    "type": "object",
    "required": ["register"],
    "properties": {
        "register": {
            "type": "object",
            "required": ["client_identity", "grant_types"],
            "properties": {
                "client_identity": {"type": "string", "minLength": 1, "maxLength": 256},
                "grant_types": {"type": "array", "items": {"enum": [GRANT_TYPE]}, "minItems": 1},
            },
        }
    },
}
_FORM_BODY = {"application/x-www-form-urlencoded": {"schema": _FORM}}
_ANY_JSON: dict[str, Any] = {"application/json": {"schema": {}}}


class Administration:
    """Lets administrators see and revoke clients, and have a new key sign.

    It needs the scope admin; who asks was found out by the router, and where it was not, nobody may.
    """

    def __init__(self, server: AuthorizationServer) -> None:
        self._server = server
        self._parts = server.parts

    async def list(self, request: Request) -> Response:
        """Up to a thousand clients by their ids; `next` is what to give as `after` for those that follow."""
        authorized(request.scope, Scope.ADMIN)
        after = request.query_params.get("after", "")
        clients = await self._server.desk.run(self._parts.clients.page, after, _PAGE)
        more = clients[-1].client_id if len(clients) == _PAGE else None
        return answer({"clients": [_shown(client) for client in clients], "next": more})

    async def revoke(self, request: Request) -> Response:
        """A client, its secret and its tokens; with `jti` that token only; with `readmit=true` it may register again."""
        who = authorized(request.scope, Scope.ADMIN).client
        client_id = request.path_params["client_id"]
        jti = request.query_params.get("jti")
        if jti is not None:
            await self._server.revoke_jti(client_id, _checked(jti), time.time() + self._parts.longest_s)
        else:
            readmit = request.query_params.get("readmit", "false").lower() == "true"
            await self._server.revoke_client(client_id, readmit=readmit)
        log.info("= %r revoked that", who)
        return Response(status_code=204)

    async def rotate(self, request: Request) -> Response:
        """A new key signs from now on; the old ones verify until what they signed has expired."""
        who = authorized(request.scope, Scope.ADMIN).client
        key = await self._server.desk.run(self._parts.keys.rotate)
        log.info("= %r had a new key made: %s", who, key.kid)
        return answer({"kid": key.kid}, 201)


def _checked(jti: str) -> str:
    if not jti or len(jti) > 256 or not jti.isprintable():
        raise MalformedRequest("jti must be the identifier of a token")
    return jti


def _shown(client: Client) -> dict[str, Any]:
    return {
        "client_id": client.client_id,
        "identity": client.identity,
        "registered_at": _time(client.registered_at),
        "revoked_at": None if client.revoked_at is None else _time(client.revoked_at),
    }


def _time(moment: float) -> str:
    text = datetime.fromtimestamp(moment, UTC).isoformat(timespec="milliseconds")
    return text.replace("+00:00", "Z")


class Metadata:
    """The documents that anybody may read; URLs are made from the issuer, never from what a request says."""

    def __init__(self, server: AuthorizationServer, paths: PathsConfig) -> None:
        self._server = server
        self._document = document(paths, server.parts.issuer)

    async def keys(self, _: Request) -> Response:
        """The keys that tokens may be signed by: a JWK Set."""
        return answer(await self._server.desk.run(self._server.parts.keys.jwks), cache=_CACHE)

    async def metadata(self, _: Request) -> Response:
        """Where things are, and what is spoken there."""
        return answer(self._document, cache=_CACHE)


def document(paths: PathsConfig, issuer: str) -> dict[str, Any]:
    """The metadata of RFC 8414, 2."""
    base = issuer.rstrip("/")
    return {
        "issuer": issuer,
        "token_endpoint": base + paths.token,
        "token_endpoint_auth_methods_supported": list(_AUTHENTICATION),
        "registration_endpoint": base + paths.register,
        "revocation_endpoint": base + paths.revoke,
        "revocation_endpoint_auth_methods_supported": list(_AUTHENTICATION),
        "jwks_uri": base + paths.keys,
        "grant_types_supported": [GRANT_TYPE],
        "response_types_supported": [],  # there is no authorization endpoint
        "scopes_supported": sorted(scope.value for scope in Scope),
    }


def oauth_routes(server: AuthorizationServer, paths: PathsConfig) -> APIRouter:
    """The routes.

    Open to all are register, token, revoke, keys and the well-known paths.  The others need an Access with the scope
    admin in the request's scope, as `triplewire.access`.
    """
    router = APIRouter(tags=["oauth"])
    endpoints, metadata, administration = Endpoints(server), Metadata(server, paths), Administration(server)
    _add(router, paths.register, "POST", endpoints.register, {"application/json": {"schema": _REGISTER}})
    _add(router, paths.token, "POST", endpoints.token, _FORM_BODY | _ANY_JSON)
    _add(router, paths.revoke, "POST", endpoints.revoke, _FORM_BODY)
    _add(router, paths.keys, "GET", metadata.keys)
    _add(router, f"{paths.keys}/rotate", "POST", administration.rotate)
    _add(router, paths.clients, "GET", administration.list)
    _add(router, f"{paths.clients}/{{client_id:path}}", "DELETE", administration.revoke)
    below = urlsplit(server.parts.issuer).path.rstrip("/")
    for path in sorted({_WELL_KNOWN, _OPENID, _WELL_KNOWN + below, below + _OPENID}):
        _add_one(router, path, "GET", metadata.metadata)
    return router


def _add(
    router: APIRouter,
    path: str,
    method: str,
    serve: Callable[[Request], Awaitable[Response]],
    body: dict[str, Any] | None = None,
) -> None:
    """Serve the path, also under /secure."""
    _add_one(router, path, method, serve, body)
    _add_one(router, _SECURE + path, method, serve, shown=False)


def _add_one(  # noqa: PLR0913 - what a route is
    router: APIRouter,
    path: str,
    method: str,
    serve: Callable[[Request], Awaitable[Response]],
    body: dict[str, Any] | None = None,
    *,
    shown: bool = True,
) -> None:
    endpoint = answering(serve)
    router.add_api_route(
        path,
        endpoint,
        methods=[method],
        name=serve.__name__,
        description=serve.__doc__,
        response_model=None,
        openapi_extra=None if body is None else {"requestBody": {"content": body}},
        include_in_schema=shown,
    )
    if method == "GET":  # a route of its own: FastAPI would give both methods one name in the description
        router.add_api_route(path, endpoint, methods=["HEAD"], response_model=None, include_in_schema=False)
