"""Tests of `MqttSettings`."""

from __future__ import annotations

import ssl

import pytest
from support.applications import MONITORING

from triplewire.broker.errors import ProfileError
from triplewire.clients.mqtt.settings import MqttSettings, MqttTlsFiles
from triplewire.jsap import Profile


def test_empty_profile_and_bundled_monitoring_profile_give_default_mqtt_settings():
    assert (
        MqttSettings.from_jsap_profile({})
        == MqttSettings()
        == MqttSettings.from_jsap_profile(Profile.load(MONITORING).extended)
    )


def test_every_setting_is_read_from_profile():
    same_named = {"host": "mqtt.example", "port": 8884, "username": "anna"}
    mqtt = {
        "client": "me",
        "queue": 6,
        "topics": ["a/#", "b/+"],
        "password-file": "secret",
        "in-flight": 5,
        "session-s": 7,
    }
    tls = {"authority": "ca.pem", "certificate": "me.pem", "key": "me.key"}
    assert MqttSettings.from_jsap_profile(
        {"mqtt": {**same_named, **mqtt, "tls": {"enable": True, **tls}}}
    ) == MqttSettings(
        **same_named,
        client_id="me",
        max_queued_qos0_messages=6,
        topics=("a/#", "b/+"),
        password_file="secret",
        in_flight=5,
        session_expiry_s=7,
        tls=MqttTlsFiles(**tls),
    )


def test_tls_changes_default_port_to_8883():
    assert MqttSettings.from_jsap_profile({"mqtt": {"tls": {"enable": True}}}).port == 8883
    assert MqttSettings.from_jsap_profile({"mqtt": {"tls": {"enable": True}, "port": 1883}}).port == 1883
    assert MqttSettings.from_jsap_profile({"mqtt": {"tls": {"enable": False}}}).tls is None


def test_tls_context_verifies_server_and_missing_ca_file_raises():
    context = MqttTlsFiles().create_ssl_context()
    assert (context.verify_mode, context.check_hostname) == (ssl.CERT_REQUIRED, True)
    with pytest.raises(OSError, match="No such file"):
        MqttTlsFiles(authority="/nowhere/ca.pem").create_ssl_context()


def test_password_is_first_line_of_password_file(tmp_path):
    (tmp_path / "password").write_text("s3cret\n", encoding="utf-8")
    assert MqttSettings(password_file=str(tmp_path / "password")).read_password() == "s3cret"
    assert MqttSettings().read_password() is None


@pytest.mark.parametrize(
    ("mqtt", "path"),
    [
        ({"port": 0}, "extended.mqtt.port"),
        ({"host": 5}, "extended.mqtt.host"),
        ({"topics": [5]}, "extended.mqtt.topics"),
        ({"in-flight": 65_536}, "extended.mqtt.in-flight"),
        ({"queue": True}, "extended.mqtt.queue"),
        ({"session-s": "1 day"}, "extended.mqtt.session-s"),
        ({"tls": {"enable": "perhaps"}}, "extended.mqtt.tls.enable"),
    ],
)
def test_invalid_setting_raises_with_its_path(mqtt, path):
    with pytest.raises(ProfileError) as caught:
        MqttSettings.from_jsap_profile({"mqtt": mqtt})
    assert caught.value.path == path


def test_password_file_may_have_a_byte_order_mark_and_crlf(tmp_path):
    (tmp_path / "secret").write_bytes(b"\xef\xbb\xbfs3cret\r\n")
    assert MqttSettings(password_file=str(tmp_path / "secret")).read_password() == "s3cret"
