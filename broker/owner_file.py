"""The file `owner.json`, with which the user who runs a broker can invite people and register clients.

A broker with authentication writes its address and a random key into the directory of its signing keys, readable only
by its own user, who could forge any token anyway. The key is valid until the broker stops. Unlike a request from a
loopback address, it cannot come from a reverse proxy, a web page or another user of the machine.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass, field
from pathlib import Path

from triplewire.broker.errors import ConfigError

OWNER_FILE_NAME = "owner.json"


@dataclass(frozen=True, slots=True)
class OwnerFile:
    """The URL of a running broker's plain HTTP port, and the owner's key."""

    url: str
    key: str = field(repr=False)

    @classmethod
    def read(cls, directory: Path) -> OwnerFile:
        """Read the file in `directory`, or raise `ConfigError` if no broker with authentication runs on it."""
        path = directory / OWNER_FILE_NAME
        try:
            return cls(**json.loads(path.read_bytes()))
        except FileNotFoundError:
            raise ConfigError(
                f"no broker with authentication is running on {directory}: start it with --data {directory} --secure,"
                " or name its security.directory"
            ) from None
        except PermissionError:
            raise ConfigError(f"cannot read {path}: run this command as the user who runs the broker") from None
        except (ValueError, TypeError) as error:
            raise ConfigError(f"{path} is damaged: restart the broker") from error

    @contextmanager
    def publish(self, directory: Path) -> Iterator[None]:
        """Keep the file in `directory` while the block runs."""
        from .runtime.files import set_aside, write_atomically  # needs fcntl, which clients on Windows lack

        path = directory / OWNER_FILE_NAME
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        if path.exists():
            try:
                self.read(directory)
            except ConfigError:  # It is damaged, or a file of the user with the same name.
                set_aside(path)
        write_atomically(path, json.dumps(asdict(self)).encode(), private=True, sync=False)
        try:
            yield
        finally:
            path.unlink(missing_ok=True)
