"""Protection of client secrets: salted Argon2id hashes (RFC 9106), and a rate limit on guessing.

A random 256-bit secret needs no expensive hash, but a secret chosen by a person does, and a stolen file does not show
which is which. The cost of a verification is configurable. It is the same for known and unknown clients, so response
times do not reveal which identities are registered.
"""

from __future__ import annotations

import hmac
import math
import secrets
import time
from collections import deque
from collections.abc import Callable, Sequence
from hashlib import sha256
from threading import Lock

from argon2 import PasswordHasher
from argon2.exceptions import Argon2Error, InvalidHashError
from cachetools import FIFOCache

from triplewire.broker.errors import ConfigError, TooManyRequests

from .sites import rate_limit_key

_SECRET_BYTES = 32
_DEFAULT_VERIFIED_SECRET_CACHE_SIZE = 10_000
# RFC 9106, 3.1: at least 8 KiB of memory for each lane, and at least one round.
_MIN_ARGON2_MEMORY_KIB = 8
_MAX_ARGON2_MEMORY_KIB = 4 * 1024 * 1024
_MAX_HASH_ROUNDS = 1000
FAILED_ATTEMPT_WINDOW_S = 60.0
_MAX_TRACKED_ADDRESSES = 10_000
_MAX_REFUSED_LOGINS = 10_000


def check_hash_cost(memory_kib: int, rounds: int) -> None:
    """Raise `ConfigError` if the cost of hashing a secret is too low for Argon2, or too high for a machine."""
    if not _MIN_ARGON2_MEMORY_KIB <= memory_kib <= _MAX_ARGON2_MEMORY_KIB:
        raise ConfigError(
            f"security.secret_kib must be {_MIN_ARGON2_MEMORY_KIB} to {_MAX_ARGON2_MEMORY_KIB}, not {memory_kib}"
        )
    if not 1 <= rounds <= _MAX_HASH_ROUNDS:
        raise ConfigError(f"security.secret_rounds must be 1 to {_MAX_HASH_ROUNDS}, not {rounds}")


class SecretHasher:
    """Thread-safe generator, hasher and verifier of client secrets. Keep `hash` and `matches` off the event loop."""

    def __init__(self, memory_kib: int, rounds: int, cache_size: int = _DEFAULT_VERIFIED_SECRET_CACHE_SIZE) -> None:
        """Set the Argon2 cost of one verification, and the number of clients whose verified secret is cached.

        Raises:
            ConfigError: The cost is too low for Argon2, or too high for a machine.
        """
        check_hash_cost(memory_kib, rounds)
        self._argon2 = PasswordHasher(time_cost=rounds, memory_cost=memory_kib, parallelism=1)
        self._dummy_hash = self._argon2.hash(self.generate_secret())
        self._cache_digest_hmac_key = secrets.token_bytes(32)
        self._verified_secret_digests_by_client: FIFOCache[str, bytes] = FIFOCache(cache_size)
        self._lock = Lock()

    @staticmethod
    def generate_secret() -> str:
        """Generate a random 256-bit secret without `:`, `%` and `+`, which Basic logins or forms could garble."""
        return secrets.token_urlsafe(_SECRET_BYTES)

    def hash(self, secret: str) -> str:
        """Hash a secret into Argon2's encoded form, which includes the salt and the cost parameters."""
        return self._argon2.hash(secret)

    def matches(self, hashed: str | None, secret: str) -> bool:
        """Return whether `secret` matches the hash. For an unknown client, pass None, which takes the same time."""
        try:
            is_match = self._argon2.verify(hashed or self._dummy_hash, secret.encode("utf-8", "surrogatepass"))
        except (Argon2Error, InvalidHashError):
            return False
        return is_match and hashed is not None

    def matches_cached_verification(self, client_id: str, hashed: str, secret: str) -> bool:
        """Return whether the cache shows that `secret` matches the hash. This takes about a microsecond."""
        with self._lock:
            cached_digest = self._verified_secret_digests_by_client.get(client_id)
        return cached_digest is not None and hmac.compare_digest(
            cached_digest, self._compute_cache_digest(hashed, secret)
        )

    def cache_successful_verification(self, client_id: str, hashed: str, secret: str) -> None:
        """Cache that `secret` matches the hash, evicting the oldest entry if the cache is full."""
        with self._lock:
            self._verified_secret_digests_by_client[client_id] = self._compute_cache_digest(hashed, secret)

    def evict_cached_verification(self, client_id: str) -> None:
        """Remove a client's entry from the cache of verified secrets."""
        with self._lock:
            self._verified_secret_digests_by_client.pop(client_id, None)

    def _compute_cache_digest(self, hashed: str, secret: str) -> bytes:
        # Include the hash, so that an entry cannot outlive it: a verification may finish after the client got a new
        # secret.
        return hmac.new(
            self._cache_digest_hmac_key, f"{hashed}\0{secret}".encode("utf-8", "surrogatepass"), sha256
        ).digest()


