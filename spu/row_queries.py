"""Lets Oxigraph compute expressions over rows that are in memory, without reading the dataset."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import cache

from pyoxigraph import BlankNode, NamedNode, Quad, Triple

from triplewire.broker.model import Row, Term
from triplewire.broker.sparql.oxigraph.results import Solutions
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.translation import translate_query_for_oxigraph
from triplewire.broker.sparql.tree import VOLATILE_FUNCTIONS, FunctionCall
from triplewire.broker.sparql.workarounds.evaluation import run_translated_query
from triplewire.broker.sparql.workarounds.extensions import WEEKDAY
from triplewire.broker.sparql.workarounds.mathematics import MATH_IRIS
from triplewire.broker.sparql.workarounds.now_comparisons import INSTANT_FUNCTION

_EMPTY_STORE = OxigraphStore()
_ROWS_PER_QUERY = 1000
_HAS_VALUE = NamedNode("urn:value")
# A row query runs on the core thread and cannot be stopped. With these functions, time or memory can grow
# exponentially.
_UNBOUNDED_FUNCTIONS = frozenset({"REGEX", "REPLACE", "CONCAT", "ENCODE_FOR_URI", "TRIPLE"})
_CONTEXT_DEPENDENT_FUNCTIONS = VOLATILE_FUNCTIONS | {"NOW", "IRI", "URI"}
_CHEAP_EXTENSIONS = MATH_IRIS | {WEEKDAY, INSTANT_FUNCTION}


def is_cheap_function(name: str) -> bool:
    """Check whether a function or an operator depends only on its arguments, and is certain to be cheap."""
    is_extension = name not in _CHEAP_EXTENSIONS and FunctionCall(name, ()).is_extension_function
    return not is_extension and name not in _UNBOUNDED_FUNCTIONS | _CONTEXT_DEPENDENT_FUNCTIONS


class RowQuery:
    """A SELECT without triple patterns, whose solutions the caller provides.

    Args:
        sparql: The query, with full IRIs. Its WHERE clause may have FILTERs.
        variables: The variables that the rows bind.
    """

    def __init__(self, sparql: str, variables: Sequence[str]) -> None:
        self._query = translate_query_for_oxigraph(sparql, Prologue.get_cached())
        self._variables = [f"?{name}" for name in variables]

    def evaluate(self, rows: Iterable[Row]) -> list[Row]:
        """Return the query's results for these solutions, in any order."""
        patterns, plain_rows = [], []
        for row in rows:
            if row and not any(isinstance(term, BlankNode | Triple) for term in row):
                plain_rows.append(f"({' '.join(['UNDEF' if term is None else str(term) for term in row])})")
            else:  # VALUES cannot hold blank nodes
                pairs = zip(self._variables, row, strict=True)
                patterns.append(
                    " ".join(f"BIND({_to_expression(term)} AS {name})" for name, term in pairs if term is not None)
                )
        for start in range(0, len(plain_rows), _ROWS_PER_QUERY):
            batch = " ".join(plain_rows[start : start + _ROWS_PER_QUERY])
            patterns.append(f"VALUES ({' '.join(self._variables)}) {{ {batch} }}")
        results: list[Row] = []
        for pattern in patterns:
            solutions = run_translated_query(_EMPTY_STORE, self._query.build_text(values=pattern))
            assert isinstance(solutions, Solutions), "the query is a SELECT"
            results += map(tuple, solutions)
        return results


def aggregate_values(function: str, values: Iterable[Term]) -> Term | None:
    """Return an aggregate such as "SUM" of some values, or None if that is an error."""
    store = OxigraphStore()
    store.extend(Quad(BlankNode(), _HAS_VALUE, value) for value in values)
    solutions = run_translated_query(store, _build_aggregate_query(function))
    assert isinstance(solutions, Solutions), "the query is a SELECT"
    result: Term | None = next(solutions)[0]
    return result


@cache
def _build_aggregate_query(function: str) -> str:
    sparql = f"SELECT ({function}(?value) AS ?result) {{ ?row {_HAS_VALUE} ?value }}"
    return translate_query_for_oxigraph(sparql, Prologue.get_cached()).build_text()


def _to_expression(term: Term) -> str:
    if isinstance(term, Triple):
        return f"TRIPLE({_to_expression(term.subject)}, {term.predicate}, {_to_expression(term.object)})"
    # Oxigraph uses the argument of BNODE as the label. The rows are not translated, so it still does here.
    return f'BNODE("{term.value}")' if isinstance(term, BlankNode) else str(term)
