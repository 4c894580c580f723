"""Registered clients and revocations, stored in the SQLite file `clients.db`.

Revocations are checked for every token, so they are also held in memory. Everything else is read when a client logs
in. A revocation is durable before it is acknowledged. The file is locked while the broker runs, because a second
broker that used the file would miss revocations.

Revoking all tokens of a client sets its *cutoff*: the current time, or more if the previous cutoff is later. A token
or session carries a *generation*, which is just above the cutoff at its issue, and is revoked once the cutoff reaches
it. No step of the clock changes that order.
"""

from __future__ import annotations

import math
import os
import sqlite3
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from itertools import starmap
from pathlib import Path
from typing import Protocol

from triplewire.broker.errors import ConfigError, EngineError, NotFound, Overloaded, Unauthorized
from triplewire.broker.runtime.guarded_database import GuardedDatabase

from .authority import RevocationList
from .invitations import Invitation

DATABASE_FILE_NAME = "clients.db"
_SCHEMA_VERSION = 1
_SCHEMA = """
CREATE TABLE clients (
    client_id TEXT PRIMARY KEY, identity TEXT NOT NULL, secret_hash TEXT NOT NULL,
    registered_at REAL NOT NULL, revoked_at REAL
) STRICT, WITHOUT ROWID;
CREATE TABLE revoked_tokens (jti TEXT PRIMARY KEY, expires REAL NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE revoked_before (client_id TEXT PRIMARY KEY, before REAL NOT NULL, expires REAL NOT NULL)
STRICT, WITHOUT ROWID;
PRAGMA user_version = 1;
"""
_SELECT_CLIENTS = "SELECT client_id, identity, secret_hash, registered_at, revoked_at FROM clients"
# Beyond this many revoked tokens, revoking a token revokes all tokens of its client, which takes only one entry.
MAX_REVOKED_TOKENS = 100_000
_REVOCATION_PURGE_INTERVAL_S = 60.0
# Covers tokens that were issued with a longer lifetime, before the setting was changed.
MIN_REVOCATION_RETENTION_S = 30 * 24 * 3600.0


@dataclass(frozen=True, slots=True)
class RegisteredClient:
    """A registered OAuth client. Times are in seconds since the epoch."""

    client_id: str
    identity: str
    secret_hash: str = field(repr=False)
    registered_at: float
    revoked_at: float | None = None


class ClientRegistry(RevocationList, Protocol):
    """The interface to clients and revocations. `OAuthClientDatabase` documents the errors of its blocking methods."""

    def get_token_generation(self, client_id: str) -> float:
        """Return the generation for a client's new token or session, without I/O."""

    def find_client(self, client_id: str) -> RegisteredClient | None:
        """Return the client with this ID, even if it was revoked, or None if it is not registered."""

    def find_active_client(self, client_id: str) -> RegisteredClient | None:
        """Return the client with this ID, or None if it is not registered or was revoked."""

    def replace_secret_hash(self, client_id: str, old_hash: str, new_hash: str) -> bool:
        """Replace the hash of an active client if it is still `old_hash`, and return whether it was."""

    def list_clients(self, after: str = "", limit: int = 1000) -> list[RegisteredClient]:
        """Return up to `limit` clients with IDs greater than `after`, in order."""

    def check_can_register(self, identity: str, *, allow_reregistration: bool = False) -> None:
        """Check that `register_client` would accept `identity`."""

    def register_client(self, identity: str, secret_hash: str, *, allow_reregistration: bool = False) -> None:
        """Store a new client with the ID `identity`."""

    def revoke_client(self, client_id: str, *, readmit: bool = False) -> None:
        """Revoke a client's secret and all its tokens."""

    def revoke_token(self, client_id: str, jti: str, expires: float) -> None:
        """Revoke one token of a client."""


