"""The endpoint that tells a client its own name, IRI and rights.

A page cannot read them from a token that a login proxy adds, or from a host application's `Grant`.
"""

from __future__ import annotations

import json

from triplewire.broker.errors import MethodNotAllowed
from triplewire.broker.rights import GRANTED_USER_PREFIX, Access
from triplewire.broker.security.callers import CallerIris
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import JSON_CONTENT_TYPE, HttpResponse

WHOAMI_URL_PATH = "/whoami"
METHODS = ("GET", "HEAD", "OPTIONS")


class WhoamiGate:
    """The HTTP handler of /whoami. `provider` is the issuer URL of the identity provider, or empty."""

    def __init__(self, provider: str, callers: CallerIris) -> None:
        self._provider = provider
        self._callers = callers

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Respond with the client's name and IRI, who has authenticated it, its token's groups, and what it may do.

        Raises:
            MethodNotAllowed: The method is neither GET nor HEAD.
        """
        if request.method not in METHODS:
            raise MethodNotAllowed(f"{request.method} is not allowed for {WHOAMI_URL_PATH}", allowed_methods=METHODS)
        request.url_parameters().refuse_unknown()
        access = request.client_access
        name, authenticated_by = self._identify(access)
        description = {
            "name": name,
            "authenticated_by": authenticated_by,
            "caller": self._callers.find(access),
            "groups": access.groups,
            "scopes": sorted(scope.value for scope in access.scopes),
            "readable_graphs": _sort_names(access.rights.readable_graphs),
            "writable_graphs": _sort_names(access.rights.writable_graphs),
            "runnable_updates": _sort_names(access.rights.runnable_updates),
            # The stream port does not know a host application's users.
            "streams": [] if authenticated_by == "application" else _sort_names(access.rights.consumable_streams),
        }
        await response.send(200, JSON_CONTENT_TYPE, json.dumps(description).encode(), [("Cache-Control", "no-store")])

    def _identify(self, access: Access) -> tuple[str | None, str | None]:
        if not access.client_id:
            return None, None
        if access.is_anonymous:
            return None, "nobody"
        if not access.issuer and access.client_id.startswith(GRANTED_USER_PREFIX):
            return access.client_id.removeprefix(GRANTED_USER_PREFIX), "application"
        return access.name, "provider" if self._provider and access.issuer == self._provider else "broker"


def _sort_names(names: frozenset[str] | None) -> list[str] | None:
    return None if names is None else sorted(names)
