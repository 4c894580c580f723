"""The TLS certificate of the server's ports, which can be reloaded while they are open."""

from __future__ import annotations

import logging
import ssl

from triplewire.broker.config import TlsConfig
from triplewire.broker.errors import ConfigError

log = logging.getLogger("triplewire.gates.tls")


class ServerCertificate:
    """A reloadable certificate, whose `context` gives each new handshake the latest valid version."""

    def __init__(self, config: TlsConfig) -> None:
        """Load the certificate and its key.

        Raises:
            ConfigError: The files are not a certificate and its key.
        """
        self.config = config
        self._last_loaded_ssl_context = _create_context(config)
        self.context = _create_context(config)
        # A context in use cannot replace its certificate and key atomically, but each handshake can switch to
        # another context. OpenSSL calls this callback even if the client sends no server name.
        self.context.sni_callback = self._switch_to_reloaded_ssl_context

    def reload(self) -> bool:
        """Read the certificate and key files again for new connections, and return whether that succeeded.

        If the files are invalid, the error is logged and the previous certificate stays in use. Open connections
        are not affected.
        """
        try:
            self._last_loaded_ssl_context = _create_context(self.config)
        except ConfigError as error:
            log.error("keeping the previous certificate: %s", error)  # noqa: TRY400 - a traceback adds nothing
            return False
        log.info("reloaded the certificate from %s", self.config.certificate)
        return True

    def _switch_to_reloaded_ssl_context(
        self,
        connection: ssl.SSLSocket | ssl.SSLObject,
        name: str | None,
        context: ssl.SSLContext,
    ) -> None:
        connection.context = self._last_loaded_ssl_context


def _create_context(config: TlsConfig) -> ssl.SSLContext:
    """Create a server context for TLS 1.2 and 1.3 with Python's default ciphers (RFC 9325, 3.1 and 4.2)."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_alpn_protocols(["http/1.1"])
    try:
        context.load_cert_chain(config.certificate, config.key, password=_reject_encrypted_key)
    except (OSError, ValueError) as error:  # ssl.SSLError is an OSError
        files = f"tls.certificate {config.certificate!r} and tls.key {config.key!r}"
        raise ConfigError(f"{files} are not a certificate and its key in PEM: {error}") from error
    return context


def _reject_encrypted_key() -> str:
    raise ValueError("the key is encrypted; a broker that starts unattended cannot ask for a password")
