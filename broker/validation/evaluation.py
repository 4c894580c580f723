"""The solutions of one query of the shapes for one graph, and which of them the report may not have yet."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import repeat

from pyoxigraph import Literal

from triplewire.broker.model import BindingsDelta, Query, Row, Term
from triplewire.broker.model.derived_graphs import SourceGraph
from triplewire.broker.rights import DEFAULT_GRAPH, graph_name_for_rights

from .data_graph import DataGraph
from .interpreter import Result
from .prebinding import THIS
from .shape_queries import GeometrySearch, ShapeQuery, Solution

_TRUE = Literal(True)


class Evaluation:
    """The solutions of one query for one graph.

    Attributes:
        request: The query with its dataset, which has neither another graph nor a report.
        rows_by_focus: The solutions.
        is_loaded: Whether the solutions have arrived, and have not been interrupted by an error since.
        error: Why the query could not be evaluated the last time.
        changed_nodes: The focus nodes whose stored results may be wrong.
        withheld_nodes: The focus nodes whose results may be incomplete because of `max_results`.
        unclaimed_digests: The results that were stored at the start, and that no focus node has claimed yet.
    """

    def __init__(self, query: ShapeQuery, source: SourceGraph) -> None:
        self.query = query
        self.source = source
        graphs = tuple(dict.fromkeys((DEFAULT_GRAPH, graph_name_for_rights(source))))
        self.request = Query(query.text, graphs if len(graphs) > 1 else (), readable_graphs=frozenset(graphs))
        self.rows_by_focus: dict[Term, Counter[Row]] = {}
        self.is_loaded = False
        self.error = ""
        self.changed_nodes: set[Term] = set()
        self.withheld_nodes: set[Term] = set()
        self.unclaimed_digests: set[str] = set()
        self._variables: tuple[str, ...] = ()
        self._failure_count = 0

    def apply(self, delta: BindingsDelta) -> set[Term]:
        """Apply a change of the solutions, or replace them unless they are loaded. Return the nodes concerned."""
        nodes: set[Term] = set()
        if not self.is_loaded:
            nodes.update(self.rows_by_focus)
            self.rows_by_focus, self._variables, self._failure_count = {}, delta.vars, 0
            self.is_loaded, self.error = True, ""
        focus_index = self._variables.index(THIS)
        failure_index = self._variables.index("failure") if "failure" in self._variables else None
        for row, change in delta.signed_counts().items():
            focus = row[focus_index]
            assert focus is not None, "the focus pattern binds it"
            nodes.add(focus)
            if failure_index is not None and row[failure_index] == _TRUE:  # 5.3
                self._failure_count += change
                continue
            rows = self.rows_by_focus.setdefault(focus, Counter())
            rows[row] += change
            if not rows[row]:
                del rows[row]
            if not rows:
                del self.rows_by_focus[focus]
        return nodes

    def find_results(self, nodes: Iterable[Term], data: DataGraph, limit: int) -> dict[Term, list[Result]]:
        """Return up to `limit` results for each of some nodes. Nodes without a solution are left out."""
        solutions = {node: self._list_solutions(node, limit) for node in nodes if node in self.rows_by_focus}
        return self.query.find_results(solutions, data, limit)

    def _list_solutions(self, focus: Term, limit: int) -> Iterator[Solution]:
        rows = self.rows_by_focus[focus]
        # If only some solutions become results, they must be the same ones after a restart.
        for row in rows if rows.total() <= limit else sorted(rows, key=str):
            solution = {name: term for name, term in zip(self._variables, row, strict=True) if term is not None}
            yield from repeat(solution, rows[row])

    @property
    def problem(self) -> str:
        """Why the results of the query are incomplete, or "" if they are complete or merely late."""
        if self.error:
            return self.error
        if isinstance(self.query, GeometrySearch) and self.rows_by_focus:
            reasons = (row[1] for rows in self.rows_by_focus.values() for row in rows)
            return min(reason.value for reason in reasons if isinstance(reason, Literal))
        if self._failure_count:
            return "a solution binds ?failure to true"
        return "the SPARQL queries have reached validation.max_results" if self.withheld_nodes else ""
