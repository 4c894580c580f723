"""TLS contexts for outgoing connections."""

from __future__ import annotations

import logging
import os
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import lru_cache
from pathlib import Path
from typing import Any

from triplewire.broker.errors import ClientError

log = logging.getLogger("triplewire.broker.credentials")


class RenewingContext(ssl.SSLContext):
    """A context that gives each new connection the current contents of its files, or else the last usable ones.

    Libraries keep their context for good. OpenSSL can neither remove an authority from a context nor replace a
    certificate and its key atomically, so this context passes each connection on to one that it can replace.
    """

    def __new__(cls, *_files: str) -> RenewingContext:  # noqa: D102, PYI034
        return super().__new__(cls, ssl.PROTOCOL_TLS_CLIENT)

    def __init__(self, ca_file: str, certificate: str = "", key: str = "") -> None:
        """Load the files, of which any may be empty for none. Raise `OSError` if one is unusable."""
        self._files = ca_file, certificate, key
        self._contents: list[bytes] | None = None
        self._is_failing = False
        self._lock = threading.Lock()
        self._load_changed_files()

    def wrap_bio(self, *args: Any, **options: Any) -> ssl.SSLObject:
        """Start an asynchronous connection."""
        return self._renew().wrap_bio(*args, **options)

    def wrap_socket(self, *args: Any, **options: Any) -> ssl.SSLSocket:
        """Start a blocking connection."""
        return self._renew().wrap_socket(*args, **options)

    def set_alpn_protocols(self, alpn_protocols: Any) -> None:
        """Set the protocols to offer, as httpx does before each connection."""
        self._renew().set_alpn_protocols(alpn_protocols)

    def _renew(self) -> ssl.SSLContext:
        with self._lock:
            try:
                self._load_changed_files()
            except OSError as error:
                if not self._is_failing:
                    log.warning("keeping the previous contents of %s: %s", ", ".join(filter(None, self._files)), error)
                self._is_failing = True
            else:
                self._is_failing = False
            return self._context

    def _load_changed_files(self) -> None:
        contents = [Path(file).read_bytes() for file in self._files if file]
        if contents == self._contents:
            return
        ca_file, certificate, key = self._files
        try:
            context = create_client_context(ca_file)
            if certificate:
                # With an empty password, an encrypted key fails instead of prompting on the terminal.
                context.load_cert_chain(certificate, key or None, password="")
        except ssl.SSLError:
            self._contents = contents  # so that invalid contents are logged only once
            raise
        self._context, self._contents = context, contents


def client_context(ca_file: str | None, *, verify: bool = True) -> ssl.SSLContext:
    """Return a shared context for TLS 1.2 or newer, which follows the changes of `ca_file`.

    Contexts are cached, because reading the system's certificate authorities takes tens of milliseconds.

    Args:
        ca_file: PEM file of the only certificate authorities to trust. If None or empty, see `create_client_context`.
        verify: If False, accept any certificate.

    Raises:
        ClientError: At its first use, `ca_file` cannot be read, or contains no certificate.
    """
    with _name_unusable_file(ca_file):
        return _create_shared_context(ca_file and str(Path(ca_file).absolute()), verify=verify)


@lru_cache(maxsize=16)
def _create_shared_context(ca_file: str | None, *, verify: bool) -> ssl.SSLContext:
    if ca_file and verify and Path(ca_file).is_file():  # A pipe can be read only once.
        return RenewingContext(ca_file)
    context = create_client_context(ca_file)
    if not verify:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    return context


def check_authority_file(ca_file: str | None) -> None:
    """Raise `ClientError` if `ca_file` is set, and cannot be read or contains no certificate."""
    if ca_file:
        with _name_unusable_file(ca_file):
            create_client_context(ca_file)


@contextmanager
def _name_unusable_file(ca_file: str | None) -> Iterator[None]:
    try:
        yield
    except OSError as error:  # Includes ssl.SSLError, whose message does not name the file.
        raise ClientError(f"{ca_file}: expected a PEM file of certificates ({error.strerror or error})") from error


def create_client_context(ca_file: str | None) -> ssl.SSLContext:
    """Create a context that the caller may change. Raise `OSError` if `ca_file` is unusable.

    Without `ca_file`, the context trusts the system's certificate authorities, where a company installs its own. It
    also trusts certifi's, because some systems have none, unless OpenSSL's variables name the authorities.
    """
    context = ssl.create_default_context(cafile=ca_file or None)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    # Python sets this flag since 3.13. It refuses an authority that `openssl req -x509` has made with its defaults.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    if not (ca_file or os.environ.get("SSL_CERT_FILE") or os.environ.get("SSL_CERT_DIR")):
        import certifi

        context.load_verify_locations(certifi.where())
    return context
