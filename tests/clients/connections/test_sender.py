"""Tests of how the outbox's updates are delivered when the broker fails."""

from __future__ import annotations

import asyncio
import random
import signal
import subprocess
import sys
import threading
import time
from contextlib import suppress
from dataclasses import replace

import pytest
from support.running import RunningBroker, free_port
from support.waiting import wait_until

from triplewire.broker.errors import BrokerRefused, ClientError, UpdateUnconfirmed
from triplewire.clients import AsyncConnection, ClientSettings, connect
from triplewire.clients.connections.outbox import UpdateOutbox

FAST_RETRIES = ClientSettings(retries=1, backoff_first_s=0.01, backoff_longest_s=0.1)
BUSY_RESPONSE = (503, {"Retry-After": "0"}, b"not now")
APPEND_ITEM = """DELETE { <urn:c> <urn:next> ?place } INSERT { <urn:c> <urn:next> ?following .
  ?item <urn:place> ?place }
  WHERE { <urn:c> <urn:next> ?place BIND(?place + 1 AS ?following) }"""


async def test_update_is_retried_with_same_idempotency_key_while_broker_is_busy_or_disk_is_full(fake):
    full = (500, {}, b'{"error":"store_error","error_description":"no space","status_code":500}')
    fake.replies.extend([BUSY_RESPONSE, BUSY_RESPONSE, BUSY_RESPONSE, full])
    async with AsyncConnection(fake.http, settings=FAST_RETRIES) as app:
        app.send("INSERT DATA { <urn:a> <urn:n> 1 }")
        app.send("INSERT DATA { <urn:a> <urn:n> 2 }")
        await app.flush()
    keys = [request["headers"]["Idempotency-Key"] for request in fake.requests]
    assert [keys.count(key) for key in dict.fromkeys(keys)] == [5, 1]


async def test_update_that_keeps_timing_out_is_given_up(fake):
    """It would block all later updates forever."""
    late = b'{"error":"timeout","error_description":"too long","status_code":504}'
    fake.replies.extend([(504, {}, late)] * 2)
    async with AsyncConnection(fake.http, settings=FAST_RETRIES) as app:
        with pytest.raises(BrokerRefused, match="too long"):
            await app.update("INSERT DATA { <urn:a> <urn:n> 1 }")


async def test_failing_token_function_raises_in_waiting_caller_and_keeps_queued_updates(fake):
    tokens = [KeyError("TOKEN"), KeyError("TOKEN"), KeyError("TOKEN"), "good", "good", "good"]

    def token():
        outcome = tokens.pop(0)
        if isinstance(outcome, Exception):
            raise outcome
        return outcome

    async with AsyncConnection(fake.http, settings=FAST_RETRIES, authorization=token) as app:
        with pytest.raises(KeyError, match="TOKEN"):
            await app.update("INSERT DATA { <urn:a> <urn:n> 1 }")
        app.send("INSERT DATA { <urn:a> <urn:n> 2 }")
        await app.update("INSERT DATA { <urn:a> <urn:n> 3 }")
    assert len(fake.store) == 2


async def test_cancelled_update_is_withdrawn_if_not_yet_sent(fake):
    fake.replies.extend([BUSY_RESPONSE] * 4)
    async with AsyncConnection(fake.http, settings=FAST_RETRIES) as app:
        app.send("INSERT DATA { <urn:a> <urn:n> 1 }")
        await asyncio.sleep(0)
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.001):
                await app.update("INSERT DATA { <urn:a> <urn:n> 2 }")
        await app.flush()
    assert len(fake.store) == 1


async def test_update_is_resent_with_same_idempotency_key_after_temporary_outbox_file_error(
    fake, tmp_path, monkeypatch
):
    monkeypatch.setattr("triplewire.clients.connections.sender.OUTBOX_FILE_ERROR_RETRY_DELAY_S", 0.01)
    drop, failures = UpdateOutbox.remove, [ClientError("no space")] * 2

    def failing(self, place):
        if failures:
            raise failures.pop()
        drop(self, place)

    monkeypatch.setattr(UpdateOutbox, "remove", failing)
    async with AsyncConnection(fake.http, outbox=tmp_path / "out", settings=FAST_RETRIES) as app:
        await app.update("INSERT DATA { <urn:a> <urn:n> 1 }")
        await app.update("INSERT DATA { <urn:a> <urn:n> 2 }")
    keys = [request["headers"]["Idempotency-Key"] for request in fake.requests]
    assert [keys.count(key) for key in dict.fromkeys(keys)] == [3, 1]


