"""Types that end with a question mark, and paths that start at an element's parents."""

from __future__ import annotations

import json
from datetime import UTC, datetime

import pytest
from support.feeds import read_health, serve

from triplewire.broker.config.connectors import InputConfig
from triplewire.broker.errors import ConfigError
from triplewire.broker.model import ElementOutcome
from triplewire.broker.update.combined import combine_updates
from triplewire.gates.connectors.conversion.template import MessageToUpdateConverter
from triplewire.gates.connectors.message import InputMessage
from triplewire.gates.connectors.state.set_aside import ALL_NUMBERS

LINES = "$.orders[*].lines[*]"


def create_converter(**settings):
    return MessageToUpdateConverter("inputs.a", InputConfig(**settings))


def encode(document):
    return InputMessage("", json.dumps(document).encode(), datetime.now(UTC))


@pytest.mark.parametrize(
    ("where", "expected"),
    [
        ("", ["a 1", "a urn:x", "c urn:y"]),
        ("BIND(COALESCE(?n, 0) AS ?m)", ["a 1", "a 1", "a urn:x", "b 0", "c 0", "c urn:y"]),
        ("FILTER(!BOUND(?n))", ["c urn:y"]),
    ],
)
async def test_absent_value_is_an_unbound_variable(engine, where, expected):
    computed = " ; <urn:m> ?m" if "?m" in where else ""
    converter = create_converter(
        each="$",
        update=f"INSERT {{ ?id <urn:n> ?n ; <urn:link> ?link{computed} }} WHERE {{ {where} }}",
        types={"id": "urn:{}", "n": "xsd:integer?", "link": "urn:{}?"},
    )
    converted = converter.convert(encode([{"id": "a", "n": 1, "link": "x"}, {"id": "b"}, {"id": "c", "link": "y"}]))
    assert not converted.dropped
    await engine.scheduler.submit(combine_updates(converted.updates))
    rows = await engine.whole("SELECT ?s ?o { ?s ?p ?o }")
    assert sorted(f"{subject.value[4:]} {value.value}" for subject, value in rows) == expected


def test_invalid_optional_value_is_refused_and_so_is_an_element_without_any_value():
    converter = create_converter(update="INSERT { ?id <urn:n> ?n } WHERE {}", types={"id": "urn:{}", "n": "xsd:int?"})
    for document in {"id": "a", "n": "many"}, {}:
        assert converter.convert(encode(document)).count(ElementOutcome.REFUSED) == 1


@pytest.mark.parametrize(
    "update",
    [
        "INSERT DATA { <urn:a> <urn:n> ?n }",
        "DELETE WHERE { ?s <urn:n> ?n }",
        "INSERT { ?s a <urn:Hit> } WHERE { ?s <urn:n> ?n }",
        "INSERT { ?s a <urn:Hit> } WHERE { VALUES ?m { ?n } ?s <urn:n> ?m }",
    ],
)
def test_optional_value_is_refused_where_it_cannot_be_unbound(update):
    with pytest.raises(ConfigError, match=r"inputs\.a\.types\.n"):
        create_converter(update=update, types={"n": "xsd:integer?"})


def test_making_a_value_optional_changes_the_digest():
    update = "INSERT { <urn:a> <urn:n> ?n } WHERE {}"
    assert len({create_converter(update=update, types={"n": name}).digest for name in ("iri", "iri?")}) == 2


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("$parent.id", ["o1", "o2"]),
        ("$parent/customer/name", ["Ann", None]),
        ("$parent.lines[0].item", ["tea", "tea"]),
        ("$parent.$parent.shop", ["north", "north"]),
    ],
)
def test_parent_path_starts_at_an_object_around_the_element(path, expected):
    converter = create_converter(each=LINES, update="INSERT DATA { <urn:a> <urn:v> ?v }", bindings={"v": path})
    lines = [{"item": "tea"}]
    orders = [{"id": "o1", "customer": {"name": "Ann"}, "lines": lines}, {"id": "o2", "lines": lines}, {"id": "o3"}]
    elements = converter.convert(encode({"shop": "north", "orders": orders})).elements
    assert [element.values["v"] for element in elements] == expected
    assert len({element.compute_id() for element in elements}) == len(set(expected))


def test_short_form_reads_its_sensor_from_the_parent():
    converter = create_converter(each=LINES, sensor="$parent.id", property_="item", value="count")
    orders = [{"id": name, "lines": [{"item": "tea", "count": 1}]} for name in "ab"]
    elements = converter.convert(encode({"orders": orders})).elements
    assert [element.declared.sensor[-1] for element in elements] == ["a", "b"]


@pytest.mark.parametrize(
    ("each", "path"), [("", "$parent.id"), ("lines", "$parent.id"), ("$[*]", "$parent.$parent.id"), (LINES, "$parent")]
)
def test_parent_path_that_can_never_match_is_refused(each, path):
    with pytest.raises(ConfigError, match=r"inputs\.a\.bindings\.v"):
        create_converter(each=each, update="INSERT DATA { <urn:a> <urn:v> ?v }", bindings={"v": path})


async def test_retry_ends_a_set_aside_element_whose_value_has_become_optional(poll, feed, engine):
    settings = {"update": "INSERT { ?id <urn:n> ?n } WHERE {}", "bindings": {}}
    async with poll(**settings, types={"id": "urn:{}", "n": "xsd:integer"}) as connectors:
        await serve(feed, b'{"readings": [{"id": "a", "n": 1}, {"id": "b"}]}')
        await serve(feed, b'{"readings": [{"id": "c"}]}')
        assert read_health(connectors)["set_aside"] == 2
    feed.respond = lambda _: (204, {}, b"")
    async with poll(**settings, types={"id": "urn:{}", "n": "xsd:integer?"}) as connectors:
        await connectors.get_retrier("a").retry_page(ALL_NUMBERS)
        assert read_health(connectors)["set_aside"] == 0
    assert len(await engine.whole("SELECT * { ?s <urn:n> ?n }")) == 1


def test_element_with_nothing_to_write_is_skipped_but_not_set_aside():
    converter = create_converter(update="INSERT { ?id <urn:n> ?n } WHERE {}", types={"id": "urn:{}", "n": "xsd:int?"})
    converted = converter.convert(encode({"id": "a"}))
    converted.raise_if_refused()
    assert (converted.count(ElementOutcome.SKIPPED), converted.dropped) == (1, [])
