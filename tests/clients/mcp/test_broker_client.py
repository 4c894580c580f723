"""Tests of `McpBrokerClient` against a broker with scripted responses."""

from __future__ import annotations

import pytest

from triplewire.broker.errors import BrokerMisbehaved, BrokerRefused, ConnectionLost
from triplewire.broker.model import Query, Update
from triplewire.clients.application import OperationWithEndpoint
from triplewire.clients.mcp.broker_client import McpBrokerClient
from triplewire.clients.mcp.errors import ToolRefused
from triplewire.clients.mcp.limits import McpLimits
from triplewire.clients.protocol.flows import Method
from triplewire.clients.settings import ClientSettings


@pytest.fixture
async def link():
    client = McpBrokerClient(ClientSettings(), lambda: "the-token", McpLimits(scanned_bytes=1000))
    yield client
    await client.close()


async def test_queries_and_updates_carry_token_of_caller(fake, link):
    await link.update(
        OperationWithEndpoint(Update("INSERT DATA { <x:s> <x:p> 1 }"), f"{fake.http}/update", Method.URL_ENCODED_POST)
    )
    assert fake.requests[-1]["form"]["update"] == ["INSERT DATA { <x:s> <x:p> 1 }"]
    answer = await link.query(OperationWithEndpoint(Query("SELECT ?o { ?s ?p ?o }"), f"{fake.http}/query"), 10)
    assert answer["rows"] == [["1"]]
    assert [request["headers"]["Authorization"] for request in fake.requests] == ["Bearer the-token"] * 2


async def test_query_results_beyond_the_byte_limit_are_not_read_and_row_count_is_marked_inexact(fake, link):
    fake.replies.append((200, {"Content-Type": "text/tab-separated-values"}, b"?a\n" + b"1\n" * 500_000))
    answer = await link.query(OperationWithEndpoint(Query("SELECT"), f"{fake.http}/query"), 3)
    assert (answer["rows"], answer["count_is_exact"]) == ([["1"]] * 3, False)


async def test_query_raises_for_html_response_for_refusal_and_for_unreachable_broker(fake, link):
    request = OperationWithEndpoint(Query("ASK {}"), f"{fake.http}/query")
    fake.replies.append((200, {"Content-Type": "text/html"}, b"<p>"))
    with pytest.raises(BrokerMisbehaved, match="but text/html"):
        await link.query(request, 1)
    fake.replies.append((403, {}, b'{"error": "forbidden", "status_code": 403, "error_description": "no"}'))
    with pytest.raises(BrokerRefused, match="no"):
        await link.query(request, 1)
    with pytest.raises(ConnectionLost):
        await link.query(OperationWithEndpoint(Query("ASK {}"), "http://127.0.0.1:1/query"), 1)


@pytest.mark.parametrize("body", [b"", b"[]", b"{}", b'{"dcat:dataset": [{}]}', b'{"dcat:dataset": 1}', b"[" * 900])
async def test_invalid_stream_catalog_raises_broker_misbehaved(fake, link, body):
    fake.replies.append((200, {"Content-Type": "application/ld+json"}, body))
    with pytest.raises(BrokerMisbehaved, match="catalog"):
        await link.list_streams(fake.http)


async def test_reading_a_stream_url_encodes_its_name_and_raises_for_invalid_or_oversized_events(fake, link):
    fake.replies.append((200, {}, b"no item"))
    with pytest.raises(BrokerMisbehaved, match="items can't be read"):
        await link.read_stream_events(fake.http, "a/../b", 5, None)
    assert fake.requests[-1]["path"] == "/a%2F..%2Fb/long-polling"
    fake.replies.append((200, {}, b"x" * 2000))
    with pytest.raises(ToolRefused, match="limit of 1000 bytes"):
        await link.read_stream_events(fake.http, "s", 5, None)
