"""Inputs that make an IRI of an ID."""

from __future__ import annotations

import json

import pytest

from triplewire.broker.config import Config, build_section
from triplewire.broker.errors import InvalidSetting, MalformedRequest
from triplewire.gates.connectors.conversion.template import MessageToUpdateConverter
from triplewire.gates.connectors.message import InputMessage
from triplewire.gates.named_updates.loading import load_update

SENSOR = "http://example.org/sensor/"
UPDATE = "INSERT DATA { ?sensor <urn:value> 1 }"


def create_converter(template, namespace=SENSOR):
    inputs = {"a": {"update": UPDATE, "types": {"sensor": template}}}
    config = build_section(Config, {"sparql": {"prefixes": {"sensor": namespace}}, "inputs": inputs})
    return MessageToUpdateConverter("inputs.a", config.inputs["a"], config)


def convert(template, sensor_id):
    converted = create_converter(template).convert(InputMessage("", json.dumps({"sensor": sensor_id}).encode(), None))
    converted.raise_if_refused()
    (update,) = converted.updates
    return update.sparql


@pytest.mark.parametrize(
    ("template", "sensor_id", "iri"),
    [
        ("sensor:{}", "007", f"{SENSOR}007"),
        ("sensor:{}", 7, f"{SENSOR}7"),
        ("sensor:{}", 0, f"{SENSOR}0"),
        ("sensor:{}", "Küche 1/2", f"{SENSOR}Küche%201%2F2"),
        ("sensor:{}", "> } ; DROP ALL #", f"{SENSOR}%3E%20%7D%20%3B%20DROP%20ALL%20%23"),
        ("sensor:{}/humidity", "hall", f"{SENSOR}hall/humidity"),
        ("https://rivers.example/{}#it", "a:b", "https://rivers.example/a%3Ab#it"),
        ("urn:meter:{}", "9", "urn:meter:9"),
    ],
)
def test_id_is_encoded_into_the_template(template, sensor_id, iri):
    assert f"{{ <{iri}> <urn:value> 1 }}" in convert(template, sensor_id)


@pytest.mark.parametrize("sensor_id", [None, "", " ", True, 1.5, ["a"], {"id": "a"}, "\ud800"])
def test_message_without_a_usable_id_is_refused(sensor_id):
    with pytest.raises(MalformedRequest):
        convert("sensor:{}", sensor_id)


@pytest.mark.parametrize("template", ["sensor:{id}", "sensor:{}/{}", "{}", "sensor/{}", "typo:{}", "sensor:a b{}"])
def test_invalid_template_is_refused_with_its_setting(template):
    with pytest.raises(InvalidSetting, match=r"inputs\.a\.types\.sensor"):
        create_converter(template)


def test_digest_changes_with_the_template_and_its_prefix():
    converters = [
        create_converter("sensor:{}"),
        create_converter("sensor:x{}"),
        create_converter("sensor:{}", "urn:s:"),
    ]
    assert len({converter.digest for converter in converters}) == 3


def test_named_update_refuses_a_template():
    config = build_section(Config, {"updates": {"a": {"update": UPDATE, "types": {"sensor": "urn:s:{}"}}}})
    with pytest.raises(InvalidSetting, match=r"updates\.a\.types\.sensor"):
        load_update("a", config.updates["a"], config)
