"""Real brokers equal a naive model after each of many random steps, which use all features together.

The model (`naive.py` and one module for each feature) is plain Python that shares no code with the broker.
`scenario.py` has the steps. An example is determined by its seed, and a failed one prints the steps that it took.
"""

from __future__ import annotations

import contextlib
import shutil
import socket
from random import Random

import pytest
from support.examples import examples

from .processes import BrokerProcess
from .scenario import Scenario

pytestmark = pytest.mark.slow

STEP_COUNTS = (6, 6, 8, 10, 20)


@pytest.fixture(scope="module")
def brokers():
    """The processes of the leader and the follower, which the examples share."""
    processes = BrokerProcess(), BrokerProcess()
    yield processes
    for process in processes:
        process.kill()


@pytest.fixture
def port():
    """A port on which the leader can listen again and again, and that no other program gets in between."""
    with socket.socket() as reservation:
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reservation.bind(("127.0.0.1", 0))
        yield reservation.getsockname()[1]


@pytest.mark.parametrize("seed", range(examples(250)))
@pytest.mark.hypothesis
def test_brokers_equal_the_naive_model_after_each_step(seed, brokers, port, tmp_path):
    with open_scenario(seed, brokers, port, tmp_path) as scenario:
        scenario.run(STEP_COUNTS[seed % len(STEP_COUNTS)])


@pytest.mark.parametrize("seed", range(examples(100)))
@pytest.mark.hypothesis
def test_follower_on_disk_equals_the_naive_model_after_each_restart(seed, brokers, port, tmp_path):
    with open_scenario(seed, brokers, port, tmp_path) as scenario:
        scenario.run(4, restarts_follower=True)


@pytest.mark.parametrize("seed", range(examples(60)))
@pytest.mark.hypothesis
def test_histories_equal_the_naive_model_after_loads_and_changes_of_rules(seed, brokers, port, tmp_path):
    with open_scenario(seed, brokers, port, tmp_path) as scenario:
        scenario.run_starts_and_reloads(5)


@contextlib.contextmanager
def open_scenario(seed, brokers, port, tmp_path):
    leader, follower = brokers
    try:
        yield Scenario(Random(seed), tmp_path, leader, follower, port)
        follower.stop()
        leader.stop()
    except BaseException:
        follower.kill()
        leader.kill()
        raise
    shutil.rmtree(tmp_path)
