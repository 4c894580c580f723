"""Tests of archive manifests and of the preparation of an archive's folder."""

from __future__ import annotations

import pytest

from triplewire.clients.historic.archive.archive import (
    Archive,
    ArchiveManifest,
    uncompacted_generation_folder,
)
from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.journal.origin import JournalPosition

INITIAL_MANIFEST = ArchiveManifest.create_initial(JournalPosition(7, "e"), 1_000)


def test_archive_manifest_round_trips_and_its_successor_keeps_the_archive_urn():
    assert ArchiveManifest.decode(INITIAL_MANIFEST.encode()) == INITIAL_MANIFEST
    second = INITIAL_MANIFEST.with_next_generation(JournalPosition(9, "f"))
    assert (second.generation, second.folded, second.place) == (2, (0, 1), JournalPosition(9, "f"))
    assert second.name == INITIAL_MANIFEST.name
    assert INITIAL_MANIFEST.name.startswith("urn:uuid:")
    assert INITIAL_MANIFEST.name != ArchiveManifest.create_initial(JournalPosition(7, "e"), 1_000).name
    assert uncompacted_generation_folder(2) == "live/00000002"
    for text in ("", "[]", "{}", INITIAL_MANIFEST.encode().replace('"format": 1', '"format": 2')):
        with pytest.raises(ValueError, match=r"format|manifest|JSON|Expecting"):
            ArchiveManifest.decode(text)


def test_newest_manifest_is_read_and_duplicate_or_damaged_manifest_is_rejected(spark, tmp_path):
    archive = Archive(spark, str(tmp_path))
    assert archive.read_manifest() is None
    with pytest.raises(HistoryError, match="there is no archive"):
        archive.require_manifest()
    manifest = INITIAL_MANIFEST
    for sequence in range(8):
        archive.publish_manifest(manifest)
        assert archive.require_manifest() == manifest
        newest, manifest = manifest, manifest.with_next_generation(JournalPosition(sequence, "e"))
    assert len(list((tmp_path / "manifest").glob("*.json"))) == 5
    with pytest.raises(HistoryError, match="another process"):
        archive.publish_manifest(newest)
    assert archive.read_history_start_time().isoformat() == "1970-01-01T00:00:01+00:00"
    assert archive.read_changes().isEmpty()
    (tmp_path / "manifest/00000008.json").write_text("{")
    with pytest.raises(HistoryError, match=r"00000008\.json"):
        archive.require_manifest()


def test_prepare_folder_rejects_foreign_files_and_clears_interrupted_attempt(spark, tmp_path):
    (tmp_path / "theirs").mkdir()
    (tmp_path / "theirs/days").mkdir()
    with pytest.raises(HistoryError, match="not an archive"):
        Archive(spark, str(tmp_path / "theirs")).initialize_empty_folder()
    assert (tmp_path / "theirs/days").exists()
    archive = Archive(spark, str(tmp_path / "ours"))
    archive.initialize_empty_folder()
    (tmp_path / "ours/days/day=2026-05-04").mkdir(parents=True)
    archive.initialize_empty_folder()
    assert not (tmp_path / "ours/days").exists()
