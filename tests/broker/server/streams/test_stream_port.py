"""The URL at which clients and other machines reach the stream port."""

from __future__ import annotations

import socket

import pytest

from triplewire.broker.config import Config
from triplewire.broker.security.authority import AllowAllAuthority
from triplewire.broker.server.streams.stream_port import EventStreamPort
from triplewire.gates.quotas import Quotas


@pytest.fixture
async def port():
    config = Config()
    return EventStreamPort(config, {}, AllowAllAuthority(), Quotas(config.limits))


async def test_wildcard_address_is_replaced_by_the_host_name_that_the_client_used(port):
    for address, hostname, origin in (
        ("0.0.0.0:7", "sensors.example", "http://sensors.example:7"),
        ("[::]:7", "::1", "http://[::1]:7"),
        ("0.0.0.0:7", None, "http://0.0.0.0:7"),
        ("127.0.0.1:7", "sensors.example", "http://127.0.0.1:7"),
    ):
        port._non_tls_address = address
        assert port.get_url_origin(hostname, "http") == port.get_url_origin(hostname, "https") == origin


async def test_only_https_clients_are_directed_to_the_tls_port(port):
    """Other clients may not trust the certificate."""
    port._non_tls_address, port._tls_address = "127.0.0.1:7", "0.0.0.0:8"
    assert port.get_url_origin("sensors.example", "https") == "https://sensors.example:8"
    assert port.get_url_origin("sensors.example", "http") == "http://127.0.0.1:7"


async def test_public_url_uses_the_machines_host_name_and_prefers_tls(port, monkeypatch):
    monkeypatch.setattr(socket, "gethostname", lambda: "relay7")
    for address, tls_address, url in (
        ("0.0.0.0:7", "", "http://relay7:7"),
        ("[::]:7", "[::]:8", "https://relay7:8"),
        ("10.0.0.5:7", "", "http://10.0.0.5:7"),
    ):
        port._non_tls_address, port._tls_address = address, tls_address
        assert port.public_url == url
