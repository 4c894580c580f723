"""A fixture that starts brokers."""

from __future__ import annotations

import pytest
from support.running import RunningBroker


@pytest.fixture
def start():
    """A function that starts a broker, which is killed after the test."""
    brokers = []

    def start_broker(*arguments):
        brokers.append(RunningBroker.start(*map(str, arguments), memory=False))
        return brokers[-1]

    yield start_broker
    for broker in brokers:
        if broker.alive:
            broker.kill()
