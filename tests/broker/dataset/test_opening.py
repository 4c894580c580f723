"""Opening a data directory restores the dataset, with either engine and after a change of engines."""

from __future__ import annotations

import gc
import io
import shutil
import subprocess
import sys
from pathlib import Path

import pyoxigraph
import pytest
from pyoxigraph import BlankNode, NamedNode, Quad
from support.deltas import replacement

from triplewire.broker.config import JournalConfig, StoreConfig
from triplewire.broker.dataset.disk import store_files
from triplewire.broker.dataset.offline import OfflineRdfLoader
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.errors import JournalDamaged, StoreError
from triplewire.broker.journal.inspection import iter_journal_records, verify_data_directory
from triplewire.broker.journal.repair import repair
from triplewire.broker.journal.segment import list_segment_start_sequences, segment_path
from triplewire.broker.journal.snapshot import list_snapshot_sequence_numbers
from triplewire.broker.model import QuadDelta

G = NamedNode("urn:g")
BLANK_NODE_QUAD = Quad(BlankNode("kept"), NamedNode("urn:p"), NamedNode("urn:o"), G)


def open_directory(directory, engine="memory", **journal):
    return open_dataset(StoreConfig(data=str(directory), engine=engine), JournalConfig(**journal))


def write_values(dataset, numbers):
    for number in numbers:
        dataset.write_delta(replacement(number))


def read_content(dataset):
    return frozenset(dataset.store), frozenset(dataset.store.named_graphs())


@pytest.fixture(params=["memory", "disk"])
def engine(request):
    return request.param


def test_missing_data_directory_is_created_and_gives_an_empty_dataset(tmp_path, engine):
    dataset = open_directory(tmp_path / "a" / "b", engine)
    assert read_content(dataset) == (frozenset(), frozenset())
    dataset.close()
    assert (tmp_path / "a" / "b" / "journal").is_dir()


def test_reopening_restores_quads_blank_nodes_and_empty_graphs(tmp_path, engine):
    dataset = open_directory(tmp_path, engine)
    write_values(dataset, range(1, 40))
    dataset.write_delta(QuadDelta(frozenset({BLANK_NODE_QUAD}), frozenset(), frozenset({NamedNode("urn:empty")})))
    before = read_content(dataset)
    dataset.close()
    reopened = open_directory(tmp_path, engine)
    assert read_content(reopened) == before
    assert BLANK_NODE_QUAD in reopened.store
    assert reopened.deleted_quad_tracker.current_quad_count == len(before[0])
    reopened.close()


CRASH_SCRIPT = """
import os, sys
sys.path += {paths!r}
from test_opening import BLANK_NODE_QUAD, open_directory, write_values
dataset = open_directory({directory!r}, {engine!r})
write_values(dataset, range(1, 40))
{last}
os._exit(3)
"""


def write_and_crash(directory, engine, last=""):
    """Run a process that writes 39 deltas, executes the statement `last`, and exits without cleaning up."""
    paths = [str(Path(__file__).parent), str(Path(__file__).parents[2])]
    code = CRASH_SCRIPT.format(paths=paths, directory=str(directory), engine=engine, last=last)
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 3


@pytest.mark.slow
def test_crashed_process_loses_no_write(tmp_path, engine):
    write_and_crash(tmp_path, engine)
    reopened = open_directory(tmp_path, engine)
    assert frozenset(reopened.store) == replacement(39).inserted
    reopened.close()


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(("first", "second"), [("memory", "disk"), ("disk", "memory")])
def test_data_survives_switching_between_the_memory_and_disk_storage_engines(tmp_path, first, second):
    numbers = iter(range(1, 1000))
    before = None
    for engine in (first, second, first, second):
        dataset = open_directory(tmp_path, engine)
        if before is not None:
            assert read_content(dataset) == before
        write_values(dataset, [next(numbers) for _ in range(5)])
        dataset.flush()
        before = read_content(dataset)
        dataset.close()


def test_existing_oxigraph_store_without_a_journal_is_loaded_and_saved_as_first_snapshot(tmp_path, engine):
    store = pyoxigraph.Store(str(tmp_path / "store"))
    store.add(BLANK_NODE_QUAD)
    store.flush()
    del store
    gc.collect()
    dataset = open_directory(tmp_path, engine)
    assert BLANK_NODE_QUAD in dataset.store
    write_values(dataset, [1])
    before = read_content(dataset)
    dataset.close()
    assert list_snapshot_sequence_numbers(tmp_path) == [0]
    reopened = open_directory(tmp_path, engine)
    assert read_content(reopened) == before
    reopened.close()


