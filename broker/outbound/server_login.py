"""Read the password and the TLS files that the settings name for a connection to another server."""

from __future__ import annotations

import ssl
from pathlib import Path

from triplewire.broker.config.connectors import ServerLogin
from triplewire.broker.errors import ClientError, ConfigError
from triplewire.broker.runtime.tls import client_context, create_client_context
from triplewire.broker.values.redaction import describe_unreadable_secret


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
        raise ConfigError(describe_unreadable_secret(f"{path}.secret", config.secret, error)) from None


def load_tls_context(path: str, config: ServerLogin) -> ssl.SSLContext:
    """Return a TLS context that trusts `config.ca` or else the system's authorities, and presents `config.certificate`.

    Raises:
        ConfigError: A file cannot be used. The message names the settings section `path`.
    """
    try:
        shared_context = client_context(config.ca)
    except ClientError as error:
        raise ConfigError(f"{path}.ca = {error}") from error
    if not config.certificate:
        return shared_context
    context = create_client_context(config.ca)
    try:
        # With an empty password, an encrypted key fails instead of prompting on the terminal.
        context.load_cert_chain(config.certificate, config.certificate_key or None, password="")
    except OSError as error:
        raise ConfigError(f"{path}.certificate = {config.certificate!r}: {error}") from error
    return context
