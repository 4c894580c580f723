"""With a remote store, an update reevaluates only the subscriptions that it can affect, and misses none."""

from __future__ import annotations

import json
from collections import Counter

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from support.examples import examples
from support.remotes import remote_core
from support.sparql_strategies import (
    GRAPHS,
    PROLOGUE,
    data_blocks,
    queries,
    triples,
    update_templates,
    updates,
    withs,
)
from support.stores import EX

from triplewire.broker.errors import BrokerError, EndpointError
from triplewire.broker.model import GraphStoreOperation, GraphStoreWrite, Query, SubscribeRequest, Update
from triplewire.spu.units.construct_template import StableBlankNodeConstruct

pytestmark = pytest.mark.slow
GRAPH_WRITES = st.builds(
    GraphStoreWrite,
    st.sampled_from(GraphStoreOperation),
    st.sampled_from([None, *(f"{EX}{graph[1:]}" for graph in GRAPHS)]),
    st.sampled_from(["", f"<{EX}a> <{EX}p> _:x .", f'_:x <{EX}p> "1" .']),
)
# Updates that change existing data, and queries that match it. Fully random ones rarely do.
EFFECTIVE_UPDATES = st.one_of(
    st.builds("DELETE {{ {0} }} WHERE {{ {0} }}".format, update_templates),
    st.builds("{}DELETE {{ ?s ?p ?o }} WHERE {{ ?s ?p ?o . {} }}".format, withs, triples),
    st.builds("{}DELETE {{ ?s :p ?o }} INSERT {{ ?o :q ?s }} WHERE {{ ?s :p ?o }}".format, withs),
    st.builds("INSERT {{ {} }} WHERE {{ ?s ?p ?o BIND(:c AS ?x) }}".format, update_templates),
    st.builds("DELETE DATA {{ {} }}".format, data_blocks(blanks=False)),
).map(PROLOGUE.__add__)
REQUEST_LISTS = st.lists(
    st.one_of(EFFECTIVE_UPDATES.map(Update), EFFECTIVE_UPDATES.map(Update), updates.map(Update), GRAPH_WRITES),
    min_size=3,
    max_size=8,
)
MATCHING_QUERIES = st.builds(
    "{}SELECT * {{ {} {{ {} }} }}".format,
    st.just(PROLOGUE),
    st.sampled_from(["", "GRAPH :g", "GRAPH ?g"]),
    triples,
)
QUERIES = st.lists(st.one_of(MATCHING_QUERIES, MATCHING_QUERIES, queries), min_size=6, max_size=12)
HYPOTHESIS_SETTINGS = settings(max_examples=examples(30), deadline=None, suppress_health_check=list(HealthCheck))


@pytest.fixture(scope="module")
def connect(oxigraph):
    """Provide a factory that empties the endpoint and returns a store and a core for it."""
    stores = []

    def core(**config):
        store, core = remote_core(oxigraph.query, oxigraph.update, **config)
        stores.append(store)
        store.apply_update(Update("DROP ALL"))
        return store, core

    yield core
    for store in stores:
        store.close()


def record_queries(store):
    """Return a list that collects the queries that the store evaluates from now on."""
    sent_queries = []
    evaluate = store.evaluate

    def record_and_evaluate(query, given=None):
        sent_queries.append(query.sparql)
        return evaluate(query, given)

    store.evaluate = record_and_evaluate
    return sent_queries


def subscribe(core, text, subscriber=1):
    ((_, notification),) = core.execute_request(SubscribeRequest(Query(text), subscriber)).subscriber_messages
    return notification


# --- correctness ---


def evaluate_fresh(store, query):
    construct = StableBlankNodeConstruct.from_query(query)
    return (store.evaluate(query) if construct is None else construct.evaluate(store)).bag()


@pytest.mark.parametrize(
    "config",
    [
        {},
        {"endpoint_separate_graphs": True},
        {"endpoint_separate_graphs": True, "endpoint_evaluations": 0},
        {"endpoint_separate_graphs": True, "endpoint_evaluations": 0, "endpoint_solutions": 2},
    ],
)
@pytest.mark.hypothesis
def test_initial_results_plus_notifications_equal_a_fresh_evaluation(connect, config):
    store, core = connect(**config)

    @HYPOTHESIS_SETTINGS
    @given(st.lists(data_blocks(), min_size=2, max_size=6), QUERIES, REQUEST_LISTS)
    def run(data, texts, changes):
        core.execute_request(Update("DROP ALL"))
        for block in data:
            core.execute_request(Update(f"{PROLOGUE} INSERT DATA {{ {block} }}"))
        bags = {}
        for text in texts:
            try:
                notification = subscribe(core, text)
            except BrokerError:
                continue  # a random text that Oxigraph rejects
            bags[notification.spuid] = (Query(text), Counter(notification.delta.added))
        for change in changes:
            try:
                messages = core.execute_request(change).subscriber_messages
            except BrokerError:
                messages = ()
            for _, notification in messages:
                query, bag = bags[notification.spuid]
                bags[notification.spuid] = query, notification.delta.apply(bag)
            for query, bag in bags.values():
                assert bag == evaluate_fresh(store, query), query.sparql
        core._subscriptions.remove_subscriber(1)

    run()


