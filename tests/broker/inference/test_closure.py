"""Incremental inference against a naive fixpoint, over seeded random updates."""

from __future__ import annotations

import contextlib
from random import Random

import pytest
from pyoxigraph import Store
from support.automation import PREFIXES, RDFS_PLUS, AutomatedBroker, compute_naive_closure, random_update
from support.examples import examples

from triplewire.broker.errors import StoreError
from triplewire.broker.model import INFERRED_GRAPH

QUERIES = (
    "SELECT * { ?x a :C }",
    "SELECT * { ?x :p ?y . ?y a ?c FILTER NOT EXISTS { ?y :q ?x } }",
    "SELECT ?g (COUNT(*) AS ?n) { GRAPH ?g { ?s ?p ?o } } GROUP BY ?g",
    "SELECT ?g { GRAPH ?g {} }",
)


def random_rule(rng):
    def patterns(count, variables):
        nodes, predicates = [*variables * 3, ":a"], [":p", ":q", ":r", "a", *variables[-1:]]
        return " . ".join(
            f"{rng.choice(nodes)} {rng.choice(predicates)} {rng.choice([*nodes, '01'])}" for _ in range(count)
        )

    body = patterns(rng.randint(1, 3), ["?x", "?y", "?z"])
    head = patterns(rng.randint(1, 2), [name for name in ("?x", "?y", "?z") if name in body])
    return f"CONSTRUCT {{ {head} }} WHERE {{ {body} }}\n"


@pytest.mark.parametrize("seed", range(examples(60)))
@pytest.mark.hypothesis
def test_dataset_equals_naive_fixpoint_across_failed_writes_and_restarts_with_other_rules(seed, tmp_path):
    rng, asserted, path = Random(seed), Store(), tmp_path / "rules.rq"
    settings = {"store": {"data": str(tmp_path / "data")}, "journal": {"fsync": "never"}}
    custom = "".join(random_rule(rng) for _ in range(4))
    for rules in rng.sample([RDFS_PLUS, custom, RDFS_PLUS + custom], 3):
        path.write_text(rules)
        with AutomatedBroker(inference={"rules": [str(path)]}, **settings) as broker:
            assert broker.quads == compute_naive_closure(asserted, rules)
            for query in QUERIES:
                broker.subscribe(query)
            for _ in range(20):
                update, sequence = random_update(rng, asserted), broker.store.last_sequence_number
                if rng.random() < 0.1:
                    with broker.failing_writes(), contextlib.suppress(StoreError):
                        broker.update(update)
                else:
                    broker.update(update)
                    asserted.update(update, prefixes=PREFIXES)
                quads = broker.quads
                assert quads == compute_naive_closure(asserted, rules), update
                assert broker.store.last_sequence_number - sequence <= 1
                health = broker.store.health()
                assert health["dataset"]["quads"] == len(quads)
                assert health["inference"]["triples"] == sum(q.graph_name == INFERRED_GRAPH for q in quads)
                broker.check_subscriptions()
    with AutomatedBroker(**settings) as broker:
        assert broker.quads == set(asserted)
        assert not broker.store.has_graph(INFERRED_GRAPH.value)
