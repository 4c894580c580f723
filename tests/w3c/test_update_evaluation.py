"""Every update evaluation test of SPARQL 1.1, through the gate."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from w3c.endpoints import Engine
from w3c.manifests import cases
from w3c.results import Answer, check

if TYPE_CHECKING:
    from w3c.manifests import Case


@pytest.mark.needs_data("w3c")
@pytest.mark.parametrize("case", cases("UpdateEvaluationTest"), ids=lambda case: case.name)
def test_update_leaves_the_expected_dataset(gate, case):
    check(run_update(gate, case), expected_quads(case))


def run_update(endpoint, case: Case) -> Answer:
    """Load a test's data, run its update, and return the resulting quads."""
    endpoint.load_dataset(case.data)
    endpoint.update(case.based_text)
    return endpoint.all_quads()


def expected_quads(case: Case) -> Answer:
    """Read the expected dataset with a separate engine."""
    reader = Engine()
    reader.load_dataset(case.result)
    return reader.all_quads()
