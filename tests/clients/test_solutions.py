"""Tests of the conversion of rows to mappings."""

from pyoxigraph import Literal, NamedNode

from triplewire.broker.model import Bindings
from triplewire.clients.solutions import row_to_solution, solutions_of

A, ONE = NamedNode("http://example.org/a"), Literal(1)


def test_unbound_variable_is_absent_from_solution():
    assert row_to_solution(("x", "y"), (A, None)) == {"x": A}


def test_solutions_keep_order_and_duplicates():
    assert solutions_of(Bindings(("n",), ((ONE,), (A,), (ONE,)))) == [{"n": ONE}, {"n": A}, {"n": ONE}]
