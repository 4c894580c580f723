"""Proofs of inferred triples. `test_model.py` checks those of random rules."""

from __future__ import annotations

from functools import partial
from itertools import cycle
from random import Random

import pytest
from pyoxigraph import DefaultGraph, NamedNode, Quad, Store
from support.automation import PREFIXES, RDFS_PLUS, AutomatedBroker, random_triple
from support.examples import examples, slow_after
from support.stores import EX

from triplewire.broker.config import LimitsConfig
from triplewire.broker.dataset.directory.rank_file import RANK_FILE_PATH
from triplewire.broker.errors import RequestError
from triplewire.broker.model.derived_graphs import INFERRED_GRAPH
from triplewire.broker.model.proofs import Proof
from triplewire.broker.store.protocol import never_cancel
from triplewire.broker.wire.proofs import decode_proof, encode_proof

LIVE_RULE = "CONSTRUCT { ?b :is :live } WHERE { ?a :is :live ; :link ?b }"
NETWORK_RULES = """
CONSTRUCT { ?b :is :live } WHERE { ?a :is :live ; :link ?b FILTER NOT EXISTS { ?b :shut true } }
CONSTRUCT { ?a :feeds ?b } WHERE { ?a :is :live ; :link+ ?b }
"""


def prove(broker, text, check_canceled=never_cancel):
    quad = Quad(*(NamedNode(EX + name) for name in text.split()))
    return broker.store.derivers.prove(quad, check_canceled)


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
        assert prove(broker, "s link a") == Proof(is_present=True, steps=[])
        assert prove(broker, "c feeds s") == Proof(is_present=False, steps=[])


@pytest.fixture
def pauses_at_each_step(monkeypatch):
    monkeypatch.setattr("triplewire.broker.inference.proof_pacing._MAX_LOCK_HOLD_S", 0)


@pytest.fixture
def short_proofs(monkeypatch):
    monkeypatch.setattr("triplewire.broker.inference.proofs.MAX_PROOF_TRIPLES", 6)


def build_chain(length):
    return " . ".join([":n0 :is :live", *(f":n{number} :link :n{number + 1}" for number in range(length))])


@pytest.mark.usefixtures("pauses_at_each_step")
def test_proof_ends_although_an_update_comes_between_all_its_steps(tmp_path):
    with start(tmp_path, LIVE_RULE) as broker:
        broker.update(f"INSERT DATA {{ {build_chain(3)} }}")
        updates = cycle(f"{verb} DATA {{ :n1 :link :n2 }}" for verb in ("DELETE", "INSERT"))
        proof = prove(broker, "n3 is live", lambda: broker.update(next(updates)))
        assert [abbreviate(step.premises) for step in proof.steps] == [
            [f"n{number} is live", f"n{number} link n{number + 1}"] for number in (2, 1, 0)
        ]


@pytest.mark.usefixtures("pauses_at_each_step")
@pytest.mark.parametrize("seed", slow_after(3, range(examples(100))))
@pytest.mark.hypothesis
def test_proof_beside_random_updates_equals_the_one_at_rest(seed, tmp_path):
    """The links form a tree, so that each triple has only one proof. The updates then add any links."""
    rng = Random(seed)
    has_stamp = seed % 2 == 1  # a start without the stored ranks then leaves them unknown
    (tmp_path / "site.rq").write_text("CONSTRUCT { ?a :near ?b } WHERE { ?a :link ?b }" if has_stamp else NETWORK_RULES)
    settings = {
        "store": {"data": str(tmp_path / "data"), "engine": rng.choice(["memory", "disk"])},
        "journal": {"fsync": "never"},
        "inference": {"rules": ["rdfs-plus"] * has_stamp + [str(tmp_path / "site.rq")], "graphs": [EX + "g"]},
    }
    links = [f":n{rng.randrange(max(0, number - 2), number)} :link :n{number}" for number in range(1, 8)]
    schema = ":n0 :is :live . :near rdfs:subPropertyOf :knows . :knows owl:inverseOf :knownBy"

    def write_randomly():
        triple = rng.choice([*links, schema, f":n{rng.randrange(8)} :link :n{rng.randrange(8)}", ":n2 :shut true"])
        data = rng.choice([triple, f"GRAPH :g {{ {triple} }}"])
        updates = [f"INSERT DATA {{ {data} }}", f"DELETE DATA {{ {data} }}"]
        broker.update(rng.choice([*updates * 8, "DROP SILENT GRAPH :g", "CLEAR DEFAULT"]))

    with AutomatedBroker(**settings) as broker:
        broker.update(f"INSERT DATA {{ {schema} . {' . '.join(links[:4])} GRAPH :g {{ {' . '.join(links[4:])} }} }}")
    (tmp_path / "data" / RANK_FILE_PATH).unlink()
    with AutomatedBroker(**settings) as broker:
        markers = sorted((quad for quad in broker.quads if str(INFERRED_GRAPH)[:-1] in str(quad.graph_name)), key=str)
        marker = rng.choice(markers)
        goal = Quad(*marker.triple, DefaultGraph() if marker.graph_name == INFERRED_GRAPH else NamedNode(EX + "g"))
        expected = broker.store.derivers.prove(goal, never_cancel)
        assert expected.steps
        assert broker.store.derivers.prove(goal, write_randomly) == expected


@pytest.mark.usefixtures("short_proofs")
def test_long_proof_is_cut_and_names_the_premise_at_which_it_continues(tmp_path):
    with start(tmp_path, LIVE_RULE) as broker:
        broker.update(f"INSERT DATA {{ {build_chain(9)} }}")
        proof = prove(broker, "n9 is live")
        assert (len(proof.steps), abbreviate(proof.omitted), proof.is_cut) == (2, ["n7 is live"], True)
        assert decode_proof(encode_proof(proof)) == proof
        assert not prove(broker, "n2 is live").is_cut


@pytest.mark.usefixtures("short_proofs")
@pytest.mark.parametrize("pattern", ["?s :is :live ; :link+ ?n", "?n ^:link+ ?s . ?s :is :live"])
def test_long_path_is_cut(tmp_path, pattern):
    with start(tmp_path, f"CONSTRUCT {{ ?s :feeds ?n }} WHERE {{ {pattern} }}") as broker:
        broker.update(f"INSERT DATA {{ {build_chain(30)} }}")
        proof = prove(broker, "n0 feeds n30")
        (step,) = proof.steps
        assert (len(step.premises), step.is_cut, proof.is_cut) == (6, True, True)
        assert "n0 is live" in abbreviate(step.premises)
        assert decode_proof(encode_proof(proof)) == proof


@pytest.mark.usefixtures("pauses_at_each_step")
def test_proof_stays_within_the_memory_of_a_query(tmp_path, monkeypatch):
    monkeypatch.setattr("triplewire.broker.inference.fixed_graphs._BYTES_PER_ENTRY", LimitsConfig().query_bytes // 10)
    with start(tmp_path, LIVE_RULE) as broker:
        broker.update(f"INSERT DATA {{ {build_chain(30)} }}")
        with pytest.raises(RequestError, match=r"limits\.query_bytes"):
            prove(broker, "n30 is live", partial(broker.update, "DELETE DATA { :n0 :is :live }"))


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
                steps = broker.store.derivers.prove(goal, never_cancel).steps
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
