"""Tests of the MCP server with the official client, against a real broker."""

from __future__ import annotations

import asyncio
import json
from contextlib import asynccontextmanager

import pytest
from mcp.shared.exceptions import MCPError
from support.examples import slow_after

from tests.support.agents import connect_over_http, connect_over_stdio, run_mcp_server
from tests.support.running import RunningBroker

pytestmark = pytest.mark.slow

VALUES = "SELECT ?v WHERE { <http://x/a> <http://x/value> ?v }"


@pytest.fixture(scope="module")
def broker():
    running = RunningBroker.start()
    yield running
    running.stop()


@pytest.fixture
def options(broker):
    return "--url", broker.http, "--streams-url", broker.streams


@pytest.fixture(scope="module")
def url(broker):
    with run_mcp_server("--url", broker.http, "--streams-url", broker.streams) as server_url:
        yield server_url


@pytest.fixture
def connected(url):
    """Provide a function that connects an agent and empties the dataset.

    The agent must be closed in the test's own task.
    """

    @asynccontextmanager
    async def connect(**client):
        async with connect_over_http(url, **client) as agent:
            await agent.call("update", sparql="CLEAR ALL")
            yield agent

    return connect


@pytest.fixture(params=slow_after(1, ["http", "stdio"]))
def either(request, options, connected):
    """Provide such a function for each transport."""

    @asynccontextmanager
    async def connect(**client):
        async with connect_over_stdio(*options, **client) as agent:
            await agent.call("update", sparql="CLEAR ALL")
            yield agent

    return connected if request.param == "http" else connect


async def next_resource_update(stream):
    async with asyncio.timeout(30):
        return await anext(aiter(stream))


async def test_mcp_client_can_update_query_and_subscribe_and_is_notified_of_changed_results(either):
    async with either() as agent:
        await agent.call("update", sparql="INSERT DATA { <http://x/a> <http://x/value> 1 }")
        assert await agent.call("query", sparql=VALUES) == {"vars": ["v"], "rows": [["1"]], "count": 1}

        first = await agent.call("subscribe", sparql=VALUES)
        assert (first["rows"], first["vars"], first["number"]) == ([["1"]], ["v"], 0)
        uri = first["resource"]
        listed = (await agent.client.list_resources()).resources
        assert [resource.uri for resource in listed] == [uri]

        async with agent.client.listen(resource_subscriptions=[uri]) as stream:
            change = "DELETE { ?s ?p ?v } INSERT { ?s ?p 2 } WHERE { ?s ?p ?v }"
            await agent.call("update", sparql=change)
            assert (await next_resource_update(stream)).uri == uri
        read = await agent.read(uri)
        (first_change,) = read["changes"]
        assert (first_change["number"], first_change["added"], first_change["removed"]) == (
            1,
            [["2"]],
            [["1"]],
        )
        assert read["answer"] == {"rows": [["2"]], "count": 1}
        assert read["state"] == "live"

        assert (await agent.read(uri))["changes"] == []
        assert (await agent.read(f"{uri}?since=0"))["changes"] == [first_change]
        await agent.call("unsubscribe", subscription=first["subscription"])
        with pytest.raises(MCPError, match="there is no subscription"):
            await agent.read(uri)


async def test_read_subscription_waits_for_next_change(connected):
    async with connected() as agent:
        first = await agent.call("subscribe", sparql=VALUES)
        waiting = asyncio.create_task(agent.call("read_subscription", subscription=first["subscription"], wait_s=20))
        await agent.call("query", sparql="ASK {}")  # a later call is answered first
        assert not waiting.done()
        await agent.call("update", sparql="INSERT DATA { <http://x/a> <http://x/value> 'new' }")
        read = await asyncio.wait_for(waiting, 30)
        assert [change["added"] for change in read["changes"]] == [[['"new"']]]


@pytest.mark.filterwarnings("ignore:resources/(un)?subscribe is removed")
async def test_client_of_older_mcp_protocol_version_receives_resource_update_notifications(either):
    recorded: asyncio.Queue = asyncio.Queue()
    async with either(mode="legacy", message_handler=recorded.put) as agent:
        assert agent.client.protocol_version == "2025-11-25"
        first = await agent.call("subscribe", sparql=VALUES)
        await agent.client.subscribe_resource(first["resource"])
        await agent.call("update", sparql="INSERT DATA { <http://x/a> <http://x/value> 77 }")
        async with asyncio.timeout(30):
            message = await recorded.get()
        assert message.method == "notifications/resources/updated"
        assert message.params.uri == first["resource"]
        read = await agent.read(first["resource"])
        assert [change["added"] for change in read["changes"]] == [[["77"]]]
        await agent.client.unsubscribe_resource(first["resource"])
        marker = await agent.call("subscribe", sparql="SELECT ?o { <http://x/marker> ?p ?o }")
        await agent.client.subscribe_resource(marker["resource"])
        await agent.call("update", sparql="CLEAR ALL")
        await agent.call("read_subscription", subscription=first["subscription"], wait_s=20, since=1)
        await agent.call("update", sparql="INSERT DATA { <http://x/marker> <http://x/p> 1 }")
        async with asyncio.timeout(30):
            assert (await recorded.get()).params.uri == marker["resource"]


async def test_tools_are_described_and_only_update_is_destructive(connected):
    async with connected() as agent:
        tools = {tool.name: tool for tool in (await agent.client.list_tools()).tools}
    assert set(tools) == {
        "query",
        "update",
        "subscribe",
        "read_subscription",
        "unsubscribe",
        "explain",
        "list_streams",
        "read_stream",
        "list_histories",
        "read_history",
    }
    for tool in tools.values():
        assert tool.description
        assert all(argument["description"] for argument in tool.input_schema["properties"].values())
        assert tool.annotations.read_only_hint == (tool.name != "update")
    assert tools["update"].annotations.destructive_hint


