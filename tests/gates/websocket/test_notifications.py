"""The content of notifications, for each query form and dataset."""

from __future__ import annotations

import pytest
from support.subscriber import bag, values

XSD = "http://www.w3.org/2001/XMLSchema#"


def get_ask_values(results):
    """Return the boolean values in the results of an ASK subscription."""
    assert results["head"] == {"vars": ["boolean"]}
    assert all(row["boolean"]["datatype"] == f"{XSD}boolean" for row in results["results"]["bindings"])
    return [row["boolean"] for row in values(results)]


def get_triples(results):
    """Return the sorted triples in the results of a CONSTRUCT or DESCRIBE subscription."""
    assert results["head"] == {"vars": ["subject", "predicate", "object"]}
    return sorted(" ".join(row.values()).replace("http://localhost/", "") for row in values(results))


def test_ask_subscription_notifies_only_when_its_value_flips(subscriber, sparql):
    first = subscriber.subscribe("ASK { <a> <p> ?o }")
    assert (get_ask_values(first["addedResults"]), get_ask_values(first["removedResults"])) == (["false"], [])

    for text in ("INSERT DATA { <a> <p> 1 }", "INSERT DATA { <a> <p> 2 }", "DELETE DATA { <a> <p> 1 }"):
        sparql.update(text)
    sparql.update("CLEAR DEFAULT")
    flips = [message["notification"] for message in subscriber.all_so_far()]
    assert [(get_ask_values(flip["addedResults"]), get_ask_values(flip["removedResults"])) for flip in flips] == [
        (["true"], ["false"]),
        (["false"], ["true"]),
    ]


def test_construct_subscription_notifies_each_triple_once(subscriber, sparql):
    sparql.update("INSERT DATA { <a> <p> <b> }")
    first = subscriber.subscribe("CONSTRUCT { ?s <likes> <all>, ?o } WHERE { ?s <p> ?o }")
    assert get_triples(first["addedResults"]) == ["a likes all", "a likes b"]

    sparql.update("INSERT DATA { <a> <p> <c> }")
    sparql.update("DELETE DATA { <a> <p> <b> }")
    second, third = subscriber.notification(), subscriber.notification()
    assert (get_triples(second["addedResults"]), get_triples(second["removedResults"])) == (["a likes c"], [])
    assert (get_triples(third["addedResults"]), get_triples(third["removedResults"])) == ([], ["a likes b"])


def test_describe_subscription_notifies_the_triples_of_the_resource(subscriber, sparql):
    sparql.update("INSERT DATA { <a> <p> <b> . <c> <p> <a> }")
    first = subscriber.subscribe("DESCRIBE <a>")
    assert get_triples(first["addedResults"]) == ["a p b"]

    sparql.update("DELETE DATA { <a> <p> <b> }; INSERT DATA { <a> <q> <d> . <x> <q> <d> }")
    second = subscriber.notification()
    assert (get_triples(second["addedResults"]), get_triples(second["removedResults"])) == (
        ["a q d"],
        ["a p b"],
    )


def test_duplicate_rows_are_added_and_removed_individually(subscriber, sparql):
    sparql.update("INSERT DATA { <a> <p> 'x' . <b> <p> 'x' }")
    first = subscriber.subscribe("SELECT ?o { ?s <p> ?o }")
    assert values(first["addedResults"]) == [{"o": "x"}, {"o": "x"}]

    sparql.update("INSERT DATA { <c> <p> 'x' }")
    sparql.update("DELETE DATA { <a> <p> 'x' . <b> <p> 'x' }")
    second, third = subscriber.notification(), subscriber.notification()
    assert (values(second["addedResults"]), values(second["removedResults"])) == ([{"o": "x"}], [])
    assert (values(third["addedResults"]), values(third["removedResults"])) == ([], [{"o": "x"}] * 2)


def test_distinct_subscription_ignores_duplicate_rows(subscriber, sparql):
    subscriber.subscribe("SELECT DISTINCT ?o { ?s <p> ?o }")
    sparql.update("INSERT DATA { <a> <p> 'x' }")
    sparql.update("INSERT DATA { <b> <p> 'x' }")
    sparql.update("DELETE DATA { <a> <p> 'x' }")

    [notified] = subscriber.all_so_far()
    assert values(notified["notification"]["addedResults"]) == [{"o": "x"}]


def test_row_omits_an_unbound_variable_and_is_replaced_when_it_is_bound(subscriber, sparql):
    sparql.update("INSERT DATA { <a> <p> 'x' }")
    first = subscriber.subscribe("SELECT ?o ?n { ?s <p> ?o OPTIONAL { ?s <n> ?n } }")
    assert values(first["addedResults"]) == [{"o": "x"}]

    sparql.update("INSERT DATA { <a> <n> 'y' }")
    second = subscriber.notification()
    assert values(second["addedResults"]) == [{"o": "x", "n": "y"}]
    assert values(second["removedResults"]) == [{"o": "x"}]


def test_aggregate_change_removes_the_old_row_and_adds_the_new_row(subscriber, sparql):
    subscriber.subscribe("SELECT (COUNT(*) AS ?n) { ?s <p> ?o }")
    sparql.update("INSERT DATA { <a> <p> 1, 2 }")

    notified = subscriber.notification()
    assert values(notified["addedResults"]) == [{"n": "2"}]
    assert values(notified["removedResults"]) == [{"n": "0"}]