class OAuthClientDatabase:
    """Thread-safe database of registered clients and revocations.

    All methods except `is_revoked` and `get_token_generation` block on the disk, and must not run on the event loop.
    """

    def __init__(
        self,
        directory: Path,
        *,
        max_clients: int = 100_000,
        max_token_lifetime_s: float = 3600.0,
        lock_timeout_s: float = 5.0,
        wall_clock: Callable[[], float] = time.time,
        is_temporary: bool = False,
    ) -> None:
        """Open or create the database in `directory`, waiting up to `lock_timeout_s` for another broker to release it.

        Unless it `is_temporary`, the file is written again if someone deletes it.

        Raises:
            ConfigError: The file cannot be opened, has a newer schema, or is in use by another broker.
        """
        self._max_clients = max_clients
        self._revocation_retention_s = max(max_token_lifetime_s, MIN_REVOCATION_RETENTION_S)
        self._wall_clock = wall_clock
        self._path = directory / DATABASE_FILE_NAME
        try:
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            # SQLite gives its auxiliary files the same mode.
            os.close(os.open(self._path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600))
            self._path.chmod(0o600)
            connect = partial(_open_database, self._path, lock_timeout_s)
            self._database = GuardedDatabase(None if is_temporary else self._path, connect)
        except (OSError, sqlite3.Error) as error:
            raise ConfigError(f"security.directory: {self._path} can't be used: {error}") from error
        self._revoked_clients: set[str] = set()
        self._revoked_token_expiry_by_id: dict[str, float] = {}
        self._token_revocation_cutoff_by_client: dict[str, tuple[float, float]] = {}
        self._next_revocation_purge_at = 0.0
        try:
            self._load_revocations()
        except sqlite3.Error as error:
            self._database.close()
            raise ConfigError(f"security.directory: {self._path} can't be read: {error}") from error

    def _load_revocations(self) -> None:
        rows = self._database.execute("SELECT client_id FROM clients WHERE revoked_at IS NOT NULL")
        self._revoked_clients = {client_id for (client_id,) in rows}
        self._revoked_token_expiry_by_id = dict(self._database.execute("SELECT jti, expires FROM revoked_tokens"))
        self._token_revocation_cutoff_by_client = _select_cutoffs(self._database.connection)

    def close(self) -> None:
        """Close the database and release its lock."""
        self._database.close()

    def is_revoked(self, client_id: str, jti: str, generation: float) -> bool:
        """Return whether a token or its client was revoked, using only three lookups in memory."""
        if client_id in self._revoked_clients or jti in self._revoked_token_expiry_by_id:
            return True
        cutoff = self._token_revocation_cutoff_by_client.get(client_id)
        return cutoff is not None and generation <= cutoff[0]

    def get_token_generation(self, client_id: str) -> float:
        """Return the generation for a client's new token or session."""
        return compute_generation(self._token_revocation_cutoff_by_client.get(client_id))

    def find_client(self, client_id: str) -> RegisteredClient | None:
        """Return the client with this ID, even if it was revoked, or None if it is not registered."""
        with self._database.use():
            return _select_client(self._database.connection, client_id)

    def find_active_client(self, client_id: str) -> RegisteredClient | None:
        """Return the client with this ID, or None if it is not registered or was revoked."""
        client = self.find_client(client_id)
        return client if client is not None and client.revoked_at is None else None

    def replace_secret_hash(self, client_id: str, old_hash: str, new_hash: str) -> bool:
        """Replace the hash of an active client if it is still `old_hash`, and return whether it was."""
        with self._transaction() as database:
            cursor = database.execute(
                "UPDATE clients SET secret_hash = ? WHERE client_id = ? AND secret_hash = ? AND revoked_at IS NULL",
                (new_hash, client_id, old_hash),
            )
        return cursor.rowcount == 1

    def check_can_register(self, identity: str, *, allow_reregistration: bool = False) -> None:
        """Check that `register_client` would accept `identity`, before the caller spends time on hashing a secret.

        Raises:
            Unauthorized: The identity is already registered, or was revoked.
        """
        with self._database.use():
            check_may_register(
                _select_client(self._database.connection, identity), allow_reregistration=allow_reregistration
            )

    def register_client(self, identity: str, secret_hash: str, *, allow_reregistration: bool = False) -> None:
        """Store a new client with the ID `identity`. With `allow_reregistration`, replace an existing client's secret.

        Raises:
            Unauthorized: The identity is already registered, or was revoked (`not_authorized_identity`).
            Overloaded: The maximum number of clients is registered.
        """
        with self._transaction() as database:
            existing_client = _select_client(database, identity)
            check_may_register(existing_client, allow_reregistration=allow_reregistration)
            if existing_client is None:
                self._check_client_count_limit(database)
            database.execute(
                "INSERT OR REPLACE INTO clients VALUES (?, ?, ?, ?, NULL)",
                (identity, identity, secret_hash, self._wall_clock()),
            )

    def _check_client_count_limit(self, database: sqlite3.Connection) -> None:
        (count,) = database.execute("SELECT count(*) FROM clients").fetchone()
        check_client_count(count, self._max_clients)

    def export_revocations(self) -> tuple[dict[str, float], dict[str, tuple[float, float]]]:
        """Return the expiry of each revoked token, and for each client the cutoff of its tokens with its expiry."""
        return dict(self._revoked_token_expiry_by_id), dict(self._token_revocation_cutoff_by_client)

    def list_clients(self, after: str = "", limit: int = 1000) -> list[RegisteredClient]:
        """Return up to `limit` clients with IDs greater than `after`, in order, including revoked clients."""
        with self._database.use():
            rows = self._database.execute(
                f"{_SELECT_CLIENTS} WHERE client_id > ? ORDER BY client_id LIMIT ?", (after, limit)
            ).fetchall()
        return [RegisteredClient(*row) for row in rows]

    def revoke_client(self, client_id: str, *, readmit: bool = False) -> None:
        """Revoke a client's secret and all its tokens. The identity may register again only if `readmit` is set.

        Raises:
            NotFound: There is no such client.
        """
        now = self._wall_clock()
        with self._transaction() as database:
            if readmit:
                cursor = database.execute("DELETE FROM clients WHERE client_id = ?", (client_id,))
            else:
                cursor = database.execute(
                    "UPDATE clients SET revoked_at = coalesce(revoked_at, ?) WHERE client_id = ?",
                    (now, client_id),
                )
            if not cursor.rowcount:
                raise NotFound("no client of that id is registered here")
            cutoff = self._store_token_revocation_cutoff(database, client_id, now)
        self._token_revocation_cutoff_by_client[client_id] = cutoff
        if readmit:
            self._revoked_clients.discard(client_id)
        else:
            self._revoked_clients.add(client_id)

    def revoke_token(self, client_id: str, jti: str, expires: float) -> None:
        """Revoke one token of a client. The revocation is retained until the token `expires`."""
        now = self._wall_clock()
        if expires <= now or jti in self._revoked_token_expiry_by_id:
            return
        with self._transaction() as database:
            if now >= self._next_revocation_purge_at:
                self._purge_expired_revocations(database, now)
            revoke_individually = len(self._revoked_token_expiry_by_id) < MAX_REVOKED_TOKENS
            if revoke_individually:
                database.execute("INSERT OR REPLACE INTO revoked_tokens VALUES (?, ?)", (jti, expires))
            else:
                cutoff = self._store_token_revocation_cutoff(database, client_id, now)
        if revoke_individually:
            self._revoked_token_expiry_by_id[jti] = expires
        else:
            self._token_revocation_cutoff_by_client[client_id] = cutoff

    def _store_token_revocation_cutoff(
        self, database: sqlite3.Connection, client_id: str, now: float
    ) -> tuple[float, float]:
        before = max(now, self.get_token_generation(client_id))
        cutoff = before, before + self._revocation_retention_s
        database.execute("INSERT OR REPLACE INTO revoked_before VALUES (?, ?, ?)", (client_id, *cutoff))
        return cutoff

    def _purge_expired_revocations(self, database: sqlite3.Connection, now: float) -> None:
        """Delete the revocations whose tokens have all expired.

        A registered client's cutoff stays, because a clock that was behind may have dated it.
        """
        database.execute("DELETE FROM revoked_tokens WHERE expires <= ?", (now,))
        database.execute(
            "DELETE FROM revoked_before WHERE expires <= ? AND client_id NOT IN (SELECT client_id FROM clients)", (now,)
        )
        self._next_revocation_purge_at = now + _REVOCATION_PURGE_INTERVAL_S
        # Build new dicts, because `is_revoked` may be reading the old dicts on another thread.
        self._revoked_token_expiry_by_id = {
            jti: expires for jti, expires in self._revoked_token_expiry_by_id.items() if expires > now
        }
        self._token_revocation_cutoff_by_client = _select_cutoffs(database)

    @contextmanager
    def _transaction(self) -> Iterator[sqlite3.Connection]:
        """Run the block in a transaction that is durable when the block ends.

        Raises:
            EngineError: The disk is full, or the file is damaged.
        """
        try:
            with self._database.use(), self._database.connection:
                self._database.execute("BEGIN IMMEDIATE")
                yield self._database.connection
        except sqlite3.Error as error:
            raise EngineError(
                "cannot write to the database of registered clients", code="storing_credentials"
            ) from error


