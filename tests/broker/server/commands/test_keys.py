"""`triplewire keys`: only clients that have ca.pem trust the generated certificate, also after a renewal."""

from __future__ import annotations

import shutil
import socket
import ssl
import threading
import tomllib
from datetime import UTC, datetime, timedelta
from unittest import mock

import pytest
from cryptography import x509

from triplewire.broker.config import load
from triplewire.clients import cli

HOSTS = (
    "--host",
    "broker.example",
    "--host",
    "192.0.2.7",
    "--host",
    "bücher.example",
    "--host",
    "*.example.org",
)


@pytest.fixture(scope="module")
def made(tmp_path_factory):
    directory = tmp_path_factory.mktemp("keys") / "tls"
    assert cli.run(["keys", "init", str(directory), *HOSTS]) == 0
    return directory


def handshake(made, name, *, believes=True):
    """Complete a TLS handshake for the host `name`, and return the names in the server's certificate."""
    server = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    server.load_cert_chain(made / "server.pem", made / "server.key")
    client = ssl.create_default_context(cafile=made / "ca.pem" if believes else None)
    client.verify_flags |= ssl.VERIFY_X509_STRICT
    one, other = socket.socketpair()

    def serve():
        try:
            with server.wrap_socket(other, server_side=True) as wrapped:
                wrapped.recv(1)
        except (ssl.SSLError, OSError):
            other.close()

    thread = threading.Thread(target=serve)
    thread.start()
    try:
        with client.wrap_socket(one, server_hostname=name) as wrapped:
            return [value for _, value in wrapped.getpeercert()["subjectAltName"]]
    finally:
        one.close()
        thread.join()


@pytest.mark.parametrize(
    "name",
    [
        "localhost",
        "127.0.0.1",
        "::1",
        "broker.example",
        "192.0.2.7",
        "xn--bcher-kva.example",
        "a.example.org",
    ],
)
def test_client_with_the_ca_trusts_the_certificate(made, name):
    assert "localhost" in handshake(made, name)


@pytest.mark.parametrize("name", ["other.example", "192.0.2.8", "example.org"])
def test_certificate_is_rejected_for_other_host_names(made, name):
    with pytest.raises(ssl.SSLCertVerificationError, match=r"[Mm]ismatch|not valid for"):
        handshake(made, name)


def test_certificate_is_rejected_without_the_ca(made):
    with pytest.raises(ssl.SSLCertVerificationError):
        handshake(made, "localhost", believes=False)


def test_private_keys_are_readable_only_by_their_owner(made):
    modes = {path.name: path.stat().st_mode & 0o777 for path in made.iterdir()}
    assert modes.pop("ca.key") == modes.pop("server.key") == 0o600
    assert set(modes) == {"ca.pem", "server.pem"}
    assert made.stat().st_mode & 0o777 == 0o700


def test_generated_ca_lasts_ten_years_and_the_server_certificate_825_days_without_being_a_ca(made):
    server, chained = x509.load_pem_x509_certificates((made / "server.pem").read_bytes())
    ca = x509.load_pem_x509_certificate((made / "ca.pem").read_bytes())
    assert chained == ca
    server.verify_directly_issued_by(ca)
    assert ca.not_valid_after_utc - ca.not_valid_before_utc == timedelta(days=3650)
    assert server.not_valid_after_utc - server.not_valid_before_utc == timedelta(days=825)
    constraints = [one.extensions.get_extension_for_class(x509.BasicConstraints) for one in (ca, server)]
    assert [(one.critical, one.value.ca, one.value.path_length) for one in constraints] == [
        (True, True, 0),
        (True, False, None),
    ]


def test_keys_init_prints_valid_toml_settings_without_private_keys(tmp_path, capsys):
    directory = tmp_path / 'a "quoted" place'
    assert cli.run(["keys", "init", str(directory)]) == 0
    printed = capsys.readouterr().out
    assert str(directory / "ca.pem") in printed
    assert "PRIVATE" not in printed
    settings = tomllib.loads(printed)
    assert settings["tls"]["certificate"] == str(directory / "server.pem")
    (tmp_path / "broker.toml").write_text(printed)
    assert load(tmp_path / "broker.toml", environment={}).tls.key == str(directory / "server.key")


