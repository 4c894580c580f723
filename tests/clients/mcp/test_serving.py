"""Tests of the MCP server's transports: allowed hosts and origins, request size, and signals."""

from __future__ import annotations

import json
import signal
import subprocess
import sys

import httpx
import pytest

from tests.support.agents import PROGRAM, run_mcp_server
from triplewire.clients.mcp.serving import McpListenAddress, is_loopback

pytestmark = pytest.mark.slow

PING_REQUEST = {"jsonrpc": "2.0", "id": 1, "method": "ping"}
HEADERS = {"Accept": "application/json, text/event-stream", "Content-Type": "application/json"}


@pytest.fixture(scope="module")
def url():
    # The broker is never contacted, so it need not exist.
    arguments = (
        "--url",
        "http://localhost:1",
        "--allow-host",
        "agents.example",
        "--set",
        "request_bytes=10000",
    )
    with run_mcp_server(*arguments, "--allow-origin", "https://ui.example") as server_url:
        yield server_url


def status(url, version="2026-07-28", **headers):
    named = {name.replace("_", "-"): value for name, value in headers.items()}
    return httpx.post(url, json=PING_REQUEST, headers=HEADERS | {"MCP-Protocol-Version": version} | named).status_code


@pytest.mark.parametrize("version", ["2026-07-28", "2025-11-25"])
def test_unknown_host_or_origin_header_is_refused(url, version):
    """This prevents DNS rebinding."""
    assert url.startswith("http://127.0.0.1:")
    accepted_status = status(url, version)
    assert accepted_status not in {403, 421}
    assert status(url, version, Host="attacker.example") == 421
    assert status(url, version, Origin="http://attacker.example") == 403
    assert status(url, version, Host="agents.example") == accepted_status
    assert status(url, version, Origin="https://ui.example") == accepted_status
    assert status(url, version, Origin="http://localhost:3000") == accepted_status


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_signal_ends_stdio_server_with_status_0(number):
    command = [sys.executable, *PROGRAM, "--url", "http://localhost:1"]
    parameters = {
        "protocolVersion": "2025-11-25",
        "capabilities": {},
        "clientInfo": {"name": "t", "version": "1"},
    }
    request = {"jsonrpc": "2.0", "id": 1, "method": "initialize", "params": parameters}
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        process.stdin.write(json.dumps(request).encode() + b"\n")
        process.stdin.flush()
        assert json.loads(process.stdout.readline())["result"]["serverInfo"]["name"] == "triplewire"
        process.send_signal(number)
        assert process.wait(30) == 0


def test_oversized_request_gets_413(url):
    answer = httpx.post(url, content=b" " * 10_001, headers=HEADERS)
    assert answer.status_code == 413


@pytest.mark.parametrize(
    ("host", "expected"),
    [
        ("127.0.0.1", True),
        ("127.1.2.3", True),
        ("::1", True),
        ("localhost", True),
        ("0.0.0.0", False),
        ("::", False),
        ("192.0.2.1", False),
        ("localhost.example", False),
    ],
)
def test_only_loopback_addresses_and_localhost_are_loopback(host, expected):
    assert is_loopback(host) is expected


def test_server_bound_to_all_interfaces_allows_only_configured_host_headers():
    security = McpListenAddress("0.0.0.0", 1, ("agents.example",)).build_security_settings()
    assert security.allowed_hosts == ["agents.example"]
    assert security.enable_dns_rebinding_protection
    assert "[2001:db8::1]:*" in McpListenAddress("2001:db8::1", 1).build_security_settings().allowed_hosts
