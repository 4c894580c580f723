"""The endpoint at which an administrator invites people, lists their invitations and revokes them."""

from __future__ import annotations

import asyncio
import logging
import sys
import time
from typing import Any

from fastapi import Request, Response

from triplewire.broker.errors import Conflict, MalformedRequest, NotFound
from triplewire.broker.rights import Scope
from triplewire.broker.security.clients import RegisteredClient
from triplewire.broker.security.invitations import Invitation
from triplewire.broker.security.registration import NAME_RULE, is_valid_name
from triplewire.broker.security.roles import Role
from triplewire.gates.http.parameters import UrlParameters
from triplewire.gates.http.router import require_token_scope

from .endpoints import get_form_field, has_owner_key, read_form
from .responses import build_json_response, format_timestamp
from .server import AuthorizationServer

log = logging.getLogger("triplewire.gates.oauth")

INVITATIONS_URL_PATH = "/oauth/invitations"
_DEFAULT_LINK_LIFETIME_S = 7 * 24 * 3600
_MAX_LINK_LIFETIME_S = 365 * 24 * 3600


class InvitationEndpoints:
    """The route handlers for invitations. Each needs a token with the scope admin, or the owner's key."""

    def __init__(self, server: AuthorizationServer) -> None:
        self._server = server
        self._clients = server.components.client_database
        self._invitation_lock = asyncio.Lock()

    async def invite(self, request: Request) -> Response:
        """Invite `name` with a `role`, and respond 201 with the code for the link, which is shown only once.

        An earlier invitation of that name ends, with its session.
        """
        administrator = self._authorize(request)
        server = self._server
        form = await read_form(request, server.components.body_timeout_s)
        UrlParameters.from_scope(request.scope).refuse_unknown()
        form.refuse_unknown("name", "role", "expires_in")
        name = _validate_name(get_form_field(form, "name"))
        role = _parse_role(get_form_field(form, "role"))
        expires_at = int(time.time()) + _parse_lifetime(get_form_field(form, "expires_in"))
        invitation, code = Invitation.create(name, role, expires_at)
        async with self._invitation_lock:
            client = await self._find_client(name)
            is_ordinary_client = client is not None and Invitation.parse(client.secret_hash) is None
            if is_ordinary_client or server.components.registration_policy.is_reserved(name):
                raise Conflict(f"{name!r} is the name of a client: invite the person under another name")
            if client is not None:
                await server.revoke_client(name, readmit=True)
            await server.change_thread_pool.run(self._clients.register_client, name, invitation.format())
        log.info("%s invited %r as %s", administrator, name, role.value)
        document = {"name": name, "role": role.value, "expires_at": format_timestamp(expires_at), "code": code}
        page_url = await asyncio.to_thread(server.find_page_url)
        return build_json_response(document | {"page_url": page_url or None}, 201)

    async def list_invitations(self, request: Request) -> Response:
        """List the invitations by name. A `state` is `open`, `accepted`, `expired` or `revoked`."""
        self._authorize(request)
        UrlParameters.from_scope(request.scope).refuse_unknown()
        await self._server.catch_up()
        return build_json_response({"invitations": await self._server.database_thread_pool.run(self._describe_all)})

    async def revoke_invitation(self, request: Request) -> Response:
        """Revoke the invitation of the parameter `name`, with its link, session, tokens and subscriptions."""
        administrator = self._authorize(request)
        UrlParameters.from_scope(request.scope).refuse_unknown("name")
        name = request.query_params.get("name")  # an earlier version accepted names that are too long now
        if not name:
            raise MalformedRequest("the parameter name is missing")
        client = await self._find_client(name)
        if client is None or Invitation.parse(client.secret_hash) is None:
            raise NotFound(f"there is no invitation for {name!r:.300}")
        await self._server.revoke_client(name, readmit=False)
        log.info("%s revoked the invitation of %r", administrator, name)
        return Response(status_code=204)

    def _authorize(self, request: Request) -> str:
        """Return the administrator's name for the log, or raise `Unauthorized` or `Forbidden`."""
        if has_owner_key(request, self._server):
            return "the owner"
        return repr(require_token_scope(request.scope, Scope.ADMIN).client_id)

    async def _find_client(self, name: str) -> RegisteredClient | None:
        await self._server.catch_up()
        return await self._server.database_thread_pool.run(self._clients.find_client, name)

    def _describe_all(self) -> list[dict[str, Any]]:
        return [
            _describe(client, invitation)
            for client in self._clients.list_clients("", sys.maxsize)
            if (invitation := Invitation.parse(client.secret_hash)) is not None
        ]


def _describe(client: RegisteredClient, invitation: Invitation) -> dict[str, Any]:
    if client.revoked_at is not None:
        state = "revoked"
    elif invitation.accepted_at is not None:
        state = "accepted"
    else:
        state = "open" if time.time() < invitation.expires_at else "expired"
    times = {
        "expires_at": invitation.expires_at,
        "accepted_at": invitation.accepted_at,
        "revoked_at": client.revoked_at,
    }
    timestamps = {key: None if seconds is None else format_timestamp(seconds) for key, seconds in times.items()}
    return {"name": client.client_id, "role": invitation.role.value, "state": state, **timestamps}


def _validate_name(name: str | None) -> str:
    if name is None or not is_valid_name(name):
        raise MalformedRequest(f"the name must be {NAME_RULE}")
    return name


def _parse_role(text: str | None) -> Role:
    try:
        return Role(text or Role.VIEWER.value)
    except ValueError:
        raise MalformedRequest(f"the role must be viewer, editor or admin, not {text!r:.100}") from None


def _parse_lifetime(text: str | None) -> int:
    try:
        lifetime_s = _DEFAULT_LINK_LIFETIME_S if text is None else int(text)
    except ValueError:
        lifetime_s = 0
    if not 1 <= lifetime_s <= _MAX_LINK_LIFETIME_S:
        raise MalformedRequest("a link must expire after 1 second to 365 days (expires_in, in whole seconds)")
    return lifetime_s
