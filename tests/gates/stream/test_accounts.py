"""Tests for the quotas of clients and addresses on the stream port, across connections and processes."""

from __future__ import annotations

import asyncio
import os
import signal
import time

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from support.examples import examples
from support.waiting import until

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import ShuttingDown, TooManyRequests
from triplewire.broker.rights import Access
from triplewire.broker.wire.items import encode_event
from triplewire.gates.quotas import Quotas
from triplewire.gates.stream.accounts import (
    LocalQuotaAccounts,
    RemoteQuotaAccounts,
    StreamQuotaReservation,
    WorkerQuotaLedger,
)
from triplewire.gates.stream.channel import AcquireQuotaCall, BytesReceived, ChargeRequestCall, ReleaseQuota
from triplewire.gates.stream.port.publishing import RequestBodyQuotaMeter

from .fanout.test_token_expiry import FakeAuthority
from .serving import item, serving
from .workers.test_workers import working

LOOPBACK = "127.0.0.1"
TOKEN = "Authorization: Bearer good"
MEDIA = "application/ztreamy-event"


def accounts_of(**limits):
    config = LimitsConfig(**limits)
    quotas = Quotas(config)
    return LocalQuotaAccounts(quotas, config), quotas


async def status_of(port, path, *headers, method="GET", body=b""):
    """Send a request on a new connection, and return its status and Retry-After header."""
    client = await port.request(method, path, *headers, body=body)
    await client.close()
    return client.status, client.headers.get("retry-after")


async def test_consumers_count_against_client_subscription_quota():
    limits = {"client_subscriptions": 2}
    async with serving(limits=limits, authority=FakeAuthority(good=Access("c"), other=Access("d"))) as port:
        first = await port.follow("/events/stream", TOKEN)
        await port.follow("/events/compressed", TOKEN)
        refused = await port.request("GET", "/events/priority", TOKEN)
        assert (refused.status, refused.headers["retry-after"]) == (503, "1")
        await port.follow("/events/stream", "Authorization: Bearer other")
        assert (await port.request("HEAD", "/events/stream", TOKEN)).status == 200
        await first.close()
        await until(lambda: port.server.consumer_count == 2)
        await port.follow("/events/stream", TOKEN)


async def test_connections_and_consumers_count_against_address_socket_quota():
    accounts, quotas = accounts_of(address_sockets=3)
    async with serving(accounts=accounts) as port:
        silent = await port.connect()
        await port.follow()
        await port.follow()
        refused = await port.connect()
        assert await refused.head() == 503
        assert port.server.rejected_client_count == 1
        silent.writer.transport.abort()
        await until(lambda: len(port.server._connections) <= 1)
        last = await port.follow()
        with pytest.raises(TooManyRequests):
            quotas.acquire_resource("sockets", "", LOOPBACK)  # All ports share one account.
        await last.close()
        await until(lambda: port.server.consumer_count == 2)
        quotas.acquire_resource("sockets", "", LOOPBACK)


ITEM = encode_event(item("x"))
# What a client sends before the connection ends.
CLIENT_INPUTS = {
    "silent": b"",
    "garbage": b"nonsense\r\n\r\n",
    "half": b"POST /events/publish HTTP/1.1\r\nContent-Length: 99\r\n\r\nEv",
    "post": b"POST /events/publish HTTP/1.1\r\n%b\r\nContent-Type: %b\r\nContent-Length: %d\r\n\r\n%b"
    % (TOKEN.encode(), MEDIA.encode(), len(ITEM), ITEM),
    "poll": b"GET /events/long-polling HTTP/1.1\r\n%b\r\n\r\n" % TOKEN.encode(),
    "follow": b"GET /events/stream HTTP/1.1\r\n%b\r\n\r\n" % TOKEN.encode(),
    "nothing": b"GET /nothing/stream HTTP/1.1\r\n%b\r\n\r\n" % TOKEN.encode(),
    "no handshake": b"GET /events/stream HTTP/1.1\r\n%b\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
    % TOKEN.encode(),
}


@settings(deadline=None, max_examples=examples(25))
@given(st.lists(st.tuples(st.sampled_from(sorted(CLIENT_INPUTS)), st.booleans()), max_size=12))
def test_quota_slots_are_released_however_connection_ends(ends):
    limits = LimitsConfig(address_sockets=100, client_subscriptions=3, address_subscriptions=100)
    quotas = Quotas(limits)

    async def meet():
        accounts, judge = LocalQuotaAccounts(quotas, limits), FakeAuthority(good=Access("c"))
        async with serving(accounts=accounts, authority=judge) as port:
            for value, cut in ends:
                client = await port.connect()
                client.writer.write(CLIENT_INPUTS[value])
                await asyncio.sleep(0)
                if cut:
                    client.writer.transport.abort()

    asyncio.run(meet())
    assert not quotas._client_accounts._accounts_with_open_resources
    assert not quotas._ip_address_accounts._accounts_with_open_resources


