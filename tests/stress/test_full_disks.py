"""However little disk space is left, a broker applies or refuses each write, and answers queries, also after a restart.

With `is_estimated` false, the broker does not check the space before a write. That stands for another program that
fills the disk just after the check.
"""

from __future__ import annotations

import contextlib
import signal
import threading

import httpx
import pytest
from support.disk_copies import read_problems
from support.faults import fill_disk, logged_tracebacks, small_disk
from support.memory_caps import NAMED, format_items, read_totals
from support.running import RunningBroker
from support.sharing import SharedDatasetCluster
from support.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200)]

SKIP_ESTIMATE = """
from triplewire.broker.dataset import dataset

dataset.require_disk_space = lambda *_: None
"""
SIZES = [1, 900, 25_000, 1]  # The large write is divided into batches.
FREE_BYTES = [0, 40_000, 300_000, 1_500_000, 6_000_000, 16_000_000, 45_000_000]


class Site:
    """A broker on a small disk, and the states of the dataset that the acknowledged updates have led to."""

    def __init__(self, disk, start, leader=None):
        self.disk, self._start, self.leader = disk, start, leader
        self.broker = start()
        self.states = [{}]

    def write(self, size):
        """Add triples with a new predicate, and return whether that was acknowledged."""
        predicate = f"p{len(self.states)}"
        response = httpx.post(
            f"{(self.leader or self.broker).http}/rdf-graph-store",
            params={"graph": NAMED},
            content=format_items(size, predicate),
            headers={"Content-Type": "application/n-triples"},
            timeout=300,
        )
        if response.is_success:
            self.states.append(self.states[-1] | {(NAMED, f"urn:x:{predicate}"): (size, sum(range(size)))})
        else:
            assert response.json()["error"] in ("store_error", "overloaded", "not_the_writer"), response.text
        return response.is_success

    def check_dataset(self):
        """A follower may lack the last updates, but has no part of one."""
        assert read_totals(self.broker) in (self.states if self.leader else self.states[-1:])

    @contextlib.contextmanager
    def querying(self):
        """Query without a pause during the block, and check that each answer is a whole state."""
        answers, is_done = [], threading.Event()

        def query():
            while not is_done.wait(0.05):
                try:
                    answers.append(read_totals(self.broker))
                except (AssertionError, httpx.HTTPError) as error:
                    answers.append(error)

        thread = threading.Thread(target=query)
        thread.start()
        try:
            yield
        finally:
            is_done.set()
            thread.join()
        assert [answer for answer in answers if answer not in self.states] == []

    def wait_for_outcome(self):
        """Wait until a follower has applied the last update, or reports that it is behind."""
        if self.leader:
            wait_until(
                lambda: read_totals(self.broker) == self.states[-1] or "leader" in read_problems(self.broker), 120
            )

    def restart(self, end):
        assert self.broker.alive, self.broker.log
        assert not logged_tracebacks(self.broker)
        getattr(self.broker, end)()
        self.broker = self._start()


@contextlib.contextmanager
def open_site(request, tmp_path, kind, is_estimated):
    (tmp_path / "sitecustomize.py").write_text("" if is_estimated else SKIP_ESTIMATE)
    with contextlib.ExitStack() as stack:
        disk = stack.enter_context(small_disk(tmp_path / "disk", 300))
        options = [f"--data={disk}/data", f"--set=store.engine={'memory' if kind == 'memory' else 'disk'}"]

        def end(broker):
            if broker.log_path.exists():
                print(broker.log[-4000:])  # pytest shows this if the test has failed
                broker.kill()

        def start(*arguments, env=None):
            broker = RunningBroker.start(*arguments, env=env, memory=False)
            stack.callback(end, broker)
            return broker

        leader = None
        if kind == "follower":
            leader = start(f"--data={tmp_path}/leader")
            options.append(f"--follow={leader.http}")
        elif kind in ("writer", "replica"):
            settings = SharedDatasetCluster(request.getfixturevalue("kafka"), "follow.timeout_s=3").settings
            options += settings
            if kind == "replica":
                leader = start(*settings)
                wait_until(lambda: httpx.post(f"{leader.http}/update", data={"update": "CLEAR ALL"}).is_success, 120)
        yield Site(disk, lambda: start(*options, env={"PYTHONPATH": str(tmp_path)}), leader)


def write_on_full_disk(site, free_bytes, end):
    """Write with `free_bytes` left, restart on a full disk, and make room. Return whether each write was applied."""
    wait_until(lambda: site.write(100), 120)
    wait_until(lambda: read_totals(site.broker) == site.states[-1], 120)
    filler = fill_disk(site.disk, free_bytes)
    with site.querying():
        outcomes = [site.write(size) for size in SIZES]
        site.wait_for_outcome()
        site.check_dataset()
    before = read_totals(site.broker)
    if end == "stop":
        site.restart(end)
    else:  # Whatever space a failed write has freed is gone again, too.
        filler.rename(site.disk / "first filler")
        fill_disk(site.disk)
        site.restart(end)
    with site.querying():
        site.check_dataset()
        assert len(read_totals(site.broker)) >= len(before)
        for path in site.disk.glob("*filler"):
            path.unlink()
        wait_until(lambda: site.write(1), 120)
        wait_until(lambda: read_totals(site.broker) == site.states[-1] and not read_problems(site.broker), 120)
    assert "rebuilding" not in site.broker.log
    return outcomes


@pytest.mark.parametrize(
    ("kind", "is_estimated"),
    [("memory", True), *((kind, each) for kind in ("disk", "follower", "writer", "replica") for each in (True, False))],
)
def test_write_is_applied_or_refused_with_any_free_space(request, tmp_path, kind, is_estimated):
    with open_site(request, tmp_path, kind, is_estimated) as site:
        outcomes = [
            write_on_full_disk(site, free_bytes, ("stop", "kill")[index % 2])
            for index, free_bytes in enumerate(FREE_BYTES)
        ]
    assert all(outcomes[-1])
    assert site.leader or not all(outcomes[0])


@pytest.mark.parametrize("kind", ["follower", "replica"])
def test_copy_that_is_killed_within_a_large_record_starts_on_a_full_disk(request, tmp_path, kind):
    with open_site(request, tmp_path, kind, is_estimated=True) as site:
        site.write(100)
        site.wait_for_outcome()
        site.write(40_000)
        wait_until((site.disk / "data/journal-copy/readers/checkpoint").exists, 120)
        site.broker.process.send_signal(signal.SIGSTOP)
        filler = fill_disk(site.disk)
        site.restart("kill")
        assert read_totals(site.broker) in site.states[1:]
        filler.unlink()
        wait_until(lambda: read_totals(site.broker) == site.states[-1], 120)
        assert "rebuilding" not in site.broker.log


@pytest.mark.parametrize(("kind", "is_estimated", "end"), [("disk", False, "kill"), ("follower", True, "stop")])
def test_large_write_that_does_not_fit_stops_no_query(request, tmp_path, kind, is_estimated, end):
    with open_site(request, tmp_path, kind, is_estimated) as site:
        outcomes = write_on_full_disk(site, 6_000_000, end)
    assert site.leader or outcomes[:3] == [True, True, False]
