"""Queries are answered while a large write holds the store lock, before and after the store has its quads."""

from __future__ import annotations

import contextlib
from concurrent.futures import ThreadPoolExecutor

import pytest
from pyoxigraph import Literal, NamedNode, Quad
from support.stores import MemoryResultSink

from triplewire.broker.config import Config, SchedulerConfig, StoreConfig
from triplewire.broker.model import JournalReplayRequest, QuadDelta, Query, Update
from triplewire.broker.server.stores import open_store
from triplewire.broker.store import embedded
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
def open_with_engine(monkeypatch, tmp_path, client):
    monkeypatch.setattr(embedded, "_LARGE_DELTA_MIN_QUAD_COUNT", 10)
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
        pytest.param("disk", update, marks=[pytest.mark.slow, pytest.mark.promise]),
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


def test_idle_process_does_not_collect_the_writes_of_an_import(monkeypatch):
    monkeypatch.setattr(embedded, "_LARGE_DELTA_MIN_QUAD_COUNT", 10)
    with contextlib.closing(open_store(Config())) as store:
        for subject in range(6):
            with store.store_lock:
                store.apply_update(Update(f"INSERT DATA {{ <urn:s{subject}> <urn:p> {', '.join(map(str, NUMBERS))} }}"))
        assert store.reader_pool.statistics().forks >= 3
        assert count_quads(store) == 6 * len(NUMBERS)
