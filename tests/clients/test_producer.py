"""Tests of `Producer` and `AsyncProducer`."""

import pytest

from triplewire.broker.errors import BrokerRefused, ProfileError
from triplewire.clients import AsyncProducer, Producer

ASK_VALUE = "ASK { <http://example.org/two> <http://example.org/value> 7 }"


def test_update_binds_values_from_mapping_and_keywords(fake, profile):
    with Producer(profile, "MEASURE") as producer:
        producer.update({"sensor": "ex:two"}, value=7)

    assert fake.store.query(ASK_VALUE)


def test_second_update_raises_instead_of_reusing_the_variable_values_of_the_first(fake, profile):
    with Producer(profile, "MEASURE") as producer:
        producer.update(value=7)
        with pytest.raises(ProfileError, match="value"):
            producer.update()


def test_refused_update_raises(fake, profile):
    fake.replies.append((403, {}, b"not you"))
    with Producer(profile, "MEASURE") as producer, pytest.raises(BrokerRefused, match="not you"):
        producer.update(value=7)


def test_update_carries_bearer_token(fake, profile):
    with Producer(profile, "MEASURE", authorization=lambda: "secret") as producer:
        producer.update(value=7)

    assert fake.requests[0]["headers"]["Authorization"] == "Bearer secret"


async def test_async_producer_sends_update(fake, profile):
    async with AsyncProducer(profile, "MEASURE") as producer:
        await producer.update({"sensor": "ex:two"}, value=7)

    assert fake.store.query(ASK_VALUE)


ROWS = [{"sensor": "ex:one", "value": 6}, {"sensor": "ex:two", "value": 7}]


def test_update_many_sends_all_rows_in_one_request(fake, profile):
    with Producer(profile, "MEASURE") as producer:
        producer.update_many(ROWS)
        with pytest.raises(ProfileError, match="one row"):
            producer.update_many([])

    assert len(fake.requests) == 1
    assert fake.store.query(ASK_VALUE)
    assert fake.store.query(ASK_VALUE.replace("two", "one").replace("7", "6"))


async def test_async_update_many_applies_the_update_with_the_given_variable_values(fake, profile):
    async with AsyncProducer(profile, "MEASURE") as producer:
        await producer.update_many(ROWS)

    assert fake.store.query(ASK_VALUE)
