"""Solutions are close if only the last digits of their sums differ."""

from __future__ import annotations

import math

import pytest
from pyoxigraph import Literal, NamedNode

from triplewire.broker.automation.rounding import list_close_roundings, round_row

BOUNDARY = 1.000000000005  # between two numbers with twelve digits


@pytest.mark.parametrize(
    ("first", "second", "are_close"),
    [
        (0.1 + 0.2, 0.3, True),
        (math.nextafter(BOUNDARY, 0), math.nextafter(BOUNDARY, 2), True),
        (-math.nextafter(BOUNDARY, 0), -math.nextafter(BOUNDARY, 2), True),
        (math.nextafter(100.0, 0), 100.0, True),
        (1.0, 1.0000000001, False),
        (1e-30, 2e-30, False),
        (0.0, 1e-30, False),
    ],
)
def test_closeness_is_relative_and_symmetric(first, second, are_close):
    rows = [(NamedNode("urn:site"), Literal(value)) for value in (first, second)]
    for row, other in (rows, reversed(rows)):
        assert (round_row(row, [1]) in list_close_roundings(other, [1])) is are_close


@pytest.mark.parametrize("term", [None, Literal(1), Literal("1.5"), Literal(math.inf), Literal(math.nan)])
def test_other_values_are_not_rounded(term):
    assert round_row((term,), [0]) is None
    assert not list(list_close_roundings((term,), [0]))
