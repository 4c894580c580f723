"""Stores, cores and schedulers for the broker's tests."""

from __future__ import annotations

import pytest
from support.scheduling import SchedulerHarness
from support.stores import embedded, fill, remote
from support.stub_endpoint import StubEndpoint

from triplewire.broker.config import LimitsConfig
from triplewire.broker.engine.core import Core
from triplewire.broker.engine.subscriptions import SubscriptionRegistry


@pytest.fixture(
    params=[
        "memory",
        "journal",
        pytest.param("disk", marks=pytest.mark.slow),
        "memory-process",
        pytest.param("disk-process", marks=pytest.mark.slow),
        "endpoint",
    ]
)
def any_store(request, tmp_path):
    """A store of each kind, with a few triples in three graphs."""
    if request.param == "endpoint":
        oxigraph = request.getfixturevalue("oxigraph")
        store = remote(oxigraph.query, oxigraph.update)
    else:
        engine, _, isolation = request.param.partition("-")
        data = "" if engine == "memory" else str(tmp_path / "data")
        engine = "disk" if engine == "disk" else "memory"
        store = embedded(data=data, engine=engine, isolation=isolation or "thread")
    yield fill(store)
    store.close()


@pytest.fixture
def memory():
    """An empty embedded store in memory."""
    return embedded()


@pytest.fixture
def stub():
    """A scripted SPARQL endpoint."""
    endpoint = StubEndpoint()
    yield endpoint
    endpoint.close()


@pytest.fixture
def stub_store(stub):
    """A remote store that uses the scripted endpoint."""
    store = remote(f"{stub.url}/q?key=1", f"{stub.url}/u", endpoint_timeout_s=30.0)
    yield store
    store.close()


@pytest.fixture
def core(memory):
    """A core with real SPUs on an in-memory store."""
    return Core(memory, SubscriptionRegistry(LimitsConfig(subscriptions_per_socket=50)))


@pytest.fixture
async def running():
    """A factory for running schedulers, which are closed after the test."""
    schedulers = []

    def start(limits=None, store=None, **config):
        schedulers.append(SchedulerHarness(limits, store, **config))
        return schedulers[-1]

    yield start
    for started in schedulers:
        started.gate.set()
        await started.scheduler.close(1)
