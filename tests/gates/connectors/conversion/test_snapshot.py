"""Feeds with the setting `before`, whose documents replace each other."""

from __future__ import annotations

import pytest
from support.feeds import encode_readings, read_health, serve

from triplewire.gates.connectors.state.set_aside import ALL_NUMBERS

SNAPSHOT = {
    "before": "CLEAR SILENT GRAPH <urn:alerts>",
    "update": "PREFIX u: <urn:> INSERT DATA { GRAPH u:alerts { u:feed u:alert ?n } }",
    "bindings": {},
    "types": {"n": "xsd:integer"},
}


@pytest.fixture
def alerts(engine):
    async def read():
        return sorted(int(n.value) for (n,) in await engine.whole("SELECT ?n { GRAPH <urn:alerts> { ?s ?p ?n } }"))

    return read


@pytest.mark.slow
@pytest.mark.parametrize(
    "before", ["CLEAR SILENT GRAPH u:alerts ; # all", "PREFIX v: <urn:> DELETE WHERE { GRAPH v:alerts { ?s ?p ?n } }"]
)
async def test_each_document_replaces_the_previous_one(poll, feed, alerts, before):
    async with poll(**SNAPSHOT | {"before": before}) as connectors:
        for numbers in [1, 2], [2, 3], [], [1, 2]:
            await serve(feed, encode_readings(*numbers))
            assert await alerts() == numbers
            assert not read_health(connectors)["trouble"]


@pytest.mark.slow
@pytest.mark.parametrize("each", ["readings", "$.readings[?!@.is_test]"])
async def test_bad_document_or_element_ends_no_alert(poll, feed, alerts, each):
    async with poll(**SNAPSHOT, each=each) as connectors:
        await serve(feed, encode_readings(1, 2))
        for document in b"", b"{", b'{"error": "busy"}', encode_readings(1, "N/A"), encode_readings(1, None):
            await serve(feed, document)
            assert await alerts() == [1, 2]
            assert read_health(connectors)["trouble"]
        await serve(feed, encode_readings(1))
        assert await alerts() == [1]


async def test_bad_element_holds_up_no_new_alert_and_stays_reported(poll, feed, alerts):
    async with poll(**SNAPSHOT):
        await serve(feed, encode_readings(1, 2))
        await serve(feed, encode_readings(3, None))
    async with poll(**SNAPSHOT) as connectors:
        await serve(feed, feed.document)
        await connectors.get_retrier("a").discard(ALL_NUMBERS)
        assert await alerts() == [1, 2, 3]
        assert "before" in read_health(connectors)["trouble"]
        await serve(feed, encode_readings(1, 2))
        assert await alerts() == [1, 2]
        assert not read_health(connectors)["trouble"]


async def test_retry_brings_no_earlier_document_back(poll, feed, alerts):
    async with poll(**SNAPSHOT, elements=1):
        await serve(feed, encode_readings(1, 2))
        await serve(feed, encode_readings(3))
    async with poll(**SNAPSHOT) as connectors:
        assert (await connectors.get_retrier("a").retry_page(ALL_NUMBERS)).refused == 1
    assert await alerts() == [3]


async def test_new_before_applies_to_the_unchanged_document(poll, feed, alerts):
    async with poll(**SNAPSHOT | {"before": ""}):
        await serve(feed, encode_readings(1))
        await serve(feed, encode_readings(2))
    async with poll(**SNAPSHOT):
        await serve(feed, feed.document)
    assert await alerts() == [2]
