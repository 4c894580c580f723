"""The lookups of known subjects in an update's WHERE clause, compared with the same pattern in a query."""

from __future__ import annotations

import random
from collections import Counter

import pytest
from pyoxigraph import BlankNode, Store
from support.examples import slow_after

from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.translation import translate_pattern_for_oxigraph, translate_query_for_oxigraph
from triplewire.broker.sparql.workarounds.evaluation import run_translated_query

NODES = ["<urn:a>", "<urn:b>", "<urn:c>"]
PREDICATES = ["<urn:p>", "<urn:q>"]
VARIABLES = ["?s", "?t", "?u", "?v"]
COMPUTED = 'BIND(IRI(CONCAT("urn:", "a")) AS ?s)'


@pytest.mark.parametrize(
    ("where", "is_rewritten"),
    [
        (f"{COMPUTED} ?s <urn:p> ?v", True),
        (f"{COMPUTED} OPTIONAL {{ ?s <urn:p> ?v }}", True),
        ('?s <urn:topic> "a" OPTIONAL { ?s <urn:p> ?v ; <urn:q> ?t . ?t <urn:p> ?u }', True),
        ("VALUES ?s { <urn:a> } optional { ?s <urn:p> ?v ; <urn:q> ?t }", True),
        (f"{COMPUTED} OPTIONAL {{ ?s <urn:p> ?v . ?other <urn:q> ?t }}", False),
        (f"{COMPUTED} OPTIONAL {{ ?s <urn:p>* ?v }}", False),
        (f"{COMPUTED} ?s <urn:p> ?v FILTER(?v) <urn:absent> <urn:p>* ?t", False),
        ("?s <urn:p> ?v ; <urn:q> ?t", False),
    ],
)
def test_only_plain_patterns_about_known_subjects_become_lookups(where, is_rewritten):
    assert ("LATERAL" in translate_pattern_for_oxigraph(f"{{ {where} }}")) == is_rewritten


def make_triples(rng, *, has_paths=False):
    predicates = [*PREDICATES, *PREDICATES, "?p", *["<urn:p>*", "<urn:p>/<urn:q>"] * has_paths]
    subjects, objects = ["?s", "?s", "?s", "?t", "?u", "<urn:absent>"], [*VARIABLES, *VARIABLES, "1", "<urn:b>", "[]"]
    return " ".join(
        f"{rng.choice(subjects)} {rng.choice(predicates)} {rng.choice(objects)} ." for _ in range(rng.randint(1, 2))
    )


def make_element(rng, number):
    variable, other = rng.sample(VARIABLES, 2)
    return rng.choice(
        [
            make_triples(rng),
            make_triples(rng, has_paths=True),
            *[f"OPTIONAL {{ {make_triples(rng)} }}"] * 4,
            f"OPTIONAL {{ {make_triples(rng, has_paths=True)} }}",
            f"MINUS {{ {make_triples(rng)} }}",
            f"FILTER NOT EXISTS {{ {make_triples(rng)} }}",
            f"FILTER(!BOUND({variable}))",
            f"FILTER(BOUND({variable}))",
            f"FILTER({variable} != {other})",
            f"FILTER(sameTerm({variable}, {other}))",
            f"VALUES {variable} {{ <urn:a> UNDEF 1 }}",
            f"BIND(COALESCE({variable}, 0) AS ?b{number})",
            f'BIND(BNODE("x") AS ?b{number})',
        ]
    )


def evaluate(store, where):
    rows = run_translated_query(store, f"SELECT ?s ?t ?u ?v ?p ?b0 ?b1 ?b2 ?b3 {where}", {})
    return Counter(tuple("blank" if isinstance(term, BlankNode) else term for term in row) for row in rows)


@pytest.mark.parametrize("seed", slow_after(2, range(5)))
def test_lookups_find_the_solutions_of_the_query(seed):
    rng, store, rewritten_count = random.Random(seed), Store(), 0
    triples = [f"{rng.choice(NODES)} {rng.choice(PREDICATES)} {rng.choice([*NODES, 1, 2])} ." for _ in range(12)]
    store.update(f"INSERT DATA {{ {' '.join(triples)} }}")
    starts = [COMPUTED, "BIND(1/0 AS ?s)", "?t <urn:p> ?u BIND(?u AS ?s)", "?s <urn:q> ?t .", "VALUES ?s { <urn:b> 1 }"]
    for _ in range(120):
        elements = [make_element(rng, number) for number in range(rng.randint(1, 4))]
        where = f"{{ {rng.choice(starts)} {' '.join(elements)} }}"
        as_update = translate_pattern_for_oxigraph(where)
        as_query = translate_query_for_oxigraph(f"ASK {where}", Prologue.get_cached()).build_text().removeprefix("ASK ")
        rewritten_count += as_update != as_query
        assert evaluate(store, as_update) == evaluate(store, as_query), where
    assert rewritten_count > 20
