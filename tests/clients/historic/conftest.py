"""Fixtures for the Spark tests, which share one session because starting Spark takes seconds."""

from __future__ import annotations

import pytest
from support.spark import shared_session


@pytest.fixture(scope="session")
def spark(tmp_path_factory):
    """A session with two threads and few partitions."""
    return shared_session(tmp_path_factory)


@pytest.fixture
def large_input_settings(spark):
    """Turn on, for one test, the code generation and the optimizations that only large inputs get."""
    keys = (
        "spark.sql.adaptive.enabled",
        "spark.sql.codegen.factoryMode",
        "spark.sql.codegen.wholeStage",
        "spark.sql.constraintPropagation.enabled",
        "spark.sql.subexpressionElimination.enabled",
    )
    previous = {key: spark.conf.get(key) for key in keys}
    for key in keys:
        spark.conf.unset(key)
    yield
    for key, value in previous.items():
        spark.conf.set(key, value)


@pytest.hookimpl(tryfirst=True)  # before tests are deselected by their marks
def pytest_collection_modifyitems(items):
    """Mark the tests that use the `spark` fixture as slow, because each Spark job takes seconds."""
    for item in items:
        if "spark" in item.fixturenames and not item.get_closest_marker("spark_smoke_test"):
            item.add_marker("slow")
