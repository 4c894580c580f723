"""The predicted canonical form of a literal equals the form that Oxigraph stores."""

from __future__ import annotations

import pyoxigraph
import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import BlankNode, Literal, NamedNode, Quad, Triple
from support import deltas
from support.deltas import EX, XSD, examples
from support.stores import embedded

from triplewire.broker.errors import TermTooLong
from triplewire.broker.model import Update
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.update.canonical import (
    canonicalize_quads,
    may_be_noncanonical,
)
from triplewire.broker.values.xsd import CANONICAL_REGEX_BY_TYPE_NAME

P = NamedNode(f"{EX}p")
digits = st.text("0123456789", max_size=20)
numbers = st.builds(
    "{}{}{}{}".format,
    st.sampled_from(["", "", "-", "+"]),
    digits,
    st.sampled_from(["", ".", ".0", ".5", ".05", ".50", ".1234567890123456789"]),
    st.sampled_from(["", "", "", "e0", "E-5"]),
)
timestamps = st.builds(
    "{:0>4}-{:0>2}-{:0>2}T{:0>2}:{:0>2}:{:0>2}{}{}".format,
    st.integers(0, 20_000) | st.just("-0044"),
    st.integers(0, 13),
    st.integers(0, 32),
    st.integers(0, 25),
    st.integers(0, 60),
    st.integers(0, 61),
    st.sampled_from(["", ".5", ".50", ".000", ".123456789", ".1234567890123456789012"]),
    st.sampled_from(["", "Z", "+00:00", "-05:00", "+14:00", "z"]),
)
datatypes = st.sampled_from(
    [
        NamedNode(f"{XSD}{name}")
        for name in (
            *("string", "boolean", "integer", "decimal", "double", "float", "int", "unsignedByte", "anyURI"),
            *("dateTime", "dateTimeStamp", "date", "time", "gYear", "duration", "dayTimeDuration"),
        )
    ]
)
literals = st.builds(
    lambda text, datatype: Literal(text, datatype=datatype),
    numbers | timestamps | st.sampled_from(["true", "1", "TRUE", "INF", "P12M", "PT60M", "", " 1", "1\n"]),
    datatypes,
)


def quad_with_object(value):
    return Quad(P, P, value)


def store_and_read_back(quads):
    store = OxigraphStore()  # unlike pyoxigraph's own store, this keeps derived datatypes
    store.extend(quads)
    return set(store)


@given(st.lists(literals.map(quad_with_object) | deltas.quads, max_size=8))
@examples(400)
def test_canonical_quads_equal_those_that_the_store_returns(quads):
    assert set(canonicalize_quads(quads)) == store_and_read_back(quads)


@pytest.mark.parametrize("name", CANONICAL_REGEX_BY_TYPE_NAME)
@given(data=st.data())
@examples(200)
def test_literal_matching_a_canonical_pattern_is_stored_unchanged(name, data):
    text = data.draw(st.from_regex(CANONICAL_REGEX_BY_TYPE_NAME[name], fullmatch=True))
    quads = [quad_with_object(Literal(text, datatype=NamedNode(f"{XSD}{name}")))]
    assert set(quads) == store_and_read_back(quads)
    assert not may_be_noncanonical(quads[0].object)


misleading_texts = st.lists(st.sampled_from(['"', "> ", "\\", "\n", "1", f'"^^<{XSD}integer>'])).map("".join)


@given(
    st.lists(
        (literals | st.builds(Literal, misleading_texts, datatype=datatypes)).map(quad_with_object) | deltas.quads,
        max_size=3,
    )
)
@examples(400)
def test_text_that_resembles_a_datatype_does_not_hide_a_noncanonical_literal(quads):
    assert set(canonicalize_quads(quads)) == store_and_read_back(quads)


@given(st.lists(literals.map(quad_with_object), max_size=8))
@examples(100)
def test_canonicalization_is_idempotent(quads):
    once = canonicalize_quads(quads)
    assert set(canonicalize_quads(once)) == set(once)


