"""Numeric comparisons give the same result as Oxigraph."""

from __future__ import annotations

import math

import pytest
from hypothesis import assume, example, given, settings
from hypothesis import strategies as st
from pyoxigraph import BlankNode, Literal, NamedNode, Quad
from support.examples import examples
from support.stores import embedded

from triplewire.broker.sparql.expressions.evaluation import run_translated_query
from triplewire.broker.sparql.expressions.numbers import parse_number
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.translation import translate_query_for_oxigraph
from triplewire.broker.sparql.tree import MIRRORED_OPERATORS
from triplewire.broker.values.namespaces import XSD
from triplewire.spu.dataflow.functions import get_operator
from triplewire.spu.dataflow.run import Budget, Run

digits = st.one_of(
    st.integers(-20, 20).map(str),
    st.integers(-(2**70), 2**70).map(str),
    st.decimals(allow_nan=False, allow_infinity=False, places=3, min_value=-50, max_value=50).map(str),
    st.decimals(allow_nan=False, allow_infinity=False).map("{:f}".format),
    st.floats().map(str),
    st.sampled_from(["0.1", "-0", "0.0", "1e0", "1E2", "INF", "-INF", "NaN", "9007199254740993", "abc", "1_0", " 1 "]),
)
types = st.sampled_from(["integer", "decimal", "double", "float", "int", "unsignedByte", "string", "boolean"])
literals = st.builds(lambda text, kind: Literal(text, datatype=NamedNode(XSD + kind)), digits, types)
written = st.one_of(
    st.integers(-20, 20).map(str),
    st.integers(-(2**70), 2**70).map(str),
    st.decimals(allow_nan=False, allow_infinity=False, places=2, min_value=-50, max_value=50).map(str),
    st.sampled_from(["0.1", "1e0", "-1.5E1", "1e400", "9007199254740993.0", "0.12345678901234567890"]),
)


def canonicalize(term):
    """Return a term in the store's canonical form."""
    store = OxigraphStore()
    node = NamedNode("urn:x")
    store.add(Quad(node, node, term))
    return next(iter(store)).object


def compare_in_store(term, operator, text):
    """Let Oxigraph compare a stored term with a number in query syntax."""
    store = OxigraphStore()
    node = NamedNode("urn:x")
    store.add(Quad(node, node, term))
    query = translate_query_for_oxigraph(f"ASK {{ ?s ?p ?o FILTER(?o {operator} {text}) }}", Prologue.get_cached())
    return bool(run_translated_query(store, query.build_text()))


def compare_number(term, operator, number):
    """Compare two terms as a filter in the dataflow does."""
    return bool(get_operator(operator)(Run(embedded(), Budget(math.inf), (0, 0), {}, {}, {}), term, number))


def parse_query_number(text):
    """Return the canonical term for a number in query syntax, or None if it is out of range."""
    (row,) = OxigraphStore().query(f"SELECT ({text} AS ?n) {{}}")
    return None if row["n"] is None else canonicalize(row["n"])


@pytest.mark.slow
@settings(max_examples=examples(1500), deadline=None)
@given(literals, st.sampled_from(list(MIRRORED_OPERATORS)), written)
@example(Literal("0", datatype=NamedNode(XSD + "integer")), "<", "0.12345678901234567890")
@example(Literal("0.1", datatype=NamedNode(XSD + "double")), "=", "0.1")
@example(Literal("0.1", datatype=NamedNode(XSD + "float")), "=", "0.1")
@example(Literal("9007199254740992", datatype=NamedNode(XSD + "double")), "<", "9007199254740993")
@example(Literal("99999999999999999999", datatype=NamedNode(XSD + "integer")), "=", "99999999999999999999")
def test_comparison_agrees_with_oxigraph_for_all_numeric_types(term, operator, text):
    assume(parse_query_number(text) is not None)
    expected = compare_in_store(term, operator, text)
    assert compare_number(canonicalize(term), operator, parse_query_number(text)) == expected


@pytest.mark.parametrize("term", [NamedNode("urn:1"), BlankNode("b"), None, Literal("1"), Literal("1", language="en")])
def test_comparison_with_a_non_number_is_false(term):
    assert parse_number(term) is None
    assert not any(compare_number(term, operator, parse_query_number("1")) for operator in MIRRORED_OPERATORS)


def test_infinity_is_a_number_and_nan_is_not():
    """NaN would break the order of the sorted thresholds."""
    assert parse_number(Literal("INF", datatype=NamedNode(XSD + "double"))).float_value == math.inf
    assert parse_number(Literal("NaN", datatype=NamedNode(XSD + "double"))) is None
