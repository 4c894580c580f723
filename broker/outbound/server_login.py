"""Read the password and the TLS files that the settings name for a connection to another server."""

from __future__ import annotations

import logging
import ssl

from triplewire.broker.config.connectors import ServerLogin
from triplewire.broker.errors import ClientError, ConfigError
from triplewire.broker.runtime.text_files import read_secret_line
from triplewire.broker.runtime.tls import RenewingContext, check_authority_file, client_context
from triplewire.broker.values.redaction import describe_unreadable_secret

log = logging.getLogger("triplewire.broker.credentials")


def read_password(path: str, config: ServerLogin) -> str | None:
    """Return the first line of the file `config.secret`, or None if no file is set.

    Raises:
        ConfigError: The file cannot be read. The message names the settings section `path`.
    """
    if not config.secret:
        return None
    try:
        return read_secret_line(config.secret)
    except (OSError, UnicodeDecodeError) as error:
        raise ConfigError(describe_unreadable_secret(f"{path}.secret", config.secret, error)) from None


class RenewingPassword:
    """A stand-in for a password, which reads its file at each use. If the file is unusable, the last password stays.

    aiokafka keeps the password for all later connections, and formats or encodes it for each. The constructor raises
    like `read_password`.
    """

    def __init__(self, path: str, config: ServerLogin) -> None:
        self._path = path
        self._config = config
        self.last_password = read_password(path, config) or ""

    def __str__(self) -> str:
        try:
            self.last_password = read_password(self._path, self._config) or self.last_password
        except ConfigError as error:
            log.warning("keeping the previous password: %s", error)
        return self.last_password

    def encode(self, encoding: str) -> bytes:
        """Encode the current password."""
        return str(self).encode(encoding)


def load_tls_context(path: str, config: ServerLogin) -> ssl.SSLContext:
    """Return a TLS context that trusts `config.ca` or else the system's authorities, and presents `config.certificate`.

    Raises:
        ConfigError: A file cannot be used. The message names the settings section `path`.
    """
    try:
        check_authority_file(config.ca)
    except ClientError as error:
        raise ConfigError(f"{path}.ca = {error}") from error
    if not config.certificate:
        return client_context(config.ca)
    try:
        return RenewingContext(config.ca, config.certificate, config.certificate_key)
    except OSError as error:
        raise ConfigError(f"{path}.certificate = {config.certificate!r}: {error}") from error
