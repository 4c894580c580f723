"""`Solution`: a row of results as a mapping from the names of its bound variables to their terms.

Internally, a row is a tuple in the order of `head.vars`, with None for an unbound variable. In a solution, an
unbound variable is absent. Results are bags, so they become lists of solutions, with duplicates.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, TypeAlias

from pyoxigraph import BlankNode, Literal, NamedNode

from triplewire.broker.model import Bindings, Row

# `Any` stands for `Triple`, which has no `value`. Otherwise type checkers would refuse every `row[name].value`.
Solution: TypeAlias = Mapping[str, NamedNode | BlankNode | Literal | Any]


def row_to_solution(variables: tuple[str, ...], row: Row) -> Solution:
    """Convert a tuple of terms to a mapping from the names in `variables` to terms, omitting unbound variables."""
    return {name: term for name, term in zip(variables, row, strict=True) if term is not None}


def rows_to_solutions(variables: tuple[str, ...], rows: Iterable[Row]) -> list[Solution]:
    """Convert tuples of terms to mappings from variable names to terms, keeping their order and duplicates."""
    return [row_to_solution(variables, row) for row in rows]


def solutions_of(bindings: Bindings) -> list[Solution]:
    """Convert the rows of query results to mappings from variable names to terms."""
    return rows_to_solutions(bindings.vars, bindings.rows)
