"""The order and the durability of outcomes, whichever thread syncs."""

from __future__ import annotations

import random
import threading
import time
from collections import deque

import pytest
from support.waiting import wait_until

from triplewire.broker.engine.core_job import CoreJob
from triplewire.broker.engine.group_commit import GroupCommit
from triplewire.broker.model import CoreRequestOutcome, Update


class CountingStore:
    """A store whose sync makes the writes durable that preceded its start."""

    def __init__(self, *, has_local_journal):
        self.has_local_journal = has_local_journal
        self.written_count = self.durable_count = 0
        self.syncing_threads = set()

    def sync(self):
        self.syncing_threads.add(threading.current_thread())
        count = self.written_count
        time.sleep(0.0005)
        self.durable_count = count


@pytest.mark.parametrize("has_local_journal", [True, False])
def test_jobs_finish_in_order_and_only_when_they_are_durable(has_local_journal):
    store = CountingStore(has_local_journal=has_local_journal)
    finished_jobs = deque()
    early_counts = []
    commit = GroupCommit(store, finished_jobs, lambda: early_counts.append(len(finished_jobs) - store.durable_count))
    jobs = [CoreJob(Update(str(number)), None, 0.0) for number in range(300)]
    choices = random.Random(1)
    try:
        for job in jobs:
            store.written_count += 1
            # After the last job, the core seems to be busy with one that never ends.
            commit.add(job, CoreRequestOutcome(), is_core_idle=job is not jobs[-1] and choices.random() < 0.2)
            time.sleep(choices.choice([0, 0, 0, 0.002]))
        wait_until(lambda: len(finished_jobs) == len(jobs))
    finally:
        commit.thread.stop()
    assert [job for job, _ in finished_jobs] == jobs
    assert max(early_counts) <= 0
    assert (threading.current_thread() in store.syncing_threads) == has_local_journal