def test_disk_store_is_rebuilt_from_the_journal_if_its_journal_position_file_is_missing(tmp_path, caplog):
    dataset = open_directory(tmp_path, "disk")
    write_values(dataset, range(1, 10))
    before = read_content(dataset)
    dataset.close()
    store_files.remove_journal_position_file(tmp_path)
    reopened = open_directory(tmp_path, "disk")
    assert read_content(reopened) == before
    reopened.close()
    assert store_files.read_journal_position(tmp_path).sequence == 9


def leave_store_without_position(directory):
    """Leave a disk store that a start must rebuild, with a snapshot of record 5 and four later records."""
    dataset = open_directory(directory, "disk", segment_bytes=100, keep_bytes=0, snapshots_kept=1)
    write_values(dataset, range(1, 6))
    dataset.write_snapshot()
    write_values(dataset, range(6, 10))
    dataset.close()
    store_files.remove_journal_position_file(directory)


def test_disk_store_stays_if_the_journal_cannot_replace_it(tmp_path):
    leave_store_without_position(tmp_path)
    shutil.rmtree(tmp_path / "snapshots")
    with pytest.raises((JournalDamaged, StoreError)):
        open_directory(tmp_path, "disk")
    assert frozenset(pyoxigraph.Store(str(tmp_path / "store"))) == replacement(9).inserted


def test_disk_store_is_set_aside_if_the_journal_has_gone_back(tmp_path):
    leave_store_without_position(tmp_path)
    shutil.rmtree(tmp_path / "journal")
    dataset = open_directory(tmp_path, "disk")
    assert frozenset(dataset.store) == replacement(5).inserted
    assert "store.0.aside" in dataset.health_problems()["storage"]
    dataset.close()
    dataset = open_directory(tmp_path / "store.0.aside", "auto")
    assert frozenset(dataset.store) == replacement(9).inserted
    dataset.close()


def test_disk_store_older_than_the_journal_is_rebuilt(tmp_path):
    dataset = open_directory(tmp_path, "disk", segment_bytes=500, keep_bytes=0, snapshots_kept=1)
    write_values(dataset, range(1, 30))
    dataset.flush()
    outdated_position = (tmp_path / "store.json").read_bytes().replace(b'"sequence": 29', b'"sequence": 2')
    dataset.write_snapshot()
    before = read_content(dataset)
    dataset.close()
    assert list_segment_start_sequences(tmp_path)[0] > 3
    (tmp_path / "store.json").write_bytes(outdated_position)
    reopened = open_directory(tmp_path, "disk")
    assert read_content(reopened) == before
    reopened.close()


@pytest.mark.slow
def test_disk_store_ahead_of_the_journal_starts_a_new_journal(tmp_path):
    dataset = open_directory(tmp_path, "disk")
    write_values(dataset, range(1, 10))
    dataset.close()
    before = frozenset(replacement(9).inserted)
    shutil.rmtree(tmp_path / "journal")
    for _ in range(2):
        dataset = open_directory(tmp_path, "disk")
        assert frozenset(dataset.store) == before
        dataset.close()
    dataset = open_directory(tmp_path, "disk")
    write_values(dataset, [10])
    assert dataset.persistent_storage.journal.last_sequence_number == 10
    dataset.close()
    dataset = open_directory(tmp_path)  # the journal alone has the same content
    assert frozenset(dataset.store) == replacement(10).inserted
    dataset.close()


@pytest.mark.slow
@pytest.mark.parametrize("before", ["dataset.flush()", "dataset.flush(); dataset.write_snapshot()"])
def test_quads_in_the_disk_store_but_not_in_the_journal_are_kept_after_a_power_loss(tmp_path, monkeypatch, before):
    """The store may have what the journal lost, so a snapshot records its content, even if the last record has one."""
    write_and_crash(tmp_path, "disk", f"{before}; dataset.store.add(BLANK_NODE_QUAD); dataset.store.flush()")
    monkeypatch.setattr(store_files, "read_boot_id", lambda: "another")
    reopened = open_directory(tmp_path, "disk")
    assert BLANK_NODE_QUAD in reopened.store
    reopened.close()
    in_memory = open_directory(tmp_path)
    assert BLANK_NODE_QUAD in in_memory.store
    in_memory.close()


