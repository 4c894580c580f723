"""Bugs in subscriptions that users reported for other brokers. A comment above each test names the report."""

from __future__ import annotations

import threading
from urllib.parse import quote

import psutil
import pytest
from support.raw import RawHttpConnection
from support.sparql import Sparql
from support.subscriber import Subscriber, bag, fold, values

STORE, TURTLE = "/rdf-graph-store", {"Content-Type": "text/turtle"}


@pytest.fixture(autouse=True)
def empty_dataset(sparql):
    """Empty the dataset."""
    sparql.update("DROP ALL")


@pytest.fixture
def subscriber(broker):
    """A connection to the module's broker."""
    with Subscriber(broker.ws) as client:
        yield client


def get_notifications(subscriber):
    """Return the notifications that the subscriber has received so far."""
    return [message["notification"] for message in subscriber.all_so_far()]


# vaimee/SEPA#32
def test_binding_an_optional_variable_replaces_the_row_without_it(sparql, subscriber):
    query = """SELECT * WHERE { ?person a <Person> OPTIONAL { ?person <name> ?name }
      OPTIONAL { ?person <age> ?age } OPTIONAL { ?person <mail> ?mail } }"""
    notifications = [subscriber.subscribe(query)]
    sparql.update("INSERT DATA { <anna> a <Person> ; <name> 'Anna' }")
    sparql.update("INSERT DATA { <anna> <mail> 'a@example.org' }")
    notifications += get_notifications(subscriber)

    assert len(notifications) == 3
    anna = {"person": "http://localhost/anna", "name": "Anna"}
    assert values(notifications[1]["addedResults"]) == [anna]
    assert values(notifications[2]["removedResults"]) == [anna]
    assert values(notifications[2]["addedResults"]) == [anna | {"mail": "a@example.org"}]
    assert fold(notifications) == bag(sparql.query(query).json())


# vaimee/SEPA#68
def test_subscriber_is_notified_of_changes_in_the_default_graph(sparql, subscriber):
    subscriber.subscribe("SELECT ?v { <sensor> <value> ?v }")
    for value in (1, 2):
        sparql.update(
            f"DELETE {{ <sensor> <value> ?old }} INSERT {{ <sensor> <value> {value} }}"
            " WHERE { OPTIONAL { <sensor> <value> ?old } }"
        )

    assert [values(notification["addedResults"]) for notification in get_notifications(subscriber)] == [
        [{"v": "1"}],
        [{"v": "2"}],
    ]


# vaimee/SEPA#94
def test_ask_subscription_notifies_when_its_value_flips(sparql, subscriber):
    assert values(subscriber.subscribe("ASK { <a> <p> ?o }")["addedResults"]) == [{"boolean": "false"}]
    sparql.update("INSERT DATA { <a> <p> 1 }")
    sparql.update("DELETE DATA { <a> <p> 1 }")

    flips = [
        (values(notification["removedResults"]), values(notification["addedResults"]))
        for notification in get_notifications(subscriber)
    ]
    false, true = [{"boolean": "false"}], [{"boolean": "true"}]
    assert flips == [(false, true), (true, false)]


# vaimee/SEPA#42
@pytest.mark.slow
def test_thousand_equal_subscriptions_share_one_evaluation(sparql, subscriber, broker):
    query = "SELECT ?o { <shared> <p> ?o }"
    for _ in range(1000):
        subscriber.say({"subscribe": {"sparql": query}})
    spuids = {subscriber.notification()["spuid"] for _ in range(1000)}
    assert len(spuids) == 1000
    assert (sparql.health()["units"], sparql.health()["subscriptions"]) == (1, 1000)

    sparql.update("INSERT DATA { <shared> <p> 1 }")
    notifications = get_notifications(subscriber)
    assert {notification["spuid"] for notification in notifications} == spuids
    assert {notification["sequence"] for notification in notifications} == {1}


# vaimee/SEPA#64
def test_delete_insert_without_a_where_clause_is_a_syntax_error(sparql, subscriber):
    subscriber.subscribe("SELECT * { ?s ?p ?o }")
    response = sparql.post_update("DELETE { <a> <p> ?old }\nINSERT { <a> <p> 'new' }")

    assert response.status_code == 400
    assert response.json()["error"] == "parsing failed"
    assert "add WHERE" in response.json()["error_description"]
    assert get_notifications(subscriber) == []


# vaimee/SEPA#20
@pytest.mark.slow
def test_abandoned_result_streams_do_not_leak_memory(sparql, broker):
    digits = "{ 0 1 2 3 4 5 6 7 8 9 }"
    query = quote(f"SELECT * {{ {' '.join(f'VALUES ?{name} {digits}' for name in 'abcde')} }}")
    process = psutil.Process(broker.process.pid)
    sizes = []
    for number in range(100):
        with RawHttpConnection(broker.http) as raw:
            raw.send(f"GET /query?query={query} HTTP/1.1\r\nHost: x\r\n\r\n")
            assert raw.line() == b"HTTP/1.1 200 OK\r\n"
        if number in {19, 99}:
            sparql.wait_for_health(reading=0)
            sizes.append(process.memory_info().rss)

    assert sizes[1] - sizes[0] < 16 * 1024 * 1024


