"""The file `owner.json`, with which the user who runs a broker finds it, and has all rights at it.

A running broker writes its address into its data directory. With authentication, it adds a random key, but only in the
directory of its signing keys. The file is readable only by the broker's user, who could forge any token anyway. The key
is valid until the broker stops. Unlike a request from a loopback address, it cannot come from a reverse proxy, a web
page or another user of the machine.
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path

from triplewire.broker.errors import ConfigError

OWNER_FILE_NAME = "owner.json"
DEFAULT_DATA_DIRECTORY = "triplewire-data"  # in the working directory


@dataclass(frozen=True, slots=True)
class OwnerFile:
    """The URL of a running broker's plain HTTP port, and the owner's key.

    The key is empty if the broker has no authentication, or if it is in the file in `key_directory`.
    """

    url: str
    key: str = field(repr=False)
    key_directory: str = ""

    @classmethod
    def find_running_broker(cls, directory: Path) -> OwnerFile:
        """Return the URL and the key of the broker that runs on `directory`, or raise `ConfigError`."""
        if _is_unlocked(directory):  # If the broker was killed, another one may have its port by now.
            raise _make_not_running_error(directory)
        if os.path.exists(directory / "lock") and not os.path.exists(directory / OWNER_FILE_NAME):  # noqa: PTH110
            raise ConfigError(
                f"{directory} is in use, but has no {OWNER_FILE_NAME}: its broker is still starting, or its disk is "
                "full; try again, or use --url"
            )
        owner = cls.read(directory)
        return cls.read(Path(owner.key_directory)) if owner.key_directory else owner

    @classmethod
    def read(cls, directory: Path) -> OwnerFile:
        """Read the file in `directory`, or raise `ConfigError` if it is missing or unreadable."""
        path = directory / OWNER_FILE_NAME
        try:
            return cls(**json.loads(path.read_bytes()))
        except FileNotFoundError:
            raise _make_not_running_error(directory) from None
        except PermissionError:
            raise ConfigError(f"cannot read {path}: run this command as the user who runs the broker") from None
        except (ValueError, TypeError) as error:
            raise ConfigError(f"{path} is damaged: restart the broker") from error

    def is_at(self, url: str) -> bool:
        """Return whether `url` is the address of this broker."""
        return url.rstrip("/").replace("//localhost:", "//127.0.0.1:") == self.url

    @contextmanager
    def publish(self, directory: Path) -> Iterator[None]:
        """Keep the file in `directory` while the block runs."""
        from .files import set_aside, write_atomically  # needs fcntl, which clients on Windows lack

        path = directory / OWNER_FILE_NAME
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        if path.exists():
            try:
                self.read(directory)
            except ConfigError:  # It is damaged, or a file of the user with the same name.
                set_aside(path)
            else:  # A killed broker has left the file. On a full disk, the new file needs its space.
                path.unlink()
        content = {name: value for name, value in asdict(self).items() if value or name == "key"}
        write_atomically(path, json.dumps(content).encode(), private=True, sync=False)
        try:
            yield
        finally:
            with suppress(OSError):  # a disk that has become read-only must not fail the stop
                path.unlink()


def _make_not_running_error(directory: Path) -> ConfigError:
    return ConfigError(
        f"no broker is running on {directory}: name the --data or the security.directory of a running one"
    )


def _is_unlocked(directory: Path) -> bool:
    """Return whether `directory` has the lock file of a data directory, and no process holds it."""
    import fcntl

    try:
        with (directory / "lock").open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except OSError:
        return False
    return True
