"""How a command without an address finds the broker that `triplewire serve` runs in the same folder."""

from __future__ import annotations

import os
import socket
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import click
from click.core import ParameterSource

from triplewire.broker.errors import ConfigError
from triplewire.broker.runtime.owner_file import DEFAULT_DATA_DIRECTORY, OwnerFile

# With one of these parameters, the user has chosen a login, or a profile whose address must not get the owner's key.
_OTHER_CHOICES = ("profile", "identity", "token", "token_file")
_CONNECT_TIMEOUT_S = 5.0


def find_default_directory(*, may_be_stopped: bool = False, choices: Iterable[str] = _OTHER_CHOICES) -> Path | None:
    """Return the default data directory, or None if the running command should use its URL instead.

    The directory applies if a broker runs on it, unless `TRIPLEWIRE_URL` names another address. With `may_be_stopped`,
    it also applies if a broker has used it, and no other broker listens at the default URL. It never applies if
    `--url` or one of the parameters `choices` is given.
    """
    context = click.get_current_context()
    url_source = context.get_parameter_source("url")
    sources = [context.get_parameter_source(name) for name in choices]
    if url_source is ParameterSource.COMMANDLINE or set(sources) - {None, ParameterSource.DEFAULT}:
        return None
    url = context.params["url"]
    has_default_url = url_source is ParameterSource.DEFAULT
    directory = Path(DEFAULT_DATA_DIRECTORY)
    if has_default_url and context.params.get("engine"):  # This option may create a stopped broker's directory.
        return directory
    if owner := _find_running_broker(directory):
        return directory if has_default_url or owner.is_at(url) else None
    is_candidate = may_be_stopped and has_default_url and _was_used_by_broker(directory)
    return directory if is_candidate and _confirm_stopped(url) else None


def replace_default_url(parameters: dict[str, Any]) -> None:
    """Replace the default of `--url` in a command's parameters by the address of the default directory's broker.

    Nothing changes if `--data` is given, or if no broker runs there. A client's secret is stored under the URL, so the
    default also stays if it leads to that broker.
    """
    name = "broker_url" if "broker_url" in parameters else "url"
    if parameters.get("data") or click.get_current_context().get_parameter_source(name) is not ParameterSource.DEFAULT:
        return
    owner = _find_running_broker(Path(DEFAULT_DATA_DIRECTORY))
    if owner is not None and not owner.is_at(parameters[name]):
        parameters[name] = owner.url


def check_default_directory_is_meant(default_url: str) -> None:
    """Raise `UsageError` if no broker runs on the default directory, but another one listens at `default_url`."""
    if not _find_running_broker(Path(DEFAULT_DATA_DIRECTORY)) and not _confirm_stopped(default_url):
        raise click.UsageError(
            f"the broker at {default_url} does not use {DEFAULT_DATA_DIRECTORY}; give the directory with --data"
        )


def _was_used_by_broker(directory: Path) -> bool:
    """Return whether `directory` is a backup, or any kind of broker has run on it."""
    if not os.access(directory, os.X_OK):  # It is missing, or belongs to another user.
        return False
    from triplewire.broker.backup.directory import is_data_directory

    # The directory of a follower has no journal, which `is_data_directory` demands for a backup or a restore.
    return (directory / "lock").exists() or is_data_directory(directory)


def _find_running_broker(directory: Path) -> OwnerFile | None:
    # A folder that someone else has supplied can have an `owner.json` with any address, but not a lock that is held.
    if not os.path.exists(directory / "lock"):  # noqa: PTH110 - false without the right to look
        return None
    try:
        return OwnerFile.find_running_broker(directory)
    except ConfigError:
        return None


def _confirm_stopped(url: str) -> bool:
    """Return whether nothing listens at `url`, and in that case say that the command uses the default directory."""
    if _is_listening(url):
        return False
    print(f"no broker is running, so this command uses the directory {DEFAULT_DATA_DIRECTORY}", file=sys.stderr)
    return True


def _is_listening(url: str) -> bool:
    address = urlsplit(url)
    try:
        socket.create_connection((address.hostname, address.port or 80), _CONNECT_TIMEOUT_S).close()
    except OSError:
        return False
    return True
