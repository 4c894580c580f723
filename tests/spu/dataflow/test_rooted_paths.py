"""A path from a constant is maintained from that constant, in graphs with cycles and for many instances."""

from __future__ import annotations

from contextlib import closing
from random import Random

import pytest
from support.background_evaluation import RandomlyDeferringCore
from support.clocked import PROLOGUE
from support.counting_core import CountingCore
from support.examples import examples
from support.growth import count_work, toggle

from triplewire.broker.model import Query, Update
from triplewire.spu.dataflow import network, paths

PATHS = [":p+", ":p*", "(:p|^:p)+", "(:p/:q)*", "(:p+/:q?)+", "(!:q)+", "(^:p*/:q|:p?)", "((:p?/:q*/^:p)+|:q)"]


@pytest.mark.slow
@pytest.mark.promise_cases(20)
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
    for _ in range(max(40, examples(400))):  # in a shorter run, hardly any instance replaces another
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


@pytest.mark.parametrize("columns", ["?x", "?x (COUNT(*) AS ?n)"])
@pytest.mark.parametrize(
    "change", ["INSERT DATA { :n0 :p :next }", "DELETE DATA { :n40 :p :n41 }", "INSERT DATA { :n0 :q 1 }"]
)
def test_link_that_changes_during_a_background_load_is_not_missed(columns, change):
    chain = " . ".join(f":n{number} :p :n{number + 1}" for number in range(80))
    with closing(RandomlyDeferringCore(0, forks=False)) as core:
        core.steps, core.timeout_probability = 10**6, 0
        core.take(Update(f"{PROLOGUE}INSERT DATA {{ {chain} }}"))
        core.timeout_probability = 1
        core.subscribe(Query(f"{PROLOGUE}SELECT {columns} {{ :n0 :p+ ?x }} {'GROUP BY ?x' * ('COUNT' in columns)}"))
        core.timeout_probability = 0
        assert core.tasks
        core.take(Update(PROLOGUE + change))
        core.check()
        core.take(Update(f"{PROLOGUE}INSERT DATA {{ :next :p :leaf . :n70 :p :twig }}"))
        core.check()
        core.check_state_is_freed()


def test_reachability_survives_when_other_lookups_fill_the_caches(monkeypatch):
    monkeypatch.setattr(network, "_MAX_CACHED_TERMS", 1000)
    core = CountingCore(f":n{number} :p :n{number + 1}" for number in range(200))
    core.subscribe("SELECT ?x { :n0 (:p|^:p)+ ?x }")
    core.subscribe("SELECT * { ?s :v ?v ; :in ?room }")
    core.update(f"INSERT DATA {{ {' . '.join(f':s{number} :v 1' for number in range(900))} }}")
    assert count_work(core, toggle(":n200 :p :leaf")) < 100
