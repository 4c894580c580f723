"""Negations of a rule's own results: guards, defaults, and those of rules that break their cycles."""

from __future__ import annotations

from functools import partial

import pytest
from support.automation import AutomatedBroker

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
