"""The TLS ports, and reloading their certificate while connections are open."""

from __future__ import annotations

import signal
import socket
import ssl
from urllib.parse import urlsplit

import httpx
import pytest
from cryptography.hazmat.primitives import serialization
from support.certificates import LocalAuthority
from support.running import RunningBroker
from support.subscriber import Subscriber
from support.waiting import wait_until

from triplewire.broker.config import TlsConfig
from triplewire.broker.errors import ConfigError
from triplewire.gates.tls import ServerCertificate

QUERY = "SELECT ?o { ?s <p> ?o }"


@pytest.fixture
def authority(tmp_path):
    return LocalAuthority(tmp_path)


@pytest.fixture
def broker(authority):
    """A broker with a certificate, and no security."""
    running = RunningBroker.start(*authority.settings())
    yield running
    assert running.stop() == 0


def make_tls_config(authority):
    return TlsConfig(certificate=str(authority.certificate), key=str(authority.key))


def get_serial_number(url, authority, name="localhost"):
    """Return the serial number of the certificate that a new connection gets.

    If `name` is an IP address, no SNI is sent.
    """
    address = urlsplit(url)
    with (
        socket.create_connection((address.hostname, address.port), 10) as plain,
        authority.context().wrap_socket(plain, server_hostname=name) as secure,
    ):
        return int(secure.getpeercert()["serialNumber"], 16)


def test_invalid_certificate_or_key_raises_an_error_that_names_the_settings(authority, tmp_path):
    (tmp_path / "text").write_text("-----BEGIN NONSENSE-----")
    for certificate, key in (
        (tmp_path / "nowhere", authority.key),
        (authority.certificate, authority.ca),
        (tmp_path / "text", authority.key),
    ):
        with pytest.raises(ConfigError, match=r"tls\.certificate '.*' and tls\.key '.*' are not"):
            ServerCertificate(TlsConfig(certificate=str(certificate), key=str(key)))


def test_encrypted_private_key_is_rejected_without_prompting_for_a_password(authority):
    key = serialization.load_pem_private_key(authority.key.read_bytes(), None)
    authority.key.write_bytes(
        key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.BestAvailableEncryption(b"secret"),
        )
    )
    with pytest.raises(ConfigError, match="encrypted"):
        ServerCertificate(make_tls_config(authority))


@pytest.mark.slow
def test_plain_and_tls_ports_serve_the_same_broker(broker, authority):
    with httpx.Client(verify=authority.context()) as http:
        for number, base in enumerate((broker.http, broker.https)):
            for prefix in ("", "/secure"):
                text = f"INSERT DATA {{ <a> <p> '{number}{prefix}' }}"
                assert http.post(f"{base}{prefix}/update", data={"update": text}).status_code == 200
        results = http.get(f"{broker.https}/query", params={"query": QUERY}).json()
    assert len(results["results"]["bindings"]) == 4
    secure = {"ssl": authority.context()}
    over_https = f"{broker.https.replace('https', 'wss')}"
    for url, options in (
        (broker.ws, {}),
        (broker.wss, secure),
        (broker.wss.replace("/subscribe", "/secure/subscribe"), secure),
        (f"{over_https}/subscribe", secure),
        (f"{over_https}/secure/subscribe", secure),
    ):
        with Subscriber(url, **options) as client:
            assert len(client.subscribe(QUERY)["addedResults"]["results"]["bindings"]) == 4


def test_graph_store_and_sse_requests_succeed_over_https(broker, authority):
    with httpx.Client(verify=authority.context(), base_url=broker.https, timeout=30) as http:
        created = http.post("/rdf-graph-store", content="<a> <b> <c> .", headers={"Content-Type": "text/turtle"})
        assert created.headers["location"].startswith(f"{broker.https}/rdf-graph-store/")
        assert http.get(created.headers["location"]).status_code == 200
        with http.stream(
            "GET", "/subscribe", params={"query": QUERY}, headers={"Accept": "text/event-stream"}
        ) as events:
            assert next(events.iter_lines()).startswith("id: ")


def test_tls_before_version_1_2_is_rejected(broker, authority):
    address = urlsplit(broker.https)

    def negotiate(newest):
        context = authority.context()
        context.set_alpn_protocols(["h2", "http/1.1"])
        context.minimum_version = ssl.TLSVersion.MINIMUM_SUPPORTED
        context.maximum_version = newest
        with (
            socket.create_connection((address.hostname, address.port), 10) as plain,
            context.wrap_socket(plain, server_hostname="localhost") as secure,
        ):
            return secure.version(), secure.selected_alpn_protocol()

    assert negotiate(ssl.TLSVersion.MAXIMUM_SUPPORTED) == ("TLSv1.3", "http/1.1")
    assert negotiate(ssl.TLSVersion.TLSv1_2) == ("TLSv1.2", "http/1.1")
    with (
        pytest.warns(DeprecationWarning, match="TLSv1_1"),
        pytest.raises(OSError, match=r"(?i)ssl|reset|eof"),
    ):
        negotiate(ssl.TLSVersion.TLSv1_1)


@pytest.mark.slow
def test_sighup_reloads_the_certificate_without_affecting_open_connections(broker, authority):
    old_serial = get_serial_number(broker.https, authority)
    with (
        httpx.Client(verify=authority.context(), base_url=broker.https) as http,
        Subscriber(broker.wss, ssl=authority.context()) as client,
    ):
        client.subscribe(QUERY)
        assert http.get("/health").status_code == 200
        new_serial = authority.certify()
        broker.process.send_signal(signal.SIGHUP)
        _wait_for_log(broker, "reloaded the certificate")
        for url in (broker.https, broker.wss):
            assert {get_serial_number(url, authority), get_serial_number(url, authority, "127.0.0.1")} == {new_serial}
        assert new_serial != old_serial
        assert http.post("/update", data={"update": "INSERT DATA { <a> <p> 1 }"}).status_code == 200
        assert client.notification()["sequence"] == 1


def test_failed_reload_keeps_the_previous_certificate(broker, authority):
    before = get_serial_number(broker.https, authority)
    old = authority.key.read_bytes()
    authority.certify()
    authority.key.write_bytes(old)
    broker.process.send_signal(signal.SIGHUP)
    _wait_for_log(broker, "previous certificate")

    assert get_serial_number(broker.https, authority) == before


@pytest.mark.slow
@pytest.mark.parametrize("port", ["https", "wss"])
def test_silent_client_is_disconnected_after_the_handshake_timeout(authority, port):
    running = RunningBroker.start(*authority.settings(), "--set", "tls.handshake_s=0.3")
    try:
        address = urlsplit(getattr(running, port))
        with socket.create_connection((address.hostname, address.port), 30) as silent:
            assert silent.recv(100) == b""
    finally:
        assert running.stop() == 0


def _wait_for_log(broker, text):
    wait_until(lambda: text in broker.log, message=lambda: broker.log[-500:])
