"""A path from a constant is maintained from that constant, in graphs with cycles and for many instances."""

from __future__ import annotations

from random import Random

import pytest
from support.counting_core import CountingCore
from support.examples import examples

from triplewire.spu.dataflow import paths

PATHS = [":p+", ":p*", "(:p|^:p)+", "(:p/:q)*", "(:p+/:q?)+", "(!:q)+", "(^:p*/:q|:p?)", "((:p?/:q*/^:p)+|:q)"]


@pytest.mark.parametrize("path", PATHS)
@pytest.mark.parametrize(
    "where",
    [
        ":n# PATH ?x",
        "?x PATH :n# ; :q ?y",
        "?x :q ?y FILTER NOT EXISTS { :n# PATH ?y }",
        "GRAPH ?g { :n# PATH ?x . ?x :q ?y }",
        "{ SELECT (COUNT(*) AS ?n) { :n# PATH ?x . ?x PATH :n1 } }",
    ],
)
def test_results_stay_exact_while_links_and_instances_come_and_go(monkeypatch, path, where):
    text = f"SELECT * {{ {where.replace('PATH', path)} }}"
    rng, core, spuids = Random(text), CountingCore(), []
    monkeypatch.setattr(paths, "_FIRST_ALLOWANCE_STEPS", rng.choice([1, 4, 16]))  # so that searches span several writes
    graphs = ["GRAPH :g { % }", "GRAPH :h { % }"] if "GRAPH" in where else ["%"]
    links = []
    for _ in range(examples(400)):
        if not spuids or rng.random() < 0.15:
            spuids.append(core.subscribe(text.replace("#", str(rng.randrange(9)))).spuid)
        elif rng.random() < 0.1:
            core.unsubscribe(spuids.pop(rng.randrange(len(spuids))))
        deleted = [links.pop(rng.randrange(len(links))) for _ in range(rng.randrange(4) if len(links) > 16 else 0)]
        triples = [f":n{rng.randrange(9)} :{rng.choice('ppq')} :n{rng.randrange(9)}" for _ in range(rng.randrange(4))]
        inserted = [rng.choice(graphs).replace("%", triple) for triple in triples]
        links += inserted
        core.update(f"DELETE DATA {{ {' . '.join(deleted)} }} ; INSERT DATA {{ {' . '.join(inserted)} }}")
        core.assert_results_are_current()


def test_cycle_does_not_keep_itself_reachable(monkeypatch):
    monkeypatch.setattr(paths, "_FIRST_ALLOWANCE_STEPS", 1)
    core = CountingCore([":root :p :n0", *(f":n{number} :p :n{(number + 1) % 20}" for number in range(20))])
    core.subscribe("SELECT ?x { :root :p+ ?x }")
    assert core.count_changes("INSERT DATA { :root :p :n10 }") == (0, 0)
    assert core.count_changes("DELETE DATA { :root :p :n0 }") == (0, 0)
    assert core.count_changes("DELETE DATA { :root :p :n10 }") == (0, 20)
    assert core.count_changes("INSERT DATA { :root :p :n5 }") == (20, 0)
