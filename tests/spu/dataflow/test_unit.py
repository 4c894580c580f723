"""One SPU for a plan gives each instance the same changes as a separate evaluation."""

from __future__ import annotations

from collections import Counter
from functools import partial

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from support.counting_core import CountingCore
from support.examples import examples
from support.plans import plan_text
from support.sparql_strategies import PROLOGUE, data_blocks, updates
from support.stores import embedded

from triplewire.broker.config import LimitsConfig, SparqlConfig
from triplewire.broker.engine.core import Core
from triplewire.broker.engine.subscriptions import SubscriptionRegistry
from triplewire.broker.errors import BrokerError
from triplewire.broker.model import Query, SubscribeRequest, Update
from triplewire.spu.analysis.analysis import analyze_query

SPARQL = SparqlConfig()
ANALYSE = partial(analyze_query, base_iri=SPARQL.base_iri, prefixes=SPARQL.prefixes)
A, B, C, P, Q = (f"<http://example.org/{name}>" for name in "abcpq")
SHAPES = [
    "SELECT ?o {{ {x} :p ?o }}",
    "SELECT ?s {{ ?s :p {x} }}",
    "SELECT ?s ?o {{ ?s {y} ?o . ?s :q {x} }}",
    "SELECT ?o {{ {x} :p ?m . ?m :q ?o }}",
    "SELECT ?s ?n {{ ?s :p {x} OPTIONAL {{ ?s :q ?n }} }}",
    "SELECT DISTINCT ?s {{ ?s :p {x} ; :q ?n }}",
    "SELECT ?s {{ ?s :p {x} FILTER NOT EXISTS {{ ?s :q ?n }} }}",
    "SELECT ?s {{ ?s :p {x} MINUS {{ ?s :q ?n }} }}",
    "SELECT ?s ?k {{ {{ ?s :p {x} }} {{ ?s :q ?n BIND(STR(?n) AS ?k) }} }}",
    "SELECT ?s ?g {{ GRAPH ?g {{ ?s :p {x} }} }}",
    "SELECT ?s ({x} AS ?const) {{ ?s :p {x} }}",
    "SELECT ?n {{ ?s :p {x} . ?s :q ?n }}",
    "SELECT * {{ ?s :p {x} . {{ ?s :q ?n }} UNION {{ ?n :q ?s }} }}",
]
terms = st.sampled_from([A, B, C, '"1"', "1"])
cases = st.builds(
    lambda shape, x, y: PROLOGUE + shape.format(x=x, y=y),
    st.sampled_from(SHAPES),
    terms,
    st.sampled_from([P, Q]),
)
rows = st.builds("{} {} {}".format, st.sampled_from([A, B, C, "_:x"]), st.sampled_from([P, Q]), terms | st.just("_:x"))
changes = st.one_of(
    updates,
    rows.map(lambda row: f"{PROLOGUE} INSERT DATA {{ {row} }}"),
    rows.map(lambda row: f"{PROLOGUE} INSERT DATA {{ GRAPH :g {{ {row} }} }}"),
    st.sampled_from([P, Q]).map(
        lambda p: f"{PROLOGUE} DELETE {{ ?s {p} ?o }} WHERE {{ SELECT * {{ ?s {p} ?o }} LIMIT 1 }}"
    ),
    st.sampled_from([A, B, C]).map(
        lambda s: f"{PROLOGUE} DELETE {{ {s} ?p ?o }} INSERT {{ {s} :p ?s }} WHERE {{ {s} ?p ?o . ?s ?r ?o }}"
    ),
)


@pytest.mark.slow
@settings(max_examples=examples(300), deadline=None, suppress_health_check=list(HealthCheck))
@given(
    st.lists(data_blocks(), max_size=3),
    st.lists(cases, min_size=1, max_size=8),
    st.lists(changes, min_size=1, max_size=5),
)
def test_each_instance_gets_the_changes_of_its_own_query(data, texts, updates_):
    store = embedded()
    core = Core(store, SubscriptionRegistry(LimitsConfig(), analyze_query=ANALYSE))
    for block in data:
        core.execute_request(Update(f"{PROLOGUE} INSERT DATA {{ {block} }}"))
    bags, texts_by_spuid = {}, {}
    for text in texts:
        ((_, first),) = core.execute_request(SubscribeRequest(Query(text), 1)).subscriber_messages
        bags[first.spuid], texts_by_spuid[first.spuid] = Counter(first.delta.added), text
    for text in updates_:
        try:
            messages = core.execute_request(Update(text)).subscriber_messages
        except BrokerError:
            messages = ()
        notified = set()
        for _, message in messages:
            assert message.delta
            assert message.spuid not in notified
            notified.add(message.spuid)
            assert not message.delta.added & message.delta.removed
            assert not message.delta.removed - bags[message.spuid]
            bags[message.spuid] = message.delta.apply(bags[message.spuid])
        for spuid, bag in bags.items():
            assert bag == store.evaluate(Query(texts_by_spuid[spuid])).bag(), texts_by_spuid[spuid]


