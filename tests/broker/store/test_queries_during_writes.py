"""Queries are answered while a large write holds the store lock, before and after the store has its quads."""

from __future__ import annotations

import contextlib
from concurrent.futures import ThreadPoolExecutor

import pytest
from pyoxigraph import Literal, NamedNode, Quad
from support.stores import MemoryResultSink
from support.waiting import wait_until

from triplewire.broker.config import Config, SchedulerConfig, StoreConfig
from triplewire.broker.dataset.costs import write_costs
from triplewire.broker.dataset.writes.batch_writer import BatchWriter
from triplewire.broker.errors import StoreError
from triplewire.broker.journal import line_sets
from triplewire.broker.model import JournalReplayRequest, QuadDelta, Query, Update
from triplewire.broker.server.stores import open_store
from triplewire.broker.store import reader_standby
from triplewire.broker.wire.media import formats_for_query, negotiate_response_format

COUNT = Query("SELECT (COUNT(*) AS ?n) { ?s ?p ?o }")
NUMBERS = range(30)


class Disconnected(Exception):
    pass


class DisconnectedSink(MemoryResultSink):
    def write(self, _):
        raise Disconnected


def count_quads(store, sink_class=MemoryResultSink):
    sink = sink_class()
    store.write_query_results(COUNT, lambda form: negotiate_response_format("text/csv", formats_for_query(form)), sink)
    return int(sink.getvalue().split()[-1])


def update(store):
    store.apply_update(Update(f"INSERT DATA {{ <urn:s> <urn:p> {', '.join(map(str, NUMBERS))} }}"))


def replicate(store):
    quads = frozenset(Quad(NamedNode("urn:s"), NamedNode("urn:p"), Literal(number)) for number in NUMBERS)
    store.apply_replicated_delta(JournalReplayRequest(QuadDelta(quads, frozenset()), 1))


@pytest.fixture
def client():
    with ThreadPoolExecutor(1) as pool:
        yield pool


@pytest.fixture
def large_writes(monkeypatch):
    monkeypatch.setattr(reader_standby, "_MAX_SHORT_WRITE_QUADS", 10)
    monkeypatch.setattr(reader_standby, "_MAX_MEDIUM_WRITE_QUADS", 10)
    monkeypatch.setattr(write_costs, "MAX_WEIGHT_IN_ONE_TRANSACTION", 10)


@pytest.fixture
def open_with_engine(large_writes, tmp_path, client):
    with contextlib.ExitStack() as stack:

        def open_(engine):
            settings = StoreConfig(data=str(tmp_path) if engine == "disk" else "", engine=engine)
            config = Config(store=settings, scheduler=SchedulerConfig(reader_pending_quads=10))
            return stack.enter_context(contextlib.closing(open_store(config)))

        yield open_


@pytest.mark.parametrize(
    ("engine", "write"),
    [
        ("memory", update),
        ("memory", replicate),
        pytest.param("disk", update, marks=pytest.mark.slow),
    ],
)
def test_queries_see_the_old_state_and_then_the_new_one(open_with_engine, client, engine, write):
    store, counts = open_with_engine(engine), []

    def query(_):
        counts.append(client.submit(count_quads, store).result(30))

    store.dataset.pre_write_listeners.add(query)
    store.dataset.add_change_listener(query)
    with store.store_lock:
        write(store)
    assert counts == [0, len(NUMBERS)]


def test_killed_query_does_not_hold_up_the_next_one(open_with_engine, client):
    store, counts = open_with_engine("memory"), []
    assert client.submit(count_quads, store).result(30) == 0

    def query(_):
        assert isinstance(client.submit(count_quads, store, DisconnectedSink).exception(30), Disconnected)
        counts.append(client.submit(count_quads, store).result(30))

    store.dataset.pre_write_listeners.add(query)
    with store.store_lock:
        update(store)
    assert counts == [0]


def test_queries_are_answered_after_a_compaction_within_a_write(open_with_engine, client):
    store = open_with_engine("memory")
    assert client.submit(count_quads, store).result(30) == 0
    store.dataset.compact()
    with store.store_lock:
        assert client.submit(count_quads, store).result(30) == 0


