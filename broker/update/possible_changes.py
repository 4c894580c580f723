"""An upper bound of what an update can change, derived from its text, for a store that does not report its deltas.

Theory of operation. Every quad that an update adds or removes comes from one of its templates, so it matches
that template with a wildcard for each variable. ``DELETE { ?s :value ?old } INSERT { ?s :value 5 } WHERE ..``
touches only quads with the predicate `:value`. This holds for any data and any concurrent writers, and needs
no query. CLEAR and similar operations can touch any quad of their graphs. Literals are canonicalized as in
the analysis of subscriptions, so for an endpoint that distinguishes `01` from `1`, both are routed as `1`.

If these patterns affect many subscriptions, the solutions of the WHERE clause give a tighter bound. They can
be queried if the clause belongs to the first operation, and so sees the current dataset, and if a SELECT has
the same solutions (`ChangePredictor.build_where_solutions_query`). A blank node in a solution stands for any blank
node, and matches only variables.

Stores disagree about the default graph: it may be a separate graph as in the standard, the union of all
graphs, or one of the named graphs. Unless the settings say that it is separate, a write to the default graph
may affect any graph. So may a write to a virtual graph, such as Jena's `<urn:x-arq:DefaultGraph>`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

import pyoxigraph
from pyoxigraph import DefaultGraph, Literal, NamedNode, Quad, RdfFormat, Triple

from triplewire.broker.errors import RequestError
from triplewire.broker.model import (
    Bindings,
    GraphName,
    GraphStoreOperation,
    GraphStoreWrite,
    PossibleDatasetChanges,
    QuadPattern,
    Query,
    Term,
    Update,
)
from triplewire.broker.sparql.parser import parse_group_pattern
from triplewire.broker.sparql.prologue import format_prefix_declarations
from triplewire.broker.sparql.tree import (
    VOLATILE_FUNCTIONS,
    FunctionCall,
    GroupGraphPattern,
    Select,
    Service,
    walk,
)
from triplewire.broker.values.namespaces import VIRTUAL_GRAPH_PREFIXES

from .canonical import canonicalize_quads
from .operations import (
    ClearOperation,
    CreateOperation,
    GraphTransferOperation,
    GraphWildcard,
    InsertOrDeleteDataOperation,
    LoadOperation,
    ModifyOperation,
    Operation,
    UpdateOperationParser,
)
from .plain_data import parse_single_data_block
from .template_fragments import fill_template

NO_CHANGES = PossibleDatasetChanges(frozenset())
_DUMMY_IRI = NamedNode("urn:x-triplewire:any")
# These functions may return a different value in each evaluation.
_NONDETERMINISTIC_FUNCTIONS = VOLATILE_FUNCTIONS | {"NOW", "SAMPLE", "GROUP_CONCAT"}


@dataclass(frozen=True, slots=True)
class ChangePrediction:
    """The possible changes of an update, as far as its text shows them.

    If `first_modify_operation` is set, its solutions can narrow the prediction. `later_operation_changes` covers the
    other operations.
    """

    possible_changes: PossibleDatasetChanges
    first_modify_operation: ModifyOperation | None = None
    later_operation_changes: PossibleDatasetChanges = NO_CHANGES


class ChangePredictor:
    """A predictor of the quads that an update may change, for a remote store that does not report its changes.

    It caches the parsed form of short updates, and is not thread-safe.
    """

    def __init__(self, prefixes: Mapping[str, str], base_iri: str, *, is_default_graph_separate: bool) -> None:
        self._is_default_graph_separate = is_default_graph_separate
        self._base_iri = base_iri
        self._default_prefix_declarations = format_prefix_declarations(prefixes)
        self._parser = UpdateOperationParser(prefixes, base_iri)

    def predict_update(self, sparql: str) -> ChangePrediction | None:
        """Return quad patterns that cover all that an update may change, or None if its text can't be analyzed."""
        # The meaning of reified triples and annotations depends on the store's version of RDF.
        if "<<" in sparql or "{|" in sparql:
            return None
        try:
            data_block = parse_single_data_block(sparql, self._default_prefix_declarations, self._base_iri)
            if data_block is not None:
                return ChangePrediction(self._quads_to_possible_changes(data_block[1]))
            return self._predict_operations(self._parser.parse(sparql))
        except (RequestError, SyntaxError, ValueError):
            return None

    def predict_graph_write(self, write: GraphStoreWrite) -> PossibleDatasetChanges:
        """Return quad patterns and graph names that cover all that a Graph Store PUT, POST or DELETE may change.

        A write to the whole dataset must be a POST.

        Raises:
            SyntaxError: The triples of the write can't be parsed.
        """
        if write.is_whole_dataset:
            added_quads = pyoxigraph.parse(write.triples, format=RdfFormat.N_QUADS, rename_blank_nodes=True)
            return self._quads_to_possible_changes(list(added_quads))
        graph = DefaultGraph() if write.graph is None else NamedNode(write.graph)
        graphs = frozenset({graph}) if isinstance(graph, NamedNode) else frozenset()
        if write.operation is not GraphStoreOperation.MERGE:
            return PossibleDatasetChanges(frozenset({self._whole_graph_pattern(graph)}), graphs)
        triples = pyoxigraph.parse(write.triples, format=RdfFormat.N_TRIPLES, rename_blank_nodes=True)
        quads = [Quad(triple.subject, triple.predicate, triple.object, graph) for triple in triples]
        return self._quads_to_possible_changes(quads) | PossibleDatasetChanges(frozenset(), graphs)

    def build_where_solutions_query(
        self, prediction: ChangePrediction, update: Update, max_solutions: int
    ) -> Query | None:
        """Build a SELECT query that returns the solutions of the update's first WHERE clause.

        Return None if the templates have no variables, or if a query might have other solutions than the update.
        """
        first_operation = prediction.first_modify_operation
        if first_operation is None or not first_operation.template_variables:
            return None
        pattern = parse_group_pattern(first_operation.where_text)
        if not _is_deterministic(pattern.syntax_tree):
            return None
        default_graphs = update.using_graphs
        named_graphs = update.using_named_graphs
        if default_graphs or named_graphs:
            if first_operation.has_dataset_clause:
                return None
        elif first_operation.using_graphs or first_operation.using_named_graphs:
            default_graphs = tuple(graph.value for graph in first_operation.using_graphs)
            named_graphs = tuple(graph.value for graph in first_operation.using_named_graphs)
        elif first_operation.with_graph is not None:
            if pattern.graph_names:  # a query that specifies its default graph sees no named graphs
                return None
            default_graphs = (first_operation.with_graph.value,)
        projection = " ".join(f"?{name}" for name in first_operation.template_variables)
        text = (
            f"{first_operation.base_declaration} SELECT DISTINCT {projection} WHERE {first_operation.where_text} "
            f"LIMIT {max_solutions}"
        )
        return Query(text, default_graphs, named_graphs)

    def narrow_with_where_solutions(self, prediction: ChangePrediction, results: Bindings) -> PossibleDatasetChanges:
        """Return tighter patterns for the quads that an update may change, by filling its templates with `results`.

        `results` must hold all solutions of the update's first WHERE clause.
        """
        first_operation = prediction.first_modify_operation
        assert first_operation is not None, "`build_where_solutions_query` returned a query"
        solutions = [dict(zip(results.vars, row, strict=True)) for row in results.rows]
        default_graph = first_operation.with_graph or DefaultGraph()
        quads = {
            quad for template in first_operation.templates for quad in fill_template(template, solutions, default_graph)
        }
        return self._quads_to_possible_changes(quads) | prediction.later_operation_changes

    def _predict_operations(self, operations: tuple[Operation, ...]) -> ChangePrediction:
        changes_per_operation = [self._predict_operation(operation) for operation in operations]
        first_operation = operations[0] if operations else None
        empty_graphs = self._predict_created_empty_graphs(operations)
        later_changes = _merge_changes([*changes_per_operation[1:], empty_graphs])
        return ChangePrediction(
            _merge_changes([*changes_per_operation, empty_graphs]),
            first_operation if isinstance(first_operation, ModifyOperation) else None,
            later_changes,
        )

    def _predict_created_empty_graphs(self, operations: tuple[Operation, ...]) -> PossibleDatasetChanges:
        """Return the named graphs that the update may create and leave empty.

        One operation creates a graph by inserting into it, and a later one may delete those quads. The new graph is
        then a change, although no quad has changed.
        """
        last_deletion = max((index for index, operation in enumerate(operations) if _may_delete(operation)), default=0)
        graphs: set[NamedNode] = set()
        for operation in operations[:last_deletion]:
            if not isinstance(operation, InsertOrDeleteDataOperation | ModifyOperation):
                continue
            template = operation.insert_template if isinstance(operation, ModifyOperation) else operation.quad_template
            target_graphs = [] if template is None else [quad[3] for quad in template.quads]
            if isinstance(operation, ModifyOperation) and operation.with_graph is not None:
                graphs.add(operation.with_graph)
            graphs.update([graph for graph in target_graphs if isinstance(graph, NamedNode)])
            if any(not isinstance(graph, NamedNode | DefaultGraph) for graph in target_graphs):
                return self._graphs_to_possible_changes([None])
        return PossibleDatasetChanges(frozenset(), frozenset(graphs))

    def _predict_operation(self, operation: Operation) -> PossibleDatasetChanges:
        match operation:
            case InsertOrDeleteDataOperation():
                return self._quads_to_possible_changes(operation.quad_template.instantiate_quads({}, DefaultGraph()))
            case ModifyOperation():
                return PossibleDatasetChanges(frozenset(self._templates_to_quad_patterns(operation)))
            case ClearOperation():
                return self._graphs_to_possible_changes(
                    [None if isinstance(operation.target_graph, GraphWildcard) else operation.target_graph]
                )
            case CreateOperation():
                return PossibleDatasetChanges(frozenset(), frozenset({operation.graph}))
            case GraphTransferOperation():
                moved = [operation.source] if operation.sparql_keyword == "MOVE" else []
                return self._graphs_to_possible_changes([operation.target, *moved])
            case LoadOperation():
                return self._graphs_to_possible_changes([operation.target_graph])

    def _templates_to_quad_patterns(self, operation: ModifyOperation) -> Iterator[QuadPattern]:
        default_graph = operation.with_graph or DefaultGraph()
        for template in operation.templates:
            for subject, predicate, object_, graph in template.quads:
                graph_name = default_graph if isinstance(graph, DefaultGraph) else _term_to_constant_or_wildcard(graph)
                s, p, o = map(_term_to_constant_or_wildcard, (subject, predicate, object_))
                yield QuadPattern(s, p, o, self._wildcard_if_default_ambiguous(graph_name))  # type: ignore[arg-type]  # only IRIs are in the positions that need them

    def _quads_to_possible_changes(self, quads: Iterable[Quad]) -> PossibleDatasetChanges:
        patterns = [
            QuadPattern(
                quad.subject,
                quad.predicate,
                quad.object,
                self._wildcard_if_default_ambiguous(quad.graph_name),
            )
            for quad in canonicalize_quads(quads)
        ]
        return PossibleDatasetChanges(frozenset(patterns))

    def _graphs_to_possible_changes(self, graphs: Iterable[GraphName | None]) -> PossibleDatasetChanges:
        return PossibleDatasetChanges(frozenset(map(self._whole_graph_pattern, graphs)))

    def _whole_graph_pattern(self, graph: GraphName | None) -> QuadPattern:
        return QuadPattern(None, None, None, self._wildcard_if_default_ambiguous(graph))

    def _wildcard_if_default_ambiguous(self, graph: GraphName | None) -> GraphName | None:
        if isinstance(graph, NamedNode) and graph.value.startswith(VIRTUAL_GRAPH_PREFIXES):
            return None
        return None if isinstance(graph, DefaultGraph) and not self._is_default_graph_separate else graph


def _may_delete(operation: Operation) -> bool:
    if isinstance(operation, ModifyOperation):
        return operation.delete_template is not None
    return not (isinstance(operation, InsertOrDeleteDataOperation) and operation.is_insert)


def _term_to_constant_or_wildcard(term: object) -> Term | None:
    if isinstance(term, Literal | Triple):
        return canonicalize_quads([Quad(_DUMMY_IRI, _DUMMY_IRI, term)])[0].object
    return term if isinstance(term, NamedNode) else None


def _merge_changes(all_changes: Iterable[PossibleDatasetChanges]) -> PossibleDatasetChanges:
    merged = NO_CHANGES
    for changes in all_changes:
        merged = merged | changes if merged else changes
    return merged


def _is_deterministic(where: GroupGraphPattern) -> bool:
    """Return whether a WHERE clause always has the same solutions on the same data, and has no side effects."""
    return not any(
        isinstance(node, Service)
        or (isinstance(node, Select) and node.has_limit_or_offset)
        or (isinstance(node, FunctionCall) and (node.name in _NONDETERMINISTIC_FUNCTIONS or node.is_extension_function))
        for node in walk(where)
    )
