"""Values that need more than their JSON type: empty numbers, geometries, and the hour that occurs twice."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest

from triplewire.gates.connectors.post import Post

ZONE = "Europe/Berlin"
MIDNIGHT = datetime(2025, 10, 25, 22, tzinfo=UTC)  # of a day with 25 hours


@pytest.fixture
def store(run_connectors, engine):
    """Post pairs of a sensor and a value, and return the stored values in that order."""

    async def post(pairs, datatype, **more):
        settings = {"receive": True, "each": "$body", "types": {"v": datatype}, **more}
        settings["update"] = "INSERT DATA { [] <urn:sensor> ?sensor ; <urn:v> ?v ; <urn:position> ?position }"
        settings["bindings"] = {"sensor": "0", "v": "1", "position": "2"}
        elements = [[*pair, position + 0.5] for position, pair in enumerate(pairs)]
        async with run_connectors(inputs={"a": settings}) as connectors:
            await connectors.apply_post(Post("a", json.dumps(elements).encode()))
        rows = await engine.whole("SELECT ?position ?v { [] <urn:v> ?v ; <urn:position> ?position }")
        return [value.value for _, value in sorted(rows, key=lambda row: float(row[0].value))]

    return post


@pytest.mark.parametrize(
    ("datatype", "expected"), [("xsd:decimal", ["1"]), ("xsd:int", ["1"]), ("xsd:string", ["1", "", " "])]
)
async def test_empty_string_is_a_missing_number(store, datatype, expected):
    assert await store([("a", "1"), ("b", ""), ("c", " ")], datatype) == expected


async def test_geometry_is_stored_as_its_json(store):
    point = {"type": "Point", "coordinates": [13.404954, -52]}
    forms = [point, json.dumps(point), {"value": json.dumps(point)}]
    texts = await store([("a", form) for form in forms], "http://www.opengis.net/ont/geosparql#geoJSONLiteral")
    assert list(map(json.loads, texts)) == [point] * 3


@pytest.mark.slow
@pytest.mark.parametrize("sensors", [["a"], ["a", "b"], [1, 2]])
@pytest.mark.parametrize("minutes", [range(0, 25 * 60, 60), range(300, 0, -15), range(60, 200, 15)])
async def test_order_of_a_series_tells_the_repeated_hours_apart(store, sensors, minutes):
    readings = [(sensor, MIDNIGHT + timedelta(minutes=minute)) for minute in minutes for sensor in sensors]
    pairs = [(sensor, f"{time.astimezone(ZoneInfo(ZONE)):%Y-%m-%dT%H:%M:%S}") for sensor, time in readings]
    texts = await store(pairs, "xsd:dateTime", zone=ZONE)
    assert list(map(datetime.fromisoformat, texts)) == [time for _, time in readings]


@pytest.mark.parametrize("sensors", ["abc", [1, 2, 3]])
async def test_sensors_with_the_same_local_time_mean_the_same_moment(store, sensors):
    times = ["2025-10-26T01:59:00", "2025-10-26T02:00:00", "2025-10-26T02:00:00"]
    _, second, third = await store(zip(sensors, times, strict=True), "xsd:dateTime", zone=ZONE)
    assert second == third
