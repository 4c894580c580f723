"""Negations of a rule's own results: guards, defaults, and those of rules that break their cycles."""

from __future__ import annotations

import re
from functools import partial
from random import Random

import pytest
from pyoxigraph import Triple
from support.automation import AutomatedBroker
from support.examples import examples, slow_after
from support.rule_programs import RandomProgram, draw_triple, to_term

from triplewire.broker.inference.translation import RuleTranslator


def start(tmp_path, rules):
    path = tmp_path / "site.rq"
    path.write_text(rules)
    return AutomatedBroker(inference={"rules": [str(path), "rdfs-plus"]})


def test_guard_that_repeats_the_result_changes_nothing(tmp_path):
    rule = "CONSTRUCT { ?x a ?new } WHERE { ?x a ?old . ?old :replacedBy ?new FILTER NOT EXISTS { ?x a ?new } }"
    with start(tmp_path, rule) as broker:
        broker.update("INSERT DATA { :x a :A, :B . :A :replacedBy :B . :B :replacedBy :C }")
        broker.update("DELETE DATA { :x a :B }")
        assert broker.select("SELECT * { :x a ?class }") == ["A", "B", "C"]


@pytest.mark.parametrize(
    "negation",
    [
        "FILTER NOT EXISTS { ?tap :fluid [] }",
        "MINUS { ?tap :fluid ?any }",
        "OPTIONAL { ?tap :fluid ?own } FILTER(!BOUND(?own))",
    ],
)
def test_default_reads_only_asserted_triples(tmp_path, negation):
    with start(tmp_path, f"CONSTRUCT {{ ?tap :fluid ?f }} WHERE {{ ?tap :on/:fluid ?f {negation} }}") as broker:
        for update, expected in [
            ("INSERT DATA { :tap :on :pipe . :pipe :on :main . :main :fluid :water, :steam }", ["steam", "water"]),
            ("INSERT DATA { :pipe :fluid :water }", ["water"]),  # it was inferred before
            ("DELETE DATA { :pipe :fluid :water }", ["steam", "water"]),
            ("INSERT DATA { :tap :fluid :air }", ["air"]),
        ]:
            broker.update(update)
            assert broker.select("SELECT * { :tap :fluid ?f }") == expected


def test_rules_that_break_cycles_read_asserted_triples_only_on_a_cycle(tmp_path, monkeypatch):
    monkeypatch.setattr("triplewire.broker.inference.rules.RuleTranslator", partial(RuleTranslator, breaks_cycles=True))
    path = tmp_path / "site.rq"
    path.write_text("""
        CONSTRUCT { ?x :to ?y } WHERE { ?x :near ?y FILTER NOT EXISTS { ?y :to+ ?x } }
        CONSTRUCT { ?x :is :end } WHERE { [] :near ?x FILTER NOT EXISTS { ?x :to [] } }
        CONSTRUCT { ?x :n ?n } WHERE { SELECT ?x (COUNT(*) AS ?n) { ?x :n [] } GROUP BY ?x }""")
    with AutomatedBroker(inference={"rules": [str(path)]}) as broker:
        for update, links, ends in [
            ("INSERT DATA { :a :near :b . :b :near :a . :c :n 7, 8 }", ["a b", "b a"], []),
            ("INSERT DATA { :a :to :b }", ["a b"], ["b"]),
            ("DELETE DATA { :a :to :b }", ["a b", "b a"], []),
        ]:
            broker.update(update)
            assert broker.select("SELECT * { ?x :to ?y }") == links
            assert broker.select("SELECT * { ?x :is :end }") == ends
        assert broker.select("SELECT * { :c :n ?n }") == ["2", "7", "8"]


@pytest.mark.parametrize("seed", slow_after(1, range(examples(60))))
@pytest.mark.hypothesis
def test_rules_that_break_cycles_and_create_nodes_do_not_depend_on_the_order_of_updates(seed, tmp_path, monkeypatch):
    monkeypatch.setattr("triplewire.broker.inference.rules.RuleTranslator", partial(RuleTranslator, breaks_cycles=True))
    rng, path = Random(seed), tmp_path / "site.rq"
    rules = []
    for rule in RandomProgram(rng, rng.randint(2, 5)).rules:
        template, where = rule.sparql.split("} WHERE", 1)
        template = re.sub(r"\d>", f"{rng.randrange(2)}>", template)  # at a level that other rules negate
        rules.append(f"{template} ; :node [ :number {len(rules)} ] }} WHERE{where}")
    path.write_text("\n".join(rules))
    asserted = set()
    with AutomatedBroker(inference={"rules": [str(path)]}) as broker:
        for _ in range(4):
            for _ in range(4):
                inferred = [quad.triple for quad in broker.quads if str(quad.predicate)[-2].isdigit()]
                inserted = {Triple(*map(to_term, draw_triple(rng))) for _ in range(3)}
                inserted.update(triple for triple in sorted(inferred, key=str) if rng.random() < 0.05)
                deleted = {triple for triple in sorted(asserted, key=str) if rng.random() < 0.15}
                broker.update(f"DELETE DATA {{ {write_data(deleted)} }} ; INSERT DATA {{ {write_data(inserted)} }}")
                asserted = (asserted - deleted) | inserted
            with AutomatedBroker(inference={"rules": [str(path)]}) as new_broker:
                new_broker.update(f"INSERT DATA {{ {write_data(asserted)} }}")
                assert broker.quads == new_broker.quads


def write_data(triples):
    return " ".join(f"{triple} ." for triple in triples)
