"""Sources of bearer tokens, and the token state of a subscriber's session.

Tokens come from a user's function or from `ClientCredentials`. Protocol code first calls `known()`, which
does no I/O. If that returns no token, the code that does the I/O calls `token()`, or `token_async()` under
asyncio. An HTTP flow requests this by yielding `FetchToken`.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Generator
from dataclasses import dataclass, field
from typing import Protocol, TypeAlias

from triplewire.broker.wire.subscribe import RenewMessage, encode_client

# The alias of renewal requests. No subscription gets it as its wire alias.
RENEW = "renew#"
_MAX_REFUSED_RENEWALS = 3


@dataclass(frozen=True, slots=True)
class Token:
    """A bearer token with its renewal and expiry times. `text` is None for an anonymous client.

    The times are values of `time.monotonic()`, because the system clock can jump.
    """

    text: str | None = field(repr=False)
    renew_at: float = math.inf
    expires_at: float = math.inf


class TokenSource(Protocol):
    """A provider of bearer tokens that can replace a token which the broker refused."""

    def known(self, refused: str | None = None) -> Token | None:
        """Return the cached token, or None if it is due for renewal or equals `refused`."""
        ...

    def token(self, refused: str | None = None) -> Token:
        """Return a token, and fetch one if necessary. Of several waiting threads, only one sends the request.

        Raises:
            BrokerRefused: The token endpoint refused the client.
            ConnectionLost: The token endpoint is unreachable.
        """
        ...

    async def token_async(self, refused: str | None = None) -> Token:
        """Return a token like `token`, without blocking the event loop."""
        ...


Authorization: TypeAlias = Callable[[], str | None] | TokenSource


class FunctionTokens:
    """A token source that calls a function for every token. The function must not block."""

    def __init__(self, function: Callable[[], str | None]) -> None:
        self._function = function

    def known(self, refused: str | None = None) -> Token | None:  # noqa: ARG002 - the function takes no arguments
        """Return the function's token."""
        return Token(self._function())

    def token(self, refused: str | None = None) -> Token:  # noqa: ARG002 - the function takes no arguments
        """Return the function's token."""
        return Token(self._function())

    async def token_async(self, refused: str | None = None) -> Token:  # noqa: ARG002 - the function takes no arguments
        """Return the function's token."""
        return Token(self._function())


@dataclass(frozen=True, slots=True)
class Authorize:
    """A step of a flow that asks the driver to fetch a token other than `refused`."""

    source: TokenSource
    refused: str | None = field(default=None, repr=False)


def source_of(authorization: Authorization | None) -> TokenSource:
    """Convert a user's `authorization` argument to a token source. None becomes an anonymous source."""
    if authorization is None:
        return FunctionTokens(lambda: None)
    return FunctionTokens(authorization) if callable(authorization) else authorization


def token_from(source: TokenSource, refused: str | None = None) -> Generator[Authorize, Token, Token]:
    """Return a token within a flow. Yield `FetchToken` only if the source has no cached token."""
    cached = source.known(refused)
    return cached if cached is not None else (yield Authorize(source, refused))


class Bearer:
    """The token state of one session: the last token sent, the need for a new one, and the progress of a renewal.

    This class does no I/O and has no clock. If a token must be fetched, it sets `needs_token`, and the runner
    supplies one. The broker confirms a renewal with `Renewed`. If the broker does not support renewals, the
    session resubscribes instead. All of this state applies to the current connection only.
    """

    def __init__(self, source: TokenSource) -> None:
        self.source = source
        # A message is waiting for a token, or the current token is about to expire.
        self.wanted = False
        self.refused: str | None = None
        self.pending = False
        self.owed = False  # stays set after the renewal has timed out
        self.understood = True
        self._sent_token: Token | None = None
        self._fetched_token: Token | None = None
        self._refusals = 0

    @property
    def renew_at(self) -> float | None:
        """The time at which to renew the token that the broker has, or None if no renewal needs to be scheduled."""
        return self._sent_token.renew_at if self._sent_token is not None and not self.wanted else None

    @property
    def told_text(self) -> str | None:
        """The last token that was sent to the broker on this connection."""
        return self._sent_token.text if self._sent_token is not None else None

    @property
    def speaks_by_name(self) -> bool:
        """Whether any token was sent to the broker on this connection."""
        return self.told_text is not None

    def denied(self) -> None:
        """Stop waiting for a token, because none can be obtained."""
        self.wanted = False
        self.refused = self._fetched_token = None

    def lost(self) -> None:
        """Reset all state after the connection was lost."""
        self.wanted = self.pending = self.owed = False
        self.understood = True
        self.refused = self._sent_token = self._fetched_token = None
        self._refusals = 0

    def speaks(self) -> Token | None:
        """Return the token to send with a message, or None if the message must wait for `set_fetched_token`."""
        token = self._fetched_token
        if token is None and self.refused is None:
            token = self.source.known()
        if token is None:
            self.wanted = True
        else:
            self._sent_token = token
        return token

    def brings(self, token: Token | None) -> bool:
        """Use a fetched token until this is called with None. Return False if it is the token that was refused."""
        self._fetched_token = token
        if token is None:
            return True
        was_refused = self.refused is not None and token.text == self.refused
        self.wanted, self.refused = False, None
        return not was_refused

    def refuse(self, text: str | None) -> bool:
        """Record that the broker refused a token. Return whether another token could help."""
        if text is None:
            return False
        if self._sent_token is None or self._sent_token.text == text:
            self.refused, self.wanted = text, True
        return True

    def renew(self, *, muted: bool) -> str | None:
        """Return the message that sends the fetched token to the broker, or None if no renewal is needed.

        A token that the broker already has is sent again only if the broker has suspended a subscription.
        """
        token, previous = self._fetched_token, self._sent_token
        if token is None or token.text is None:
            return None
        self._sent_token = token
        if self.pending or (not muted and previous is not None and previous.text == token.text):
            return None
        self.pending = self.owed = True
        return encode_client(RenewMessage(token.text, RENEW))

    def renewed(self) -> None:
        """Record that the broker accepted the renewal."""
        self.pending = self.owed = False
        self._refusals = 0

    def renewal_refused(self) -> bool:
        """Record that the broker refused the renewal. Return whether to retry with another token."""
        self.pending = self.owed = False
        self._refusals += 1
        return self._refusals < _MAX_REFUSED_RENEWALS and self.refuse(self.told_text)
