"""How failed maintenance tasks and long pauses are reported."""

from __future__ import annotations

import pyoxigraph
import pytest

from triplewire.broker.config import Config, JournalConfig, StoreConfig
from triplewire.broker.dataset.costs import churn
from triplewire.broker.dataset.costs.churn import DeletedQuadTracker
from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.model import QuadDelta
from triplewire.broker.server.stores import open_store
from triplewire.broker.sparql.oxigraph.store import OxigraphStore


@pytest.mark.parametrize(("error", "is_bug"), [(OSError(24, "Too many open files"), False), (KeyError(1), True)])
def test_failed_maintenance_is_a_health_problem_and_logs_a_traceback_only_for_bugs(error, is_bug, caplog):

    def fail_to_compact():
        raise error

    dataset = Dataset(pyoxigraph.Store(), DeletedQuadTracker(0))
    dataset.deleted_quad_tracker.deleted_weight, dataset._maintenance_scheduler.compact = (
        1_000_000,
        fail_to_compact,
    )
    dataset.run_maintenance()
    assert str(error) in dataset.health_problems()["renewals"]
    assert ("Traceback" in caplog.text) is is_bug


@pytest.mark.parametrize(("quad_count", "has_advice"), [(900_000, False), (1_100_000, True)])
def test_large_replica_in_memory_gets_advice_but_has_no_problem(quad_count, has_advice, caplog):
    dataset = Dataset(pyoxigraph.Store(), DeletedQuadTracker(0))
    dataset.set_initial_store(pyoxigraph.Store(), quad_count, 1)
    assert ("store.engine" in dataset.health()["dataset"].get("advice", "")) is has_advice
    assert ("store.engine" in caplog.text) is has_advice
    assert not dataset.health_problems()


def test_growing_dataset_logs_the_advice_once(caplog):
    dataset = Dataset(OxigraphStore(), DeletedQuadTracker(999_998))
    advice_counts = []
    for number in range(5):
        node = pyoxigraph.NamedNode(f"urn:{number}")
        dataset.write_delta(QuadDelta(frozenset({pyoxigraph.Quad(node, node, node)}), frozenset()))
        advice_counts.append(caplog.text.count("store.engine"))
    assert (advice_counts[0], advice_counts[-1]) == (0, 1)


@pytest.mark.parametrize(("engine", "has_advice"), [("memory", True), ("disk", False)])
def test_start_with_a_large_dataset_names_the_disk_engine_unless_it_is_in_use(
    engine, has_advice, tmp_path, caplog, monkeypatch
):
    monkeypatch.setattr(churn, "_SECONDS_TO_FREE_QUAD", 3.0)
    config, node = StoreConfig(data=str(tmp_path), engine=engine), pyoxigraph.NamedNode("urn:a")
    dataset = open_dataset(config, JournalConfig())
    dataset.write_delta(QuadDelta(frozenset({pyoxigraph.Quad(node, node, node)}), frozenset()))
    dataset.close()
    store = open_store(Config(store=config))
    assert ("advice" in store.health()["dataset"]) is has_advice
    assert ("store.engine" in caplog.text) is has_advice
    store.close()
