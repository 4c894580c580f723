"""A join on a shifted time has the rows of the general path, and does not compare all pairs."""

from collections import Counter
from random import Random

import pytest
from pyoxigraph import Store

from triplewire.broker.history.points import DAY_US, MAX_TIME_US, MIN_TIME_US, format_time
from triplewire.broker.sparql.expressions.evaluation import run_translated_query
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.tables import fill_in_tables
from triplewire.broker.sparql.translation import translate_query_for_oxigraph
from triplewire.broker.values.namespaces import HISTORY, XSD
from triplewire.gates.history.sparql.clauses import split_query

pytestmark = pytest.mark.slow

CLAUSE = "SERVICE h:r { [] h:time ?t }"


def join(first, expression, times_us):
    where = f"{first} BIND({expression} AS ?u) {CLAUSE.replace('?t', '?u')}"
    defaults = Prologue.get_cached()
    parts = split_query(f"PREFIX h: <{HISTORY}> PREFIX xsd: <{XSD}> SELECT * {{ {where} }}", defaults)
    rows = " ".join(f'("{format_time(time_us)}"^^<{XSD}dateTime>)' for time_us in times_us)
    text = fill_in_tables(translate_query_for_oxigraph(parts.sparql, defaults).build_text(), [rows, rows])
    return Counter(map(tuple, run_translated_query(Store(), text)))


@pytest.mark.parametrize("first", [CLAUSE, f"{{ {CLAUSE} }} UNION {{ }}"])
@pytest.mark.parametrize("duration", ["P7D", "-P1M", "PT24H", "P1W", "P9999999999Y", "P99999999999999999Y"])
def test_rows_are_those_of_the_general_path(first, duration):
    times_us = [MIN_TIME_US, MAX_TIME_US, *(day * DAY_US for day in Random(1).sample(range(50), 20))]
    for datatype in ("duration", "dayTimeDuration", "yearMonthDuration"):
        for form in ("?t + {}", "((?t) - {})"):
            expression = form.format(f"'{duration}'^^xsd:{datatype}")
            assert join(first, expression, times_us) == join(first, f"COALESCE({expression})", times_us)


def test_join_does_not_compare_all_pairs():
    times_us = range(0, 100_000 * DAY_US, DAY_US)  # all pairs would take a quarter of an hour
    assert len(join(CLAUSE, '?t + "P7D"^^xsd:duration', times_us)) == len(times_us) - 7
