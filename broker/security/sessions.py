"""Sessions of the web interface, with which a browser gets new access tokens without the client's secret.

The broker stores nothing about a session until it ends. The browser holds a JWT whose HMAC key is derived from the
client's stored `secret_hash`. So a session outlasts restarts and the rotation of the signing keys, is valid at every
broker of a cluster, and ends when its client is revoked or gets a new secret. Logging out revokes the session's ID like
that of a token.
"""

from __future__ import annotations

import hmac
import secrets
from dataclasses import dataclass

import jwt

from .clients import MIN_REVOCATION_RETENTION_S, ClientRegistry, RegisteredClient
from .invitations import Invitation

# Each use extends a session by this time. It must not outlast the revocation of all tokens of a client.
SESSION_IDLE_S = MIN_REVOCATION_RETENTION_S
_ALGORITHM = "HS256"


@dataclass(frozen=True, slots=True)
class Session:
    """One browser's login as a client. `started_at` is in seconds since the epoch."""

    client: RegisteredClient
    session_id: str
    started_at: float

    @classmethod
    def start(cls, client: RegisteredClient, now: float) -> Session:
        """Return a new session of a client that has authenticated."""
        return cls(client, secrets.token_urlsafe(16), now)

    def encode(self, now: float) -> str:
        """Return the text for the browser, which is valid for `SESSION_IDLE_S`."""
        claims = {"sub": self.client.client_id, "jti": self.session_id, "iat": self.started_at}
        return jwt.encode(claims | {"exp": now + SESSION_IDLE_S}, _derive_key(self.client), _ALGORITHM)


def verify_session(text: str, clients: ClientRegistry, now: float) -> Session | None:
    """Return the session that a browser has presented, or None if it is invalid or has ended. Blocks on the disk."""
    try:
        client_id = jwt.decode(text, options={"verify_signature": False}).get("sub")
        if not isinstance(client_id, str) or not client_id.isprintable():
            return None
        client = clients.find_active_client(client_id)
        if client is None or _is_open_invitation(client):
            return None
        claims = jwt.decode(text, _derive_key(client), [_ALGORITHM], options={"verify_exp": False, "verify_iat": False})
    except (jwt.InvalidTokenError, RecursionError):
        return None
    if claims["exp"] <= now or clients.is_revoked(client_id, claims["jti"], claims["iat"]):
        return None
    return Session(client, claims["jti"], claims["iat"])


def _is_open_invitation(client: RegisteredClient) -> bool:
    """Return whether the client's link is unused. The holder of that link could compute the key of a session."""
    invitation = Invitation.parse(client.secret_hash)
    return invitation is not None and invitation.accepted_at is None


def _derive_key(client: RegisteredClient) -> bytes:
    return hmac.digest(client.secret_hash.encode(), b"triplewire session", "sha256")
