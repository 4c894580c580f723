"""Results are exact whichever roots and join orders win, also if the winner changes between updates."""

from __future__ import annotations

from contextlib import closing
from random import Random

import pytest
from support.background_evaluation import RandomlyDeferringCore
from support.clocked import PROLOGUE
from support.examples import examples, slow_after
from support.forced_choices import force_choices
from support.tiny_limits import set_tiny_limits

from triplewire.broker.model import Query, Update

PATHS = [":p+", ":p*", "^:p+", "(:p|^:p)*", "(:p/:q)+", ":q*"]
# Each restricts the variable ?X. ?A and ?B are its own variables, and `#` is a number in which queries differ.
RESTRICTIONS = [
    "?X a :K#",
    ":n# :q ?X",
    "?A a :K# ; :q ?X",
    "?A :v ?B ; :q ?X",
    "?X :v ?A FILTER(?A > #)",
    "?A :v ?B ; :q ?X FILTER(?B != #)",
    "VALUES ?X { :n# :n5 :n5 }",
    "?X a ?A FILTER(?A IN (:K#, :K2))",
    "{ ?X a :K# } UNION { ?A a :K1 ; :q ?X }",
    "{ :n# PATH ?X } UNION { ?X :v 1 }",
    "?A (:q/a)|a :K# . ?A :q|^:p ?X",
    ":n# PATH ?A . ?A :q ?X",
    "?A a :K# ; PATH ?B . ?B :q ?X",
    "?X PATH ?A . ?A a :K#",
    "{ SELECT DISTINCT ?X { ?A a :K# ; :q ?X } }",
    "{ SELECT ?X (COUNT(*) AS ?B) { ?A a :K# ; :q ?X } GROUP BY ?X }",
    "?A :q ?X FILTER EXISTS { ?A a :K# }",
    "?A a :K# ; :q ?X FILTER NOT EXISTS { ?A :v 2 }",
    "?X a :K# OPTIONAL { ?X :v ?A }",
]
FORMS = [
    "SELECT * { START . ?x PATH ?y . END }",
    "SELECT ?y { START . ?x PATH ?y . END }",
    "SELECT ?y { START . ?x PATH ?y }",
    "SELECT DISTINCT ?y { START . ?x PATH ?y . END }",
    "SELECT DISTINCT ?y { START . ?x PATH ?y }",
    "SELECT ?x { START . ?x PATH :n# }",
    "SELECT ?x { START . ?x PATH ?x }",
    "SELECT ?y { END FILTER EXISTS { START . ?x PATH ?y } }",
    "SELECT ?y { END FILTER NOT EXISTS { START . ?x PATH ?y } }",
    "SELECT ?y { END MINUS { START . ?x PATH ?y } }",
    "SELECT ?y ?on { END OPTIONAL { START . ?x PATH ?y BIND(1 AS ?on) } }",
    "SELECT ?y (COUNT(*) AS ?n) { START . ?x PATH ?y . END } GROUP BY ?y",
    "ASK { START . ?x PATH ?y . END }",
    "SELECT ?y { GRAPH :g { END FILTER NOT EXISTS { START . ?x PATH ?y } } }",
    "SELECT DISTINCT ?g ?y { GRAPH ?g { START . ?x PATH ?y . END } }",
]


def draw_queries(rng):
    """Return queries of several plans. They share their path and the restriction of its start."""

    def draw_restriction(name):
        text = rng.choice(RESTRICTIONS).replace("PATH", rng.choice(PATHS))
        return text.replace("?X", f"?{name}").replace("?A", f"?{name}1").replace("?B", f"?{name}2")

    path, start = rng.choice(PATHS), draw_restriction("x")
    texts = [
        form.replace("PATH", path).replace("START", start).replace("END", draw_restriction("y"))
        for form in rng.sample(FORMS, 3)
    ]
    return [Query(PROLOGUE + text.replace("#", str(number))) for text in texts for number in range(3)]


def draw_quad(rng, graphs, cycle_probability):
    numbers = rng.choices(range(8), k=2) if rng.random() < cycle_probability else sorted(rng.sample(range(8), 2))
    node, other = (f":n{number}" for number in numbers)
    rest = rng.choice(
        [f":p {other}", f":p {other}", f":q {other}", f"a :K{rng.randrange(3)}", f":v {rng.randrange(3)}"]
    )
    return rng.choice(graphs).replace("%", f"{node} {rest}")


def run_scenario(rng, seed):
    queries = draw_queries(rng)
    graphs = (
        ["%", "%", "GRAPH :g { % }", "GRAPH :h { % }"] if any("GRAPH" in each.sparql for each in queries) else ["%"]
    )
    quads, cycle_probability = [], rng.choice([0, 0.05, 1])
    with closing(RandomlyDeferringCore(seed, forks=False)) as core:
        core.steps = 10**6
        for _ in range(40):
            core.timeout_probability = rng.choice([0, 0, 1])
            if rng.random() < 0.4:
                core.subscribe(rng.choice(queries))
            elif rng.random() < 0.2:
                core.unsubscribe()
            core.timeout_probability = 0
            removed_count = rng.randrange(4) if len(quads) > 14 * len(graphs) else 0
            deleted = [quads.pop(rng.randrange(len(quads))) for _ in range(removed_count)]
            inserted = [
                draw_quad(rng, graphs, cycle_probability)
                for _ in range(rng.choice([0, 1, 2, 3] if quads else [0, 16 * len(graphs)]))
            ]
            quads += inserted
            data = [" . ".join(each) for each in (deleted, inserted)]
            core.take(Update(f"{PROLOGUE}DELETE DATA {{ {data[0]} }} ; INSERT DATA {{ {data[1]} }}"))
            if rng.random() < 0.5:
                core.check()
        core.check()
        core.check_state_is_freed()


@pytest.mark.parametrize("first_seed", slow_after(1, range(0, examples(600), 3)))
def test_results_are_exact_whichever_method_wins(monkeypatch, first_seed):
    rng = Random()
    counts = force_choices(monkeypatch, rng)
    for seed in range(first_seed, first_seed + 3):
        rng.seed(seed)
        run_scenario(Random(seed), seed)
    assert counts.keys() >= {"work", "rival", "column 0", "chosen again"}
    assert first_seed or counts.keys() >= {"column 1", "merged", "hierarchy"}


@pytest.mark.parametrize("seed", slow_after(2, range(examples(300))))
def test_results_are_exact_if_races_interrupt_the_methods(monkeypatch, seed):
    set_tiny_limits(monkeypatch)
    run_scenario(Random(f"races {seed}"), seed)
