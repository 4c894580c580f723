"""Every syntax test of SPARQL 1.0 and 1.1, through the gate."""

from __future__ import annotations

import pytest

from w3c.endpoints import Verdict
from w3c.manifests import Data, cases
from w3c.results import Disagreement
from w3c.skips import parametrize, parametrize_listed

pytestmark = pytest.mark.needs_data("w3c")


POSITIVE = cases("PositiveSyntaxTest", "PositiveSyntaxTest11", "PositiveUpdateSyntaxTest11")
NEGATIVE = cases("NegativeSyntaxTest", "NegativeSyntaxTest11", "NegativeUpdateSyntaxTest11")


@parametrize(POSITIVE)
def test_valid_sparql_is_not_a_syntax_error(gate, case):
    if check_syntax(gate, case) is Verdict.NOT_SPARQL:
        raise Disagreement("refused as a syntax error")


@parametrize(NEGATIVE)
def test_invalid_sparql_is_refused(gate, case):
    if check_syntax(gate, case) is Verdict.SPARQL:
        raise Disagreement("taken as SPARQL")


@parametrize_listed(POSITIVE + NEGATIVE)
def test_expected_failure_also_fails_in_the_bare_engine(gate, engine, case):
    wrong = Verdict.SPARQL if case.kind.startswith("Negative") else Verdict.NOT_SPARQL

    assert (check_syntax(engine, case), check_syntax(gate, case)) == (wrong, wrong)


def check_syntax(endpoint, case) -> Verdict:
    """Return the endpoint's verdict on a test's text."""
    endpoint.load_dataset(Data())
    return endpoint.check_syntax(case.text, update=case.is_update)
