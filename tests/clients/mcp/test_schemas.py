"""Tests of the JSON schemas of the tools' arguments."""

from __future__ import annotations

import jsonschema
import pytest

from triplewire.clients.mcp.limits import McpLimits
from triplewire.clients.mcp.schemas import define_built_in_tools


@pytest.mark.parametrize("tool", define_built_in_tools(McpLimits(), read_only=False), ids=lambda tool: tool.name)
def test_schemas_are_valid_and_allow_no_additional_arguments(tool):
    jsonschema.Draft202012Validator.check_schema(tool.input_schema)
    assert tool.input_schema["additionalProperties"] is False
    assert set(tool.input_schema["required"]) <= set(tool.input_schema["properties"])
    assert tool.title
    assert tool.annotations.open_world_hint is False


def test_schemas_state_the_configured_limits():
    tools = {
        tool.name: tool.input_schema["properties"]
        for tool in define_built_in_tools(McpLimits(rows=7, items=3), read_only=True)
    }
    assert tools["query"]["limit"]["maximum"] == tools["subscribe"]["limit"]["maximum"] == 7
    assert (tools["read_stream"]["limit"]["maximum"], tools["read_stream"]["limit"]["default"]) == (3, 3)
    assert tools["read_subscription"]["wait_s"]["maximum"] == McpLimits().wait_s
    assert "update" not in tools
