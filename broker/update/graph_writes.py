"""The delta of a PUT, POST or DELETE request (SPARQL 1.1 Graph Store HTTP Protocol, 5.3 to 5.5)."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pyoxigraph
from pyoxigraph import DefaultGraph, NamedNode, RdfFormat

from triplewire.broker.errors import GraphNotFound, SparqlSyntaxError
from triplewire.broker.journal.line_sets import QuadLines, read_quad_set
from triplewire.broker.journal.quad_lines import serialize_quads
from triplewire.broker.model import GraphStoreOperation, GraphStoreWrite, QuadDelta
from triplewire.broker.model.quad_sets import list_graphs
from triplewire.broker.rights import graph_name_for_rights
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

from .authorization import authorize_operation, check_graph_permission
from .blank_nodes import keep_unchanged_blank_nodes
from .operations import ClearOperation, GraphWildcard
from .staged import PendingQuadChanges
from .templates import parse_trig

_MAX_COPIED_SHARE = 0.25


def compute_graph_write_delta(
    store: OxigraphStore, write: GraphStoreWrite, base_iri: str, pause: Callable[[], None] | None = None
) -> QuadDelta:
    """Return the quads that a Graph Store PUT, POST or DELETE would insert and delete, without writing them.

    A PUT keeps the blank nodes that it does not change. `pause` is called between batches, to let other threads use
    the store.

    Raises:
        GraphNotFound: The graph to delete does not exist.
        RequestError: The body is invalid, or the client may not write the graph.
    """
    staged = PendingQuadChanges(store, write.rights, pause)
    if write.is_whole_dataset:
        _collect_dataset_write_changes(staged, write)
    else:
        _collect_graph_write_changes(staged, write, base_iri)
    delta = keep_unchanged_blank_nodes(store, staged.build_delta(), write.rights, pause, is_put=True)
    is_small_part = len(delta.inserted) < len(write.prepared_quads or ()) * _MAX_COPIED_SHARE
    if is_small_part and isinstance(delta.inserted, QuadLines):
        # These lines lie scattered among those of the document, and would keep Python from releasing its memory.
        return replace(delta, inserted=read_quad_set(serialize_quads(delta.inserted)))
    return delta


def _collect_graph_write_changes(staged: PendingQuadChanges, write: GraphStoreWrite, base_iri: str) -> None:
    graph = DefaultGraph() if write.graph is None else NamedNode(write.graph)
    rights = write.rights
    is_merge = write.operation is GraphStoreOperation.MERGE
    check_graph_permission(graph, rights.may_append if is_merge else rights.may_write, "written")
    # A client must not learn whether a graph exists that it may not read.
    if (
        write.operation is GraphStoreOperation.DROP
        and rights.may_read(graph_name_for_rights(graph))
        and not staged.has_graph(graph)
    ):
        raise GraphNotFound(f"there is no graph <{write.graph}>")
    if isinstance(write.prepared_quads, QuadLines) and write.prepared_quads:
        _stage_prepared_quads(staged, write.prepared_quads, is_merge=is_merge)
        return
    if not is_merge:
        staged.drop_graph(graph)
    if write.operation is GraphStoreOperation.DROP:
        return
    if isinstance(graph, NamedNode):
        staged.create_graph(graph)
    # The triples are parsed as TriG, because rebuilding each quad with its graph takes ten times as long as parsing.
    graph_name = "" if write.graph is None else str(graph)
    with contextlib.closing(parse_trig((graph_name, "{", write.triples, "\n}"), base_iri)) as quads:
        try:
            staged.insert(quads)
        except SyntaxError as error:
            raise SparqlSyntaxError(f"Parsing failed: {error.msg:.300}") from error


def _collect_dataset_write_changes(staged: PendingQuadChanges, write: GraphStoreWrite) -> None:
    prepared_quads = write.prepared_quads
    is_merge = write.operation is GraphStoreOperation.MERGE
    if not is_merge:
        authorize_operation(ClearOperation(GraphWildcard.ALL, is_drop=True, silent=True), write.rights)
        replaced_graphs = list_graphs(prepared_quads or ())
        graphs: list[Any] = [DefaultGraph(), *staged.named_graphs()]
        for graph in graphs:
            if graph not in replaced_graphs:
                staged.drop_graph(graph)
    if isinstance(prepared_quads, QuadLines):
        _stage_prepared_quads(staged, prepared_quads, is_merge=is_merge)
    else:
        staged.insert(pyoxigraph.parse(write.triples, format=RdfFormat.N_QUADS, rename_blank_nodes=True))


def _stage_prepared_quads(staged: PendingQuadChanges, quads: QuadLines, *, is_merge: bool) -> None:
    """Add quads to their graphs, or replace those graphs with them."""
    stage_lines = staged.insert_lines if is_merge else staged.replace_lines
    for graph in quads.count_by_graph():
        stage_lines(graph, quads.get_lines(graph))
