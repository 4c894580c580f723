"""Tests of the threads that run probes, and of the plans that queries and updates get from them."""

import threading
from dataclasses import replace
from unittest.mock import patch

import pytest
from support.stores import PROLOGUE, MemoryResultSink
from support.waiting import TIMEOUT_S, wait_until

from triplewire.broker.config import Config, StoreConfig
from triplewire.broker.errors import BackgroundPreferred
from triplewire.broker.model import Query, Update
from triplewire.broker.server.stores import open_store
from triplewire.broker.wire.media import TSV_RESULTS_FORMAT

# Oxigraph's own plan pairs all devices of a unit, and then each pair with all again. It would not finish.
TRIPLETS = "?s :unit ?u . ?t :unit ?u . ?r :unit ?u . ?s :in ?room . ?t :in ?room . ?r :in ?room"
SELECT_TRIPLETS = Query(f"{PROLOGUE} SELECT (COUNT(*) AS ?n) {{ {TRIPLETS} }}")
DEVICES = 3000
TRIPLET_COUNT = DEVICES * 4  # each room has two devices


@pytest.fixture(params=["memory", pytest.param("disk", marks=pytest.mark.slow)])
def store(request, tmp_path):
    config = Config()
    if request.param == "disk":
        config = replace(config, store=StoreConfig(data=str(tmp_path), engine="disk"))
    store = open_store(config)
    yield store
    store.close()


def update(store, text):
    with store.store_lock:
        return store.apply_update(Update(PROLOGUE + text))


def add_devices(store, count=DEVICES, graph=""):
    triples = " ".join(f":d{n} :unit :celsius ; :in :room{n // 2} ." for n in range(count))
    update(store, f"INSERT DATA {{ {graph and f'GRAPH {graph} {{'} {triples} {graph and '}'} }}")


def query(store, request):
    sink = MemoryResultSink()
    store.write_query_results(request, lambda _: TSV_RESULTS_FORMAT, sink)
    return sink.getvalue().decode().split()[1:]


@pytest.mark.slow
def test_query_is_planned_again_for_a_store_that_has_grown_or_was_compacted(store):
    assert query(store, SELECT_TRIPLETS) == ["0"]
    add_devices(store)
    assert query(store, SELECT_TRIPLETS) == [str(TRIPLET_COUNT)]
    store.dataset.compact()
    assert query(store, SELECT_TRIPLETS) == [str(TRIPLET_COUNT)]


@pytest.mark.slow
@pytest.mark.parametrize(
    "request_",
    [
        Query(f"{PROLOGUE} SELECT (COUNT(*) AS ?n) {{ GRAPH :g {{ {TRIPLETS} }} }}"),
        Query(f"{PROLOGUE} SELECT (COUNT(*) AS ?n) {{ GRAPH ?g {{ {TRIPLETS} }} }}"),
        Query(f"{PROLOGUE} SELECT (COUNT(*) AS ?n) FROM :g {{ {TRIPLETS} }}"),
        Query(f"{PROLOGUE} SELECT (COUNT(*) AS ?n) FROM :g FROM :h {{ {TRIPLETS} }}"),
        Query(
            f"BASE <http://example.org/> SELECT (COUNT(*) AS ?n) FROM <g> {{ {TRIPLETS} }}".replace(
                ":unit", "<unit>"
            ).replace(":in", "<in>")
        ),
        replace(SELECT_TRIPLETS, default_graphs=("http://example.org/g",)),
    ],
    ids=["GRAPH", "any graph", "FROM", "merge", "relative IRIs", "parameter"],
)
def test_figures_are_those_of_the_graphs_that_the_query_reads(store, request_):
    add_devices(store, graph=":g")
    assert query(store, request_) == [str(TRIPLET_COUNT)]


def test_order_of_rows_does_not_depend_on_a_hidden_graph(store):
    update(store, "INSERT DATA { GRAPH :g { :a :p 1 . :b :p 2 . :c :p 3 . :c :q 1 . :b :q 2 . :a :q 3 . :d :q 4 } }")
    text = f"{PROLOGUE} SELECT ?s {{ GRAPH ?g {{ ?s :p ?v ; :q ?w }} }}"
    restricted = Query(text, readable_graphs=frozenset({"http://example.org/g"}))
    before = query(store, restricted)
    update(store, f"INSERT DATA {{ GRAPH :hidden {{ {' '.join(f':x{n} :p {n} .' for n in range(1000))} }} }}")
    assert query(store, Query(text)) != before  # the hidden graph does change the plan of a client that may read it
    assert query(store, restricted) == before


@pytest.mark.slow
def test_slow_update_starts_again_when_its_figures_arrive(store):
    add_devices(store)
    delta = update(store, f"INSERT {{ ?s :beside ?t }} WHERE {{ {TRIPLETS} }}")
    assert len(delta.inserted) == 2 * DEVICES


@pytest.mark.slow
def test_later_operation_of_an_update_is_planned_too(store):
    add_devices(store, graph=":g")
    delta = update(store, f"INSERT DATA {{ :a :b :c }} ; WITH :g INSERT {{ ?s :beside ?t }} WHERE {{ {TRIPLETS} }}")
    assert len(delta.inserted) == 1 + 2 * DEVICES


@pytest.mark.slow
def test_update_and_evaluation_on_the_core_do_not_wait_for_a_probe(store):
    add_devices(store, count=200)
    probing_threads = []
    may_finish = threading.Event()
    run_probes = store.reader_pool.run_probes

    def run_slowly(probes, check_canceled):
        probing_threads.append(threading.current_thread())
        assert may_finish.wait(TIMEOUT_S)
        return run_probes(probes, check_canceled)

    with patch.object(store.reader_pool, "run_probes", run_slowly):
        where = "{ ?s :in ?room { ?s :unit ?u } UNION { ?s :state ?u } }"
        assert len(update(store, f"INSERT {{ ?room :has ?u }} WHERE {where}").inserted) == 100
        wait_until(lambda: probing_threads)
        with store.store_lock:
            assert (
                len(store.queries.evaluate_without_time_limit(Query(f"{PROLOGUE} SELECT * {where}"), None).rows) == 200
            )
        assert threading.current_thread() not in probing_threads
        may_finish.set()


def test_initial_results_without_figures_are_left_to_a_snapshot_that_probes(store):
    add_devices(store)
    with store.store_lock:
        with store.decline_slow_queries(include_unknown=True), pytest.raises(BackgroundPreferred):
            store.evaluate(SELECT_TRIPLETS)
        snapshot = store.take_snapshot(lambda: None)
    try:
        ((count,),) = snapshot.evaluate(SELECT_TRIPLETS).rows
    finally:
        snapshot.close()
    assert count.value == str(TRIPLET_COUNT)
