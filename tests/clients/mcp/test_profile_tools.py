"""Tests of the tools that are generated from an application profile."""

from __future__ import annotations

import json
from urllib.parse import urlsplit

import pytest

from tests.support.agents import connect_over_stdio
from tests.support.running import RunningBroker
from triplewire.clients.mcp.limits import McpLimits
from triplewire.clients.mcp.schemas import define_jsap_operation_tools
from triplewire.jsap.profile import Profile

DOCUMENT = {
    "host": "127.0.0.1",
    "namespaces": {"ex": "http://example.org/"},
    "updates": {
        "MEASURE": {
            "sparql": "INSERT DATA { ?sensor ex:value ?value ; ex:good ?good }",
            "forcedBindings": {
                "sensor": {"type": "uri", "value": "ex:one"},
                "value": {"type": "literal", "datatype": "xsd:decimal"},
                "good": {"type": "literal", "datatype": "xsd:boolean", "value": "true"},
            },
        },
        "FORGET": {
            "sparql": "# INSERT\nDELETE WHERE { ?sensor ?p ?o }",
            "forcedBindings": {"sensor": {"type": "uri"}},
        },
    },
    "queries": {
        "VALUES of": {
            "sparql": "SELECT ?value { ?sensor ex:value ?value FILTER(?value >= ?least) }",
            "forcedBindings": {
                "sensor": {"type": "uri", "value": "ex:one"},
                "least": {"type": "literal", "datatype": "xsd:integer", "value": 0},
            },
        },
        "limited": {
            "sparql": "SELECT ?limit { ?s ex:limit ?limit }",
            "forcedBindings": {"limit": {"type": "literal", "language": "en", "value": "much"}},
        },
    },
}


def build_tools(*, taken=(), read_only=False):
    profile = Profile.of(DOCUMENT)
    return {
        profile_tool.tool_definition.name: profile_tool
        for profile_tool in define_jsap_operation_tools(profile, McpLimits(), taken, read_only=read_only)
    }


def test_each_query_and_update_gets_tools_with_valid_unique_names():
    assert set(build_tools()) == {
        "query_VALUES_of",
        "subscribe_VALUES_of",
        "query_limited",
        "subscribe_limited",
        "update_MEASURE",
        "update_FORGET",
    }
    assert "query_limited_2" in build_tools(taken=["query_limited"])
    assert not any(name.startswith("update") for name in build_tools(read_only=True))


def test_long_tool_names_are_truncated_and_stay_unique():
    document = {"queries": {f"{'q' * 100}{end}": {"sparql": "ASK {}"} for end in "ab"}}
    names = [
        each.tool_definition.name
        for each in define_jsap_operation_tools(Profile.of(document), McpLimits(), (), read_only=False)
    ]
    assert len(set(names)) == 4
    assert max(map(len, names)) == 64


def test_variables_declared_in_the_profile_become_typed_tool_arguments_with_defaults():
    schema = build_tools()["update_MEASURE"].tool_definition.input_schema
    types = {name: argument["type"] for name, argument in schema["properties"].items()}
    assert types == {"sensor": "string", "value": "number", "good": "boolean"}
    assert schema["required"] == ["value"]
    assert schema["properties"]["sensor"]["default"] == "ex:one"
    assert "ex:" in schema["properties"]["sensor"]["description"]
    assert "default" not in schema["properties"]["good"]  # the default "true" is a string, not a JSON boolean
    least = build_tools()["query_VALUES_of"].tool_definition.input_schema["properties"]["least"]
    assert (least["type"], least["default"]) == ("integer", 0)


def test_query_variable_named_limit_replaces_the_built_in_limit_argument_of_its_tool():
    limit = build_tools()["query_limited"].tool_definition.input_schema["properties"]["limit"]
    assert limit["description"] == "A text in the language en."


def test_only_updates_that_delete_are_marked_destructive():
    tools = build_tools()
    assert not tools["update_MEASURE"].tool_definition.annotations.destructive_hint
    assert tools["update_FORGET"].tool_definition.annotations.destructive_hint
    assert tools["query_limited"].tool_definition.annotations.read_only_hint


@pytest.fixture(scope="module")
def broker():
    running = RunningBroker.start()
    yield running
    running.stop()


@pytest.mark.slow
async def test_agent_can_update_query_and_subscribe_with_tools_generated_from_a_profile(broker, tmp_path):
    file = tmp_path / "sensors.jsap"
    document = DOCUMENT | {
        "sparql11protocol": {
            "protocol": "http",
            "port": urlsplit(broker.http).port,
            "query": {"path": "/query", "method": "POST", "format": "JSON"},
            "update": {"path": "/update", "method": "URL_ENCODED_POST", "format": "JSON"},
        },
        "sparql11seprotocol": {
            "protocol": "ws",
            "availableProtocols": {"ws": {"port": urlsplit(broker.ws).port, "path": "/subscribe"}},
        },
    }
    file.write_text(json.dumps(document))
    async with connect_over_stdio("--jsap", str(file)) as agent:
        first = await agent.call("subscribe_VALUES_of", least=5)
        assert first["rows"] == []
        for value in (1.5, 7.25):
            await agent.call("update_MEASURE", value=value)
        read = await agent.call("read_subscription", subscription=first["subscription"], wait_s=20)
        assert [change["added"] for change in read["changes"]] == [[["7.25"]]]
        assert (await agent.call("query_VALUES_of"))["count"] == 2
        assert (await agent.call("query", sparql="ASK { ex:one ex:value 1.5 }"))["boolean"]
        assert "value: 'x' is not of type 'number'" in await agent.refused("update_MEASURE", value="x")
        message = await agent.refused("update_MEASURE", value=1, sensor="no iri")
        assert "The profile does not allow that: updates.MEASURE.forcedBindings.sensor" in message
        await agent.call("update_FORGET", sensor="ex:one")
        assert (await agent.call("query_VALUES_of"))["count"] == 0
