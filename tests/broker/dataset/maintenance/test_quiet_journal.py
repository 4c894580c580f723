"""A journal with too few changes for a snapshot is pruned by age, under a simulated clock."""

from __future__ import annotations

import random
import time

import pytest
from pyoxigraph import Literal, NamedNode, Quad

from triplewire.broker.config import JournalConfig, StoreConfig
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.journal import backup
from triplewire.broker.journal.segment import list_segment_start_sequences
from triplewire.broker.journal.snapshot import list_snapshot_sequence_numbers, snapshot_path
from triplewire.broker.model import QuadDelta
from triplewire.broker.runtime.deletion_clock import DeletionClock, save_clock_state

DAY_S = 86_400


class Site:
    """A dataset with one value, and the times at which that value was replaced."""

    def __init__(self, folder, monkeypatch):
        self.folder = folder
        self.now = self.running_s = float(int(time.time()))
        self.written_at = []
        self.dataset = None
        monkeypatch.setattr(time, "time", lambda: self.now)
        monkeypatch.setattr("triplewire.broker.dataset.maintenance.schedule._compute_next_run_time", lambda *_: 0.0)

    def restart(self, engine="memory", **settings):
        if self.dataset is not None:
            save_clock_state(self.folder, self.dataset.deletion_clock)
            self.dataset.close()
        clock = DeletionClock("", lambda: int(self.now * 1e9), lambda: self.running_s)
        store = StoreConfig(data=str(self.folder), engine=engine)
        self.dataset = open_dataset(store, JournalConfig(**settings), clock)
        self.journal = self.dataset.persistent_storage.journal

    def write(self):
        self.written_at.append(self.now)
        quad = Quad(NamedNode("urn:s"), NamedNode("urn:p"), Literal(len(self.written_at)))
        self.dataset.write_delta(QuadDelta(frozenset({quad}), frozenset(self.dataset.store)))

    def wait(self, days):
        for _ in range(int(days * 4)):
            self.now += DAY_S / 4
            self.running_s += DAY_S / 4
            self.dataset.run_maintenance()

    def count_records_older_than(self, days):
        return sum(at < self.now - days * DAY_S for at in self.written_at)

    def read_value(self):
        (quad,) = self.dataset.store
        return int(quad.object.value)


@pytest.fixture
def site(tmp_path, monkeypatch):
    site = Site(tmp_path, monkeypatch)
    yield site
    site.dataset.close()


@pytest.mark.slow
@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_records_are_kept_for_a_week_and_then_pruned(site, engine):
    rng = random.Random(engine)
    site.restart(engine)
    for is_idle in [False] * 60 + [True] * 45 + [False] * 10 + [True] * 45:
        if not is_idle and rng.random() < 0.6:
            site.write()
        site.wait(0.25)
        if rng.random() < 0.05:
            site.restart(engine)
        pruned_count = site.journal.first_sequence_number - 1
        assert site.count_records_older_than(9) <= pruned_count <= site.count_records_older_than(7)
        assert not site.dataset.health_problems()
    assert list_snapshot_sequence_numbers(site.folder) == [len(site.written_at)]
    site.restart(engine)
    assert site.read_value() == len(site.written_at)


def test_site_with_daily_changes_keeps_a_spare_snapshot(site):
    site.restart()
    for day in range(16):
        site.write()
        site.wait(1)
        assert day < 6 or len(list_snapshot_sequence_numbers(site.folder)) == 2


@pytest.mark.parametrize("reason", ["clock", "history"])
def test_old_records_stay_while_they_may_be_needed(site, reason):
    site.restart()
    site.write()
    site.write()
    site.wait(3)
    if reason == "clock":
        site.now += 365 * DAY_S
    else:
        site.journal.get_first_needed_sequence = lambda: 2
    site.wait(3 if reason == "clock" else 7)
    assert site.journal.first_sequence_number == 1
    assert "disk" not in site.dataset.health_problems()


@pytest.mark.parametrize("idle_days", [3, 12], ids=["before pruning", "after pruning"])
def test_damaged_snapshot_of_an_idle_site_is_replaced(site, idle_days):
    site.restart()
    site.write()
    site.write()
    site.wait(idle_days)
    next(snapshot_path(site.folder, 2).glob("*.gz")).write_bytes(b"damage")
    site.wait(14 - idle_days)
    assert site.journal.first_sequence_number == 3
    assert not site.dataset.health_problems()
    site.restart()
    assert site.read_value() == 2


def test_raised_number_of_snapshots_is_kept_with_its_journal_whatever_its_age(site):
    site.restart(snapshots_kept=3, snapshot_bytes=1, segment_bytes=1)
    for _ in range(4):
        site.write()
        site.wait(0.25)
    site.restart(snapshots_kept=3, segment_bytes=1)
    for _ in range(4):
        site.write()
        site.wait(4)
    assert list_snapshot_sequence_numbers(site.folder) == [2, 3, 4]
    assert site.journal.first_sequence_number == 3


@pytest.mark.parametrize(("snapshot_bytes", "reaches_back"), [(100_000, True), (1, False)])
def test_backup_reaches_back_past_the_daily_snapshots(
    site, tmp_path_factory, monkeypatch, snapshot_bytes, reaches_back
):
    site.restart()
    for _ in range(5):
        site.write()
        site.wait(1.25)
    monkeypatch.setattr(backup, "JournalConfig", lambda: JournalConfig(snapshot_bytes=snapshot_bytes))
    copy = tmp_path_factory.mktemp("backup")
    assert backup.back_up(site.folder, copy).last_sequence_number == 5
    assert list_snapshot_sequence_numbers(copy) > [2]
    assert (list_segment_start_sequences(copy)[0] == 1) == reaches_back
