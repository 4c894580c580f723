"""An alarm stores the unit of its value, and never that of something else."""

from __future__ import annotations

import pytest
from support.alarms import TW, AlarmBroker
from support.clocked import time_literal

pytestmark = pytest.mark.slow

SITE = """:a :value 31 ; :unit "K" ; :battery 90 ; :reading :warmth, :damp, :count, :unclear .
    :warmth :property :temperature ; :value 31 ; :unit "°C" . :damp :property :humidity ; :value 31 ; :unit "%" .
    :count :property :people ; :value 31 . :unclear :property :level ; :value 31 ; :unit "m", "cm" ."""
RULE = {"key": "s", "when": "?v > 30", "value": "v"}
UNITS = f"{TW} SELECT ?unit {{ ?alarm tw:unit ?unit }}"


@pytest.mark.parametrize(
    ("query", "units"),
    [
        ("SELECT * { ?s :value ?v ; :battery ?b }", ["K"]),
        ("SELECT * FROM :g { ?s :value ?v }", ["bar"]),
        ("SELECT * { ?s :reading [ :property :temperature ; :value ?v ] }", ["°C"]),
        ("SELECT ?s ?v { ?s :reading ?r . ?r :property :humidity ; :value ?v }", ["%"]),
        ("SELECT * { ?s :reading ?r . ?r :value ?v FILTER(?r = :damp) }", ["%"]),
        ("SELECT * { ?s :reading [ :property :people ; :value ?v ] }", []),
        ("SELECT * { ?s :reading [ :property :level ; :value ?v ] }", []),
        ("SELECT * { ?s :reading/:value ?v }", []),
        ("SELECT * { ?s :value ?other ; :battery ?v }", []),
        ("SELECT ?s (?k * 1.8 AS ?v) { ?s :value ?k ; :battery ?b }", []),
    ],
)
def test_unit_is_that_of_the_value(query, units):
    with AlarmBroker(alarms={"high": RULE | {"query": query}}) as broker:
        broker.update(f'INSERT DATA {{ {SITE} GRAPH :g {{ :a :value 31 ; :unit "bar" }} }}')
        assert (broker.open_keys, broker.select(UNITS)) == (["a"], units)


@pytest.mark.parametrize(("second_value", "stored"), [(90, "90 °F"), (20, "31 °C")])
def test_value_and_unit_are_from_the_same_reading(second_value, stored):
    rule = RULE | {"query": "SELECT * { ?s :value ?v ; :at ?at }", "time": "at", "for": "1m"}
    with AlarmBroker(alarms={"high": rule}) as broker:
        for value, unit, second in [(31, "°C", -100), (second_value, "°F", 0)]:
            reading = f':a :value {value} ; :unit "{unit}" ; :at {time_literal(second)}'
            broker.update(f"DELETE WHERE {{ :a ?p ?o }} ; INSERT DATA {{ {reading} }}")
        assert broker.select(f"{TW} SELECT ?value ?unit {{ ?alarm tw:value ?value ; tw:unit ?unit }}") == [stored]
