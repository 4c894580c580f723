"""Tests of the MCP server with a secure broker: each agent has its token's rights, and cannot see other agents."""

from __future__ import annotations

import asyncio

import httpx2
import pytest

from tests.support.agents import connect_over_http, connect_over_stdio, run_mcp_server
from tests.support.secured import SecuredBroker

pytestmark = pytest.mark.slow

HIDDEN = "SELECT ?o { GRAPH <http://localhost/hidden> { ?s ?p ?o } }"
INSERT = "INSERT DATA {{ GRAPH <http://localhost/hidden> {{ <x:a> <x:p> {0} }} }}"


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with SecuredBroker(tmp_path_factory.mktemp("secured")) as secured:
        yield secured


@pytest.fixture(scope="module")
def options(broker):
    return "--url", broker.running.https, "--ca", str(broker.authority.ca)


@pytest.fixture(scope="module")
def url(options):
    with run_mcp_server(*options) as server_url:
        yield server_url


async def test_agent_has_exactly_the_rights_of_its_token(broker, url):
    async with connect_over_http(url, broker.token("all")) as agent:
        await agent.call("update", sparql=INSERT.format(1))
        assert (await agent.call("query", sparql=HIDDEN))["rows"] == [["1"]]
    async with connect_over_http(url, broker.token("reader")) as agent:
        assert (await agent.call("query", sparql=HIDDEN))["rows"] == [["1"]]
        message = await agent.refused("update", sparql=INSERT.format(2))
        assert message.startswith("Not permitted")
        assert "403" in message
        assert "Not permitted" in await agent.refused("subscribe", sparql=HIDDEN)
    async with connect_over_http(url, broker.token("some")) as agent:
        assert (await agent.call("query", sparql=HIDDEN))["rows"] == []
    async with connect_over_http(url) as agent:
        assert "401" in await agent.refused("query", sparql=HIDDEN)
    async with connect_over_http(url, "not.a.token") as agent:
        assert "401" in await agent.refused("query", sparql=HIDDEN)


async def test_subscription_is_invisible_to_other_tokens(broker, url):
    async with (
        connect_over_http(url, broker.token("all")) as owner,
        connect_over_http(url, broker.token("all")) as other,
    ):
        first = await owner.call("subscribe", sparql=HIDDEN)
        uri = first["resource"]
        assert (await other.client.list_resources()).resources == []
        assert "there is no subscription" in await other.refused("read_subscription", subscription=uri)
        assert "there is no subscription" in await other.refused("unsubscribe", subscription=uri)
        async with (
            owner.client.listen(resource_subscriptions=[uri]) as mine,
            other.client.listen(resource_subscriptions=[uri]) as theirs,
        ):
            assert not theirs.honored.resource_subscriptions
            await owner.call("update", sparql=INSERT.format(3))
            async with asyncio.timeout(30):
                assert (await anext(aiter(mine))).uri == uri
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(0.3):
                    await anext(aiter(theirs))
        (change,) = (await owner.read(uri))["changes"]
        assert change["added"] == [["3"]]


async def test_stdio_server_authenticates_with_token_file_and_omits_token_from_error_messages(
    broker, options, tmp_path
):
    file = tmp_path / "token"
    token = broker.token("reader")
    file.write_text(token)
    async with connect_over_stdio(*options, "--token-file", str(file)) as agent:
        assert "boolean" in await agent.call("query", sparql="ASK {}")
        message = await agent.refused("update", sparql=INSERT.format(4))
        assert "Not permitted" in message
        assert token not in message


async def test_non_bearer_authorization_header_is_refused(url):
    from mcp import Client
    from mcp.client.streamable_http import streamable_http_client

    async with (
        httpx2.AsyncClient(headers={"Authorization": "Basic YTpi"}, timeout=30) as http,
        Client(streamable_http_client(url, http_client=http)) as client,
    ):
        result = await client.call_tool("query", {"sparql": "ASK {}"})
    assert result.is_error
    assert "must be `Bearer`" in result.content[0].text


async def test_subscription_ends_when_its_token_is_revoked(tmp_path):
    with SecuredBroker(tmp_path, "security.renew_s=1") as broker:
        arguments = ("--url", broker.running.https, "--ca", str(broker.authority.ca))
        with run_mcp_server(*arguments) as url:
            token = broker.token("all")
            async with connect_over_http(url, token) as agent:
                first = await agent.call("subscribe", sparql=HIDDEN)
                login = ("all", broker.secret("all"))
                broker.http.post("/oauth/revoke", data={"token": token}, auth=login).raise_for_status()
                read = await agent.call("read_subscription", subscription=first["subscription"], wait_s=20)
                assert read["state"] == "ended"
                assert "token" in read["ended"]
                assert "401" in await agent.refused("query", sparql=HIDDEN)
            async with connect_over_http(url, broker.token("all")) as agent:
                await agent.call("subscribe", sparql=HIDDEN)
