"""A large write that fails halfway leaves the on-disk store as it was, for queries, later writes and a restart."""

from __future__ import annotations

import contextlib
import errno
import os
import threading

import pytest
from pyoxigraph import Literal, NamedNode, Quad, Store
from support.faults import bind_mount

from triplewire.broker.config import JournalConfig, StoreConfig
from triplewire.broker.dataset import opening
from triplewire.broker.dataset.costs import write_costs
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.dataset.writes import batch_writer
from triplewire.broker.errors import StoreError
from triplewire.broker.model import QuadDelta
from triplewire.broker.readers.disk_reader import open_store_or_checkpoint
from triplewire.broker.readers.store_copies import StoreCopier, get_checkpoint_path
from triplewire.broker.sparql.oxigraph.store import OxigraphStore


def make_quads(numbers):
    return frozenset(
        Quad(NamedNode("urn:s"), NamedNode("urn:p"), Literal(each), NamedNode("urn:g")) for each in numbers
    )


OLD, NEW = make_quads(range(5)), make_quads(range(5, 30))


def open_directory(directory):
    dataset = open_dataset(StoreConfig(data=str(directory), engine="disk"), JournalConfig())
    dataset.open_store_copier(directory / "store")
    return contextlib.closing(dataset)


@pytest.fixture
def fail_halfway(monkeypatch):
    """Provide a function that has a replacement of `OLD` fail after its deletions and insertions are in the store."""
    monkeypatch.setattr(write_costs, "MAX_WEIGHT_IN_ONE_TRANSACTION", 10)
    load_nquads = batch_writer.load_nquads

    def load_and_fail(store, block):
        load_nquads(store, block)
        store.flush()
        raise OSError("No space left on device")

    def write(dataset):
        with monkeypatch.context() as patch:
            patch.setattr(batch_writer, "load_nquads", load_and_fail)
            with pytest.raises(StoreError, match="No space"):
                dataset.write_delta(QuadDelta(NEW, OLD))

    return write


def test_checkpoint_serves_until_the_last_reader_of_the_failed_store_has_ended(tmp_path, fail_halfway):
    with open_directory(tmp_path) as dataset:
        dataset.write_delta(QuadDelta(OLD, frozenset()))
        long_read = dataset.store
        fail_halfway(dataset)
        with pytest.raises(StoreError, match="still being read"):
            dataset.ensure_writable()
        assert frozenset(dataset.store) == frozenset(open_store_or_checkpoint(tmp_path / "store")) == OLD

        del long_read
        dataset.ensure_writable()
        assert frozenset(dataset.store) == OLD
        dataset.write_delta(QuadDelta(NEW, OLD))
        assert frozenset(dataset.store) == NEW
        assert not get_checkpoint_path(tmp_path / "store").exists()
        assert not dataset.health_problems()


def test_reader_gets_no_copy_that_lacks_the_log_of_a_read_only_store(tmp_path):
    Store(str(tmp_path / "store")).extend(OLD)
    store = Store.read_only(str(tmp_path / "store"))
    copier = StoreCopier(tmp_path / "store", threading.Lock(), lambda: store)
    folder = copier.make_copy_path()
    with copier.copy(folder, None) as has_copy:
        assert frozenset(Store(str(folder)) if has_copy else open_store_or_checkpoint(tmp_path / "store")) == OLD


def test_start_restores_a_kept_checkpoint_instead_of_rebuilding(tmp_path, fail_halfway, monkeypatch):
    with open_directory(tmp_path) as dataset:
        dataset.write_delta(QuadDelta(OLD, frozenset()))
        fail_halfway(dataset)
    monkeypatch.delattr(opening, "recover")
    with open_directory(tmp_path) as dataset:
        assert frozenset(dataset.store) == OLD
        dataset.write_delta(QuadDelta(NEW, frozenset()))
    with open_directory(tmp_path) as dataset:
        assert frozenset(dataset.store) == OLD | NEW


@pytest.mark.parametrize("is_restarted", [False, True])
@pytest.mark.parametrize("obstacle", ["no links", pytest.param("bind mount", marks=pytest.mark.slow)])
def test_checkpoint_is_restored_where_it_cannot_be_linked(tmp_path, monkeypatch, fail_halfway, obstacle, is_restarted):
    def refuse_link(*_):
        raise OSError(errno.EPERM, "IO error: while link file to a.sst: b.sst: Operation not permitted")  # as RocksDB

    with contextlib.ExitStack() as stack:
        if obstacle == "bind mount":
            stack.enter_context(bind_mount(tmp_path / "volume", tmp_path / "data/store"))
        else:
            monkeypatch.setattr(os, "link", refuse_link)
            monkeypatch.setattr(
                OxigraphStore, "backup", property(lambda _: refuse_link, lambda *_: None), raising=False
            )
        with open_directory(tmp_path / "data") as dataset:
            dataset.write_delta(QuadDelta(OLD, frozenset()))
            fail_halfway(dataset)
            if not is_restarted:
                dataset.ensure_writable()
                assert set(dataset.store) == OLD
        with open_directory(tmp_path / "data") as dataset:
            assert set(dataset.store) == OLD
            dataset.write_delta(QuadDelta(NEW, OLD))
            assert set(dataset.store) == NEW
