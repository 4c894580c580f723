"""Every update evaluation test of SPARQL 1.1 and 1.2, through the gate."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from w3c.endpoints import BareEngine
from w3c.manifests import ALL_SPARQL_SUITES, cases
from w3c.results import ResultTable, assert_same_results

pytestmark = pytest.mark.slow

if TYPE_CHECKING:
    from w3c.manifests import W3cCase


@pytest.mark.needs_data("w3c")
@pytest.mark.parametrize("case", cases("UpdateEvaluationTest", suites=ALL_SPARQL_SUITES), ids=lambda case: case.name)
def test_update_leaves_the_expected_dataset(gate, case):
    assert_same_results(run_update(gate, case), expected_quads(case))


def run_update(endpoint, case: W3cCase) -> ResultTable:
    """Load a test's data, run its update, and return the resulting quads."""
    endpoint.load_dataset(case.data)
    endpoint.update(case.based_text)
    return endpoint.all_quads()


def expected_quads(case: W3cCase) -> ResultTable:
    """Read the expected dataset with a separate engine."""
    reader = BareEngine()
    reader.load_dataset(case.result)
    return reader.all_quads()
