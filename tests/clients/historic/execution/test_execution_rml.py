"""Runs RML's test cases on Spark.

Spark needs over a second to plan each case. So `make test-all` has the cases for features that other tests do not run
on Spark, and `make soak` has the rest. `rml/test_mapping_cases.py` runs all cases without Spark.
"""

from __future__ import annotations

import pytest
from support.record_lines import lines_in
from support.rml_case import EXCEPTIONS, cases

from triplewire.clients.historic.execution.execution import (
    apply_mapping_rules,
    build_quad_records,
)
from triplewire.clients.historic.execution.joins import build_joined_quad_records
from triplewire.clients.historic.sources.sources import open_source_table

pytestmark = pytest.mark.slow
SELECTED_CASES = {
    "before/RMLTC0009a-CSV",  # a join of two CSV files
    "core/RMLTC0004a-JSON",  # two subjects for a row
    "core/RMLTC0008a-JSON",  # a graph from a template
    "core/RMLTC0015a-JSON",  # constant language tags
    "core/RMLTC0022b-JSON",  # a datatype from the row
    "core/RMLTC0025c-JSON",  # wildcards in templates
    "core/RMLTC0026a-JSON",  # a base for one triples map
}


def lines_from_spark(spark, mapping):
    """Return the quads and the rejected rows that Spark makes of a mapping, as lines."""
    used = {rule.source_name for rule in mapping.rules} | {
        rule.join.parent_source_name for rule in mapping.rules if rule.join is not None
    }
    tables = {source.name: open_source_table(spark, source) for source in mapping.sources if source.name in used}
    lines = []
    for table in tables.values():
        rows = apply_mapping_rules(table, mapping)
        for frame in (build_quad_records(rows), *build_joined_quad_records(rows, tables, mapping.base_iri)):
            lines += lines_in(frame)
    return lines


def as_parameter(case):
    """Wrap a case as a test parameter, marked `soak` unless it is selected."""
    return pytest.param(case, id=str(case), marks=[] if str(case) in SELECTED_CASES else [pytest.mark.soak])


@pytest.mark.parametrize("case", [as_parameter(case) for case in cases()])
def test_spark_produces_the_expected_output_of_each_supported_rml_test_case(spark, case, tmp_path):
    """A case that is listed as unsupported must fail."""

    def evaluate(mapping):
        outcome = lines_from_spark(spark, mapping)
        broken = [line for line in outcome if not line.startswith("<") and '"reasons":["header"]' not in line]
        return {line for line in outcome if line.startswith("<")}, len(broken)

    if str(case) in EXCEPTIONS:
        with pytest.raises(AssertionError):
            case.check(tmp_path, evaluate)
        return
    case.check(tmp_path, evaluate)
