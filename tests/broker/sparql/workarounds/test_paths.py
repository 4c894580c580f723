"""Each match of a path counts, and a path of length zero matches a constant, whether or not the data has it."""

from __future__ import annotations

import pytest
from support.clocked import ManualClockCore
from support.stores import EX, PROLOGUE, ask, embedded

from triplewire.broker.model import Update

ROWS_BY_PATTERN = {
    ":Sensor :sub* ?c": ["Sensor"],
    "?c :sub* :Sensor": ["Sensor"],
    "?c ^:sub? :Sensor": ["Sensor"],
    ":Sensor (:sub*|:other)+ ?c": ["Sensor"],
    ":Sensor :sub+ ?c": [],
    ":Sensor :sub* :Sensor BIND(:yes AS ?c)": ["yes"],
    ":Sensor :sub* :Other BIND(:yes AS ?c)": [],
    ":Sensor :sub* ?c . [] :name [] FILTER(?c != :Other) ?x !:sub 'a'": ["Sensor"],
    "?x :name ?n . ?c :sub* :Sensor OPTIONAL { ?c :label ?label }": ["Sensor"],
    "?c :name ?n FILTER EXISTS { ?c :name ?m . :Sensor :sub* ?d . ?x :name ?m }": ["x"],
    "VALUES ?c { :Sensor :Other } LATERAL { ?c :sub* :Sensor }": ["Sensor"],
    "?c :sub* :Sensor . ?x a ?c": [],
    ":Sensor :sub*|:other? ?c": ["Sensor", "Sensor"],
    ":Sensor :sub*|:sub ?c": ["Sensor"],
}


@pytest.mark.parametrize(("pattern", "rows"), ROWS_BY_PATTERN.items())
def test_results_do_not_depend_on_unrelated_triples_with_the_constant(pattern, rows):
    core = ManualClockCore()
    core.update("INSERT DATA { :x :name 'a' }")
    subscription = core.subscribe(f"SELECT ?c {{ {pattern} }}")
    for update in ("INSERT DATA { :Sensor :note 1 }", "DELETE DATA { :Sensor :note 1 }"):
        assert [term.value for (term,) in subscription.bag.elements()] == [EX + row for row in rows]
        core.update(update)
        assert core.fresh(subscription.query) == subscription.bag
    assert not subscription.notifications


@pytest.mark.parametrize("pattern", ROWS_BY_PATTERN)
def test_subscriptions_for_several_constants_agree_with_queries(pattern):
    core = ManualClockCore()
    subscriptions = [core.subscribe(f"SELECT ?c {{ {pattern.replace('Sensor', name)} }}") for name in ("Sensor", "B")]
    triples = [":x :name 'a'", ":Sensor :sub :B", ":A :sub :Sensor", ":Sensor :label 1", ":x a :A"]
    for keyword in ("INSERT", "DELETE"):
        for triple in triples:
            core.update(f"{keyword} DATA {{ {triple} }}")
            for subscription in subscriptions:
                assert subscription.bag == core.fresh(subscription.query)


BILLS = """
    :ann :pays :bill . :bill :gas 50 ; :power 50 ; :water 7
    GRAPH :g { :bill :gas 50 ; :power 50 } GRAPH :h { :bill :gas 50 }
"""
ROWS_BY_QUERY = {
    "SELECT (SUM(?v) AS ?sum) { :bill :gas|:power ?v }": ["100"],
    "SELECT (SUM(?v) AS ?sum) { :ann :pays/(:gas|:power) ?v }": ["100"],
    "SELECT (SUM(?v) AS ?sum) { ?v ^(:pays/:gas|:pays/(:power|:water)) :ann }": ["107"],
    "SELECT (SUM(?v) AS ?sum) { :bill (:gas|:power)+ ?v }": ["50"],
    "SELECT (COUNT(*) AS ?n) { :bill (:gas|:power)? 50 }": ["1"],
    "SELECT (COUNT(*) AS ?n) { :bill !:water 50 }": ["2"],
    "SELECT (COUNT(*) AS ?n) { ?s :gas ?v . ?v !(:pays|^:water) ?s }": ["2"],
    "SELECT (COUNT(DISTINCT *) AS ?n) { ?s !:pays ?v }": ["2"],
    "SELECT (COUNT(*) AS ?n) { SELECT DISTINCT * { ?s !:pays ?v } }": ["2"],
    "SELECT (COUNT(*) AS ?n) { SELECT DISTINCT * { ?s :gas|:water [] } }": ["1"],
    "SELECT (COUNT(*) AS ?n) { SELECT DISTINCT * { :bill !:pays [] } }": ["1"],
    "SELECT (SUM(?v) AS ?sum) FROM :g FROM :h { ?s :gas|:power ?v }": ["100"],
    "SELECT (SUM(?v) AS ?sum) FROM :g FROM :h { VALUES ?v { 50 } ?s :gas|!:water ?v }": ["150"],
    "SELECT (SUM(?v) AS ?sum) { GRAPH ?g { ?s :gas|:power ?v } }": ["150"],
    "SELECT * { :bill :gas|:power 50 }": ["", ""],
}


@pytest.mark.parametrize(("query", "rows"), ROWS_BY_QUERY.items())
def test_each_match_of_an_alternative_or_a_negated_set_counts(query, rows):
    core = ManualClockCore()
    subscription = core.subscribe(query)
    core.update(f"INSERT DATA {{ {BILLS} }}")
    assert [" ".join(term.value for term in row) for row in subscription.bag.elements()] == rows
    assert core.fresh(subscription.query) == subscription.bag
    core.update("DELETE DATA { :bill :gas 50 GRAPH :g { :bill :gas 50 } }")
    assert core.fresh(subscription.query) == subscription.bag


def test_update_counts_each_match_of_an_alternative():
    store = embedded()
    store.apply_update(Update(f"{PROLOGUE} INSERT DATA {{ {BILLS} }}"))
    total = "INSERT { :bill :total ?sum } WHERE { SELECT (SUM(?v) AS ?sum) { :bill :gas|:power ?v } }"
    store.apply_update(Update(PROLOGUE + total))
    assert ask(store, "SELECT ?sum { :bill :total ?sum }") == ["100"]


def test_branch_of_length_zero_does_not_let_a_sequence_match_an_absent_constant():
    core = ManualClockCore()
    subscription = core.subscribe("SELECT ?c { :Sensor :sub*|:sub*/:other* ?c }")
    for update, count in (("INSERT DATA { :Sensor :note 1 }", 2), ("DELETE DATA { :Sensor :note 1 }", 1)):
        core.update(update)
        assert subscription.bag == core.fresh(subscription.query)
        assert subscription.bag.total() == count