@pytest.mark.parametrize(
    ("text", "name", "kept", "kept_name"),
    [
        ("020.50", "decimal", "20.5", "decimal"),
        ("+5", "integer", "5", "integer"),
        ("-0", "integer", "0", "integer"),
        ("+07", "unsignedByte", "7", "unsignedByte"),
        ("1", "boolean", "true", "boolean"),
        ("1e1", "double", "10", "double"),
        ("2026-01-01T00:00:00+00:00", "dateTime", "2026-01-01T00:00:00Z", "dateTime"),
        ("2026-01-01T24:00:00Z", "dateTime", "2026-01-02T00:00:00Z", "dateTime"),
        ("2026-01-01T00:00:00+00:00", "dateTimeStamp", "2026-01-01T00:00:00Z", "dateTimeStamp"),
        ("PT60M", "duration", "PT1H", "duration"),
        ("nonsense", "integer", "nonsense", "integer"),
        ("99999999999999999999", "integer", "99999999999999999999", "integer"),
    ],
)
def test_typed_literal_is_converted_to_its_canonical_form_unless_it_is_ill_typed(text, name, kept, kept_name):
    (quad,) = canonicalize_quads([quad_with_object(Literal(text, datatype=NamedNode(f"{XSD}{name}")))])
    assert quad.object == Literal(kept, datatype=NamedNode(f"{XSD}{kept_name}"))


def test_literals_in_triple_terms_are_canonicalized_and_blank_nodes_kept():
    node = BlankNode("n")
    (quad,) = canonicalize_quads([Quad(node, P, Triple(node, P, Literal("01", datatype=NamedNode(f"{XSD}integer"))))])
    assert quad == Quad(node, P, Triple(node, P, Literal(1)))


@pytest.mark.parametrize("value", [Literal("020.50"), Literal("X", language="en"), P, BlankNode("b"), Literal(5)])
def test_common_terms_are_canonicalized_without_creating_a_temporary_store(value, monkeypatch):
    monkeypatch.setattr(pyoxigraph, "Store", None)
    assert canonicalize_quads([quad_with_object(value)]) == [quad_with_object(value)]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("character", "written", "language"),
    [("x", 1, None), ('"', 2, None), ("\u20ac", 3, "en"), ("\x01", 6, None)],
)
def test_literal_length_limit_counts_serialized_bytes_with_quotes_and_escapes(character, written, language):
    max_characters = (TermTooLong.MAX_BYTES - 3) // written
    assert canonicalize_quads([Quad(P, P, Literal(character * max_characters, language=language))])
    with pytest.raises(TermTooLong):
        canonicalize_quads([Quad(P, P, Literal(character * (max_characters + 1), language=language))])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("before", "made", "isolation"),
    [
        ("", "?long", "process"),
        ("", "STRLANG(?long, 'en')", "process"),
        ("", "STRDT(?long, <urn:t>)", "thread"),
        ("", "IRI(?long)", "thread"),
        ("", "STRDT('x', IRI(?long))", "thread"),
        ("", "TRIPLE(<urn:a>, <urn:b>, ?long)", "thread"),
        ("INSERT DATA { <urn:a> <urn:b> 1 } ;", "IRI(?long)", "thread"),
        ("INSERT DATA { <urn:a> <urn:b> 1 } ;", "IRI(?long)", "process"),
    ],
)
def test_expression_cannot_store_a_term_that_is_too_long(before, made, isolation):
    """No snapshot of the dataset could be read again."""
    long_bindings = f"BIND('urn:{'x' * 4200}' AS ?a) BIND(CONCAT({', '.join(['?a'] * 64)}) AS ?b)"
    long_bindings += f" BIND(CONCAT({', '.join(['?b'] * 64)}) AS ?long)"
    store = embedded(isolation=isolation)
    try:
        with pytest.raises(TermTooLong):
            store.apply_update(
                Update(f"{before} INSERT {{ <urn:a> <urn:b> ?o }} WHERE {{ {long_bindings} BIND({made} AS ?o) }}")
            )
        assert not list(store.dataset.store)
    finally:
        store.close()
