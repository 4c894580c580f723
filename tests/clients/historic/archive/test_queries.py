"""Tests of `query_archive` on a real archive."""

from __future__ import annotations

import shutil
import threading
from datetime import UTC, datetime, timedelta

import pytest

from tests.clients.historic.histories import append_records
from triplewire.clients.historic.archive.archive import Archive
from triplewire.clients.historic.archive.archiving import ArchiveSettings, JournalArchiver
from triplewire.clients.historic.archive.slices import ArchiveQueryFilter, query_archive
from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.journal.options import JournalSourceOptions

PAST = datetime(2026, 5, 4, 12, tzinfo=UTC)


def test_query_returns_ordered_rows_and_raises_history_error_for_missing_data(spark, tmp_path):
    data, out = tmp_path / "data", tmp_path / "out"
    append_records(data, PAST, 3)
    append_records(data, PAST + timedelta(hours=1), 2)
    archive = Archive(spark, str(out))
    JournalArchiver(archive, JournalSourceOptions(data=str(data)), ArchiveSettings()).run(threading.Event())
    selection = {"start": PAST, "end": PAST + timedelta(days=1), "predicate": "http://example.org/p"}
    results = query_archive(archive, ArchiveQueryFilter(**selection, graph="http://example.org/g"))
    rows = list(results.rows)
    assert [row[results.columns.index("sequence")] for row in rows] == [1, 2, 3, 4, 5]
    with pytest.raises(HistoryError, match="begins at 2026-05-04T12:00:00"):
        query_archive(archive, ArchiveQueryFilter(**selection, as_of=PAST - timedelta(seconds=1)))
    for file in out.glob("live/*/changes/day=*/*.parquet"):
        file.unlink()
    with pytest.raises(HistoryError, match="parquet"):
        list(query_archive(archive, ArchiveQueryFilter(**selection)).rows)
    shutil.rmtree(out)
    with pytest.raises(HistoryError, match="there is no archive"):
        query_archive(archive, ArchiveQueryFilter(**selection))
