"""Totals that rest on totals, and the refusal of a cycle. `test_model.py` checks random ones."""

from __future__ import annotations

from itertools import permutations
from unittest import mock

import pytest
from pyoxigraph import Literal, NamedNode, Quad
from support.automation import AutomatedBroker
from support.stores import EX, PROLOGUE

from triplewire.broker.errors import ConfigError, Conflict
from triplewire.broker.inference import totals
from triplewire.broker.model import Update
from triplewire.broker.rights import Rights
from triplewire.broker.store.protocol import never_cancel

COST = """CONSTRUCT { ?whole :cost ?sum } WHERE { SELECT ?whole (SUM(?qty * ?cost) AS ?sum) {
    ?whole :line [ :part ?part ; :qty ?qty ] . ?part :price|:cost ?cost } GROUP BY ?whole }"""
FINISH = """CONSTRUCT { ?task :finish ?finish } WHERE { ?task :days ?days
    OPTIONAL { SELECT ?task (MAX(?end) AS ?start) { ?task :after/:finish ?end } GROUP BY ?task }
    BIND(COALESCE(?start, 0) + ?days AS ?finish) }"""
AVAILABLE = """CONSTRUCT { ?whole a :Available } WHERE {
    { SELECT ?whole (COUNT(*) AS ?all) { ?whole :part ?part } GROUP BY ?whole }
    { SELECT ?whole (COUNT(*) AS ?good) { ?whole :part ?part . ?part a :Available } GROUP BY ?whole }
    FILTER(?good = ?all) }"""
SAME_AS = """CONSTRUCT { ?alias owl:sameAs ?name } WHERE { ?name owl:sameAs ?alias }
    CONSTRUCT { ?alias ?p ?o } WHERE { ?name owl:sameAs ?alias ; ?p ?o }
    CONSTRUCT { ?s ?p ?alias } WHERE { ?name owl:sameAs ?alias . ?s ?p ?name }"""
COSTS = "SELECT * { ?x :cost ?y }"


def write_line(whole, part, qty):
    return f":{whole} :line :{whole}-{part} . :{whole}-{part} :part :{part} ; :qty {qty} ."


BICYCLE = f"""{write_line("bike", "wheel", 2)} {write_line("bike", "screw", 4)}
    {write_line("wheel", "screw", 3)} {write_line("wheel", "rim", 1)} :screw :price 1 . :rim :price 5"""


def start(tmp_path, rules, *others, **inference):
    path = tmp_path / "site.rq"
    path.write_text(rules)
    return AutomatedBroker(inference={"rules": [str(path), *others], **inference})


def test_update_changes_all_totals_above_it_in_one_write(tmp_path):
    with start(tmp_path, COST) as broker:
        broker.update(f"INSERT DATA {{ {BICYCLE} }}")
        assert broker.select(COSTS) == ["bike 20", "wheel 8"]
        deltas = []
        broker.store.dataset.add_change_listener(deltas.append)
        broker.update(
            "DELETE DATA { :screw :price 1 . :rim :price 5 } ; INSERT DATA { :screw :price 1.5 . :rim :price 3 }"
        )
        (delta,) = deltas
        assert {quad.object.value for quad in delta.inserted if quad.predicate.value == f"{EX}cost"} == {"21", "7.5"}


def test_update_that_closes_a_cycle_is_refused_with_its_resources_even_without_values(tmp_path):
    with start(tmp_path, COST) as broker:
        broker.update(
            f"INSERT DATA {{ {write_line('a', 'b', 1)} {write_line('b', 'c', 1)} {write_line('z', 'a', 1)} }}"
        )
        quads = broker.quads
        with pytest.raises(Conflict, match=rf"site\.rq, line 1.*<{EX}a>.*<{EX}b>.*<{EX}c>") as error:
            broker.update(f"INSERT DATA {{ {write_line('c', 'a', 1)} }}")
        assert f"<{EX}z>" not in str(error.value)
        assert broker.quads == quads
        broker.update(f"DELETE DATA {{ :a :line :a-b }} ; INSERT DATA {{ {write_line('c', 'a', 1)} }}")


