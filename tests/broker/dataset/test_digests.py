"""Digests that follow the writes, compared with digests of a new scan."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

import pyoxigraph
import pytest
from hypothesis import given
from pyoxigraph import Literal, NamedNode, Quad
from support.deltas import EX, examples, histories

from triplewire.broker.config import JournalConfig, StoreConfig
from triplewire.broker.dataset import digests
from triplewire.broker.dataset.costs.churn import DeletedQuadTracker
from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.model import QuadDelta
from triplewire.broker.rights import graph_name_for_rights

G1, G2 = frozenset({f"{EX}g1"}), frozenset({f"{EX}g2"})


def make_dataset(quads=()):
    store = pyoxigraph.Store()
    store.extend(quads)
    return Dataset(store, DeletedQuadTracker(0))


def make_quads(numbers, graph="g1"):
    return frozenset(Quad(NamedNode(EX), NamedNode(EX), Literal(number), NamedNode(EX + graph)) for number in numbers)


def insert(dataset, numbers, graph="g1"):
    dataset.write_delta(QuadDelta(make_quads(numbers, graph), frozenset()))


def scan_copy(dataset, graphs):
    return make_dataset(dataset.store).graph_digests.read(graphs).digest


@examples(60)
@given(histories(max_size=8))
def test_tracked_digest_equals_a_new_scan_and_identifies_the_quads(history):
    dataset = make_dataset()
    quads_by_digest = {}
    for delta in history.deltas:
        dataset.write_delta(delta)
        for graphs in (None, G1, G2 | {""}):
            assert dataset.graph_digests.read(graphs).digest == scan_copy(dataset, graphs)
        quads = set(dataset.store)
        assert quads_by_digest.setdefault(dataset.graph_digests.read(None).digest, quads) == quads


@pytest.mark.parametrize("count", [1, 6000])
def test_reading_stays_current_until_its_own_graph_is_written(count):
    dataset = make_dataset()
    first, second = map(dataset.graph_digests.read, (G1, G2))
    readings_during_write = []
    dataset.add_change_listener(lambda _: readings_during_write.append(dataset.graph_digests.read_if_known(G1)))
    insert(dataset, range(count))
    assert [reading.is_current() for reading in (first, second, *readings_during_write)] == [False, True, False]
    reading = dataset.graph_digests.read(G1)
    assert (reading.is_current(), reading.digest) == (True, scan_copy(dataset, G1))


def test_failed_write_leaves_a_usable_digest():
    dataset = make_dataset()
    dataset.graph_digests.read(G1)
    dataset.add_change_listener(lambda _: 1 / 0)
    with pytest.raises(ZeroDivisionError):
        insert(dataset, [1])
    reading = dataset.graph_digests.read(G1)
    assert (reading.is_current(), reading.digest) == (True, scan_copy(dataset, G1))


def test_idle_tracker_ends_at_the_next_write(monkeypatch):
    dataset = make_dataset()
    reading = dataset.graph_digests.read(G1)
    monkeypatch.setattr(digests, "TRACKER_IDLE_TIMEOUT_S", -1)
    insert(dataset, [1], "g2")
    assert (reading.is_current(), dataset.graph_digests.read_if_known(G1)) == (False, None)


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_writes_during_scans_are_counted_once(engine, tmp_path):
    dataset = open_dataset(StoreConfig(data=str(tmp_path), engine=engine), JournalConfig())
    dataset.has_forked_reader_processes = engine == "memory"
    insert(dataset, range(10_000))
    with ThreadPoolExecutor() as pool:
        scans = [pool.submit(dataset.graph_digests.read, graphs) for graphs in (G1, G1, None)]
        for number in range(10_000):
            with dataset.store_lock:
                dataset.write_delta(QuadDelta(make_quads([-1 - number]), make_quads([number])))
            if all(scan.done() for scan in scans):
                break
    for graphs in (G1, None):
        assert dataset.graph_digests.read_if_known(graphs).digest == scan_copy(dataset, graphs)
    dataset.close()


@pytest.mark.parametrize("graphs", [None, G1 | G2])
def test_graphs_are_large_by_their_total(graphs, monkeypatch):
    monkeypatch.setattr(digests, "MAX_SMALL_GRAPH_QUADS", 4)
    dataset = make_dataset(make_quads(range(2)) | make_quads(range(2), "g2"))
    assert dataset.graph_digests.read_quickly(graphs).digest == scan_copy(dataset, graphs)
    insert(dataset, [2])
    assert dataset.graph_digests.read_quickly(graphs) is dataset.graph_digests.find_version(graphs)
    assert dataset.graph_digests.read_quickly(G1).digest == scan_copy(dataset, G1)


@examples(60)
@given(histories(max_size=8))
def test_version_changes_exactly_when_its_graphs_are_written(history):
    dataset = make_dataset()
    names = set()
    versions = {}
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(digests, "MAX_SMALL_GRAPH_QUADS", 0)
        patch.setattr(digests, "TRACKER_IDLE_TIMEOUT_S", -1)
        for delta in history.deltas:
            dataset.write_delta(delta)
            for graphs in (None, G1, G2 | {""}):
                quads = {
                    quad for quad in dataset.store if graphs is None or graph_name_for_rights(quad.graph_name) in graphs
                }
                earlier, earlier_quads = versions.pop(graphs, (None, None))
                assert earlier is None or earlier.is_current() == (quads == earlier_quads)
                if quads:
                    version = dataset.graph_digests.read_quickly(graphs)
                    assert (version.digest in names) == (quads == earlier_quads)
                    names.add(version.digest)
                    versions[graphs] = version, quads
