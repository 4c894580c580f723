"""RML's test cases carried out by Spark: what plain Python makes of them, Spark must make too.

Spark needs about a second to plan each case. The older RML's cases mostly repeat those of RML-Core in another vocabulary,
which Spark never sees, so only a few of them run outside `make soak`. `rml/test_mapping_cases.py` runs all cases without Spark.
"""

from __future__ import annotations

import contextlib
import itertools
from functools import reduce

import pytest
from pyspark.sql import functions as F  # noqa: N812 - the name by which all know it
from support.record_lines import lines_of
from support.rml_case import EXCEPTIONS, cases

from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.execution.execution import apply_rules, joined, records
from triplewire.clients.historic.sources.sources import table_of

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]
# RML-Core has no CSV sources. These cases have a missing column, a join, and values that need escaping.
OLDER_CASES = {"RMLTC0002c-CSV", "RMLTC0009a-CSV", "RMLTC0010b-CSV"}
AT_ONCE = 8  # cases in one job of Spark's: a job costs more than all that a case has to do


def frames_of(spark, case, directory):
    """What makes the case's records; an error where the mapping or a source is wrong."""
    with contextlib.chdir(directory):
        mapping = case.mapping(directory)
        used = {rule.source for rule in mapping.rules} | {
            rule.join.parent for rule in mapping.rules if rule.join is not None
        }
        tables = {source.name: table_of(spark, source) for source in mapping.sources if source.name in used}
        frames = []
        for table in tables.values():
            rows = apply_rules(table, mapping)
            frames += [records(rows), *joined(rows, tables, mapping.base_iri)]
        return [frame.withColumn("case", F.lit(str(case))) for frame in frames]


@pytest.fixture(scope="module")
def made(spark, tmp_path_factory, request):
    """Run the selected cases; return each one's directory and its records or error, by name."""
    found = {}
    frames = {}
    for case in (item.callspec.params["case"] for item in request.session.items if item.path == request.path):
        directory = tmp_path_factory.mktemp("case")
        try:
            frames[str(case)] = frames_of(spark, case, directory)
            found[str(case)] = (directory, [])
        except HistoryError as error:
            found[str(case)] = (directory, error)
    left = iter(frames.values())
    while some := list(itertools.islice(left, AT_ONCE)):
        union = reduce(lambda one, other: one.unionByName(other), itertools.chain(*some))
        for row in union.collect():
            found[row["case"]][1].extend(lines_of(row))
    return found


def as_parameter(case):
    """Wrap a case as a test parameter, marked `soak` if it repeats a case of RML-Core."""
    is_repeat = case.set == "before" and case.name not in OLDER_CASES
    return pytest.param(case, id=str(case), marks=[pytest.mark.soak] if is_repeat else [])


@pytest.mark.parametrize("case", [as_parameter(case) for case in cases()])
def test_spark_makes_what_the_case_expects(made, case):
    """Quads compared as RDF, errors as errors; what can't pass must fail."""
    directory, outcome = made[str(case)]

    def evaluate(_):
        if isinstance(outcome, HistoryError):
            raise outcome
        broken = [line for line in outcome if not line.startswith("<") and '"reasons":["header"]' not in line]
        return {line for line in outcome if line.startswith("<")}, len(broken)

    if str(case) in EXCEPTIONS:
        with pytest.raises(AssertionError):
            case.check(directory, evaluate)
        return
    case.check(directory, evaluate)
