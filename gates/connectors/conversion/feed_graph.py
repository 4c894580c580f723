"""Recognizes a feed whose documents the store can plan element by element (`broker/readings/feed_graphs.py`)."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pyoxigraph import BlankNode, DefaultGraph, NamedNode

from triplewire.broker.config import SparqlConfig
from triplewire.broker.errors import ProfileError, RequestError
from triplewire.broker.model import FeedGraph, Update
from triplewire.broker.model.derived_graphs import is_derived_graph
from triplewire.broker.rights import DEFAULT_GRAPH
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.parser import parse_update
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.update.templates import QuadTemplate

from .configured_update import PLACEHOLDER_IRI_PREFIX, ConfiguredUpdate

_CHANGING_FUNCTIONS = {*tree.VOLATILE_FUNCTIONS, "NOW"}


class _UnsupportedError(Exception):
    """The quads of an element may depend on the time, on chance, or on the other elements."""


def find_feed_graph(before: Update, configured: ConfiguredUpdate, config: SparqlConfig) -> FeedGraph | None:
    """Return the graph that `before` empties, if the update only inserts into that graph and does not read it."""
    prologue = Prologue.get_cached(config.base_iri, config.prefixes)
    try:
        match parse_update(before.sparql, prologue).syntax_tree:
            case [tree.GraphUpdate("CLEAR" | "DROP", is_silent, tree.Constant() as graph)]:
                analysis = _UpdateAnalysis(_read_graph(graph), config.base_iri)
            case _:
                return None
        example = configured.build_with_placeholders()
        for operation in parse_update(example.sparql, prologue).syntax_tree:
            analysis.add_operation(operation, example)
    except (_UnsupportedError, ProfileError, RequestError, SyntaxError):
        return None
    predicates = analysis.read_predicates
    return FeedGraph(
        analysis.graph,
        must_exist=not is_silent,
        read_graphs=frozenset(analysis.read_graphs),
        read_predicates=None if None in predicates else frozenset(filter(None, predicates)),
        shared_subjects=frozenset(analysis.shared_subjects),
    )


class _UpdateAnalysis:
    """The facts about an update that must insert only into `graph`. Among the predicates, None stands for any."""

    def __init__(self, graph: str, base_iri: str) -> None:
        self.graph = graph
        self.read_graphs: set[str] = set()
        self.read_predicates: set[str | None] = set()
        self.shared_subjects: set[str] = set()
        self._base_iri = base_iri

    def add_operation(self, operation: tree.UpdateOperation, request: Update) -> None:
        match operation:
            case tree.DataUpdate(is_insert=True, data=block):
                self._add_template(block, DEFAULT_GRAPH)
            case tree.ModifyUpdate(delete_template=None, insert_template=tree.QuadBlock() as block):
                graph = DEFAULT_GRAPH if operation.with_graph is None else _read_graph(operation.with_graph)
                self._add_template(block, graph)
                using = [*map(_read_graph, operation.using_graphs), *request.using_graphs]
                self._add_pattern(operation.where, using or [graph])
            case _:
                raise _UnsupportedError

    def _add_template(self, block: tree.QuadBlock, default_graph: str) -> None:
        template = QuadTemplate.from_quad_block(block, self._base_iri)
        if template.blank_node_variables:
            raise _UnsupportedError
        for subject, _, object_, graph in template.quads:
            is_own_graph = (
                default_graph == self.graph if isinstance(graph, DefaultGraph) else graph == NamedNode(self.graph)
            )
            if not is_own_graph or isinstance(subject, BlankNode) or isinstance(object_, BlankNode):
                raise _UnsupportedError
            if isinstance(subject, NamedNode) and not subject.value.startswith(PLACEHOLDER_IRI_PREFIX):
                self.shared_subjects.add(subject.value)

    def _add_pattern(self, node: tree.TreeNode, graphs: Sequence[str]) -> None:
        match node:
            case tree.Service():
                raise _UnsupportedError
            case tree.FunctionCall(name) if name in _CHANGING_FUNCTIONS:
                raise _UnsupportedError
            case tree.NamedGraphPattern(name, group):
                graphs = [_read_graph(name)]
                if not any(isinstance(element, tree.TriplesBlock) for element in group.elements):
                    raise _UnsupportedError  # it can match an empty graph, and so depends on which graphs exist
            case tree.TriplesBlock(patterns):
                if self.graph in graphs:
                    raise _UnsupportedError
                self.read_graphs.update(graphs)
                for _, path, _ in patterns:
                    self.read_predicates.update(_list_predicates(path))
        for child in tree.children_of(node):
            self._add_pattern(child, graphs)


def _list_predicates(path: tree.PropertyPath) -> Iterator[str | None]:
    if not tree.path_always_matches_quad(path):  # it matches every node of the graph
        yield None
    yield from map(_read_iri, tree.list_predicates(path))


def _read_iri(term: tree.Constant | str | None) -> str | None:
    """Return an IRI that is the same for all elements, or else None."""
    if isinstance(term, tree.Constant) and not term.text.startswith(f"<{PLACEHOLDER_IRI_PREFIX}"):
        return term.text[1:-1]
    return None


def _read_graph(term: tree.Constant | str) -> str:
    iri = _read_iri(term)
    if iri is None or is_derived_graph(NamedNode(iri)):
        raise _UnsupportedError
    return iri
