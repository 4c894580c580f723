"""How long after its token has expired a subscriber still receives notifications."""

from __future__ import annotations

import threading
import time

import httpx
import pytest
from support.secured import SecuredBroker

QUERY = "SELECT ?o { ?s <p> ?o }"
TOKEN_LIFETIME_S = 1.0


@pytest.fixture
def broker(tmp_path):
    with SecuredBroker(tmp_path, f"security.token_s={TOKEN_LIFETIME_S}") as secured:
        yield secured


@pytest.fixture
def client(broker):
    with broker.subscriber() as connection:
        yield connection


def write(broker, stop, written):
    """Send updates with a valid token until `stop` is set."""
    text = "DELETE {{ <a> <p> ?o }} INSERT {{ <a> <p> {} }} WHERE {{ OPTIONAL {{ <a> <p> ?o }} }}"
    headers, renewed = {"Content-Type": "application/sparql-update"}, 0.0
    with httpx.Client(base_url=broker.running.https, verify=broker.authority.context()) as http:
        while not stop.is_set():
            if time.time() > renewed:
                headers |= broker.headers()
                renewed = time.time() + TOKEN_LIFETIME_S / 2
            response = http.post("/update", content=text.format(len(written)), headers=headers)
            assert response.status_code == 200, response.text
            written.append(response)
            time.sleep(0.004)


def test_reports_how_long_notifications_still_arrive_after_a_token_expires(client, broker):
    """Send up to 200 updates a second, and renew each token 0.2 s after it has expired."""
    stop, written = threading.Event(), []
    token, issued_at = broker.token(), time.time()
    expires_at = issued_at + TOKEN_LIFETIME_S  # an upper bound, since the token was issued earlier
    notification = client.subscribe(QUERY, authorization=token)
    writer = threading.Thread(target=write, args=(broker, stop, written))
    writer.start()
    late, received, sequence, lapses = [], 0, notification["sequence"], 0
    try:
        until = time.time() + 6
        while time.time() < until:
            message = client.hear()
            now = time.time()
            if "notification" in message:
                received += 1
                assert message["notification"]["sequence"] == sequence + 1
                sequence += 1
                if now > expires_at:
                    late.append(now - expires_at)
            elif "error" in message:
                lapses += 1
                assert message["error"] == "invalid_grant"
                time.sleep(0.2)
                token, issued_at = broker.token(), time.time()
                client.say({"renew": {"authorization": token}})
                assert "renewed" in client.hear()
                expires_at = issued_at + TOKEN_LIFETIME_S
    finally:
        stop.set()
        writer.join()

    print(f"{len(written)} updates, {received} notifications, {lapses} expired tokens")
    print(f"{len(late)} notifications arrived after expiry, the latest by {max(late, default=0) * 1000:.1f} ms")
