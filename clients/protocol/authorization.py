"""Sources of bearer tokens, and the token state of a subscriber's session.

Tokens come from a user's function or from `ClientCredentials`. Protocol code first calls `known()`, which
does no I/O. If that returns no token, the code that does the I/O calls `token()`, or `token_async()` under
asyncio. An HTTP flow requests this by yielding `FetchTokenAction`.
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from dataclasses import dataclass, field
from typing import TypeAlias

from triplewire.broker.errors import ClientError
from triplewire.broker.runtime.token_source import BearerToken, TokenSource
from triplewire.broker.wire.subscribe import RenewTokenMessage, encode_client_message

__all__ = [
    "RENEWAL_REQUEST_ALIAS",
    "Authorization",
    "BearerToken",
    "FetchTokenAction",
    "FunctionTokenSource",
    "SessionTokenState",
    "TokenSource",
    "as_token_source",
    "obtain_token",
]

# The alias of renewal requests. No subscription gets it as its wire alias.
RENEWAL_REQUEST_ALIAS = "renew#"
_MAX_REFUSED_TOKEN_RENEWALS = 3


Authorization: TypeAlias = Callable[[], str | None] | TokenSource


class FunctionTokenSource:
    """A token source that calls a user's function each time a token is needed. The function must not block."""

    def __init__(self, function: Callable[[], str | None]) -> None:
        self._function = function

    def known(self, refused: str | None = None) -> BearerToken | None:
        """Call the user's function, and return its result as a `BearerToken`. Nothing is cached."""
        return self.token()

    def token(self, refused: str | None = None) -> BearerToken:
        """Call the user's function, and return its result as a `BearerToken`."""
        try:
            return BearerToken(self._function())
        except SystemExit as error:
            # This would end the task that needs the token, and the callers that wait for that task would hang.
            raise ClientError(f"the token function has called sys.exit({error.code!r})") from error

    async def token_async(self, refused: str | None = None) -> BearerToken:
        """Call the user's function directly on the event loop, and return its result as a `BearerToken`."""
        return self.token()


@dataclass(frozen=True, slots=True)
class FetchTokenAction:
    """An instruction, yielded by I/O-free protocol code, to fetch a bearer token other than the refused one."""

    token_source: TokenSource
    refused_token: str | None = field(default=None, repr=False)


def as_token_source(authorization: Authorization | None) -> TokenSource:
    """Convert a user's `authorization` argument to a token source. None becomes an anonymous source."""
    if authorization is None:
        return FunctionTokenSource(lambda: None)
    return FunctionTokenSource(authorization) if callable(authorization) else authorization


def obtain_token(
    source: TokenSource, refused: str | None = None
) -> Generator[FetchTokenAction, BearerToken, BearerToken]:
    """Return the source's cached token, or else yield a `FetchTokenAction` and return the token sent back."""
    cached = source.known(refused)
    return cached if cached is not None else (yield FetchTokenAction(source, refused))


class SessionTokenState:
    """The bearer token state of a subscriber's WebSocket: the last token sent, and the progress of replacing it.

    This class does no I/O and has no clock. If a token must be fetched, it sets `needs_token`, and the runner
    supplies one. The broker confirms a renewal with `TokenRenewedMessage`. If the broker does not support renewals, the
    session resubscribes instead. All of this state applies to the current connection only.
    """

    def __init__(self, token_source: TokenSource) -> None:
        self.token_source = token_source
        # A message is waiting for a token, or the current token is about to expire.
        self.needs_token = False
        self.refused_token: str | None = None
        self.is_renewing = False
        self.expects_renewal_response = False  # stays set after the renewal has timed out
        self.broker_supports_renewal = True
        self._sent_token: BearerToken | None = None
        self._fetched_token: BearerToken | None = None
        self._refused_renewal_count = 0

    @property
    def renew_at(self) -> float | None:
        """The time at which to renew the token that the broker has, or None if no renewal needs to be scheduled."""
        return self._sent_token.renew_at if self._sent_token is not None and not self.needs_token else None

    @property
    def sent_token_text(self) -> str | None:
        """The last token that was sent to the broker on this connection."""
        return self._sent_token.text if self._sent_token is not None else None

    @property
    def is_authenticated(self) -> bool:
        """Whether any token was sent to the broker on this connection."""
        return self.sent_token_text is not None

    def cancel_token_fetch(self) -> None:
        """Clear the pending need for a new bearer token, after the attempt to get one has failed for good."""
        self.needs_token = False
        self.refused_token = self._fetched_token = None

    def reset(self) -> None:
        """Forget the sent, fetched and refused tokens and any renewal in progress, after the connection was lost."""
        self.needs_token = self.is_renewing = self.expects_renewal_response = False
        self.broker_supports_renewal = True
        self.refused_token = self._sent_token = self._fetched_token = None
        self._refused_renewal_count = 0

    def token_for_outgoing_message(self) -> BearerToken | None:
        """Return the token to send with a message, or None if the message must wait for `set_fetched_token`."""
        token = self._fetched_token
        if token is None and self.refused_token is None:
            token = self.token_source.known()
        if token is None:
            self.needs_token = True
        else:
            self._sent_token = token
        return token

    def set_fetched_token(self, token: BearerToken | None) -> bool:
        """Set the token for outgoing messages, or clear it with None. Return False if it is the one just refused."""
        self._fetched_token = token
        if token is None:
            return True
        was_refused = self.refused_token is not None and token.text == self.refused_token
        self.needs_token = False
        self.refused_token = None
        return not was_refused

    def mark_token_refused(self, text: str | None) -> bool:
        """Record that the broker refused the token `text`.

        Return False if none was sent, so that a retry is pointless.
        """
        if text is None:
            return False
        if self._sent_token is None or self._sent_token.text == text:
            self.refused_token = text
            self.needs_token = True
        return True

    def start_renewal(self, *, has_suspended: bool) -> str | None:
        """Return the message that sends the fetched token to the broker, or None if no renewal is needed.

        A token that the broker already has is sent again only if the broker has suspended a subscription.
        """
        token, previous = self._fetched_token, self._sent_token
        if token is None or token.text is None:
            return None
        self._sent_token = token
        if self.is_renewing or (not has_suspended and previous is not None and previous.text == token.text):
            return None
        self.is_renewing = self.expects_renewal_response = True
        return encode_client_message(RenewTokenMessage(token.text, RENEWAL_REQUEST_ALIAS))

    def confirm_renewal(self) -> None:
        """Record that the broker accepted the new token for the open subscriptions."""
        self.is_renewing = self.expects_renewal_response = False
        self._refused_renewal_count = 0

    def handle_refused_renewal(self) -> bool:
        """Record that the broker refused the token sent to replace an older one.

        Return whether to try another token.
        """
        self.is_renewing = self.expects_renewal_response = False
        self._refused_renewal_count += 1
        return self._refused_renewal_count < _MAX_REFUSED_TOKEN_RENEWALS and self.mark_token_refused(
            self.sent_token_text
        )
