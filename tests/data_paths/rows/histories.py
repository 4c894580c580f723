"""Histories. The numbers are written to the dataset, and read as points."""

from __future__ import annotations

import contextlib
import shutil
import sqlite3

import pytest
from support.value_histories import get_history, parse_rows, update
from support.waiting import wait_until

from data_paths.row import Row, format_reading, update_once

from .replication import SMALL_JOURNAL, Follower, write_until_pruned

# A reading without a note has no key, and so gives no point.
_SETTINGS = (
    "history.a.query=SELECT ?note ?n { ?s <urn:n> ?n OPTIONAL { ?s <urn:note> ?note } }",
    "history.a.key=note",
    "history.a.value=n",
)


class Recording(Row):
    """The steps of both rows. Each reading replaces the one before, so that only the history has all numbers."""

    def build_update(self, number, note=""):
        return f"DELETE WHERE {{ ?s <urn:n> ?n ; <urn:note> ?note }} ; {format_reading(number, note)}"

    def read(self):
        rows = parse_rows(get_history(self.broker, "a"))
        return [int(value) for *_, value in rows if value]

    def send_without_key(self, broker, count):
        for number in self.take_numbers(count):
            update(broker, f"INSERT DATA {{ [] <urn:n> {number} }}")

    def expect_reported_loss(self):
        """Check that the lost points are named by `/health` until a restart, and by a read for good."""
        self.expect_loss("missing", part="history")
        self.broker.stop()
        self.start()
        assert "Triplewire-Missing" in get_history(self.broker, "a").headers
        self.expect_recovery()


class History(Recording):
    """A history of the broker's own updates. Its peers are its file and the journal."""

    covers = (("history", "local"),)
    part = "history"

    def __init__(self, site):
        super().__init__(site)
        self.path = site.folder / "data" / "history" / "a.sqlite"

    def start(self):
        self.broker = self.site.start_broker(*_SETTINGS, *SMALL_JOURNAL)

    def send(self, numbers):
        for number in numbers:
            update_once(self.broker, self.build_update(number))

    def down_at_start(self):
        """The file is unreadable. The broker says so, and does not start until it has a copy of the file."""
        self.start_working()
        self.broker.stop()
        copy = shutil.copy(self.path, self.site.folder)
        self.start()
        self.send_more()
        self.broker.stop()
        self.path.write_bytes(b"no database" * 1000)
        with pytest.raises(RuntimeError, match=self.path.name):
            self.start()
        shutil.copy(copy, self.path)
        self.start()
        self.expect_recovery()

    def dies_later(self):
        """The file is deleted. The broker saves it again from the open file."""
        self.start_working()
        self.path.unlink()
        self.send_more()
        self.expect_problem(self.path.name, part="storage")
        wait_until(self.path.exists)
        self.expect_delivery()
        self.broker.stop()
        self.start()
        self.expect_recovery()

    def is_silent(self):
        """Another program holds the file's lock."""
        self.start_working()
        with contextlib.closing(sqlite3.connect(self.path, timeout=60)) as connection:
            connection.execute("BEGIN IMMEDIATE")
            self.send_more()
            self.expect_problem(self.path.name)
        self.expect_recovery()

    def refuses_one(self):
        self.start_working()
        self.send_without_key(self.broker, 1)
        self.expect_recovery()
        assert self.read_health()["history"]["of"]["a"]["skipped"] == 1

    def lost_position(self):
        """The journal is pruned while the history is switched off. Only the last reading gets its point."""
        self.start_working()
        self.broker.stop()
        self.broker = self.site.start_broker(*SMALL_JOURNAL)
        write_until_pruned(self.broker, lambda note: update(self.broker, self.build_update(0, note)))
        self.send_more(1)
        self.broker.stop()
        self.start()
        self.expect_reported_loss()

    def no_effect(self):
        self.start_working()
        self.send_without_key(self.broker, 10)
        self.expect_problem("?note")
        self.send_more(10)
        self.expect_recovery()


class FollowerHistory(Recording, Follower):
    """A follower's history, which must get every record of the leader, and not only its dataset."""

    covers = (("history", "replicated"),)
    folders = (*Follower.folders, "history")

    @property
    def settings(self):
        return (*_SETTINGS, f"store.history_directory={self.site.folder / 'history'}")

    def send_before_first_contact(self):
        """Send one number, because a new follower starts with the present values."""
        self.send_more(1)

    def lost_position(self):
        self.start_working()
        self.link.cut()
        write_until_pruned(self.source, lambda note: update(self.source, self.build_update(0, note)))
        self.send_more(1)
        self.link.restore()
        self.expect_reported_loss()

    def no_effect(self):
        self.start_working()
        self.send_without_key(self.source, 10)
        self.expect_problem("?note", part="history")
        self.send_more(10)
        self.expect_recovery()
