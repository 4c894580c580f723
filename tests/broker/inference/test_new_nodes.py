"""The blank nodes of a rule's template."""

from __future__ import annotations

import pytest
from pyoxigraph import Quad
from support.automation import AutomatedBroker

from triplewire.broker.errors import RequestTooLarge
from triplewire.broker.store.protocol import never_cancel

RULE = """CONSTRUCT { ?pipe a :Pipe ; :port [ :at ?room ; :plug [ a :Plug ] ] } WHERE {
    ?pipe :connects ?room OPTIONAL { ?room :floor ?floor } FILTER NOT EXISTS { ?pipe :port [] } }"""


def start(path, rules, **inference):
    path.write_text(rules)
    return AutomatedBroker(inference={"rules": [str(path)], **inference})


def test_node_depends_only_on_its_solution(tmp_path):
    other_rule = "CONSTRUCT { ?x :r ?y } WHERE { ?x :p+ ?y }\n"
    with start(tmp_path / "a.rq", RULE) as first, start(tmp_path / "b.rq", other_rule + RULE) as second:
        first.update("INSERT DATA { :p :connects :a, :b . :a :floor 1, 2 }")
        second.update("INSERT DATA { :p :connects :b, :c . :a :floor 2, 3 }")
        second.update("INSERT DATA { :p :connects :a . :a :floor 1 } ; DELETE DATA { :p :connects :c }")
        second.update("DELETE DATA { :a :floor 3 }")
        assert first.quads == second.quads
        assert first.select("SELECT ?room { :p :port [ :at ?room ; :plug [ a :Plug ] ] }") == ["a", "a", "b"]
        first.update("INSERT DATA { :p :port :own }")
        assert not first.select("SELECT * { ?x a ?class }")


def test_proof_shows_the_solution_of_a_node(tmp_path):
    with start(tmp_path / "a.rq", RULE) as broker:
        broker.update("INSERT DATA { :p :connects :a }")
        goal = next(quad for quad in broker.quads if quad.object.value.endswith("Plug"))
        (step,) = broker.store.derivers.prove(Quad(*goal.triple), never_cancel).steps
        assert (len(step.premises), len(step.absent)) == (1, 2)


def test_rule_that_keeps_making_nodes_ends_at_the_limit(tmp_path):
    rule = "CONSTRUCT { ?y :parent [] } WHERE { ?x :parent ?y }"
    with start(tmp_path / "a.rq", rule, max_triples=50) as broker, pytest.raises(RequestTooLarge):
        broker.update("INSERT DATA { :a :parent :b }")
