"""COPY, MOVE and ADD in the dry run of an update (plan.py), where Oxigraph's own operations would be wrong.

Oxigraph empties the target even if the source does not exist. So each operation is written as a DELETE and an INSERT.

A transfer must copy only asserted triples. Oxigraph would copy inferred triples too, and a later WHERE clause would see
them in the target. An inferred triple has a *marker*: a copy in the source's graph of inferred triples. So the dry run
skips the triples that have a marker. If an earlier operation empties the source or asserts an inferred triple, the dry
run deletes the stale markers, except for an INSERT template whose graph is a variable.
"""

from __future__ import annotations

from collections.abc import Callable
from collections.abc import Set as AbstractSet
from dataclasses import replace

from pyoxigraph import DefaultGraph, Literal, NamedNode, Triple

from triplewire.broker.model.derived_graphs import DerivedKind

from .operations import ClearOperation, GraphTransferOperation, InsertOrDeleteDataOperation, ModifyOperation, Operation
from .templates import GraphRef, QuadTemplate, TemplateVariable

_EMPTY_TEMPLATE = QuadTemplate((), (), ())
_name_marker_graph = DerivedKind.INFERRED.name_graph


def serialize_with_markers(
    operation: Operation, serialize: Callable[[Operation], str], sources: AbstractSet[GraphRef]
) -> str:
    """Serialize an operation so that it also deletes stale markers. The graphs in `sources` have inferred triples."""
    match operation:
        case GraphTransferOperation():
            texts = [serialize_transfer(operation, sources)]
        case ClearOperation(target_graph=NamedNode() | DefaultGraph() as graph) if graph in sources:
            texts = [serialize(operation), f"DROP SILENT GRAPH {_name_marker_graph(graph)}"]
        case InsertOrDeleteDataOperation(is_insert=True, quad_template=template):
            markers = _add_marker_deletions(_EMPTY_TEMPLATE, template, None, sources)
            texts = [serialize(operation), f"DELETE DATA {{ {markers.to_sparql('')} }}"]
        case ModifyOperation(delete_template=deleted, insert_template=inserted) if inserted is not None:
            deleted = _add_marker_deletions(deleted or _EMPTY_TEMPLATE, inserted, operation.with_graph, sources)
            texts = [serialize(replace(operation, delete_template=deleted))]
        case _:
            texts = [serialize(operation)]
    return " ; ".join(texts)


def serialize_transfer(operation: GraphTransferOperation, sources: AbstractSet[GraphRef] = frozenset()) -> str:
    """Write a COPY, MOVE or ADD as other operations. The graphs in `sources` have inferred triples."""

    def list_with_markers(graph: GraphRef) -> list[GraphRef]:
        return [graph, _name_marker_graph(graph)] if graph in sources else [graph]

    def in_graph(graph: GraphRef, pattern: str = "?s ?p ?o") -> str:
        return f"GRAPH {graph} {{ {pattern} }}" if isinstance(graph, NamedNode) else pattern

    source, target = operation.source, operation.target
    if source == target:
        return "INSERT DATA { }"
    texts = []
    if operation.sparql_keyword != "ADD":
        texts += [
            f"DELETE {{ {in_graph(graph)} }} WHERE {{ {in_graph(source, '')} {in_graph(graph)} }}"
            for graph in list_with_markers(target)
        ]
    deletion = f"DELETE {{ {in_graph(_name_marker_graph(target))} }}" if target in sources else ""
    condition = f"FILTER NOT EXISTS {{ {in_graph(_name_marker_graph(source))} }}" if source in sources else ""
    texts.append(f"{deletion} INSERT {{ {in_graph(target)} }} WHERE {{ {in_graph(source)} {condition} }}")
    if operation.sparql_keyword == "MOVE":
        texts += [
            f"DROP SILENT GRAPH {graph}" if isinstance(graph, NamedNode) else "DROP DEFAULT"
            for graph in list_with_markers(source)
        ]
    return " ; ".join(texts)


def _add_marker_deletions(
    deleted: QuadTemplate, inserted: QuadTemplate, with_graph: NamedNode | None, sources: AbstractSet[GraphRef]
) -> QuadTemplate:
    """Return the template `deleted`, extended by the markers of the quads that `inserted` adds to `sources`.

    Quads with new blank nodes are skipped, because they cannot have markers.
    """
    markers = []
    for subject, predicate, object_, template_graph in inserted.quads:
        graph = (with_graph or template_graph) if isinstance(template_graph, DefaultGraph) else template_graph
        can_have_marker = all(
            term.name in inserted.variables
            if isinstance(term, TemplateVariable)
            else isinstance(term, NamedNode | Literal | Triple)
            for term in (subject, object_)
        )
        if can_have_marker and isinstance(graph, NamedNode | DefaultGraph) and graph in sources:
            markers.append((subject, predicate, object_, _name_marker_graph(graph)))
    return replace(deleted, quads=(*deleted.quads, *markers))
