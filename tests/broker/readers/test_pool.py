"""The pool starts reader processes on demand, keeps them up to date, and retires them."""

from __future__ import annotations

import random
import threading
import time

import pyoxigraph
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from pyoxigraph import BlankNode, NamedNode
from support.deltas import histories
from support.examples import examples
from support.readers import EX, GRAPH, WORST, Answering, World, deadline, odd_iri, quad, ring, watch_for_work
from support.waiting import wait_until

from triplewire.broker.errors import DeadlineExceeded, ShuttingDown, StoreError
from triplewire.broker.model import QuadDelta
from triplewire.broker.readers import forking
from triplewire.broker.wire.media import CSV_RESULTS_FORMAT

ALL_VALUES_QUERY = "SELECT ?s ?o { ?s :p ?o }"


def test_existing_reader_sees_later_writes_with_their_blank_nodes(world):
    world.values(ALL_VALUES_QUERY)
    pids = world.processes()
    world.write([quad("_:x", "new"), quad("_:new", BlankNode("x"))], [quad("a", "0"), quad("_:x", BlankNode("y"))])
    assert [row for row in world.values(ALL_VALUES_QUERY) if "_:" in row] == ["_:new,_:x", "_:x,new"]
    assert world.processes() == pids
    world.write(deleted=[quad("_:x", "new")])
    assert [row for row in world.values(ALL_VALUES_QUERY) if "_:" in row] == ["_:new,_:x"]
    assert world.pool.statistics().forks == 1


def test_reader_sees_created_emptied_and_dropped_graphs(world):
    graphs = "SELECT ?g { GRAPH ?g {} }"
    names = world.values(graphs)
    new, emptied = NamedNode(f"{EX}new"), NamedNode(f"{EX}moment")
    world.write(created=[new])
    assert world.values(graphs) == sorted([*names, new.value])
    world.write([quad("a", "1", emptied)])
    world.write(deleted=[quad("a", "1", emptied)])
    assert world.values(graphs) == sorted([*names, new.value, emptied.value])
    world.write(dropped=[new, emptied])
    world.write([quad("a", "2", new)])
    assert world.values(graphs) == sorted([*names, new.value])


@pytest.mark.slow
def test_reader_process_is_replaced_after_missing_many_writes_but_reused_after_a_few(memory):
    world = memory()
    world.values(ALL_VALUES_QUERY)
    for number in range(5):
        world.write([quad("s", str(number))])
    assert len(world.values(ALL_VALUES_QUERY)) == 8
    assert world.pool.statistics().forks == 1
    world.source._last_fork_duration_s = 0.003  # independent of this machine's speed
    for number in range(2000):
        world.write([quad("s", str(number))], [quad("s", str(number - 1))])
    assert len(world.values(ALL_VALUES_QUERY)) == 4
    assert world.pool.statistics().forks == 2
    world.pool.run_maintenance(time.monotonic())
    assert world.pool.statistics().children == 1


def test_reader_process_is_replaced_rather_than_updated_after_a_huge_literal_is_written(memory):
    """Serializing the literal would hold the GIL for too long."""
    world = memory()
    world.values(ALL_VALUES_QUERY)
    world.source._last_fork_duration_s = 0.003  # independent of this machine's speed
    world.write([quad("s", pyoxigraph.Literal("x" * 1_000_000), predicate="long")])
    assert world.values("SELECT (STRLEN(?o) AS ?n) { ?s :long ?o }") == ["1000000"]
    assert world.pool.statistics().forks == 2


def test_idle_reader_process_is_stopped_when_too_many_changes_are_queued_for_it(memory):
    world = memory(pending_quads=10)
    world.values(ALL_VALUES_QUERY)
    (process,) = world.pool._running_processes
    for number in range(4):
        world.write([quad("s", str(number))])
    assert len(process.unsent_delta_backlog._deltas) == 4
    world.write([quad("t", str(number)) for number in range(4)])
    assert process.unsent_delta_backlog._deltas == []
    assert world.pool.statistics().children == 0
    world.write([quad("u", "1")])
    assert len(world.values(ALL_VALUES_QUERY)) == 3 + 4 + 4 + 1
    assert world.pool.statistics() == type(world.pool.statistics())(children=1, forks=2, killed=0, deaths=0)


def test_creating_and_dropping_graphs_counts_toward_the_limit_of_changes_queued_for_a_reader(memory):
    world = memory(pending_quads=10)
    world.values(ALL_VALUES_QUERY)
    for _ in range(6):
        world.write(created=[NamedNode(f"{EX}new")])
        world.write(dropped=[NamedNode(f"{EX}new")])
    assert world.pool.statistics().children == 0


def test_replacing_the_store_stops_reader_processes_only_after_their_queries_finish(make, kind):
    world = make()
    world.answer("ASK {}")
    busy = Answering(world)
    if kind == "memory":
        with world.quiet:
            world.store = pyoxigraph.Store()
            world.store.add(quad("only", "this"))
            world.pool.retire_all_processes()
    else:
        world.pool.retire_all_processes()
    assert world.pool.statistics().children == 1
    assert len(world.values(ALL_VALUES_QUERY)) == (1 if kind == "memory" else 3)
    busy.finish()
    assert busy.error is None
    statistics = world.pool.statistics()
    busy.join()
    assert (statistics.children, statistics.killed, statistics.deaths) == (1, 0, 0)


def test_query_waits_for_a_reader_when_the_pool_is_full(make):
    world = make(count=2)
    first, second = Answering(world), Answering(world)
    assert world.pool.statistics().children == 2
    with pytest.raises(DeadlineExceeded):
        world.answer("ASK {}", check=deadline(0.1))
    third = threading.Thread(target=world.answer, args=("ASK {}",))
    third.start()
    first.finish()
    third.join(60)
    assert not third.is_alive()
    second.join()
    first.join()
    assert world.pool.statistics().forks == 2


