"""Test agents that use the official Model Context Protocol (MCP) client over stdio or HTTP."""

from __future__ import annotations

import json
import signal
import subprocess
import sys
from contextlib import asynccontextmanager, contextmanager
from typing import TYPE_CHECKING, Any

import httpx2
from mcp import Client
from mcp.client.stdio import StdioServerParameters, stdio_client
from mcp.client.streamable_http import streamable_http_client

from . import preloaded

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Iterator

PROGRAM = ("-P", "-m", "triplewire.clients", "mcp")


class McpAgent:
    """MCP client that calls tools and reads resources as JSON."""

    def __init__(self, client: Client) -> None:
        self.client = client

    async def call(self, tool: str, **arguments: Any) -> dict[str, Any]:
        """Call a tool that must succeed, and return its result."""
        result = await self.client.call_tool(tool, arguments)
        assert not result.is_error, result.content
        assert json.loads(result.content[0].text) == result.structured_content
        return result.structured_content

    async def refused(self, tool: str, **arguments: Any) -> str:
        """Call a tool that must fail, and return its error message."""
        result = await self.client.call_tool(tool, arguments)
        assert result.is_error, result.content
        return result.content[0].text

    async def read(self, uri: str) -> dict[str, Any]:
        """Read an MCP resource as JSON."""
        return json.loads((await self.client.read_resource(uri)).contents[0].text)


@asynccontextmanager
async def connect_over_stdio(*arguments: str, **client: Any) -> AsyncIterator[McpAgent]:
    """Start `triplewire mcp` as a child process, and yield an agent connected to it."""
    program = StdioServerParameters(command=sys.executable, args=[*PROGRAM, *arguments])
    async with Client(stdio_client(program), **client) as connected:
        yield McpAgent(connected)


@contextmanager
def run_mcp_server(*arguments: str) -> Iterator[str]:
    """Run `triplewire mcp` on a free port, yield its URL, and check that it exits cleanly."""
    command = [sys.executable, *PROGRAM, "--transport", "http", "--port", "0", *arguments]
    with preloaded.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        try:
            url = process.stdout.readline().split()
            assert url, process.stderr.read()
            assert process.stdout.readline() == "ready\n"
            yield url[1]
        finally:
            process.send_signal(signal.SIGTERM)
            errors = process.communicate(timeout=30)[1]
        assert process.returncode == 0, errors
        assert "Traceback" not in errors


@asynccontextmanager
async def connect_over_http(url: str, token: str | None = None, **client: Any) -> AsyncIterator[McpAgent]:
    """Yield an agent that connects over HTTP with a bearer token."""
    headers = {"Authorization": f"Bearer {token}"} if token is not None else {}
    async with (
        httpx2.AsyncClient(headers=headers, timeout=30) as http,
        Client(streamable_http_client(url, http_client=http), **client) as connected,
    ):
        yield McpAgent(connected)
