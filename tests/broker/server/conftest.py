"""A fixture for brokers whose settings are reloaded."""

from __future__ import annotations

import pytest
from support.reloading import ReloadableBroker


@pytest.fixture
def reloadable(tmp_path):
    """A function that starts a `ReloadableBroker`, which is killed after the test."""
    brokers = []

    def start(*arguments, **sections):
        brokers.append(ReloadableBroker(tmp_path / f"broker-{len(brokers)}.toml", *arguments, **sections))
        return brokers[-1]

    yield start
    for broker in brokers:
        if broker.running.alive:
            print(broker.running.log[-4000:])  # pytest shows this if the test has failed
            broker.running.kill()
