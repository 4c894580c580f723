"""The FastAPI routes of the authorization server: the endpoints for clients, the metadata, and the administration."""

from __future__ import annotations

import logging
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import Any
from urllib.parse import urlsplit

from fastapi import APIRouter, Request, Response

from triplewire.broker.config import PathsConfig
from triplewire.broker.errors import MalformedRequest
from triplewire.broker.rights import GRANTABLE_SCOPES, Scope
from triplewire.broker.security.clients import RegisteredClient
from triplewire.broker.security.permissions import Permissions
from triplewire.broker.security.token_authority import TokenAuthority
from triplewire.broker.wire.address_proof import ADDRESS_URL_PATH
from triplewire.gates.http.logins import SECURE_URL_PATH_PREFIX
from triplewire.gates.http.parameters import UrlParameters
from triplewire.gates.http.router import require_token_scope
from triplewire.gates.origins import OriginPolicy

from .addresses import AddressEndpoints, refuse_at_follower
from .endpoints import CLIENT_CREDENTIALS_GRANT_TYPE, OAuthEndpoints
from .invitations import INVITATIONS_URL_PATH, InvitationEndpoints
from .responses import build_json_response, format_timestamp, with_error_responses
from .server import AuthorizationServer
from .sessions import SESSION_URL_PATH, SessionEndpoints

log = logging.getLogger("triplewire.gates.oauth")

_CLIENTS_PER_PAGE = 1000
_CLIENT_AUTH_METHODS = ("client_secret_basic", "client_secret_post")
# A verifier fetches the keys again when it meets an unknown key. This limits how long it may still trust a removed
# key.
_PUBLIC_CACHE_CONTROL = "public, max-age=300"
_OAUTH_METADATA_PATH = "/.well-known/oauth-authorization-server"
# Brokers that use this one as their identity provider look for the metadata here (RFC 8414, 5).
_OPENID_METADATA_PATH = "/.well-known/openid-configuration"
_REGISTRATION_REQUEST_SCHEMA = {
    "type": "object",
    "required": ["register"],
    "properties": {
        "register": {
            "type": "object",
            "required": ["client_identity", "grant_types"],
            "properties": {
                "client_identity": {"type": "string", "minLength": 1, "maxLength": 256},
                "grant_types": {
                    "type": "array",
                    "items": {"enum": [CLIENT_CREDENTIALS_GRANT_TYPE]},
                    "minItems": 1,
                },
            },
        }
    },
}
_OPENAPI_ANY_JSON_REQUEST_BODY: dict[str, Any] = {"application/json": {"schema": {}}}


class OAuthAdministration:
    """The route handlers with which administrators list and revoke clients and rotate the signing key.

    All need the admin scope. They rely on the router to authenticate the request, and reject it if the router did
    not.
    """

    def __init__(self, server: AuthorizationServer) -> None:
        self._server = server
        self._server_components = server.components

    async def list(self, request: Request) -> Response:
        """List up to 1000 clients, ordered by ID. To get the next page, pass the value of `next` as `after`."""
        require_token_scope(request.scope, Scope.ADMIN)
        UrlParameters.from_scope(request.scope).refuse_unknown("after")
        after = request.query_params.get("after", "")
        clients = await self._server.database_thread_pool.run(
            self._server_components.client_database.list_clients, after, _CLIENTS_PER_PAGE
        )
        next_cursor = clients[-1].client_id if len(clients) == _CLIENTS_PER_PAGE else None
        return build_json_response({"clients": [_describe_client(client) for client in clients], "next": next_cursor})

    async def revoke(self, request: Request) -> Response:
        """Revoke a client and its tokens, or only the token `jti`. With `readmit=true`, it may register again."""
        administrator = require_token_scope(request.scope, Scope.ADMIN).client_id
        UrlParameters.from_scope(request.scope).refuse_unknown("jti", "readmit")
        await self._server.catch_up()
        client_id = request.path_params["client_id"]
        jti = request.query_params.get("jti")
        if jti is not None:
            await self._server.revoke_token_by_id(
                client_id, _validate_jti(jti), time.time() + self._server_components.max_token_lifetime_s
            )
        else:
            readmit = request.query_params.get("readmit", "false").lower() == "true"
            await self._server.revoke_client(client_id, readmit=readmit)
        log.info("%r requested the revocation for client %r", administrator, client_id)
        return Response(status_code=204)

    async def rotate(self, request: Request) -> Response:
        """Start signing with a new key. The old keys remain valid until the tokens that they signed have expired."""
        administrator = require_token_scope(request.scope, Scope.ADMIN).client_id
        UrlParameters.from_scope(request.scope).refuse_unknown()
        key = await self._server.change_thread_pool.run(self._server_components.signing_key_store.rotate)
        log.info("%r rotated the signing key: %s", administrator, key.kid)
        return build_json_response({"kid": key.kid}, 201)


