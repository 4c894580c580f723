"""Broker fixture for load tests."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest
from support.running import RunningBroker

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator


@pytest.fixture
def start() -> Iterator[Callable[..., RunningBroker]]:
    """Function that starts a broker with `section.key=value` settings.

    The broker must stop cleanly and log no errors.
    """
    brokers: list[RunningBroker] = []

    def starter(*settings: str) -> RunningBroker:
        arguments = [argument for setting in settings for argument in ("--set", setting)]
        brokers.append(RunningBroker.start(*arguments))
        return brokers[-1]

    yield starter
    logs = [broker.log for broker in brokers]
    assert [broker.stop(timeout=30) for broker in brokers] == [0] * len(brokers)
    for log in logs:
        assert "Traceback" not in log, log[-5000:]
        assert " ERROR " not in log, log[-5000:]