def _open_database(path: Path, lock_timeout_s: float) -> sqlite3.Connection:
    database = sqlite3.connect(path, timeout=lock_timeout_s, isolation_level=None, check_same_thread=False)
    try:
        database.execute("PRAGMA locking_mode = EXCLUSIVE")
        database.execute("PRAGMA journal_mode = WAL")
        database.execute("PRAGMA synchronous = FULL")
        database.execute("PRAGMA fullfsync = ON")  # affects only macOS
        database.execute("PRAGMA secure_delete = ON")
        database.execute("BEGIN EXCLUSIVE")
        database.execute("COMMIT")
        (version,) = database.execute("PRAGMA user_version").fetchone()
        _check_schema_version(path, version)
        if version < _SCHEMA_VERSION:
            database.executescript(f"BEGIN;{_SCHEMA}COMMIT;")
    except BaseException:
        database.close()
        raise
    return database


def _check_schema_version(path: Path, version: int) -> None:
    if version > _SCHEMA_VERSION:
        raise ConfigError(
            f"security.directory: {path} is of version {version}, written by a newer broker; this one"
            f" reads up to {_SCHEMA_VERSION}"
        )


def _select_client(database: sqlite3.Connection, client_id: str) -> RegisteredClient | None:
    row = database.execute(f"{_SELECT_CLIENTS} WHERE client_id = ?", (client_id,)).fetchone()
    return None if row is None else RegisteredClient(*row)


