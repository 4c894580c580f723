"""Sessions of the web interface, with which a browser gets new access tokens without the client's secret.

The broker stores nothing about a session until it ends. The browser holds a JWT whose HMAC key is derived from the
broker's *session key* and the client's stored `secret_hash`. So a session outlasts restarts and the rotation of the
signing keys, and ends when its client is revoked or gets a new secret. Logging out revokes the session's ID like that
of a token. Each token of the session names that ID, and so ends with it.

The session key is not stored with the clients, so a copy of `clients.db` cannot sign a session, and replacing the key
ends all sessions. It is the file `keys/session.key`. The brokers of a cluster derive it from their cluster key.
"""

from __future__ import annotations

import hmac
import logging
import secrets
import sys
from dataclasses import dataclass, field
from pathlib import Path

import jwt

from triplewire.broker.errors import ConfigError, StoreError
from triplewire.broker.runtime.file_guard import guard_file
from triplewire.broker.runtime.files import write_atomically

from .claims import GENERATION_CLAIM
from .clients import MIN_REVOCATION_RETENTION_S, ClientRegistry, RegisteredClient
from .invitations import Invitation

_log = logging.getLogger("triplewire.broker.security")

# Each use extends a session by this time. It must not outlast the revocation of all tokens of a client.
SESSION_IDLE_S = MIN_REVOCATION_RETENTION_S
_SESSION_KEY_PATH = Path("keys", "session.key")
_SESSION_KEY_BYTES = 32
_ALGORITHM = "HS256"


@dataclass(frozen=True, slots=True)
class Session:
    """One browser's login as a client. Times are in seconds since the epoch. `generation` is as for a token."""

    client: RegisteredClient
    session_id: str = field(repr=False)
    generation: float
    expires_at: float

    @classmethod
    def start(cls, client: RegisteredClient, generation: float, now: float) -> Session:
        """Return a new session of a client that has authenticated."""
        return cls(client, secrets.token_urlsafe(16), generation, now + SESSION_IDLE_S)

    def compute_extended_expiry(self, now: float) -> float:
        """Return when the session expires if it is used `now`. A clock that is behind does not shorten it."""
        return max(self.expires_at, now + SESSION_IDLE_S)

    def encode(self, session_key: bytes, now: float) -> str:
        """Return the text for the browser, which is valid for at least `SESSION_IDLE_S`."""
        claims = {
            "sub": self.client.client_id,
            "jti": self.session_id,
            GENERATION_CLAIM: self.generation,
            "exp": self.compute_extended_expiry(now),
        }
        return jwt.encode(claims, _derive_key(session_key, self.client))


def verify_session(text: str, session_key: bytes, clients: ClientRegistry, now: float) -> Session | None:
    """Return the session that a browser has presented, or None if it is invalid or has ended. Blocks on the disk."""
    try:
        client_id = jwt.decode(text, options={"verify_signature": False}).get("sub")
        if not isinstance(client_id, str) or not client_id.isprintable():
            return None
        client = clients.find_active_client(client_id)
        if client is None or _is_open_invitation(client):
            return None
        key = _derive_key(session_key, client)
        claims = jwt.decode(text, key, [_ALGORITHM], options={"verify_exp": False, "verify_iat": False})
    except (jwt.InvalidTokenError, RecursionError):
        return None
    generation = claims[GENERATION_CLAIM]
    if claims["exp"] <= now or clients.is_revoked(client_id, claims["jti"], generation):
        return None
    return Session(client, claims["jti"], min(generation, clients.get_token_generation(client_id)), claims["exp"])


def load_session_key(directory: Path, clients: ClientRegistry) -> bytes:
    """Return the session key that is stored beside the signing keys in `directory`, and create it if there is none.

    Raises:
        ConfigError: The file is damaged, or cannot be read.
    """
    path = directory / _SESSION_KEY_PATH
    try:
        key = path.read_bytes().strip()
    except FileNotFoundError:
        _warn_of_ended_sessions(path, clients)
        return _create_session_key(path)
    except OSError as error:
        raise ConfigError(f"security.directory: cannot read the session key: {error}") from error
    if not is_session_key_intact(key):
        raise ConfigError(f"{path} is damaged: restore it, or delete it, which ends all logins in the web interface")
    return key


def read_session_key(directory: Path) -> bytes | None:
    """Return the session key that is stored in `directory`, or None if there is no intact one."""
    try:
        key = (directory / _SESSION_KEY_PATH).read_bytes().strip()
    except OSError:
        return None
    return key if is_session_key_intact(key) else None


class SessionKeyCheck:
    """A `GuardedFile` that only reports a lost session key, because deleting that key is how to end all logins."""

    def __init__(self, directory: Path, key: bytes) -> None:
        self._path = directory / _SESSION_KEY_PATH
        self._key: bytes | None = key
        guard_file(self)

    def restore_if_lost(self) -> str:
        """Raise `StoreError` unless the file has the key that is in use."""
        key = self._key
        if key is not None and not (self._path.exists() and self._path.read_bytes().strip() == key):
            raise StoreError(
                f"{self._path} is missing or was replaced, so the next start ends all logins in the web interface: "
                "unless you want that, copy its folder back from a backup"
            )
        return ""

    def close(self) -> None:
        """Stop checking the file."""
        self._key = None


def is_session_key_intact(key: bytes) -> bool:
    """Return whether a key file's content is long enough, and has none of the zeros that a failing disk leaves."""
    return len(key.strip()) >= 2 * _SESSION_KEY_BYTES and b"\0" not in key


def _create_session_key(path: Path) -> bytes:
    key = secrets.token_hex(_SESSION_KEY_BYTES).encode()
    try:
        write_atomically(path, key, private=True)
    except OSError as error:  # a full disk must not prevent the start
        _log.error("cannot store the session key, so logins in the web interface will end at the next start: %s", error)
    return key


def _warn_of_ended_sessions(path: Path, clients: ClientRegistry) -> None:
    active_clients = [client for client in clients.list_clients("", sys.maxsize) if client.revoked_at is None]
    if all(map(_is_open_invitation, active_clients)):
        return
    invited_names = [
        repr(client.client_id)
        for client in active_clients
        if Invitation.parse(client.secret_hash) is not None and not _is_open_invitation(client)
    ]
    _log.warning(
        "there was no %s, so earlier logins in the web interface end. People who need a new link: %.1000s",
        path,
        ", ".join(invited_names) or "none",
    )


def _is_open_invitation(client: RegisteredClient) -> bool:
    """Return whether the client's link is unused. The holder of that link knows the client's `secret_hash`."""
    invitation = Invitation.parse(client.secret_hash)
    return invitation is not None and invitation.accepted_at is None


def _derive_key(session_key: bytes, client: RegisteredClient) -> jwt.Key:
    return jwt.Key.from_secret(hmac.digest(client.secret_hash.encode(), session_key, "sha256"), _ALGORITHM)
