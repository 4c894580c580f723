"""Rules with paths, negations, defaults and totals against clingo, over seeded random programs and updates."""

from __future__ import annotations

import contextlib
from random import Random

import pytest
from pyoxigraph import DefaultGraph, NamedNode, Quad, Store
from support.automation import PREFIXES, RDFS_PLUS, READER_PROCESSES, AutomatedBroker
from support.examples import examples, slow_after
from support.large_changes import take_ways_of_large_changes
from support.roll_up_programs import RollUpProgram, draw_part, has_cycle
from support.rule_programs import (
    RDFS_PLUS_CLAUSES,
    RandomProgram,
    draw_schema_triple,
    draw_triple,
    find_models,
    to_term,
)
from support.stores import EX

from triplewire.broker.dataset.directory.rank_file import RANK_FILE_PATH
from triplewire.broker.errors import Conflict, StoreError
from triplewire.broker.model import JournalReplayRequest
from triplewire.broker.model.derived_graphs import DerivedKind
from triplewire.broker.store.protocol import never_cancel

DEFAULT, G1, G2 = DefaultGraph(), NamedNode(f"{EX}g1"), NamedNode(f"{EX}g2")


class Model:
    """The asserted triples of each graph, and what clingo infers from them."""

    def __init__(self, programs, *, has_rdfs_plus):
        self.rules = [rule for program in programs for rule in program.rules]
        self.asserted = {DEFAULT: frozenset(), G1: frozenset(), G2: frozenset()}
        self._clauses = "".join(program.clauses for program in programs) + RDFS_PLUS_CLAUSES * has_rdfs_plus

    def compute_quads(self, asserted):
        """Return the dataset for some asserted triples, or None if a total would depend on itself."""
        default, default_links = self._infer(asserted[DEFAULT])
        triples, links = {DEFAULT: default}, {DEFAULT: default_links}
        for graph in (G1, G2):
            both, links[graph] = self._infer(default | asserted[graph]) if asserted[graph] else (set(), set())
            triples[graph] = (both - default) | asserted[graph]
        quads = set()
        for graph, own in triples.items():
            quads |= to_quads(own, graph) | to_quads(own - asserted[graph], DerivedKind.INFERRED.name_graph(graph))
        return None if any(has_cycle(default_links | own) for own in links.values()) else quads

    def _infer(self, asserted):
        (triples,) = find_models(self._clauses, asserted)
        links = {triple for triple in triples if triple[1] == "link"}
        return triples - links, links


def to_quads(triples, graph):
    return {Quad(*map(to_term, triple), graph) for triple in triples}


def write_data(triples, graph):
    text = " ".join(f"{quad.triple} ." for quad in to_quads(triples, DEFAULT))
    return text if graph == DEFAULT else f"GRAPH {graph} {{ {text} }}"


def draw_update(rng, asserted, *, schema_share, may_descend):
    """Return an update, and the asserted triples after it."""
    asserted, operations = dict(asserted), []
    for graph in rng.choices([DEFAULT, G1, G2], [5, 2, 1], k=rng.choice([1, 1, 2])):
        if rng.random() < 0.04:
            operations.append("CLEAR DEFAULT" if graph == DEFAULT else f"DROP SILENT GRAPH {graph}")
            asserted[graph] = frozenset()
            continue
        deleted = set(rng.sample(sorted(asserted[graph]), min(len(asserted[graph]), rng.choice([0, 1, 1, 3]))))
        inserted = {
            draw_schema_triple(rng, may_descend=may_descend) if rng.random() < schema_share else draw_triple(rng)
            for _ in range(rng.choice([0, 1, 2, 4]))
        }
        inserted.update(draw_part(rng) for _ in range(rng.choice([0, 1, 2])))
        operations += [
            f"DELETE DATA {{ {write_data(deleted, graph)} }}",
            f"INSERT DATA {{ {write_data(inserted, graph)} }}",
        ]
        asserted[graph] = (asserted[graph] - deleted) | inserted
    return " ; ".join(operations), asserted


