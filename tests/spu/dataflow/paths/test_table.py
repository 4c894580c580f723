"""The pairs that a property path links stay right while links come and go, in graphs with cycles."""

from __future__ import annotations

from random import Random

import pytest
from support.counting_core import CountingCore
from support.examples import examples
from support.plans import find_label


@pytest.mark.slow
@pytest.mark.parametrize("path", [":p+", ":p*", ":p?", "(:p|^:q)+", "(:p/:q)*", "(:p+/:q?)+", "(!:q)+", "^:p*/:q"])
@pytest.mark.parametrize("where", [":n0 PATH ?o", "?s PATH :n1", "?s :q ?m . ?m PATH ?o", "?s :q ?m . ?m PATH ?s"])
def test_path_follows_random_changes_of_its_links_without_evaluation(path, where):
    text = f"SELECT * {{ {where.replace('PATH', path)} }}"
    assert find_label(text) == "keyed"
    rng, core = Random(text), CountingCore()
    for variant in (text, text.replace(":n0", ":n2").replace(":n1", ":n3")):
        core.subscribe(variant)
    links = [f":n{start} {predicate} :n{end}" for start in range(5) for end in range(5) for predicate in (":p", ":q")]
    for _ in range(examples(300)):
        deleted, inserted = (" . ".join(rng.sample(links, rng.randrange(limit))) for limit in (12, 5))
        core.update(f"DELETE DATA {{ {deleted} }} ; INSERT DATA {{ {inserted} }}")
        assert core.store.evaluations == 0
        core.assert_results_are_current()


def test_new_leaf_of_a_large_tree_reads_only_its_ancestors():
    core = CountingCore(f":n{number} :partOf :n{number // 4}" for number in range(1, 2000))
    core.subscribe("SELECT ?part { ?part :partOf+ :n0 }")
    assert core.count_changes("INSERT DATA { :leaf :partOf :n1999 }") == (1, 0)
    assert core.store.quads_read < 500


@pytest.mark.parametrize(
    "query",
    [
        "SELECT ?whole { ?whole :label ?label FILTER EXISTS { ?part :partOf+ ?whole } }",
        "SELECT * { ?leaf :in ?whole . ?whole ^:partOf+ ?leaf }",
    ],
)
def test_path_without_an_index_is_searched_only_as_far_as_needed(query):
    core = CountingCore(f":n{number} :partOf :n{number // 4}" for number in range(1, 4000))
    core.subscribe(query)
    assert core.count_changes("INSERT DATA { :n0 :label 'root' . :n3999 :in :n0 }")[0]
    assert core.store.quads_read < 500