@pytest.mark.parametrize("shape", SHAPES)
def test_typical_queries_that_differ_only_in_constants_share_one_evaluator(shape):
    assert plan_text(shape.format(x=A, y=P)).plan == plan_text(shape.format(x=B, y=P)).plan


def test_subscriptions_differing_in_a_constant_share_one_evaluator_until_the_last_ends():
    subscriptions = SubscriptionRegistry(LimitsConfig(), analyze_query=ANALYSE)
    core = Core(embedded(), subscriptions)
    spuids = []
    for number in (*range(50), 7):
        ((_, first),) = core.execute_request(
            SubscribeRequest(Query(f"{PROLOGUE} SELECT ?s {{ ?s :p <urn:{number}> }}"), number)
        ).subscriber_messages
        spuids.append((number, first.spuid))
    assert (len(subscriptions), subscriptions.query_group_count) == (51, 1)
    messages = core.execute_request(
        Update(f"{PROLOGUE} INSERT DATA {{ :s :p <urn:7> . :s :p <urn:70> }}")
    ).subscriber_messages
    assert [subscriber for subscriber, _ in messages] == [7, 7]
    for number, spuid in spuids:
        subscriptions.unsubscribe(spuid, number)
    assert (len(subscriptions), subscriptions.query_group_count) == (0, 0)
    assert not core.execute_request(Update(f"{PROLOGUE} INSERT DATA {{ :t :p <urn:7> }}")).subscriber_messages


def test_update_of_500_subjects_notifies_all_500_added_or_removed_rows():
    core = Core(embedded(), SubscriptionRegistry(LimitsConfig(), analyze_query=ANALYSE))
    core.execute_request(SubscribeRequest(Query(f"{PROLOGUE} SELECT ?s ?n {{ ?s :p {A} ; :q ?n }}"), 1))
    block = " ".join(f":s{i} :p {A} ; :q {i % 3} ." for i in range(500))
    ((_, message),) = core.execute_request(Update(f"{PROLOGUE} INSERT DATA {{ {block} }}")).subscriber_messages
    assert message.delta.added.total() == 500
    ((_, message),) = core.execute_request(Update(f"{PROLOGUE} DELETE WHERE {{ ?s :p {A} }}")).subscriber_messages
    assert message.delta.removed.total() == 500


@pytest.mark.slow
def test_update_with_100000_rows_takes_linear_time():
    """Quadratic work would hit the test's timeout."""
    core = Core(embedded(), SubscriptionRegistry(LimitsConfig(), analyze_query=ANALYSE))
    core.execute_request(SubscribeRequest(Query(f"{PROLOGUE} SELECT ?s ?o {{ ?s :p ?o }}"), 1))
    numbers = ",".join(map(str, range(100_000)))
    ((_, message),) = core.execute_request(Update(f"{PROLOGUE} INSERT DATA {{ :s :p {numbers} }}")).subscriber_messages
    assert message.delta.added.total() == 100_000


def test_rows_that_differ_only_in_unprojected_columns_cancel_out():
    core = Core(embedded(), SubscriptionRegistry(LimitsConfig(), analyze_query=ANALYSE))
    core.execute_request(Update(f"{PROLOGUE} INSERT DATA {{ :a :p {C} ; :q 1 . :b :p {C} }}"))
    core.execute_request(SubscribeRequest(Query(f"{PROLOGUE} SELECT ?n {{ ?s :p {C} . ?s :q ?n }}"), 1))
    assert not core.execute_request(
        Update(f"{PROLOGUE} DELETE DATA {{ :a :q 1 }} ; INSERT DATA {{ :b :q 1 }}")
    ).subscriber_messages
    ((_, message),) = core.execute_request(
        Update(f"{PROLOGUE} DELETE DATA {{ :b :q 1 }} ; INSERT DATA {{ :a :q 1, 2 }}")
    ).subscriber_messages
    assert (message.delta.added.total(), message.delta.removed.total()) == (1, 0)


def test_queries_that_share_a_plan_get_their_own_columns_and_rows():
    core = CountingCore([":a a :A ; :v 5", ":b a :B ; :v 5"])
    texts = [
        "SELECT ?s ?v { ?s a :A ; :v ?v FILTER(?v > 3) }",
        "SELECT ?v ?s { ?v a :A ; :v ?s FILTER(?s > 3) }",
        "SELECT ?x ?y { ?x a :B ; :v ?y FILTER(?y > 3) }",
        "PREFIX e: <http://example.org/> select ?x $y where{?x a e:A;e:v ?y.filter(?y>7.5)}",
    ]
    columns = {first.spuid: first.delta.vars for first in map(core.subscribe, texts)}
    assert list(columns.values()) == [("s", "v"), ("v", "s"), ("x", "y"), ("x", "y")]
    assert core.registry.query_group_count == 1
    assert len(core.update("INSERT DATA { :a :v 6 }")) == 2
    assert {
        message.spuid: message.delta.vars for message in core.update("INSERT DATA { :a :v 9 . :b :v 9 }")
    } == columns
    core.assert_results_are_current()
