"""The rule by which steps of the system clock are held, dropped and accepted."""

from __future__ import annotations

import random

import pytest
from support.examples import slow_after

from triplewire.broker.runtime.deletion_clock import (
    CLOCK_FILE_NAME,
    DeletionClock,
    load_clock_state,
    save_clock_state,
)

START = 1_800_000_000  # 2027-01-15T08:00:00Z
HOUR, DAY, YEAR = 3600, 86_400, 365 * 86_400


class Machine:
    """A machine whose system clock is `error` seconds ahead of the true time."""

    def __init__(self, directory):
        self.directory = directory
        self.true_time, self.error, self.uptime = START, 0, 0
        self.clock = self._create_clock("")

    def _create_clock(self, confirmed_date):
        return DeletionClock(confirmed_date, lambda: (self.true_time + self.error) * 10**9, lambda: self.uptime)

    def run(self, seconds):
        """Let time pass, and return how far the time for deletions is ahead of the true time."""
        self.clock.read_s()
        self.true_time += seconds
        self.uptime += seconds
        return round(self.clock.read_s()) - self.true_time

    def restart(self, *, off_for=0, error=None, confirmed_date=""):
        save_clock_state(self.directory, self.clock)
        self.true_time += off_for
        self.uptime = 0
        self.error = self.error if error is None else error
        self.clock = self._create_clock(confirmed_date)
        self.clock.resume(load_clock_state(self.directory))


@pytest.fixture
def machine(tmp_path):
    return Machine(tmp_path)


def test_short_restart_holds_nothing(machine):
    machine.restart(off_for=600)
    assert machine.run(0) == 0
    assert machine.clock.health() == {"behind_s": 0, "held_for_s": 0}


@pytest.mark.parametrize("error", [30 * DAY, YEAR, 10 * YEAR])
def test_clock_that_is_ahead_for_a_weekend_of_restarts_is_never_followed(machine, error):
    machine.restart(error=error)
    for _ in range(13):
        assert machine.run(5 * HOUR) == 0
        assert machine.clock.describe_hold()
        machine.restart()
    machine.error = 0
    assert machine.run(0) == 0
    assert not machine.clock.describe_hold()


@pytest.mark.parametrize(("off_for", "wait"), [(10 * HOUR, HOUR), (30 * DAY, 3 * DAY), (YEAR, 14 * DAY)])
def test_machine_that_was_off_catches_up_at_the_announced_time(machine, off_for, wait):
    machine.restart(off_for=off_for)
    assert machine.clock.health() == {"behind_s": off_for, "held_for_s": wait}
    assert machine.clock.convert_deadline_ns((START + 60) * 10**9) == (machine.true_time + 60) * 10**9
    assert machine.clock.convert_deadline_ns(machine.true_time * 10**9) == (machine.true_time + wait) * 10**9
    assert machine.run(wait // 2) == -off_for
    machine.restart()
    assert machine.run(wait // 2 - 5) == -off_for
    assert machine.run(5) == 0


@pytest.mark.parametrize(("off_for", "is_reported"), [(14 * HOUR, False), (64 * HOUR, False), (4 * DAY, True)])
def test_stop_for_a_night_or_a_weekend_holds_deletions_without_a_problem(machine, off_for, is_reported):
    machine.restart(off_for=off_for)
    assert (machine.run(0), bool(machine.clock.describe_hold())) == (-off_for, is_reported)


def test_further_step_waits_for_itself(machine):
    machine.restart(off_for=YEAR)
    machine.run(13 * DAY)
    machine.error = 10 * YEAR
    assert machine.run(13 * DAY) == -YEAR


def test_correction_of_a_clock_that_was_behind_holds_nothing(machine):
    machine.restart(error=-START)
    assert machine.run(DAY) == -START
    assert machine.clock.read_latest_s() == machine.true_time
    machine.error = 0
    assert machine.run(0) == 0


def test_confirmed_date_accepts_only_that_date(machine):
    machine.restart(off_for=30 * DAY, confirmed_date="2027-02-14")
    assert machine.run(0) == 0
    machine.error = YEAR
    assert machine.run(DAY) == 0


@pytest.mark.parametrize("seed", slow_after(2, range(20)))
def test_errors_that_are_corrected_in_time_never_delete_early(machine, seed):
    rng = random.Random(seed)
    for _ in range(50):
        machine.error = rng.choice([-1, 1]) * rng.randint(HOUR, rng.choice([DAY, 20 * YEAR]))
        for _ in range(3):
            assert machine.run(min(abs(machine.error) // 40, 4 * DAY)) <= 0
            if rng.random() < 0.5:
                machine.restart()
        machine.error = 0
        assert machine.run(rng.randint(0, DAY)) == 0


@pytest.mark.parametrize("text", ["", "[]", "{}", '{"expected_s": NaN, "step_s": 0, "wait_s": 0}', "\0" * 60])
def test_damaged_file_is_ignored(tmp_path, text):
    (tmp_path / CLOCK_FILE_NAME).write_text(text)
    assert load_clock_state(tmp_path) is None