def _validate_jti(jti: str) -> str:
    if not jti or len(jti) > 256 or not jti.isprintable():
        raise MalformedRequest("jti must be the identifier of a token")
    return jti


def _describe_client(client: RegisteredClient) -> dict[str, Any]:
    return {
        "client_id": client.client_id,
        "identity": client.identity,
        "registered_at": format_timestamp(client.registered_at),
        "revoked_at": None if client.revoked_at is None else format_timestamp(client.revoked_at),
    }


class OAuthMetadata:
    """The route handlers that publish the OAuth server's metadata and public keys.

    The URLs in these documents are based on the settings, never on the request.
    """

    def __init__(self, server: AuthorizationServer, paths: PathsConfig, base_url: str = "") -> None:
        self._server = server
        self._metadata_document = build_metadata_document(paths, server.components.issuer, base_url)

    async def keys(self, _: Request) -> Response:
        """Return the public keys that verify tokens, as a JWK Set."""
        await self._server.catch_up()
        return build_json_response(
            await self._server.database_thread_pool.run(self._server.components.signing_key_store.jwks),
            cache_control=_PUBLIC_CACHE_CONTROL,
        )

    async def metadata(self, _: Request) -> Response:
        """Return the authorization server's metadata: its endpoints and the methods that they support."""
        return build_json_response(self._metadata_document, cache_control=_PUBLIC_CACHE_CONTROL)


def build_metadata_document(paths: PathsConfig, issuer: str, base_url: str = "") -> dict[str, Any]:
    """Build the authorization server's metadata (RFC 8414, 2), with endpoints below `base_url` or else the issuer.

    There is no `registration_endpoint`, because registration follows SEPA's protocol and not RFC 7591.
    """
    base = (base_url or issuer).rstrip("/")
    return {
        "issuer": issuer,
        "token_endpoint": base + paths.token,
        "token_endpoint_auth_methods_supported": list(_CLIENT_AUTH_METHODS),
        "revocation_endpoint": base + paths.revoke,
        "revocation_endpoint_auth_methods_supported": list(_CLIENT_AUTH_METHODS),
        "jwks_uri": base + paths.keys,
        "grant_types_supported": [CLIENT_CREDENTIALS_GRANT_TYPE],
        "response_types_supported": [],  # there is no authorization endpoint
        "scopes_supported": sorted(scope.value for scope in GRANTABLE_SCOPES),
    }


def create_oauth_routes(
    server: AuthorizationServer, paths: PathsConfig, origin_policy: OriginPolicy, base_url: str = ""
) -> APIRouter:
    """Create the routes of the authorization server. `origin_policy` has the web pages that may register clients.

    The register, token, revoke, keys and well-known paths are public. The others need an `Access` with the admin
    scope under the key `triplewire.access` of the ASGI scope.
    """
    router = APIRouter(tags=["oauth"])
    endpoints = OAuthEndpoints(server, origin_policy)
    metadata = OAuthMetadata(server, paths, base_url)
    administration = OAuthAdministration(server)
    _add_route_also_under_secure_path(
        router,
        paths.register,
        "POST",
        endpoints.register,
        {"application/json": {"schema": _REGISTRATION_REQUEST_SCHEMA}},
    )
    token_form = _describe_form("grant_type", "client_id", "client_secret", "scope", "token", "token_type_hint")
    _add_route_also_under_secure_path(
        router,
        paths.token,
        "POST",
        endpoints.token,
        token_form | _OPENAPI_ANY_JSON_REQUEST_BODY,
    )
    _add_route_also_under_secure_path(router, paths.revoke, "POST", endpoints.revoke, token_form)
    _add_route_also_under_secure_path(router, paths.keys, "GET", metadata.keys)
    _add_route_also_under_secure_path(router, f"{paths.keys}/rotate", "POST", administration.rotate)
    _add_route_also_under_secure_path(router, paths.clients, "GET", administration.list)
    _add_route_also_under_secure_path(router, f"{paths.clients}/{{client_id:path}}", "DELETE", administration.revoke)
    issuer_path = urlsplit(server.components.issuer).path.rstrip("/")
    for path in sorted(
        {
            _OAUTH_METADATA_PATH,
            _OPENID_METADATA_PATH,
            _OAUTH_METADATA_PATH + issuer_path,
            issuer_path + _OPENID_METADATA_PATH,
        }
    ):
        _add_route(router, path, "GET", metadata.metadata)
    return router


