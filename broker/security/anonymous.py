"""The access of callers without a login, which the section `[anonymous]` of the permissions defines.

Each IP address counts as one client, so it has a client's quotas, and no caller can use up those of all others.
"""

from __future__ import annotations

from dataclasses import dataclass

from triplewire.broker.errors import Unauthorized
from triplewire.broker.rights import Access, Scope

from .sites import rate_limit_key

BEARER_CHALLENGE = 'Bearer realm="triplewire"'
# No client can register a name with a no-break space.
ANONYMOUS_SENDER_ID = "anonymous\N{NO-BREAK SPACE}callers"  # owns all anonymous idempotency keys
_CLIENT_ID_PREFIX = "anonymous\N{NO-BREAK SPACE}from\N{NO-BREAK SPACE}"


@dataclass(frozen=True, slots=True)
class AnonymousAccess(Access):
    """The permissions of a caller that has sent no login."""

    @property
    def is_anonymous(self) -> bool:
        """Always true."""
        return True

    @property
    def author(self) -> str:
        """One name for all such callers, so that the journal does not store their addresses."""
        return ANONYMOUS_SENDER_ID

    def require_scope(self, scope: Scope) -> None:
        """Raise `Unauthorized` if callers without a login lack `scope`."""
        if scope not in self.scopes:
            raise login_required_error(f"callers without a login have no scope {scope.value}")


def format_anonymous_client_id(address: str | None) -> str:
    """Return the client ID of the anonymous callers at an IP address."""
    return _CLIENT_ID_PREFIX + (rate_limit_key(address) if address else "anywhere")


def is_anonymous_client_id(client_id: str) -> bool:
    """Return whether a client ID comes from `format_anonymous_client_id`."""
    return client_id.startswith(_CLIENT_ID_PREFIX)


def login_required_error(reason: str) -> Unauthorized:
    """Return the error for an anonymous caller's request that a login might allow."""
    return Unauthorized(f"log in first: {reason}", code="invalid_request", www_authenticate_challenge=BEARER_CHALLENGE)
