"""A large insertion into memory gets its record only once it is known to fit."""

from __future__ import annotations

from contextlib import closing

import pytest
from pyoxigraph import Literal, NamedNode, Quad

from triplewire.broker.config import JournalConfig, StoreConfig
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.dataset.writes import delta_writer
from triplewire.broker.errors import NotEnoughMemory, StoreError
from triplewire.broker.journal.reader import JournalReader
from triplewire.broker.model import QuadDelta

ITEM = NamedNode("urn:x:item")
OLD = frozenset([Quad(ITEM, ITEM, ITEM)])
NEW = frozenset(Quad(ITEM, ITEM, Literal(number)) for number in range(3000))


@pytest.fixture
def dataset(tmp_path):
    with closing(open_dataset(StoreConfig(data=str(tmp_path)), JournalConfig())) as dataset:
        dataset.has_forked_reader_processes = True
        dataset.write_delta(QuadDelta(OLD, frozenset()))
        yield dataset


def count_records(directory):
    with JournalReader(directory) as reader:
        return sum(1 for _ in reader.iter_record_frames())


def test_kill_during_an_insertion_that_does_not_fit_would_leave_no_record(dataset, tmp_path, monkeypatch):
    record_counts = []

    def refuse(*_):
        record_counts.append(count_records(tmp_path))
        raise NotEnoughMemory("too little memory")

    monkeypatch.setattr(delta_writer, "require_memory", refuse)
    with pytest.raises(NotEnoughMemory):
        dataset.write_delta(QuadDelta(NEW, OLD))
    assert record_counts == [1]
    assert set(dataset.store) == OLD


def test_insertion_is_reverted_once_if_the_disk_is_full(dataset, tmp_path, monkeypatch):
    sizes_at_append = []

    def fail(*_):
        sizes_at_append.append(len(dataset.store))
        raise StoreError("No space left on device")

    with monkeypatch.context() as patch:
        patch.setattr(dataset.persistent_storage.journal, "append", fail)
        for _ in range(2):
            with pytest.raises(StoreError):
                dataset.write_delta(QuadDelta(NEW, OLD))
            assert set(dataset.store) == OLD
    assert sizes_at_append == [len(NEW), len(OLD)]

    dataset.write_delta(QuadDelta(NEW, OLD))
    assert set(dataset.store) == NEW
    assert count_records(tmp_path) == 2
