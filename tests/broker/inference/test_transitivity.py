"""The early refusal of a transitive closure that would exceed `inference.max_triples`."""

from __future__ import annotations

import itertools
from random import Random

import pytest
from support.automation import AutomatedBroker
from support.examples import examples, slow_after

from triplewire.broker.errors import RequestTooLarge

RULES = """
CONSTRUCT { ?a :q ?c } WHERE { ?b :q ?c . ?a :q ?b }
CONSTRUCT { ?a :q ?b } WHERE { ?a :link ?b FILTER NOT EXISTS { ?a :shut true } }
CONSTRUCT { ?a :r ?c } WHERE { ?a :r ?b . ?b :r ?c . ?b :shut true }
CONSTRUCT { ?a :s ?c } WHERE { ?a :s ?b . ?c :s ?b }
"""


@pytest.mark.slow
def test_long_chain_is_refused_for_its_size_without_being_inferred():
    """Inferring the first million of its triples would take far longer than the test's timeout."""
    with AutomatedBroker(
        inference={"rules": ["rdfs-plus"], "max_triples": 4_000_000}, limits={"update_s": 1e6}
    ) as broker:
        broker.update(f"INSERT DATA {{ {' . '.join(f':n{n} :next :n{n + 1}' for n in range(3000))} }}")
        with pytest.raises(RequestTooLarge, match=r"inference\.max_triples.*rdfs-plus"):
            broker.update("INSERT DATA { :next a owl:TransitiveProperty }")


@pytest.mark.parametrize("seed", slow_after(3, range(examples(200))))
@pytest.mark.hypothesis
def test_counting_first_refuses_the_same_updates(seed, tmp_path, monkeypatch):
    (tmp_path / "site.rq").write_text(RULES)

    def list_outcomes(min_facts):
        monkeypatch.setattr("triplewire.broker.inference.closure._MIN_FACTS_TO_COUNT_PAIRS", min_facts)
        rng = Random(seed)
        settings = {"rules": ["rdfs-plus", str(tmp_path / "site.rq")], "max_triples": rng.choice([5, 15, 30])}
        outcomes, earlier = [], []
        with AutomatedBroker(inference=settings) as broker:
            for _ in range(12):
                name = rng.choice([":p", ":q", ":link", ":r", ":s"])
                nodes = rng.sample(range(12), rng.randint(2, 9))
                triples = [f":n{a} {name} :n{b}" for a, b in itertools.pairwise(nodes)]
                triples += rng.choice([[], [":p a owl:TransitiveProperty"], [f":n{nodes[0]} :shut true"]])
                deleted = rng.sample(earlier, min(len(earlier), rng.choice([0, 0, 4])))
                earlier += triples
                try:
                    broker.update(f"DELETE DATA {{ {' . '.join(deleted)} }} ; INSERT DATA {{ {' . '.join(triples)} }}")
                    outcomes.append(set(broker.quads))
                except RequestTooLarge:
                    outcomes.append(None)
        return outcomes

    assert list_outcomes(1) == list_outcomes(10**9)