class RefusedLogins:
    """A cache of recently refused credentials, stored as HMAC digests. Event loop only.

    A program with an outdated secret sends the same credentials again and again. These repeats are not new guesses,
    so they must not get the program's address blocked. The caller passes a `version`, which is any text that changes
    whenever the credentials may have become valid.
    """

    def __init__(self) -> None:
        self._key = secrets.token_bytes(32)
        self._digests: FIFOCache[bytes, None] = FIFOCache(_MAX_REFUSED_LOGINS)

    def contains(self, credentials: Sequence[tuple[str, str]], version: str) -> bool:
        """Return whether the login is known to be wrong."""
        return self._compute_digest(credentials, version) in self._digests

    def add(self, credentials: Sequence[tuple[str, str]], version: str) -> bool:
        """Remember that the login is wrong, and return whether it is new."""
        digest = self._compute_digest(credentials, version)
        if digest in self._digests:
            return False
        self._digests[digest] = None
        return True

    def _compute_digest(self, credentials: Sequence[tuple[str, str]], version: str) -> bytes:
        return hmac.digest(self._key, ascii([version, *credentials]).encode(), sha256)


class FailedAttemptLimiter:
    """Limit on the failed logins and registrations of each address in a minute. Event loop only.

    A `KeyedRateLimiter` would allow twice as many within the first minute, so this class stores the time of each.
    """

    def __init__(self, max_failures_per_minute: int, clock: Callable[[], float] = time.monotonic) -> None:
        """Create a limiter that blocks an address after `max_failures_per_minute` failures.

        A limit of 0 disables it.
        """
        self._max_failures_per_minute = max_failures_per_minute
        self._clock = clock
        self._failure_times_by_address: FIFOCache[str, deque[float]] = FIFOCache(_MAX_TRACKED_ADDRESSES)

    def __len__(self) -> int:
        """Return the number of tracked addresses."""
        return len(self._failure_times_by_address)

    def check_address_not_blocked(self, address: str) -> None:
        """Raise an error if `address` has had too many failed logins or registrations in the last minute.

        Raises:
            TooManyRequests: The address has failed too often. `retry_after_s` says when to retry.
        """
        failures = self._failure_times_by_address.get(rate_limit_key(address))
        if failures is None or len(failures) < self._max_failures_per_minute:
            return
        wait_s = failures[0] + FAILED_ATTEMPT_WINDOW_S - self._clock()
        if wait_s > 0:
            error = TooManyRequests(
                f"{self._max_failures_per_minute} wrong secrets or registrations from this address within a minute"
                " (security.attempts_per_minute)"
            )
            error.retry_after_s = math.ceil(wait_s)
            raise error

    def record_failure(self, address: str) -> None:
        """Count a failed attempt of `address`, evicting the least recent address if too many are tracked."""
        if not self._max_failures_per_minute:
            return
        site = rate_limit_key(address)
        failures = self._failure_times_by_address.get(site, deque(maxlen=self._max_failures_per_minute))
        failures.append(self._clock())
        self._failure_times_by_address[site] = failures
