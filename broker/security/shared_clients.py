"""Registered clients and revocations that all brokers of a cluster share."""

from __future__ import annotations

import heapq
import time
from dataclasses import asdict

from triplewire.broker.config import SecurityConfig
from triplewire.broker.errors import NotFound

from .clients import (
    MAX_REVOKED_TOKENS,
    MIN_REVOCATION_RETENTION_S,
    RegisteredClient,
    check_client_count,
    check_may_register,
    compute_generation,
)
from .shared_entries import EntryChanges, EntryKind, SharedEntries


class SharedClientRegistry:
    """The `ClientRegistry` of a cluster. Its changes wait for the writer, and raise `Overloaded` if there is none."""

    def __init__(self, entries: SharedEntries, config: SecurityConfig) -> None:
        self._entries = entries
        self._max_clients = config.clients
        self._revocation_retention_s = max(config.token_s, MIN_REVOCATION_RETENTION_S)
        self._clients = entries.get_view(EntryKind.CLIENT)
        self._revoked_tokens = entries.get_view(EntryKind.REVOKED_TOKEN)
        self._cutoffs = entries.get_view(EntryKind.CUTOFF)

    def is_revoked(self, client_id: str, jti: str, generation: float) -> bool:
        """Return whether a token or its client was revoked."""
        client = self._clients.get(client_id)
        cutoff = self._cutoffs.get(client_id)
        return (
            jti in self._revoked_tokens
            or (client is not None and client["revoked_at"] is not None)
            or (cutoff is not None and generation <= cutoff[0])
        )

    def get_token_generation(self, client_id: str) -> float:
        """Return the generation for a client's new token or session."""
        return compute_generation(self._cutoffs.get(client_id))

    def find_client(self, client_id: str) -> RegisteredClient | None:
        """Return the client with this ID, even if it was revoked, or None if it is not registered."""
        fields = self._clients.get(client_id)
        return None if fields is None else RegisteredClient(**fields)

    def find_active_client(self, client_id: str) -> RegisteredClient | None:
        """Return the client with this ID, or None if it is not registered or was revoked."""
        client = self.find_client(client_id)
        return client if client is not None and client.revoked_at is None else None

    def list_clients(self, after: str = "", limit: int = 1000) -> list[RegisteredClient]:
        """Return up to `limit` clients with IDs greater than `after`, in order, including revoked clients."""
        clients = dict(self._clients)
        client_ids = heapq.nsmallest(limit, (client_id for client_id in clients if client_id > after))
        return [RegisteredClient(**clients[client_id]) for client_id in client_ids]

    def check_can_register(self, identity: str, *, allow_reregistration: bool = False) -> None:
        """Raise `Unauthorized` if the identity is already registered, or was revoked."""
        check_may_register(self.find_client(identity), allow_reregistration=allow_reregistration)

    def register_client(self, identity: str, secret_hash: str, *, allow_reregistration: bool = False) -> None:
        """Store a new client. Of several brokers that register the same identity at once, one succeeds."""

        def plan() -> EntryChanges:
            self.check_can_register(identity, allow_reregistration=allow_reregistration)
            if identity not in self._clients:
                check_client_count(len(self._clients), self._max_clients)
            client = RegisteredClient(identity, identity, secret_hash, time.time())
            return {(EntryKind.CLIENT, identity): asdict(client)}

        self._entries.change_blocking(plan)

    def replace_secret_hash(self, client_id: str, old_hash: str, new_hash: str) -> bool:
        """Replace the hash of an active client if it is still `old_hash`. Of several brokers that try, one succeeds."""
        is_replaced = False

        def plan() -> EntryChanges:
            nonlocal is_replaced
            client = self.find_active_client(client_id)
            # The hash is already the new one if an earlier attempt was committed without a confirmation.
            is_replaced = client is not None and client.secret_hash in {old_hash, new_hash}
            if client is None or client.secret_hash != old_hash:
                return {}
            return {(EntryKind.CLIENT, client_id): asdict(client) | {"secret_hash": new_hash}}

        self._entries.change_blocking(plan)
        return is_replaced

    def revoke_client(self, client_id: str, *, readmit: bool = False) -> None:
        """Revoke a client's secret and all its tokens. Raise `NotFound` if there is no such client."""

        def plan() -> EntryChanges:
            if (client := self._clients.get(client_id)) is None:
                raise NotFound("no client of that id is registered here")
            revoked_client = client | {"revoked_at": client["revoked_at"] or time.time()}
            return {(EntryKind.CLIENT, client_id): revoked_client, **self._plan_cutoff(client_id)}

        self._entries.change_blocking(plan)
        if readmit:  # a second step, whose cutoff covers the tokens that were issued during the first
            self._entries.change_blocking(lambda: {(EntryKind.CLIENT, client_id): None, **self._plan_cutoff(client_id)})

    def revoke_token(self, client_id: str, jti: str, expires: float) -> None:
        """Revoke one token of a client. The revocation is retained until the token `expires`."""

        def plan() -> EntryChanges:
            if expires <= time.time() or jti in self._revoked_tokens:
                return {}
            if len(self._revoked_tokens) >= MAX_REVOKED_TOKENS:
                return self._plan_cutoff(client_id)
            return {(EntryKind.REVOKED_TOKEN, jti): expires}

        self._entries.change_blocking(plan)

    def plan_purge(self, now: float) -> EntryChanges:
        """Return the deletions of the revocations whose tokens had all expired at `now`.

        A registered client's cutoff stays, because a clock that was behind may have dated it.
        """
        tokens = [(EntryKind.REVOKED_TOKEN, jti) for jti, expires in self._revoked_tokens.items() if expires <= now]
        cutoffs = [
            (EntryKind.CUTOFF, client)
            for client, (_, expires) in self._cutoffs.items()
            if expires <= now and client not in self._clients
        ]
        return dict.fromkeys(tokens + cutoffs)

    def _plan_cutoff(self, client_id: str) -> EntryChanges:
        before = max(time.time(), self.get_token_generation(client_id))
        return {(EntryKind.CUTOFF, client_id): (before, before + self._revocation_retention_s)}
