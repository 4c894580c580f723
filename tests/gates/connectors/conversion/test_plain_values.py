"""A plain value has the text that a profile writes for it, and the term that Oxigraph stores for that text."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal
from random import Random

import pyoxigraph
import pytest

from triplewire.broker.values.namespaces import XSD
from triplewire.gates.connectors.conversion.plain_values import choose_plain_converter
from triplewire.jsap.terms import ForcedBinding, format_term

NAMESPACES = {"e": "urn:e:", "xsd": XSD}
IRI_PARTS = ["urn:", "http://", "e:", "a", "b", "/", "..", ".", "#", "%41", "%", " ", "<", ">", "ä", "\\u0041", "UNDEF"]


def draw_value(rng):
    number = rng.randint(-(10 ** rng.randint(0, 22)), 10 ** rng.randint(0, 22))
    text = rng.choice(IRI_PARTS[:4]) + "".join(rng.choices(IRI_PARTS, k=rng.randint(0, 3)))
    zone = rng.choice([UTC, UTC, None, timezone(timedelta(hours=1))])
    time = datetime(rng.randint(1, 9999), 1, 1, 0, 0, rng.choice([0, 10]), rng.choice([0, 1, 250_000]), zone)
    time = rng.choice([time, time.isoformat(timespec="milliseconds"), "2026-02-30T00:00:00Z"])
    return rng.choice([time, number, Decimal(number).scaleb(rng.randint(-5, 2)), str(number), bool(number), text, None])


@pytest.mark.parametrize(
    "binding",
    [
        ForcedBinding("uri"),
        ForcedBinding(datatype="xsd:integer"),
        ForcedBinding(datatype="xsd:decimal"),
        ForcedBinding(datatype="xsd:dateTime"),
        ForcedBinding(),
    ],
    ids=["iri", "integer", "decimal", "time", "untyped"],
)
def test_plain_value_equals_that_of_the_general_path(binding):
    rng = Random(1)
    convert = choose_plain_converter(binding, NAMESPACES)
    results = [(value, convert(value)) for value in (draw_value(rng) for _ in range(2000))]
    plain_results = [(value, *result) for value, result in results if result is not None]
    assert len(plain_results) > 50
    for value, text, term in plain_results:
        assert text == format_term(value, binding, NAMESPACES)
        store = pyoxigraph.Store()
        store.update(f"INSERT DATA {{ <urn:s> <urn:p> {text} }}", base_iri="http://localhost/")
        assert [quad.object for quad in store] == [term]
