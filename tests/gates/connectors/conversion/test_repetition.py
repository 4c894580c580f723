"""The limits on what a message becomes, in both forms."""

from __future__ import annotations

import json
import tracemalloc
from datetime import UTC, datetime

import pytest

from triplewire.broker.config import InputConfig, build_section
from triplewire.broker.errors import MalformedRequest, RequestTooLarge
from triplewire.gates.connectors.conversion.template import MessageToUpdateConverter
from triplewire.gates.connectors.message import InputMessage

SHORT = {"each": "log", "sensor": "$message.id", "values": {"v": "v", "note": "$message.note"}}
LONG = {
    "each": "log",
    "update": "INSERT DATA { ?s <urn:v> ?v ; <urn:note> ?note }",
    "bindings": {"s": "$message.id", "note": "$message.note"},
    "types": {"s": "urn:sensor:{}", "v": "xsd:integer", "note": "xsd:string"},
}
SENML = {"format": "senml", "sensor": "bn", "property": "n", "value": "v"}


def build_upload(id_="a", note="fine", count=1000):
    return {"id": id_, "note": note, "log": [{"v": number} for number in range(count)]}


def convert(settings, document):
    converter = MessageToUpdateConverter("inputs.a", build_section(InputConfig, {"receive": True, **settings}))
    converted = converter.convert(InputMessage("a", json.dumps(document).encode(), datetime.now(UTC)))
    converted.raise_if_refused()
    return converted


@pytest.mark.slow
@pytest.mark.parametrize(
    ("settings", "document", "error", "setting"),
    [
        *((form, build_upload(id_="x" * 100_000), MalformedRequest, "id_chars") for form in (SHORT, LONG)),
        *((form, build_upload(id_="/" * 1000), RequestTooLarge, "repeated_bytes") for form in (SHORT, LONG)),
        *((form, build_upload(note="x" * 200_000), RequestTooLarge, "repeated_bytes") for form in (SHORT, LONG)),
        (LONG | {"bindings": {"s": "$message.id", "note": "$body"}}, build_upload(), RequestTooLarge, "repeated_bytes"),
        (SENML, [{"bn": "x" * 100_000}] + [{"n": "t", "v": 1}] * 999, MalformedRequest, "id_chars"),
    ],
    ids=range(8),
)
def test_long_shared_value_is_refused_before_it_is_copied(settings, document, error, setting):
    tracemalloc.start()
    try:
        with pytest.raises(error, match=setting):
            convert(settings, document)
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak_bytes < 20_000_000


def test_long_values_that_are_not_repeated_or_are_allowed_pass():
    own_notes = {"id": "a", "log": [{"v": 1, "note": f"{number:9999}"} for number in range(300)]}
    assert len(convert(LONG | {"bindings": {"s": "$message.id"}, "repeated_bytes": 1}, own_notes).updates) == 300
    upload = build_upload(id_="x" * 5000, count=500)
    assert len(convert(LONG | {"id_chars": 5000, "repeated_bytes": 3_000_000}, upload).updates) == 500
