"""The authorization server, which registers and authenticates clients, and issues and revokes their tokens."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any, ParamSpec, TypeVar

from triplewire.broker.errors import RequestError, TooManyRequests, Unauthorized
from triplewire.broker.rights import Scope
from triplewire.broker.security.clients import ClientRegistry, RegisteredClient
from triplewire.broker.security.invitations import Invitation
from triplewire.broker.security.keys import SigningKeys
from triplewire.broker.security.passwords import Credentials, PasswordLogin
from triplewire.broker.security.registration import RegistrationPolicy
from triplewire.broker.security.secrets import FailedAttemptLimiter, RefusedLogins, SecretHasher
from triplewire.broker.security.tokens import TokenGranter, TokenGrantResult, TokenIssuer
from triplewire.broker.telemetry.logs import FAILED_REQUEST_LOG_EXTRA

P = ParamSpec("P")
R = TypeVar("R")
log = logging.getLogger("triplewire.gates.oauth")

# Hashing a secret takes 20 MiB and 30 ms. Two threads leave capacity for other work, and a full queue takes two
# seconds.
_SECRET_HASHING_THREAD_COUNT = 2
_MAX_QUEUED_SECRET_HASHES = 100
_MAX_WAITING_DATABASE_CALLS = 1000


class _ReservedPoolThread:
    """A reservation of one thread in a `BoundedThreadPool`, on which its holder can run several calls in turn."""

    def __init__(self, pool: ThreadPoolExecutor) -> None:
        self._pool = pool
        self._last_call_future: asyncio.Future[Any] | None = None

    async def run(self, function: Callable[P, R], *args: P.args, **kwargs: P.kwargs) -> R:
        """Call `function` in a thread. Once started, the call completes even if the caller is cancelled."""
        loop = asyncio.get_running_loop()
        future = loop.run_in_executor(self._pool, lambda: function(*args, **kwargs))
        self._last_call_future = future
        return await asyncio.shield(future)

    def release_when_idle(self, release: Callable[[], None]) -> None:
        """Call `release` once the last call on this thread has finished, even if its caller was cancelled."""

        def on_done(future: asyncio.Future[Any]) -> None:
            if not future.cancelled():
                future.exception()  # retrieve the exception, so that asyncio does not log it
            release()

        if self._last_call_future is None or self._last_call_future.done():
            release()
        else:
            self._last_call_future.add_done_callback(on_done)


class BoundedThreadPool:
    """A thread pool with a bounded queue, for blocking work such as hashing secrets and writing to disk."""

    def __init__(self, name: str, threads: int, max_waiting: int) -> None:
        self._pool = ThreadPoolExecutor(threads, thread_name_prefix=f"triplewire-{name}")
        self._free_thread_semaphore = asyncio.Semaphore(threads)
        self._remaining_capacity = threads + max_waiting

    @asynccontextmanager
    async def reserve_thread(self) -> AsyncIterator[_ReservedPoolThread]:
        """Wait for a free thread, in first-come order, and hold it for the duration of the block.

        Raises:
            TooManyRequests: The queue is full.
        """
        if not self._remaining_capacity:
            raise TooManyRequests("too many concurrent logins and registrations; try again in a second")
        self._remaining_capacity -= 1
        try:
            await self._free_thread_semaphore.acquire()
        except BaseException:
            self._remaining_capacity += 1
            raise
        slot = _ReservedPoolThread(self._pool)
        try:
            yield slot
        finally:
            slot.release_when_idle(self._release_thread)

    def _release_thread(self) -> None:
        self._free_thread_semaphore.release()
        self._remaining_capacity += 1

    async def run(self, function: Callable[P, R], *args: P.args, **kwargs: P.kwargs) -> R:
        """Wait for a free thread and call `function` in it.

        Raises:
            TooManyRequests: The queue is full.
        """
        async with self.reserve_thread() as slot:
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
        on_revocation: Called after a client or token was revoked, or a secret may have been replaced.
        issuer: The broker's URL, on which all published URLs are based.
        address_key: The public key with which the brokers of the cluster vouch for their addresses.
        max_token_lifetime_s: The longest time for which a token is valid.
        body_timeout_s: Maximum time for a request body to arrive.
        catch_up: If brokers share the clients and keys, a function that waits for the latest changes of the others.
    """

    client_database: ClientRegistry
    secret_hasher: SecretHasher
    registration_policy: RegistrationPolicy
    failed_attempt_limiter: FailedAttemptLimiter
    token_granter: TokenGranter
    token_issuer: TokenIssuer
    signing_key_store: SigningKeys
    on_revocation: Callable[[], None]
    issuer: str
    address_key: str = ""
    max_token_lifetime_s: float = 3600.0
    body_timeout_s: float = 60.0
    catch_up: Callable[[], Awaitable[None]] | None = None