async def test_request_rate_limit_gives_consumers_503_and_publishers_429():
    limits = {
        "client_requests_per_s": 0.001,
        "client_burst": 2,
        "address_requests_per_s": 100.0,
        "address_burst": 100,
    }
    body = encode_event(item(1))
    async with serving(limits=limits, authority=FakeAuthority(good=Access("c"))) as port:
        for _ in range(2):
            assert (await status_of(port, "/events/long-polling?non-blocking=1", TOKEN))[0] == 200
        status, wait_s = await status_of(port, "/events/stream", TOKEN)
        assert status == 503
        assert 1 <= int(wait_s) <= 1000
        post = ("/events/publish", TOKEN, f"Content-Type: {MEDIA}")
        publisher = await port.request("POST", *post, body=body)
        assert publisher.status == 429
        assert 1 <= int(publisher.headers["retry-after"]) <= 1000
        assert "limits.client_requests_per_s" in (await publisher.error())["error_description"]
        assert not len(port.stream.history)
    limits = {"address_requests_per_s": 0.001, "address_burst": 1}
    async with serving(limits=limits, authority=FakeAuthority(good=Access("c"))) as port:
        assert (await status_of(port, "/events/stream"))[0] == 401
        assert (await status_of(port, "/events/stream"))[0] == 503, "unauthenticated requests count too"


async def test_byte_rate_limit_rejects_next_publish_request():
    big = encode_event(item("big", b"x" * 30_000))
    async with serving(limits={"address_bytes_per_s": 100.0}) as port:
        post = ("/events/publish", f"Content-Type: {MEDIA}")
        assert (await status_of(port, *post, method="POST", body=big))[0] == 200
        status, wait_s = await status_of(port, *post, method="POST", body=encode_event(item("small")))
        assert status == 429
        assert 1 <= int(wait_s) <= 310
        assert len(port.stream.history) == 1


@pytest.mark.slow
async def test_streaming_publisher_over_its_byte_rate_is_throttled_without_losing_events(monkeypatch):
    charged, charge = [], RequestBodyQuotaMeter.charge_and_throttle
    monkeypatch.setattr(
        RequestBodyQuotaMeter,
        "charge_and_throttle",
        lambda account, size: charged.append(size) or charge(account, size),
    )
    async with serving(limits={"address_bytes_per_s": 150_000.0}) as port:
        client = await port.connect()
        headers = ("Content-Type: application/ztreamy-stream", "Transfer-Encoding: chunked")
        await client.ask("POST", "/events/publish-cont", *headers)
        for number in range(16):
            data = encode_event(item(number, b"x" * 30_000))
            client.writer.write(b"%x\r\n%b\r\n" % (len(data), data))
            await client.writer.drain()
        client.writer.write(b"0\r\n\r\n")
        async with asyncio.timeout(30):
            head = await client.reader.readuntil(b"\r\n\r\n")
        assert b" 200 " in head
        assert len(port.stream.history) == 16
        assert sum(charged) > 15 * 30_000


@pytest.mark.slow
async def test_workers_share_quotas_and_release_them_when_killed():
    limits = {"client_subscriptions": 3, "client_requests_per_s": 1000.0, "address_sockets": 50}
    async with working(authority=FakeAuthority(good=Access("c")), limits=limits) as port:
        quotas = port.server._quotas
        consumers = [await port.follow("/events/stream", TOKEN) for _ in range(3)]
        for _ in range(4):  # so that both workers are likely to be asked
            assert await status_of(port, "/events/stream", TOKEN) == (503, "1")
        await consumers.pop().close()
        await until(lambda: quotas._client_accounts.get_or_create_account("c").subscriptions == 2)
        consumers.append(await port.follow("/events/stream", TOKEN))
        assert quotas._client_accounts.get_or_create_account("c").subscriptions == 3
        assert quotas._ip_address_accounts.get_or_create_account(LOOPBACK).sockets >= 3
        for pid in port.server.pids:
            os.kill(pid, signal.SIGKILL)
        await until(lambda: port.server.replaced_worker_count == 2)
        assert quotas._client_accounts.get_or_create_account("c").subscriptions == 0
        assert quotas._ip_address_accounts.get_or_create_account(LOOPBACK).sockets == 0
        await until(lambda: len(port.server._workers) == 2)
        await asyncio.gather(*(worker.ready_future for worker in port.server._workers.values()))
        await port.follow("/events/stream", TOKEN)


