"""Writing a delta into Oxigraph atomically, with the labels of its blank nodes preserved.

pyoxigraph has no transactions, so a delta that both deletes and inserts is written as one SPARQL update.
SPARQL text can't name an existing blank node. Such terms are therefore bound to variables by custom
functions, which return the terms from Python.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from collections.abc import Set as AbstractSet
from contextlib import contextmanager
from dataclasses import replace
from itertools import chain
from typing import Any, TypeAlias

from pyoxigraph import DefaultGraph, Literal, NamedNode, Quad

from triplewire.broker.errors import NotEnoughMemory, StoreError, explain_memory_error
from triplewire.broker.journal.line_sets import QuadLines, exclude_graphs, split_into_batches
from triplewire.broker.journal.quad_lines import load_nquads, named_graphs_of, parse_quads
from triplewire.broker.model import GraphName, QuadDelta
from triplewire.broker.model.quad_sets import LargeQuadSet
from triplewire.broker.runtime.memory import BYTES_TO_GROW_TABLES_PER_QUAD, require_memory
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

CustomSparqlFunctions: TypeAlias = dict[NamedNode, Callable[..., Any]]

_GET_TERM_FUNCTION_IRI = NamedNode("urn:x-triplewire:term")
_QUAD_POSITIONS = ("subject", "predicate", "object", "graph_name")
_GET_QUAD_TERM_FUNCTION_IRIS = tuple(NamedNode(f"urn:x-triplewire:{position}") for position in _QUAD_POSITIONS)
# Each variable adds a level to Oxigraph's plan: 16 are fast, and 5000 overflow its stack.
_MAX_VARIABLES_PER_OPERATION = 16
QUADS_PER_INSERT_BATCH = 1000
_MAX_QUADS_DELETED_ONE_BY_ONE = 100
_WRITE_ERRORS = (OSError, RuntimeError, SyntaxError, ValueError, MemoryError)


def add_implicitly_created_graphs(store: OxigraphStore, delta: QuadDelta) -> QuadDelta:
    """Return the delta with the list of graphs that its inserted quads create, so that it can be undone completely."""
    has_graph = store.contains_named_graph
    new_graphs = [
        graph for graph in named_graphs_of(delta.inserted) if isinstance(graph, NamedNode) and not has_graph(graph)
    ]
    return replace(delta, implicitly_created_graphs=frozenset(new_graphs)) if new_graphs else delta


@contextmanager
def translate_write_errors() -> Iterator[None]:
    """Raise the errors of a write to Oxigraph as `StoreError`."""
    try:
        yield
    except _WRITE_ERRORS as error:
        raise _make_write_error(error) from error


def _make_write_error(error: Exception) -> StoreError:
    reason = explain_memory_error(error).description if isinstance(error, MemoryError) else f"{error!s:.300}"
    return StoreError(f"the store could not be written: {reason}")


def needs_sparql(delta: QuadDelta) -> bool:
    """Return whether a delta does more than insert quads, so that only a SPARQL update can write it atomically."""
    return bool(delta.deleted or delta.created_graphs or delta.dropped_graphs)


def write_delta(store: OxigraphStore, delta: QuadDelta) -> None:
    """Apply a delta to a store in one transaction, so that concurrent readers see all of the delta or none of it.

    Raises:
        StoreError: Oxigraph failed. Nothing has changed.
    """
    try:
        if needs_sparql(delta):
            _write_as_sparql_update(store, delta)
        elif delta.inserted:
            # The batches let other threads run in between.
            store.extend(quad for batch in _iter_batches(delta.inserted) for quad in batch)
    except _WRITE_ERRORS as error:
        raise _make_write_error(error) from error


def write_delta_without_isolation(store: OxigraphStore, delta: QuadDelta, stored_count: int = 0) -> None:
    """Apply a delta to an in-memory store that has no concurrent readers, without SPARQL text or a large transaction.

    `stored_count` is the number of live and dead quads that the store has.

    Raises:
        NotEnoughMemory, StoreError: The quads do not fit, or Oxigraph failed. Nothing has changed.
    """
    try:
        deleted: Iterable[Quad] = delta.deleted
        if len(delta.deleted) > _MAX_QUADS_DELETED_ONE_BY_ONE and (
            cleared := delta.emptied_graphs | delta.dropped_graphs
        ):
            for graph in cleared:
                store.clear_graph(graph)
            deleted = chain.from_iterable(_iter_batches(delta.deleted, cleared))
        for quad in deleted:
            store.remove(quad)
        for graph in delta.dropped_graphs:
            store.remove_graph(graph)
        for graph in delta.created_graphs:
            store.add_graph(graph)
        if delta.inserted:
            _insert_in_batches(store, delta.inserted, stored_count)
    except NotEnoughMemory:
        revert_write(store, delta)
        raise
    except _WRITE_ERRORS as error:
        revert_write(store, delta)
        raise _make_write_error(error) from error


def _insert_in_batches(store: OxigraphStore, quads: AbstractSet[Quad], stored_count: int) -> None:
    if len(quads) <= QUADS_PER_INSERT_BATCH:
        store.extend(quads)
        return
    growth_bytes = (stored_count + len(quads)) * BYTES_TO_GROW_TABLES_PER_QUAD
    if isinstance(quads, LargeQuadSet):
        for block in quads.iter_nquads():
            require_memory(growth_bytes)
            load_nquads(store, block)
    else:
        for batch in split_into_batches(quads):
            require_memory(growth_bytes)
            store.extend(batch)


def _iter_batches(quads: AbstractSet[Quad], excluded_graphs: Container[GraphName] = ()) -> Iterator[list[Quad]]:
    """Yield the quads outside `excluded_graphs` in small lists. A document's quads keep their order."""
    if isinstance(quads, QuadLines):
        return (list(parse_quads(block)) for block in quads.iter_nquads(excluded_graphs))
    if excluded_graphs:
        return split_into_batches(quad for quad in quads if quad.graph_name not in excluded_graphs)
    return split_into_batches(quads)


