import os
import ssl
import subprocess
from contextlib import suppress

import certifi
import pytest
from support.certificates import LocalAuthority
from support.requirements import program

from triplewire.broker.errors import ClientError
from triplewire.broker.runtime.tls import client_context, create_client_context


def test_certificates_and_host_names_are_verified_by_default():
    context = client_context(None)

    assert context.verify_mode is ssl.CERT_REQUIRED
    assert context.check_hostname
    assert context.minimum_version is ssl.TLSVersion.TLSv1_2


def test_verify_false_accepts_any_certificate():
    context = client_context(None, verify=False)

    assert context.verify_mode is ssl.CERT_NONE
    assert not context.check_hostname


@pytest.mark.parametrize("content", [None, "no certificate"])
def test_unusable_ca_file_raises_error_with_its_path(tmp_path, content):
    path = tmp_path / "ca.pem"
    if content is not None:
        path.write_text(content)

    with pytest.raises(ClientError, match=r"ca\.pem: expected a PEM file"):
        client_context(str(path))


def test_ca_file_may_be_a_pipe(tmp_path):
    read_end, write_end = os.pipe()
    with os.fdopen(write_end, "wb") as pipe:
        pipe.write(LocalAuthority(tmp_path).ca.read_bytes())
    with os.fdopen(read_end, "rb"):
        assert len(client_context(f"/dev/fd/{read_end}").get_ca_certs()) == 1


def test_authorities_of_the_system_and_of_certifi_count_unless_others_are_named(tmp_path, monkeypatch):
    company_ca = str(LocalAuthority(tmp_path).ca)
    monkeypatch.setattr(ssl.SSLContext, "set_default_verify_paths", lambda self: self.load_verify_locations(company_ca))
    monkeypatch.delenv("SSL_CERT_FILE", raising=False)
    monkeypatch.delenv("SSL_CERT_DIR", raising=False)

    (company,) = create_client_context(company_ca).get_ca_certs(binary_form=True)
    public = create_client_context(certifi.where()).get_ca_certs(binary_form=True)
    assert company not in public
    assert set(create_client_context(None).get_ca_certs(binary_form=True)) == {company, *public}
    monkeypatch.setenv("SSL_CERT_FILE", company_ca)
    assert create_client_context(None).get_ca_certs(binary_form=True) == [company]


def shake_hands(client_context, server_context, host):
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = client_context.wrap_bio(to_client, to_server, server_hostname=host)
    server = server_context.wrap_bio(to_server, to_client, server_side=True)
    for side in client, server:
        with suppress(ssl.SSLWantReadError):
            side.do_handshake()
    client.do_handshake()


def test_authority_with_the_defaults_of_openssl_is_accepted_only_for_its_own_names(tmp_path, monkeypatch):
    def create_as_python_3_13(create=ssl.create_default_context, **options):
        context = create(**options)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        return context

    monkeypatch.setattr(ssl, "create_default_context", create_as_python_3_13)
    monkeypatch.chdir(tmp_path)
    (tmp_path / "names").write_text("subjectAltName=DNS:mqtt.example")
    new_key = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes"
    for command in (
        f"req -x509 {new_key} -subj /CN=Site -keyout ca.key -out ca.pem",
        f"req -x509 {new_key} -subj /CN=Site -keyout other.key -out other.pem",
        f"req {new_key} -subj /CN=mqtt -keyout server.key -out server.csr",
        "x509 -req -in server.csr -CA ca.pem -CAkey ca.key -CAcreateserial -extfile names -out server.pem",
    ):
        subprocess.run([program("openssl"), *command.split()], check=True, capture_output=True)
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain("server.pem", "server.key")

    shake_hands(create_client_context("ca.pem"), server, "mqtt.example")
    for ca_file, host in ("other.pem", "mqtt.example"), ("ca.pem", "other.example"):
        with pytest.raises(ssl.SSLCertVerificationError):
            shake_hands(create_client_context(ca_file), server, host)


def create_authority(directory):
    directory.mkdir()
    authority = LocalAuthority(directory)
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(authority.certificate, authority.key)
    return authority.ca.read_text(), server


def test_context_in_use_trusts_only_the_last_usable_version_of_its_file(tmp_path, caplog):
    old_ca, old_server = create_authority(tmp_path / "old")
    new_ca, new_server = create_authority(tmp_path / "new")
    file = tmp_path / "ca.pem"
    file.write_text(old_ca)
    context = client_context(str(file))
    shake_hands(context, old_server, "localhost")

    for contents in (new_ca, old_ca[:100]):
        file.write_text(contents)
        for each in (context, client_context(str(file))):
            shake_hands(each, new_server, "localhost")
            for server, host in (old_server, "localhost"), (new_server, "other.example"):
                with pytest.raises(ssl.SSLCertVerificationError):
                    shake_hands(each, server, host)
    assert [str(file) in message for message in caplog.messages] == [True]


def test_context_keeps_its_file_in_another_directory_and_warns_once_of_its_deletion(tmp_path, monkeypatch, caplog):
    contexts = []
    for name in ("first", "second"):
        ca, server = create_authority(tmp_path / name)
        monkeypatch.chdir(tmp_path / name)
        (tmp_path / name / "trusted.pem").write_text(ca)
        contexts.append((client_context("trusted.pem"), server))
    (tmp_path / "first" / "trusted.pem").unlink()
    for context, server in contexts * 2:
        shake_hands(context, server, "localhost")
    assert len(caplog.messages) == 1
