"""Logins with a client's name and secret in each request (RFC 7617), with a cache.

Checking a secret takes a database lookup and perhaps a slow hash, so the result is cached under a digest of the
Authorization header. Any revocation, new secret or change of the permissions empties the cache. That costs each client
one more check, which needs no slow hash. A check that overlaps such a change may have read the earlier state, so its
result serves only its own request.
"""

from __future__ import annotations

import asyncio
import contextlib
import secrets
import time
from collections import OrderedDict
from collections.abc import Callable
from typing import NamedTuple, Protocol, TypeAlias

from triplewire.broker.config import SecurityConfig
from triplewire.broker.errors import ShuttingDown
from triplewire.broker.rights import Access, Scope, hash_token

from .claims import TokenClaims

# The possible decodings of one Authorization header, as pairs of a client's ID and its secret.
Credentials: TypeAlias = list[tuple[str, str]]


class PasswordLogin(NamedTuple):
    """A client that has presented its secret, with the issuer and the scopes that its new token would name."""

    issuer: str
    client_id: str
    scopes: frozenset[Scope]


class PasswordChecker(Protocol):
    """Checks client secrets, either locally or at a follower's leader."""

    async def check_password(self, credentials: Credentials, address: str) -> PasswordLogin | None:
        """Return the client that the credentials belong to, or None if they are wrong.

        Raises:
            Overloaded: `address` has failed too often, or the secret cannot be checked at the moment.
        """


class PasswordAuthority:
    """The mapping from names and secrets to the access that a token of the same client grants. Event loop only.

    Args:
        checker: Checks the secrets.
        issuer: The issuer of the clients that this broker vouches for to its followers.
        compute_access: Applies the permissions to the claims of a token.
        config: The settings for tokens, which also give the size of this cache and the lifetime of its entries.
        clock: The clock for that lifetime, in seconds.

    Attributes:
        version: A random string that changes whenever earlier checks may be outdated, including at a restart.
        asks_java_for_password: Whether Java clients are asked for a name and secret, and not for a token.
    """

    def __init__(
        self,
        checker: PasswordChecker,
        issuer: str,
        compute_access: Callable[[TokenClaims], Access],
        config: SecurityConfig,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self.checker = checker
        self.version = secrets.token_hex(8)
        self.issuer = issuer
        self.asks_java_for_password = config.java_challenge == "basic"
        self._compute_access = compute_access
        self._cache_size = config.token_cache_size
        self._lifetime_s = config.token_s
        self._clock = clock
        self._cache: OrderedDict[bytes, tuple[Access, float]] = OrderedDict()
        self._changed = asyncio.Event()
        self._is_closed = False

    def get_cached_access(self, header: str) -> Access | None:
        """Return the access for an Authorization header that was verified earlier and is still valid, or None."""
        key = hash_token(header)
        entry = self._cache.get(key)
        if entry is None or entry[1] <= self._clock():
            return None
        self._cache.move_to_end(key)
        return entry[0]

    async def verify(self, header: str, credentials: Credentials, address: str) -> Access | None:
        """Check the `credentials` of an Authorization header. Return their access, or None if they are wrong.

        Raises:
            Overloaded: `address` has failed too often, or the secret cannot be checked at the moment.
        """
        version = self.version
        login = await self.checker.check_password(credentials, address)
        if login is None:
            return None
        now = time.time()
        claims = TokenClaims(
            login.issuer, login.client_id, login.scopes, jti="", issued_at=now, expires_at=now + self._lifetime_s
        )
        access = self._compute_access(claims)
        if version == self.version:
            self._cache[hash_token(header)] = access, self._clock() + self._lifetime_s
            if len(self._cache) > self._cache_size:
                self._cache.popitem(last=False)
        return access

    def invalidate(self) -> None:
        """Forget all checks, because a client, its secret or the permissions have changed."""
        self._cache.clear()
        self.version = secrets.token_hex(8)
        self._changed.set()
        self._changed = asyncio.Event()

    async def wait_for_change(self, version: str, timeout_s: float) -> None:
        """Wait until `version` is outdated, but at most for `timeout_s`.

        Raises:
            ShuttingDown: `close` was called.
        """
        if version == self.version and not self._is_closed:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(timeout_s):
                    await self._changed.wait()
        if self._is_closed:
            raise ShuttingDown("the broker is shutting down")

    def close(self) -> None:
        """End the calls of `wait_for_change`, which would delay the shutdown."""
        self._is_closed = True
        self._changed.set()
