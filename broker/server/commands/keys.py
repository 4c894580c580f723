"""The command `triplewire keys`, which creates a certificate authority and a server certificate for testing TLS."""

from __future__ import annotations

import ipaddress
import json
import os
import shlex
import socket
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path

import click
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import ExtendedKeyUsageOID

from triplewire.clients.commands.help import format_examples

_CA_VALIDITY_DAYS = 3650
# Apple's clients reject certificates that are valid for longer.
_SERVER_CERTIFICATE_VALIDITY_DAYS = 825
_CERTIFICATE_BACKDATING = timedelta(hours=1)  # For clients whose clock is slow.
_LOCAL_HOST_NAMES = ("localhost", "127.0.0.1", "::1")
_MAX_COMMON_NAME_CHARS = 64  # RFC 5280, A.1
_GENERATED_PEM_FILE_NAMES = ("ca.pem", "ca.key", "server.pem", "server.key")


@click.group()
def keys() -> None:
    """Create a TLS certificate for testing."""


@keys.command(
    short_help="Create a certificate authority and a certificate",
    epilog=format_examples("triplewire keys init tls"),
)
@click.argument("directory", metavar="DIR", type=click.Path(file_okay=False, path_type=Path))
@click.option(
    "--host",
    "hosts",
    metavar="NAME",
    multiple=True,
    help="Another name or address of the broker, for the certificate. Sign-in links use the last one.",
)
def init(directory: Path, hosts: tuple[str, ...]) -> None:
    """Create a certificate authority and a certificate for this host. No file is overwritten."""
    existing = [name for name in _GENERATED_PEM_FILE_NAMES if os.path.lexists(directory / name)]
    if existing:
        raise click.ClickException(f"{directory} has {', '.join(existing)} already; nothing was changed")
    own_names = [name for name in _get_host_names_for_certificate() if name not in hosts]
    names = list(dict.fromkeys([*_LOCAL_HOST_NAMES, *own_names, *hosts]))
    contents = _generate_pem_file_contents(names)
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    for name, content in contents.items():
        _create_file(directory / name, content, private=name.endswith(".key"))
    print(_format_tls_setup_instructions(directory.resolve(), names))


def _get_host_names_for_certificate() -> list[str]:
    """Return this host's name in a list, or an empty list if a certificate cannot contain that name."""
    name = socket.gethostname()
    try:
        _to_subject_alternative_name(name)
    except click.BadParameter:
        return []
    return [name]


@dataclass(frozen=True, slots=True)
class _KeyWithCertificate:
    """A private key and its certificate."""

    certificate: x509.Certificate
    key: ec.EllipticCurvePrivateKey


def _generate_pem_file_contents(names: list[str]) -> dict[str, bytes]:
    """Generate a certificate authority and a server certificate, and return the content of each file by name."""
    authority = _create_certificate_authority()
    server = _create_server_certificate(authority, names)
    ca, ca_key = _encode_pem(authority)
    certificate, key = _encode_pem(server)
    return {"ca.pem": ca, "ca.key": ca_key, "server.pem": certificate + ca, "server.key": key}


def _create_certificate_authority() -> _KeyWithCertificate:
    key = ec.generate_private_key(ec.SECP256R1())
    # A random number in the name keeps clients from confusing this authority with an earlier one.
    name = _to_x509_name(f"Triplewire {x509.random_serial_number():x}")
    usage = x509.KeyUsage(
        digital_signature=False,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=True,
        crl_sign=True,
        encipher_only=False,
        decipher_only=False,
    )
    identifier = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    certificate = (
        _certificate_builder(name, name, key, _CA_VALIDITY_DAYS)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(usage, critical=True)
        .add_extension(identifier, critical=False)
        .sign(key, hashes.SHA256())
    )
    return _KeyWithCertificate(certificate, key)


def _create_server_certificate(authority: _KeyWithCertificate, names: list[str]) -> _KeyWithCertificate:
    key = ec.generate_private_key(ec.SECP256R1())
    issuer = x509.AuthorityKeyIdentifier.from_issuer_public_key(authority.key.public_key())
    certificate = (
        _certificate_builder(
            _to_x509_name(names[0]), authority.certificate.subject, key, _SERVER_CERTIFICATE_VALIDITY_DAYS
        )
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(
            x509.SubjectAlternativeName([_to_subject_alternative_name(name) for name in names]),
            critical=False,
        )
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .add_extension(issuer, critical=False)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .sign(authority.key, hashes.SHA256())
    )
    return _KeyWithCertificate(certificate, key)


def _certificate_builder(
    subject: x509.Name, issuer: x509.Name, key: ec.EllipticCurvePrivateKey, days: int
) -> x509.CertificateBuilder:
    now = datetime.now(UTC)
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - _CERTIFICATE_BACKDATING)
        .not_valid_after(now - _CERTIFICATE_BACKDATING + timedelta(days=days))
    )


def _to_x509_name(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, text[:_MAX_COMMON_NAME_CHARS])])


def _to_subject_alternative_name(name: str) -> x509.GeneralName:
    """Convert a host name or IP address to a subject alternative name. Non-ASCII names are encoded with IDNA.

    Raises:
        click.BadParameter: `name` is neither a host name nor an address.
    """
    try:
        return x509.IPAddress(ipaddress.ip_address(name))
    except ValueError:
        pass
    try:
        return x509.DNSName(name.encode("idna").decode("ascii") if not name.isascii() else _validate_dns_name(name))
    except ValueError as error:
        raise click.BadParameter(f"{name!r} is neither a name nor an address", param_hint="--host") from error


def _validate_dns_name(name: str) -> str:
    labels = name.removeprefix("*.").split(".")
    if not all(label and label.replace("-", "").replace("_", "").isalnum() for label in labels):
        raise ValueError(name)
    return name


def _encode_pem(pair: _KeyWithCertificate) -> tuple[bytes, bytes]:
    certificate = pair.certificate.public_bytes(Encoding.PEM)
    return certificate, pair.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def _create_file(path: Path, content: bytes, *, private: bool) -> None:
    # O_EXCL refuses an existing file, and does not follow a symbolic link.
    mode = 0o600 if private else 0o644
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, mode)
    with os.fdopen(fd, "wb") as file:
        file.write(content)


def _format_tls_setup_instructions(directory: Path, names: list[str]) -> str:
    ca = directory / "ca.pem"
    return f"""\
# A certificate for {", ".join(names)}; it is valid for {_SERVER_CERTIFICATE_VALIDITY_DAYS} days.
# Start the broker with --tls {shlex.quote(str(directory))}, or add to broker.toml:
[tls]
certificate = {json.dumps(str(directory / "server.pem"))}
key = {json.dumps(str(directory / "server.key"))}

# Clients need {ca}: --ca or TRIPLEWIRE_CA for triplewire, --cacert for curl.
# Anyone who has {directory / "ca.key"} can issue certificates that those clients trust.
# Keep it elsewhere, or delete it."""
