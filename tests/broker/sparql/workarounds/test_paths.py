"""A path of length zero matches a constant, whether or not the data has it."""

from __future__ import annotations

import pytest
from support.clocked import ManualClockCore
from support.stores import EX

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
