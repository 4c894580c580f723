"""How failed maintenance tasks are reported."""

from __future__ import annotations

import pyoxigraph
import pytest

from triplewire.broker.dataset.churn import DeletedQuadTracker
from triplewire.broker.dataset.dataset import Dataset


@pytest.mark.parametrize(("error", "is_bug"), [(OSError(24, "Too many open files"), False), (KeyError(1), True)])
def test_failed_maintenance_is_a_health_problem_and_logs_a_traceback_only_for_bugs(error, is_bug, caplog):

    def fail_to_compact():
        raise error

    dataset = Dataset(pyoxigraph.Store(), DeletedQuadTracker(0))
    dataset.deleted_quad_tracker.deleted_quad_count, dataset._maintenance_scheduler.compact = (
        1_000_000,
        fail_to_compact,
    )
    dataset.run_maintenance()
    assert str(error) in dataset.health_problems()["renewals"]
    assert ("Traceback" in caplog.text) is is_bug
