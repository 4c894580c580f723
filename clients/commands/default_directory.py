"""How a command without an address finds the broker that `triplewire serve` runs in the same folder."""

from __future__ import annotations

import os
import socket
import sys
from collections.abc import Iterable
from pathlib import Path
from urllib.parse import urlsplit

import click
from click.core import ParameterSource

from triplewire.broker.errors import ConfigError
from triplewire.broker.runtime.owner_file import DEFAULT_DATA_DIRECTORY, OwnerFile

# With one of these parameters, the user has chosen a broker or a login, which the owner's key must not replace.
_CHOICES_OF_A_BROKER = ("url", "profile", "identity", "token", "token_file")
_CONNECT_TIMEOUT_S = 5.0


def find_default_directory(
    *, may_be_stopped: bool = False, choices: Iterable[str] = _CHOICES_OF_A_BROKER
) -> Path | None:
    """Return the default data directory, or None if the running command should use its URL instead.

    The directory applies if a broker runs on it. With `may_be_stopped`, it also applies if a broker has run on it, and
    no other broker listens at the default URL. It never applies if one of the parameters `choices` is given.
    """
    context = click.get_current_context()
    if any(context.get_parameter_source(name) not in (None, ParameterSource.DEFAULT) for name in choices):
        return None
    directory = Path(DEFAULT_DATA_DIRECTORY)
    if context.params.get("engine"):  # This option is only for a stopped broker, and may create its directory.
        return directory
    # A folder that someone else has supplied can have an `owner.json` with any address, but not a lock that is held.
    if not os.path.exists(directory / "lock"):  # noqa: PTH110 - false without the right to look
        return None
    try:
        OwnerFile.find_running_broker(directory)
    except ConfigError:
        if not may_be_stopped or _is_listening(context.params["url"]):
            return None
        print(f"no broker is running, so this command uses the directory {directory}", file=sys.stderr)
    return directory


def _is_listening(url: str) -> bool:
    address = urlsplit(url)
    try:
        socket.create_connection((address.hostname, address.port or 80), _CONNECT_TIMEOUT_S).close()
    except OSError:
        return False
    return True
