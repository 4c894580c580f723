"""Read the password and the certificate authorities that the settings name for a connection to another server."""

from __future__ import annotations

import ssl
from pathlib import Path

from triplewire.broker.config.connectors import ServerLogin
from triplewire.broker.errors import ClientError, ConfigError

from .tls import client_context


def read_password(path: str, config: ServerLogin) -> str | None:
    """Return the first line of the file `config.secret`, or None if no file is set.

    Raises:
        ConfigError: The file cannot be read. The message names the settings section `path`.
    """
    if not config.secret:
        return None
    try:
        return Path(config.secret).read_text(encoding="utf-8-sig").partition("\n")[0].rstrip("\r")
    except (OSError, UnicodeDecodeError) as error:
        raise ConfigError(f"{path}.secret = {config.secret!r}: {error}") from error


def load_tls_context(path: str, config: ServerLogin) -> ssl.SSLContext:
    """Return a TLS context that trusts the certificate authorities in `config.ca`, or else those of the system.

    Raises:
        ConfigError: The file cannot be used. The message names the settings section `path`.
    """
    try:
        return client_context(config.ca)
    except ClientError as error:
        raise ConfigError(f"{path}.ca = {error}") from error