@pytest.mark.slow
async def test_workers_enforce_byte_and_socket_quotas():
    limits = {"address_bytes_per_s": 100.0, "address_sockets": 4}
    async with working(limits=limits, gate={"header_timeout_s": 600}) as port:
        assert await port.post([item(1, b"x" * 40_000)]) == 200
        quotas = port.server._quotas
        await until(
            lambda: (
                quotas._ip_address_accounts.get_or_create_account(LOOPBACK).byte_allowance_used_until
                > time.monotonic() + 1
            )
        )
        assert await port.post([item(2)]) == 429
        await until(lambda: quotas._ip_address_accounts.get_or_create_account(LOOPBACK).sockets == 0)
        silent = [await port.connect() for _ in range(4)]
        await until(lambda: quotas._ip_address_accounts.get_or_create_account(LOOPBACK).sockets == 4)
        over = await port.connect()
        assert await asyncio.wait_for(over.reader.read(), 30) == b"", "aborted without having sent a request"
        for client in silent:
            await client.close()
        await until(lambda: quotas._ip_address_accounts.get_or_create_account(LOOPBACK).sockets == 0)


class FakeCalls:
    """A stand-in for `MainProcessCalls` whose calls the test completes."""

    def __init__(self):
        self.questions = []
        self.answers = []

    async def call(self, what):
        self.questions.append(what)
        answer = asyncio.get_running_loop().create_future()
        self.answers.append(answer)
        return await answer


class RecordingChannel:
    """A channel that records the messages sent on it."""

    def __init__(self):
        self.messages = []

    def send(self, message):
        self.messages.append(message)


async def test_worker_process_sends_no_quota_messages_for_clients_without_limits():
    channel, asking = RecordingChannel(), FakeCalls()
    accounts = RemoteQuotaAccounts(channel, asking, LimitsConfig())
    assert accounts.charge_request("", LOOPBACK) is None
    assert accounts.acquire_resource(("subscriptions", "", LOOPBACK)) is None
    accounts.release_resource(("subscriptions", "", LOOPBACK))
    accounts.charge_received_bytes("", LOOPBACK, 10)
    assert channel.messages == []
    accounts.charge_received_bytes("c", None, 10)
    assert channel.messages == [BytesReceived("c", None, 10)]
    asked = asyncio.ensure_future(accounts.charge_request("c", None))
    await asyncio.sleep(0)
    assert asking.questions == [ChargeRequestCall("c", None)]
    asking.answers[0].set_result(None)
    await asked


async def test_worker_releases_quota_only_after_the_main_process_confirmed_its_acquisition():
    channel, asking = RecordingChannel(), FakeCalls()
    accounts = RemoteQuotaAccounts(channel, asking, LimitsConfig())
    key = ("subscriptions", "c", LOOPBACK)
    taken, refused, reported = (
        StreamQuotaReservation(accounts, key),
        StreamQuotaReservation(accounts, key),
        [],
    )
    refused.add_refusal_callback(lambda: reported.append("refused"))
    taken.add_refusal_callback(lambda: reported.append("taken"))
    await asyncio.sleep(0)
    assert asking.questions == [AcquireQuotaCall(*key)] * 2
    taken.release()
    refused.release()
    assert channel.messages == []
    asking.answers[0].set_result(None)
    asking.answers[1].set_exception(TooManyRequests("too many"))
    await taken.wait_acquired()
    with pytest.raises(TooManyRequests):
        await refused.wait_acquired()
    taken.release()
    await asyncio.sleep(0)
    assert channel.messages == [ReleaseQuota(*key)]
    assert reported == ["refused"]


def test_closing_a_workers_quota_ledger_releases_its_quota_once_and_refuses_new_requests():
    accounts, quotas = accounts_of(client_subscriptions=2)
    key = ("subscriptions", "c", None)
    ledger = WorkerQuotaLedger(quotas)
    ledger.acquire(key)
    ledger.acquire(key)
    with pytest.raises(TooManyRequests):
        ledger.acquire(key)
    ledger.release(key)
    ledger.close()
    ledger.close()
    ledger.release(key)
    with pytest.raises(ShuttingDown):
        ledger.acquire(key)
    for _ in range(2):
        accounts.acquire_resource(key)
    with pytest.raises(TooManyRequests):
        accounts.acquire_resource(key)
