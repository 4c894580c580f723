"""Where a client's bearer tokens come from, and which of them a subscriber's session has told the broker.

They come from a function of the user's, or from credentials that are exchanged for them.  A flow or session asks
`known()`, which does no I/O; where that has no token, it yields `Authorize`, which the driver carries out: `token()`
where it may block, `token_async()` under asyncio.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Generator
from dataclasses import dataclass, field
from typing import Protocol, TypeAlias

from triplewire.broker.wire.subscribe import RenewMessage, encode_client

# The alias of our renews; no live query has it as its label.
RENEW = "renew#"
_REFUSALS = 3


@dataclass(frozen=True, slots=True)
class Token:
    """A bearer token, None for none, until when it is good and from when on another should be had.

    Both are seconds of `time.monotonic()`, as the system's clock can be set while we run.
    """

    text: str | None = field(repr=False)
    renew_at: float = math.inf
    expires_at: float = math.inf


class TokenSource(Protocol):
    """What gives tokens, and other ones for those that the broker refused."""

    def known(self, refused: str | None = None) -> Token | None:
        """A token that needs no renewal and is not the refused one; None where one must be fetched."""
        ...

    def token(self, refused: str | None = None) -> Token:
        """A token, fetched where it must be; of many threads that wait for it, one asks.

        Raises:
            BrokerRefused: we are given none.
            ConnectionLost: nobody is there to give one.
        """
        ...

    async def token_async(self, refused: str | None = None) -> Token:
        """The same under asyncio."""
        ...


Authorization: TypeAlias = Callable[[], str | None] | TokenSource


class FunctionTokens:
    """The tokens of a function, which is asked each time; it must not block."""

    def __init__(self, function: Callable[[], str | None]) -> None:
        self._function = function

    def known(self, refused: str | None = None) -> Token | None:  # noqa: ARG002 - it knows no more than it says
        """See `TokenSource`."""
        return Token(self._function())

    def token(self, refused: str | None = None) -> Token:  # noqa: ARG002 - as in `known`
        """See `TokenSource`."""
        return Token(self._function())

    async def token_async(self, refused: str | None = None) -> Token:  # noqa: ARG002 - as in `known`
        """See `TokenSource`."""
        return Token(self._function())


@dataclass(frozen=True, slots=True)
class Authorize:
    """A step of a flow or a connection: have a token fetched, other than the refused one."""

    source: TokenSource
    refused: str | None = field(default=None, repr=False)


def source_of(authorization: Authorization | None) -> TokenSource:
    """What a user gave as a source; None gives no tokens."""
    if authorization is None:
        return FunctionTokens(lambda: None)
    return FunctionTokens(authorization) if callable(authorization) else authorization


def token_from(source: TokenSource, refused: str | None = None) -> Generator[Authorize, Token, Token]:
    """A token for a flow, which yields only where one has to be fetched."""
    known = source.known(refused)
    return known if known is not None else (yield Authorize(source, refused))


class Bearer:
    """The tokens of one session: which one the broker was told, whether another is wanted, and what came of renewing it.

    No I/O and no clock: where a token must be fetched, `wanted` says so, and the driver brings it.  `Renewed` answers a
    renew of ours; a broker that does not know it is asked anew for everything instead (`understood`).  What the broker
    was told holds for the connection that is open now.
    """

    def __init__(self, source: TokenSource) -> None:
        self.source = source
        # Something is to be said, or the last token ends, and another one must be fetched
        self.wanted = False
        self.refused: str | None = None  # the token that the broker did not take
        self.pending = False  # a renew is on its way
        self.owed = False  # its answer may still come, even where we no longer wait for it
        self.understood = True  # whether the broker knows what renewing is
        self._told: Token | None = None
        self._brought: Token | None = None
        self._refusals = 0

    @property
    def renew_at(self) -> float | None:
        """When the token that the broker was told should be followed by another; None where there is none."""
        return self._told.renew_at if self._told is not None and not self.wanted else None

    @property
    def told_text(self) -> str | None:
        """The token that the broker was told last on this connection."""
        return self._told.text if self._told is not None else None

    @property
    def speaks_by_name(self) -> bool:
        """Whether the broker was told a token at all."""
        return self.told_text is not None

    def denied(self) -> None:
        """There is no token; what waited for one waits no more."""
        self.wanted = False
        self.refused = self._brought = None

    def lost(self) -> None:
        """The connection is gone, and all that was said on it."""
        self.wanted = self.pending = self.owed = False
        self.understood = True
        self.refused = self._told = self._brought = None
        self._refusals = 0

    def speaks(self) -> Token | None:
        """The token for a message; None where the message must wait for `brings`."""
        token = self._brought
        if token is None and self.refused is None:
            token = self.source.known()
        if token is None:
            self.wanted = True
        else:
            self._told = token
        return token

    def brings(self, token: Token | None) -> bool:
        """A token was fetched, and is used until None is brought; False where it is the one that was refused."""
        self._brought = token
        if token is None:
            return True
        same = self.refused is not None and token.text == self.refused
        self.wanted, self.refused = False, None
        return not same

    def refuse(self, text: str | None) -> bool:
        """The broker did not take a token; False where there is none that could be better."""
        if text is None:
            return False
        if self._told is None or self._told.text == text:
            self.refused, self.wanted = text, True
        return True

    def renew(self, *, muted: bool) -> str | None:
        """The message that tells the broker the token that was brought, where it does not know it or does not speak."""
        token, told = self._brought, self._told
        if token is None or token.text is None:
            return None
        self._told = token
        if self.pending or (not muted and told is not None and told.text == token.text):
            return None
        self.pending = self.owed = True
        return encode_client(RenewMessage(token.text, RENEW))

    def renewed(self) -> None:
        """The broker has taken it."""
        self.pending = self.owed = False
        self._refusals = 0

    def renewal_refused(self) -> bool:
        """The broker has not taken it; False where that was once too often."""
        self.pending = self.owed = False
        self._refusals += 1
        return self._refusals < _REFUSALS and self.refuse(self.told_text)
