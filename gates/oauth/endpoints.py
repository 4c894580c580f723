"""The OAuth endpoints for clients: register (SEPA), token (SEPA and RFC 6749) and revoke (RFC 7009)."""

from __future__ import annotations

import hmac
import ipaddress
import json
from typing import Any

from fastapi import Request, Response

from triplewire.broker.errors import Forbidden, MalformedRequest, RequestError, Unauthorized
from triplewire.broker.rights import Scope, hash_token
from triplewire.broker.wire.address_proof import ADDRESS_KEY_HEADER
from triplewire.broker.wire.media import bare_media_type
from triplewire.gates.basic_auth import invalid_client_error, is_basic_auth, parse_basic_credentials
from triplewire.gates.http.parameters import UrlParameters
from triplewire.gates.http.request import FORM_MEDIA_TYPE
from triplewire.gates.http.starlette_body import read_starlette_body
from triplewire.gates.origins import OriginPolicy

from .responses import build_json_response, build_token_response
from .server import AuthenticatedClient, AuthorizationServer

CLIENT_CREDENTIALS_GRANT_TYPE = "client_credentials"
_PROXY_HEADERS = ("forwarded", "via", "x-forwarded-for", "x-real-ip")
_SCOPES_BY_NAME = {scope.value: scope for scope in Scope}
MAX_BODY_BYTES = 64 * 1024


