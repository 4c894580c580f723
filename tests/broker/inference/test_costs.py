"""A change costs what it changes. Work is counted in steps, of which an update may have a few hundred to run inline."""

from __future__ import annotations

from itertools import permutations
from random import Random
from unittest import mock

import pytest
from support.automation import AutomatedBroker
from support.networks import PROLOGUE, SUPPLY_RULES, WITHOUT_POWER, Grid

from triplewire.broker.inference.budget import Budget

PATTERNS = ["?node :fedBy ?source .", "?one :node ?node ; :equipment ?e .", "?other :equipment ?e ; :node ?next ."]
SOURCE_RULE = "CONSTRUCT { ?node :fedBy ?source } WHERE { ?source a :Source . [] :equipment ?source ; :node ?node }"
SPELLINGS = [
    *(
        f"{SOURCE_RULE} CONSTRUCT {{ ?next :fedBy ?source }} WHERE {{ {' '.join(order)} MINUS {{ ?e :open true }} }}"
        for order in permutations(PATTERNS)
    ),
    """CONSTRUCT { ?one :link ?other } WHERE { ?e ^:equipment/:node ?one, ?other
        FILTER(?one != ?other && NOT EXISTS { ?e :open true }) }
    CONSTRUCT { ?node :fedBy ?source } WHERE { ?source ^:equipment/:node/:link* ?node ; a :Source }""",
]
MAX_STEPS_FOR_FEW_TRIPLES = 1000  # one lateral has 300 nodes, each of which takes about 30 steps


def start(tmp_path, rules, *others):
    path = tmp_path / "site.rq"
    path.write_text(rules)
    store = {"data": str(tmp_path / "data")}
    return AutomatedBroker(inference={"rules": [str(path), *others]}, store=store, journal={"fsync": "never"})


def count_steps(broker, update):
    with mock.patch.object(Budget, "count_steps", autospec=True, side_effect=Budget.count_steps) as spy:
        broker.update(update)
    return sum(call.args[1] for call in spy.call_args_list)


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize("rules", SPELLINGS, ids=range(len(SPELLINGS)))
def test_switch_for_one_customer_costs_little_in_any_spelling_also_after_a_start(tmp_path, rules):
    grid = Grid(1, lateral_count=1)
    with start(tmp_path, rules, "rdfs-plus") as broker:
        broker.update(f"INSERT DATA {{ {grid.write_turtle()} }}")
    with start(tmp_path, rules, "rdfs-plus") as broker:
        for expected in (["home0_1_0_0"], []):
            assert count_steps(broker, grid.toggle(Grid.ONE_CUSTOMER)) < MAX_STEPS_FOR_FEW_TRIPLES
            assert broker.select(WITHOUT_POWER) == expected


def test_changes_that_leave_a_derivation_visit_nothing_behind_it(tmp_path):
    rules = """CONSTRUCT { ?e :level ?level } WHERE { ?e :load ?load BIND(ROUND(?load / 10) AS ?level) }
        CONSTRUCT { ?e a :Conducting } WHERE { ?e :level ?level FILTER(?level < 10) }
        CONSTRUCT { ?next a :Live } WHERE { ?node a :Live ; :to ?next . ?next a :Conducting }"""
    chain = " ".join(f":n{number} :to :n{number + 1} ; :load 10 ." for number in range(400))
    with start(tmp_path, rules) as broker:
        broker.update(f"INSERT DATA {{ :n0 a :Live . :other a :Live ; :to :n1 . :n300 :to :n1 . {chain} }}")
        for update in (
            "DELETE DATA { :n1 :load 10 } ; INSERT DATA { :n1 :load 50 }",
            "DELETE DATA { :n0 :to :n1 }",
            "DELETE DATA { :n300 :to :n1 }",
        ):
            assert count_steps(broker, update) < MAX_STEPS_FOR_FEW_TRIPLES, update
        assert len(broker.select("SELECT ?x { ?x a :Live }")) == 401


def test_path_whose_steps_can_be_empty_does_not_multiply_the_triples_of_a_node(tmp_path):
    others = " ".join(f":a :other {number} ." for number in range(100))
    with start(tmp_path, "CONSTRUCT { ?s :reaches ?o } WHERE { ?s a :Root ; (:p*/:q?)+ ?o }") as broker:
        broker.update(f"INSERT DATA {{ :a a :Root ; :p :b . :b :q :a . {others} }}")
        assert count_steps(broker, "DELETE DATA { :a :p :b }") < MAX_STEPS_FOR_FEW_TRIPLES


def test_triple_with_very_many_derivations_needs_only_one_of_them(tmp_path):
    readings = " ".join(f":sensor :reads {number} ." for number in range(20_000))
    with start(tmp_path, "", "rdfs-plus") as broker:
        broker.update(f"INSERT DATA {{ :reads rdfs:domain :Sensor . {readings} }}")
        assert count_steps(broker, "DELETE DATA { :sensor :reads 7 }") < MAX_STEPS_FOR_FEW_TRIPLES


@pytest.mark.slow
def test_random_switchings_in_a_meshed_network_agree_with_a_search(tmp_path):
    rng, grid = Random(0), Grid(2, lateral_count=2)
    switches = [name for name, _ in grid.list_equipment("Switch") if not name.startswith("drop")]
    with start(tmp_path, SUPPLY_RULES) as broker:
        broker.update(f"{PROLOGUE} INSERT DATA {{ {grid.write_turtle()} }}")
        for _ in range(12):
            broker.update(
                grid.toggle(rng.choice(sorted(grid.open_switches) if len(grid.open_switches) > 4 else switches))
            )
            assert broker.select(WITHOUT_POWER) == sorted(grid.find_customers_without_power())


def test_new_class_for_a_rule_with_a_negation_does_not_read_all_others(tmp_path):
    rules = "CONSTRUCT { ?x a ?class } WHERE { ?x :wants ?class FILTER NOT EXISTS { ?x :blocked true } }"
    wishes = " ".join(f":x{number} :wants :C{number % 10} ." for number in range(2000))
    with start(tmp_path, rules) as broker:
        broker.update(f"INSERT DATA {{ {wishes} }}")
        assert count_steps(broker, "INSERT DATA { :y :wants :New }") < MAX_STEPS_FOR_FEW_TRIPLES
        assert broker.select("SELECT ?x { ?x a :New }") == ["y"]
