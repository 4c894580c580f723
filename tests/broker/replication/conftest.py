"""Fixtures that run a leader and its followers, or brokers on Kafka, as separate processes."""

from __future__ import annotations

import pytest
from support.running import RunningBroker
from support.sharing import SharedDatasetCluster


class LeaderAndFollowers:
    """A running leader with a data directory, and the followers that a test starts."""

    def __init__(self, directory):
        self.directory = directory
        self.brokers = []
        self.leader = self.lead()

    def lead(self, *arguments, port=0):
        leader = RunningBroker.start("--data", str(self.directory), f"--set=http.port={port}", *arguments, memory=False)
        self.brokers.append(leader)
        return leader

    def follow(self, *arguments, url=None):
        follower = RunningBroker.start("--follow", url or self.leader.http, *arguments, memory=False)
        self.brokers.append(follower)
        return follower

    def stop(self):
        for broker in self.brokers:
            if broker.alive:
                broker.stop()


@pytest.fixture
def sharing(kafka):
    cluster = SharedDatasetCluster(kafka)
    yield cluster
    cluster.stop()


@pytest.fixture
def pair(tmp_path):
    brokers = LeaderAndFollowers(tmp_path / "data")
    yield brokers
    brokers.stop()
