"""Conversion of messages to the updates of a profile."""

from __future__ import annotations

import json
from datetime import UTC, datetime

import pytest

from triplewire.broker.config.connectors import InputConfig
from triplewire.broker.errors import ConfigError, MalformedRequest
from triplewire.broker.model import ElementOutcome
from triplewire.gates.connectors.conversion.template import MessageToUpdateConverter
from triplewire.gates.connectors.message import InputMessage

NOON = datetime(2026, 5, 4, 12, tzinfo=UTC)


@pytest.fixture
def template(tmp_path):
    """Return a factory for update mappers with the given bindings."""
    path = tmp_path / "a.jsap"
    forced = {
        "room": {"type": "uri"},
        "t": {"type": "literal", "datatype": "xsd:decimal"},
        "by": {"type": "literal", "value": "nobody"},
    }
    update = {"sparql": "INSERT DATA { ?room <urn:t> ?t ; <urn:by> ?by }", "forcedBindings": forced}
    path.write_text(json.dumps({"host": "h", "updates": {"PUT": update}, "queries": {}}))

    def make(update_id="PUT", **bindings):
        return MessageToUpdateConverter("inputs.a", InputConfig(jsap=str(path), id=update_id, bindings=bindings))

    return make


def message(body, **more):
    return InputMessage("home/kitchen/t", body.encode(), NOON, **more)


def test_json_message_fields_are_substituted_for_the_variables_of_the_sparql_update(template):
    text = template().convert(message('{"room": "urn:a", "t": 21.50, "by": null, "more": []}')).updates[0].sparql
    assert "<urn:a>" in text
    assert '"21.50"' in text
    assert '"nobody"' in text
    text = template(t="now.t.value", by="$key").convert(
        message('{"room": "urn:a", "now": {"t": {"value": 3}}}', kafka_record_key="me")
    )
    assert '"3"' in text.updates[0].sparql
    assert '"me"' in text.updates[0].sparql


def test_body_topic_and_time_of_a_non_json_message_can_be_bound(template):
    mapper = template(room="$topic", t="$body", by="$topic.2")
    with pytest.raises(MalformedRequest, match="home/kitchen/t"):  # no absolute IRI
        mapper.convert(message("21.5")).raise_if_refused()
    text = (
        template(room="$key", t="$body", by="$topic.2")
        .convert(message("21.5", kafka_record_key="urn:a"))
        .updates[0]
        .sparql
    )
    assert '"21.5"' in text
    assert '"kitchen"' in text
    assert (
        "2026-05-04T12:00:00"
        in template(room="$key", t="$body", by="$time")
        .convert(message("1", kafka_record_key="urn:a"))
        .updates[0]
        .sparql
    )


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ('{"room": "urn:a"}', r"\?t needs a value"),
        ('{"room": "urn:a", "t": "warm"}', "warm"),
        ('{"room": "urn:a", "t": [1, 2]}', "t"),
        ("21.5", "the message is JSON, but not an object"),
        ("", "the message is not JSON"),
        ("[" * 100_000, "the message is not JSON"),
        ('{"room": "urn:a> <urn:b> <urn:c", "t": 1}', "is not an IRI"),
    ],
)
def test_invalid_message_is_rejected_with_a_reason(template, body, expected):
    with pytest.raises(MalformedRequest, match=expected):
        template().convert(message(body)).raise_if_refused()


def test_unknown_update_or_binding_name_prevents_startup(template):
    with pytest.raises(ConfigError, match=r"inputs\.a\.id: there is no 'PUTT'.*did you mean PUT"):
        template("PUTT")
    with pytest.raises(ConfigError, match=r"inputs\.a\.bindings: PUT has no forced binding 'rom'; did you mean room"):
        template(rom="x")
    with pytest.raises(ConfigError, match=r"inputs\.a\.bindings\.t = '\$payload'"):
        template(t="$payload")


def convert_empty_message(scheme, *, is_tombstone, **settings):
    settings = {"bindings": {"v": "v"}, **settings}
    config = InputConfig(url=f"{scheme}://127.0.0.1/t", update="INSERT DATA { <urn:s> <urn:p> ?v }", **settings)
    empty = message("", kafka_record_key="kitchen", is_tombstone=is_tombstone)
    return MessageToUpdateConverter("inputs.a", config).convert(empty)


@pytest.mark.parametrize("settings", [{}, {"each": "rooms"}, {"format": "senml"}])
@pytest.mark.parametrize(("scheme", "is_tombstone", "filters"), [("kafka", True, False), ("mqtt", False, True)])
def test_tombstone_or_filtered_empty_message_is_skipped_and_not_set_aside(scheme, is_tombstone, filters, settings):
    converted = convert_empty_message(scheme, is_tombstone=is_tombstone, filters=filters, **settings)
    assert (converted.count(ElementOutcome.SKIPPED), converted.dropped, converted.updates) == (1, [], [])


@pytest.mark.parametrize(("scheme", "filters"), [("kafka", False), ("mqtt", False), ("http", True)])
def test_other_empty_message_is_refused(scheme, filters):
    assert convert_empty_message(scheme, is_tombstone=False, filters=filters).count(ElementOutcome.REFUSED) == 1


def test_tombstone_is_applied_if_the_update_needs_only_its_key():
    (update,) = convert_empty_message("kafka", is_tombstone=True, bindings={"v": "$key"}).updates
    assert '"kitchen"' in update.sparql