def revert_write(store: OxigraphStore, delta: QuadDelta) -> None:
    """Undo all or a part of `write_delta_without_isolation`."""
    for quad in delta.inserted:
        store.remove(quad)
    for graph in delta.created_graphs | delta.implicitly_created_graphs:
        store.remove_graph(graph)
    for graph in delta.dropped_graphs:
        store.add_graph(graph)
    for quad in delta.deleted:
        store.add(quad)


def _write_as_sparql_update(store: OxigraphStore, delta: QuadDelta) -> None:
    if len(delta.deleted) == 1 and not (delta.inserted or delta.created_graphs or delta.dropped_graphs):
        (quad,) = delta.deleted
        store.remove(quad)
        return
    cleared_graphs = delta.emptied_graphs | delta.dropped_graphs
    clear_operations = [
        "CLEAR DEFAULT" if isinstance(graph, DefaultGraph) else f"CLEAR SILENT GRAPH {graph}"
        for graph in delta.emptied_graphs - delta.dropped_graphs
    ]
    remaining = replace(delta, deleted=exclude_graphs(delta.deleted, cleared_graphs)) if cleared_graphs else delta
    graph_operations = [f"DROP SILENT GRAPH {graph}" for graph in delta.dropped_graphs]
    graph_operations += [f"CREATE SILENT GRAPH {graph}" for graph in delta.created_graphs]
    quad_operations, functions = _build_delete_insert_operations(remaining)
    try:
        store.update(" ; ".join(clear_operations + graph_operations + quad_operations), custom_functions=functions)
    except SyntaxError:  # a lenient parser admitted an IRI that SPARQL text can't express
        quad_operations, functions = _build_updates_with_values_rows(list(delta.deleted), list(delta.inserted))
        store.update(" ; ".join(graph_operations + quad_operations), custom_functions=functions)


def _build_delete_insert_operations(delta: QuadDelta) -> tuple[list[str], CustomSparqlFunctions]:
    deleted = _serialize_quads(delta.deleted)
    inserted = _serialize_quads(delta.inserted)
    operations: list[str] = []
    functions: CustomSparqlFunctions = {}
    # Literals and IRIs may contain these characters too. The slower check is then unnecessary, but harmless.
    if "_:" in deleted or "_:" in inserted or "<<(" in deleted or "<<(" in inserted:
        special_deleted = [quad for quad in delta.deleted if not _is_expressible_in_sparql(quad)]
        special_inserted = [quad for quad in delta.inserted if not _is_expressible_in_sparql(quad)]
        deleted = _serialize_quads(quad for quad in delta.deleted if _is_expressible_in_sparql(quad))
        inserted = _serialize_quads(quad for quad in delta.inserted if _is_expressible_in_sparql(quad))
        if special_deleted or special_inserted:
            operations, functions = _build_update_with_term_variables(special_deleted, special_inserted)
    if deleted:
        operations.append(f"DELETE DATA {{ {deleted} }}")
    if inserted:
        operations.append(f"INSERT DATA {{ {inserted} }}")
    return operations, functions


