"""The fast path for short numbers against Oxigraph and the general path, over seeded random numbers."""

from __future__ import annotations

from random import Random

import pytest
from support.examples import examples, slow_after

from triplewire.broker.inference.expressions import RuleExpression
from triplewire.broker.inference.facts import parse_term
from triplewire.broker.inference.plain_numbers import aggregate_numbers
from triplewire.broker.inference.totals import aggregate_terms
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
        sums = {row: total for row in rows[:60] if (total := aggregate_numbers(function, row))}
        assert sums
        assert sums == {row: str(aggregate_values(function, map(parse_term, row))) for row in sums}


@pytest.mark.parametrize("seed", slow_after(1, range(examples(20))))
@pytest.mark.hypothesis
def test_aggregates_equal_those_of_the_general_path(seed):
    rng = Random(seed)
    doubles = [f'"{rng.uniform(-1, 1) * 10 ** rng.randrange(16):.12f}"^^<{XSD}double>' for _ in range(100)]
    texts = [draw_number(rng) for _ in range(100)]
    numbers = [text for text in texts if "double" not in text and aggregate_numbers("MIN", [text])]
    for function in ("SUM", "AVG", "MIN", "MAX"):
        for values in (rng.sample(doubles, 50), rng.sample(numbers, 5)):
            assert aggregate_numbers(function, values) == aggregate_terms(function, values)
