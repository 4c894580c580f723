"""An upper bound of what an update can change, derived from its text, for a store that does not report its deltas.

Theory of operation. Every quad that an update adds or removes comes from one of its templates, so it matches
that template with a wildcard for each variable. ``DELETE { ?s :value ?old } INSERT { ?s :value 5 } WHERE ..``
touches only quads with the predicate `:value`. This holds for any data and any concurrent writers, and needs
no query. CLEAR and similar operations can touch any quad of their graphs. Literals are canonicalized as in
the analysis of subscriptions, so for an endpoint that distinguishes `01` from `1`, both are routed as `1`.

If these patterns affect many subscriptions, the solutions of the WHERE clause give a tighter bound. They can
be queried if the clause belongs to the first operation, and so sees the current dataset, and if a SELECT has
the same solutions (`ChangePredictor.build_solutions_query`). A blank node in a solution stands for any blank
node, and matches only variables.

Stores disagree about the default graph: it may be a separate graph as in the standard, the union of all
graphs, or one of the named graphs. Unless the settings say that it is separate, a write to the default graph
may affect any graph.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

import pyoxigraph
from pyoxigraph import DefaultGraph, Literal, NamedNode, Quad, RdfFormat, Triple

from triplewire.broker.errors import RequestError
from triplewire.broker.model import (
    Bindings,
    GraphEdit,
    GraphName,
    GraphWrite,
    PossibleChanges,
    QuadPattern,
    Query,
    Term,
    Update,
)
from triplewire.broker.sparql.parser import parse_pattern
from triplewire.broker.sparql.prologue import format_prefix_declarations
from triplewire.broker.sparql.tree import VOLATILE_FUNCTIONS, Call, Group, Select, Service, walk

from .canonical import canonicalize_quads
from .operations import (
    ClearOperation,
    CreateOperation,
    DataOperation,
    GraphWildcard,
    LoadOperation,
    ModifyOperation,
    Operation,
    OperationParser,
    TransferOperation,
)
from .plain_data import plain_data_quads

NO_CHANGES = PossibleChanges(frozenset())
_DUMMY_IRI = NamedNode("urn:x-triplewire:any")
# These functions may return a different value in each evaluation.
_NONDETERMINISTIC_FUNCTIONS = VOLATILE_FUNCTIONS | {"NOW", "SAMPLE", "GROUP_CONCAT"}


@dataclass(frozen=True, slots=True)
class ChangePrediction:
    """The possible changes of an update, as far as its text shows them.

    If `first_operation` is set, its solutions can narrow the prediction. `later_changes` covers the other operations.
    """

    possible_changes: PossibleChanges
    first_operation: ModifyOperation | None = None
    later_changes: PossibleChanges = NO_CHANGES


class ChangePredictor:
    """A predictor of the quads that updates can change. It caches the shapes of short updates, and is not thread-safe."""

    def __init__(
        self, prefixes: Mapping[str, str], base_iri: str, *, is_default_graph_separate: bool
    ) -> None:
        self._is_default_graph_separate = is_default_graph_separate
        self._base_iri = base_iri
        self._default_declarations = format_prefix_declarations(prefixes)
        self._parser = OperationParser(prefixes, base_iri)

    def predict_update(self, sparql: str) -> ChangePrediction | None:
        """Predict what an update can change. Return None if the text can't be analyzed."""
        # The meaning of reified triples and annotations depends on the store's version of RDF.
        if "<<" in sparql or "{|" in sparql:
            return None
        try:
            data_block = plain_data_quads(sparql, self._default_declarations, self._base_iri)
            if data_block is not None:
                return ChangePrediction(self._changes_to_quads(data_block[1]))
            return self._predict_operations(self._parser.parse(sparql))
        except (RequestError, SyntaxError, ValueError):
            return None

    def predict_graph_write(self, write: GraphWrite) -> PossibleChanges:
        """Predict what a Graph Store write can change.

        Raises:
            SyntaxError: The triples of the write can't be parsed.
        """
        graph = DefaultGraph() if write.graph is None else NamedNode(write.graph)
        graphs = frozenset({graph}) if isinstance(graph, NamedNode) else frozenset()
        if write.edit is not GraphEdit.MERGE:
            return PossibleChanges(frozenset({self._whole_graph_pattern(graph)}), graphs)
        triples = pyoxigraph.parse(write.triples, format=RdfFormat.N_TRIPLES, rename_blank_nodes=True)
        quads = [Quad(triple.subject, triple.predicate, triple.object, graph) for triple in triples]
        return self._changes_to_quads(quads) | PossibleChanges(frozenset(), graphs)

    def build_solutions_query(
        self, prediction: ChangePrediction, update: Update, max_solutions: int
    ) -> Query | None:
        """Build a SELECT for the solutions of the update's first WHERE clause. Return None if it is useless or not equivalent."""
        first_operation = prediction.first_operation
        if first_operation is None or not first_operation.variables:
            return None
        pattern = parse_pattern(first_operation.where)
        if not _is_deterministic(pattern.root):
            return None
        default_graphs, named_graphs = update.using_graphs, update.using_named_graphs
        if default_graphs or named_graphs:
            if first_operation.has_dataset_clause:
                return None
        elif first_operation.using or first_operation.using_named:
            default_graphs = tuple(graph.value for graph in first_operation.using)
            named_graphs = tuple(graph.value for graph in first_operation.using_named)
        elif first_operation.with_graph is not None:
            if pattern.graph_names:  # a query that specifies its default graph sees no named graphs
                return None
            default_graphs = (first_operation.with_graph.value,)
        projection = " ".join(f"?{name}" for name in first_operation.variables)
        text = f"{first_operation.base_declaration} SELECT DISTINCT {projection} WHERE {first_operation.where} LIMIT {max_solutions}"
        return Query(text, default_graphs, named_graphs)

    def narrow_prediction(self, prediction: ChangePrediction, results: Bindings) -> PossibleChanges:
        """Return what the update can change, given all solutions of its first WHERE clause."""
        first_operation = prediction.first_operation
        assert first_operation is not None, "`build_solutions_query` returned a query"
        solutions = [dict(zip(results.vars, row, strict=True)) for row in results.rows]
        default_graph = first_operation.with_graph or DefaultGraph()
        quads = {
            quad
            for template in first_operation.templates
            for solution in solutions
            for quad in template.fill(solution, default_graph)
        }
        return self._changes_to_quads(quads) | prediction.later_changes

    def _predict_operations(self, operations: tuple[Operation, ...]) -> ChangePrediction:
        changes_per_operation = [self._predict_operation(operation) for operation in operations]
        first_operation = operations[0] if operations else None
        empty_graphs = self._predict_empty_graphs(operations)
        later_changes = _merge_changes([*changes_per_operation[1:], empty_graphs])
        return ChangePrediction(
            _merge_changes([*changes_per_operation, empty_graphs]),
            first_operation if isinstance(first_operation, ModifyOperation) else None,
            later_changes,
        )

    def _predict_empty_graphs(self, operations: tuple[Operation, ...]) -> PossibleChanges:
        """Predict the graphs that one operation creates and a later one may empty, because they remain without any quad."""
        last_deletion = max(
            (index for index, operation in enumerate(operations) if _may_delete(operation)), default=0
        )
        graphs: set[NamedNode] = set()
        for operation in operations[:last_deletion]:
            if not isinstance(operation, DataOperation | ModifyOperation):
                continue
            template = operation.insert if isinstance(operation, ModifyOperation) else operation.template
            target_graphs = [] if template is None else [quad[3] for quad in template.quads]
            if isinstance(operation, ModifyOperation) and operation.with_graph is not None:
                graphs.add(operation.with_graph)
            graphs.update([graph for graph in target_graphs if isinstance(graph, NamedNode)])
            if any(not isinstance(graph, NamedNode | DefaultGraph) for graph in target_graphs):
                return self._changes_to_graphs([None])
        return PossibleChanges(frozenset(), frozenset(graphs))

    def _predict_operation(self, operation: Operation) -> PossibleChanges:
        match operation:
            case DataOperation():
                return self._changes_to_quads(operation.template.fill({}, DefaultGraph()))
            case ModifyOperation():
                return PossibleChanges(frozenset(self._template_patterns(operation)))
            case ClearOperation():
                return self._changes_to_graphs(
                    [None if isinstance(operation.target, GraphWildcard) else operation.target]
                )
            case CreateOperation():
                return PossibleChanges(frozenset(), frozenset({operation.graph}))
            case TransferOperation():
                moved = [operation.source] if operation.keyword == "MOVE" else []
                return self._changes_to_graphs([operation.target, *moved])
            case LoadOperation():
                return self._changes_to_graphs([operation.target])

    def _template_patterns(self, operation: ModifyOperation) -> Iterator[QuadPattern]:
        default_graph = operation.with_graph or DefaultGraph()
        for template in operation.templates:
            for subject, predicate, object_, graph in template.quads:
                graph_name = (
                    default_graph if isinstance(graph, DefaultGraph) else _constant_or_wildcard(graph)
                )
                s, p, o = map(_constant_or_wildcard, (subject, predicate, object_))
                yield QuadPattern(s, p, o, self._graph_or_wildcard(graph_name))  # type: ignore[arg-type]  # only IRIs are in the positions that need them

    def _changes_to_quads(self, quads: Iterable[Quad]) -> PossibleChanges:
        patterns = [
            QuadPattern(quad.subject, quad.predicate, quad.object, self._graph_or_wildcard(quad.graph_name))
            for quad in canonicalize_quads(quads)
        ]
        return PossibleChanges(frozenset(patterns))

    def _changes_to_graphs(self, graphs: Iterable[GraphName | None]) -> PossibleChanges:
        return PossibleChanges(frozenset(map(self._whole_graph_pattern, graphs)))

    def _whole_graph_pattern(self, graph: GraphName | None) -> QuadPattern:
        return QuadPattern(None, None, None, self._graph_or_wildcard(graph))

    def _graph_or_wildcard(self, graph: GraphName | None) -> GraphName | None:
        return None if isinstance(graph, DefaultGraph) and not self._is_default_graph_separate else graph


def _may_delete(operation: Operation) -> bool:
    if isinstance(operation, ModifyOperation):
        return operation.delete is not None
    return not (isinstance(operation, DataOperation) and operation.is_insert)


def _constant_or_wildcard(term: object) -> Term | None:
    if isinstance(term, Literal | Triple):
        return canonicalize_quads([Quad(_DUMMY_IRI, _DUMMY_IRI, term)])[0].object
    return term if isinstance(term, NamedNode) else None


def _merge_changes(all_changes: Iterable[PossibleChanges]) -> PossibleChanges:
    merged = NO_CHANGES
    for changes in all_changes:
        merged = merged | changes if merged else changes
    return merged


def _is_deterministic(where: Group) -> bool:
    """Check that a pattern has the same solutions whenever it is evaluated, and that evaluating it has no effects."""
    return not any(
        isinstance(node, Service)
        or (isinstance(node, Select) and node.has_limit_or_offset)
        or (isinstance(node, Call) and (node.name in _NONDETERMINISTIC_FUNCTIONS or node.is_extension))
        for node in walk(where)
    )