def test_refusal_names_no_resource_of_a_graph_that_the_client_may_not_read(tmp_path):
    with start(tmp_path, FINISH, graphs=[f"{EX}g"]) as broker:
        broker.update("INSERT DATA { GRAPH :g { :a :after :secret . :secret :after :b } }")
        with pytest.raises(Conflict) as error:
            broker.execute(Update(f"{PROLOGUE} INSERT DATA {{ :b :after :a }}", rights=Rights(*[frozenset({""})] * 3)))
        assert "secret" not in str(error.value)


def test_rules_do_not_start_on_data_with_a_cycle(tmp_path):
    path, store = tmp_path / "site.rq", {"data": str(tmp_path / "data")}
    path.write_text(FINISH)
    with AutomatedBroker(store=store) as broker:
        broker.update("INSERT DATA { :a :after :a }")
    with pytest.raises(ConfigError, match=f"<{EX}a>"):
        AutomatedBroker(store=store, inference={"rules": [str(path)]})


def test_two_counts_say_that_all_parts_are_available(tmp_path):
    with start(tmp_path, AVAILABLE, "rdfs-plus") as broker:
        broker.update(
            "INSERT DATA { :Stocked rdfs:subClassOf :Available . :a :part :b, :c . :b :part :c, :d . :c a :Stocked }"
        )
        assert broker.select("SELECT * { ?x a :Available }") == ["c"]
        broker.update("INSERT DATA { :d a :Stocked }")
        assert broker.select("SELECT * { ?x a :Available }") == ["a", "b", "c", "d"]


@pytest.mark.parametrize("update_count", [1, 60], ids=["at once", "task by task"])
def test_each_group_of_a_deep_hierarchy_is_evaluated_once(tmp_path, update_count):
    tasks = [f":t{number + 1} :after :t{number} ; :days 1 ." for number in range(60)]
    tasks = [" ".join(tasks)] if update_count == 1 else tasks
    with start(tmp_path, FINISH) as broker:
        with mock.patch.object(totals, "compute_aggregate", side_effect=totals.compute_aggregate) as spy:
            for text in tasks:
                broker.update(f"INSERT DATA {{ {text} }}")
            broker.update("DELETE { ?t :days 1 } INSERT { ?t :days 2 } WHERE { ?t :days 1 }")
        assert broker.select("SELECT * { :t60 :finish ?n }") == ["120"]
        assert spy.call_count < 5 * 60  # a long update begins again on the core thread


def test_sum_of_doubles_does_not_depend_on_the_order_of_updates(tmp_path):
    sums = set()
    with start(tmp_path, "CONSTRUCT { :all :sum ?s } WHERE { SELECT (SUM(?n) AS ?s) { [] :p ?n } }") as broker:
        for numbers in permutations(["1e16", "-1e16", "0.1e0", "3"]):
            broker.update("CLEAR DEFAULT")
            for number in numbers:
                broker.update(f"INSERT DATA {{ :a :p {number} }}")
            sums.update(broker.select("SELECT * { :all :sum ?s }"))
    assert len(sums) == 1


def test_proof_shows_the_members_of_a_total(tmp_path):
    with start(tmp_path, COST) as broker:
        broker.update(f"INSERT DATA {{ {BICYCLE} }}")
        goal = Quad(NamedNode(f"{EX}bike"), NamedNode(f"{EX}cost"), Literal(20))
        steps = broker.store.derivers.prove(goal, never_cancel).steps
        subjects = [{premise.subject.value.removeprefix(EX) for premise in step.premises} for step in steps]
        assert subjects == [
            {"bike", "bike-wheel", "wheel", "bike-screw", "screw"},
            {"wheel", "wheel-screw", "screw", "wheel-rim", "rim"},
        ]