def create_sharing_routes(
    server: AuthorizationServer,
    permissions: Permissions,
    authority: TokenAuthority,
    list_session_keys: Callable[[], Sequence[bytes]],
) -> APIRouter:
    """Create the routes for invitations and sessions. They check their callers themselves, so their paths are open.

    `list_session_keys` is as for `SessionEndpoints`.
    """
    router = APIRouter(tags=["oauth"], responses={204: {"description": "No Content"}})
    invitations = InvitationEndpoints(server)
    invitation_form = _describe_form("name", "role", "expires_in")
    _add_route_also_under_secure_path(router, INVITATIONS_URL_PATH, "POST", invitations.invite, invitation_form)
    _add_route_also_under_secure_path(router, INVITATIONS_URL_PATH, "GET", invitations.list_invitations)
    _add_route_also_under_secure_path(router, INVITATIONS_URL_PATH, "DELETE", invitations.revoke_invitation)
    sessions = SessionEndpoints(server, permissions, authority, list_session_keys)
    login_form = _describe_form("client_id", "client_secret", "invitation")
    _add_route(router, f"{SESSION_URL_PATH}/start", "POST", sessions.start_session, login_form)
    _add_route(router, f"{SESSION_URL_PATH}/renew", "POST", sessions.renew_session, _describe_form())
    _add_route(router, f"{SESSION_URL_PATH}/end", "POST", sessions.end_session, _describe_form("token"))
    return router


def create_address_routes(endpoints: AddressEndpoints) -> APIRouter:
    """Create the routes that vouch for addresses. They check their callers themselves, so their path is open."""
    router = APIRouter(tags=["oauth"])
    _add_route_also_under_secure_path(router, ADDRESS_URL_PATH, "GET", endpoints.prove_address)
    _add_route_also_under_secure_path(
        router, ADDRESS_URL_PATH, "POST", endpoints.vouch_for_follower, _describe_form("url", "nonce")
    )
    return router


def create_follower_routes(paths: PathsConfig) -> APIRouter:
    """Create the routes with which a follower without clients of its own refers callers to its leader."""
    router = APIRouter()
    for path in paths.register, paths.token:
        _add_route_also_under_secure_path(router, path, "POST", refuse_at_follower)
    return router


def _describe_form(*field_names: str) -> dict[str, Any]:
    schema = {"type": "object", "properties": {name: {"type": "string"} for name in field_names}}
    return {"application/x-www-form-urlencoded": {"schema": schema}}


def _add_route_also_under_secure_path(
    router: APIRouter,
    path: str,
    method: str,
    handler: Callable[[Request], Awaitable[Response]],
    body_schema: dict[str, Any] | None = None,
) -> None:
    """Add a route for `path`, and an undocumented route for the same path under /secure."""
    _add_route(router, path, method, handler, body_schema)
    _add_route(router, SECURE_URL_PATH_PREFIX + path, method, handler, is_documented=False)


def _add_route(
    router: APIRouter,
    path: str,
    method: str,
    handler: Callable[[Request], Awaitable[Response]],
    body_schema: dict[str, Any] | None = None,
    *,
    is_documented: bool = True,
) -> None:
    endpoint = with_error_responses(handler)
    router.add_api_route(
        path,
        endpoint,
        methods=[method],
        name=handler.__name__,
        description=handler.__doc__,
        response_model=None,
        openapi_extra=None if body_schema is None else {"requestBody": {"content": body_schema}},
        include_in_schema=is_documented,
    )
    if method == "GET":  # a separate route, because FastAPI would give both methods the same operation ID
        router.add_api_route(path, endpoint, methods=["HEAD"], response_model=None, include_in_schema=False)