def test_idle_process_does_not_collect_the_writes_of_an_import(large_writes):
    with contextlib.closing(open_store(Config())) as store:
        for subject in range(6):
            with store.store_lock:
                store.apply_update(Update(f"INSERT DATA {{ <urn:s{subject}> <urn:p> {', '.join(map(str, NUMBERS))} }}"))
        assert store.reader_pool.statistics().forks >= 3
        assert count_quads(store) == 6 * len(NUMBERS)


def test_medium_writes_replace_processes_only_while_clients_query(monkeypatch):
    monkeypatch.setattr(reader_standby, "_MAX_SHORT_WRITE_QUADS", 10)
    config = Config(scheduler=SchedulerConfig(reader_pending_quads=10))
    with contextlib.closing(open_store(config)) as store:
        fork_counts = []
        for subject in range(6):
            if subject in (0, 4):
                assert count_quads(store) == subject * len(NUMBERS)
            earlier_count = store.reader_pool.statistics().forks
            with store.store_lock:
                store.apply_update(Update(f"INSERT DATA {{ <urn:s{subject}> <urn:p> {', '.join(map(str, NUMBERS))} }}"))
            fork_counts.append(store.reader_pool.statistics().forks - earlier_count)
    assert [count > 0 for count in fork_counts] == [True, False, False, False, True, False]


@pytest.fixture
def call_between_batches(monkeypatch):
    """Return a function that sets what happens after each batch of ten inserted quads."""
    monkeypatch.setattr(line_sets, "LINES_PER_BATCH", 10)
    insert = BatchWriter._insert

    def set_action(action):
        def insert_and_call(writer, batches):
            for batch in batches:
                insert(writer, [batch])
                action()

        monkeypatch.setattr(BatchWriter, "_insert", insert_and_call)

    return set_action


@pytest.mark.slow
def test_process_that_starts_between_two_batches_sees_none_of_the_write(open_with_engine, client, call_between_batches):
    store, counts = open_with_engine("disk"), []

    def query_in_new_process():
        store.reader_pool.retire_all_processes()
        counts.append((len(store.dataset.store), client.submit(count_quads, store).result(30)))

    call_between_batches(query_in_new_process)
    with store.store_lock:
        update(store)
        assert counts == [(10, 0), (20, 0), (30, 0)]
        assert client.submit(count_quads, store).result(30) == 30


@pytest.mark.slow
def test_process_without_a_copy_sees_no_batch_before_the_last(
    open_with_engine, client, call_between_batches, monkeypatch
):
    store, counts = open_with_engine("disk"), []
    monkeypatch.setattr("triplewire.broker.readers.store_copies._try_link_files", lambda *_: False)

    call_between_batches(lambda: counts.append(client.submit(count_quads, store).result(30)))
    with store.store_lock:
        update(store)
    assert counts == [0, 0, 0]
    assert client.submit(count_quads, store).result(30) == 30


@pytest.mark.slow
def test_write_that_fails_between_two_batches_leaves_nothing(open_with_engine, client, call_between_batches, tmp_path):
    store = open_with_engine("disk")

    def fail():
        raise OSError("No space left on device")

    call_between_batches(fail)
    with store.store_lock, pytest.raises(StoreError):
        update(store)
    call_between_batches(lambda: None)
    wait_until(lambda: store.run_maintenance() or not store.dataset.health_problems())
    assert client.submit(count_quads, store).result(30) == 0
    assert store.last_sequence_number == 0
    store.close()
    assert not open_with_engine("disk").dataset.store


@pytest.mark.slow
def test_process_without_a_copy_never_sees_a_part_of_a_failed_write(
    open_with_engine, client, call_between_batches, monkeypatch
):
    store, counts = open_with_engine("disk"), []
    monkeypatch.setattr("triplewire.broker.readers.store_copies._try_link_files", lambda *_: False)

    def query_and_fail():
        counts.append(client.submit(count_quads, store).result(30))
        raise OSError("No space left on device")

    call_between_batches(query_and_fail)
    with store.store_lock, pytest.raises(StoreError):
        update(store)
    assert set(counts) == {0}
    assert client.submit(count_quads, store).result(30) == 0
    call_between_batches(lambda: None)
    wait_until(lambda: store.run_maintenance() or not store.dataset.health_problems())
    assert count_quads(store) == 0
