"""Events to a real HTTP server."""

from __future__ import annotations

import base64
import time
from email.utils import formatdate

import pytest
from support.webhooks import WebhookServer

from triplewire.broker.config.connectors import OutputConfig
from triplewire.broker.errors import ConfigError
from triplewire.gates.connectors.output import Event, Undelivered
from triplewire.gates.connectors.webhook import Webhook, signed, signing_key

EVENT = Event(1, "run-1", "triplewire.added", "2026-05-04T12:00:00.000Z", 'räum "1" %', b'{"a":1}')


@pytest.fixture
def server():
    running = WebhookServer().start()
    yield running
    running.stop()


@pytest.fixture
async def hook(server):
    """Its requests may take a second."""
    made = Webhook("outputs.a", "/outputs/a", OutputConfig(url=server.url, timeout_s=1.0))
    yield made
    await made.close()


def test_the_signature_is_that_of_the_standard():
    """The reference implementation gives the same for these."""
    event = EVENT._replace(id="msg_p5jXN8AQM9LWM0D4loKWxJek", body=b'{"test": 2432232314}')
    key = base64.b64decode("MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw")
    assert signed(key, event, 1614265330) == {
        "webhook-id": "msg_p5jXN8AQM9LWM0D4loKWxJek",
        "webhook-timestamp": "1614265330",
        "webhook-signature": "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=",
    }


async def test_attributes_are_headers(server, hook):
    """What headers can't have is percent-encoded, as CloudEvents has it."""
    await hook.send([EVENT])
    (came,) = server.came
    assert came.body == EVENT.body
    said = {name: value for name, value in came.headers.items() if name.startswith(("ce-", "content-type"))}
    assert said == {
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
    ("headers", "least", "most"),
    [
        ({}, 0, 0),
        ({"retry-after": "7"}, 7, 7),
        ({"retry-after": "a date"}, 590, 600),
        ({"retry-after": "soon"}, 0, 0),
    ],
)
async def test_any_other_answer_is_an_error(server, hook, headers, least, most):
    """It is told, and when the receiver wants to be asked again."""
    if least > 7:
        headers = {"retry-after": formatdate(time.time() + 600, usegmt=True)}
    server.answer = lambda _: (503, headers)
    with pytest.raises(Undelivered, match=r"127\.0\.0\.1 answered 503 not now") as raised:
        await hook.send([EVENT])
    assert least <= raised.value.retry_after_s <= most


async def test_redirects_are_not_followed(server, hook):
    """A signed message goes where the settings say, and nowhere else."""
    server.answer = lambda _: (307, {"location": server.url})
    with pytest.raises(Undelivered, match="answered 307"):
        await hook.send([EVENT])
    assert server.tries == 1


async def test_nobody_and_a_slow_one(server, hook):
    """Neither is waited for longer than timeout_s."""
    server.answer = lambda _: time.sleep(1.5) or 200
    began = time.monotonic()
    with pytest.raises(Undelivered, match="can't be reached"):
        await hook.send([EVENT])
    assert time.monotonic() - began < 1.4
    server.stop()
    with pytest.raises(Undelivered, match="can't be reached"):
        await hook.send([EVENT])
    server.start()


@pytest.mark.parametrize(
    ("written", "expected"),
    [("whsec_AAAA", "24 bytes or more"), ("whsec_###", "Only base64 data"), (None, "No such file")],
)
def test_a_secret_that_is_none_stops_the_start(tmp_path, written, expected):
    """The error names the setting, and not the secret."""
    path = tmp_path / "secret"
    if written is not None:
        path.write_text(written)
    with pytest.raises(ConfigError, match=expected) as raised:
        signing_key("outputs.a.secret", str(path))
    assert str(raised.value).startswith("outputs.a.secret")
    assert "AAAA" not in str(raised.value)
