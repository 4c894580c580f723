"""The secret that the brokers of a cluster share.

It encrypts their security state, authenticates them to each other, and signs their sessions.
"""

from __future__ import annotations

import base64
import hmac
import json
from pathlib import Path
from typing import Any

from cryptography.fernet import Fernet, InvalidToken

from triplewire.broker.errors import ConfigError
from triplewire.broker.values.redaction import describe_unreadable_secret

from .jws import invalid_token_error

PEER_TOKEN_PREFIX = "peer."  # noqa: S105 - not a secret
_PEER_TOKEN_LIFETIME_S = 60  # Fernet tolerates the same clock skew in the other direction
_MIN_SECRET_BYTES = 32


class ClusterKey:
    """The keys that are derived from the file `security.cluster_key` for the dataset in `topic`."""

    def __init__(self, path: str, topic: str) -> None:
        """Read the file. Raise `ConfigError` if it cannot be read or is too short."""
        try:
            secret = Path(path).read_bytes().strip()
        except OSError as error:
            raise ConfigError(describe_unreadable_secret("security.cluster_key", path, error)) from None
        if len(secret) < _MIN_SECRET_BYTES:
            raise ConfigError(
                f"security.cluster_key = {path!r} must hold at least {_MIN_SECRET_BYTES} random characters, "
                "as `openssl rand -base64 32` prints them"
            )
        self._entry_cipher = _derive_cipher(secret, "entries")
        self._peer_cipher = _derive_cipher(secret, f"peers of {topic}")
        # A backup is restored into another topic. A session is still bound to its client's secret.
        self.session_key = _derive_key(secret, "sessions")

    def encrypt(self, name: str, value: Any) -> str:
        """Encrypt the JSON value of the entry `name`. The result is not valid for any other entry."""
        return self._entry_cipher.encrypt(json.dumps([name, value]).encode()).decode()

    def decrypt(self, name: str, ciphertext: str) -> Any:
        """Return the value of an entry. Raise `ValueError` if it was encrypted with another key or name."""
        try:
            encrypted_name, value = json.loads(self._entry_cipher.decrypt(ciphertext))
        except InvalidToken:
            raise ValueError("the entry was encrypted with another key") from None
        if encrypted_name != name:
            raise ValueError("the value belongs to another entry")
        return value

    def issue_peer_token(self) -> str:
        """Return a short-lived bearer token with which this broker forwards a request to another."""
        return PEER_TOKEN_PREFIX + self._peer_cipher.encrypt(b"").decode()

    def verify_peer_token(self, token: str) -> None:
        """Raise `Unauthorized` unless a broker of this cluster has just issued the token."""
        try:
            self._peer_cipher.decrypt(token.removeprefix(PEER_TOKEN_PREFIX), _PEER_TOKEN_LIFETIME_S)
        except (InvalidToken, ValueError):
            raise invalid_token_error(
                "invalid cluster token: check that all brokers have the same security.cluster_key and time"
            ) from None


def _derive_key(secret: bytes, purpose: str) -> bytes:
    return hmac.digest(secret, f"triplewire {purpose}".encode(), "sha256")


def _derive_cipher(secret: bytes, purpose: str) -> Fernet:
    return Fernet(base64.urlsafe_b64encode(_derive_key(secret, purpose)))