def test_closing_with_unsent_updates_in_memory_raises_once():
    settings = replace(FAST_RETRIES, timeout_s=0.05)
    with (
        pytest.raises(UpdateUnconfirmed, match="outbox") as raised,
        connect(f"http://127.0.0.1:{free_port()}", settings=settings) as app,
    ):
        app.send("INSERT DATA { <urn:a> <urn:n> 1 }")
    assert not raised.value.may_be_applied
    app.close()


async def test_closing_does_not_repeat_an_error_that_the_caller_has_got(fake):
    fake.replies.extend([BUSY_RESPONSE] * 1000)
    async with AsyncConnection(fake.http, settings=replace(FAST_RETRIES, timeout_s=0.2)) as app:
        update = asyncio.create_task(app.update("INSERT DATA { <urn:a> <urn:n> 1 }"))
        await asyncio.to_thread(wait_until, lambda: fake.requests)
        update.cancel()
        await asyncio.wait([update])
        assert app.unsaved_count == 1


@pytest.mark.slow
def test_program_that_does_not_close_its_connection_still_sends_its_updates():
    script = (
        "import sys; from triplewire.clients import Connection; app = Connection(sys.argv[1])\n"
        "for number in range(500): app.send(f'INSERT DATA {{ <urn:s> <urn:p> {number} }}')\n"
        "print('queued', flush=True)"
    )
    broker = RunningBroker.start()
    try:
        broker.process.send_signal(signal.SIGSTOP)
        with subprocess.Popen([sys.executable, "-P", "-c", script, broker.http], stdout=subprocess.PIPE) as program:
            program.stdout.readline()
            with suppress(subprocess.TimeoutExpired):
                program.wait(1)
            broker.process.send_signal(signal.SIGCONT)
        with connect(broker.http) as app:
            assert len(app.query("SELECT * { ?s ?p ?o }")) == 500
    finally:
        broker.stop()


def test_unsent_updates_stay_in_file_for_next_run(tmp_path):
    """Closing must not wait for an absent broker: with this timeout, the test would hang."""
    unreachable_url = f"http://127.0.0.1:{free_port()}"
    settings = replace(FAST_RETRIES, timeout_s=3600)
    with connect(unreachable_url, outbox=tmp_path / "out", settings=settings) as app:
        app.send("INSERT DATA { <urn:a> <urn:n> 1 }")

    with connect(unreachable_url, outbox=tmp_path / "out", settings=settings) as app:
        app.send("INSERT DATA { <urn:a> <urn:n> 2 }")
        assert len(app._async_connection._update_sender.outbox) == 2


@pytest.mark.slow
@pytest.mark.parametrize("restarts", [5, pytest.param(20, marks=pytest.mark.soak)])
def test_updates_are_applied_once_and_in_order_across_restarts_and_kills(tmp_path, restarts):
    rng = random.Random(25)
    start = ("--data", str(tmp_path / "data"))
    port = str(free_port())
    broker = RunningBroker.start("--http-port", port, *start, memory=False)
    ended = threading.Event()
    sent = 0
    with connect(f"http://127.0.0.1:{port}", outbox=tmp_path / "out", settings=FAST_RETRIES) as app:
        app.update("INSERT DATA { <urn:c> <urn:next> 0 }")

        def publish():
            nonlocal sent
            while not ended.is_set():
                app.send(APPEND_ITEM.replace("?item", f"<urn:item:{sent}>"))
                sent += 1
                time.sleep(0.02)

        def count_applied():
            return app.query("SELECT ?next { <urn:c> <urn:next> ?next }")[0].next

        publisher = threading.Thread(target=publish)
        publisher.start()
        try:
            for _ in range(restarts):
                target = count_applied() + rng.randint(3, 20)
                wait_until(lambda target=target: count_applied() >= target)
                broker.kill() if rng.random() < 0.7 else broker.stop()
                broker = RunningBroker.start("--http-port", port, *start, memory=False)
        finally:
            ended.set()
            publisher.join()
        app.flush()
        places = {row.item: row.place for row in app.query("SELECT ?item ?place { ?item <urn:place> ?place }")}
    with suppress(AssertionError):
        broker.stop()
    assert places == {f"urn:item:{number}": number for number in range(sent)}
