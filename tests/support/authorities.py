"""Token validation components assembled for tests: a manual clock, keys, tokens, permissions and revocations."""

from __future__ import annotations

import hashlib
import hmac
import json
from base64 import urlsafe_b64encode
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from jwt import Key
from jwt.api_jws import PyJWS

from triplewire.broker.config import SecurityConfig
from triplewire.broker.security.keys import SigningKeyStore
from triplewire.broker.security.permissions import Permissions
from triplewire.broker.security.token_authority import TokenAuthority
from triplewire.broker.security.tokens import TokenIssuer

if TYPE_CHECKING:
    from pathlib import Path

ISSUER, AUDIENCE = "https://broker.example:8443", "triplewire"


@dataclass
class ManualEpochClock:
    """Wall clock, in seconds since the epoch, that the test sets."""

    now: float = 1_800_000_000.0

    def __call__(self) -> float:
        return self.now


@dataclass
class FakeRevocations:
    """In-memory substitute for the revocations in `clients.db`."""

    tokens: set[str] = field(default_factory=set)
    clients: dict[str, float] = field(default_factory=dict)

    def is_revoked(self, client_id: str, jti: str, issued_at: float) -> bool:
        return jti in self.tokens or issued_at <= self.clients.get(client_id, -1)


class SecurityHarness:
    """Security components of a broker, without the broker."""

    def __init__(self, directory: Path, algorithm: str = "ES256", provider=None, *, clock=None, **settings):
        self.clock = clock or ManualEpochClock()
        self.config = SecurityConfig(algorithm=algorithm, **settings)
        self.keys = SigningKeyStore(directory, self.config, self.clock)
        self.tokens = TokenIssuer(self.keys, ISSUER, AUDIENCE, self.clock)
        self.permissions = Permissions()
        self.revoked = FakeRevocations()
        self.guarded = TokenAuthority(self.tokens, self.permissions, self.revoked, provider, wall_clock=self.clock)

    def claims(self, **others):
        """Return the claims of a valid token, with overrides; None omits a claim."""
        now = self.clock()
        claims = {
            "iss": ISSUER,
            "sub": "a-client",
            "aud": AUDIENCE,
            "client_id": "a-client",
            "iat": now,
            "nbf": now,
            "exp": now + 60,
            "jti": "a-jti",
            "scope": "query update",
        } | others
        return {name: value for name, value in claims.items() if value is not None}

    def signed(self, payload=None, key=None, **header):
        """Sign `payload` (bytes or claims) with the current key, overriding the members given in `header`."""
        key = key or self.keys.current_signing_key
        header = {"alg": key.algorithm, "kid": key.kid, "typ": "at+jwt"} | header
        payload = payload if isinstance(payload, bytes) else json.dumps(payload or self.claims()).encode()
        return PyJWS().encode(payload, Key.load(key.private_key, key.algorithm), headers=header)


def encode_jwt_segment(content) -> str:
    content = content if isinstance(content, bytes) else json.dumps(content).encode()
    return urlsafe_b64encode(content).rstrip(b"=").decode()


def sign_with_hmac(header, claims, secret: bytes) -> str:
    """Build a token that is signed with an HMAC secret."""
    signed = f"{encode_jwt_segment(header)}.{encode_jwt_segment(claims)}"
    return f"{signed}.{encode_jwt_segment(hmac.digest(secret, signed.encode(), hashlib.sha256))}"