class OAuthEndpoints:
    """The route handlers that clients call to register and to obtain and revoke tokens."""

    def __init__(self, server: AuthorizationServer, origin_policy: OriginPolicy) -> None:
        self._origin_policy = origin_policy
        self._server = server
        self._body_timeout_s = server.components.body_timeout_s

    async def register(self, request: Request) -> Response:
        """Register an identity as a client. Respond 201 with its client_id and its secret, which is shown only once."""
        has_form = has_form_body(request)
        body = await read_oauth_body(request, self._body_timeout_s)
        if has_form:
            raise RequestError(
                "a registration must be application/json; request tokens at the token endpoint",
                code="content_type_error",
            )
        if is_basic_auth(request.headers.get("authorization")) and _parse_body_if_registration(body) is None:
            return await self._issue_token_for_sepa_client(request)
        return await self._register_client(request, parse_json_body(body))

    async def _register_client(self, request: Request, document: Any) -> Response:
        self._origin_policy.check_may_register(request.headers)
        registration = document.get("register") if isinstance(document, dict) else None
        if not isinstance(registration, dict) or not isinstance(registration.get("client_identity"), str):
            raise RequestError(
                'expected {"register": {"client_identity": "...", "grant_types": ["client_credentials"]}}',
                code="invalid_client_metadata",
            )
        grant_types = registration.get("grant_types")
        if not isinstance(grant_types, list) or CLIENT_CREDENTIALS_GRANT_TYPE not in grant_types:
            raise RequestError(
                f"grant_types must include {CLIENT_CREDENTIALS_GRANT_TYPE}, the only supported grant type",
                code="invalid_grant",
            )
        client_id, secret = await self._server.register_client(
            registration["client_identity"],
            get_client_address(request),
            local=is_direct_loopback_request(request),
            by_owner=has_owner_key(request, self._server),
        )
        signature = await self._server.database_thread_pool.run(
            self._server.components.signing_key_store.public_jwk_for_registration
        )
        credentials = {"client_id": client_id, "client_secret": secret, "signature": signature}
        return self._add_address_key(build_json_response({"credentials": credentials}, 201))

    async def token(self, request: Request) -> Response:
        """Issue a token to a client that presents its secret. Respond 200 to a form (RFC 6749), else 201 (SEPA)."""
        has_form = has_form_body(request)
        body = await read_oauth_body(request, self._body_timeout_s)
        if has_form:
            return await self._issue_rfc6749_token(request, parse_form_body(body))
        # SEPA's Python client confuses the two paths if its first call is a query.
        document = _parse_body_if_registration(body)
        return await (
            self._issue_token_for_sepa_client(request) if document is None else self._register_client(request, document)
        )

    async def _issue_rfc6749_token(self, request: Request, form: UrlParameters) -> Response:
        grant_type = get_form_field(form, "grant_type")
        if grant_type is None:
            raise RequestError("the form has no grant_type", code="invalid_request")
        requested_scopes = _parse_scopes(get_form_field(form, "scope"))
        login = await self._authenticate_form_request(request, form)
        if grant_type != CLIENT_CREDENTIALS_GRANT_TYPE:
            raise RequestError(
                f"grant_type must be {CLIENT_CREDENTIALS_GRANT_TYPE}, the only supported grant type",
                code="unsupported_grant_type",
            )
        return self._add_address_key(build_token_response(await self._server.issue_token(login, requested_scopes), 200))

    async def _issue_token_for_sepa_client(self, request: Request) -> Response:
        candidates = _read_basic_credentials(request)
        login = await self._server.authenticate(candidates, get_client_address(request))
        if login is None:
            raise RequestError("the client is not registered, or its secret is wrong", code="unauthorized_client")
        return self._add_address_key(build_token_response(await self._server.issue_token(login), 201))

    def _add_address_key(self, response: Response) -> Response:
        response.headers[ADDRESS_KEY_HEADER] = self._server.components.address_key
        return response

    async def revoke(self, request: Request) -> Response:
        """Revoke one of the client's own tokens. Respond 200 even if the token was already invalid (RFC 7009, 2.2)."""
        form = await read_form(request, self._body_timeout_s)
        token = get_form_field(form, "token")
        login = await self._authenticate_form_request(request, form)
        if token is None:
            raise RequestError("the form has no token", code="invalid_request")
        await self._server.revoke_token(login, token)
        return build_json_response({})

    async def _authenticate_form_request(self, request: Request, form: UrlParameters) -> AuthenticatedClient:
        """Authenticate the client by the Authorization header or by the form's fields (RFC 6749, 2.3.1)."""
        client_id = get_form_field(form, "client_id")
        secret = get_form_field(form, "client_secret")
        if is_basic_auth(request.headers.get("authorization")):
            candidates = _parse_rfc6749_basic_credentials(request)
            if secret is not None or client_id not in {None, *(name for name, _ in candidates)}:
                raise RequestError(
                    "credentials are in both the form and the Authorization header: only one is allowed",
                    code="invalid_request",
                )
        elif client_id is not None and secret is not None:
            candidates = [(client_id, secret)]
        else:
            raise invalid_client_error()
        login = await self._server.authenticate(candidates, get_client_address(request))
        if login is None:
            raise invalid_client_error()
        return login


def _read_basic_credentials(request: Request) -> list[tuple[str, str]]:
    # In these modes a page cannot set the header, so the browser has added a stored password. In the mode "cors",
    # a page that uses a stored password cannot read the response.
    if request.headers.get("sec-fetch-mode") in {"navigate", "no-cors"}:
        raise Forbidden("a form or an embedded resource cannot log in with a password", code="origin_not_allowed")
    return parse_basic_credentials(request.headers.get("authorization"))


def _parse_rfc6749_basic_credentials(request: Request) -> list[tuple[str, str]]:
    try:
        return _read_basic_credentials(request)
    except Unauthorized as error:
        # RFC 6749 has one error code where SEPA has three.
        raise Unauthorized(
            error.description, code="invalid_client", www_authenticate_challenge=error.www_authenticate_challenge
        ) from error


def _parse_body_if_registration(body: bytes) -> dict[str, Any] | None:
    """Return the body as JSON if it is a registration request, and otherwise None."""
    try:
        document = parse_json_body(body)
    except RequestError:
        return None
    return document if isinstance(document, dict) and "register" in document else None


