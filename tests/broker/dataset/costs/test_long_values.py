"""The memory of a dataset follows its live data, whatever the length of the values."""

from __future__ import annotations

import os
import random
import threading

import pyoxigraph
import pytest
from pyoxigraph import Literal, NamedNode, Quad

from triplewire.broker.dataset import current_store
from triplewire.broker.dataset.costs import churn
from triplewire.broker.dataset.costs.churn import DeletedQuadTracker
from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.dataset.maintenance import schedule
from triplewire.broker.journal.line_sets import QuadLines
from triplewire.broker.model import QuadDelta

STATE = NamedNode("urn:state")
TOLERATED_BYTES = 400_000


@pytest.fixture
def dataset(monkeypatch):
    monkeypatch.setattr(churn, "_DELETED_QUADS_ALWAYS_TOLERATED", 1000)
    return Dataset(pyoxigraph.Store(), DeletedQuadTracker(0))


def make_quad(chance, size):
    """Return a quad that has its length in a literal, in the object's IRI or in the subject's."""
    text = chance.randbytes(size // 2).hex()
    iri = NamedNode(f"urn:{text}")
    return chance.choice([Quad(STATE, STATE, Literal(text)), Quad(STATE, STATE, iri), Quad(iri, STATE, STATE)])


def replace(dataset, old_quads, new_quads):
    with dataset.store_lock:
        dataset.write_delta(QuadDelta(frozenset(new_quads), frozenset(old_quads)))


@pytest.mark.parametrize("seed", range(3))
def test_dead_text_stays_in_proportion_to_the_live_text(dataset, monkeypatch, seed):
    monkeypatch.setattr(schedule, "_TASK_PAUSE_TO_DURATION_RATIO", 1e9)  # as after a very slow compaction
    chance = random.Random(seed)
    live = [make_quad(chance, 20_000) for _ in range(10)]
    replace(dataset, [], live)
    dead_bytes = 0
    for _ in range(200):
        old_quad = live.pop(chance.randrange(len(live)))
        live.append(make_quad(chance, chance.choice([20, 2000, 40_000])))
        replace(dataset, [old_quad], live[-1:])
        store = dataset.store
        dataset.run_maintenance()
        dead_bytes = dead_bytes + len(str(old_quad)) if dataset.store is store else 0
        assert dead_bytes < 2 * TOLERATED_BYTES
    assert set(dataset.store) == set(live)


def test_long_values_in_a_large_delta_make_a_compaction_due():
    tracker = DeletedQuadTracker(6000)
    tracker.record_delta(
        QuadDelta(frozenset(), QuadLines(Quad(STATE, STATE, Literal(f"{n:2000}")) for n in range(6000)))
    )
    assert tracker.is_compaction_due


def test_much_live_text_is_not_copied_for_little_dead_text(dataset):
    chance = random.Random(1)
    live = [make_quad(chance, 40_000) for _ in range(100)]
    replace(dataset, [], live)
    dataset.compact()
    replace(dataset, live[:30], [])
    assert not dataset.deleted_quad_tracker.is_compaction_due
    replace(dataset, live[30:], [])
    assert dataset.deleted_quad_tracker.is_compaction_due


@pytest.mark.parametrize(("size", "must_wait"), [(100, False), (2 * TOLERATED_BYTES, True)])
@pytest.mark.parametrize("forks", [False, True])
def test_updates_wait_only_if_they_outrun_a_compaction(dataset, monkeypatch, forks, size, must_wait):
    dataset.has_forked_reader_processes = forks
    quad = make_quad(random.Random(1), size)
    make_copy = current_store.OxigraphStoreHolder.make_compacted_copy
    was_blocked = []

    def try_lock():
        was_blocked.append(not dataset.store_lock.acquire(timeout=0))
        if not was_blocked[0]:
            dataset.store_lock.release()

    def write_and_copy(*arguments):
        replace(dataset, [], [Quad(STATE, STATE, STATE)])
        dataset.write_delta(QuadDelta(frozenset({quad}), frozenset()))
        dataset.write_delta(QuadDelta(frozenset(), frozenset({quad})))
        copy = make_copy(*arguments)
        core = threading.Thread(target=try_lock)
        core.start()
        core.join()
        return copy

    monkeypatch.setattr(current_store.OxigraphStoreHolder, "make_compacted_copy", write_and_copy)
    dataset.compact()
    assert was_blocked == [must_wait]
    replace(dataset, [], [quad])
    assert set(dataset.store) == {Quad(STATE, STATE, STATE), quad}


def test_forks_for_a_snapshot_and_a_compaction_do_not_yield_the_processor(dataset, monkeypatch, tmp_path):
    lowered = []
    monkeypatch.setattr(os, "setpriority", lambda *arguments: lowered.append(arguments))
    dataset.has_forked_reader_processes = True
    dataset.write_snapshot_draft(tmp_path)
    dataset.compact()
    assert not lowered
