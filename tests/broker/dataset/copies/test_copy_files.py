"""The files of a copy on disk are trusted only if they tell which records they have."""

from __future__ import annotations

import gc
import os
import shutil
import struct
import zlib
from contextlib import closing

import pytest
from pyoxigraph import Literal, NamedNode, Quad
from support.disk_copies import pretend_reboot

from triplewire.broker.config import JournalConfig, StoreConfig
from triplewire.broker.dataset.copies.copy_evidence import CopyCheckpoint, UnprovenCopy
from triplewire.broker.dataset.copies.copy_files import CopyFiles
from triplewire.broker.dataset.copies.saved_copy import StoreBehindWatermark
from triplewire.broker.dataset.disk.store_draft import DiskStoreDraft
from triplewire.broker.dataset.disk.store_files import open_store
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.dataset.writes.batch_writer import BatchWriter
from triplewire.broker.errors import DirectoryInUse, StoreError
from triplewire.broker.journal.record import JournalRecord
from triplewire.broker.model import QuadDelta


def make_quads(numbers):
    return frozenset(Quad(NamedNode("urn:s"), NamedNode("urn:p"), Literal(f"value {number}")) for number in numbers)


def make_record(sequence, inserted, deleted=()):
    return JournalRecord.from_delta(QuadDelta(make_quads(inserted), make_quads(deleted)), sequence, 0, "")


def write_copy(directory, before_close=lambda *_: None, *, is_clean=False, knows_all_tables=False):
    """Leave a copy with a checkpoint after record 1, which has inserted 100 quads."""
    files = CopyFiles(directory)
    with closing(DiskStoreDraft(files.path)) as draft:
        draft.apply_records([make_record(1, range(100))])
        draft.finish()
        files.replace_store(draft.path)
    store = open_store(files.store_path)
    files.write_watermark(1, "witness")
    checkpoint = CopyCheckpoint(files.revision, 1, 1, 100, b"details\n\nmore")
    files.write_checkpoint(checkpoint)
    before_close(files, store)
    del store
    if knows_all_tables:  # A compaction can have ended after the first checkpoint.
        gc.collect()
        files.write_checkpoint(checkpoint)
    files.close(is_store_flushed=is_clean)


def open_saved_copy(directory):
    files = CopyFiles(directory)
    try:
        return files.open_saved_copy()
    finally:
        files.close(is_store_flushed=False)


@pytest.mark.parametrize("written_count", [0, 20, 50])
def test_replay_repairs_any_part_of_a_marked_record(tmp_path, written_count):
    def write_part(files, store):
        files.write_watermark(2, "later")
        store.extend(make_quads(range(100, 100 + written_count)))

    write_copy(tmp_path, write_part)
    saved = open_saved_copy(tmp_path)
    assert (saved.checkpoint.sequence, saved.checkpoint.details) == (1, b"details\n\nmore")
    assert (saved.watermark.sequence, saved.watermark.witness) == (2, "later")
    saved.apply_records([make_record(2, range(100, 150), range(10))])
    saved.complete_marked_records()
    assert set(saved.store) == make_quads(range(10, 150))
    assert saved.count_quads() == 140


@pytest.mark.parametrize(("written_count", "sequence"), [(0, 1), (10, 2), (15, None), (20, 3), (30, 4)])
def test_read_only_store_serves_only_as_the_state_after_a_whole_record(tmp_path, written_count, sequence):
    def write_part(files, store):
        files.write_watermark(4, "later")
        store.extend(make_quads(range(100, 100 + written_count)))

    write_copy(tmp_path, write_part)
    files = CopyFiles(tmp_path)
    saved = files.open_saved_copy("No space left on device")
    files.close(is_store_flushed=False)
    saved.apply_records([make_record(number, range(80 + 10 * number, 90 + 10 * number)) for number in (2, 3, 4)])
    try:
        saved.complete_marked_records()
        assert sequence == 4
    except StoreError as error:
        assert sequence == (error.sequence if isinstance(error, StoreBehindWatermark) else None)  # noqa: PT017 - any outcome


@pytest.mark.parametrize("error_class", [KeyError, TypeError, ValueError, RecursionError])
def test_programming_error_in_the_replay_does_not_count_as_damage(tmp_path, monkeypatch, error_class):
    def fail(*_):
        raise error_class

    write_copy(tmp_path)
    saved = open_saved_copy(tmp_path)
    monkeypatch.setattr(BatchWriter, "write_record", fail)
    with pytest.raises(error_class):
        saved.apply_records([make_record(2, [100])])