class AuthorizationServer:
    """The OAuth authorization server. Its methods run on the event loop, and do blocking work in threads.

    Attributes:
        owner_key: The secret with which the user who runs the broker has all rights.
        find_page_url: Returns the URL of the web interface for sign-in links, or "" if it is unknown. It may block.
    """

    def __init__(self, components: AuthorizationComponents) -> None:
        self.components = components
        self.owner_key = SecretHasher.generate_secret()
        self.find_page_url: Callable[[], str] = lambda: ""
        self._refused_logins = RefusedLogins()
        self._secret_hashing_pool = BoundedThreadPool(
            "secrets", _SECRET_HASHING_THREAD_COUNT, _MAX_QUEUED_SECRET_HASHES
        )
        # A single thread keeps the calls in order, so that no token is issued to a client that was already revoked.
        self.database_thread_pool = BoundedThreadPool("clients", 1, _MAX_WAITING_DATABASE_CALLS)
        # In a cluster, a change can wait long for the writer, and must not hold up logins.
        self.change_thread_pool = (
            self.database_thread_pool
            if components.catch_up is None
            else BoundedThreadPool("changes", 1, _MAX_WAITING_DATABASE_CALLS)
        )

    def close(self) -> None:
        """Shut down the thread pools."""
        self._secret_hashing_pool.close()
        self.database_thread_pool.close()
        self.change_thread_pool.close()

    async def catch_up(self) -> None:
        """Wait for the clients and keys that other brokers have just changed, if this broker is part of a cluster."""
        if self.components.catch_up is not None:
            await self.components.catch_up()

    async def register_client(
        self, identity: str, address: str, *, local: bool = False, by_owner: bool = False
    ) -> tuple[str, str]:
        """Register an OAuth client named `identity`, and return its client_id and a new secret.

        Only a hash of the secret is stored.

        `local` means that the request comes from this machine, and `by_owner` that it has the owner's key.

        Raises:
            RequestError: The identity is not a valid name (invalid_client_metadata).
            Unauthorized: The identity may not register, or is already registered (not_authorized_identity).
            Overloaded: There are too many failed attempts, waiting requests or clients.
            EngineError: The client cannot be stored.
        """
        components = self.components
        allows_reregistration = self.components.registration_policy.allows_reregistration
        components.failed_attempt_limiter.check_address_not_blocked(address)
        try:
            components.registration_policy.check_identity_may_register(identity, local=local, by_owner=by_owner)
            await self.catch_up()
            if components.registration_policy.is_test_client(identity):
                return identity, identity
            async with self.database_thread_pool.reserve_thread() as slot:
                # Check again, because requests ahead in the queue may have failed.
                components.failed_attempt_limiter.check_address_not_blocked(address)
                await slot.run(
                    components.client_database.check_can_register,
                    identity,
                    allow_reregistration=allows_reregistration,
                )
            secret = components.secret_hasher.generate_secret()
            secret_hash = await self._secret_hashing_pool.run(components.secret_hasher.hash, secret)
            await self.change_thread_pool.run(
                components.client_database.register_client,
                identity,
                secret_hash,
                allow_reregistration=allows_reregistration,
            )
        except Unauthorized:
            components.failed_attempt_limiter.record_failure(address)
            raise
        if allows_reregistration:
            components.on_revocation()
        log.info("client %r registered from %s", identity, address)
        return identity, secret

    async def authenticate(self, candidates: list[tuple[str, str]], address: str) -> AuthenticatedClient | None:
        """Verify a client's ID and secret, and return the client, or None if they are wrong.

        `candidates` are the possible decodings of the credentials, as pairs of client_id and secret.

        A client that recently presented the right secret is accepted even if its address has too many failed
        attempts. Otherwise an attacker could lock out all clients behind the same proxy. Wrong credentials count as
        one attempt, however often they are repeated.

        Raises:
            TooManyRequests: The address has too many failed attempts, or too many clients are logging in.
        """
        components = self.components
        await self.catch_up()
        client, client_id, secret = await self._choose_known_client_credentials(candidates)
        if components.registration_policy.is_test_client(client_id):
            components.failed_attempt_limiter.check_address_not_blocked(address)
            if components.registration_policy.is_test_client_secret(secret):
                return AuthenticatedClient(client_id, "")
            self._record_failed_login(client, candidates, address)
            return None
        if login := self._recall_login(client, secret):
            return login
        async with self._secret_hashing_pool.reserve_thread() as slot:
            # Requests ahead in the queue may have verified the same secret, or may have failed.
            if login := self._recall_login(client, secret):
                return login
            components.failed_attempt_limiter.check_address_not_blocked(address)
            # An invited person has no secret, and takes as long to refuse as an unknown client.
            secret_hash = None if client is None or Invitation.parse(client.secret_hash) else client.secret_hash
            # Repeated wrong credentials do not count toward the limit on attempts, so skip the expensive hash for them.
            is_repeat = self._refused_logins.contains(candidates, _get_secret_version(client))
            is_correct = not is_repeat and await slot.run(components.secret_hasher.matches, secret_hash, secret)
            if secret_hash is None or not is_correct:
                self._record_failed_login(client, candidates, address)
                return None
        components.secret_hasher.cache_successful_verification(client_id, secret_hash, secret)
        return AuthenticatedClient(client_id, secret_hash)

    async def check_password(self, credentials: Credentials, address: str) -> PasswordLogin | None:
        """Authenticate a client that sends its secret in place of a token. The errors are those of `authenticate`."""
        login = await self.authenticate(credentials, address)
        if login is None:
            return None
        scopes = self.components.registration_policy.allowed_scopes(login.client_id)
        return PasswordLogin(self.components.issuer, login.client_id, scopes)

    async def knows_client(self, credentials: Credentials) -> bool:
        """Return whether the credentials name an active client of this server, whatever their secret."""
        client, _, _ = await self._choose_known_client_credentials(credentials)
        return client is not None

    def _recall_login(self, client: RegisteredClient | None, secret: str) -> AuthenticatedClient | None:
        """Return the client if `secret` is the one with which it has recently logged in."""
        hasher = self.components.secret_hasher
        if client is None or not hasher.matches_cached_verification(client.client_id, client.secret_hash, secret):
            return None
        return AuthenticatedClient(client.client_id, client.secret_hash)

    async def _choose_known_client_credentials(
        self, candidates: list[tuple[str, str]]
    ) -> tuple[RegisteredClient | None, str, str]:
        """Return the first pair of client ID and secret that names a known client, or else the first pair.

        Choosing one pair means that only one secret has to be hashed.
        """
        for client_id, secret in candidates:
            client = await self.database_thread_pool.run(self.components.client_database.find_active_client, client_id)
            if client is not None or self.components.registration_policy.is_test_client(client_id):
                return client, client_id, secret
        return None, *candidates[0]

    def _record_failed_login(self, client: RegisteredClient | None, credentials: Credentials, address: str) -> None:
        """Log a failed login, and count it unless it repeats an earlier one."""
        if self._refused_logins.add(credentials, _get_secret_version(client)):
            self.components.failed_attempt_limiter.record_failure(address)
        # The ID of an unknown client is not logged, because it could be a secret sent in the wrong field.
        name = "an unknown client" if client is None else repr(client.client_id)
        log.info("wrong secret from %s for %s", address, name, extra=FAILED_REQUEST_LOG_EXTRA)

    async def issue_token(
        self, login: AuthenticatedClient, requested_scopes: frozenset[Scope] | None = None
    ) -> TokenGrantResult:
        """Issue a token to an authenticated client.

        Raises:
            RequestError: The client may not have such a token (invalid_scope or invalid_grant).
            Unauthorized: The client was revoked or got a new secret after it authenticated (invalid_client).
        """
        return await self.database_thread_pool.run(self._issue_token_blocking, login, requested_scopes)

    def _issue_token_blocking(
        self, login: AuthenticatedClient, requested_scopes: frozenset[Scope] | None
    ) -> TokenGrantResult:
        if not self.components.registration_policy.is_test_client(login.client_id):
            client = self.components.client_database.find_active_client(login.client_id)
            if client is None or client.secret_hash != login.secret_hash:
                raise Unauthorized("the client ID or secret is wrong", code="invalid_client")
        return self.components.token_granter.grant(login.client_id, requested_scopes)

    async def revoke_token(self, login: AuthenticatedClient, token: str) -> None:
        """Revoke one of the client's own tokens. An invalid token is ignored (RFC 7009, 2.2).

        Raises:
            RequestError: The token belongs to another client (invalid_grant).
        """
        try:
            claims = self.components.token_issuer.verify(token)
        except Unauthorized:
            return
        if claims.client_id != login.client_id:
            raise RequestError("the token was issued to a different client", code="invalid_grant")
        await self.revoke_token_by_id(login.client_id, claims.jti, claims.expires_at)

    async def revoke_token_by_id(self, client_id: str, jti: str, expires: float) -> None:
        """Revoke the token with the ID `jti`, which would otherwise be valid until `expires`."""
        await self.change_thread_pool.run(self.components.client_database.revoke_token, client_id, jti, expires)
        log.info("token %.100r of client %r is revoked", jti, client_id)
        self.components.on_revocation()

    async def revoke_client(self, client_id: str, *, readmit: bool) -> None:
        """Revoke a client's secret and all its tokens. With `readmit`, its identity may register again.

        Raises:
            NotFound: The client does not exist.
        """
        await self.change_thread_pool.run(self.components.client_database.revoke_client, client_id, readmit=readmit)
        self.components.secret_hasher.evict_cached_verification(client_id)
        log.info("client %r is revoked", client_id)
        self.components.on_revocation()


def _get_secret_version(client: RegisteredClient | None) -> str:
    return "" if client is None else client.secret_hash