async def test_errors_name_position_in_sparql_or_invalid_argument(connected):
    async with connected() as agent:
        resources_before = (await agent.client.list_resources()).resources
        message = await agent.refused("query", sparql="SELECT ?s WHERE { ?s ?p")
        assert "line 1, column 17" in message
        assert "not closed" in message
        assert "line 1, column" in await agent.refused("update", sparql="INSERT { }")
        assert "400" in await agent.refused("subscribe", sparql="SELECT")
        assert (await agent.client.list_resources()).resources == resources_before
        assert "'sparql' is a required property" in await agent.refused("query")
        assert "limit: 0 is less than the minimum" in await agent.refused("query", sparql=VALUES, limit=0)
        assert "there is no tool 'ask'" in await agent.refused("ask")
        assert "nowhere" in await agent.refused("read_stream", stream="nowhere")
        assert "there is no subscription 'x'" in await agent.refused("read_subscription", subscription="x")


async def test_long_results_are_truncated_and_counted(connected):
    async with connected() as agent:
        triples = " . ".join(f"<http://x/{number}> <http://x/n> {number}" for number in range(300))
        await agent.call("update", sparql=f"INSERT DATA {{ {triples} }}")
        answer = await agent.call("query", sparql="SELECT ?n { ?s <http://x/n> ?n } ORDER BY ?n", limit=3)
        assert answer["rows"] == [["0"], ["1"], ["2"]]
        assert (answer["count"], answer["count_is_exact"]) == (300, True)
        assert answer["note"].startswith("Cut: 3 of 300 rows")
        triples = await agent.call("query", sparql="CONSTRUCT WHERE { ?s <http://x/n> ?n }", limit=5)
        assert (len(triples["triples"]), triples["count"]) == (5, 300)
        first = await agent.call("subscribe", sparql="SELECT ?n { ?s <http://x/n> ?n }", limit=4)
        assert (len(first["rows"]), first["count"]) == (4, 300)
        assert "4 of the 300 rows" in first["note"]


async def test_stream_tools_list_event_streams_and_return_latest_events_or_those_after_an_id(connected, broker):
    async with connected() as agent:
        from triplewire.clients.streams import StreamPublisher, new_item

        with StreamPublisher(f"{broker.streams}/events") as publisher:
            for number in range(3):
                publisher.publish(new_item("s", "text/plain", f"item {number}".encode()))
        (stream,) = (await agent.call("list_streams"))["streams"]
        assert stream["name"] == "events"
        assert stream["items_kept"] >= 3
        read = await agent.call("read_stream", stream="events", limit=2)
        assert [item["Body"] for item in read["items"]] == ["item 1", "item 2"]
        later = await agent.call("read_stream", stream="events", last_seen=read["items"][0]["Event-Id"])
        assert [item["Body"] for item in later["items"]] == ["item 2"]


async def test_explain_tool_returns_evaluation_strategy_and_triple_patterns_of_a_query(connected):
    async with connected() as agent:
        explanation = await agent.call("explain", sparql=VALUES)
        assert explanation["touched_by"] == ["<http://x/a> <http://x/value> ?v in the default graph"]
        assert explanation["followed"].startswith("one pattern")


async def test_read_only_server_has_no_update_tool(options):
    async with connect_over_stdio(*options, "--read-only") as agent:
        names = [tool.name for tool in (await agent.client.list_tools()).tools]
        assert "update" not in names
        assert "update" not in (agent.client.instructions or "")
        assert "there is no tool 'update'" in await agent.refused("update", sparql="CLEAR ALL")


async def test_limits_on_subscriptions_rows_and_bytes_are_enforced(options):
    limits = ("subscriptions=2", "subscription_rows=3", "sparql_bytes=200", "answer_bytes=60")
    async with connect_over_stdio(*options, *(part for limit in limits for part in ("--set", limit))) as agent:
        values = " ".join(map(str, range(4)))
        message = await agent.refused("subscribe", sparql=f"SELECT * {{ VALUES ?v {{ {values} }} }}")
        assert "more than the 3 rows" in message
        await agent.call("subscribe", sparql="ASK { ?s ?p 1 }")
        growing = await agent.call("subscribe", sparql="SELECT ?g { ?s <http://x/grows> ?g }")
        assert "limit of 2 subscriptions" in await agent.refused("subscribe", sparql="ASK {}")
        await agent.call("update", sparql="INSERT DATA { <x:a> <http://x/grows> 1, 2, 3, 4 }")
        async with asyncio.timeout(30):
            while "ended" not in (read := await agent.read(growing["resource"])):
                await asyncio.sleep(0.05)
        assert "more than the 3 rows" in read["ended"]
        await agent.call("subscribe", sparql="ASK {}")  # replaces the ended subscription
        assert "more than the 200 allowed" in await agent.refused("query", sparql=f"ASK {{}} #{'x' * 200}")
        long = 'SELECT * { VALUES ?v { "aaaaaaaaaaaaaaaaaaaa" "bbbbbbbbbbbbbbbbbbbb" "c" } }'
        answer = await agent.call("query", sparql=long)
        assert len(json.dumps(answer["rows"])) <= 60
        assert (len(answer["rows"]), answer["count"]) == (2, 3)
        await agent.call("update", sparql="DELETE WHERE { <x:a> <http://x/grows> ?g }")
