"""Invitations: registered clients that have a role, and that sign in once with a link instead of with a secret.

An invitation is stored in its client's `secret_hash`, so the database, the cluster and the revocations treat it like
any client. The text is no Argon2 hash, so no secret matches it at the token endpoint, also at an older broker::

    invitation:ROLE:EXPIRES_AT:ACCEPTED_AT:DIGEST

Until the link is used, ACCEPTED_AT is empty and DIGEST is the SHA-256 digest of the link's secret, which has 256 random
bits. Accepting replaces DIGEST with random bits, which ends the link and keys the person's session (`sessions.py`).

An administrator is stored as an editor with `admin.` before DIGEST, because versions up to 0.4.0 fail on an unknown
ROLE. They refuse such a link, and take a person who has already used it for an editor.
"""

from __future__ import annotations

import base64
import hmac
import secrets
from dataclasses import dataclass, field, replace

from triplewire.broker.rights import hash_token

from .roles import Role

_PREFIX = "invitation:"
_ADMIN_PREFIX = "admin."
_SECRET_BYTES = 32


@dataclass(frozen=True, slots=True)
class Invitation:
    """The stored state of an invitation. Times are in whole seconds since the epoch."""

    role: Role
    expires_at: int
    digest: str = field(repr=False)
    accepted_at: int | None = None

    @classmethod
    def create(cls, name: str, role: Role, expires_at: int) -> tuple[Invitation, str]:
        """Return a new invitation, and the code for its link. The code has the name and the secret."""
        encoded_name = base64.urlsafe_b64encode(name.encode()).decode().rstrip("=")
        code = f"{encoded_name}.{secrets.token_hex(_SECRET_BYTES)}"  # chat programs take a final - or _ for punctuation
        return cls(role, expires_at, hash_token(code).hex()), code

    @classmethod
    def parse(cls, secret_hash: str) -> Invitation | None:
        """Return the invitation in a client's `secret_hash`, or None for an ordinary client."""
        if not secret_hash.startswith(_PREFIX):
            return None
        role, expires_at, accepted_at, digest = secret_hash.removeprefix(_PREFIX).split(":")
        return cls(
            Role.ADMIN if digest.startswith(_ADMIN_PREFIX) else Role(role),
            int(expires_at),
            digest.removeprefix(_ADMIN_PREFIX),
            int(accepted_at) if accepted_at else None,
        )

    def format(self) -> str:
        """Return the text to store as the client's `secret_hash`."""
        accepted_at = "" if self.accepted_at is None else self.accepted_at
        mark = _ADMIN_PREFIX if self.role is Role.ADMIN else ""
        return f"{_PREFIX}{self.role.data_role.value}:{self.expires_at}:{accepted_at}:{mark}{self.digest}"

    def accept(self, code: str, now: float) -> Invitation | None:
        """Return the accepted invitation, or None if the code is wrong, expired or already used."""
        is_open = self.accepted_at is None and now < self.expires_at
        if not hmac.compare_digest(self.digest, hash_token(code).hex()) or not is_open:
            return None
        return replace(self, digest=secrets.token_hex(_SECRET_BYTES), accepted_at=int(now))


def read_invited_name(code: str) -> str:
    """Return the name in a link's code without verifying it, or an empty string if the code is malformed."""
    try:
        return base64.urlsafe_b64decode(code.partition(".")[0] + "==").decode()
    except ValueError:
        return ""
