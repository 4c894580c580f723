"""The bearer token in a WebSocket handshake, which authenticates the messages that have no token of their own.

A script in a browser cannot set the handshake's Authorization header. A login proxy derives the header from a cookie,
and the browser attaches that cookie to the WebSockets of any page. So the gate accepts the token only from the pages
that may use the browser's login.

The client never sees the token, and so cannot renew it. When the token expires or is revoked, the gate closes the
connection, and the next handshake brings a new token.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Mapping

from triplewire.broker.rights import Access
from triplewire.broker.security.authority import Authority, authenticate
from triplewire.gates.bearer import parse_bearer_token
from triplewire.gates.origins import OriginPolicy

_MAX_EXPIRY_CHECK_INTERVAL_S = 60.0  # the system clock may be adjusted


class HandshakeToken:
    """The Authorization header of one connection.

    Args:
        headers: The headers of the handshake, by their names in lowercase.
        authority: Validates tokens.
        cookie_policy: The pages that may use the browser's login.
    """

    def __init__(self, headers: Mapping[str, str], authority: Authority, cookie_policy: OriginPolicy) -> None:
        self._header = headers.get("authorization")
        self._refusal = cookie_policy.find_login_refusal(headers)
        self._authority = authority
        self._first_access: asyncio.Future[Access] = asyncio.get_running_loop().create_future()

    async def authenticate(self) -> Access:
        """Return the permissions for a message without a token.

        Raises:
            Forbidden: The handshake has a token, but comes from a page that may not use it.
            Unauthorized: The token is missing, invalid, expired or revoked.
            Overloaded: The token cannot be verified at the moment.
        """
        token = parse_bearer_token(self._header)
        if token is not None and self._refusal is not None:
            raise self._refusal.with_traceback(None)
        access = await authenticate(self._authority, token)
        if not self._first_access.done():
            self._first_access.set_result(access)
        return access

    async def wait_until_ended(self) -> None:
        """Wait until a message has used the token, and the token has then expired or was revoked."""
        access = await self._first_access
        permissions_changed = asyncio.Event()
        remove_listener = self._authority.add_permission_change_listener(permissions_changed.set)
        try:
            while self._authority.revalidate_access(access) is not None:
                permissions_changed.clear()
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(min(access.expires_at - time.time(), _MAX_EXPIRY_CHECK_INTERVAL_S)):
                        await permissions_changed.wait()
        finally:
            remove_listener()
