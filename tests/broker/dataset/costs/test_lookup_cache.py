"""The cache of lookups, against the plain store."""

from __future__ import annotations

import threading
from collections import Counter
from io import BytesIO
from itertools import product
from random import Random
from unittest import mock

import pyoxigraph
import pytest
from pyoxigraph import BlankNode, DefaultGraph, Literal, NamedNode, Quad, RdfFormat, Triple
from support.automation import AutomatedBroker
from support.stores import EX, PROLOGUE, create_small_query_evaluator, embedded

from triplewire.broker.dataset import current_store
from triplewire.broker.dataset.costs import churn, lookup_cache
from triplewire.broker.dataset.costs.churn import DeletedQuadTracker
from triplewire.broker.dataset.costs.lookup_cache import LookupCache
from triplewire.broker.dataset.offline import OfflineRdfLoader
from triplewire.broker.dataset.writes.delta_writer import write_delta
from triplewire.broker.errors import StoreError
from triplewire.broker.model import QuadDelta, Query, Update
from triplewire.broker.model.derived_graphs import INFERRED_GRAPH

A, B, P, Q, G = (NamedNode(EX + name) for name in "abpqg")
PADDED_ONE = Literal("01", datatype=Literal(1).datatype)  # matches 1 in the store
SUBJECTS = [A, B, BlankNode("n")]
OBJECTS = [A, Literal(1), Literal("one"), Triple(A, P, Literal(1))]
QUADS = [Quad(*terms) for terms in product(SUBJECTS, [P, Q], OBJECTS, [DefaultGraph(), G])]
PATTERNS = list(
    product(
        [None, *SUBJECTS],
        [None, P, Q],
        [None, *OBJECTS, PADDED_ONE, Triple(A, P, PADDED_ONE)],
        [None, DefaultGraph(), G, INFERRED_GRAPH],
    )
)
REPLACE = PROLOGUE + "DELETE {{ :a :p ?old }} INSERT {{ :a :p {} }} WHERE {{ OPTIONAL {{ :a :p ?old }} }}"


@pytest.fixture(params=[(1000, 50_000), (3, 100)], ids=["roomy", "tight"])
def eager_cache(request, monkeypatch):
    """Cache every pattern whose leading term has lost a quad."""
    monkeypatch.setattr(lookup_cache, "_MIN_DELETIONS_TO_CACHE", 1)
    monkeypatch.setattr(lookup_cache, "_MAX_QUADS_PER_PATTERN", request.param[0])
    monkeypatch.setattr(lookup_cache, "_MAX_CACHE_SIZE", request.param[1])


def check_patterns(dataset, patterns):
    for pattern in patterns:
        assert Counter(dataset.match_quads(*pattern)) == Counter(dataset.store.quads_for_pattern(*pattern)), pattern


def draw_delta(rng, store):
    quads = frozenset(rng.sample(QUADS, rng.randint(1, 5)))
    stored = frozenset(quad for quad in quads if quad in store)
    return QuadDelta(quads - stored, stored)


def replace_value(number):
    return QuadDelta(frozenset({Quad(A, P, Literal(number))}), frozenset({Quad(A, P, Literal(number - 1))}))


@pytest.mark.parametrize("quad_count", [10, 25, len(QUADS)])
def test_lookups_of_unchanged_terms_equal_the_store_with_few_and_many_matches(quad_count):
    dataset = embedded().dataset
    dataset.write_delta(QuadDelta(frozenset(Random(1).sample(QUADS, quad_count)), frozenset()))

    check_patterns(dataset, PATTERNS)


@pytest.mark.slow
@pytest.mark.usefixtures("eager_cache")
@pytest.mark.parametrize("role", ["volatile", "journal", "follower"])
@pytest.mark.parametrize("seed", range(3))
def test_lookups_equal_the_store_after_every_kind_of_write(seed, role, tmp_path):
    rng = Random(seed)
    patterns = rng.sample(PATTERNS, 60)
    store = embedded(data=str(tmp_path) if role == "journal" else "")
    dataset = store.dataset

    def write(delta):
        if role == "follower":
            dataset.apply_replicated_delta(delta, dataset.last_sequence_number + 1)
        else:
            dataset.write_delta(delta)

    def write_and_undo(delta):
        write(delta)
        check_patterns(dataset, patterns)
        write(delta.inverse())

    def fail_to_write(delta):
        with mock.patch.object(current_store, "write_delta", side_effect=StoreError("full")), pytest.raises(StoreError):
            write(delta)

    def write_during_compaction(delta):
        def copy_and_write(*arguments, copy_store=current_store.copy_store):
            copy = copy_store(*arguments)
            write(delta)
            check_patterns(dataset, patterns)
            return copy

        with mock.patch.object(current_store, "copy_store", copy_and_write):
            dataset.compact()

    def replace_store(delta):
        other = pyoxigraph.Store()
        other.extend(delta.inserted)
        dataset.set_initial_store(other, len(other), dataset.last_sequence_number)

    def update(_):
        operations = [
            "CLEAR DEFAULT",
            "DROP SILENT GRAPH :g",
            "COPY DEFAULT TO :g",
            "INSERT DATA { :a :p 01 } ; DELETE { ?s :q ?o } WHERE { ?s :p ?o }",  # Oxigraph runs it and rolls it back
        ]
        store.apply_update(Update(PROLOGUE + rng.choice(operations)))

    steps = [write, write_and_undo, fail_to_write, write_during_compaction, replace_store, update]
    for step in rng.choices(steps, [20, 4, 2, 1, 1, 2], k=100):
        step(draw_delta(rng, dataset.store))
        check_patterns(dataset, patterns)
    store.close()


