"""The disk engine knows its exact number of quads at the start, normally without counting them."""

from __future__ import annotations

import shutil
from io import BytesIO
from random import Random
from unittest import mock

import pytest
from pyoxigraph import Literal, NamedNode, Quad, RdfFormat, Store

from triplewire.broker.config import JournalConfig, StoreConfig
from triplewire.broker.dataset.offline import OfflineRdfLoader
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.model import QuadDelta

QUADS = [Quad(NamedNode("urn:s"), NamedNode("urn:p"), Literal(f"line\n{number}")) for number in range(30)]


def open_directory(directory, engine="disk"):
    return open_dataset(StoreConfig(data=str(directory), engine=engine), JournalConfig())


def toggle_quads(dataset, rng):
    quads = frozenset(rng.sample(QUADS, 5))
    stored = frozenset(quad for quad in quads if quad in dataset.store)
    dataset.write_delta(QuadDelta(quads - stored, stored))


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_count_is_exact_after_any_history(seed, tmp_path):
    rng, path = Random(seed), tmp_path / "count.json"
    for _ in range(12):
        dataset = open_directory(tmp_path, rng.choice(["disk", "disk", "memory"]))
        assert dataset.health()["dataset"]["quads"] == len(dataset.store)
        versions = [b"{", b"[1]"]
        for _ in range(4):
            versions += [path.read_bytes()] if path.exists() else []
            toggle_quads(dataset, rng)
            rng.choice([dataset.flush, dataset.write_snapshot, dataset.sync])()
        dataset.close()
        path.write_bytes(rng.choice(versions))  # as after a kill or a power loss
        if rng.random() < 0.2:
            shutil.rmtree(tmp_path / "store", ignore_errors=True)


def test_starts_after_a_load_and_after_updates_do_not_count(tmp_path):
    with OfflineRdfLoader(tmp_path, "disk") as loader:
        loader.load(BytesIO(b"<urn:a> <urn:p> 1, 2, 3 ."), RdfFormat.TURTLE, "urn:base", None)
    for seed in range(3):
        with mock.patch("triplewire.broker.dataset.opening.len", create=True, side_effect=Store.__len__) as count:
            dataset = open_directory(tmp_path)
        assert not count.called
        assert dataset.health()["dataset"]["quads"] == len(dataset.store)
        toggle_quads(dataset, Random(seed))
        dataset.close()


def test_snapshots_come_less_often_as_the_dataset_grows(tmp_path, monkeypatch):
    monkeypatch.setattr("triplewire.broker.journal.journal._QUADS_PER_SNAPSHOT_INTERVAL", 10)
    for quads, expected_bytes in ((QUADS[:5], 1000), (QUADS[5:], 3000), ((), 3000)):
        dataset = open_dataset(StoreConfig(data=str(tmp_path)), JournalConfig(snapshot_bytes=1000))
        journal = dataset.persistent_storage.journal
        if quads:
            dataset.write_delta(QuadDelta(frozenset(quads), frozenset()))
            dataset.write_snapshot()
        delta = QuadDelta(frozenset(), frozenset(QUADS[:1]))
        while not journal.is_snapshot_due():
            dataset.write_delta(delta)
            dataset.write_delta(delta.inverse())
        assert expected_bytes <= journal.statistics().bytes_since_snapshot < expected_bytes + 300
        dataset.write_snapshot()
        dataset.close()
