"""The encrypted entries in which the brokers of a cluster share their clients, revocations and signing keys."""

from __future__ import annotations

import asyncio
import concurrent.futures
from collections import defaultdict
from collections.abc import Callable, Mapping
from enum import StrEnum
from typing import Any, TypeAlias

from triplewire.broker.errors import ShuttingDown
from triplewire.broker.model.shared_state import SharedState, StateChanges

from .cluster_key import ClusterKey

SECURITY_NAMESPACE = "security"


class EntryKind(StrEnum):
    """The part of an entry's key before the slash. The comments give the rest of the key, and the value."""

    CLIENT = "client"  # client ID: the fields of `RegisteredClient`
    REVOKED_TOKEN = "token"  # noqa: S105 - token ID: when the token expires
    # Client ID: the time up to which its tokens are revoked, and when they have all expired.
    CUTOFF = "cutoff"
    SIGNING_KEY = "key"  # key ID: the creation time, and the private key as PEM
    # Digest of the session key of a broker that has joined the cluster: that key, and until when it is accepted.
    EARLIER_SESSION_KEY = "session"
    IMPORT = "import"  # digest of a `security.directory` whose content is shared: true


# The value None deletes an entry.
EntryChanges: TypeAlias = dict[tuple[EntryKind, str], Any]


def encrypt_entries(cluster_key: ClusterKey, entries: EntryChanges) -> dict[str, str | None]:
    """Return entries as the shared state has them."""
    values = {f"{kind}/{name}": value for (kind, name), value in entries.items()}
    return {key: None if value is None else cluster_key.encrypt(key, value) for key, value in values.items()}


class SharedEntries:
    """This broker's decrypted copy of the entries. The event loop changes it, and any thread may read it.

    Attributes:
        on_revocation: Called on the event loop when a token or a secret may have become invalid.
        unreadable_keys: The keys of the entries that the cluster key does not decrypt.
    """

    def __init__(self, cluster_key: ClusterKey) -> None:
        self.on_revocation: Callable[[], None] = lambda: None
        self.unreadable_keys: set[str] = set()
        self._cluster_key = cluster_key
        self._ciphertexts: dict[str, str] = {}
        self._values: defaultdict[str, dict[str, Any]] = defaultdict(dict)
        self._closed: concurrent.futures.Future[None] = concurrent.futures.Future()
        self._state: SharedState
        self._loop: asyncio.AbstractEventLoop

    def attach(self, state: SharedState) -> None:
        """Load the entries, and follow their changes from now on."""
        self._state = state
        self._loop = asyncio.get_running_loop()
        state.watch(SECURITY_NAMESPACE, self._apply)

    def get_view(self, kind: EntryKind) -> Mapping[str, Any]:
        """Return a live view of the values of one kind. Other threads than the event loop must copy it to iterate."""
        return self._values[kind]

    async def change(self, plan: Callable[[], EntryChanges]) -> None:
        """Commit the changes that `plan` returns. If another broker changes one of those entries first, plan again.

        Raises:
            Overloaded: No writer has confirmed the changes in time.
        """
        while changes := encrypt_entries(self._cluster_key, plan()):
            expected = {key: self._ciphertexts.get(key) for key in changes}
            if await self._state.compare_and_set(SECURITY_NAMESPACE, expected, changes):
                return

    def change_blocking(self, plan: Callable[[], EntryChanges]) -> None:
        """Call `change` from another thread than the event loop, and wait for it.

        Raises:
            ShuttingDown: `close` was called meanwhile.
        """
        future = asyncio.run_coroutine_threadsafe(self.change(plan), self._loop)
        concurrent.futures.wait([future, self._closed], return_when=concurrent.futures.FIRST_COMPLETED)
        if future.cancel():
            raise ShuttingDown("the broker is shutting down")
        future.result()

    def close(self) -> None:
        """Release the threads that wait for the event loop, so that the event loop can wait for them to exit."""
        self._closed.set_result(None)

    def _apply(self, changes: StateChanges) -> None:
        replaces_client = any(key.startswith(EntryKind.CLIENT) and key in self._ciphertexts for key in changes)
        for key, ciphertext in changes.items():
            kind, _, name = key.partition("/")
            self.unreadable_keys.discard(key)
            if ciphertext is None:
                self._ciphertexts.pop(key, None)
                self._values[kind].pop(name, None)
                continue
            self._ciphertexts[key] = ciphertext
            try:
                self._values[kind][name] = self._cluster_key.decrypt(key, ciphertext)
            except ValueError:
                self.unreadable_keys.add(key)
        if replaces_client or any(key.startswith((EntryKind.REVOKED_TOKEN, EntryKind.CUTOFF)) for key in changes):
            self.on_revocation()
