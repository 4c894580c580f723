"""Fixtures that run outputs and inputs over a real scheduler and store."""

from __future__ import annotations

import json
import subprocess
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace

import pytest
from support.connectors import running_connectors
from support.feeds import FeedServer, build_feed_settings
from support.npm import install_npm_packages
from support.numbered_readings import READINGS_QUERY
from support.requirements import program
from support.scheduling import SchedulerHarness
from support.webhooks import WebhookServer

from triplewire.broker.config import Config, build_section
from triplewire.broker.config.checks import check_config


@pytest.fixture
async def engine():
    running = SchedulerHarness()
    yield running
    await running.scheduler.close()


@pytest.fixture
def receiver():
    server = WebhookServer().start()
    yield server
    server.stop()


@pytest.fixture
def profile(tmp_path):
    """Write a profile whose update is called U, and return the settings that name it."""

    def write(sparql, **forced_bindings):
        path = tmp_path / "profile.jsap"
        path.write_text(json.dumps({"updates": {"U": {"sparql": sparql, "forcedBindings": forced_bindings}}}))
        return {"jsap": str(path), "id": "U"}

    return write


@pytest.fixture
def connector(engine, tmp_path):
    """Run one output or input, and yield a function that returns its health. Its state outlives the block."""

    @asynccontextmanager
    async def run(section, writes=None, **settings):
        config = build_section(Config, {section: {"a": {"directory": str(tmp_path), **settings}}})
        check_config(config)
        async with running_connectors(config, engine.scheduler, writes) as connectors:
            yield lambda: connectors.status().report[section]["of"]["a"]

    return run


@pytest.fixture(scope="session")
def aedes_folder():
    return install_npm_packages("aedes", Path(__file__).parent / "aedes", "server.mjs")


@pytest.fixture
def aedes(aedes_folder):
    """An MQTT server that supports only 3.1.1."""
    command = [program("node"), "server.mjs"]
    with subprocess.Popen(command, cwd=aedes_folder, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield SimpleNamespace(port=int(process.stdout.readline()))
        finally:
            process.kill()


@pytest.fixture
def run_connectors(engine, tmp_path):
    """Run the connectors of some settings, and yield their `Connectors`. Their state outlives the block."""

    @asynccontextmanager
    async def run(writes=None, **sections):
        config = build_section(Config, {"store": {"data": str(tmp_path / "data")}, **sections})
        check_config(config)
        async with running_connectors(config, engine.scheduler, writes) as connectors:
            yield connectors

    return run


@pytest.fixture
def feed():
    with FeedServer() as server:
        yield server


@pytest.fixture
def poll(run_connectors, feed):
    """Run the input `a`, by default on the feed's URL."""
    return lambda url=feed.url, **more: run_connectors(inputs={"a": build_feed_settings(url, **more)})


@pytest.fixture
def readings(engine):
    """Return the numbers of the readings in the dataset, sorted and with any repetitions."""

    async def read():
        return sorted(int(number.value) for (number,) in await engine.whole(READINGS_QUERY))

    return read
