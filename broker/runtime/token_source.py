"""The interface through which clients, followers and relays obtain bearer tokens for their requests."""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import Protocol


@dataclass(frozen=True, slots=True)
class BearerToken:
    """A bearer token with its renewal and expiry times. `text` is None for an anonymous client.

    The times are values of `time.monotonic()`, because the system clock can jump.
    """

    text: str | None = field(repr=False)
    renew_at: float = math.inf
    expires_at: float = math.inf


class TokenSource(Protocol):
    """A provider of bearer tokens that can replace a token which the broker refused."""

    def known(self, refused: str | None = None) -> BearerToken | None:
        """Return the cached token, or None if it is due for renewal or equals `refused`."""
        ...

    def token(self, refused: str | None = None) -> BearerToken:
        """Return a token, and fetch one if necessary. Of several waiting threads, only one sends the request.

        Raises:
            BrokerRefused: The token endpoint refused the client.
            ConnectionLost: The token endpoint is unreachable.
        """
        ...

    async def token_async(self, refused: str | None = None) -> BearerToken:
        """Return a token like `token`, without blocking the event loop."""
        ...
