"""COPY, MOVE and ADD in the dry run of an update (plan.py), where Oxigraph's own operations would be wrong.

Oxigraph empties the target even if the source does not exist. So each operation is written as a DELETE and an INSERT.

The operations take only asserted triples. Oxigraph's own would take all, and a later WHERE clause would see them in
the target. So the dry run leaves out the triples that have a *marker* in the source's graph of inferred triples. It
also deletes the markers that earlier operations outdate, by emptying the source or by inserting into it. A template
whose graph is a variable does not do that.
"""

from __future__ import annotations

from collections.abc import Callable
from collections.abc import Set as AbstractSet
from dataclasses import replace

from pyoxigraph import DefaultGraph, Literal, NamedNode, Triple

from triplewire.broker.derived_graphs import DerivedKind

from .operations import ClearOperation, GraphTransferOperation, InsertOrDeleteDataOperation, ModifyOperation, Operation
from .templates import GraphRef, QuadTemplate, TemplateVariable

_EMPTY_TEMPLATE = QuadTemplate((), (), ())
_name_marker_graph = DerivedKind.INFERRED.name_graph


def serialize_with_markers(
    operation: Operation, serialize: Callable[[Operation], str], sources: AbstractSet[GraphRef]
) -> str:
    """Return the text that replaces `serialize(operation)` if the graphs in `sources` have inferred triples."""
    match operation:
        case GraphTransferOperation():
            texts = [serialize_transfer(operation, sources)]
        case ClearOperation(target_graph=NamedNode() as graph) if graph in sources:
            texts = [serialize(operation), f"DROP SILENT GRAPH {_name_marker_graph(graph)}"]
        case InsertOrDeleteDataOperation(is_insert=True, quad_template=template):
            markers = _add_markers(_EMPTY_TEMPLATE, template, None, sources)
            texts = [serialize(operation), f"DELETE DATA {{ {markers.to_sparql('')} }}"]
        case ModifyOperation(delete_template=deleted, insert_template=inserted) if inserted is not None:
            deleted = _add_markers(deleted or _EMPTY_TEMPLATE, inserted, operation.with_graph, sources)
            texts = [serialize(replace(operation, delete_template=deleted))]
        case _:
            texts = [serialize(operation)]
    return " ; ".join(texts)


def serialize_transfer(operation: GraphTransferOperation, sources: AbstractSet[GraphRef] = frozenset()) -> str:
    """Write a COPY, MOVE or ADD as other operations. The graphs in `sources` have inferred triples."""

    def list_with_markers(graph: GraphRef) -> list[GraphRef]:
        return [graph, _name_marker_graph(graph)] if graph in sources else [graph]

    def match(graph: GraphRef, pattern: str = "?s ?p ?o") -> str:
        return f"GRAPH {graph} {{ {pattern} }}" if isinstance(graph, NamedNode) else pattern

    source, target = operation.source, operation.target
    if source == target:
        return "INSERT DATA { }"
    texts = []
    if operation.sparql_keyword != "ADD":
        texts += [
            f"DELETE {{ {match(graph)} }} WHERE {{ {match(source, '')} {match(graph)} }}"
            for graph in list_with_markers(target)
        ]
    deletion = f"DELETE {{ {match(_name_marker_graph(target))} }}" if target in sources else ""
    condition = f"FILTER NOT EXISTS {{ {match(_name_marker_graph(source))} }}" if source in sources else ""
    texts.append(f"{deletion} INSERT {{ {match(target)} }} WHERE {{ {match(source)} {condition} }}")
    if operation.sparql_keyword == "MOVE":
        texts += [
            f"DROP SILENT GRAPH {graph}" if isinstance(graph, NamedNode) else "DROP DEFAULT"
            for graph in list_with_markers(source)
        ]
    return " ; ".join(texts)


def _add_markers(
    deleted: QuadTemplate, inserted: QuadTemplate, with_graph: NamedNode | None, sources: AbstractSet[GraphRef]
) -> QuadTemplate:
    """Return `deleted` with the markers of the quads that `inserted` has for `sources`, unless they have new nodes."""
    markers = []
    for subject, predicate, object_, template_graph in inserted.quads:
        graph = with_graph if isinstance(template_graph, DefaultGraph) else template_graph
        can_exist = all(
            term.name in inserted.variables
            if isinstance(term, TemplateVariable)
            else isinstance(term, NamedNode | Literal | Triple)
            for term in (subject, object_)
        )
        if can_exist and isinstance(graph, NamedNode) and graph in sources:
            markers.append((subject, predicate, object_, _name_marker_graph(graph)))
    return replace(deleted, quads=(*deleted.quads, *markers))
