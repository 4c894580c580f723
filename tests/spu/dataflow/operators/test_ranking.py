"""The operator for ORDER BY with LIMIT keeps valid top rows, and prefers those that subscribers have among ties."""

from __future__ import annotations

from collections import Counter
from contextlib import closing
from functools import partial

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from support.examples import examples
from support.limited_core import LimitedCore
from support.plans import find_label
from support.sparql_strategies import PROLOGUE
from support.stores import embedded

from triplewire.broker.config import LimitsConfig, SparqlConfig
from triplewire.broker.engine.core import Core
from triplewire.broker.engine.subscriptions import SubscriptionRegistry
from triplewire.broker.model import Query, SubscribeRequest, Update
from triplewire.spu.analysis.analysis import analyze_query

SPARQL = SparqlConfig()
ANALYSE = partial(analyze_query, base_iri=SPARQL.base_iri, prefixes=SPARQL.prefixes)
ORDERS = ["DESC(?v)", "ASC(?v)", "?v"]
PATTERNS = [
    "?s :value ?v",
    "?s :value ?v ; :in ?r",
    "?s :value ?v FILTER NOT EXISTS { ?s :off ?x }",
    "?s :in :hall ; :value ?v",
    "?s :next [ :value ?v ] FILTER(?v > 1)",
]
values = st.one_of(st.integers(0, 9), st.integers(0, 200), st.sampled_from(["2.5", "1e0", "'x'", "7.25"]))
blocks = st.lists(
    st.builds(":s{0} :value {1} ; :in {2}".format, st.integers(0, 30), values, st.sampled_from([":hall", ":attic"])),
    min_size=1,
    max_size=25,
).map(" . ".join)
changes = st.one_of(
    blocks.map("INSERT DATA {{ {} }}".format),
    blocks.map("DELETE DATA {{ {} }}".format),
    st.integers(0, 30).map(lambda s: f"INSERT DATA {{ :s{s} :off true }}"),
    st.integers(0, 30).map(lambda s: f"INSERT DATA {{ :s{s} :next :s{s // 2} }}"),
    st.builds(
        "DELETE {{ :s{0} :value ?v }} INSERT {{ :s{0} :value {1} }} WHERE {{ OPTIONAL {{ :s{0} :value ?v }} }}".format,
        st.integers(0, 30),
        values,
    ),
    st.just("DELETE WHERE { ?s :value ?v }"),
)


def assert_valid_top_rows(bag, text, order, limit, store):
    """Check that the rows exist, and have the same sort values as the top rows of a new evaluation."""
    fresh = store.evaluate(Query(f"{text} ORDER BY {order} LIMIT {limit}"))
    index = fresh.vars.index("v")
    assert not bag - store.evaluate(Query(text)).bag()
    assert Counter(row[index] for row in bag.elements()) == Counter(row[index] for row in fresh.rows)


@pytest.mark.slow
@settings(max_examples=examples(400), deadline=None, suppress_health_check=list(HealthCheck))
@given(
    blocks,
    st.sampled_from(PATTERNS),
    st.sampled_from(ORDERS),
    st.builds("{} OFFSET {}".format, st.integers(0, 6), st.sampled_from([0, 0, 1, 5])),
    st.lists(changes, min_size=1, max_size=8),
)
def test_notifications_add_up_to_valid_top_rows_after_every_update(data, pattern, order, limit, updates):
    text = f"{PROLOGUE} SELECT ?s ?v {{ {pattern} }}"
    store = embedded()
    core = Core(store, SubscriptionRegistry(LimitsConfig(), analyze_query=ANALYSE))
    core.execute_request(Update(f"{PROLOGUE} INSERT DATA {{ {data} }}"))
    query = Query(f"{text} ORDER BY {order} LIMIT {limit}")
    ((_, first),) = core.execute_request(SubscribeRequest(query, 1)).subscriber_messages
    bag = Counter(first.delta.added)
    for update in updates:
        for _, notification in core.execute_request(Update(f"{PROLOGUE} {update}")).subscriber_messages:
            assert not notification.delta.removed - bag
            bag = notification.delta.apply(bag)
        assert_valid_top_rows(bag, text, order, limit, store)
    ((_, late),) = core.execute_request(SubscribeRequest(query, 2)).subscriber_messages
    assert Counter(late.delta.added) == bag


@settings(max_examples=examples(200), deadline=None, suppress_health_check=list(HealthCheck))
@given(blocks, st.lists(changes, max_size=4))
def test_top_rows_loaded_before_later_updates_are_brought_up_to_date(data, updates):
    text = f"{PROLOGUE} SELECT ?s ?v {{ ?s :value ?v }}"
    with closing(LimitedCore()) as core:
        core.update(f"INSERT DATA {{ {data} }}")
        results = core.start(f"{text} ORDER BY DESC(?v) LIMIT 3", updates)
        assert_valid_top_rows(results.rows, text, "DESC(?v)", 3, core.store)
        assert core.get_label(results) == "sliced"


def test_new_row_that_ties_at_the_limit_does_not_displace_a_row_already_in_the_results():
    core = Core(embedded(), SubscriptionRegistry(LimitsConfig(), analyze_query=ANALYSE))
    some = " . ".join(f":s{number} :value 21" for number in range(200))
    core.execute_request(Update(f"{PROLOGUE} INSERT DATA {{ {some} . :top :value 30 }}"))
    query = Query(f"{PROLOGUE} SELECT ?s {{ ?s :value ?v }} ORDER BY DESC(?v) LIMIT 3")
    ((_, first),) = core.execute_request(SubscribeRequest(query, 1)).subscriber_messages
    assert first.delta.added.total() == 3
    assert not core.execute_request(
        Update(f"{PROLOGUE} INSERT DATA {{ :more :value 21 . :less :value 3 }}")
    ).subscriber_messages
    ((_, notification),) = core.execute_request(
        Update(f"{PROLOGUE} DELETE DATA {{ :top :value 30 }}")
    ).subscriber_messages
    assert (notification.delta.added.total(), notification.delta.removed.total()) == (1, 1)


@pytest.mark.parametrize("pattern", PATTERNS)
def test_query_with_order_by_and_limit_is_assigned_the_incremental_top_rows_evaluator(pattern):
    text = f"{PROLOGUE} SELECT ?s {{ {pattern} }} ORDER BY ?v LIMIT 2"
    assert find_label(text) == "sliced"


@pytest.mark.slow
@pytest.mark.parametrize("deleted_per_update", [2, 2500])
def test_top_rows_are_refilled_after_more_rows_were_deleted_than_the_operator_keeps(deleted_per_update):
    store = embedded()
    core = Core(store, SubscriptionRegistry(LimitsConfig(), analyze_query=ANALYSE))
    triples = [f":s{number} :value {number} ." for number in range(2600)]
    core.execute_request(Update(f"{PROLOGUE} INSERT DATA {{ {' '.join(triples)} }}"))
    query = Query(f"{PROLOGUE} SELECT ?v {{ ?s :value ?v }} ORDER BY ?v LIMIT 3")
    ((_, first),) = core.execute_request(SubscribeRequest(query, 1)).subscriber_messages
    bag = Counter(first.delta.added)
    for start in range(0, 2500, deleted_per_update):
        deleted = " ".join(triples[start : start + deleted_per_update])
        ((_, notification),) = core.execute_request(
            Update(f"{PROLOGUE} DELETE DATA {{ {deleted} }}")
        ).subscriber_messages
        bag = notification.delta.apply(bag)
        assert bag.total() == 3
    assert bag == store.evaluate(query).bag()
