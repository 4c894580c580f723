"""Converts RML and R2RML documents to plans.

A triples map gives one rule for each combination of predicate, object and graph.

Supported are RML-Core and the file sources of RML-IO (https://w3id.org/rml/core/spec, /io/spec), the older
RML with `rr:` and `ql:`, and R2RML over tables that were exported as CSV. A document may mix these
vocabularies.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from pyoxigraph import BlankNode, Literal, NamedNode

from triplewire.broker.values.namespaces import RDF
from triplewire.clients.historic.errors import MappingProblem, MappingProblemCollector
from triplewire.clients.historic.plan import (
    ConstantTerm,
    MappingPlan,
    MappingSource,
    QuadMappingRule,
    SourceJoin,
    TermMap,
    constant_iri_term_map,
)

from .document import RmlDocument, RmlNode
from .join_conditions import parse_join_condition
from .sources import LogicalSourceRegistry
from .terms import TermMapParser, create_term_parser, unquote_iri
from .vocabulary import RmlTerm, rml_local_name

_RDF_TYPE_PREDICATE_MAP = constant_iri_term_map(RDF + "type")


def read_rml(path: Path, base_iri: str = "http://localhost/") -> MappingPlan:
    """Parse the RML or R2RML document at `path` into its sources and the rules that turn their rows into quads.

    `base_iri` applies to generated IRIs without a scheme, and to relative IRIs in the document.

    Raises:
        MappingError: The file cannot be read, or is invalid or unsupported. The error lists all problems.
    """
    document = RmlDocument(path, base_iri)
    problems = MappingProblemCollector(str(path))
    sources = LogicalSourceRegistry(path.parent)
    triples_maps = {node.term: node for node in document.list_triples_maps()}
    if not triples_maps:
        problems.add("", "the document has no triples map")
    parser = _TriplesMapParser(triples_maps, sources, problems)
    for node in triples_maps.values():
        with problems.catch_problem_at(str(node)):
            parser.add_rules_of_triples_map(node)
    problems.raise_if_any()
    return MappingPlan(sources.list_sources(), tuple(dict.fromkeys(parser.quad_rules)), base_iri)


class _TriplesMapParser:
    """A parser that converts an RML document's triples maps to rules, each of which produces one quad per row.

    The triples maps can refer to each other.
    """

    def __init__(
        self,
        triples_maps_by_term: dict[RmlTerm, RmlNode],
        sources: LogicalSourceRegistry,
        problems: MappingProblemCollector,
    ) -> None:
        self.quad_rules: list[QuadMappingRule] = []
        self._triples_maps_by_term = triples_maps_by_term
        self._sources = sources
        self._problems = problems

    def add_rules_of_triples_map(self, node: RmlNode) -> None:
        """Add a rule to `quad_rules` for each combination of predicate, object and graph in an RML triples map.

        A problem in one predicate-object map is recorded, and parsing continues.
        """
        node.validate_properties()
        context = _parse_triples_map_context(node, self._sources.register(node))
        for term in context.subject_classes:
            class_ = unquote_iri(term) if isinstance(term, Literal) else term
            if not isinstance(class_, NamedNode):
                raise MappingProblem(f"subject map: the class {class_} is not an IRI")
            for graph in _distinct_graphs_or_default(context.graph_maps):
                self.quad_rules.append(
                    QuadMappingRule(
                        context.source.name,
                        context.subject_map,
                        _RDF_TYPE_PREDICATE_MAP,
                        constant_iri_term_map(class_.value),
                        graph,
                    )
                )
        for term in node.get_property_values("predicateObjectMap"):
            with self._problems.catch_problem_at(str(node)):
                predicate_object_map = node.create_child_node(term, "predicateObjectMap", "predicate-object map")
                self.quad_rules += self._parse_predicate_object_map(predicate_object_map, context)

    def _parse_predicate_object_map(self, node: RmlNode, context: _TriplesMapContext) -> Iterator[QuadMappingRule]:
        term_parser = context.term_parser
        predicates = [
            *(term_parser.parse_constant(child, "predicate map") for child in node.get_property_values("predicate")),
            *(term_parser.parse(child) for child in node.get_children("predicateMap", "predicate map")),
        ]
        objects: list[tuple[TermMap, SourceJoin | None]] = [
            *((term_parser.parse_constant(child, "object map"), None) for child in node.get_property_values("object")),
            *(self._parse_object_map(child, context) for child in node.get_children("objectMap", "object map")),
        ]
        for name, term_maps in (("predicate", predicates), ("object", objects)):
            if not term_maps:
                raise MappingProblem(f"predicate-object map: there is no {name}")
        graphs = _distinct_graphs_or_default([*context.graph_maps, *_parse_graph_maps(node, term_parser)])
        for predicate, (object_, join), graph in itertools.product(predicates, objects, graphs):
            yield QuadMappingRule(
                source_name=context.source.name,
                subject=context.subject_map,
                predicate=predicate,
                object=object_,
                graph=graph,
                join=join,
            )

    def _parse_object_map(self, node: RmlNode, context: _TriplesMapContext) -> tuple[TermMap, SourceJoin | None]:
        parent_term = node.get_single_property_value("parentTriplesMap")
        if parent_term is None:
            if node.get_property_values("joinCondition"):
                raise MappingProblem("object map: a joinCondition needs a parentTriplesMap")
            return context.term_parser.parse(node), None
        parent = self._triples_maps_by_term.get(parent_term)
        if parent is None:
            raise MappingProblem(
                f"object map: the parentTriplesMap {parent_term} is not a triples map of this document"
            )
        parent_context = _parse_triples_map_context(parent, self._sources.register(parent))
        conditions = node.get_property_values("joinCondition")
        if conditions:
            key_pairs = tuple(
                parse_join_condition(node, condition, context.term_parser, parent_context.term_parser)
                for condition in conditions
            )
            return parent_context.subject_map, SourceJoin(parent_context.source.name, key_pairs)
        if parent_context.source != context.source:
            raise MappingProblem(
                f"object map: without a joinCondition {parent} must have the same source (R2RML 8): "
                f"{context.source.name} would be joined with all rows of {parent_context.source.name}"
            )
        return parent_context.subject_map, None


@dataclass(frozen=True, slots=True)
class _TriplesMapContext:
    """The source, subject, graphs and classes that all rules of one RML triples map share."""

    source: MappingSource
    term_parser: TermMapParser
    subject_map: TermMap
    graph_maps: list[TermMap | None]
    subject_classes: list[RmlTerm]


def _parse_triples_map_context(node: RmlNode, source: MappingSource) -> _TriplesMapContext:
    term_parser = create_term_parser(node, source)
    subject_maps = node.get_children("subjectMap", "subject map")
    shortcuts = node.get_property_values("subject")
    if len(subject_maps) + len(shortcuts) != 1:
        raise MappingProblem(
            f"there must be one subjectMap or subject, and there are {len(subject_maps) + len(shortcuts)}"
        )
    if shortcuts:
        return _TriplesMapContext(source, term_parser, term_parser.parse_constant(shortcuts[0], "subject map"), [], [])
    return _TriplesMapContext(
        source,
        term_parser,
        term_parser.parse(subject_maps[0]),
        _parse_graph_maps(subject_maps[0], term_parser),
        subject_maps[0].get_property_values("class"),
    )


def _parse_graph_maps(node: RmlNode, term_parser: TermMapParser) -> list[TermMap | None]:
    """Parse the target graphs of an RML subject map or predicate-object map. None in the list is the default graph."""
    graphs: list[TermMap | None] = []
    for term in node.get_property_values("graph"):
        if isinstance(term, BlankNode):  # The older RML allows a graph map here.
            graphs += [
                _none_if_default_graph(term_parser.parse(map_))
                for map_ in node.get_children("graph", "graph map")
                if map_.term == term
            ]
        else:
            graphs.append(_none_if_default_graph(term_parser.parse_constant(term, "graph map")))
    graphs += [_none_if_default_graph(term_parser.parse(map_)) for map_ in node.get_children("graphMap", "graph map")]
    return graphs


def _none_if_default_graph(graph_map: TermMap) -> TermMap | None:
    is_default = (
        isinstance(graph_map.expression, ConstantTerm) and rml_local_name(graph_map.expression.value) == "defaultGraph"
    )
    return None if is_default else graph_map


def _distinct_graphs_or_default(graphs: list[TermMap | None]) -> list[TermMap | None]:
    """Return the distinct graphs, or only the default graph if there are none (R2RML 11.1)."""
    return list(dict.fromkeys(graphs)) or [None]
