"""The TLS certificate of the server's ports, which can be reloaded while they are open."""

from __future__ import annotations

import logging
import ssl
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import NamedTuple

from triplewire.broker.config import TlsConfig
from triplewire.broker.errors import ConfigError
from triplewire.broker.values.redaction import redact_secret_file_name

log = logging.getLogger("triplewire.gates.tls")

_EXPIRY_WARNING = timedelta(days=30)


class _Validity(NamedTuple):
    """The period in which one certificate of a chain is valid, and how messages name that certificate."""

    label: str
    start: datetime
    end: datetime


class ServerCertificate:
    """A reloadable certificate, whose `context` gives each new handshake the latest valid version.

    Attributes:
        reload_error: Why the last reload has failed, or an empty string.
    """

    def __init__(self, config: TlsConfig) -> None:
        """Load the certificate and its key.

        Raises:
            ConfigError: The files are not a certificate and its key.
        """
        self.config = config
        self._last_loaded_ssl_context = create_server_context(config)
        self.context = create_server_context(config)
        self._validities = _read_validities(config)
        self.reload_error = ""
        # A context in use cannot replace its certificate and key atomically, but each handshake can switch to
        # another context. OpenSSL calls this callback even if the client sends no server name.
        self.context.sni_callback = self._switch_to_reloaded_ssl_context

    def reload(self) -> bool:
        """Read the certificate and key files again for new connections, and return whether that succeeded.

        If the files are invalid, the error is logged and the previous certificate stays in use. Open connections
        are not affected.
        """
        try:
            self._last_loaded_ssl_context = create_server_context(self.config)
        except ConfigError as error:
            self.reload_error = str(error)
            log.error("keeping the previous certificate: %s", error)  # noqa: TRY400 - a traceback adds nothing
            return False
        self._validities = _read_validities(self.config)
        self.reload_error = ""
        log.info("reloaded the certificate from %s", self.config.certificate)
        return True

    @property
    def expires_at(self) -> datetime | None:
        """The time at which the first certificate of the chain in use expires, or None if that is unknown."""
        return min((validity.end for validity in self._validities), default=None)

    def describe_expiry(self) -> str:
        """Name the certificates of the chain in use that are invalid or expire soon, or return an empty string."""
        now = datetime.now(UTC)
        problems = []
        for label, start, end in self._validities:
            if end - now < _EXPIRY_WARNING:
                problems.append(f"{label} {'has expired' if end < now else 'expires'} at {end.isoformat()}")
            elif now < start:
                problems.append(f"{label} is not valid before {start.isoformat()}")
        return "; ".join(problems)

    def _switch_to_reloaded_ssl_context(
        self,
        connection: ssl.SSLSocket | ssl.SSLObject,
        name: str | None,
        context: ssl.SSLContext,
    ) -> None:
        connection.context = self._last_loaded_ssl_context


def create_server_context(config: TlsConfig) -> ssl.SSLContext:
    """Create a server context for TLS 1.2 and 1.3 with Python's default ciphers (RFC 9325, 3.1 and 4.2).

    Raises:
        ConfigError: The files are not a certificate and its key.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_alpn_protocols(["http/1.1"])
    try:
        context.load_cert_chain(config.certificate, config.key, password=_reject_encrypted_key)
    except (OSError, ValueError) as error:  # ssl.SSLError is an OSError
        files = f"tls.certificate {config.certificate!r} and tls.key {redact_secret_file_name(config.key)!r}"
        raise ConfigError(f"{files} are not a certificate and its key in PEM: {error}") from error
    return context


def _read_validities(config: TlsConfig) -> list[_Validity]:
    """Return the validity of the server's certificate, and of each authority's in the same file."""
    from cryptography import x509  # a server without TLS starts faster without it

    try:
        server, *authorities = x509.load_pem_x509_certificates(Path(config.certificate).read_bytes())
        labels = [f"the certificate of the authority {each.subject.rfc4514_string()}" for each in authorities]
    except (OSError, ValueError) as error:  # OpenSSL accepts some encodings that this parser refuses
        log.warning("cannot tell when %s expires: %s", config.certificate, error)
        return []
    return [
        _Validity(label, certificate.not_valid_before_utc, certificate.not_valid_after_utc)
        for label, certificate in zip(["the server's certificate", *labels], [server, *authorities], strict=True)
    ]


def _reject_encrypted_key() -> str:
    raise ValueError("the key is encrypted; a broker that starts unattended cannot ask for a password")
