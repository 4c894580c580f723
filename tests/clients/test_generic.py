"""Tests of `GenericClient` and `AsyncGenericClient`."""

import asyncio
import queue

import pytest
from pyoxigraph import Literal, NamedNode

from triplewire.broker.errors import BrokerRefused, ConnectionLost
from triplewire.broker.model import Bindings
from triplewire.clients import AsyncGenericClient, GenericClient
from triplewire.clients.live_query import SubscriptionState

ONE = NamedNode("http://example.org/one")


@pytest.fixture
def client(profile):
    with GenericClient(profile) as client:
        yield client


def test_queries_and_updates_named_in_the_profile_run_with_the_given_variable_values(client):
    client.update("MEASURE", value=7)
    client.update("MEASURE", {"sensor": "ex:two", "value": 8})

    assert client.query("VALUES") == Bindings(("value",), ((Literal(7),),))
    assert client.query("VALUES", sensor="ex:two") == Bindings(("value",), ((Literal(8),),))


def test_queries_and_updates_given_as_sparql_text_can_use_the_prefixes_of_the_profile(client):
    client.update("INSERT DATA { ex:one ex:value 7 }")

    assert client.query("SELECT ?v { ?s ex:value ?v }", s=ONE) == Bindings(("v",), ((Literal(7),),))


def test_subscriptions_by_name_and_by_text_share_one_websocket(client, fake):
    recorded = queue.Queue()
    client.subscribe("VALUES", alias="by id", sensor="ex:two", on_added=lambda rows: recorded.put(("id", rows)))
    client.subscribe("SELECT ?v { ?s ex:value ?v }", s=ONE, on_added=lambda rows: recorded.put(("text", rows)))
    client.update("MEASURE", value=7)
    client.update("MEASURE", sensor="ex:two", value=8)

    assert recorded.get(timeout=30) == ("text", [{"v": Literal(7)}])
    assert recorded.get(timeout=30) == ("id", [{"value": Literal(8)}])
    assert len(fake._sockets) == 1


def test_unsubscribe_ends_only_one_of_two_subscriptions_with_same_alias(client, fake):
    one = client.subscribe("VALUES", alias="mine")
    other = client.subscribe("VALUES", alias="mine")

    client.unsubscribe(one)

    assert (one.state, other.state) == (SubscriptionState.ENDED, SubscriptionState.LIVE)
    assert fake.subscriptions == 1


def test_unsubscribe_ignores_subscription_of_another_client(client, profile):
    with GenericClient(profile) as other:
        live = other.subscribe("VALUES")

        client.unsubscribe(live)

        assert live.state is SubscriptionState.LIVE


def test_refused_query_raises(client):
    with pytest.raises(BrokerRefused):
        client.query("SELEKT all")


async def test_async_client_sees_its_update_in_a_subscription_and_in_a_query(profile, fake):
    recorded = asyncio.Queue()
    async with AsyncGenericClient(profile) as client:
        live = await client.subscribe("VALUES", alias="mine", on_added=recorded.put)
        await client.update("MEASURE", value=7)
        async with asyncio.timeout(30):
            assert await recorded.get() == [{"value": Literal(7)}]
        assert await client.query("VALUES") == Bindings(("value",), ((Literal(7),),))
        await client.unsubscribe(live)
        assert fake.subscriptions == 0


def test_subscription_callbacks_report_disconnect_and_reconnect(client, fake):
    recorded = queue.Queue()
    client.subscribe("VALUES", on_disconnect=recorded.put, on_reconnect=recorded.put)
    fake.drop()
    assert isinstance(recorded.get(timeout=30), ConnectionLost)
    assert recorded.get(timeout=30) is None
