"""Fixtures for the Spark tests, which share one session because starting Spark takes seconds."""

from __future__ import annotations

import pytest
from support.spark import INTERPRETED, shared_session


@pytest.fixture(scope="session")
def spark(tmp_path_factory):
    """A session with two threads and few partitions."""
    return shared_session(tmp_path_factory)


@pytest.fixture
def large_input_settings(spark):
    """Turn on, for one test, the code generation and the optimizations that only large inputs get."""
    for key in INTERPRETED:
        spark.conf.unset(key)
    yield
    for key, value in INTERPRETED.items():
        spark.conf.set(key, value)


@pytest.fixture
def commands_share_session(spark, tmp_path, monkeypatch):
    """Make commands use the shared session without tuning it, and keep their state out of the user's folder."""
    monkeypatch.setattr("triplewire.clients.historic.spark.session.spark_session", lambda *_, **__: spark)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))


@pytest.hookimpl(tryfirst=True)  # before tests are deselected by their marks
def pytest_collection_modifyitems(items):
    """Mark the tests that use the `spark` fixture as slow, because each Spark job takes seconds."""
    for item in items:
        if "spark" in item.fixturenames and not item.get_closest_marker("quick"):
            item.add_marker("slow")
