"""The search for a row with an unsupported geometry, which decides whether a client's request fails.

It runs in the process that evaluates the request, and only after a call has met such a geometry. So the searches are
small values that can be sent to a reader process, and they parse nothing until they are called.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from pyoxigraph import NamedNode

from triplewire.broker.model import QueryTables

from .expressions.evaluation import run_translated_query
from .geometry.calls import UNSUPPORTED_REASON_FUNCTION
from .geometry.problem_patterns import PROBLEM_VARIABLE, list_problem_patterns
from .long_values import LargeValuesBlock
from .oxigraph.results import Solutions
from .oxigraph.store import OxigraphStore
from .parser import parse_query
from .prologue import Prologue
from .tables import fill_in_tables
from .translation import translate_query_for_oxigraph


def list_problem_queries(sparql: str, defaults: Prologue, reason_function: NamedNode, columns: str) -> list[str]:
    """Return queries that each select one row which a query cannot evaluate. See `list_problem_patterns`.

    Raises:
        RequestError: The text is not a query.
    """
    parsed = parse_query(sparql, defaults)
    head = f"{parsed.prologue.base_declaration} SELECT {columns} {parsed.syntax_tree.dataset_clauses}"
    return [f"{head} {pattern} LIMIT 1" for pattern in list_problem_patterns(parsed, reason_function)]


class QueryProblemSearch(NamedTuple):
    """A value of `PROBLEM_SEARCH_OPTION` for a query.

    Attributes:
        sparql: The query, before its translation.
        base_iri, prefixes: The defaults for the query's prologue.
        merges_graphs: Whether the query's default graph is the merge of several graphs.
        now_ns: The value of NOW(), or 0 for the system clock.
        tables: The rows from histories, if the query has placeholders for some.
        large_values: The rows that were cut out of a VALUES block, after the declarations that they need.
    """

    sparql: str
    base_iri: str | None = None
    prefixes: Mapping[str, str] | None = None
    merges_graphs: bool = False
    now_ns: int = 0
    tables: QueryTables | None = None
    large_values: tuple[str, LargeValuesBlock] | None = None

    def __call__(self, store: OxigraphStore, options: Mapping[str, Any]) -> str:
        """Return why a row of the query cannot be evaluated, or an empty string if all can."""
        defaults = Prologue.get_cached(self.base_iri, self.prefixes or {})
        for query in list_problem_queries(self.sparql, defaults, UNSUPPORTED_REASON_FUNCTION, f"?{PROBLEM_VARIABLE}"):
            for text in self._translate(query, defaults):
                solutions = run_translated_query(store, text, options)
                assert isinstance(solutions, Solutions), "the query is a SELECT"
                for (reason,) in solutions:
                    return str(reason.value)
        return ""

    def _translate(self, query: str, defaults: Prologue) -> list[str]:
        text = translate_query_for_oxigraph(query, defaults, merges_graphs=self.merges_graphs).build_text(self.now_ns)
        if self.tables is not None:
            text = fill_in_tables(text, self.tables.rows)
        if self.large_values is None:
            return [text]
        declarations, block = self.large_values
        return list(block.iter_where_clause_batches(f"{declarations} {text}"))
