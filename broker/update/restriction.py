"""An update as it is for a client that may not read every graph, and may not write every graph.

What can be told from the text is judged here, before anything is looked up: whole graphs that are cleared, copied or
created.  Single quads are judged when they are known (`staged`).  What a pattern sees is restricted to the graphs that
the client may read, whatever WITH and USING say; so what is in the others can't be brought out, nor learned from whether
an update is refused.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace

from pyoxigraph import DefaultGraph, NamedNode

from triplewire.broker.errors import Forbidden
from triplewire.broker.rights import DEFAULT, Rights, name_of
from triplewire.broker.sparql import placeholders
from triplewire.broker.sparql.parser import Rewriter, parse_pattern
from triplewire.broker.sparql.texts import named_node_of
from triplewire.broker.sparql.tree import InGraph, walk

from .operations import All, Clear, Create, Load, Modify, Operation, Seen, Transfer
from .templates import GraphRef

# Stands for a graph that the client may not read. It is always empty, because no client can know its random name.
NOWHERE = NamedNode(f"{placeholders.NAMESPACE}nowhere")


def restricted(operation: Operation, rights: Rights) -> Operation:
    """The operation by somebody with these rights.

    Raises:
        Forbidden: it does what they may not do, whatever is in the store.
    """
    match operation:
        case Modify():
            return (
                operation if rights.read is None else replace(operation, seen=_seen(operation, rights.read))
            )
        case Clear(target=target):
            if isinstance(target, All):
                if rights.write is not None:
                    raise Forbidden(f"{target.value} is more graphs than this client may write")
                return operation
            check(target, rights.may_write, "emptied")
            return replace(operation, silent=operation.silent or not rights.may_read(name_of(target)))
        case Create(graph=graph):
            check(graph, rights.may_append, "created")
            return replace(operation, silent=operation.silent or not rights.may_read(graph.value))
        case Load(target=target):
            check(target, rights.may_append, "added to")
        case Transfer(kind, source, target):
            check(source, rights.may_read, "read")
            check(target, rights.may_append if kind == "ADD" else rights.may_write, "written")
            if kind == "MOVE":
                check(source, rights.may_write, "emptied")
    return operation


def check(graph: GraphRef, may: Callable[[str], bool], what: str) -> None:
    """Raises Forbidden where something may not be done with a graph."""
    name = name_of(graph)
    if not may(name):
        raise Forbidden(
            f"{f'the graph <{name}>' if name else 'the default graph'} may not be {what} by this client"
        )


def _seen(operation: Modify, readable: frozenset[str]) -> Seen:
    """The dataset of the pattern (SPARQL 1.1 Update, 3.1.3), as far as it can be read."""
    named: Iterable[NamedNode] = [NamedNode(name) for name in sorted(readable) if name != DEFAULT]
    default: Iterable[GraphRef]
    if operation.using or operation.using_named:
        default, named = operation.using, operation.using_named
    else:
        default = (operation.with_graph or DefaultGraph(),)
    return Seen(
        tuple(graph for graph in default if name_of(graph) in readable),
        tuple(graph for graph in named if graph.value in readable),
    )


def only_named(where: str, named: Iterable[NamedNode]) -> str:
    """Rewrite a pattern in normal spelling so that GRAPH sees only the `named` graphs.

    `VALUES ?g { .. } GRAPH ?g { P }` is `GRAPH ?g { P }` for those graphs, wherever it stands: a join is associative.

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
        elif named_node_of(node.name.text) not in readable:
            rewriter.replace(node.name.start, node.name.end, str(NOWHERE))
    return rewriter.text()