def test_damaged_journal_stops_the_start_and_repair_keeps_earlier_records(tmp_path, engine):
    dataset = open_directory(tmp_path, engine, segment_bytes=1500)
    write_values(dataset, range(1, 30))
    dataset.close()
    segments = list_segment_start_sequences(tmp_path)
    damaged = segment_path(tmp_path, segments[1])
    data = bytearray(damaged.read_bytes())
    data[len(data) // 2] ^= 1
    damaged.write_bytes(data)
    if engine == "disk":
        (tmp_path / "store.json").unlink()  # forces the store to be rebuilt
    with pytest.raises(JournalDamaged, match=damaged.name):
        open_directory(tmp_path, engine)
    report = repair(tmp_path)
    last = int(report.findings[-1].rsplit(" ", 1)[1])
    assert segments[1] <= last + 1 <= segments[2]
    assert damaged.name in report.findings[0]
    assert [path for path in (tmp_path / "journal").iterdir() if path.suffix == ".aside"]
    assert not verify_data_directory(tmp_path).problems
    dataset = open_directory(tmp_path, engine)
    assert frozenset(dataset.store) == replacement(last).inserted
    write_values(dataset, [last + 1])
    dataset.close()
    assert [record.sequence_number for record in iter_journal_records(tmp_path)] == list(range(1, last + 2))
    assert repair(tmp_path).findings == ()


def test_repair_falls_back_to_an_older_snapshot_if_the_newest_is_damaged(tmp_path):
    dataset = open_directory(tmp_path)
    write_values(dataset, range(1, 10))
    dataset.write_snapshot()
    write_values(dataset, range(10, 20))
    dataset.write_snapshot()
    before = read_content(dataset)
    dataset.close()
    part = next((tmp_path / "snapshots" / f"{19:020}").glob("part*"))
    part.write_bytes(part.read_bytes()[:-1])
    (finding,) = repair(tmp_path).findings
    assert "00000000000000000019.0.aside" in finding
    dataset = open_directory(tmp_path)
    assert read_content(dataset) == before
    dataset.close()


def test_repair_reports_that_a_damaged_first_load_is_missing(tmp_path):
    with OfflineRdfLoader(tmp_path) as loader:
        loader.load(io.BytesIO(b"<urn:a> <urn:b> <urn:c> ."), pyoxigraph.RdfFormat.N_TRIPLES, "urn:base", None)
    dataset = open_directory(tmp_path)
    write_values(dataset, [1])
    dataset.close()
    part = next((tmp_path / "snapshots" / f"{0:020}").glob("part*"))
    part.write_bytes(part.read_bytes()[:-1])
    damage, loss = repair(tmp_path).findings
    assert ".aside" in damage
    assert "loaded" in loss
    dataset = open_directory(tmp_path)
    assert frozenset(dataset.store) == replacement(1).inserted
    dataset.close()


def test_repair_without_an_intact_snapshot_fails_and_changes_nothing(tmp_path):
    dataset = open_directory(tmp_path, segment_bytes=500, keep_bytes=0, snapshots_kept=1)
    write_values(dataset, range(1, 30))
    dataset.write_snapshot()
    dataset.close()
    shutil.rmtree(tmp_path / "snapshots")
    before = sorted(path.name for path in tmp_path.rglob("*"))
    with pytest.raises(JournalDamaged, match="snapshot"):
        repair(tmp_path)
    assert sorted(path.name for path in tmp_path.rglob("*")) == before


def test_opening_a_data_directory_twice_is_rejected_and_the_first_dataset_stays_writable(tmp_path, engine):
    dataset = open_directory(tmp_path, engine)
    with pytest.raises(StoreError, match="in use"):
        open_directory(tmp_path, engine)
    write_values(dataset, [1])
    dataset.close()


def test_memory_engine_names_the_unused_store_of_the_disk_engine(tmp_path, caplog):
    for engine, is_warned in [("memory", False), ("disk", False), ("memory", True), ("disk", False)]:
        caplog.clear()
        open_dataset(StoreConfig(data=str(tmp_path), engine=engine), JournalConfig()).close()
        assert (str(tmp_path / "store") in caplog.text) == is_warned