@pytest.mark.parametrize("name", ["ca.pem", "ca.key", "server.pem", "server.key"])
def test_keys_init_does_not_overwrite_an_existing_file_or_link(tmp_path, capsys, name):
    (tmp_path / name).symlink_to(tmp_path / "elsewhere")
    assert cli.run(["keys", "init", str(tmp_path)]) == 1
    assert f"{tmp_path} has {name} already" in capsys.readouterr().err.replace("\n", " ")
    assert [path.name for path in tmp_path.iterdir()] == [name]


@pytest.mark.parametrize("host", ["a b", "", "a..b", "http://x", "x" * 64 + ".ü", "a/b"])
def test_invalid_host_name_is_refused(tmp_path, capsys, host):
    assert cli.run(["keys", "init", str(tmp_path / "tls"), "--host", host]) == 2
    assert "is neither a name nor an address" in capsys.readouterr().err
    assert not (tmp_path / "tls").exists()


@pytest.mark.parametrize(("name", "there"), [("a_host.local", True), ("no host", False), ("", False)])
def test_certificate_includes_the_local_host_name_only_if_that_name_is_valid(
    tmp_path, capsys, monkeypatch, name, there
):
    monkeypatch.setattr(socket, "gethostname", lambda: name)
    assert cli.run(["keys", "init", str(tmp_path / "tls")]) == 0
    server = x509.load_pem_x509_certificates((tmp_path / "tls" / "server.pem").read_bytes())[0]
    names = server.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert names.get_values_for_type(x509.DNSName) == ["localhost", *([name] if there else [])]


@pytest.fixture
def copy(made, tmp_path):
    return shutil.copytree(made, tmp_path / "tls")


def read_files(directory):
    return {path.name: path.read_bytes() for path in directory.iterdir()}


def read_chain(directory):
    return x509.load_pem_x509_certificates((directory / "server.pem").read_bytes())


def run_days_later(days, *arguments):
    later = datetime.now(UTC) + timedelta(days=days)
    with mock.patch("triplewire.broker.server.commands.keys.datetime", mock.Mock(now=lambda _: later)):
        return cli.run(["keys", *map(str, arguments)])


def test_clients_of_an_expired_certificate_trust_the_renewed_one(tmp_path):
    assert run_days_later(-900, "init", tmp_path, *HOSTS) == 0
    with pytest.raises(ssl.SSLCertVerificationError):
        handshake(tmp_path, "broker.example")
    before = read_files(tmp_path)
    assert cli.run(["keys", "renew", str(tmp_path)]) == 0
    assert handshake(tmp_path, "xn--bcher-kva.example")
    assert {name for name, content in read_files(tmp_path).items() if content != before[name]} == {"server.pem"}


def test_renewal_keeps_the_names_in_order_and_the_file_mode(made, copy):
    (copy / "server.pem").chmod(0o640)
    assert cli.run(["keys", "renew", str(copy), "--host", "192.0.2.9", "--host", "broker.example"]) == 0
    kept_names = [name for name in handshake(made, "localhost") if name != "broker.example"]
    assert handshake(copy, "192.0.2.9") == [*kept_names, "192.0.2.9", "broker.example"]
    assert (copy / "server.pem").stat().st_mode & 0o777 == 0o640


def test_renewal_needs_the_key_of_the_same_authority(copy, tmp_path):
    moved_key = (copy / "ca.key").rename(tmp_path / "moved.key")
    before = read_files(copy)
    for options in ([], ["--ca-key", copy / "server.key"], ["--ca-key", copy / "ca.pem"], ["--ca-key", tmp_path / "x"]):
        assert run_days_later(0, "renew", copy, *options) != 0
    assert run_days_later(0, "renew", copy, "--ca-key", moved_key, "--host", "no name") != 0
    assert read_files(copy) == before
    assert run_days_later(0, "renew", copy, "--ca-key", moved_key) == 0
    assert handshake(copy, "localhost")


def test_certificate_of_another_authority_is_not_replaced(copy, tmp_path):
    assert run_days_later(0, "init", tmp_path / "other") == 0
    for name in ("server.pem", "server.key"):
        shutil.copy(tmp_path / "other" / name, copy)
    before = read_files(copy)
    assert run_days_later(0, "renew", copy) != 0
    assert read_files(copy) == before


def test_renewed_certificate_does_not_outlast_its_authority(copy):
    assert run_days_later(3700, "renew", copy) != 0
    assert run_days_later(3600, "renew", copy) == 0
    server, authority = read_chain(copy)
    assert server.not_valid_after_utc == authority.not_valid_after_utc
