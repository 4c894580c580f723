"""Tests of choosing the periods that are rolled up."""

from __future__ import annotations

import threading
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest
from pyoxigraph import Literal, NamedNode, Quad

from triplewire.broker.config import JournalConfig
from triplewire.broker.journal.journal import Journal
from triplewire.broker.model import QuadDelta
from triplewire.clients.historic.archive.archive import Archive
from triplewire.clients.historic.archive.archiving import ArchiveSettings, JournalArchiver
from triplewire.clients.historic.archive.rollups import RollupSettings, compute_rollups, read_last_change_time
from triplewire.clients.historic.archive.slices import ArchiveQueryFilter
from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.journal.options import JournalSourceOptions
from triplewire.clients.historic.lexical import SOSA

NOON = datetime(2026, 5, 4, 12, tzinfo=UTC)
DATE_TIME = NamedNode("http://www.w3.org/2001/XMLSchema#dateTime")


def observation_quads(number, time):
    subject = NamedNode(f"http://example.org/o{number}")
    parts = {
        "madeBySensor": NamedNode("http://example.org/s"),
        "resultTime": Literal(time.isoformat(), datatype=DATE_TIME),
        "hasSimpleResult": Literal(number),
    }
    return frozenset(Quad(subject, NamedNode(SOSA + name), object_) for name, object_ in parts.items())


def test_hourly_statistics_omit_partial_hours_and_hours_still_open_for_late_data(spark, tmp_path):
    data = tmp_path / "data"
    journal = Journal.open(data, JournalConfig())
    for number in range(12):  # One observation every half hour, journaled without delay.
        time = NOON + timedelta(minutes=30 * number)
        journal.append(QuadDelta(observation_quads(number, time), frozenset()), "", time.timestamp())
        journal.commit_last_record()
    journal.close()
    archive = Archive(spark, str(tmp_path / "out"))
    JournalArchiver(archive, JournalSourceOptions(data=str(data)), ArchiveSettings()).run(threading.Event())
    assert read_last_change_time(archive) == NOON + timedelta(hours=5, minutes=30)
    selection = ArchiveQueryFilter(start=NOON + timedelta(minutes=10), end=NOON + timedelta(days=9))
    rollups = compute_rollups(archive, selection, RollupSettings("hour", "", "http://example.org/"), timedelta(hours=1))
    result = {(row.start.astimezone(UTC).hour, row["count"]) for row in rollups.statistics_per_period.collect()}
    assert result == {(13, 2), (14, 2), (15, 2)}
    assert rollups.settings.archive_urn == archive.require_manifest().name
    assert len(list(rollups.iter_observation_values())) == 15
    rollups.close()

    earlier = replace(selection, as_of=NOON + timedelta(hours=3, minutes=10))
    rollups = compute_rollups(archive, earlier, rollups.settings, timedelta(hours=1))
    assert [row.start.astimezone(UTC).hour for row in rollups.statistics_per_period.collect()] == [13]
    rollups.close()
    with pytest.raises(HistoryError):
        compute_rollups(archive, replace(selection, as_of=NOON - timedelta(days=1)), rollups.settings, timedelta(0))
