"""Tests of the stream clients against a real broker with authentication and TLS."""

from __future__ import annotations

from itertools import islice

import pytest
from support.secured import SecuredBroker

from triplewire.broker.errors import BrokerRefused, ConnectionLost
from triplewire.broker.wire.items import encode_event
from triplewire.clients import ClientCredentials, cli
from triplewire.clients.protocol.addresses import EndpointUrls
from triplewire.clients.streams import (
    AsyncContinuousPublisher,
    AsyncStreamConsumer,
    AsyncStreamPublisher,
    Item,
    StreamConsumer,
    StreamPublisher,
    StreamSettings,
    new_item,
)


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    with SecuredBroker(tmp_path_factory.mktemp("secured")) as broker:
        yield broker


@pytest.fixture
def settings(secured):
    return StreamSettings(ca_file=str(secured.authority.ca), backoff_first_s=0.01)


@pytest.fixture
def url(secured):
    return f"{secured.running.streams_tls.rstrip('/')}/events"


@pytest.fixture(scope="module")
def secrets(tmp_path_factory):
    """Return the credentials file, shared because an identity can register only once."""
    return tmp_path_factory.mktemp("secrets") / "credentials.json"


@pytest.fixture
def credentials(secured, settings, secrets):
    """Return a factory of credentials that register and fetch tokens at the HTTPS port."""
    at = EndpointUrls.from_url(secured.running.https)

    def of(identity):
        return ClientCredentials(identity, at.oauth_register, at.oauth_token, settings=settings, file=secrets)

    return of


@pytest.mark.slow
def test_client_credentials_allow_publishing_and_consuming(url, settings, credentials):
    authorization = credentials("all")
    first, second = (new_item("s", "text/plain", body) for body in (b"one", b"two"))
    with StreamPublisher(url, settings=settings, authorization=authorization) as publisher:
        publisher.publish(first, second)
    options = {"settings": settings, "authorization": authorization, "last_seen": first.event_id}
    with StreamConsumer(url, **options) as consumer:
        assert [item.event_id for item in islice(consumer, 1)] == [second.event_id]


async def test_async_clients_exchange_events_over_tls_and_retry_an_invalid_token_with_a_new_one(
    url, settings, credentials
):
    good = credentials("all")
    tokens = iter(["no.good.token"])
    first, second = (new_item("s", "text/plain", body) for body in (b"one", b"two"))
    async with AsyncStreamPublisher(url, settings=settings, authorization=good) as publisher:
        await publisher.publish(first)

    def mixed():
        return next(tokens, None) or good.token().text

    async with AsyncContinuousPublisher(url, settings=settings, authorization=mixed) as publisher:
        await publisher.publish(second)
        await publisher.flush(30)
    options = {"settings": settings, "authorization": good, "last_seen": first.event_id}
    async with AsyncStreamConsumer(url, **options) as consumer:
        assert [item.event_id for item in await anext(consumer.batches())] == [second.event_id]


@pytest.mark.parametrize(("identity", "status"), [(None, 401), ("reader", 403), ("some", 403)])
def test_unauthorized_publisher_gets_401_or_403(url, settings, credentials, identity, status):
    authorization = None if identity is None else credentials(identity)
    with (
        StreamPublisher(url, settings=settings, authorization=authorization) as publisher,
        pytest.raises(BrokerRefused) as caught,
    ):
        publisher.publish(Item("e", "s", "text/plain"))
    assert caught.value.status == status


@pytest.mark.parametrize(("identity", "status"), [(None, 401), ("reader", 403)])
def test_unauthorized_consumer_gets_401_or_403(url, settings, credentials, identity, status):
    authorization = None if identity is None else credentials(identity)
    with (
        StreamConsumer(url, settings=settings, authorization=authorization) as consumer,
        pytest.raises(BrokerRefused) as caught,
    ):
        next(iter(consumer))
    assert caught.value.status == status


def test_untrusted_certificate_raises_connection_lost(url):
    with StreamConsumer(url) as consumer, pytest.raises(ConnectionLost):
        next(iter(consumer))


def test_publish_and_consume_commands_succeed_on_secured_broker_with_identity_option(
    secured, url, settings, tmp_path, capsysbinary
):
    first, second = (new_item("s", "text/plain", body) for body in (b"one", b"two"))
    file = tmp_path / "items"
    file.write_bytes(encode_event(first) + encode_event(second))
    who = ["--identity", "admin", "--url", secured.running.https, "--ca", settings.ca_file]

    assert cli.run(["publish", *who, url, str(file)]) == 0
    arguments = ["--last-seen", first.event_id, "--count", "1", "--format", "bodies"]
    assert cli.run(["consume", *who, *arguments, url]) == 0
    assert capsysbinary.readouterr().out == b"two\n"
