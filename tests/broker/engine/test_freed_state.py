"""A query's state is freed with its last subscription, without waiting for the garbage collector."""

from __future__ import annotations

import gc
import weakref
from functools import partial
from random import Random

import pytest
from stress.campus.workload import SUBSCRIPTIONS, CampusWorkload, format_initial_data
from support.stores import embedded

from triplewire.broker.config import LimitsConfig, SparqlConfig
from triplewire.broker.engine.core import Core
from triplewire.broker.engine.subscriptions import SubscriptionRegistry
from triplewire.broker.model import Query, SubscribeRequest, SubscriberLeft, Update
from triplewire.spu.analysis.analysis import analyze_query

PROLOGUE = "PREFIX ex: <http://example.org/> PREFIX sosa: <http://www.w3.org/ns/sosa/> "


@pytest.fixture
def without_garbage_collector():
    gc.disable()
    yield
    gc.enable()


@pytest.mark.usefixtures("without_garbage_collector")
def test_no_kind_of_query_leaves_a_cycle_with_its_group_or_its_spu():
    config, workload = SparqlConfig(), CampusWorkload(Random(1), dict.fromkeys(range(2000), 0), 0)
    analyze = partial(analyze_query, base_iri=config.base_iri, prefixes=config.prefixes)
    registry = SubscriptionRegistry(LimitsConfig(), analyze_query=analyze)
    core = Core(embedded(), registry)
    core.execute_request(Update(PROLOGUE + format_initial_data()))
    references = {}
    for kind, text in zip(SUBSCRIPTIONS, workload.make_one_subscription_of_each_kind(), strict=True):
        ((_, initial),) = core.execute_request(SubscribeRequest(Query(PROLOGUE + text), 1)).subscriber_messages
        references[f"the group of {kind}"] = weakref.ref(registry.find_query_group(initial.spuid))
        references[f"the SPU of {kind}"] = weakref.ref(registry.find_query_group(initial.spuid).spu)
    for text in workload.make_updates(100):
        core.execute_request(Update(PROLOGUE + text))

    core.execute_request(SubscriberLeft(1))

    assert [name for name, reference in references.items() if reference() is not None] == []
