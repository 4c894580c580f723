"""Writing an exact change into Oxigraph: all or nothing, at once for every reader, blank nodes by their labels.

SPARQL has no way to name a blank node that is already there.  What it has is variables and functions: a function of
ours gives back the term that the text can't name.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from itertools import islice
from typing import Any, TypeAlias

import pyoxigraph
from pyoxigraph import DefaultGraph, Literal, NamedNode, Quad

from triplewire.broker.errors import StoreError
from triplewire.broker.journal.quad_lines import graphs_of
from triplewire.broker.model import QuadDelta

Functions: TypeAlias = dict[NamedNode, Callable[..., Any]]

_TERM = NamedNode("urn:x-triplewire:term")
_POSITIONS = ("subject", "predicate", "object", "graph_name")
_FUNCTIONS = tuple(NamedNode(f"urn:x-triplewire:{position}") for position in _POSITIONS)
# Each variable is one more level of Oxigraph's plan: 16 are fast, 5000 overflow its stack.
_VARIABLES = 16
_PART = 1000
_FEW = 100


def with_implied(store: pyoxigraph.Store, delta: QuadDelta) -> QuadDelta:
    """The change, with the graphs that begin with their first quad: it can be taken back whole."""
    contains = store.contains_named_graph
    new = [
        graph for graph in graphs_of(delta.inserted) if isinstance(graph, NamedNode) and not contains(graph)
    ]
    return replace(delta, implied=frozenset(new)) if new else delta


def write_delta(store: pyoxigraph.Store, delta: QuadDelta) -> None:
    """Make `store` be what it is after `delta`; a reader sees all of it or nothing.

    Raises:
        StoreError: Oxigraph failed; nothing has changed.
    """
    try:
        if delta.deleted or delta.created or delta.dropped:
            _write_mixed(store, delta)
        elif delta.inserted:
            store.extend(quad for quad in delta.inserted)  # between a generator's items, other threads go on
    except (OSError, RuntimeError, SyntaxError, ValueError) as error:
        raise StoreError(f"the store could not be written: {error!s:.300}") from error


def write_alone(store: pyoxigraph.Store, delta: QuadDelta) -> None:
    """The same where nobody reads the store meanwhile: it needs no text, and no memory for one large transaction.

    Raises:
        StoreError: Oxigraph failed; nothing has changed.
    """
    if delta.created or delta.dropped or (delta.emptied and len(delta.deleted) > _FEW):
        write_delta(store, delta)
        return
    try:
        for quad in delta.deleted:
            store.remove(quad)
        if len(delta.inserted) > _PART:
            rest = iter(delta.inserted)
            while some := list(islice(rest, _PART)):
                store.extend(some)
        elif delta.inserted:
            store.extend(delta.inserted)
    except (OSError, RuntimeError, ValueError, MemoryError) as error:
        for quad in delta.inserted:
            store.remove(quad)
        for graph in delta.implied:
            store.remove_graph(graph)
        for quad in delta.deleted:
            store.add(quad)
        raise StoreError(f"the store could not be written: {error!s:.300}") from error


def _write_mixed(store: pyoxigraph.Store, delta: QuadDelta) -> None:
    if len(delta.deleted) == 1 and not (delta.inserted or delta.created or delta.dropped):
        (quad,) = delta.deleted
        store.remove(quad)
        return
    emptied = [
        "CLEAR DEFAULT" if isinstance(graph, DefaultGraph) else f"CLEAR SILENT GRAPH {graph}"
        for graph in delta.emptied
    ]
    rest = delta
    if emptied:
        deleted = frozenset([quad for quad in delta.deleted if quad.graph_name not in delta.emptied])
        rest = replace(delta, deleted=deleted)
    graphs = [f"DROP SILENT GRAPH {graph}" for graph in delta.dropped]
    graphs += [f"CREATE SILENT GRAPH {graph}" for graph in delta.created]
    quads, functions = _operations(rest)
    try:
        store.update(" ; ".join(emptied + graphs + quads), custom_functions=functions)
    except SyntaxError:  # an IRI that only a lenient reader let in: no text may name it
        quads, functions = _by_rows(list(delta.deleted), list(delta.inserted))
        store.update(" ; ".join(graphs + quads), custom_functions=functions)


def _operations(delta: QuadDelta) -> tuple[list[str], Functions]:
    deleted, inserted = _data(delta.deleted), _data(delta.inserted)
    operations: list[str] = []
    functions: Functions = {}
    # Literals and IRIs may have these characters too; then the long way is taken for nothing.
    if "_:" in deleted or "_:" in inserted or "<<(" in deleted or "<<(" in inserted:
        odd_deleted = [quad for quad in delta.deleted if not _is_plain(quad)]
        odd_inserted = [quad for quad in delta.inserted if not _is_plain(quad)]
        deleted = _data(quad for quad in delta.deleted if _is_plain(quad))
        inserted = _data(quad for quad in delta.inserted if _is_plain(quad))
        if odd_deleted or odd_inserted:
            operations, functions = _by_variables(odd_deleted, odd_inserted)
    if deleted:
        operations.append(f"DELETE DATA {{ {deleted} }}")
    if inserted:
        operations.append(f"INSERT DATA {{ {inserted} }}")
    return operations, functions


def _is_plain(quad: Quad) -> bool:
    """Whether SPARQL can name all of it."""
    return (
        isinstance(quad.subject, NamedNode)
        and isinstance(quad.object, NamedNode | Literal)
        and isinstance(quad.graph_name, NamedNode | DefaultGraph)
    )


def _data(quads: Iterable[Quad]) -> str:
    return " ".join([_pattern(str(quad.triple), quad.graph_name, str(quad.graph_name)) for quad in quads])


def _pattern(triple: str, graph: object, name: str) -> str:
    return f"{triple} ." if isinstance(graph, DefaultGraph) else f"GRAPH {name} {{ {triple} }}"


def _by_variables(deleted: Sequence[Quad], inserted: Sequence[Quad]) -> tuple[list[str], Functions]:
    """One operation: constants as they are, and a variable for each term that needs one; by rows where those are many."""
    terms = list(
        dict.fromkeys(
            term
            for quad in (*deleted, *inserted)
            for term in (quad.subject, quad.object, quad.graph_name)
            if not isinstance(term, NamedNode | Literal | DefaultGraph)
        )
    )
    if len(terms) > _VARIABLES:
        return _by_rows(deleted, inserted)
    variables: dict[object, str] = {term: f"?t{number}" for number, term in enumerate(terms)}

    def name(term: object) -> str:
        return variables.get(term) or str(term)

    def template(quads: Iterable[Quad]) -> str:
        return " ".join(
            _pattern(
                f"{name(quad.subject)} {quad.predicate} {name(quad.object)}",
                quad.graph_name,
                name(quad.graph_name),
            )
            for quad in quads
        )

    bound = " ".join(f"BIND({_TERM}({number}) AS ?t{number})" for number in range(len(terms)))
    operation = f"DELETE {{ {template(deleted)} }} INSERT {{ {template(inserted)} }} WHERE {{ {bound} }}"
    return [operation], {_TERM: lambda number: terms[int(number.value)]}


def _by_rows(deleted: Sequence[Quad], inserted: Sequence[Quad]) -> tuple[list[str], Functions]:
    """An operation each for deleted and inserted, default and named graphs: a row for each quad."""
    quads: list[Quad] = []
    operations: list[str] = []
    for verb, all_of_them in (("DELETE", deleted), ("INSERT", inserted)):
        for in_default in (True, False):
            rows = [quad for quad in all_of_them if isinstance(quad.graph_name, DefaultGraph) is in_default]
            if rows:
                numbers = " ".join(map(str, range(len(quads), len(quads) + len(rows))))
                operations.append(_rows(verb, numbers, in_default=in_default))
                quads += rows

    def part(position: str) -> Callable[..., Any]:
        return lambda number: getattr(quads[int(number.value)], position)

    functions = zip(_FUNCTIONS, _POSITIONS, strict=True)
    return operations, {function: part(position) for function, position in functions}


def _rows(verb: str, numbers: str, *, in_default: bool) -> str:
    names = ("?s", "?p", "?o") if in_default else ("?s", "?p", "?o", "?g")
    bound = " ".join(
        f"BIND({function}(?i) AS {name})" for function, name in zip(_FUNCTIONS, names, strict=False)
    )
    template = "?s ?p ?o" if in_default else "GRAPH ?g { ?s ?p ?o }"
    return f"{verb} {{ {template} }} WHERE {{ VALUES ?i {{ {numbers} }} {bound} }}"
