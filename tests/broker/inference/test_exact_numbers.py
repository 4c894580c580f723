"""The fast path for integers and decimals against Oxigraph, over seeded random numbers."""

from __future__ import annotations

from random import Random

import pytest
from support.examples import examples, slow_after

from triplewire.broker.inference.exact_numbers import sum_exactly
from triplewire.broker.inference.expressions import RuleExpression
from triplewire.broker.inference.facts import parse_term
from triplewire.broker.sparql.expressions.rows import aggregate_values
from triplewire.broker.values.namespaces import XSD


def draw_number(rng):
    whole = rng.choice(["", "-"]) + str(rng.randrange(1, 10 ** rng.choice([1, 1, 3, 9, 14, 16])))
    fraction = str(rng.randrange(10 ** rng.choice([1, 2, 17]))) + "5"
    forms = [(whole, "integer"), (whole, "decimal"), (f"{whole}.{fraction}", "decimal"), (f"-0.{fraction}", "decimal")]
    text, datatype = rng.choice([*forms * 4, ("0", "integer"), ("7", "int"), ("2.5", "double"), ("1.5", "integer")])
    return f'"{text}"^^<{XSD}{datatype}>'


@pytest.mark.parametrize("seed", slow_after(1, range(examples(20))))
@pytest.mark.hypothesis
def test_arithmetic_and_sums_equal_those_of_oxigraph(seed):
    rng = Random(seed)
    rows = [(draw_number(rng), draw_number(rng)) for _ in range(150)]
    for text in ("?a * ?b", "?a - ?b - 1", "?a / ?b * 2.0", "(?a + 0.5) * (?b - ?a)"):
        expression = RuleExpression(text, ["a", "b"], "", is_condition=False)
        assert expression.evaluate(rows) == expression.evaluate_in_oxigraph(rows)
    for function in ("SUM", "AVG"):
        sums = {row: total for row in rows[:60] if (total := sum_exactly(function, row))}
        assert sums
        assert sums == {row: str(aggregate_values(function, map(parse_term, row))) for row in sums}
