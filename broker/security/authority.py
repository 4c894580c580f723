"""Interfaces through which the gates authenticate a bearer token and learn what it permits."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from triplewire.broker.rights import UNRESTRICTED_ACCESS, Access, Scope

# The access of another broker of the cluster. It has no client ID, so the quotas of clients do not apply to it.
PEER_ACCESS = Access("", frozenset({Scope.UPDATE, Scope.ADMIN}))


class Authenticator(Protocol):
    """The interface for turning a bearer token into its client's identity and permissions. Event loop only."""

    def get_cached_token_access(self, token: str) -> Access | None:
        """Return the permissions of a token that was verified earlier and is still valid, or None. Costs one lookup."""

    async def verify_token(self, token: str | None) -> Access:
        """Verify a bearer token and return the permissions it grants. `token` is None if the request has none.

        This may have to fetch the keys of an external identity provider.

        Raises:
            Unauthorized: The token is missing, invalid, expired or revoked.
            Overloaded: The token cannot be verified at the moment.
        """

    def add_permission_change_listener(self, changed: Callable[[], None]) -> Callable[[], None]:
        """Register a callback for revocations and permission changes, and return a function that unregisters it."""


class Authority(Authenticator, Protocol):
    """An `Authenticator` that can also check whether the permissions it granted for a token still hold."""

    def revalidate_access(self, access: Access) -> Access | None:
        """Return `access` with its current scopes and rights, or None if its token has expired or was revoked."""

    def get_anonymous_access(self, address: str | None) -> Access | None:
        """Return the permissions of a caller at `address` that has sent no login, or None to leave that to the token.

        With authentication, `verify_token` refuses such a caller, so a gate is closed to it unless the gate asks here.
        """


async def authenticate(authenticator: Authenticator, token: str | None) -> Access:
    """Return the permissions that a token grants, from the cache if possible and otherwise by verifying the token.

    Raises:
        Unauthorized: The token is missing, invalid, expired or revoked.
        Overloaded: The token cannot be verified at the moment.
    """
    cached = authenticator.get_cached_token_access(token) if token is not None else None
    return cached if cached is not None else await authenticator.verify_token(token)


class RevocationList(Protocol):
    """Interface for checking whether a token was revoked before its expiry."""

    def is_revoked(self, client_id: str, jti: str, generation: float) -> bool:
        """Return whether a token or its client was revoked, without I/O.

        For a token without a `generation`, pass its time of issue, in seconds since the epoch.
        """


class AllowAllAuthority:
    """The token checker used when security is disabled, which grants full access to every client."""

    def get_cached_token_access(self, token: str) -> Access | None:
        """Return full access for any token."""
        return UNRESTRICTED_ACCESS

    async def verify_token(self, token: str | None) -> Access:
        """Return full access, with or without a token."""
        return UNRESTRICTED_ACCESS

    def get_anonymous_access(self, address: str | None) -> Access | None:
        """Return None, because `verify_token` admits a caller without a token too."""
        return None

    def revalidate_access(self, access: Access) -> Access | None:
        """Return `access` unchanged, because open access never expires."""
        return access

    def add_permission_change_listener(self, changed: Callable[[], None]) -> Callable[[], None]:
        """Ignore the callback, because open access never changes."""
        return lambda: None
