"""Bearer authentication for requests that this process sends to another server."""

from __future__ import annotations

from collections.abc import AsyncGenerator

import httpx

from triplewire.broker.runtime.token_source import TokenSource


class BearerAuth(httpx.Auth):
    """httpx authentication that sends a bearer token, and retries once with a new token after a 401 response."""

    def __init__(self, token_source: TokenSource) -> None:
        self._token_source = token_source

    async def async_auth_flow(self, request: httpx.Request) -> AsyncGenerator[httpx.Request, httpx.Response]:
        """Add the token to a request. Raise ClientError if no token can be obtained."""
        token = await self._token_source.token_async()
        request.headers["Authorization"] = f"Bearer {token.text}"
        response = yield request
        if response.status_code == httpx.codes.UNAUTHORIZED:
            token = await self._token_source.token_async(token.text)
            request.headers["Authorization"] = f"Bearer {token.text}"
            yield request
