"""Tests of TLS and password authentication with a real MQTT broker."""

from __future__ import annotations

import asyncio
import datetime as dt
import gc
import ipaddress
import subprocess

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID
from support.applications import run_service
from support.certificates import add_ca_extensions
from support.requirements import program
from support.waiting import until

from triplewire.clients.mqtt.link import ReconnectingMqttSubscriber
from triplewire.clients.mqtt.settings import MqttSettings, MqttTlsFiles

DAY = dt.timedelta(days=1)


@pytest.fixture
def certificate(tmp_path):
    """Create a self-signed certificate for 127.0.0.1, and return the paths of the certificate and its key."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "127.0.0.1")])
    now = dt.datetime.now(dt.UTC)
    identifier = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    builder = (
        x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number(), now - DAY, now + DAY)
        .add_extension(x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address("127.0.0.1"))]), critical=False)
        .add_extension(identifier, critical=False)
    )
    made = add_ca_extensions(builder).sign(key, hashes.SHA256())
    (tmp_path / "broker.pem").write_bytes(made.public_bytes(serialization.Encoding.PEM))
    (tmp_path / "broker.key").write_bytes(
        key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    )
    return str(tmp_path / "broker.pem"), str(tmp_path / "broker.key")


@pytest.mark.slow
async def test_mqtt_messages_arrive_over_tls(mosquitto_with, certificate, quick):
    authority, key = certificate
    mosquitto = mosquitto_with(f"certfile {authority}", f"keyfile {key}")
    settings = MqttSettings(host="127.0.0.1", port=mosquitto.port, tls=MqttTlsFiles(authority=authority))
    link = ReconnectingMqttSubscriber(settings, quick)
    async with run_service(link.run()):
        await asyncio.wait_for(link.connected_event.wait(), 30)
        async with mosquitto.publisher(settings.tls.create_ssl_context()) as publish:
            for number in range(300):
                await publish("a", str(number))
        for number in range(300):
            message = await asyncio.wait_for(link.received_message_queue.get(), 30)
            assert message.payload == str(number).encode()
            link.mark_message_processed(message)


@pytest.mark.filterwarnings("ignore::ResourceWarning")  # paho forgets the socket of a handshake that failed
async def test_mqtt_broker_with_untrusted_certificate_is_rejected(mosquitto_with, certificate, quick, caplog):
    authority, key = certificate
    mosquitto = mosquitto_with(f"certfile {authority}", f"keyfile {key}")
    link = ReconnectingMqttSubscriber(MqttSettings(host="127.0.0.1", port=mosquitto.port, tls=MqttTlsFiles()), quick)
    async with run_service(link.run()):
        await until(lambda: "CERTIFICATE_VERIFY_FAILED" in caplog.text)
    assert not link.connected_event.is_set()
    gc.collect()


@pytest.fixture
def passwords(tmp_path):
    """Create a Mosquitto password file for the user anna with the password s3cret."""
    path = tmp_path / "passwords"
    subprocess.run([program("mosquitto_passwd"), "-c", "-b", str(path), "anna", "s3cret"], check=True)
    return path


async def test_mqtt_password_file_is_reread_at_each_connection_attempt(
    mosquitto_with, passwords, tmp_path, quick, caplog
):
    mosquitto = mosquitto_with("allow_anonymous false", f"password_file {passwords}")
    secret = tmp_path / "secret"
    settings = MqttSettings(host="127.0.0.1", port=mosquitto.port, username="anna", password_file=str(secret))
    link = ReconnectingMqttSubscriber(settings, quick)
    secret.write_text("wrong\n", encoding="utf-8")
    async with run_service(link.run()):
        await until(lambda: "Not authorized" in caplog.text)
        secret.write_text("s3cret\n", encoding="utf-8")
        await asyncio.wait_for(link.connected_event.wait(), 30)