def test_checkpoint_of_an_earlier_revision_does_not_count(tmp_path):
    def revise_during_checkpoint(files, _):
        checkpoint = CopyCheckpoint(files.revision, 1, 1, 100, b"")
        files.start_revision()
        files.write_watermark(1, "witness")
        files.write_checkpoint(checkpoint)

    write_copy(tmp_path, revise_during_checkpoint)
    with pytest.raises(UnprovenCopy):
        open_saved_copy(tmp_path)


def test_checkpoint_during_a_replacement_does_not_count(tmp_path):
    def invalidate(files, _):
        files.invalidate()
        files.write_checkpoint(CopyCheckpoint(files.revision, 1, 1, 100, b""))

    write_copy(tmp_path, invalidate)
    pretend_reboot(tmp_path)
    with pytest.raises(UnprovenCopy):
        open_saved_copy(tmp_path)


@pytest.mark.parametrize("is_clean", [False, True])
def test_watermark_is_reliable_after_a_reboot_only_if_the_last_run_ended_well(tmp_path, is_clean):
    write_copy(tmp_path, is_clean=is_clean)
    pretend_reboot(tmp_path)
    assert open_saved_copy(tmp_path).is_watermark_reliable is is_clean
    assert open_saved_copy(tmp_path).is_watermark_reliable is is_clean
    pretend_reboot(tmp_path)
    assert not open_saved_copy(tmp_path).is_watermark_reliable


def test_evidence_of_confirmed_records_outlasts_later_watermarks_and_a_damaged_store(tmp_path):
    def write_watermarks(files, _):
        files.write_watermark(3, "third", is_confirmed=False)
        files.confirm_watermark(2, "second")
        files.invalidate()

    write_copy(tmp_path, write_watermarks)
    (tmp_path / "journal-copy/store/CURRENT").unlink()
    files = CopyFiles(tmp_path)
    checkpoint, watermark = files.read_evidence()
    files.close(is_store_flushed=False)
    assert (checkpoint.sequence, watermark.confirmed_sequence, watermark.confirmed_witness) == (1, 2, "second")


def test_record_in_a_watermark_of_version_1_2_0_is_not_known_to_be_confirmed(tmp_path):
    write_copy(tmp_path)
    body = struct.pack("<16sq64s", open_saved_copy(tmp_path).watermark.revision.encode(), 2, b"later")
    (tmp_path / "journal-copy/mark").write_bytes(body + zlib.crc32(body).to_bytes(4, "little"))
    watermark = open_saved_copy(tmp_path).watermark
    assert (watermark.sequence, watermark.witness, watermark.knows_confirmed_record) == (2, "later", False)


def flip_byte(path):
    data = bytearray(path.read_bytes())
    data[len(data) // 3] ^= 1
    path.write_bytes(data)


def truncate(path):
    os.truncate(path, path.stat().st_size // 2)


@pytest.mark.parametrize("damage", [flip_byte, truncate, os.unlink])
@pytest.mark.parametrize("pattern", ["mark", "checkpoint", "store/CURRENT", "store/MANIFEST-*", "store/*.sst"])
def test_damaged_file_is_noticed(tmp_path, pattern, damage):
    write_copy(tmp_path, knows_all_tables=True)
    damage(max((tmp_path / "journal-copy").glob(pattern), key=lambda path: path.stat().st_size))
    with pytest.raises(UnprovenCopy):
        open_saved_copy(tmp_path)


def test_store_of_another_copy_is_noticed(tmp_path):
    write_copy(tmp_path / "one")
    write_copy(tmp_path / "other")
    shutil.rmtree(tmp_path / "one/journal-copy/store")
    (tmp_path / "other/journal-copy/store").rename(tmp_path / "one/journal-copy/store")
    with pytest.raises(UnprovenCopy):
        open_saved_copy(tmp_path / "one")


def test_directory_can_be_moved_without_its_file_times(tmp_path):
    write_copy(tmp_path / "old")
    shutil.copytree(tmp_path / "old", tmp_path / "new", copy_function=shutil.copyfile)
    assert len(open_saved_copy(tmp_path / "new").store) == 100


@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_copy_and_single_broker_refuse_the_directory_of_the_other(tmp_path, engine):
    single, copy = tmp_path / "single", tmp_path / "copy"
    open_dataset(StoreConfig(data=str(single), engine=engine), JournalConfig()).close()
    write_copy(copy)
    paths = set(tmp_path.rglob("*"))
    with pytest.raises(StoreError, match="single broker"):
        CopyFiles(single)
    with pytest.raises(StoreError, match=r"follow\.url"):
        open_dataset(StoreConfig(data=str(copy), engine=engine), JournalConfig())
    assert set(tmp_path.rglob("*")) == paths


def test_two_brokers_cannot_share_a_copy(tmp_path):
    files = CopyFiles(tmp_path)
    with pytest.raises(DirectoryInUse):
        CopyFiles(tmp_path)
    files.close(is_store_flushed=False)
