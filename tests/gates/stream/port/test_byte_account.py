"""Tests that a publisher's bytes are charged exactly once, however its request ends."""

from __future__ import annotations

import asyncio

import pytest

from triplewire.broker.errors import TooManyRequests
from triplewire.gates.stream.port import publishing as module
from triplewire.gates.stream.port.publishing import RequestBodyQuotaMeter


class FakeAccounts:
    """Quota accounts that count bytes and refuse the first `refusals` requests."""

    def __init__(self, refusals=0):
        self.bytes = 0
        self.refusals = refusals

    def has_limits_for(self, client, address):
        return bool(client or address)

    def charge_received_bytes(self, _client, _address, size):
        self.bytes += size

    def charge_request(self, _client, _address):
        if self.refusals:
            self.refusals -= 1
            raise TooManyRequests("slowly")


class FakeConnection:
    """A connection with an optional client address."""

    is_disconnected = False

    def __init__(self, address="127.0.0.1"):
        self.client_address = address


class FakeBody:
    """A request body that only has a size."""

    received_bytes = 0


async def test_each_request_body_byte_counts_once_against_the_publishers_quota():
    accounts, body = FakeAccounts(), FakeBody()
    meter = RequestBodyQuotaMeter(accounts, "c", FakeConnection(), body)
    body.received_bytes = 100
    await meter.charge_and_throttle(100)
    body.received_bytes = 130
    meter.charge_remaining_bytes()
    assert accounts.bytes == 130


async def test_publisher_over_quota_waits_unless_disconnected(monkeypatch):
    slept = []

    async def sleep(seconds):
        slept.append(seconds)

    monkeypatch.setattr(module.asyncio, "sleep", sleep)
    accounts, connection = FakeAccounts(refusals=2), FakeConnection()
    await RequestBodyQuotaMeter(accounts, "c", connection, FakeBody()).charge_and_throttle(10)
    assert slept == [1, 1]
    accounts.refusals = 1000
    connection.is_disconnected = True
    await RequestBodyQuotaMeter(accounts, "c", connection, FakeBody()).charge_and_throttle(10)
    assert slept == [1, 1]


async def test_bytes_of_a_client_without_quota_limits_are_not_counted():
    accounts = FakeAccounts(refusals=1000)
    async with asyncio.timeout(30):
        await RequestBodyQuotaMeter(accounts, "", FakeConnection(None), FakeBody()).charge_and_throttle(10)
    assert accounts.bytes == 0


def test_fake_quota_accounts_raise_too_many_requests_when_set_to_refuse():
    with pytest.raises(TooManyRequests):
        FakeAccounts(refusals=1).charge_request("c", None)