@pytest.mark.usefixtures("eager_cache")
def test_write_that_fails_halfway_leaves_no_outdated_matches():
    dataset = embedded().dataset
    dataset.write_delta(replace_value(1))
    check_patterns(dataset, [(A, P, None, None)])

    def write_and_fail(store, delta):
        write_delta(store, delta)
        raise MemoryError

    with mock.patch.object(current_store, "write_delta", write_and_fail), pytest.raises(MemoryError):
        dataset.write_delta(replace_value(2))
    check_patterns(dataset, [(A, P, None, None)])


@pytest.mark.quick_cases(1)
@pytest.mark.usefixtures("eager_cache")
@pytest.mark.parametrize("seed", range(2))
def test_updates_with_inference_give_the_same_dataset_as_without_the_cache(seed):
    rng = Random(seed)
    updates = [
        "DELETE {{ {s} {p} ?old }} INSERT {{ {s} {p} {o} }} WHERE {{ OPTIONAL {{ {s} {p} ?old }} }}",
        "INSERT DATA {{ {s} {p} {o} }}",
        "DELETE WHERE {{ {s} ?p {o} }}",
        "INSERT DATA {{ :p rdfs:subPropertyOf :q }}",
        "DELETE DATA {{ :p rdfs:subPropertyOf :q }}",
    ]
    rules = {"rules": ["rdfs-plus"]}
    with AutomatedBroker(inference=rules) as cached, AutomatedBroker(inference=rules) as plain:
        cached.subscribe("SELECT * { ?s :p ?o ; :q ?other }")
        for template in rng.choices(updates, [6, 3, 1, 1, 1], k=80):
            text = template.format(s=rng.choice([A, B]), p=rng.choice([P, Q]), o=rng.choice([A, "1", "01", "2"]))
            cached.update(text)
            with mock.patch.object(lookup_cache, "_MIN_DELETIONS_TO_CACHE", float("inf")):
                plain.update(text)
            assert cached.quads == plain.quads
            check_patterns(cached.store.dataset, rng.sample(PATTERNS, 30))
            cached.check_subscriptions()


def test_replacements_and_small_queries_stop_scanning_the_store_for_an_often_changed_subject():
    store = embedded()
    oxigraph = mock.MagicMock(wraps=pyoxigraph.Store())
    oxigraph.__contains__.side_effect = lambda quad: quad in oxigraph._mock_wraps
    store.dataset.set_initial_store(oxigraph, 0, 0)
    for number in range(300):
        if number == 200:
            oxigraph.quads_for_pattern.reset_mock()
        store.apply_update(Update(REPLACE.format(number)))
    assert create_small_query_evaluator(store).try_evaluate(Query(PROLOGUE + "SELECT ?v { :a :p ?v }")).rows == (
        (Literal(299),),
    )
    assert list(store.match_quads(A, P, None, DefaultGraph())) == [Quad(A, P, Literal(299))]
    oxigraph.quads_for_pattern.assert_not_called()


def test_only_evaluations_that_bypass_the_cache_bring_a_compaction_of_a_large_dataset_closer(monkeypatch):
    monkeypatch.setattr(churn, "_ORDINARY_EVALUATION_S", 0.0)
    monkeypatch.setattr(churn, "_SECONDS_PER_VERSION_OF_REWRITTEN_QUAD", 0.0)
    store = embedded()
    store.dataset.set_initial_store(pyoxigraph.Store(), 5_000_000, 0)
    tracker = store.dataset.deleted_quad_tracker
    for number in range(200):
        store.apply_update(Update(REPLACE.format(number)))

    def adds_waste(run, request):
        wasted_s = tracker.wasted_lookup_time_s
        run(request)
        return tracker.wasted_lookup_time_s > wasted_s

    assert not adds_waste(store.apply_update, Update(REPLACE.format(200)))
    assert adds_waste(store.apply_update, Update(PROLOGUE + "DELETE { :a :q ?old } WHERE { :a :p|:q ?old }"))
    assert adds_waste(store.evaluate, Query(PROLOGUE + "SELECT * { :a :p ?value }"))


def test_cache_is_bounded_and_reports_the_scans_that_it_cannot_avoid(monkeypatch):
    monkeypatch.setattr(lookup_cache, "_MAX_CACHE_SIZE", 100)
    store, tracker = pyoxigraph.Store(), DeletedQuadTracker(5_000_000)
    store.extend(Quad(A, P, Literal(number)) for number in range(2000))
    for number in range(200):
        tracker.record_delta(replace_value(-number))
    cache = LookupCache(store, tracker, threading.Lock())
    for number in range(300):
        assert not list(cache.match_quads(A, NamedNode(f"{EX}{number}"), None))
        assert 0 < len(cache) <= 100
    for _ in range(2):
        wasted_s = tracker.wasted_lookup_time_s
        assert len(list(cache.match_quads(A, P, None))) == 2000
        assert tracker.wasted_lookup_time_s > wasted_s


@pytest.mark.usefixtures("eager_cache")
def test_lookups_equal_the_store_after_an_offline_load(tmp_path):
    with OfflineRdfLoader(tmp_path) as loader:
        loader.load(BytesIO(f"{A} {P} 0 .".encode()), RdfFormat.TURTLE, EX, None)
    with OfflineRdfLoader(tmp_path) as loader:
        dataset = loader._dataset
        dataset.write_delta(replace_value(1))
        check_patterns(dataset, PATTERNS)
        loader.load(BytesIO(f"{A} {P} 02 .".encode()), RdfFormat.TURTLE, EX, None)
        assert {quad.object for quad in dataset.match_quads(A, P, None, None)} == {Literal(1), Literal(2)}
        check_patterns(dataset, PATTERNS)
