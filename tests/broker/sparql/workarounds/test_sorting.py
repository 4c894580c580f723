"""ORDER BY over incomparable values returns results and does not abort the broker."""

from __future__ import annotations

from random import Random

import pyoxigraph
import pytest
from support.running import RunningBroker
from support.sparql import Sparql
from support.subscriber import Subscriber, values

from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.translation import translate_query_for_oxigraph
from triplewire.broker.sparql.workarounds.evaluation import run_translated_query
from triplewire.broker.sparql.workarounds.sorting import may_have_order_by, rewrite_to_sort_by_type_first

NUMBERS = Random(1).sample(range(300), 300)
MIXED = {
    "strings": [f'"{n}"' if n % 2 else str(n) for n in NUMBERS],
    "zones": [
        f'"2020-01-01T{n % 24:02}:{n // 24:02}:00{("", "Z", "+05:00")[n % 7 % 3]}"^^xsd:dateTime' for n in NUMBERS
    ],
}


@pytest.mark.parametrize(
    "order",
    [
        "ORDER BY ?v",
        "order#why\nby DESC(?v > 100) (-?v) LIMIT 200",
        "ORDERBY STRLEN(STR(?v)) <http://www.w3.org/2001/XMLSchema#double>(?v) OFFSET 3",
        "GROUP BY ?v ORDER BY ASC(COUNT(*)) NOT EXISTS { ?v ?p ?o } ?none ?v VALUES ?x { 1 }",
        "ORDER BY DESC(EXISTS { _:b ?p ?v { SELECT ?o { ?s ?q ?o } ORDER BY RAND() } }) DESC(?v + 0 * RAND())",
    ],
)
@pytest.mark.parametrize("around", ["{}", "SELECT * {{ {} }}"])
def test_order_by_rewritten_to_sort_by_type_first_keeps_the_order_of_comparable_values(order, around):
    text = around.format(f"SELECT ?v {{ VALUES ?v {{ {' '.join(map(str, NUMBERS))} 1.5 2.5e0 <urn:a> }} }} {order}")
    store = pyoxigraph.Store()
    translated = translate_query_for_oxigraph(text, Prologue.get_cached()).build_text()
    assert may_have_order_by(translated)
    assert rewrite_to_sort_by_type_first(translated) != translated
    assert list(run_translated_query(store, rewrite_to_sort_by_type_first(translated))) == list(store.query(text))


def test_key_of_a_random_type_is_sorted_by_the_type_of_its_own_value():
    key = "IF(RAND() < 0.5, ?v, STR(?v))"
    text = f"SELECT ?v {{ VALUES ?v {{ {' '.join(map(str, NUMBERS))} }} }} ORDER BY {key}"
    rewritten = rewrite_to_sort_by_type_first(translate_query_for_oxigraph(text, Prologue.get_cached()).build_text())
    rows = [int(value.value) for (value,) in run_translated_query(pyoxigraph.Store(), rewritten)]
    assert any(rows == sorted(rows[:count]) + sorted(rows[count:], key=str) for count in range(len(rows)))


@pytest.mark.slow
@pytest.mark.parametrize("kind", MIXED)
def test_broker_sorts_incomparable_values_in_subscriptions_updates_and_queries(kind):
    broker = RunningBroker.start("--set=scheduler.evaluation_s=10")
    with Sparql(broker.http) as sparql, Subscriber(broker.ws) as client:
        client.subscribe("SELECT ?v { ?s <urn:p> ?v } ORDER BY ?v OFFSET 1")
        sparql.update(f"INSERT DATA {{ <urn:s> <urn:p> {', '.join(MIXED[kind])} }}")
        assert len(values(client.notification()["addedResults"])) == 299
        sparql.update("INSERT { <urn:s> <urn:q> ?v } WHERE { SELECT ?v { ?s <urn:p> ?v } ORDER BY DESC(?v) LIMIT 2 }")
        assert len(sparql.rows("SELECT ?v { <urn:s> <urn:q> ?v }")) == 2
        assert len(sparql.rows("SELECT * { ?s <urn:p> ?v } ORDER BY ?v")) == 300
        # Whether Oxigraph notices the circle depends on the order in which values come, which only VALUES fixes
        given = f"SELECT * {{ VALUES ?v {{ {' '.join(MIXED[kind])} }} }} ORDER BY ?v"
        sorted_values = [row["v"] for row in sparql.rows(given)]
        assert len(values(client.subscribe(given)["addedResults"])) == len(sorted_values) == 300
    assert broker.stop() == 0
    if kind == "strings":
        assert sorted_values == [*map(str, range(0, 300, 2)), *sorted(map(str, range(1, 300, 2)))]
