"""Security across the brokers that share a journal in Kafka.

Every broker has a copy of the clients, revocations and signing keys, so it logs clients in and verifies tokens by
itself, also while Kafka is down. Changes go through the writer. A copy can lag by a moment, so a broker catches up
before it checks a client's secret, and before it refuses a token for its unknown key.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import json
import logging
import sys
import time
from collections.abc import AsyncIterator, Callable
from dataclasses import asdict
from functools import partial
from pathlib import Path
from typing import Any

from triplewire.broker.config import SecurityConfig
from triplewire.broker.errors import BrokerError, ConfigError, Unauthorized
from triplewire.broker.model.shared_state import SharedState
from triplewire.broker.rights import Access
from triplewire.broker.runtime.supervisor import Supervisor

from .authority import PEER_ACCESS, Authority
from .clients import DATABASE_FILE_NAME, OAuthClientDatabase
from .cluster_key import PEER_TOKEN_PREFIX, ClusterKey
from .jws import Jws
from .keys import SigningKeyStore
from .sessions import SESSION_IDLE_S, read_session_key
from .shared_clients import SharedClientRegistry
from .shared_entries import EntryChanges, EntryKind, SharedEntries
from .shared_keys import SharedSigningKeys, plan_key_entry

log = logging.getLogger("triplewire.broker.security")

_MAINTENANCE_INTERVAL_S = 0.25
_PURGE_INTERVAL_S = 60.0
_RETRY_DELAY_S = 5.0
_FIRST_KEY_TIMEOUT_S = 30.0
_ENTRIES_PER_IMPORT = 200


class ClusterSecurity:
    """The security components that a broker shares with the others."""

    def __init__(self, config: SecurityConfig, topic: str) -> None:
        """Read the cluster key, and what `security.directory` holds from earlier use. Raises `ConfigError`."""
        self.key = ClusterKey(config.cluster_key, topic)
        self.entries = SharedEntries(self.key)
        self.clients = SharedClientRegistry(self.entries, config)
        self.signing_keys = SharedSigningKeys(self.entries, config)
        self._local_entries = read_local_entries(config)
        self._is_ready = asyncio.Event()
        self._state: SharedState

    @contextlib.asynccontextmanager
    async def running(
        self, supervisor: Supervisor, state: SharedState, is_writer: Callable[[], bool]
    ) -> AsyncIterator[None]:
        """Follow and maintain the shared entries while the block runs. Raise `ConfigError` if the key does not fit."""
        self._state = state
        self.entries.attach(state)
        if problem := self.describe_problem():
            raise ConfigError(problem)
        async with supervisor.running("sharing the clients and keys", partial(self._maintain_periodically, is_writer)):
            with contextlib.closing(self.entries):
                yield

    def describe_problem(self) -> str:
        """Return why this broker cannot read all shared entries, or an empty string."""
        if not self.entries.unreadable_keys:
            return ""
        return "security.cluster_key is not the key with which the clients and signing keys in Kafka are encrypted"

    def list_session_keys(self) -> list[bytes]:
        """Return the cluster's session key, and those of brokers that have joined while their sessions may last."""
        earlier_keys = dict(self.entries.get_view(EntryKind.EARLIER_SESSION_KEY)).values()
        return [self.key.session_key, *(bytes.fromhex(key) for key, until in earlier_keys if time.time() < until)]

    async def catch_up(self) -> None:
        """Wait briefly for the latest changes. In a new cluster, also wait for the first signing key."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_FIRST_KEY_TIMEOUT_S):
                await self._is_ready.wait()
        await self._state.catch_up()

    async def _maintain_periodically(self, is_writer: Callable[[], bool]) -> None:
        purge_at = 0.0
        while True:
            try:
                await self._import_local_entries()
                if is_writer() and not self.describe_problem():
                    await self.signing_keys.maintain()
                    if time.monotonic() >= purge_at:
                        # The margin is for brokers whose clocks are behind.
                        await self.entries.change(partial(self.clients.plan_purge, time.time() - _PURGE_INTERVAL_S))
                        purge_at = time.monotonic() + _PURGE_INTERVAL_S
            except BrokerError as error:
                log.warning("cannot update the shared clients and keys: %s", error)
                await asyncio.sleep(_RETRY_DELAY_S)
            if self.signing_keys.list_active_keys():
                self._is_ready.set()
            await asyncio.sleep(_MAINTENANCE_INTERVAL_S)

    async def _import_local_entries(self) -> None:
        """Share the content of `security.directory` once, so that a client that was deleted later does not return."""
        if not self._local_entries:
            return
        items = list(self._local_entries.items())
        clients = [item for item in items if item[0][0] is EntryKind.CLIENT]
        digest = hashlib.sha256(json.dumps(clients).encode()).hexdigest()
        if digest not in self.entries.get_view(EntryKind.IMPORT):
            items.append(((EntryKind.IMPORT, digest), True))
            for start in range(0, len(items), _ENTRIES_PER_IMPORT):
                await self.entries.change(partial(self._plan_import, items[start : start + _ENTRIES_PER_IMPORT]))
            log.info("shared the %d clients of security.directory with the cluster", len(clients))
        self._local_entries = {}

    def _plan_import(self, items: list[tuple[tuple[EntryKind, str], Any]]) -> EntryChanges:
        """Select the entries that the cluster lacks. Only a revocation replaces an existing entry."""
        changes: EntryChanges = {}
        for (kind, name), value in items:
            shared_value = self.entries.get_view(kind).get(name)
            if (
                shared_value is None
                or (kind is EntryKind.CLIENT and value["revoked_at"] is not None)
                or (kind is EntryKind.CUTOFF and value[0] > shared_value[0])
            ):
                changes[kind, name] = value
            elif kind is EntryKind.CLIENT and value != shared_value:
                log.warning("the client %r also registered at another broker, whose secret is the valid one", name)
        return changes


def read_local_entries(config: SecurityConfig) -> EntryChanges:
    """Read `security.directory`. The keys come last, so that no token is valid before its revocation is shared."""
    directory = Path(config.directory)
    if not config.directory or not (directory / DATABASE_FILE_NAME).exists():
        return {}
    with contextlib.closing(OAuthClientDatabase(directory)) as database:
        clients = database.list_clients(limit=sys.maxsize)
        revoked_tokens, cutoffs = database.export_revocations()
    entries: EntryChanges = {(EntryKind.CLIENT, client.client_id): asdict(client) for client in clients}
    entries |= {(EntryKind.REVOKED_TOKEN, jti): expires for jti, expires in revoked_tokens.items()}
    entries |= {(EntryKind.CUTOFF, client_id): cutoff for client_id, cutoff in cutoffs.items()}
    for key in SigningKeyStore(directory, config).list_active_keys():
        entries |= plan_key_entry(key)
    if session_key := read_session_key(directory):
        name = hashlib.sha256(session_key).hexdigest()
        entries[EntryKind.EARLIER_SESSION_KEY, name] = (session_key.hex(), time.time() + SESSION_IDLE_S)
    return entries


class ClusterAuthority:
    """An `Authority` that also accepts the other brokers, and tokens whose signing key is still on its way."""

    def __init__(self, authority: Authority, cluster: ClusterSecurity) -> None:
        self._authority = authority
        self._cluster = cluster

    def get_cached_token_access(self, token: str) -> Access | None:
        """Return the permissions of a client's token that was verified earlier and is still valid, or None."""
        return self._authority.get_cached_token_access(token)

    async def verify_token(self, token: str | None) -> Access:
        """Verify the token of a client or of another broker, and return the permissions that it grants."""
        if token and token.startswith(PEER_TOKEN_PREFIX):
            self._cluster.key.verify_peer_token(token)
            return PEER_ACCESS
        try:
            return await self._authority.verify_token(token)
        except Unauthorized:
            if not token or self._cluster.signing_keys.find(Jws.parse(token).kid or "") is not None:
                raise
        await self._cluster.catch_up()
        return await self._authority.verify_token(token)

    def get_anonymous_access(self, address: str | None) -> Access | None:
        """Return the permissions of a caller without a login, or None if it needs one."""
        return self._authority.get_anonymous_access(address)

    def revalidate_access(self, access: Access) -> Access | None:
        """Return a client's current permissions, or None if its token has expired or was revoked."""
        return self._authority.revalidate_access(access)

    def add_permission_change_listener(self, changed: Callable[[], None]) -> Callable[[], None]:
        """Register a callback for revocations and permission changes, and return a function that unregisters it."""
        return self._authority.add_permission_change_listener(changed)
