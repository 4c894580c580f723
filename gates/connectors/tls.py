"""The TLS context with which an output or an input connects to its server."""

from __future__ import annotations

import ssl

from triplewire.broker.config.connectors import ConnectorConfig
from triplewire.broker.errors import ConfigError
from triplewire.broker.runtime.server_login import load_tls_context


def create_tls_context(path: str, config: ConnectorConfig) -> ssl.SSLContext:
    """Create a client TLS context that trusts the authorities in `config.ca` and presents `config.certificate`.

    Raises:
        ConfigError: If one of the files cannot be used.
    """
    shared_context = load_tls_context(path, config)
    if not config.certificate:
        return shared_context
    context = ssl.create_default_context(cafile=config.ca or None)
    try:
        # With an empty password, an encrypted key fails instead of prompting on the terminal.
        context.load_cert_chain(config.certificate, config.certificate_key or None, password="")
    except OSError as error:
        raise ConfigError(f"{path}.certificate = {config.certificate!r}: {error}") from error
    return context
