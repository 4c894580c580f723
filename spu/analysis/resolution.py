"""Resolves the placeholders in the cached analysis of a query shape to the terms and graphs of one query."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field

from pyoxigraph import NamedNode, Variable

from triplewire.broker.model import Query, Term
from triplewire.broker.rights import DEFAULT_GRAPH, resolve_readable_dataset
from triplewire.broker.sparql.tree import Constant

from .join_paths import GraphContext, JoinPath
from .occurrence import GraphSet, Hop, QuadRoute, TriplePatternTerm, parse_canonical_term
from .shape_analysis import QueryShapeAnalysis

_NO_GRAPHS = frozenset[NamedNode]()


@dataclass(slots=True)
class ConstantResolver:
    """The constants and the dataset of one query, which complete the analysis of its shape.

    The methods raise UnsupportedQuery or ValueError if a constant is not a valid term.
    """

    shape_analysis: QueryShapeAnalysis
    constant_texts: tuple[str, ...]
    query: Query
    union_default_graph: bool
    _default_graph: GraphSet = field(init=False)
    _named_graphs: frozenset[NamedNode] | None = field(init=False)

    def __post_init__(self) -> None:
        self._default_graph, self._named_graphs = self._resolve_dataset()

    def resolve_constant(self, constant: Constant) -> Term:
        """Return the term that the query has for a constant of the shape, in the store's canonical form."""
        return parse_canonical_term(constant.fill_in(self.constant_texts), self.shape_analysis.base_iri)

    def resolve_pattern_term(self, term: str | Constant | None) -> TriplePatternTerm:
        """Return the variable, the term or the wildcard for one position of a triple pattern."""
        if term is None:
            return None
        return Variable(term) if isinstance(term, str) else self.resolve_constant(term)

    def resolve_graphs(self, context: GraphContext) -> GraphSet:
        """Return the graphs in which the query matches patterns that have this active graph."""
        named = self._named_graphs
        if context.kind == "default":
            return self._default_graph
        if context.graph_name is not None:
            graph_names = self._resolve_graph_names([context.graph_name])
            return GraphSet(graph_names if named is None else graph_names & named)
        return GraphSet(named, graph_variable=Variable(context.graph_variable) if context.graph_variable else None)

    def resolve_route(self, path: JoinPath, variable_names: tuple[str | None, ...]) -> QuadRoute:
        """Turn a join path into hops through the data.

        `variable_names` are those of the pattern at which it starts.
        """
        hops = [
            Hop(
                tuple((self._resolve_predicate(predicate), backwards) for predicate, backwards in edge.predicates),
                edge.is_repeated_path,
                self.resolve_graphs(edge.graph_context).single_graph,
            )
            for edge in path.edges
        ]
        return QuadRoute(variable_names.index(path.start_variable), tuple(hops))

    def _resolve_predicate(self, constant: Constant | None) -> NamedNode | None:
        predicate = None if constant is None else self.resolve_constant(constant)
        assert predicate is None or isinstance(predicate, NamedNode), "the parser accepts only IRIs as predicates"
        return predicate

    def _resolve_dataset(self) -> tuple[GraphSet, frozenset[NamedNode] | None]:
        """Return the graphs that form the query's default graph, and its named graphs (None for all)."""
        query, select = self.query, self.shape_analysis.syntax_tree
        if query.readable_graphs is not None:
            return self._resolve_readable_dataset(query.readable_graphs)
        if query.default_graphs or query.named_graphs:  # SPARQL 1.1 Protocol, 2.1.4
            return GraphSet(_to_named_nodes(query.default_graphs)), _to_named_nodes(query.named_graphs)
        everything = GraphSet(None, includes_default_graph=True)
        if select.default_graphs or select.named_graphs:
            default = self._resolve_graph_names(select.default_graphs)
            named = self._resolve_graph_names(select.named_graphs)
            return GraphSet(default), named
        return everything if self.union_default_graph else GraphSet(_NO_GRAPHS, includes_default_graph=True), None

    def _resolve_readable_dataset(self, readable: frozenset[str]) -> tuple[GraphSet, frozenset[NamedNode] | None]:
        query, select = self.query, self.shape_analysis.syntax_tree
        from_clauses = [
            tuple(graph.value for graph in self._resolve_graph_names(names))
            for names in (select.default_graphs, select.named_graphs)
        ]
        default, named = resolve_readable_dataset(
            readable, (query.default_graphs, query.named_graphs), from_clauses, union=self.union_default_graph
        )
        return GraphSet(
            _to_named_nodes(set(default) - {DEFAULT_GRAPH}), includes_default_graph=DEFAULT_GRAPH in default
        ), _to_named_nodes(named)

    def _resolve_graph_names(self, names: Iterable[Constant]) -> frozenset[NamedNode]:
        return frozenset(name for name in map(self.resolve_constant, names) if isinstance(name, NamedNode))


def _to_named_nodes(graphs: Iterable[str]) -> frozenset[NamedNode]:
    return frozenset(map(NamedNode, graphs))
