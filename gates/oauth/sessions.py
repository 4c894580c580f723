"""The endpoints at which the web interface starts, renews and ends a session.

The session is in a cookie that scripts cannot read. It authorizes nothing but these endpoints, which exchange it for an
ordinary access token. All other requests carry that token in a header, so other sites cannot forge them. These
endpoints refuse the pages of every other origin, whatever `http.allowed_origins` says.

The paths are /oauth/session/start, /renew and /end. Each takes a POST with a form and no token, and gives another
origin's page 403. Starting and renewing set the cookie, and respond like the token endpoint, with the additional
members `client_id`, `role` and `writable_graphs`. A code or a secret that is not valid gets 400.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Sequence

from fastapi import Request, Response

from triplewire.broker.errors import Forbidden, RequestError
from triplewire.broker.rights import list_token_scopes
from triplewire.broker.security.invitations import Invitation, read_invited_name
from triplewire.broker.security.permissions import Permissions
from triplewire.broker.security.sessions import SESSION_IDLE_S, Session, verify_session
from triplewire.broker.security.token_authority import TokenAuthority
from triplewire.broker.telemetry import metrics
from triplewire.gates.http.parameters import UrlParameters

from .endpoints import get_client_address, get_form_field, read_form
from .responses import CACHE_CONTROL_NO_STORE, build_json_response
from .server import AuthorizationServer
from .session_cookie import SessionCookie

log = logging.getLogger("triplewire.gates.oauth")

SESSION_URL_PATH = "/oauth/session"


class SessionEndpoints:
    """The route handlers for the sessions of the broker's own web interface.

    The first key from `list_session_keys` signs sessions. A session with another is valid, and is re-signed when used.
    """

    def __init__(
        self,
        server: AuthorizationServer,
        permissions: Permissions,
        authority: TokenAuthority,
        list_session_keys: Callable[[], Sequence[bytes]],
    ) -> None:
        self._list_session_keys = list_session_keys
        self._server = server
        self._components = server.components
        self._clients = server.components.client_database
        self._permissions = permissions
        self._authority = authority

    async def start_session(self, request: Request) -> Response:
        """Start a session with `client_id` and `client_secret`, or with the code of an `invitation`. Return a token."""
        form = await self._read_form(request)
        if (code := get_form_field(form, "invitation")) is not None:
            client_id, secret_hash = await self._accept_invitation(code)
        else:
            credentials = get_form_field(form, "client_id") or "", get_form_field(form, "client_secret") or ""
            login = await self._server.authenticate([credentials], get_client_address(request))
            if login is None:
                raise _wrong_secret_error()
            client_id, secret_hash = login.client_id, login.secret_hash
        await self._end_current_session(request)
        return await self._server.database_thread_pool.run(self._start_blocking, request, client_id, secret_hash)

    async def renew_session(self, request: Request) -> Response:
        """Return a new token for the browser's session, and extend the session. Respond 204 if there is none."""
        await self._read_form(request)
        if not self._read_cookies(request):
            return _build_empty_response()
        await self._server.catch_up()
        return await self._server.database_thread_pool.run(self._renew_blocking, request)

    async def end_session(self, request: Request) -> Response:
        """End the browser's session, and with it the tokens of all its windows. Respond 204."""
        await self._read_form(request)
        await self._end_current_session(request)
        response = _build_empty_response()
        for key in self._list_session_keys():
            SessionCookie.for_request(request, key).write(response, "", 0)
        return response

    async def _read_form(self, request: Request) -> UrlParameters:
        _require_same_origin(request)
        return await read_form(request, self._components.body_timeout_s)

    def _read_cookies(self, request: Request) -> list[tuple[str, bytes]]:
        """Return the text of each session cookie in a request, with the session key that must have signed it."""
        cookies = ((SessionCookie.for_request(request, key).read(request), key) for key in self._list_session_keys())
        return [(text, key) for text, key in cookies if text is not None]

    async def _accept_invitation(self, code: str) -> tuple[str, str]:
        """Use up a link, and return the ID and the new `secret_hash` of its client."""
        await self._server.catch_up()
        client = await self._server.database_thread_pool.run(self._clients.find_active_client, read_invited_name(code))
        invitation = None if client is None else Invitation.parse(client.secret_hash)
        accepted = None if invitation is None else invitation.accept(code, time.time())
        if (
            client is None
            or accepted is None
            or not await self._server.change_thread_pool.run(
                self._clients.replace_secret_hash, client.client_id, client.secret_hash, accepted.format()
            )
        ):
            raise RequestError(
                "This link has expired, was revoked, or was already used. Ask for a new one.", code="invalid_grant"
            )
        log.info("%r accepted an invitation", client.client_id)
        return client.client_id, accepted.format()

    async def _end_current_session(self, request: Request) -> None:
        if not self._read_cookies(request):
            return
        await self._server.catch_up()
        session = await self._server.database_thread_pool.run(self._find_session, request)
        if session is not None:
            # The revocation must outlast the session's last token, which can live longer than the session.
            expires = session.compute_extended_expiry(time.time()) + self._components.max_token_lifetime_s
            await self._server.revoke_token_by_id(session.client.client_id, session.session_id, expires)

    # The following methods run on the database's thread, so that no token is issued after its client's revocation.

    def _find_session(self, request: Request) -> Session | None:
        text, key = self._read_cookies(request)[0]
        return verify_session(text, key, self._clients, time.time())

    def _start_blocking(self, request: Request, client_id: str, secret_hash: str) -> Response:
        if self._components.registration_policy.is_test_client(client_id):  # not stored, so it can have no session
            return self._issue_token(client_id, None, self._clients.get_token_generation(client_id))
        client = self._clients.find_active_client(client_id)
        if client is None or client.secret_hash != secret_hash:
            raise _wrong_secret_error()
        generation = self._clients.get_token_generation(client_id)
        return self._extend_session(request, Session.start(client, generation, time.time()))

    def _renew_blocking(self, request: Request) -> Response:
        session = self._find_session(request)
        return _build_empty_response() if session is None else self._extend_session(request, session)

    def _extend_session(self, request: Request, session: Session) -> Response:
        client, key = session.client, self._list_session_keys()[0]
        invitation = Invitation.parse(client.secret_hash)
        response = self._issue_token(client.client_id, invitation, session.generation, session.session_id)
        SessionCookie.for_request(request, key).write(response, session.encode(key, time.time()), int(SESSION_IDLE_S))
        return response

    def _issue_token(
        self, client_id: str, invitation: Invitation | None, generation: float, session_id: str = ""
    ) -> Response:
        """Issue a new token, whatever `security.token_while_valid` says, because a page forgets it at each reload."""
        policy = self._components.registration_policy
        role = None if invitation is None else invitation.role
        if role is None:
            scopes, rights = self._permissions.get_client_scopes_and_rights(client_id)
            token_scopes = policy.allowed_scopes(client_id)
        else:
            scopes, rights = self._permissions.get_role_scopes_and_rights(role)
            token_scopes = list_token_scopes(scopes, rights)
        if not token_scopes:
            raise RequestError("the permissions do not allow this client anything", code="invalid_scope")
        token = self._components.token_issuer.issue(
            client_id,
            token_scopes,
            policy.token_lifetime_s(client_id),
            role,
            generation=generation,
            session_id=session_id,
        )
        metrics.TOKENS_ISSUED.inc()
        if rights.has_own_graph:  # the token determines that graph's name
            rights = self._authority.compute_access(self._components.token_issuer.verify(token.token)).rights
        return build_json_response(
            {
                "access_token": token.token,
                "token_type": "bearer",
                "expires_in": token.lifetime_s,
                "scope": " ".join(sorted(scope.value for scope in scopes & token_scopes)),
                "client_id": client_id,
                "role": None if role is None else role.value,
                "writable_graphs": None if rights.writable_graphs is None else sorted(rights.writable_graphs),
                "runnable_updates": None if rights.runnable_updates is None else sorted(rights.runnable_updates),
            }
        )


def _require_same_origin(request: Request) -> None:
    """Raise `Forbidden` if a page of another origin has sent the request. Scripts can set neither header."""
    site, origin = request.headers.get("sec-fetch-site"), request.headers.get("origin")
    host = request.headers.get("host")
    reason = "only the broker's own web interface may use a session"
    if site not in {None, "same-origin"}:
        raise Forbidden(reason, code="origin_not_allowed")
    if site is None and origin is not None and origin.partition("://")[2] != host:
        raise Forbidden(
            f"{reason}, but the Origin {origin!r:.100} does not match the Host header {host!r:.100}; a proxy must pass "
            "on the browser's Host header with its port (nginx: `proxy_set_header Host $http_host`)",
            code="origin_not_allowed",
        )


def _build_empty_response() -> Response:
    return Response(status_code=204, headers={"Cache-Control": CACHE_CONTROL_NO_STORE})


def _wrong_secret_error() -> RequestError:
    """Return an error without a challenge, at which a browser would show its own password dialog."""
    return RequestError("the client ID or secret is wrong", code="invalid_client")