def _parse_scopes(text: str | None) -> frozenset[Scope] | None:
    if text is None:
        return None
    names = text.split(" ")
    if not set(names) <= _SCOPES_BY_NAME.keys():
        raise RequestError(f"the valid scopes are: {' '.join(sorted(_SCOPES_BY_NAME))}", code="invalid_scope")
    return frozenset(_SCOPES_BY_NAME[name] for name in names)


def is_direct_loopback_request(request: Request) -> bool:
    """Return whether the request comes from this machine, and was not forwarded by a local proxy."""
    if any(name in request.headers for name in _PROXY_HEADERS):
        return False
    try:
        return ipaddress.ip_address(get_client_address(request)).is_loopback
    except ValueError:
        return False


def has_owner_key(request: Request, server: AuthorizationServer) -> bool:
    """Return whether the request has the key from `owner.json` as its bearer token."""
    header = request.headers.get("authorization", "")
    return hmac.compare_digest(hash_token(header), hash_token(f"Bearer {server.owner_key}"))


def get_client_address(request: Request) -> str:
    """Return the IP address of the client.

    Raises:
        MalformedRequest: The address is unknown, so failed attempts could not be limited.
    """
    if request.client is None:
        raise MalformedRequest("the client's network address is unknown")
    return request.client.host


async def read_oauth_body(request: Request, timeout_s: float) -> bytes:
    """Read a request body of at most `MAX_BODY_BYTES`. The errors are those of `read_starlette_body`."""
    return await read_starlette_body(request, MAX_BODY_BYTES, timeout_s)


async def read_form(request: Request, timeout_s: float) -> UrlParameters:
    """Read the fields of a request's form, or raise `RequestError` if its body is none."""
    if not has_form_body(request):
        raise RequestError("the body must be a form", code="invalid_request")
    return parse_form_body(await read_oauth_body(request, timeout_s))


def has_form_body(request: Request) -> bool:
    """Return True if the body is a form, as in RFC 6749, and False if it is JSON, as in SEPA, or has no declared type.

    Raises:
        RequestError: The body has another media type, or the client does not accept a JSON response.
    """
    accept = request.headers.get("accept", "*/*").lower()
    if not any(media_range in accept for media_range in ("json", "*/*", "application/*")) and accept.strip():
        raise RequestError("the Accept header must allow application/json", code="accept_error")
    media_type = bare_media_type(request.headers.get("content-type"))
    if media_type == FORM_MEDIA_TYPE:
        return True
    if media_type and media_type != "text/json" and not media_type.endswith(("/json", "+json")):
        raise RequestError(
            f"the body must be application/json or {FORM_MEDIA_TYPE}, not {media_type:.100}",
            code="content_type_error",
        )
    return False


def parse_json_body(body: bytes) -> Any:
    """Parse a JSON body, which may be encoded twice, as SEPA's JavaScript client does.

    Raises:
        RequestError: The body is not JSON or is nested too deeply (invalid_client_metadata).
    """
    document = _decode_json(body)
    return _decode_json(document.encode("utf-8", "surrogatepass")) if isinstance(document, str) else document


def _decode_json(body: bytes) -> Any:
    try:
        return json.loads(body.decode("utf-8-sig"))
    # Python's parser raises RecursionError after some hundred levels of nesting.
    except (ValueError, RecursionError) as error:
        raise RequestError("the body is not JSON, or nested too deep", code="invalid_client_metadata") from error


def parse_form_body(body: bytes) -> UrlParameters:
    """Parse the fields of a URL-encoded form.

    Raises:
        RequestError: The form is malformed (invalid_request; RFC 6749, 5.2).
    """
    try:
        return UrlParameters.parse(body, "the form")
    except RequestError as error:
        raise RequestError(error.description, code="invalid_request") from error


def get_form_field(form: UrlParameters, name: str) -> str | None:
    """Return the value of a form field, or None if it is absent or empty (RFC 6749, 3.2).

    Raises:
        RequestError: The field occurs more than once (invalid_request).
    """
    try:
        return form.get_single(name) or None
    except RequestError as error:
        raise RequestError(error.description, code="invalid_request") from error
