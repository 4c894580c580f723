"""How long after its token has expired a subscriber still receives notifications."""

from __future__ import annotations

import threading
import time

import httpx
import pytest
from support.secured import SecuredBroker

QUERY = "SELECT ?o { ?s <p> ?o }"
LIFE_S = 1.0


@pytest.fixture
def broker(tmp_path):
    with SecuredBroker(tmp_path, f"security.token_s={LIFE_S}") as secured:
        yield secured


@pytest.fixture
def client(broker):
    with broker.subscriber() as connection:
        yield connection


def write(broker, stop, written):
    """One update after the other, each with a good token."""
    text = "DELETE {{ <a> <p> ?o }} INSERT {{ <a> <p> {} }} WHERE {{ OPTIONAL {{ <a> <p> ?o }} }}"
    headers, renewed = {"Content-Type": "application/sparql-update"}, 0.0
    with httpx.Client(base_url=broker.running.https, verify=broker.authority.context()) as http:
        while not stop.is_set():
            if time.time() > renewed:
                headers |= broker.headers()
                renewed = time.time() + LIFE_S / 2
            answer = http.post("/update", content=text.format(len(written)), headers=headers)
            assert answer.status_code == 200, answer.text
            written.append(answer)
            time.sleep(0.004)


def test_notifications_after_expiry(client, broker):
    """Send up to 200 updates a second, and renew each token 0.2 s after it has expired."""
    stop, written = threading.Event(), []
    token, began = broker.token(), time.time()
    ends = began + LIFE_S  # it was issued before, so this is late rather than early
    notification = client.subscribe(QUERY, authorization=token)
    writer = threading.Thread(target=write, args=(broker, stop, written))
    writer.start()
    late, heard, sequence, lapses = [], 0, notification["sequence"], 0
    try:
        until = time.time() + 6
        while time.time() < until:
            message = client.hear()
            now = time.time()
            if "notification" in message:
                heard += 1
                assert message["notification"]["sequence"] == sequence + 1
                sequence += 1
                if now > ends:
                    late.append(now - ends)
            elif "error" in message:
                lapses += 1
                assert message["error"] == "invalid_grant"
                time.sleep(0.2)
                token, began = broker.token(), time.time()
                client.say({"renew": {"authorization": token}})
                assert "renewed" in client.hear()
                ends = began + LIFE_S
    finally:
        stop.set()
        writer.join()

    print(f"{len(written)} updates, {heard} notifications, {lapses} expired tokens")
    print(
        f"{len(late)} notifications arrived after expiry, the latest by {max(late, default=0) * 1000:.1f} ms"
    )
