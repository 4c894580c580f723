"""Bearer authentication for requests that this process sends to another server."""

from __future__ import annotations

from collections.abc import AsyncGenerator

import httpx

from triplewire.clients.protocol.authorization import TokenSource


class BearerAuth(httpx.Auth):
    """Sends a bearer token, and once another one where the leader did not take it."""

    def __init__(self, tokens: TokenSource) -> None:
        self._tokens = tokens

    async def async_auth_flow(self, request: httpx.Request) -> AsyncGenerator[httpx.Request, httpx.Response]:
        """See httpx; raises ClientError where there is no token."""
        token = await self._tokens.token_async()
        request.headers["Authorization"] = f"Bearer {token.text}"
        response = yield request
        if response.status_code == httpx.codes.UNAUTHORIZED:
            token = await self._tokens.token_async(token.text)
            request.headers["Authorization"] = f"Bearer {token.text}"
            yield request
