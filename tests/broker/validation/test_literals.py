"""The datatypes and the order of literals as the store keeps them."""

from __future__ import annotations

import pytest
from pyoxigraph import Literal, NamedNode, Quad
from support.validation import parse_turtle

from triplewire.broker.update.canonical import canonicalize_literal, canonicalize_quads
from triplewire.broker.validation.literals import compare_terms, has_datatype
from triplewire.broker.values.namespaces import XSD


def store(turtle):
    (triple,) = parse_turtle(f":s :p {turtle} .")
    return canonicalize_quads([Quad(*triple)])[0].object


@pytest.mark.parametrize(
    ("datatype", "valid", "invalid"),
    [
        ("nonNegativeInteger", ["0", "007", "9" * 5000], ["-1", "1.0", ""]),
        ("byte", ["-128", "127"], ["128", "x"]),
        ("unsignedLong", [str(2**64 - 1)], [str(2**64)]),
        ("integer", ["+1", "9" * 30], [" 1", "\u0661"]),
        ("decimal", ["1.0", ".5"], ["1e3", "."]),
        ("double", ["1e3", "-INF", "NaN"], ["1,5"]),
        ("boolean", ["1", "false"], ["yes"]),
        ("date", ["2024-02-29", "-0044-03-15Z"], ["2100-02-29", "2024-2-1"]),
        ("dateTime", ["2024-01-31T24:00:00", "2024-01-31T10:00:00.5+01:00"], ["2024-01-31", "2024-04-31T10:00:00"]),
        ("dateTimeStamp", ["2024-01-31T10:00:00Z"], ["2024-01-31T10:00:00"]),
        ("gMonthDay", ["--02-29"], ["--02-30"]),
        ("duration", ["P1Y2M", "-PT0.5S"], ["P", "PT", "1D"]),
        ("dayTimeDuration", ["P1DT1H"], ["P1Y"]),
    ],
)
def test_literal_has_the_datatype_that_it_was_written_with_if_it_is_well_formed(datatype, valid, invalid):
    verdicts = [has_datatype(store(f'"{text}"^^xsd:{datatype}'), NamedNode(XSD + datatype)) for text in valid + invalid]
    assert verdicts == [True] * len(valid) + [False] * len(invalid)


@pytest.mark.parametrize(
    ("left", "right", "order"),
    [
        ("9", "10", -1),
        ("1", "1.0", 0),
        ("2", "1.5e0", 1),
        ("9" * 30, "9" * 29 + "8", 1),
        ('"0.1"^^xsd:float', "0.1", 0),
        ('"Z"', '"a"', -1),
        ("false", "true", -1),
        ('"2024-01-01T12:00:00+02:00"^^xsd:dateTime', '"2024-01-01T11:00:00Z"^^xsd:dateTime', -1),
        ('"2024-01-01T12:00:00"^^xsd:dateTime', '"2024-01-01T11:00:00Z"^^xsd:dateTime', None),
        ('"PT90M"^^xsd:dayTimeDuration', '"PT1H"^^xsd:dayTimeDuration', 1),
        ('"1"', "1", None),
        (":a", ":a", None),
        ('"a"^^:type', '"a"^^:type', None),
        ('"x"^^xsd:integer', '"x"^^xsd:integer', None),
        ('"NaN"^^xsd:double', '"NaN"^^xsd:double', None),
    ],
)
def test_terms_have_the_order_of_sparql(left, right, order):
    assert compare_terms(store(left), store(right)) == order


@pytest.mark.parametrize(("text", "stored_text"), [("nan", "NaN"), ("inf", "INF"), ("-Infinity", "-INF")])
def test_misspelled_double_is_well_formed_only_after_the_store_has_corrected_it(text, stored_text):
    double = NamedNode(f"{XSD}double")
    assert not has_datatype(Literal(text, datatype=double), double)
    stored = canonicalize_literal(Literal(text, datatype=double))
    assert stored.value == stored_text
    assert has_datatype(stored, double)