def select_active_clients(database: sqlite3.Connection) -> list[RegisteredClient]:
    """Return the clients of an open `clients.db` that are not revoked. Raise `sqlite3.Error` if it is unreadable."""
    return list(starmap(RegisteredClient, database.execute(f"{_SELECT_CLIENTS} WHERE revoked_at IS NULL")))


def _select_cutoffs(database: sqlite3.Connection) -> dict[str, tuple[float, float]]:
    rows = database.execute("SELECT client_id, before, expires FROM revoked_before")
    return {client_id: (before, expires) for client_id, before, expires in rows}


def compute_generation(cutoff: tuple[float, float] | None) -> float:
    """Return the generation of new tokens for a client that has this cutoff and expiry, or has none."""
    return 0.0 if cutoff is None else math.nextafter(cutoff[0], math.inf)


def check_client_count(count: int, max_clients: int) -> None:
    """Raise `Overloaded` if there is no room for another client."""
    if count >= max_clients:
        raise Overloaded(
            f"the limit of registered clients is reached: there are {count} (security.clients)",
            code="storing_credentials",
        )


def check_may_register(existing_client: RegisteredClient | None, *, allow_reregistration: bool) -> None:
    """Raise `Unauthorized` if the client that has an identity prevents its registration."""
    if existing_client is None:
        return
    is_invited = Invitation.parse(existing_client.secret_hash) is not None
    if existing_client.revoked_at is not None or is_invited or not allow_reregistration:
        raise Unauthorized("this identity is not allowed to register", code="not_authorized_identity")