def test_named_graph_reads_only_the_total_of_all_members_that_it_sees(tmp_path):
    rule = """CONSTRUCT { ?sign :shows ?n } WHERE {
        ?sign :at ?room { SELECT ?room (COUNT(*) AS ?n) { [] :in ?room } GROUP BY ?room } }"""
    with start(tmp_path, rule, graphs=[f"{EX}g"]) as broker:
        for update, expected in [
            ("INSERT DATA { :a :in :hall GRAPH :g { :b :in :hall . :sign :at :hall } }", "2"),
            ("INSERT DATA { :b :in :hall }", "2"),
            ("DELETE DATA { :a :in :hall . :b :in :hall }", "1"),
        ]:
            broker.update(update)
            assert broker.select("SELECT ?n { GRAPH :g { :sign :shows ?n } }") == [expected]


def test_totals_pass_through_names_of_the_same_resource(tmp_path):
    with start(tmp_path, f"{FINISH} {SAME_AS}", "rdfs-plus") as broker:
        broker.update("INSERT DATA { :a :days 1 ; owl:sameAs :alias . :b :days 2 ; :after :alias }")
        assert broker.select("SELECT * { :b :finish ?n }") == ["3"]
        with pytest.raises(Conflict):
            broker.update("INSERT DATA { :b owl:sameAs :a }")


def test_totals_and_negations_start_beside_owl_rl(tmp_path):
    rule = "CONSTRUCT { ?x a :Bought } WHERE { ?x :price [] FILTER NOT EXISTS { ?x :line [] } }"
    schema = (
        ":Cheap owl:intersectionOf (:Bought [ owl:onProperty :price ; owl:hasValue 1 ]) . :cost rdfs:domain :Costed"
    )
    with start(tmp_path, f"{COST} {AVAILABLE.replace(':part', ':needs')} {rule}", "owl-rl") as broker:
        broker.update(f"INSERT DATA {{ {schema} . {BICYCLE} }}")
        assert broker.select(COSTS) == ["bike 20", "wheel 8"]
        assert broker.select("SELECT * { ?x a :Cheap }") == ["screw"]
        with pytest.raises(Conflict):
            broker.update("INSERT DATA { :Cheap rdfs:subClassOf [ owl:onProperty :line ; owl:hasValue :none ] }")


def test_schema_may_not_lead_a_total_back_to_its_members(tmp_path):
    rule = COST.replace("|:cost", "")
    with start(tmp_path, rule, "rdfs-plus") as broker, pytest.raises(Conflict, match=r"site\.rq, line 1"):
        broker.update("INSERT DATA { :cost rdfs:subPropertyOf :price }")


def test_total_for_each_pair_of_resources_is_passed_on_in_blank_nodes(tmp_path):
    rule = """CONSTRUCT { ?whole :needs [ :item ?item ; :amount ?sum ] } WHERE {
        SELECT ?item ?whole (SUM(?qty * ?n) AS ?sum) { ?whole :line [ :part ?part ; :qty ?qty ]
          { ?part :needs [ :item ?item ; :amount ?n ] } UNION { ?part :price [] BIND(?part AS ?item) BIND(1 AS ?n) }
        } GROUP BY ?item ?whole }"""
    needs = "SELECT ?item ?n { :bike :needs [ :item ?item ; :amount ?n ] }"
    with start(tmp_path, rule) as broker:
        broker.update(f"INSERT DATA {{ {BICYCLE} }}")
        assert broker.select(needs) == ["rim 2", "screw 10"]
        broker.update("DELETE DATA { :wheel-screw :qty 3 } ; INSERT DATA { :wheel-screw :qty 5 }")
        assert broker.select(needs) == ["rim 2", "screw 14"]
        with pytest.raises(Conflict):
            broker.update(f"INSERT DATA {{ {write_line('wheel', 'bike', 1)} }}")
