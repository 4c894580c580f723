"""Tests of the validation and the time limit of tool calls."""

from __future__ import annotations

import asyncio
import json

import pytest

from triplewire.clients.mcp.broker_client import BrokerRequestBuilder
from triplewire.clients.mcp.errors import ToolRefused
from triplewire.clients.mcp.limits import McpLimits
from triplewire.clients.mcp.tools import McpTools, to_json_text


class SlowCaller:
    """A fake caller whose broker never responds."""

    def __init__(self):
        self.broker_client = self

    async def query(self, *_):
        await asyncio.Event().wait()


def tools(**limits):
    return McpTools(BrokerRequestBuilder("http://b", None, "http://b"), McpLimits(**limits), read_only=False)


@pytest.mark.parametrize(
    ("name", "arguments", "expected"),
    [
        ("query", {}, "query: 'sparql' is a required property"),
        ("query", {"sparql": 1}, "query: sparql: 1 is not of type 'string'"),
        ("query", {"sparql": "ASK {}", "limit": 201}, "query: limit: 201 is greater than the maximum of 200"),
        ("query", {"sparql": "ASK {}", "rows": 1}, "query: Additional properties are not allowed"),
        ("read_stream", {"stream": ""}, "read_stream: stream: "),
        ("update", {"sparql": "é" * 60}, "update: sparql has 120 bytes, more than the 100 allowed"),
        ("nothing", {}, "there is no tool 'nothing'"),
    ],
)
async def test_invalid_tool_arguments_are_refused_by_name_without_calling_the_broker(name, arguments, expected):
    with pytest.raises(ToolRefused, match=f"^{expected}"):
        await tools(sparql_bytes=100).call_tool(None, name, arguments)


async def test_tool_call_raises_timeout_error_if_broker_does_not_respond():
    with pytest.raises(TimeoutError):
        await tools(time_s=0.05).call_tool(SlowCaller(), "query", {"sparql": "ASK {}"})


def test_json_text_does_not_escape_non_ascii():
    assert to_json_text({"rows": [["ü"]]}) == '{"rows":[["ü"]]}'
    assert json.loads(to_json_text({"a": None})) == {"a": None}


def test_history_tools_are_left_out_with_a_warning_when_the_limit_has_no_room_for_them(caplog):
    builder = BrokerRequestBuilder("http://b", None, "http://b")
    everything = {tool.name for tool in McpTools(builder, McpLimits(tools=10), read_only=False).definitions}
    assert not caplog.text
    limited = {tool.name for tool in McpTools(builder, McpLimits(tools=8), read_only=False).definitions}
    assert everything - limited == {"list_histories", "read_history"}
    assert "the limit is 8 tools: --set tools=10 includes them" in caplog.text