# eclipse-rdf4j/rdf4j#431
@pytest.mark.slow
@pytest.mark.parametrize(
    "change",
    [
        lambda client: client.update("INSERT DATA { GRAPH <g> { <a> <p> 'new' } }"),
        lambda client: client.update("DELETE WHERE { GRAPH <g> { ?s ?p ?o } }"),
        lambda client: client.update("CLEAR GRAPH <g>"),
        lambda client: client.update("CLEAR NAMED"),
        lambda client: client.update("CLEAR ALL"),
        lambda client: client.update("DROP GRAPH <g>"),
        lambda client: client.update("DROP ALL"),
        lambda client: client.update("COPY <other> TO <g>"),
        lambda client: client.update("MOVE <other> TO <g>"),
        lambda client: client.update("MOVE <g> TO <other>"),
        lambda client: client.update("ADD <other> TO <g>"),
        lambda client: client.http.put(
            STORE, params={"graph": "http://localhost/g"}, content="<s> <p> 2.", headers=TURTLE
        ),
        lambda client: client.http.post(
            STORE, params={"graph": "http://localhost/g"}, content="<s> <p> 2.", headers=TURTLE
        ),
        lambda client: client.http.delete(STORE, params={"graph": "http://localhost/g"}),
    ],
)
def test_every_update_and_graph_store_operation_produces_one_notification(sparql, subscriber, change):
    query = "SELECT ?s ?o { GRAPH <g> { ?s <p> ?o } }"
    sparql.update("INSERT DATA { GRAPH <g> { <a> <p> 'old' } GRAPH <other> { <b> <p> 'other' } }")
    notifications = [subscriber.subscribe(query)]
    change(sparql)
    notifications += get_notifications(subscriber)

    assert len(notifications) == 2
    assert fold(notifications) == bag(sparql.query(query).json())


# clockworklabs/SpacetimeDB#4944
@pytest.mark.slow
def test_resubscribing_during_updates_starts_from_complete_results(sparql, broker):
    query = "SELECT ?o { <a> <p> ?o }"
    disconnect_now, done = threading.Event(), threading.Event()

    def publish():
        with Sparql(broker.http) as client:
            for number in range(300):
                client.update(f"INSERT DATA {{ <a> <p> {number} }}; DELETE DATA {{ <a> <p> {number - 5} }}")
                if number % 30 == 0:
                    disconnect_now.set()
        done.set()
        disconnect_now.set()

    publishing = threading.Thread(target=publish)
    publishing.start()
    while True:
        subscriber = Subscriber(broker.ws)
        notifications = [subscriber.subscribe(query)]
        if done.is_set():
            break
        disconnect_now.wait()
        disconnect_now.clear()
        subscriber.cut()
    publishing.join()
    notifications += get_notifications(subscriber)
    subscriber.close()

    assert fold(notifications) == bag(sparql.query(query).json())
    sparql.wait_for_health(subscriptions=0)


# anolilab/lunora PR#407
def test_update_of_every_row_sends_one_notification_about_twice_the_size_of_the_results(sparql, subscriber):
    query = "SELECT ?s ?o { ?s <p> ?o }"
    sparql.update("INSERT DATA { " + " ".join(f"<s{number}> <p> {number} ." for number in range(100)) + " }")
    snapshot = len(str(subscriber.subscribe(query)))
    sparql.update("DELETE { ?s <p> ?o } INSERT { ?s <p> ?n } WHERE { ?s <p> ?o BIND(?o + 100 AS ?n) }")

    [notification] = get_notifications(subscriber)
    assert len(values(notification["addedResults"])) == len(values(notification["removedResults"])) == 100
    assert len(str(notification)) < 2.1 * snapshot


# ruby-rdf/sparql#14
def test_construct_creates_one_blank_node_for_each_solution(sparql, subscriber):
    sparql.update("INSERT DATA { <a> <given> 'A' ; <family> 'B' . <c> <given> 'C' ; <family> 'D' }")
    query = "CONSTRUCT { ?s <name> _:n . _:n <g> ?g ; <f> ?f } WHERE { ?s <given> ?g ; <family> ?f }"
    rows = values(subscriber.subscribe(query)["addedResults"])

    assert len(rows) == 6
    nodes = {row["object"] for row in rows if row["predicate"].endswith("/name")}
    assert len(nodes) == 2
    for node in nodes:
        texts = {row["object"] for row in rows if row["subject"] == node}
        assert texts in ({"A", "B"}, {"C", "D"})
    assert sparql.query(query, accept="application/n-triples").text.count("_:") == 6
