"""Proofs of inferred triples. `test_model.py` checks those of random rules."""

from __future__ import annotations

from random import Random

import pytest
from pyoxigraph import DefaultGraph, NamedNode, Quad, Store
from support.automation import PREFIXES, RDFS_PLUS, AutomatedBroker, random_triple
from support.examples import examples, slow_after
from support.stores import EX

from triplewire.broker.model.derived_graphs import INFERRED_GRAPH
from triplewire.broker.store.protocol import never_cancel


def prove(broker, text, check_canceled=never_cancel):
    quad = Quad(*(NamedNode(EX + name) for name in text.split()))
    return broker.store.derivers.reasoner.prove(quad, check_canceled)


def abbreviate(statements):
    return [" ".join(term.value.removeprefix(EX) for term in statement[:3]) for statement in statements]


def start(tmp_path, rules):
    (tmp_path / "site.rq").write_text(rules)
    return AutomatedBroker(inference={"rules": [str(tmp_path / "site.rq")]})


def test_proof_of_a_path_lists_a_shortest_route_in_order(tmp_path):
    with start(tmp_path, "CONSTRUCT { ?s :feeds ?n } WHERE { ?s :is :source ; :link+ ?n }") as broker:
        broker.update(
            "INSERT DATA { :s :is :source ; :link :a . :a :link :s, :b, :x . :x :link :y . :y :link :c . :b :link :c }"
        )
        (step,) = prove(broker, "s feeds c").steps
        assert abbreviate(step.premises) == ["s is source", "s link a", "a link b", "b link c"]
        assert prove(broker, "s link a") == (True, [])
        assert prove(broker, "c feeds s") == (False, [])


def test_search_begins_again_if_an_update_comes_between(tmp_path, monkeypatch):
    monkeypatch.setattr("triplewire.broker.inference.reasoner._PROOF_STEPS_PER_PAUSE", 1)
    with start(tmp_path, "CONSTRUCT { ?b :is :live } WHERE { ?a :is :live ; :link ?b }") as broker:
        broker.update("INSERT DATA { :s :is :live ; :link :a . :a :link :b . :b :link :c }")
        updates = [*[""] * 4, "DELETE DATA { :b :link :c } ; INSERT DATA { :s :link :c }"]

        def update_once():
            if updates and (text := updates.pop(0)):
                broker.update(text)

        (step,) = prove(broker, "c is live", update_once).steps
        assert abbreviate(step.premises) == ["s is live", "s link c"]


@pytest.mark.parametrize("seed", slow_after(1, range(examples(40))))
@pytest.mark.hypothesis
def test_proofs_have_no_cycles_after_a_start_that_has_not_applied_the_rules(seed, tmp_path):
    rng = Random(seed)
    settings = {"store": {"data": str(tmp_path)}, "journal": {"fsync": "never"}, "inference": {"rules": ["rdfs-plus"]}}
    for triple_count in (20, 0, 3):
        with AutomatedBroker(**settings) as broker:
            broker.update(f"INSERT DATA {{ {' . '.join(random_triple(rng) for _ in range(triple_count))} }}")
            inferred = sorted(
                (Quad(*quad.triple) for quad in broker.quads if quad.graph_name == INFERRED_GRAPH), key=str
            )
            asserted = {quad for quad in broker.quads if quad.graph_name == DefaultGraph()}.difference(inferred)
            for goal in rng.sample(inferred, min(len(inferred), 15)):
                steps = broker.store.derivers.reasoner.prove(goal, never_cancel).steps
                proven = set(asserted)
                for step in steps * len(steps):
                    premises = [Quad(*premise) for premise in step.premises]
                    if proven.issuperset(premises) and Quad(*step.conclusion) not in proven:
                        store = Store()
                        store.extend(premises)
                        rule = RDFS_PLUS.splitlines()[int(step.rule.rpartition(" ")[2]) - 1]
                        assert Quad(*step.conclusion).triple in set(store.query(rule, prefixes=PREFIXES))
                        proven.add(Quad(*step.conclusion))
                assert goal in proven
