"""Authorization of update operations for a client that may not read or write every graph.

Operations on whole graphs are authorized here from their text, before the store is read. Single quads are
authorized later, once they are known (staged.py). A WHERE clause sees only the graphs that the client may
read, whatever WITH and USING say. So a client can neither copy data out of other graphs, nor infer their
content from whether an update is rejected.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace

from pyoxigraph import DefaultGraph, NamedNode

from triplewire.broker.errors import Forbidden
from triplewire.broker.rights import DEFAULT_GRAPH, Rights, graph_key
from triplewire.broker.sparql import placeholders
from triplewire.broker.sparql.parser import Rewriter, parse_pattern
from triplewire.broker.sparql.texts import parse_named_node
from triplewire.broker.sparql.tree import InGraph, walk

from .operations import (
    ClearOperation,
    CreateOperation,
    GraphWildcard,
    LoadOperation,
    ModifyOperation,
    Operation,
    TransferOperation,
    VisibleGraphs,
)
from .templates import GraphRef

# Stands for a graph that the client may not read. It is always empty, because no client can know its random name.
HIDDEN_GRAPH = NamedNode(f"{placeholders.NAMESPACE}nowhere")


def apply_rights(operation: Operation, rights: Rights) -> Operation:
    """Return the operation as it applies to a client with these rights.

    Raises:
        Forbidden: The client may not perform the operation, whatever the store contains.
    """
    match operation:
        case ModifyOperation():
            return (
                operation
                if rights.read is None
                else replace(operation, visible_graphs=_compute_visible_graphs(operation, rights.read))
            )
        case ClearOperation(target=target):
            if isinstance(target, GraphWildcard):
                if rights.write is not None:
                    raise Forbidden(f"{target.value} is more graphs than this client may write")
                return operation
            check_graph_permission(target, rights.may_write, "emptied")
            return replace(operation, silent=operation.silent or not rights.may_read(graph_key(target)))
        case CreateOperation(graph=graph):
            check_graph_permission(graph, rights.may_append, "created")
            return replace(operation, silent=operation.silent or not rights.may_read(graph.value))
        case LoadOperation(target=target):
            check_graph_permission(target, rights.may_append, "added to")
        case TransferOperation(kind, source, target):
            check_graph_permission(source, rights.may_read, "read")
            check_graph_permission(
                target, rights.may_append if kind == "ADD" else rights.may_write, "written"
            )
            if kind == "MOVE":
                check_graph_permission(source, rights.may_write, "emptied")
    return operation


def check_graph_permission(graph: GraphRef, is_permitted: Callable[[str], bool], action: str) -> None:
    """Raise `Forbidden` unless `is_permitted` accepts the graph. `action` is a participle for the message."""
    name = graph_key(graph)
    if not is_permitted(name):
        raise Forbidden(
            f"{f'the graph <{name}>' if name else 'the default graph'} may not be {action} by this client"
        )


def _compute_visible_graphs(operation: ModifyOperation, readable_graphs: frozenset[str]) -> VisibleGraphs:
    """Return the readable part of the dataset that the operation's WHERE clause uses (SPARQL 1.1 Update, 3.1.3)."""
    named_graphs: Iterable[NamedNode] = [
        NamedNode(name) for name in sorted(readable_graphs) if name != DEFAULT_GRAPH
    ]
    default_graphs: Iterable[GraphRef]
    if operation.using or operation.using_named:
        default_graphs, named_graphs = operation.using, operation.using_named
    else:
        default_graphs = (operation.with_graph or DefaultGraph(),)
    return VisibleGraphs(
        tuple(graph for graph in default_graphs if graph_key(graph) in readable_graphs),
        tuple(graph for graph in named_graphs if graph.value in readable_graphs),
    )


def restrict_named_graphs(where: str, named: Iterable[NamedNode]) -> str:
    """Rewrite a pattern in normal spelling so that GRAPH sees only the `named` graphs.

    `VALUES ?g { .. } GRAPH ?g { P }` equals `GRAPH ?g { P }` over those graphs in any position, because joins are associative.

    Raises:
        SyntaxError: The name of a graph is not a valid IRI.
    """
    readable = frozenset(named)
    values = " ".join(sorted(map(str, readable)))
    parsed = parse_pattern(where)
    rewriter = Rewriter(parsed)
    for node in walk(parsed.root):
        if not isinstance(node, InGraph):
            continue
        if isinstance(node.name, str):
            rewriter.insert_before(node.start, f"VALUES ?{node.name} {{ {values} }}")
        elif parse_named_node(node.name.text) not in readable:
            rewriter.replace(node.name.start, node.name.end, str(HIDDEN_GRAPH))
    return rewriter.text()
