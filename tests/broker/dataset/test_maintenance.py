"""What the keeper says of work that fails."""

from __future__ import annotations

import pyoxigraph
import pytest

from triplewire.broker.dataset.churn import Churn
from triplewire.broker.dataset.dataset import Dataset


@pytest.mark.parametrize(
    ("error", "is_ours"), [(OSError(24, "Too many open files"), False), (KeyError(1), True)]
)
def test_only_faults_of_ours_have_a_traceback(error, is_ours, caplog):
    """What the system refuses is said by its name; both are a problem until the work succeeds."""

    def renew():
        raise error

    dataset = Dataset(pyoxigraph.Store(), Churn(0))
    dataset.churn.dead, dataset._maintenance.compact = 1_000_000, renew
    dataset.keep()
    assert str(error) in dataset.problems()["renewals"]
    assert ("Traceback" in caplog.text) is is_ours
