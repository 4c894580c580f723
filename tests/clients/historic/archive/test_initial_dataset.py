"""Tests of reconstructing the dataset before the journal's oldest record, from a fuzzy snapshot and the records."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pyoxigraph
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from pyoxigraph import Literal, Quad, RdfFormat

from tests.clients.historic.histories import P
from triplewire.broker.config import JournalConfig
from triplewire.broker.dataset.directory.epochs import JournalEpochHistory
from triplewire.broker.journal.journal import Journal
from triplewire.broker.journal.segment import list_segment_start_sequences
from triplewire.broker.journal.snapshot_writer import write_snapshot_draft
from triplewire.broker.model import QuadDelta
from triplewire.clients.historic.archive.archiving import read_initial_dataset
from triplewire.clients.historic.journal.options import JournalSourceOptions
from triplewire.clients.historic.journal.source import register_spark_data_sources

PAST = (datetime.now(UTC) - timedelta(hours=1)).timestamp()
SMALL_JOURNAL = JournalConfig(segment_bytes=600, keep_bytes=1, snapshots_kept=1)
STEPS = st.lists(st.sets(st.integers(0, 7), min_size=1), min_size=30, max_size=30)


def numbered_quad(number):
    return Quad(P, P, Literal(number), *([P] if number % 2 else []))


def write_trimmed_journal(directory, steps, seen):
    """Write records that toggle quads, add a fuzzy snapshot, and trim the journal.

    Return the state after each record.
    """
    states = [frozenset()]
    journal = Journal.open(directory, SMALL_JOURNAL)
    JournalEpochHistory.plan_new_epoch(directory, 0).save(directory)
    store = pyoxigraph.Store()
    try:
        for toggled in steps:
            before = states[-1]
            states.append(before ^ toggled)
            inserted, deleted = states[-1] - before, before - states[-1]
            journal.append(
                QuadDelta(frozenset(map(numbered_quad, inserted)), frozenset(map(numbered_quad, deleted))),
                "",
                PAST,
            )
            journal.commit_last_record()
        sequence, fuzzy, until = sorted(seen)
        # A fuzzy snapshot may have each quad as it was at either of two positions.
        snapshot_numbers = {n for n in range(8) if n in (states[sequence] if n % 3 else states[fuzzy])}
        store.extend(map(numbered_quad, snapshot_numbers))
        write_snapshot_draft(directory, store, sequence).publish(until, int(PAST * 1000))
        journal.apply_retention(PAST)
    finally:
        journal.close()
    return states


@settings(max_examples=4, deadline=None, suppress_health_check=list(HealthCheck), database=None)
@given(STEPS, st.sets(st.integers(18, 30), min_size=3, max_size=3))
def test_initial_dataset_equals_state_before_oldest_record_for_any_snapshot(spark, tmp_path_factory, steps, seen):
    directory = tmp_path_factory.mktemp("data")
    states = write_trimmed_journal(directory, steps, seen)
    first = list_segment_start_sequences(directory)[0]
    assert first > 1
    register_spark_data_sources(spark)
    options = JournalSourceOptions(data=str(directory))
    beginning = options.create_journal_source().find_oldest_state()
    assert beginning.position.sequence == first - 1
    rows = read_initial_dataset(spark, options, beginning).collect()
    lines = "".join(f"{r.subject} {r.predicate} {r.object} {r.graph or ''} .\n" for r in rows)
    assert sorted(map(str, pyoxigraph.parse(lines, format=RdfFormat.N_QUADS))) == sorted(
        str(numbered_quad(number)) for number in states[first - 1]
    )
    assert {(row.sequence, row.added) for row in rows} <= {(first - 1, True)}


def test_journal_without_snapshot_has_no_initial_dataset(spark, tmp_path):
    Journal.open(tmp_path, SMALL_JOURNAL).close()
    options = JournalSourceOptions(data=str(tmp_path))
    assert read_initial_dataset(spark, options, options.create_journal_source().find_oldest_state()) is None
