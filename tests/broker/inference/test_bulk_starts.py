"""Joins that start from many facts of one kind, against a naive reasoner."""

from __future__ import annotations

from random import Random

import pytest
from pyoxigraph import Store
from support.automation import PREFIXES, RDFS_PLUS, AutomatedBroker, compute_naive_closure, random_rule, random_update
from support.examples import examples, slow_after
from support.large_changes import take_ways_of_large_changes

from .test_costs import count_steps

SCHEMA_RULES = """
CONSTRUCT { ?x a ?c } WHERE { ?c :p ?d . ?c :q ?e . ?x a ?d . ?x a ?e }
CONSTRUCT { ?y a ?c } WHERE { ?p a ?d . ?d rdfs:subClassOf ?c . ?x ?p ?y }
CONSTRUCT { ?x :r ?y } WHERE { ?p rdfs:domain ?c . ?x ?p ?y . ?y a ?c }
"""


@pytest.mark.parametrize("seed", slow_after(3, range(examples(200))))
@pytest.mark.hypothesis
def test_inferred_triples_equal_the_naive_closure(seed, tmp_path, monkeypatch):
    rng, asserted = Random(seed), Store()
    take_ways_of_large_changes(monkeypatch, rng)
    rules = RDFS_PLUS + SCHEMA_RULES + random_rule(rng)
    (tmp_path / "rules.rq").write_text(rules)
    with AutomatedBroker(inference={"rules": [str(tmp_path / "rules.rq")]}) as broker:
        for _ in range(20):
            update = random_update(rng, asserted)
            broker.update(update)
            asserted.update(update, prefixes=PREFIXES)
            assert broker.quads == compute_naive_closure(asserted, rules), update


def test_schema_of_a_class_is_looked_up_once_for_all_its_instances(tmp_path):
    rules = [f"CONSTRUCT {{ ?x :r ?d }} WHERE {{ ?c :p{number} ?d . ?x a ?c }}" for number in range(20)]
    (tmp_path / "rules.rq").write_text("\n".join(rules))
    schema = " . ".join(f":Other :p{number} :D" for number in range(20))
    instances = " . ".join(f":x{number} a :C" for number in range(1000))
    with AutomatedBroker(inference={"rules": [str(tmp_path / "rules.rq")]}) as broker:
        broker.update(f"INSERT DATA {{ :x a :Other . {schema} }}")
        for verb in ("INSERT", "DELETE"):
            assert count_steps(broker, f"{verb} DATA {{ {instances} }}") < 5 * 1000
