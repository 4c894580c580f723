"""Tests of compacting the live generation of an archive."""

from __future__ import annotations

import threading
from datetime import UTC, datetime, timedelta

import pytest
from support.archives import archived, told

from triplewire.clients.historic.archive.archive import Archive
from triplewire.clients.historic.archive.archiving import ArchiveSettings, Archiving, fold, write_generation
from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.journal.options import JournalOptions

from ..histories import append

YESTERDAY = datetime.now(UTC) - timedelta(days=1)


def run_archiver(archive, data, *, compact):
    settings = ArchiveSettings(compact=compact)
    Archiving(archive, JournalOptions(data=str(data)), settings).run(threading.Event())


def test_compaction_merges_past_days_without_loss_and_detects_second_writer(spark, tmp_path):
    data, out = tmp_path / "data", tmp_path / "out"
    archive = Archive(spark, str(out))
    append(data, YESTERDAY, 5)
    append(data, YESTERDAY, 5)
    run_archiver(archive, data, compact=True)
    manifest = archive.whole()
    assert (manifest.generation, manifest.folded, manifest.place.sequence) == (2, (0, 1), 10)
    assert archived(archive.changes()) == told(data)
    assert archive.live(manifest).isEmpty()
    append(data, datetime.now(UTC), 5)
    run_archiver(archive, data, compact=True)
    assert archive.whole() == manifest, "today is not over"
    assert archived(archive.changes()) == told(data)
    assert len(list(out.glob("days/day=*/generation=1/*.parquet"))) == 1
    second = fold(archive, archive.whole())
    assert second.folded == (0, 1, 2)
    assert not (out / "live/00000001").exists()
    assert (out / "live/00000002").exists(), "readers of the previous manifest need these files"
    assert archived(archive.changes()) == told(data)
    with pytest.raises(HistoryError, match="another process"):
        fold(archive, manifest)


def test_interrupted_compaction_is_ignored_and_repeated(spark, tmp_path):
    data, out = tmp_path / "data", tmp_path / "out"
    archive = Archive(spark, str(out))
    append(data, YESTERDAY, 4)
    run_archiver(archive, data, compact=False)
    write_generation(archive, 1, archive.live(archive.whole()))
    assert archived(archive.changes()) == told(data)
    append(data, datetime.now(UTC), 4)
    run_archiver(archive, data, compact=True)
    assert archive.whole().folded == (0, 1)
    assert archived(archive.changes()) == told(data)
