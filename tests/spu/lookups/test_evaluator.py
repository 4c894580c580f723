"""Lookups give the rows that the store gives for the same keys, or decline."""

from __future__ import annotations

from collections import Counter
from random import Random

import pytest
from pyoxigraph import NamedNode, Variable
from support.examples import examples
from support.stores import EX, PROLOGUE, embedded
from support.typical_queries import TypicalScenario

from triplewire.broker.model import Query, Update
from triplewire.spu.analysis.analysis import analyze_query
from triplewire.spu.lookups.evaluator import LookupEvaluator
from triplewire.spu.lookups.neighbors import NeighborCache

KEY = Variable("s")


def compare_with_store(query, store, neighbors, name):
    """Check the rows for one value of ?s. Return their number, or None if the evaluator declined."""
    term = NamedNode(EX + name)
    results = LookupEvaluator(analyze_query(query), query, neighbors).try_evaluate([{KEY: term}], store.match_quads)
    if results is None:
        return None
    expected = store.evaluate(query)
    assert results.vars == expected.vars
    assert results.bag() == Counter(row for row in expected.rows if row[expected.vars.index("s")] == term), query.sparql
    return len(results.rows)


@pytest.mark.hypothesis
def test_lookups_agree_with_the_store_while_the_data_changes():
    row_count = 0
    for rng in map(Random, range(examples(500))):
        scenario, store, neighbors = TypicalScenario(rng), embedded(), NeighborCache()
        analysis = analyze_query(scenario.queries[0])
        if analysis.can_substitute_variables([KEY]) and not analysis.full_evaluation_reasons:
            query = analysis.select_with_key_columns((KEY,))
            for update in [scenario.initial_data(), *(scenario.random_update() for _ in range(8))]:
                neighbors.invalidate(store.apply_update(update))
                row_count += compare_with_store(query, store, neighbors, f"s{rng.randrange(3)}") or 0
    assert row_count > 20


@pytest.mark.parametrize("operator", ["=", "!=", "<", ">="])
def test_comparisons_of_all_kinds_of_terms_agree_with_the_store(operator):
    terms = ["1", "1.0", "1e0", "2.5", "'1'", "'a'", "'a'@en", "'b'@de", "true", "false", ":a", "_:b"]
    pairs = [f":s{i}x{j} :a {a} ; :b {b} ." for i, a in enumerate(terms) for j, b in enumerate(terms)]
    store = embedded()
    store.apply_update(Update(f"{PROLOGUE} INSERT DATA {{ {' '.join(pairs)} }}"))
    query = Query(f"{PROLOGUE} SELECT ?s (?a {operator} ?b AS ?result) {{ ?s :a ?a ; :b ?b }}")
    for pair in pairs:
        assert compare_with_store(query, store, NeighborCache(), pair.split()[0][1:]) == 1


def test_cartesian_product_is_declined_before_it_is_computed():
    store = embedded()
    store.apply_update(Update(f"{PROLOGUE} INSERT DATA {{ :a :p {', '.join(map(str, range(100)))} }}"))
    query = Query(f"{PROLOGUE} SELECT ?s {{ ?s :p ?a, ?b, ?c, ?d, ?e, ?f }}")
    assert compare_with_store(query, store, NeighborCache(), "a") is None
