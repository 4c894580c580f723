"""Brokers with a known history, for the tests of the clients that read histories."""

from __future__ import annotations

from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

from .following import update, wait_until_caught_up
from .running import RunningBroker
from .value_histories import EX, OBSERVATIONS, VALUES, history_arguments, observe, set_value

START = datetime(2020, 3, 28, tzinfo=UTC)  # Rome's clocks go forward on the next day
# The history `observations` has these points, and one of the sensor `mixed` for each of the values below.
HOURLY = [(f"{EX}{sensor}", START + timedelta(hours=n), n + 0.5) for sensor in ("a", "b") for n in range(72)]
MIXED_VALUES = ["1", "2.5", "1e3", '"sun,\\t\\"or\\"\\n rain"', ":open", "true", "12345678901234567891"]
MIXED_START = "2021-01-01T00:00:00.00000"  # followed by the index of the value
# Sensor `a` is in both groups, and `b` in the second. The query is too long for a URL.
GROUPS_QUERY = f"SELECT * {{ VALUES (?s ?group) {{ (<{EX}a> 1) (<{EX}a> 2) (<{EX}b> 2) }} }} #{'.' * 100_000}"
ODD_CODE = "<b> & c"

_PAIRS = history_arguments("pairs", "SELECT * { ?s :has [ :code ?code ; :level ?v ] }", key="s,code")
_HISTORIES = (*OBSERVATIONS, *VALUES, *_PAIRS)


class RecordingBrokers(NamedTuple):
    """The URLs of a leader, and of a follower that joined after the last update and so lacks the past."""

    leader: str
    follower: str


@contextmanager
def run_recording_brokers(folder, bulk_count=0):
    """Run brokers with the histories `observations`, `values` and `pairs`. Sensor `bulk` has `bulk_count` points."""
    with ExitStack() as stack:
        leader = RunningBroker.start("--data", str(folder / "leader"), *_HISTORIES, memory=False)
        stack.callback(leader.kill)
        observe(leader, *[(key.removeprefix(EX), time.isoformat(), value) for key, time, value in HOURLY])
        observe(leader, *[("mixed", f"{MIXED_START}{n}Z", value) for n, value in enumerate(MIXED_VALUES)])
        for first in range(0, bulk_count, 2000):
            numbers = range(first, min(first + 2000, bulk_count))
            observe(leader, *[("bulk", (START + timedelta(seconds=n)).isoformat(), n) for n in numbers])
        update(
            leader,
            f'INSERT DATA {{ :a :has [ :code 1; :level 10 ], [ :code "{ODD_CODE}"; :level 20 ] . '
            ":b :has [ :code 1; :level 30 ] }",
        )
        set_value(leader, "removed", 1)
        update(leader, "DELETE WHERE { :removed :value ?v }")
        set_value(leader, "present", 2)
        directory = f"--set=store.history_directory={folder / 'follower'}"
        follower = RunningBroker.start("--follow", leader.http, directory, *_HISTORIES)
        stack.callback(follower.kill)
        wait_until_caught_up(leader, follower)
        yield RecordingBrokers(leader.http, follower.http)
