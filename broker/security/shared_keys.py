"""Signing keys that all brokers of a cluster share. The writer creates them on schedule, and deletes expired ones."""

from __future__ import annotations

import asyncio
import time

from triplewire.broker.config import SecurityConfig
from triplewire.broker.errors import Overloaded

from .keys import MAX_ACTIVE_KEYS, SigningKey, SigningKeys
from .shared_entries import EntryChanges, EntryKind, SharedEntries


def plan_key_entry(key: SigningKey) -> EntryChanges:
    """Return the change that adds a signing key to the shared entries."""
    return {(EntryKind.SIGNING_KEY, key.kid): (key.created_at, key.private_key_pem().decode())}


class SharedSigningKeys(SigningKeys):
    """The signing keys in the shared entries."""

    def __init__(self, entries: SharedEntries, config: SecurityConfig) -> None:
        super().__init__(config, time.time)
        self._entries = entries
        self._stored_keys = entries.get_view(EntryKind.SIGNING_KEY)

    @property
    def current_signing_key(self) -> SigningKey:
        """The key that signs new tokens. Until the first writer has created one, this raises `Overloaded`."""
        if not (keys := self.list_active_keys()):
            raise Overloaded("the cluster has no signing key yet, because no broker has become the writer")
        return keys[-1]

    def list_active_keys(self) -> tuple[SigningKey, ...]:
        """Return the keys that may have signed tokens that are still valid, oldest first."""
        with self._keys_lock:
            loaded_keys = {key.kid: key for key in self._keys}
            keys = [
                (loaded_keys.get(kid) or SigningKey.from_pem(pem.encode(), created_at)).redate(created_at)
                for kid, (created_at, pem) in dict(self._stored_keys).items()
            ]
            self._keys = tuple(sorted(keys, key=lambda key: (key.created_at, key.kid)))
            return super().list_active_keys()

    def rotate(self) -> SigningKey:
        """Create a new key for all brokers, and wait until it is committed. Not for the event loop."""
        self._check_key_count()
        key = self._generate_key()
        self._entries.change_blocking(lambda: plan_key_entry(key))
        return key

    async def maintain(self) -> None:
        """Delete the expired keys, and create a key if the newest is missing, too old, or for another algorithm."""
        keys = self.list_active_keys()
        if pairs := self._plan_new_dates():
            dates = {name: value for _, key in pairs for name, value in plan_key_entry(key).items()}
            await self._entries.change(lambda: dates)
            keys = self.list_active_keys()
        config = self._config
        expired_ids = self._stored_keys.keys() - {key.kid for key in keys}
        changes: EntryChanges = {(EntryKind.SIGNING_KEY, kid): None for kid in expired_ids}
        is_due = (
            not keys or keys[-1].algorithm != config.algorithm or 0 < config.key_s <= time.time() - keys[-1].created_at
        )
        if is_due and len(keys) < MAX_ACTIVE_KEYS:
            changes |= plan_key_entry(await asyncio.to_thread(self._generate_key))
        await self._entries.change(lambda: changes)
