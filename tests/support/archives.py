"""Helpers that fill a persistent broker's journal and compare the journal with an archive."""

from __future__ import annotations

import contextlib

from triplewire.broker.journal.inspection import iter_journal_records
from triplewire.clients.historic.journal.change_rows import iter_change_rows

from .following import update
from .running import RunningBroker

COLUMNS = ("sequence", "time", "client", "added", "graph", "subject", "predicate", "object")


@contextlib.contextmanager
def start_persistent_broker(directory, *arguments):
    """Start a broker that stores its journal in `directory`."""
    broker = RunningBroker.start("--data", str(directory), *arguments, memory=False)
    try:
        yield broker
    finally:
        if broker.alive:
            broker.stop()


def send_sample_updates(broker, count, first=0):
    """Send `count` updates of three quads each: a replaced value, a new quad, and a quad in a named graph."""
    for number in range(first, first + count):
        update(
            broker,
            f"DELETE {{ :s :value ?v }} INSERT {{ :s :value {number} }} WHERE {{ OPTIONAL {{ :s :value ?v }} }};"
            f'INSERT DATA {{ :o{number} :p "line\\n\\"é {number}\\"" . GRAPH :g {{ _:b :p {number} }} }}',
        )


def read_journal_rows(directory, after=0):
    """Read the rows of a journal with the broker's own journal reader."""
    return sorted(
        (
            row.sequence_number,
            row.time_ms,
            row.client_id,
            row.is_addition,
            *((term or "") for term in row.quad),
        )
        for record in iter_journal_records(directory, after)
        for row in iter_change_rows(record)
    )


def read_archive_rows(frame):
    """Read the rows of an archive in the same form as `read_journal_rows`."""
    return sorted(
        (
            row.sequence,
            row.ms,
            row.client,
            row.added,
            row.graph or "",
            row.subject,
            row.predicate,
            row.object,
        )
        for row in frame.selectExpr("*", "unix_millis(time) ms").collect()
    )
