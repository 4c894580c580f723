"""An input does not guess the zone of a time without an offset."""

from __future__ import annotations

import json

import pytest
from support.feeds import read_health, serve

from triplewire.gates.connectors.state.set_aside import ALL_NUMBERS

LONG_FORM = {"update": "INSERT DATA { <urn:a> <urn:at> ?at }", "types": {"at": "xsd:dateTime"}}
SHORT_FORM = {"sensor": "id", "time": "at", "values": ["level"]}
TERM = {"type": "literal", "value": "2026-07-01T12:00:00", "datatype": "http://www.w3.org/2001/XMLSchema#dateTime"}


@pytest.mark.parametrize(
    ("settings", "time"),
    [
        (SHORT_FORM, "2026-07-01T12:00:00"),
        (SHORT_FORM | {"times": ["dd.MM.yyyy HH:mm"]}, "01.07.2026 12:00"),
        (SHORT_FORM | {"filters": True}, "2026-07-01 12:00"),
        (LONG_FORM, "2026-07-01T12:00:00"),
        (LONG_FORM, TERM),
    ],
)
async def test_time_without_an_offset_is_set_aside_until_the_zone_is_set(run_connectors, feed, engine, settings, time):
    async def read_times():
        rows = await engine.whole("SELECT ?t { ?s ?p ?t FILTER(DATATYPE(?t) = xsd:dateTime) }")
        return [stored.value for (stored,) in rows]

    feed.respond = lambda _: (204, {}, b"")
    settings = settings | {"url": feed.url, "every_s": 0.02}
    async with run_connectors(inputs={"a": settings}) as connectors:
        feed.respond = lambda _: None
        await serve(feed, json.dumps({"id": "a", "level": 1, "at": time}).encode())
        assert "inputs.a.zone" in read_health(connectors)["last_refusal"]
        assert await read_times() == []
        feed.respond = lambda _: (204, {}, b"")
    async with run_connectors(inputs={"a": settings | {"zone": "Europe/Berlin"}}) as connectors:
        assert (await connectors.get_retrier("a").retry_page(ALL_NUMBERS)).applied == 1
    assert await read_times() == ["2026-07-01T10:00:00Z"]
