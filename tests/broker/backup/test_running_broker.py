"""A backup of a running broker ends at a committed record."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from support.running import RunningBroker
from support.waiting import wait_until

from triplewire.broker.journal import backup, commit_lock
from triplewire.broker.journal.recovery import rebuild_dataset

pytestmark = pytest.mark.slow

# The store waits with a write of `urn:slow` until a file tells it the outcome.
HOLD_WRITE = """
import pathlib, time
from triplewire.broker.dataset.current_store import OxigraphStoreHolder
from triplewire.broker.errors import StoreError

folder, apply_delta = pathlib.Path(__file__).parent, OxigraphStoreHolder.apply_delta

def wait_and_apply(holder, delta):
    if any(quad.subject.value == "urn:slow" for quad in delta.inserted):
        (folder / "waiting").touch()
        while not (folder / "accept").exists():
            if (folder / "refuse").exists():
                raise StoreError("full")
            time.sleep(0.01)
    apply_delta(holder, delta)

OxigraphStoreHolder.apply_delta = wait_and_apply
"""


def insert(broker, name):
    return httpx.post(f"{broker.http}/update", data={"update": f"INSERT DATA {{ <urn:{name}> a 1 }}"})


def list_subjects(directory):
    return sorted(
        line.split()[0] for chunk in rebuild_dataset(directory).nquads_chunks() for line in chunk.splitlines()
    )


@pytest.mark.parametrize("outcome", ["accept", "refuse", "undecided"])
def test_backup_has_the_write_in_progress_only_if_it_is_committed(tmp_path, monkeypatch, outcome):
    (tmp_path / "sitecustomize.py").write_text(HOLD_WRITE)
    broker = RunningBroker.start(f"--data={tmp_path}/data", env={"PYTHONPATH": str(tmp_path)}, memory=False)

    def decide_after_the_cut(directory, sequence):
        if outcome == "undecided":
            monkeypatch.setattr(commit_lock, "_MAX_WAIT_S", 0.5)
        else:
            (tmp_path / outcome).touch()
            assert slow_write.result().is_success == (outcome == "accept")
            insert(broker, "later").raise_for_status()  # After a refusal, it gets the same sequence number.
        return commit_lock.wait_for_commit(directory, sequence)

    monkeypatch.setattr(backup, "wait_for_commit", decide_after_the_cut)
    with ThreadPoolExecutor(1) as pool:
        try:
            insert(broker, "first").raise_for_status()
            slow_write = pool.submit(insert, broker, "slow")
            wait_until((tmp_path / "waiting").exists)
            backup.back_up(tmp_path / "data", tmp_path / "backup")
        finally:
            broker.kill()

    assert list_subjects(tmp_path / "backup") == [b"<urn:first>", *[b"<urn:slow>"] * (outcome == "accept")]
