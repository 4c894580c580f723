"""Converts RML and R2RML documents to plans. A triples map gives one rule for each combination of predicate, object and graph.

Supported are RML-Core and the file sources of RML-IO (https://w3id.org/rml/core/spec, /io/spec), the older
RML with `rr:` and `ql:`, and R2RML over tables that were exported as CSV. A document may mix these
vocabularies.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from pyoxigraph import BlankNode, NamedNode

from triplewire.clients.historic.errors import Problem, Problems
from triplewire.clients.historic.lexical import RDF
from triplewire.clients.historic.plan import Constant, Join, Mapping, Rule, Source, TermMap, constant_iri

from .document import Document, Node
from .sources import Sources
from .terms import Terms, terms_of
from .vocabulary import Term, word

_TYPE = constant_iri(RDF + "type")


def read_rml(path: Path, base_iri: str = "http://localhost/") -> Mapping:
    """Parse the RML or R2RML document at `path` into a plan.

    `base_iri` applies to generated IRIs without a scheme, and to relative IRIs in the document.

    Raises:
        MappingError: The file cannot be read, or is invalid or unsupported. The error lists all problems.
    """
    document = Document(path, base_iri)
    problems = Problems(str(path))
    sources = Sources(path.parent)
    triples_maps = {node.term: node for node in document.triples_maps()}
    if not triples_maps:
        problems.add("", "there is no triples map in it")
    parser = _TriplesMapParser(triples_maps, sources, problems)
    for node in triples_maps.values():
        with problems.within(str(node)):
            parser.read(node)
    problems.raise_if_any()
    return Mapping(sources.all(), tuple(dict.fromkeys(parser.rules)), base_iri)


class _TriplesMapParser:
    """Converts the triples maps of a document, which can refer to each other, to rules."""

    def __init__(self, nodes: dict[Term, Node], sources: Sources, problems: Problems) -> None:
        self.rules: list[Rule] = []
        self._nodes = nodes
        self._sources = sources
        self._problems = problems

    def read(self, node: Node) -> None:
        """Add the rules of a triples map. A problem in one predicate-object map is recorded, and parsing continues."""
        node.check()
        context = _read(node, self._sources.of(node))
        for class_ in context.classes:
            if not isinstance(class_, NamedNode):
                raise Problem(f"subject map: the class {class_} is not an IRI")
            for graph in _distinct_graphs_or_default(context.graphs):
                self.rules.append(
                    Rule(context.source.name, context.subject, _TYPE, constant_iri(class_.value), graph)
                )
        for term in node.terms("predicateObjectMap"):
            with self._problems.within(str(node)):
                predicate_object_map = node.at(term, "predicateObjectMap", "predicate-object map")
                self.rules += self._parse_predicate_object_map(predicate_object_map, context)

    def _parse_predicate_object_map(self, node: Node, context: _TriplesMapContext) -> Iterator[Rule]:
        term_parser = context.terms
        predicates = [
            *(term_parser.constant(child, "predicate map") for child in node.terms("predicate")),
            *(term_parser.of(child) for child in node.nodes("predicateMap", "predicate map")),
        ]
        objects: list[tuple[TermMap, Join | None]] = [
            *((term_parser.constant(child, "object map"), None) for child in node.terms("object")),
            *(self._parse_object_map(child, context) for child in node.nodes("objectMap", "object map")),
        ]
        for name, term_maps in (("predicate", predicates), ("object", objects)):
            if not term_maps:
                raise Problem(f"predicate-object map: there is no {name}")
        graphs = _distinct_graphs_or_default([*context.graphs, *_parse_graph_maps(node, term_parser)])
        for predicate, (object_, join), graph in itertools.product(predicates, objects, graphs):
            yield Rule(context.source.name, context.subject, predicate, object_, graph, join)

    def _parse_object_map(self, node: Node, context: _TriplesMapContext) -> tuple[TermMap, Join | None]:
        parent_term = node.term_of("parentTriplesMap")
        if parent_term is None:
            if node.terms("joinCondition"):
                raise Problem("object map: a joinCondition needs a parentTriplesMap")
            return context.terms.of(node), None
        parent = self._nodes.get(parent_term)
        if parent is None:
            raise Problem(
                f"object map: the parentTriplesMap {parent_term} is not a triples map of this document"
            )
        parent_context = _read(parent, self._sources.of(parent))
        conditions = node.nodes("joinCondition", "join condition")
        if conditions:
            key_pairs = tuple(
                (
                    context.terms.join_side(condition, "child", "childMap"),
                    parent_context.terms.join_side(condition, "parent", "parentMap"),
                )
                for condition in conditions
            )
            return parent_context.subject, Join(parent_context.source.name, key_pairs)
        if parent_context.source != context.source:
            raise Problem(
                f"object map: without a joinCondition {parent} must have the same source (R2RML 8): "
                f"{context.source.name} would be joined with all rows of {parent_context.source.name}"
            )
        return parent_context.subject, None


@dataclass(frozen=True, slots=True)
class _TriplesMapContext:
    """The parts that all rules of one triples map share."""

    source: Source
    terms: Terms
    subject: TermMap
    graphs: list[TermMap | None]
    classes: list[Term]


def _read(node: Node, source: Source) -> _TriplesMapContext:
    term_parser = terms_of(node, source)
    subject_maps = node.nodes("subjectMap", "subject map")
    shortcuts = node.terms("subject")
    if len(subject_maps) + len(shortcuts) != 1:
        raise Problem(
            f"there must be one subjectMap or subject, and there are {len(subject_maps) + len(shortcuts)}"
        )
    if shortcuts:
        return _TriplesMapContext(
            source, term_parser, term_parser.constant(shortcuts[0], "subject map"), [], []
        )
    return _TriplesMapContext(
        source,
        term_parser,
        term_parser.of(subject_maps[0]),
        _parse_graph_maps(subject_maps[0], term_parser),
        subject_maps[0].terms("class"),
    )


def _parse_graph_maps(node: Node, term_parser: Terms) -> list[TermMap | None]:
    """Return the graph maps of a node. None is the default graph."""
    graphs: list[TermMap | None] = []
    for term in node.terms("graph"):
        if isinstance(term, BlankNode):  # The older RML allows a graph map here.
            graphs += [
                _none_if_default_graph(term_parser.of(map_))
                for map_ in node.nodes("graph", "graph map")
                if map_.term == term
            ]
        else:
            graphs.append(_none_if_default_graph(term_parser.constant(term, "graph map")))
    graphs += [_none_if_default_graph(term_parser.of(map_)) for map_ in node.nodes("graphMap", "graph map")]
    return graphs


def _none_if_default_graph(graph_map: TermMap) -> TermMap | None:
    is_default = (
        isinstance(graph_map.expression, Constant) and word(graph_map.expression.value) == "defaultGraph"
    )
    return None if is_default else graph_map


def _distinct_graphs_or_default(graphs: list[TermMap | None]) -> list[TermMap | None]:
    """Return the distinct graphs, or only the default graph if there are none (R2RML 11.1)."""
    return list(dict.fromkeys(graphs)) or [None]
