"""Incremental inference against a naive fixpoint, over seeded random updates."""

from __future__ import annotations

import contextlib
from functools import partial
from random import Random

import pytest
from pyoxigraph import BlankNode, NamedNode, Quad, RdfFormat, Store, parse
from support.automation import (
    PREFIXES,
    RDFS_PLUS,
    AutomatedBroker,
    compute_naive_closure,
    random_rule,
    random_triple,
    random_update,
)
from support.examples import examples, slow_after

from triplewire.broker.errors import StoreError
from triplewire.broker.model.derived_graphs import INFERRED_GRAPH
from triplewire.broker.store.protocol import ignore_before_write

QUERIES = (
    "SELECT * { ?x a :C }",
    "SELECT * { ?x :p ?y . ?y a ?c FILTER NOT EXISTS { ?y :q ?x } }",
    "SELECT ?g (COUNT(*) AS ?n) { GRAPH ?g { ?s ?p ?o } } GROUP BY ?g",
    "SELECT ?g { GRAPH ?g {} }",
)


@pytest.mark.slow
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
                assert broker.store.derivers.reasoner.health()["triples"] == sum(
                    q.graph_name == INFERRED_GRAPH for q in quads
                )
                broker.check_subscriptions()
    with AutomatedBroker(**settings) as broker:
        assert broker.quads == set(asserted)
        assert not broker.store.has_graph(INFERRED_GRAPH.value)


def remove_names(quads):
    """Replace `:q` and `:r` with blank nodes, and leave out the quads that RDF then does not allow."""
    nodes = {NamedNode(PREFIXES[""] + name): BlankNode(name) for name in "qr"}
    return {Quad(*(nodes.get(term, term) for term in quad)) for quad in quads if quad.predicate not in nodes}


@pytest.mark.parametrize("seed", slow_after(1, range(examples(100))))
@pytest.mark.hypothesis
def test_properties_without_a_name_imply_the_same_as_properties_with_one(seed, tmp_path):
    rng, asserted = Random(seed), set()
    settings = {"store": {"data": str(tmp_path)}, "journal": {"fsync": "never"}, "inference": {"rules": ["rdfs-plus"]}}
    prologue = "".join(f"PREFIX {name}: <{iri}> " for name, iri in PREFIXES.items())
    for _ in range(2):
        with AutomatedBroker(**settings) as broker:
            for _ in range(25):
                text = "".join(f"{random_triple(rng)} . " for _ in range(4)).replace("01", "1")
                inserted = {quad for quad in parse(prologue + text, RdfFormat.TURTLE) if remove_names([quad])}
                deleted = {quad for quad in sorted(asserted, key=str) if rng.random() < 0.15}
                write = partial(broker.store.write_quads, remove_names(deleted), remove_names(inserted))
                if rng.random() < 0.04:
                    broker.update("CLEAR DEFAULT")
                    asserted = set()
                elif rng.random() < 0.1:
                    with broker.failing_writes(), contextlib.suppress(StoreError):
                        write(ignore_before_write)
                else:
                    write(ignore_before_write)
                    asserted = (asserted - deleted) | inserted
                assert broker.quads == remove_names(compute_naive_closure(asserted))
