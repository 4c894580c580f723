"""The files that settings name for a login at another server: a password, and authorities for certificates."""

from __future__ import annotations

import ssl
from pathlib import Path

from triplewire.broker.config.connectors import ServerLogin
from triplewire.broker.errors import ClientError, ConfigError

from .tls import client_context


def password_of(path: str, config: ServerLogin) -> str | None:
    """The first line of `secret`; None where there is none.

    Raises:
        ConfigError: it can't be read.
    """
    if not config.secret:
        return None
    try:
        return Path(config.secret).read_text(encoding="utf-8-sig").partition("\n")[0].rstrip("\r")
    except (OSError, UnicodeDecodeError) as error:
        raise ConfigError(f"{path}.secret = {config.secret!r}: {error}") from error


def tls_of(path: str, config: ServerLogin) -> ssl.SSLContext:
    """What connections over TLS are made with.

    Raises:
        ConfigError: `ca` can't be used.
    """
    try:
        return client_context(config.ca)
    except ClientError as error:
        raise ConfigError(f"{path}.ca = {error}") from error
