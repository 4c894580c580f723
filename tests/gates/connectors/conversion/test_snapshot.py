"""Feeds with the setting `before`, whose documents replace each other."""

from __future__ import annotations

import json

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


TRIPS = {
    "each": "$.entity[*].tripUpdate.stopTimeUpdate[*]",
    "before": "CLEAR SILENT GRAPH <urn:live>",
    "update": """INSERT { GRAPH <urn:live> { ?call <urn:delay> ?delay ; <urn:status> ?status } }
        WHERE { BIND(IRI(CONCAT("urn:", ?entity, "/", ?trip, "/", STR(?n))) AS ?call) }""",
    "bindings": {"entity": "$parent.$parent.id", "trip": "$parent.trip.tripId", "delay": "departure.delay"},
    "types": {"n": "xsd:integer", "delay": "xsd:integer?", "status": "xsd:string?"},
}


def encode_trips(**calls_by_trip):
    entities = [
        {"id": trip.upper(), "tripUpdate": {"trip": {"tripId": trip}, "stopTimeUpdate": calls}}
        for trip, calls in calls_by_trip.items()
    ]
    return json.dumps({"header": {"timestamp": "1"}, "entity": entities}).encode()


def delay(n, seconds):
    return {"n": n, "departure": {"delay": seconds}}


@pytest.fixture
def predictions(engine):
    async def read():
        rows = await engine.whole("SELECT ?call ?value { GRAPH <urn:live> { ?call ?p ?value } }")
        return sorted(f"{call.value.removeprefix('urn:')} {value.value}" for call, value in rows)

    return read


async def test_inner_elements_read_their_parents_and_may_lack_optional_values(poll, feed, predictions):
    async with poll(**TRIPS) as connectors:
        await serve(feed, encode_trips(a=[delay(1, 60), {"n": 2, "status": "SKIPPED"}], b=[delay(1, 60)]))
        assert await predictions() == ["A/a/1 60", "A/a/2 SKIPPED", "B/b/1 60"]
        await serve(feed, encode_trips(a=[{"n": 1}, delay(2, 90)], c=[delay(1, 0)]))
        assert await predictions() == ["A/a/2 90", "C/c/1 0"]
        assert (read_health(connectors)["set_aside"], read_health(connectors)["trouble"]) == (0, "")
    feed.document = encode_trips(c=[delay(1, 5)])
    async with poll(**TRIPS):
        await serve(feed, feed.document)
    assert await predictions() == ["C/c/1 5"]


@pytest.mark.parametrize("filters", [True, False])
async def test_element_without_a_required_value_keeps_ended_trips_unless_it_is_filtered(
    poll, feed, predictions, filters
):
    async with poll(**TRIPS, filters=filters) as connectors:
        await serve(feed, encode_trips(a=[delay(1, 60)], b=[delay(1, 60)], c=[delay(1, 60)]))
        await serve(feed, encode_trips(b=[{}], c=[delay(1, 90)]))
        assert await predictions() == (["C/c/1 90"] if filters else ["A/a/1 60", "B/b/1 60", "C/c/1 90"])
        assert bool(read_health(connectors)["trouble"]) != filters


@pytest.mark.parametrize("each", [TRIPS["each"], "$.entity[?@.tripUpdate].tripUpdate.stopTimeUpdate[*]"])
async def test_with_filters_an_omitted_list_is_empty_but_a_faulty_document_is_not(poll, feed, predictions, each):
    faulty_documents = [
        *(b"", b"null", b"[]", b'{"entity": 5}', b'{"entities": [{}]}', b'{"data": {"entity": [{}]}}'),
        *(b'{"error": "busy"}', b'{"status": "FAILED"}', b'{"message": "Too many requests"}'),
        *(b"{}", b'{"status": "maintenance"}', b'{"success": false}', b'{"meta": {"code": 429}}', b'{"data": null}'),
        *(b'{"header": {"resultCode": "99"}}', b'{"header": {}, "ok": false}'),
        encode_trips(b=[delay(1, "soon")]),
    ]
    async with poll(**TRIPS | {"each": each}, filters=True) as connectors:
        await serve(feed, encode_trips(a=[delay(1, 60)]))
        for document in faulty_documents:
            await serve(feed, document)
            assert await predictions() == ["A/a/1 60"], document
            assert read_health(connectors)["trouble"]
        await serve(feed, b'{"header": {"timestamp": "2"}, "errors": []}')
        assert await predictions() == []


@pytest.mark.parametrize(
    ("each", "document"),
    [
        (TRIPS["each"], b'{"header": {"gtfsRealtimeVersion": "2.0", "[nyct_feed_header]": {"periods": [1]}}}'),
        (TRIPS["each"], b'{"header": {"gtfs_realtime_version": "2.0", "incrementality": 0}}'),
        ("$..stopTimeUpdate[*]", b"{}"),
    ],
)
async def test_omitted_list_is_empty_after_a_known_header_or_with_two_dots(poll, feed, predictions, each, document):
    async with poll(**TRIPS | {"each": each}, filters=True) as connectors:
        await serve(feed, encode_trips(a=[delay(1, 60)]))
        assert await predictions() == ["A/a/1 60"]
        await serve(feed, document)
        assert await predictions() == []
        assert not read_health(connectors)["trouble"]


@pytest.mark.parametrize("each", ["$body", "$[*]"])
async def test_members_of_an_error_are_not_skipped_like_elements(poll, feed, alerts, each):
    update = "INSERT DATA { GRAPH <urn:alerts> { <urn:feed> ?kind ?n } }"
    settings = SNAPSHOT | {"update": update, "types": {"n": "xsd:integer", "kind": "urn:{}"}}
    async with poll(**settings, each=each, filters=True) as connectors:
        await serve(feed, b'[{"kind": "a", "n": 1}, {"other": 2}]')
        for document in b'{"status": "maintenance"}', b'[{"error": {"type": 1}}]':
            await serve(feed, document)
            assert await alerts() == [1], document
            assert read_health(connectors)["trouble"]
        await serve(feed, b'[{"kind": "a"}]')
        assert await alerts() == []


async def test_without_filters_an_omitted_list_removes_nothing(poll, feed, predictions):
    async with poll(**TRIPS) as connectors:
        await serve(feed, encode_trips(a=[delay(1, 60)]))
        await serve(feed, b'{"header": {}}')
        assert await predictions() == ["A/a/1 60"]
        assert read_health(connectors)["trouble"]
