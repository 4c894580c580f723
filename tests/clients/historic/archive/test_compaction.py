"""Tests of compacting the live generation of an archive."""

from __future__ import annotations

import threading
from datetime import UTC, datetime, timedelta

import pytest
from support.archives import read_archive_rows, read_journal_rows

from tests.clients.historic.histories import append_records
from triplewire.clients.historic.archive.archive import Archive
from triplewire.clients.historic.archive.archiving import (
    ArchiveSettings,
    JournalArchiver,
    compact_current_generation,
    write_compacted_generation,
)
from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.journal.options import JournalSourceOptions

YESTERDAY = datetime.now(UTC) - timedelta(days=1)


def run_archiver(archive, data, *, compact):
    settings = ArchiveSettings(compact_past_days=compact)
    JournalArchiver(archive, JournalSourceOptions(data=str(data)), settings).run(threading.Event())


def test_compaction_merges_past_days_without_loss_and_detects_second_writer(spark, tmp_path):
    data, out = tmp_path / "data", tmp_path / "out"
    archive = Archive(spark, str(out))
    append_records(data, YESTERDAY, 5)
    append_records(data, YESTERDAY, 5)
    run_archiver(archive, data, compact=True)
    manifest = archive.require_manifest()
    assert (manifest.generation, manifest.folded, manifest.place.sequence) == (2, (0, 1), 10)
    assert read_archive_rows(archive.read_changes()) == read_journal_rows(data)
    assert archive.read_uncompacted_rows(manifest).isEmpty()
    append_records(data, datetime.now(UTC), 5)
    run_archiver(archive, data, compact=True)
    assert archive.require_manifest() == manifest, "today is not over"
    assert read_archive_rows(archive.read_changes()) == read_journal_rows(data)
    assert len(list(out.glob("days/day=*/generation=1/*.parquet"))) == 1
    second = compact_current_generation(archive, archive.require_manifest())
    assert second.folded == (0, 1, 2)
    assert not (out / "live/00000001").exists()
    assert (out / "live/00000002").exists(), "readers of the previous manifest need these files"
    assert read_archive_rows(archive.read_changes()) == read_journal_rows(data)
    with pytest.raises(HistoryError, match="another process"):
        compact_current_generation(archive, manifest)


def test_interrupted_compaction_leaves_archive_intact_and_is_redone_by_next_run(spark, tmp_path):
    data, out = tmp_path / "data", tmp_path / "out"
    archive = Archive(spark, str(out))
    append_records(data, YESTERDAY, 4)
    run_archiver(archive, data, compact=False)
    write_compacted_generation(archive, 1, archive.read_uncompacted_rows(archive.require_manifest()))
    assert read_archive_rows(archive.read_changes()) == read_journal_rows(data)
    append_records(data, datetime.now(UTC), 4)
    run_archiver(archive, data, compact=True)
    assert archive.require_manifest().folded == (0, 1)
    assert read_archive_rows(archive.read_changes()) == read_journal_rows(data)
