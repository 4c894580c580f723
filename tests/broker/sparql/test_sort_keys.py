"""Sort keys compare like the values from which they are made."""

from __future__ import annotations

from itertools import pairwise
from random import Random

import pytest
from pyoxigraph import BlankNode, Literal, NamedNode, Triple
from support.examples import examples
from support.mixed_terms import draw_terms

from triplewire.broker.sparql.expressions.evaluation import run_translated_query
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.sort_keys import (
    SortColumn,
    encode_key_component,
    encode_sort_key,
    encode_term,
    find_sort_columns,
)
from triplewire.broker.sparql.translation import translate_query_for_oxigraph
from triplewire.broker.values.namespaces import XSD

IRI = NamedNode("urn:a")


def typed(datatype, *texts):
    return [Literal(text, datatype=NamedNode(XSD + datatype)) for text in texts]


def store_columns(rng):
    """Return a store whose rows have a random value or none in each of the columns `urn:a` and `urn:b`."""
    store = OxigraphStore()
    count = rng.choice([3, 60])
    triples = [f"<urn:{index:02}> a <urn:row> ." for index in range(count)]
    for column in "ab":
        triples += [f"<urn:{index:02}> <urn:{column}> {term} ." for index, term in enumerate(draw_terms(rng, count), 1)]
    store.update(f"INSERT DATA {{ {' '.join(triples)} }}")
    return store


def select(store, query):
    return run_translated_query(store, translate_query_for_oxigraph(query, Prologue.get_cached()).build_text())


@pytest.mark.hypothesis
def test_keys_sort_any_terms_as_the_store_does():
    rng = Random(1)
    for _ in range(examples(2000)):
        directions = rng.choices(["ASC", "DESC"], k=2)
        rows = select(
            store_columns(rng),
            "SELECT ?a ?b ?row { ?row a <urn:row> OPTIONAL { ?row <urn:a> ?a } OPTIONAL { ?row <urn:b> ?b } }"
            f" ORDER BY {directions[0]}(?a) {directions[1]}(?b) ?row",
        )
        columns = [SortColumn(position, direction == "DESC") for position, direction in enumerate([*directions, ""])]
        for first, second in pairwise(map(tuple, rows)):
            assert encode_sort_key(first, columns) < encode_sort_key(second, columns), (directions, first, second)


@pytest.mark.hypothesis
def test_min_and_max_of_the_store_have_the_least_and_the_greatest_key():
    rng = Random(2)
    for _ in range(examples(1000)):
        store = store_columns(rng)
        keys = [encode_term(quad.object) for quad in store.quads_for_pattern(None, IRI, None)]
        [extremes] = select(store, "SELECT (MIN(?a) AS ?min) (MAX(?a) AS ?max) { ?row <urn:a> ?a }")
        assert list(map(encode_term, extremes)) == [min(keys), max(keys)]


def test_groups_of_terms_have_the_order_that_the_manual_describes():
    ascending = [
        None,
        BlankNode("b"),
        IRI,
        *typed("double", "-INF", "-1e300"),
        Literal(False),
        *typed("decimal", "0.1"),
        *typed("double", "0.1"),
        *typed("float", "0.1"),
        Literal(True),
        *typed("int", "9", "+010"),
        *typed("integer", "9" * 5000),
        *typed("float", "INF", "NaN"),
        *typed("date", "-0044-03-15", "2026-12-24"),
        *typed("dateTime", "2026-01-01T14:00:00+05:00", "2026-01-01T11:00:00", "2026-01-01T12:00:00Z"),
        *typed("gYear", "2020"),
        *typed("time", "08:00:00"),
        *typed("duration", "P30D", "P1M", "P32D", "P1Y"),
        *typed("date", "2026-02-30"),
        Literal("5"),
        Triple(IRI, IRI, Literal(9)),
        Triple(IRI, IRI, Literal(10)),
    ]
    for lower, higher in pairwise(ascending):
        assert encode_key_component(lower, False) < encode_key_component(higher, False)
        assert encode_key_component(lower, True) > encode_key_component(higher, True)


@pytest.mark.parametrize("variables", [(), ("a",), ("_triplewire_sort0_asc", "a"), ("a", "_triplewire_sort0_asc_b")])
def test_other_variables_are_not_sort_columns(variables):
    assert find_sort_columns(variables) == ()
