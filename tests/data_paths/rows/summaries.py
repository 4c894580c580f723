"""Summaries. The numbers are written to the dataset, recorded by a history, and read from the summary's graph."""

from __future__ import annotations

import contextlib
import sqlite3
from datetime import UTC, datetime

from support.following import rows
from support.value_histories import edit, history_arguments, update

from data_paths.row import TIMEOUT_S, CannotOccur, Row

from .replication import SMALL_JOURNAL, write_until_pruned

_HISTORY = [argument.removeprefix("--set=") for argument in history_arguments("a", "SELECT * { ?s :n ?v }")]


class Summary(Row):
    """The peer is the history. Each reading replaces the one before, so that only the history has all numbers."""

    covers = (("summary", "history"),)
    part = "summaries"
    down_at_start = dies_later = CannotOccur("The history is a part of the same broker, and has a row of its own.")
    no_effect = CannotOccur("An empty result is valid. The history reports the rows that give no point.")

    def start(self, since="now-1h"):
        query = f"""PREFIX h: <urn:triplewire:history:>
            CONSTRUCT {{ ?s <urn:n> ?n }} {{ SERVICE h:a {{ [] h:key ?s ; h:from "{since}" ; h:value ?n }} }}"""
        settings = f"summaries.a.query={query}", "summaries.a.every_s=0.2"
        limits = "limits.body_bytes=3000", f"limits.query_s={TIMEOUT_S}"
        self.broker = self.site.start_broker(*_HISTORY, *settings, *limits, *SMALL_JOURNAL)

    def write(self, key, value):
        update(self.broker, f"CLEAR DEFAULT ; INSERT DATA {{ <urn:{key}> :n {value} }}")

    def send(self, numbers):
        for number in numbers:
            self.write(number, number)

    def read(self):
        query = "SELECT ?n { GRAPH <urn:triplewire:summary:a> { ?s ?p ?n FILTER isNumeric(?n) } }"
        return [int(row) for row in rows(self.broker, query)]

    def is_silent(self):
        """Another program holds the lock of the history's file, so a run cannot have the latest points."""
        self.start_working()
        path = self.site.folder / "data" / "history" / "a.sqlite"
        with contextlib.closing(sqlite3.connect(path, timeout=60)) as connection:
            connection.execute("BEGIN IMMEDIATE")
            self.send_more()
            self.expect_problem("a: ")
        self.expect_delivery()
        self.expect_recovery()

    def refuses_one(self):
        """One key makes the result too large. A summary is never partial, so it waits until that key is deleted."""
        self.start_working()
        for letter in "abcd":
            self.write("large", f"'{letter * 900}'")
        self.expect_problem("limits.body_bytes")
        self.expect_delivery()
        self.send_more()
        edit(self.broker, "delete", "a", key="urn:large")
        self.expect_recovery()

    def lost_position(self):
        """The journal is pruned while the history is switched off. Only a range after that period can be read."""
        self.start_working()
        self.broker.stop()
        self.broker = self.site.start_broker(*SMALL_JOURNAL)
        write_until_pruned(self.broker, lambda note: self.write("lost", f'"{note}"'))
        update(self.broker, "CLEAR DEFAULT")
        self.broker.stop()
        self.start()
        self.expect_problem("lacks")
        self.broker.stop()
        self.expected.clear()
        self.start(since=datetime.now(UTC).isoformat())
        self.expect_recovery()