def check_proof(broker, model, quads, goal):
    """Check each step with Oxigraph, and that all steps rest on asserted triples."""
    proof = broker.store.derivers.prove(goal, never_cancel)
    steps = {Quad(*step.conclusion): step for step in proof.steps}
    assert next(iter(steps)) == goal
    for conclusion, step in steps.items():
        source, _, line = step.rule.partition(", line ")
        if source == "rdfs-plus":
            rule_text, negation_count = RDFS_PLUS.splitlines()[int(line) - 1], 0
        else:
            rule = model.rules[int(line) - 1]
            rule_text, negation_count = rule.positive_sparql, rule.negation_count
        premises = Store()
        premises.extend(Quad(*premise[:3]) for premise in step.premises)
        assert conclusion.triple in set(premises.query(rule_text, prefixes=PREFIXES)), step
        assert negation_count in {None, len(step.absent) + len(step.present)}
        visible = Store()
        visible.extend(Quad(*quad.triple) for quad in quads if quad.graph_name in {DEFAULT, conclusion.graph_name})
        # For a named graph, all triples of the default graph count as asserted.
        asserted = Store()
        asserted.extend(to_quads(model.asserted[conclusion.graph_name], DEFAULT))
        asserted.extend(quad for quad in quads if quad.graph_name == DEFAULT != conclusion.graph_name)
        for patterns, expected in ((step.absent, False), (step.present, True)):
            for pattern in patterns:
                text = " ".join(map(str, pattern))
                # A value in the place of a variable is invalid in VALUES and SELECT, and changes what MINUS shares.
                if not any(keyword in text for keyword in ("VALUES", "SELECT", "MINUS")):
                    store = asserted if str(pattern[-1]).startswith("#") else visible
                    assert bool(store.query(f"ASK {text}")) is expected, step
    proven = set().union(*(to_quads(triples, graph) for graph, triples in model.asserted.items()))
    while ready := [each for each, step in steps.items() if all(Quad(*premise) in proven for premise in step.premises)]:
        for conclusion in ready:
            assert conclusion in quads - proven
            del steps[conclusion]
        proven.update(ready)
    assert not steps


def check_some_proofs(rng, broker, model, quads):
    inferred = [
        quad
        for graph, triples in model.asserted.items()
        for quad in sorted(quads - to_quads(triples, graph), key=str)
        if quad.graph_name == graph
    ]
    for goal in rng.sample(inferred, min(len(inferred), 3)):
        check_proof(broker, model, quads, goal)


def try_update(broker, update):
    try:
        broker.update(update)
    except Conflict:
        return False
    return True


@pytest.mark.parametrize("seed", slow_after(2, range(examples(150))))
@pytest.mark.hypothesis
def test_inferred_triples_equal_the_stable_model_and_have_valid_proofs(seed, tmp_path, monkeypatch):
    rng, path = Random(seed), tmp_path / "rules.rq"
    has_rdfs_plus, may_descend = seed % 3 > 0, seed % 3 == 2
    programs = [RandomProgram(rng, rng.randint(1, 6)), *[RollUpProgram(rng)] * (seed % 4 != 3)]
    model = Model(programs, has_rdfs_plus=has_rdfs_plus)
    path.write_text("".join(f"{rule.sparql}\n" for rule in model.rules))
    monkeypatch.setattr("triplewire.broker.inference.correction._STEPS_PER_RECOMPUTED_TRIPLE", rng.choice([1, 10**9]))
    if seed % 2:
        take_ways_of_large_changes(monkeypatch, Random(seed))
    settings = {
        "store": {"data": str(tmp_path / "data"), "engine": "disk" if seed % 20 == 7 else "memory"},
        "journal": {"fsync": "never"},
        "inference": {"rules": [str(path), *["rdfs-plus"] * has_rdfs_plus], "graphs": [f"{EX}g*"]},
    }
    if seed % 20 == 4:  # nearly every computation then runs in a fork
        monkeypatch.setattr("triplewire.broker.inference.reasoner._MAX_CORE_THREAD_STEPS", 0)
        monkeypatch.setattr("triplewire.broker.inference.budget.STEPS_PER_CHECKPOINT", 1)
        settings["scheduler"] = READER_PROCESSES
    for _ in range(2):
        if rng.random() < 0.5:  # the start must then accept the data that the updates have left
            (tmp_path / "data" / RANK_FILE_PATH).unlink(missing_ok=True)
        with AutomatedBroker(**settings) as broker, AutomatedBroker() as follower:
            follower.core.end_term()
            quads = model.compute_quads(model.asserted)
            assert broker.quads == quads
            follower.store.dataset.store.extend(quads)
            broker.store.dataset.add_change_listener(
                lambda delta, follower=follower: follower.execute(
                    JournalReplayRequest(delta, 1, allows_sequence_gap=True)
                )
            )
            broker.subscribe("SELECT * { ?x :p2 ?y FILTER NOT EXISTS { ?y :p1 ?x } }")
            for _ in range(15):
                check_some_proofs(rng, broker, model, quads)
                update, asserted = draw_update(
                    rng, model.asserted, schema_share=0.2 * has_rdfs_plus, may_descend=may_descend
                )
                if rng.random() < 0.1:
                    with broker.failing_writes(), contextlib.suppress(Conflict, StoreError):
                        broker.update(update)
                elif try_update(broker, update):
                    model.asserted = asserted
                    quads = model.compute_quads(asserted)
                else:
                    assert may_descend or model.compute_quads(asserted) is None, update
                assert broker.quads == quads, update
                assert follower.quads == quads
                broker.check_subscriptions()
