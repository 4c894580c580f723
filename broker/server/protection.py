"""The refusal of a start that would drop a protection of its site (`broker/dataset/directory/protection_file.py`)."""

from __future__ import annotations

import contextlib
import sqlite3
import threading
import time
from pathlib import Path, PurePath

from triplewire.broker.config import Config
from triplewire.broker.dataset.directory.protection_file import (
    PROTECTION_FILE_NAME,
    Protection,
    build_protection_error,
    build_unknown_permissions_error,
    find_protections,
    read_protections,
    write_protections,
)
from triplewire.broker.errors import InvalidSetting, StoreError
from triplewire.broker.model.derived_graphs import DerivedKind
from triplewire.broker.runtime.file_guard import guard_file
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

_REMEDY = "start the broker with the site's settings, as with --config FILE"
_SETTINGS_FOR_LOGINS = ("permissions", "provider", "cluster_key", "directory")


def check_protection(config: Config, *, has_authorize_function: bool = False) -> None:
    """Check that the settings have each protection that they or their data directory call for. This changes no file.

    `has_authorize_function` says that the application in which the broker is mounted logs the clients in.

    Raises:
        InvalidSetting: The settings prepare logins, but do not turn them on.
        StoreError: The data directory needs a protection that the settings lack, or may need a permissions file.
    """
    protections = find_protections(config, has_authorize_function=has_authorize_function)
    if config.store.data:
        directory = Path(config.store.data)
        needed = read_protections(directory)
        if missing := [each for each in Protection if needed.get(each) and not protections[each]]:
            remedy = f"{_REMEDY} or --secure" if Protection.LOGINS in missing else _REMEDY
            raise build_protection_error(directory, missing, remedy)
        if (
            Protection.PERMISSIONS not in needed
            and protections[Protection.LOGINS]
            and not protections[Protection.PERMISSIONS]
        ):
            _check_unknown_permissions(config, had_logins=needed.get(Protection.LOGINS))
    if protections[Protection.LOGINS]:
        return
    # A follower, a broker on Kafka or one with a remote store may have no directory that could remember its logins.
    for name in _SETTINGS_FOR_LOGINS:
        if getattr(config.security, name):
            reason = "protects nothing without logins: add --secure, set security.enabled, or remove this setting"
            raise InvalidSetting(f"security.{name}", reason)


def _check_unknown_permissions(config: Config, *, had_logins: bool | None) -> None:
    """Raise `StoreError` if a site may have had a permissions file, and someone would gain access without that file."""
    from triplewire.broker.backup.directory import is_data_directory
    from triplewire.broker.journal.copy_folder import is_copy
    from triplewire.broker.security.clients import DATABASE_FILE_NAME

    security = config.security
    directory = Path(config.store.data)
    clients_path = Path(security.directory or directory, DATABASE_FILE_NAME)
    if had_logins is None:
        had_logins = clients_path.exists() and (is_data_directory(directory) or is_copy(directory))
    if not had_logins:
        return
    if security.registration in {"open", "pattern"} or security.test_identity:
        raise build_unknown_permissions_error(directory, "any client that registers")
    if security.cluster_key:  # the clients are in Kafka
        raise build_unknown_permissions_error(directory, "the clients of the cluster")
    if clients_path.exists() and _may_have_ordinary_users(clients_path):
        raise build_unknown_permissions_error(directory, "its registered clients and invited people")


def _may_have_ordinary_users(clients_path: Path) -> bool:
    """Return False if a `clients.db` shows that only invited administrators can log in."""
    from triplewire.broker.backup.side_files import SideFile
    from triplewire.broker.security.clients import select_active_clients
    from triplewire.broker.security.invitations import Invitation
    from triplewire.broker.security.roles import Role

    try:
        with SideFile(clients_path, PurePath(clients_path.name)).open_database() as database:
            clients = select_active_clients(database)
    except (OSError, sqlite3.Error):
        return True
    for client in clients:
        invitation = Invitation.parse(client.secret_hash)
        if invitation is None:  # only the permissions file could make this client an administrator
            return True
        if invitation.role is not Role.ADMIN and (
            invitation.accepted_at is not None or time.time() < invitation.expires_at
        ):
            return True
    return False


class ProtectionKeeper:
    """A `GuardedFile` that keeps a running broker's protections in its data directory, which must be locked.

    Raises:
        StoreError: An earlier release has validated the dataset in `store`, and the settings have no shapes.
    """

    def __init__(self, config: Config, store: OxigraphStore, *, has_authorize_function: bool) -> None:
        self._directory = Path(config.store.data)
        self._has_authorize_function = has_authorize_function
        self._lock = threading.Lock()
        self._protections: dict[Protection, bool] | None = None
        self._is_written = False
        may_lack_shapes = not (config.validation.shapes or config.follow.url)
        is_unknown = Protection.SHAPES not in read_protections(self._directory)
        if may_lack_shapes and is_unknown and DerivedKind.REPORT.list_graphs(store):
            raise build_protection_error(self._directory, [Protection.SHAPES], _REMEDY)
        self.record(config)
        guard_file(self)

    def record(self, config: Config) -> None:
        """Persist the protections of the settings in force. A reload may drop the shapes, as its owner has asked."""
        protections = find_protections(config, has_authorize_function=self._has_authorize_function)
        with self._lock:
            if protections == self._protections:
                return
            self._protections = protections
            self._is_written = False
        # A full disk must not prevent the start. The guard retries the write, and reports its failure.
        with contextlib.suppress(OSError):
            self.restore_if_lost()

    def restore_if_lost(self) -> str:
        """Implement `GuardedFile`: write the file unless it has the protections in force."""
        with self._lock:
            if self._protections is None:
                return ""
            with contextlib.suppress(StoreError):
                if read_protections(self._directory) == self._protections:
                    self._is_written = True
                    return ""
            write_protections(self._directory, self._protections)
            was_lost = self._is_written
            self._is_written = True
        return f"{self._directory / PROTECTION_FILE_NAME} was deleted or replaced" if was_lost else ""

    def close(self) -> None:
        """Stop writing the file."""
        with self._lock:
            self._protections = None
