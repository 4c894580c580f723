"""TLS contexts for outgoing connections."""

from __future__ import annotations

import os
import ssl
from functools import lru_cache
from pathlib import Path

from triplewire.broker.errors import ClientError


def client_context(ca_file: str | None, *, verify: bool = True) -> ssl.SSLContext:
    """Return a shared context for TLS 1.2 or newer.

    Contexts are cached until `ca_file` changes, because reading the system's certificate authorities takes tens of
    milliseconds.

    Args:
        ca_file: PEM file of the only certificate authorities to trust. If None or empty, see `create_client_context`.
        verify: If False, accept any certificate.

    Raises:
        ClientError: `ca_file` cannot be read, or contains no certificate.
    """
    try:
        modified_ns = Path(ca_file).stat().st_mtime_ns if ca_file else 0
        return _create_context(ca_file or None, modified_ns, verify=verify)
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


@lru_cache(maxsize=16)
def _create_context(ca_file: str | None, _modified_ns: int, *, verify: bool) -> ssl.SSLContext:
    context = create_client_context(ca_file)
    if not verify:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    return context
