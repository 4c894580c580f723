"""The file in which a data directory remembers how its site protects the data.

The protections are settings, which a command can forget. So a broker records those that it has, and a start or a load
that lacks one of them is refused until the owner gives it up with `triplewire unprotect`. Every backup has the file.

Releases up to 2.0 did not write the file. For a protection that it does not mention, the directory's contents decide:
`clients.db` shows logins, and a validation report shows shapes, which may have refused updates. Nothing shows a
permissions file, so the owner must decide if its absence could give someone access (`broker/server/protection.py`).

Such a release can also turn on logins in a directory whose file says that it has none. So `clients.db` overrules the
file, unless the owner has given up the logins of that very database, whose digest is then in `given-up-logins`.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import shlex
from collections.abc import Collection, Mapping
from enum import StrEnum
from pathlib import Path
from typing import Final

from triplewire.broker.config import Config
from triplewire.broker.errors import StoreError
from triplewire.broker.runtime.files import write_atomically

PROTECTION_FILE_NAME: Final = "protection.json"
GIVEN_UP_LOGINS_FILE_NAME: Final = "given-up-logins"


class Protection(StrEnum):
    """A way in which settings protect a dataset. The values are stored."""

    LOGINS = "logins"
    PERMISSIONS = "permissions"
    SHAPES = "shapes"


_DESCRIPTIONS: Final = {
    Protection.LOGINS: "logins (security.enabled)",
    Protection.PERMISSIONS: "a permissions file (security.permissions)",
    Protection.SHAPES: "shapes that refuse invalid data (validation.refuse)",
}


def find_protections(config: Config, *, has_authorize_function: bool = False) -> dict[Protection, bool]:
    """Return whether some settings have each protection."""
    security, validation = config.security, config.validation
    return {
        Protection.LOGINS: security.enabled or has_authorize_function,
        Protection.PERMISSIONS: security.enabled and bool(security.permissions),
        # A follower's leader checks the updates.
        Protection.SHAPES: bool(validation.shapes) and validation.refuse and not config.follow.url,
    }


def read_protections(directory: Path) -> dict[Protection, bool]:
    """Return whether a directory needs each protection, without those for which that is unknown.

    Raises:
        StoreError: The file is unreadable or damaged.
    """
    path = directory / PROTECTION_FILE_NAME
    try:
        protections = decode_protections(path.read_bytes())
    except (FileNotFoundError, NotADirectoryError):
        protections = {}
    except OSError as error:
        raise StoreError(f"{path} can't be read: {error.strerror}") from error
    except ValueError as error:
        raise StoreError(f"{path} is damaged: delete it, and start the broker with the site's settings") from error
    if not protections.get(Protection.LOGINS) and _has_evidence_of_logins(directory, protections):
        if Protection.LOGINS in protections:  # The file is older than the logins, and so than any permissions.
            protections.pop(Protection.PERMISSIONS, None)
        protections[Protection.LOGINS] = True
    return protections


def _has_evidence_of_logins(directory: Path, protections: Collection[Protection]) -> bool:
    if not (directory / "clients.db").exists():
        return False
    if Protection.LOGINS in protections:
        with contextlib.suppress(OSError):
            return (directory / GIVEN_UP_LOGINS_FILE_NAME).read_bytes() != _digest_clients(directory)
    return True


def _digest_clients(directory: Path) -> bytes:
    digest = hashlib.sha256()
    for name in ("clients.db", "clients.db-wal"):
        with contextlib.suppress(FileNotFoundError):
            digest.update((directory / name).read_bytes())
    return digest.hexdigest().encode()


def give_up_protections(directory: Path, protections: Collection[Protection]) -> None:
    """Record that a locked directory no longer needs some protections. Raise `OSError` or `StoreError` on failure."""
    remaining = read_protections(directory) | dict.fromkeys(protections, False)
    if Protection.LOGINS in protections:
        write_atomically(directory / GIVEN_UP_LOGINS_FILE_NAME, _digest_clients(directory))
    write_protections(directory, remaining)


def decode_protections(content: bytes) -> dict[Protection, bool]:
    """Parse the file's content. Raise `ValueError` if it is damaged."""
    members = json.loads(content)
    if not isinstance(members, dict) or not all(isinstance(value, bool) for value in members.values()):
        raise ValueError("expected an object of booleans")
    return {Protection(name): is_needed for name, is_needed in members.items()}


def write_protections(directory: Path, protections: Mapping[Protection, bool]) -> None:
    """Replace the file of a locked directory. Raise `OSError` if it cannot be written."""
    write_atomically(directory / PROTECTION_FILE_NAME, json.dumps(protections, sort_keys=True).encode())


def build_protection_error(directory: Path, missing: Collection[Protection], remedy: str) -> StoreError:
    """Return the error for a command that lacks protections which a directory needs."""
    descriptions = " and ".join(_DESCRIPTIONS[protection] for protection in missing)
    return StoreError(
        f"the data in {directory} was protected by {descriptions}, which this command lacks: {remedy}. "
        f"To give up that protection, run `{_format_command(directory, missing)}`"
    )


def build_unknown_permissions_error(directory: Path, beneficiaries: str) -> StoreError:
    """Return the error for a start without a permissions file, which a directory of an earlier release may have had."""
    return StoreError(
        f"an earlier version has protected the data in {directory} by logins, and has not recorded whether it also had "
        f"{_DESCRIPTIONS[Protection.PERMISSIONS]}. Without one, {beneficiaries} could read every graph. If the site "
        "has such a file, start the broker with the site's settings, as with --config FILE. If it has none, run "
        f"`{_format_command(directory, [Protection.PERMISSIONS])}` once"
    )


def _format_command(directory: Path, protections: Collection[Protection]) -> str:
    return shlex.join(["triplewire", "unprotect", *protections, "--data", str(directory)])