def _is_expressible_in_sparql(quad: Quad) -> bool:
    """Return whether a quad has neither blank nodes nor triple terms, so that SPARQL text can name it."""
    return (
        isinstance(quad.subject, NamedNode)
        and isinstance(quad.object, NamedNode | Literal)
        and isinstance(quad.graph_name, NamedNode | DefaultGraph)
    )


def _serialize_quads(quads: Iterable[Quad]) -> str:
    if isinstance(quads, QuadLines):  # its lines are already valid in SPARQL
        blocks = ((graph, b" .\n".join(quads.get_lines(graph)).decode()) for graph in quads.count_by_graph())
        return " ".join([_format_quad_pattern(text, graph, str(graph)) for graph, text in blocks])
    triples_by_graph: dict[object, list[str]] = {}
    for quad in quads:
        triples_by_graph.setdefault(quad.graph_name, []).append(str(quad.triple))
    groups = triples_by_graph.items()
    return " ".join([_format_quad_pattern(" . ".join(triples), graph, str(graph)) for graph, triples in groups])


def _format_quad_pattern(triple: str, graph: object, graph_text: str) -> str:
    return f"{triple} ." if isinstance(graph, DefaultGraph) else f"GRAPH {graph_text} {{ {triple} }}"


def _build_update_with_term_variables(
    deleted: Sequence[Quad], inserted: Sequence[Quad]
) -> tuple[list[str], CustomSparqlFunctions]:
    """Build a SPARQL DELETE/INSERT that gets its blank nodes and triple terms from a custom function.

    Return the operations and the custom functions. With many such terms, use one VALUES row per quad instead.
    """
    terms = list(
        dict.fromkeys(
            term
            for quad in (*deleted, *inserted)
            for term in (quad.subject, quad.object, quad.graph_name)
            if not isinstance(term, NamedNode | Literal | DefaultGraph)
        )
    )
    if len(terms) > _MAX_VARIABLES_PER_OPERATION:
        return _build_updates_with_values_rows(deleted, inserted)
    variables: dict[object, str] = {term: f"?t{number}" for number, term in enumerate(terms)}

    def format_term(term: object) -> str:
        return variables.get(term) or str(term)

    def format_template(quads: Iterable[Quad]) -> str:
        return " ".join(
            _format_quad_pattern(
                f"{format_term(quad.subject)} {quad.predicate} {format_term(quad.object)}",
                quad.graph_name,
                format_term(quad.graph_name),
            )
            for quad in quads
        )

    bind_clauses = " ".join(f"BIND({_GET_TERM_FUNCTION_IRI}({number}) AS ?t{number})" for number in range(len(terms)))
    operation = (
        f"DELETE {{ {format_template(deleted)} }} INSERT {{ {format_template(inserted)} }} WHERE {{ {bind_clauses} }}"
    )
    return [operation], {_GET_TERM_FUNCTION_IRI: lambda number: terms[int(number.value)]}


def _build_updates_with_values_rows(
    deleted: Sequence[Quad], inserted: Sequence[Quad]
) -> tuple[list[str], CustomSparqlFunctions]:
    """Build SPARQL operations that delete and insert the quads, and the custom functions that supply their terms.

    Each quad is fetched from Python by its index. There is one operation per verb and kind of graph.
    """
    quads: list[Quad] = []
    operations: list[str] = []
    for verb, changed_quads in (("DELETE", deleted), ("INSERT", inserted)):
        for in_default_graph in (True, False):
            rows = [quad for quad in changed_quads if isinstance(quad.graph_name, DefaultGraph) is in_default_graph]
            if rows:
                numbers = " ".join(map(str, range(len(quads), len(quads) + len(rows))))
                operations.append(_format_update_with_values_rows(verb, numbers, in_default=in_default_graph))
                quads += rows

    def make_term_getter(position: str) -> Callable[..., Any]:
        return lambda number: getattr(quads[int(number.value)], position)

    functions = zip(_GET_QUAD_TERM_FUNCTION_IRIS, _QUAD_POSITIONS, strict=True)
    return operations, {function: make_term_getter(position) for function, position in functions}


def _format_update_with_values_rows(verb: str, numbers: str, *, in_default: bool) -> str:
    names = ("?s", "?p", "?o") if in_default else ("?s", "?p", "?o", "?g")
    bind_clauses = " ".join(
        f"BIND({function}(?i) AS {name})" for function, name in zip(_GET_QUAD_TERM_FUNCTION_IRIS, names, strict=False)
    )
    template = "?s ?p ?o" if in_default else "GRAPH ?g { ?s ?p ?o }"
    return f"{verb} {{ {template} }} WHERE {{ VALUES ?i {{ {numbers} }} {bind_clauses} }}"