def test_reader_process_is_stopped_after_the_idle_timeout(make):
    world = make(idle_s=500.0)
    world.answer("ASK {}")
    now = time.monotonic()
    world.pool.run_maintenance(now + 400)
    assert world.pool.statistics().children == 1
    world.pool.run_maintenance(now + 501)
    assert world.pool.statistics().children == 0
    assert world.answer("ASK {}", CSV_RESULTS_FORMAT) == b"true"


def test_close_kills_all_readers_and_fails_running_and_later_queries(make):
    world = make(ring(), count=3)
    busy = Answering(world)
    blocked = world.processes()
    errors = []

    def ask():
        try:
            world.answer(WORST["count"], check=deadline(100))
        except Exception as error:  # noqa: BLE001 - checked below
            errors.append(error)

    heavy = threading.Thread(target=ask)
    heavy.start()
    wait_until(lambda: world.processes() - blocked)
    (pid,) = world.processes() - blocked
    wait_until(watch_for_work(pid))
    world.answer("ASK {}")
    closer = threading.Thread(target=world.pool.close)
    closer.start()
    heavy.join(60)
    busy.join()
    closer.join(60)
    assert [type(error) for error in errors] == [ShuttingDown]
    assert world.pool.statistics().children == 0
    with pytest.raises(ShuttingDown):
        world.answer("ASK {}")
    world.pool.close()


def test_write_without_readers_starts_no_process(memory):
    world = memory()
    world.write([quad("s", "1")])
    assert world.pool._running_processes == set()


def test_failed_fork_raises_store_error_and_frees_its_pool_slot(memory, monkeypatch):
    world = memory(count=1)

    def fork():
        raise BlockingIOError(11, "Resource temporarily unavailable")

    monkeypatch.setattr(forking.os, "fork", fork)
    for _ in range(3):
        with pytest.raises(StoreError, match="no process can be made: Resource temporarily"):
            world.answer("ASK {}")
    monkeypatch.undo()
    assert not world.quiet.locked()
    assert world.answer("ASK {}", CSV_RESULTS_FORMAT) == b"true"


def test_reader_is_replaced_if_a_delta_cannot_be_serialized(memory):
    world = memory()
    world.answer("ASK {}")
    world.write([quad("s", odd_iri(), predicate="odd")])
    assert world.values("SELECT ?o { ?s :odd ?o }") == ["http://x/a> b"]
    assert world.pool.statistics().forks == 2


@pytest.mark.slow
@settings(max_examples=examples(40), deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(histories(max_size=10), st.lists(st.booleans(), min_size=10, max_size=10))
def test_reader_matches_the_store_after_any_sequence_of_deltas(history, asked):
    world = World(None, [])
    try:
        content_in_reader(world)
        for delta, ask in zip(history.deltas, asked, strict=False):
            world.write_delta(delta)
            if ask:
                assert content_in_reader(world) == content_in_store(world.store)
        assert content_in_reader(world) == content_in_store(world.store)
        assert world.pool.statistics().forks == 1
    finally:
        world.pool.close()


def content_in_reader(world):
    """Return the quads and graphs that a reader process sees."""
    quads = world.answer("SELECT ?s ?p ?o ?g { { ?s ?p ?o } UNION { GRAPH ?g { ?s ?p ?o } } }")
    graphs = world.answer("SELECT ?g { GRAPH ?g {} }")
    return parse_rows(quads), parse_rows(graphs)


def content_in_store(store):
    quads = store.query("SELECT ?s ?p ?o ?g { { ?s ?p ?o } UNION { GRAPH ?g { ?s ?p ?o } } }")
    graphs = store.query("SELECT ?g { GRAPH ?g {} }")
    json = pyoxigraph.QueryResultsFormat.JSON
    return parse_rows(quads.serialize(format=json)), parse_rows(graphs.serialize(format=json))


def parse_rows(data):
    solutions = pyoxigraph.parse_query_results(data, format=pyoxigraph.QueryResultsFormat.JSON)
    return {tuple(row) for row in solutions}


@pytest.mark.slow
def test_reader_process_sees_the_same_quads_as_the_store_during_hundreds_of_random_writes(make, kind):
    rng = random.Random(7)
    world = make([])
    subjects = [f"n{n}" for n in range(10)] + [f"_:b{n}" for n in range(10)]
    stored_quads = set()
    for step in range(600 if kind == "memory" else 150):
        new = {
            quad(rng.choice(subjects), str(rng.randrange(5)), rng.choice([None, GRAPH, BlankNode("graph")]))
            for _ in range(rng.randrange(4))
        }
        old = set(rng.sample(sorted(stored_quads, key=str), min(len(stored_quads), rng.randrange(3))))
        delta = QuadDelta(frozenset(new - stored_quads), frozenset(old - new))
        stored_quads = (stored_quads - delta.deleted) | delta.inserted
        world.write_delta(delta)
        if rng.random() < 0.2 or not step:
            assert content_in_reader(world) == content_in_store(world.store)
    assert {str(stored_quad) for stored_quad in stored_quads} == {str(stored_quad) for stored_quad in world.store}


def test_reader_process_is_reused_after_it_fails_to_roll_back_to_an_earlier_state(memory):
    world = memory()
    undo = QuadDelta(frozenset([quad("s", odd_iri())]), frozenset())
    with world.quiet, pytest.raises(StoreError, match="undo"):
        world.pool.reserve_point_in_time_reader(undo)
    assert world.values(ALL_VALUES_QUERY)
    assert world.pool.statistics().forks == 1
