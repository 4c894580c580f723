"""Delivery of events to a real HTTP server."""

from __future__ import annotations

import asyncio
import base64
import socket
import ssl
import threading
from contextlib import suppress
from email.utils import formatdate
from types import SimpleNamespace

import pytest
from support.certificates import LocalAuthority
from support.webhooks import WebhookServer

from triplewire.broker.config.connectors import OutputConfig
from triplewire.broker.errors import ConfigError
from triplewire.gates.connectors.events import OutputEvent
from triplewire.gates.connectors.outputs.sink import EventDeliveryError
from triplewire.gates.connectors.transports.webhook import WebhookSink, build_signature_headers, read_signing_key

NOW = 1_800_000_000
EVENT = OutputEvent(1, "run-1", "triplewire.added", "2026-05-04T12:00:00.000Z", 'räum "1" %', b'{"a":1}')


@pytest.fixture
def server():
    running = WebhookServer().start()
    yield running
    running.stop()


@pytest.fixture
async def hook(server):
    webhook = WebhookSink("outputs.a", "/outputs/a", OutputConfig(url=server.url, timeout_s=30.0))
    yield webhook
    await webhook.close()


def test_signature_matches_the_standard_webhooks_reference():
    event = EVENT._replace(id="msg_p5jXN8AQM9LWM0D4loKWxJek", body=b'{"test": 2432232314}')
    key = base64.b64decode("MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw")
    assert build_signature_headers(key, event, 1614265330) == {
        "webhook-id": "msg_p5jXN8AQM9LWM0D4loKWxJek",
        "webhook-timestamp": "1614265330",
        "webhook-signature": "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=",
    }


async def test_event_attributes_are_sent_as_percent_encoded_headers(server, hook):
    await hook.send([EVENT])
    (came,) = server.came
    assert came.body == EVENT.body
    event_headers = {name: value for name, value in came.headers.items() if name.startswith(("ce-", "content-type"))}
    assert event_headers == {
        "content-type": "application/json",
        "ce-specversion": "1.0",
        "ce-id": "run-1",
        "ce-source": "/outputs/a",
        "ce-type": "triplewire.added",
        "ce-time": "2026-05-04T12:00:00.000Z",
        "ce-partitionkey": "r%C3%A4um%20%221%22%20%25",
    }
    assert "webhook-signature" not in came.headers


@pytest.mark.parametrize(
    ("headers", "retry_after_s"),
    [
        ({}, 0),
        ({"retry-after": "7"}, 7),
        ({"retry-after": formatdate(NOW + 600, usegmt=True)}, 600),
        ({"retry-after": "soon"}, 0),
    ],
)
async def test_error_response_is_raised_with_its_retry_after(server, hook, monkeypatch, headers, retry_after_s):
    monkeypatch.setattr("triplewire.broker.outbound.retry_after.time", SimpleNamespace(time=lambda: NOW))
    server.answer = lambda _: (503, headers)
    with pytest.raises(EventDeliveryError, match=r"127\.0\.0\.1 answered 503 not now") as raised:
        await hook.send([EVENT])
    assert raised.value.retry_after_s == retry_after_s


async def test_redirects_are_not_followed(server, hook):
    """A signed message must go only to the configured URL."""
    server.answer = lambda _: (307, {"location": server.url})
    with pytest.raises(EventDeliveryError, match="answered 307"):
        await hook.send([EVENT])
    assert server.tries == 1


async def test_send_times_out_while_the_receiver_is_blocked(server):
    release = threading.Event()
    server.answer = lambda _: release.wait() and 200
    hook = WebhookSink("outputs.a", "/outputs/a", OutputConfig(url=server.url, timeout_s=0.1))
    try:
        with pytest.raises(EventDeliveryError, match="can't be reached"):
            await hook.send([EVENT])
    finally:
        release.set()
        await hook.close()


@pytest.mark.parametrize(
    ("written", "expected"),
    [("whsec_AAAA", "24 bytes or more"), ("whsec_###", "Only base64 data"), (None, "No such file")],
)
def test_invalid_secret_error_names_the_setting_but_not_the_secret(tmp_path, written, expected):
    path = tmp_path / "secret"
    if written is not None:
        path.write_text(written)
    with pytest.raises(ConfigError, match=expected) as raised:
        read_signing_key("outputs.a.secret", str(path))
    assert str(raised.value).startswith("outputs.a.secret")
    assert "AAAA" not in str(raised.value)


async def test_expired_client_certificate_is_an_ordinary_failure_until_it_is_renewed(tmp_path):
    authority = LocalAuthority(tmp_path)
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=authority.ca)
    context.load_cert_chain(authority.certificate, authority.key)
    context.verify_mode = ssl.CERT_REQUIRED

    def receive_one_request():
        with context.wrap_socket(listener.accept()[0], server_side=True, do_handshake_on_connect=False) as connection:
            with suppress(ssl.SSLError):
                connection.do_handshake()
                connection.sendall(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")
            while socket.socket.recv(connection, 4096):  # closing first could overtake the TLS alert
                pass

    async def send():
        await asyncio.gather(asyncio.to_thread(receive_one_request), webhook.send([EVENT]))

    authority.certify(days=-1)
    files = {"ca": str(authority.ca), "certificate": str(authority.certificate), "certificate_key": str(authority.key)}
    with socket.create_server(("127.0.0.1", 0)) as listener:
        url = f"https://127.0.0.1:{listener.getsockname()[1]}/"
        webhook = WebhookSink("outputs.a", "/outputs/a", OutputConfig(url=url, **files))
        with pytest.raises(EventDeliveryError) as failure:
            await send()
        assert not failure.value.event_may_be_too_large
        authority.certify()
        await send()
        authority.key.write_text("")
        await send()
        await webhook.close()


def test_signing_key_may_start_with_a_byte_order_mark(tmp_path):
    (tmp_path / "key").write_text(f"whsec_{'A' * 32}\n", encoding="utf-8-sig")
    assert read_signing_key("outputs.a.secret", str(tmp_path / "key")) == bytes(24)