# --- number of evaluations ---

SENSORS = 200
UPDATES = {
    "insert": "INSERT DATA {{ <urn:s{sensor}> <urn:value> {number} }}",
    "set": "DELETE {{ <urn:s{sensor}> <urn:value> ?o }} INSERT {{ <urn:s{sensor}> <urn:value> {number} }} "
    "WHERE {{ OPTIONAL {{ <urn:s{sensor}> <urn:value> ?o }} }}",
    "by name": "DELETE {{ ?s <urn:value> ?o }} INSERT {{ ?s <urn:value> {number} }} "
    "WHERE {{ ?s <urn:name> 'sensor {sensor}' OPTIONAL {{ ?s <urn:value> ?o }} }}",
}


def subscribe_to_sensors(connect, **config):
    store, core = connect(endpoint_separate_graphs=True, **config)
    names = " . ".join(f"<urn:s{number}> <urn:name> 'sensor {number}'" for number in range(SENSORS))
    core.execute_request(Update(f"INSERT DATA {{ {names} }}"))
    notifications = [subscribe(core, f"SELECT ?o {{ <urn:s{number}> <urn:value> ?o }}") for number in range(SENSORS)]
    return core, [notification.spuid for notification in notifications], record_queries(store)


def test_update_reevaluates_only_the_affected_subscription(connect):
    """If the text matches all subscriptions, one more query finds the affected sensor."""
    core, spuids, sent_queries = subscribe_to_sensors(connect)
    for number, (kind, text) in enumerate(UPDATES.items(), 1):
        sensor = 7 * number
        outcome = core.execute_request(Update(text.format(sensor=sensor, number=number)))
        assert [notification.spuid for _, notification in outcome.subscriber_messages] == [spuids[sensor]]
        assert outcome.update_result.delta is None, "the exact change is not known"
        assert outcome.update_result.notification_count == 1
        assert len(sent_queries) == (2 if kind == "by name" else 1)
        sent_queries.clear()
    core.execute_request(Update("INSERT DATA { <urn:s1> <urn:other> 1 }"))
    assert sent_queries == []


def test_update_with_too_many_where_solutions_reevaluates_all_possibly_affected_subscriptions(connect):
    core, _, sent_queries = subscribe_to_sensors(connect, endpoint_solutions=10)
    everywhere = "INSERT { ?s <urn:value> 0 } WHERE { ?s <urn:name> ?n }"
    assert len(core.execute_request(Update(everywhere)).subscriber_messages) == SENSORS
    assert len(sent_queries) == SENSORS + 1
    core, _, sent_queries = subscribe_to_sensors(connect, endpoint_routing=False)
    core.execute_request(Update("INSERT DATA { <urn:s1> <urn:other> 1 }"))
    assert len(sent_queries) in {SENSORS, SENSORS + 1}


# --- failures ---


def test_subscriptions_a_failed_update_may_have_affected_are_reevaluated_at_the_next_update(stub):
    """The update may have been applied after all. Beyond the limit, every subscription is checked."""
    store, core = remote_core(f"{stub.url}/q", f"{stub.url}/u", endpoint_recheck_patterns=2)
    for name in "abc":
        subscribe(core, f"SELECT ?x {{ <urn:{name}> <urn:p> ?x }}")
    normal_response, sent_queries = stub.answer, record_queries(store)

    def send_failing_update(text):
        stub.answer = (500, "text/plain", "no")
        with pytest.raises(EndpointError):
            core.execute_request(Update(text))
        stub.answer = normal_response
        sent_queries.clear()

    send_failing_update("INSERT DATA { <urn:a> <urn:p> 1 }")
    core.execute_request(Update("INSERT DATA { <urn:b> <urn:p> 1 }"))
    assert [text[13:18] for text in sent_queries] == ["urn:a", "urn:b"]
    sent_queries.clear()
    core.execute_request(Update("INSERT DATA { <urn:b> <urn:p> 1 }"))
    assert len(sent_queries) == 1, "once is enough"
    send_failing_update("INSERT DATA { <urn:a> <urn:p> 1, 2, 3 }")
    core.execute_request(Update("INSERT DATA { <urn:x> <urn:p> 1 }"))
    assert len(sent_queries) == 3
    store.close()


def test_affected_subscriptions_are_found_from_the_update_text_if_querying_its_where_fails(stub):
    store, core = remote_core(f"{stub.url}/q", f"{stub.url}/u", endpoint_evaluations=0)
    subscribe(core, "SELECT ?x { <urn:a> <urn:p> ?x }")
    initial_results = json.loads(stub.answer[2])
    sent_queries = record_queries(store)
    stub.answer = (200, "application/sparql-results+json", "this is no answer")
    with pytest.raises(BrokerError):
        store.evaluate(Query("SELECT ?x { ?s ?p ?x }"))
    sent_queries.clear()
    outcome = core.execute_request(Update("DELETE { ?s <urn:p> ?o } WHERE { ?s <urn:p> ?o }"))
    assert ["DISTINCT" in text for text in sent_queries] == [True, False]
    assert initial_results["results"]["bindings"], "the subscription had an answer, and has ended with an error"
    assert outcome.update_result.notification_count == 1
    store.close()
