"""The logic of the authorization server: it registers and authenticates clients, and issues and revokes their tokens."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any, ParamSpec, TypeVar

from triplewire.broker.errors import RequestError, TooManyRequests, Unauthorized
from triplewire.broker.rights import Scope
from triplewire.broker.security.clients import ClientDatabase, RegisteredClient
from triplewire.broker.security.keys import SigningKeyStore
from triplewire.broker.security.registration import RegistrationPolicy
from triplewire.broker.security.secrets import FailedAttemptLimiter, SecretHasher
from triplewire.broker.security.tokens import TokenGranter, TokenGrantResult, TokenIssuer
from triplewire.broker.telemetry.logs import FAILURE

P = ParamSpec("P")
R = TypeVar("R")
log = logging.getLogger("triplewire.gates.oauth")

# Hashing a secret takes 20 MiB and 30 ms. Two threads leave capacity for other work, and a full queue takes two seconds.
_HASHING_THREADS = 2
_MAX_WAITING_HASHES = 100
_MAX_WAITING_DATABASE_CALLS = 1000


class _PoolSlot:
    """The right to use one thread of a pool, for one call after another."""

    def __init__(self, pool: ThreadPoolExecutor) -> None:
        self._pool = pool
        self._future: asyncio.Future[Any] | None = None

    async def run(self, function: Callable[P, R], *args: P.args, **kwargs: P.kwargs) -> R:
        """Call `function` in a thread. Once started, the call completes even if the caller is cancelled."""
        loop = asyncio.get_running_loop()
        future = loop.run_in_executor(self._pool, lambda: function(*args, **kwargs))
        self._future = future
        return await asyncio.shield(future)

    def release_when_idle(self, release: Callable[[], None]) -> None:
        """Call `release` when the slot's last call has finished, so that a disconnect does not free a busy thread's slot."""

        def on_done(future: asyncio.Future[Any]) -> None:
            if not future.cancelled():
                future.exception()  # retrieve the exception, so that asyncio does not log it
            release()

        if self._future is None or self._future.done():
            release()
        else:
            self._future.add_done_callback(on_done)


class BoundedPool:
    """A thread pool with a bounded queue, for blocking work such as hashing secrets and writing to disk."""

    def __init__(self, name: str, threads: int, max_waiting: int) -> None:
        self._pool = ThreadPoolExecutor(threads, thread_name_prefix=f"triplewire-{name}")
        self._free_threads = asyncio.Semaphore(threads)
        self._remaining_capacity = threads + max_waiting

    @asynccontextmanager
    async def acquire_slot(self) -> AsyncIterator[_PoolSlot]:
        """Wait for a free thread, in first-come order, and hold it for the duration of the block.

        Raises:
            TooManyRequests: The queue is full.
        """
        if not self._remaining_capacity:
            raise TooManyRequests("too many clients log in or register at once; try again in a second")
        self._remaining_capacity -= 1
        try:
            await self._free_threads.acquire()
        except BaseException:
            self._remaining_capacity += 1
            raise
        slot = _PoolSlot(self._pool)
        try:
            yield slot
        finally:
            slot.release_when_idle(self._release_slot)

    def _release_slot(self) -> None:
        self._free_threads.release()
        self._remaining_capacity += 1

    async def run(self, function: Callable[P, R], *args: P.args, **kwargs: P.kwargs) -> R:
        """Wait for a free thread and call `function` in it.

        Raises:
            TooManyRequests: The queue is full.
        """
        async with self.acquire_slot() as slot:
            return await slot.run(function, *args, **kwargs)

    def close(self) -> None:
        """Cancel the queued calls, and wait for the running calls to finish."""
        self._pool.shutdown(wait=True, cancel_futures=True)


@dataclass(frozen=True, slots=True)
class AuthenticatedClient:
    """A client that has presented its secret, with the hash that was stored for that secret at the time."""

    client_id: str
    secret_hash: str = field(repr=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class AuthorizationComponents:
    """The dependencies and settings of an `AuthorizationServer`.

    Attributes:
        on_revocation: Called after a client or token was revoked.
        issuer: The broker's URL, on which all published URLs are based.
        max_token_lifetime_s: The longest time for which a token is valid.
        body_timeout_s: Maximum time for a request body to arrive.
    """

    clients: ClientDatabase
    secrets: SecretHasher
    registration: RegistrationPolicy
    attempts: FailedAttemptLimiter
    grants: TokenGranter
    tokens: TokenIssuer
    keys: SigningKeyStore
    on_revocation: Callable[[], None]
    issuer: str
    max_token_lifetime_s: float = 3600.0
    body_timeout_s: float = 60.0


class AuthorizationServer:
    """The OAuth authorization server. Its methods run on the event loop, and do blocking work in threads."""

    def __init__(self, components: AuthorizationComponents) -> None:
        self.components = components
        self._hashing_pool = BoundedPool("secrets", _HASHING_THREADS, _MAX_WAITING_HASHES)
        # A single thread keeps the calls in order, so that no token is issued to a client that was already revoked.
        self.database_pool = BoundedPool("clients", 1, _MAX_WAITING_DATABASE_CALLS)

    def close(self) -> None:
        """Shut down the thread pools."""
        self._hashing_pool.close()
        self.database_pool.close()

    async def register(self, identity: str, address: str, *, local: bool = False) -> tuple[str, str]:
        """Register an identity as a client. Return its client_id and its secret, of which only a hash is stored.

        `local` means that the request comes from this machine.

        Raises:
            RequestError: The identity is not a valid name (invalid_client_metadata).
            Unauthorized: The identity may not register, or is already registered (not_authorized_identity).
            Overloaded: There are too many failed attempts, waiting requests or clients.
            EngineError: The client cannot be stored.
        """
        components, allows_reregistration = (
            self.components,
            self.components.registration.allows_reregistration,
        )
        components.attempts.check(address)
        try:
            components.registration.check_identity(identity, local=local)
            if components.registration.is_test_client(identity):
                return identity, identity
            async with self.database_pool.acquire_slot() as slot:
                components.attempts.check(address)  # again: requests ahead in the queue may have failed
                await slot.run(
                    components.clients.check_can_register,
                    identity,
                    allow_reregistration=allows_reregistration,
                )
            secret = components.secrets.generate_secret()
            secret_hash = await self._hashing_pool.run(components.secrets.hash, secret)
            await self.database_pool.run(
                components.clients.add, identity, secret_hash, allow_reregistration=allows_reregistration
            )
        except Unauthorized:
            components.attempts.record_failure(address)
            raise
        log.info("client %r registered from %s", identity, address)
        return identity, secret

    async def authenticate(
        self, candidates: list[tuple[str, str]], address: str
    ) -> AuthenticatedClient | None:
        """Authenticate a client by one of several interpretations of its client_id and secret. Return None if that fails.

        A client that recently presented the right secret is accepted even if its address has too many failed
        attempts. Otherwise an attacker could lock out all clients behind the same proxy.

        Raises:
            TooManyRequests: The address has too many failed attempts, or too many clients are logging in.
        """
        components = self.components
        client, client_id, secret = await self._choose_credentials(candidates)
        if components.registration.is_test_client(client_id):
            components.attempts.check(address)
            if components.registration.is_test_secret(secret):
                return AuthenticatedClient(client_id, "")
            self._record_failed_login(client, address)
            return None
        if client is not None and components.secrets.matches_cached(client_id, client.secret_hash, secret):
            return AuthenticatedClient(client_id, client.secret_hash)
        async with self._hashing_pool.acquire_slot() as slot:
            components.attempts.check(address)  # only now: requests ahead in the queue may have failed
            secret_hash = None if client is None else client.secret_hash
            is_correct = await slot.run(components.secrets.matches, secret_hash, secret)
            if secret_hash is None or not is_correct:
                self._record_failed_login(client, address)
                return None
        components.secrets.cache_match(client_id, secret_hash, secret)
        return AuthenticatedClient(client_id, secret_hash)

    async def _choose_credentials(
        self, candidates: list[tuple[str, str]]
    ) -> tuple[RegisteredClient | None, str, str]:
        """Return the first candidate with a known client, or else the first, so that one secret is hashed."""
        for client_id, secret in candidates:
            client = await self.database_pool.run(self.components.clients.find, client_id)
            if client is not None or self.components.registration.is_test_client(client_id):
                return client, client_id, secret
        return None, *candidates[0]

    def _record_failed_login(self, client: RegisteredClient | None, address: str) -> None:
        """Count and log a failed login."""
        self.components.attempts.record_failure(address)
        # The ID of an unknown client is not logged, because it could be a secret sent in the wrong field.
        name = "an unknown client" if client is None else repr(client.client_id)
        log.info("wrong secret from %s for %s", address, name, extra=FAILURE)

    async def issue_token(
        self, login: AuthenticatedClient, requested_scopes: frozenset[Scope] | None = None
    ) -> TokenGrantResult:
        """Issue a token to an authenticated client.

        Raises:
            RequestError: The client may not have such a token (invalid_scope or invalid_grant).
            Unauthorized: The client was revoked or got a new secret after it authenticated (invalid_client).
        """
        return await self.database_pool.run(self._issue_token_blocking, login, requested_scopes)

    def _issue_token_blocking(
        self, login: AuthenticatedClient, requested_scopes: frozenset[Scope] | None
    ) -> TokenGrantResult:
        if not self.components.registration.is_test_client(login.client_id):
            client = self.components.clients.find(login.client_id)
            if client is None or client.secret_hash != login.secret_hash:
                raise Unauthorized("the client or its secret is wrong", code="invalid_client")
        return self.components.grants.grant(login.client_id, requested_scopes)

    async def revoke_token(self, login: AuthenticatedClient, token: str) -> None:
        """Revoke one of the client's own tokens. An invalid token is ignored (RFC 7009, 2.2).

        Raises:
            RequestError: The token belongs to another client (invalid_grant).
        """
        try:
            claims = self.components.tokens.verify(token)
        except Unauthorized:
            return
        if claims.client != login.client_id:
            raise RequestError("the token is another client's", code="invalid_grant")
        await self.revoke_jti(login.client_id, claims.jti, claims.expires)

    async def revoke_jti(self, client_id: str, jti: str, expires: float) -> None:
        """Revoke the token with the ID `jti`, which would otherwise be valid until `expires`."""
        await self.database_pool.run(self.components.clients.revoke_token, client_id, jti, expires)
        log.info("token %.100r of client %r is revoked", jti, client_id)
        self.components.on_revocation()

    async def revoke_client(self, client_id: str, *, readmit: bool) -> None:
        """Revoke a client's secret and all its tokens. With `readmit`, its identity may register again.

        Raises:
            NotFound: The client does not exist.
        """
        await self.database_pool.run(self.components.clients.revoke, client_id, readmit=readmit)
        self.components.secrets.evict(client_id)
        log.info("client %r is revoked", client_id)
        self.components.on_revocation()