def test_notification_encodes_literals_iris_and_blank_nodes_as_sparql_results_json(subscriber, sparql):
    subscriber.subscribe("SELECT ?o { <a> <p> ?o }")
    sparql.update("INSERT DATA { <a> <p> 'x', 'x'@EN, 1, <i>, _:b }")

    added = subscriber.notification()["addedResults"]["results"]["bindings"]
    terms = {row["o"]["type"] + row["o"].get("datatype", "") + row["o"].get("xml:lang", ""): row["o"] for row in added}
    assert terms.pop("bnode")["value"]
    assert terms == {
        "literal": {"type": "literal", "value": "x"},
        "literalen": {"type": "literal", "value": "x", "xml:lang": "en"},
        f"literal{XSD}integer": {"type": "literal", "value": "1", "datatype": f"{XSD}integer"},
        "uri": {"type": "uri", "value": "http://localhost/i"},
    }


@pytest.mark.parametrize("graphs", ["http://ex/g", ["http://ex/g"]])
def test_default_graph_uri_sets_the_default_graph_of_a_subscription(subscriber, sparql, graphs):
    """sepy sends a string instead of an array."""
    sparql.update("INSERT DATA { <a> <p> 'default' GRAPH <http://ex/g> { <a> <p> 'g' } }")
    first = subscriber.subscribe("SELECT ?o FROM <http://ex/h> { ?s <p> ?o }", **{"default-graph-uri": graphs})
    assert values(first["addedResults"]) == [{"o": "g"}]

    sparql.update("INSERT DATA { <a> <p> 'default 2' GRAPH <http://ex/h> { <a> <p> 'h' } }")
    sparql.update("INSERT DATA { GRAPH <http://ex/g> { <b> <p> 'g 2' } }")
    [notified] = subscriber.all_so_far()
    assert values(notified["notification"]["addedResults"]) == [{"o": "g 2"}]


@pytest.mark.parametrize("graphs", ["http://ex/g", ["http://ex/g", "http://ex/none"]])
def test_named_graph_uri_sets_the_named_graphs_of_a_subscription(subscriber, sparql, graphs):
    subscriber.subscribe("SELECT ?g ?o { GRAPH ?g { ?s <p> ?o } }", **{"named-graph-uri": graphs})
    sparql.update("INSERT DATA { GRAPH <http://ex/h> { <a> <p> 'h' } }")
    sparql.update("INSERT DATA { GRAPH <http://ex/g> { <a> <p> 'g' } }")

    [notified] = subscriber.all_so_far()
    assert values(notified["notification"]["addedResults"]) == [{"g": "http://ex/g", "o": "g"}]


def test_equal_queries_over_different_datasets_are_evaluated_separately(subscriber, sparql):
    """SEPA's engine shares subscriptions by their text alone."""
    plain = subscriber.subscribe("SELECT ?o { ?s <p> ?o }")
    graph = subscriber.subscribe("SELECT ?o { ?s <p> ?o }", **{"default-graph-uri": "http://ex/g"})
    sparql.update("INSERT DATA { <a> <p> 'default' }")
    sparql.update("INSERT DATA { GRAPH <http://ex/g> { <a> <p> 'g' } }")

    first, second = subscriber.notification(), subscriber.notification()
    assert (first["spuid"], values(first["addedResults"])) == (plain["spuid"], [{"o": "default"}])
    assert (second["spuid"], values(second["addedResults"])) == (graph["spuid"], [{"o": "g"}])


def test_subscription_resolves_relative_iris_and_prefixes_like_an_update(subscriber, sparql):
    subscriber.subscribe("SELECT ?o { <a> rdf:type ?o }")
    sparql.update("INSERT DATA { <http://localhost/a> a <B> }")

    assert values(subscriber.notification()["addedResults"]) == [{"o": "http://localhost/B"}]


@pytest.mark.slow
def test_update_of_10000_rows_produces_one_notification(subscriber, sparql):
    """See lunora PR#407."""
    rows = " ".join(f"<s{number}> <p> {number} ." for number in range(10_000))
    subscriber.subscribe("SELECT ?s ?o { ?s <p> ?o }")
    sparql.update(f"INSERT DATA {{ {rows} }}")
    sparql.update("DELETE WHERE { ?s <p> ?o }")

    insertion, deletion = [message["notification"] for message in subscriber.all_so_far()]
    assert len(insertion["addedResults"]["results"]["bindings"]) == 10_000
    assert len(insertion["removedResults"]["results"]["bindings"]) == 0
    assert bag(insertion["addedResults"]) == bag(deletion["removedResults"])


def test_update_that_leaves_the_results_unchanged_sends_no_notification(subscriber, sparql):
    sparql.update("INSERT DATA { <a> <p> 1 }")
    subscriber.subscribe("SELECT ?s ?o { ?s <p> ?o }")
    for text in (
        "INSERT DATA { <a> <p> 1 }",
        "DELETE DATA { <a> <p> 2 }",
        "INSERT DATA { <a> <q> 1 }",
        "INSERT DATA { <b> <p> 1 }; DELETE DATA { <b> <p> 1 }",
        "INSERT DATA { GRAPH <g> { <a> <p> 2 } }",
        "",
    ):
        sparql.update(text)
    assert sparql.post_update("INSERT DATA { <b> <p> 1 }; CREATE GRAPH <g>").status_code == 400

    assert subscriber.all_so_far() == []
