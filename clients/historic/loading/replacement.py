"""Replaces a graph of a running broker with the quads of some parts.

The parts are one PUT, which is atomic, and of which the broker writes only the difference. They are sent as Turtle,
which does not repeat subjects, because the request must fit into the broker's `limits.body_bytes`.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from http import HTTPStatus

import pyoxigraph
from pyoxigraph import DefaultGraph, NamedNode, RdfFormat, Triple

from triplewire.broker.errors import BrokerRefused
from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.part_files import NQuadsPartFiles, PartFilesError
from triplewire.clients.sparql import SparqlClient

from .retries import send_with_retries


def count_triples(client: SparqlClient, graph: str) -> int:
    """Return the number of triples in a named graph.

    Raises:
        HistoryError: The client may not read the graph, or the server does not say whether it may.
        ClientError: The broker is unavailable.
    """
    try:
        # To a query, a graph that the client may not read looks empty.
        readable_graphs = client.whoami().readable_graphs
        (row,) = client.rows(f"SELECT (COUNT(*) AS ?count) {{ GRAPH {NamedNode(graph)} {{ ?s ?p ?o }} }}")
    except BrokerRefused as error:
        raise HistoryError(f"<{graph}> cannot be compared with its new version, and so stays: {error}") from error
    if readable_graphs is not None and graph not in readable_graphs:
        raise HistoryError(
            f"<{graph}> cannot be compared with its new version, and so stays: add it to this client's `read` in the "
            "permissions"
        )
    return int(row["count"])


def build_document(files: NQuadsPartFiles, graph: str) -> bytes:
    """Return the triples of some parts as Turtle.

    Raises:
        HistoryError: The parts are damaged, or have a quad for another graph.
    """
    try:
        document = pyoxigraph.serialize(_read_triples(files, NamedNode(graph)), format=RdfFormat.TURTLE)
    except SyntaxError as error:
        raise PartFilesError(f"{files.directory}: {error}") from error
    assert document is not None
    return document


def _read_triples(files: NQuadsPartFiles, graph: NamedNode) -> Iterator[Triple]:
    own_graphs = DefaultGraph(), graph
    count = 0
    for block in files.read_blocks():
        for quad in pyoxigraph.parse(block, RdfFormat.N_QUADS):
            if quad.graph_name not in own_graphs:
                raise HistoryError(
                    f"nothing was loaded: --replace replaces only {graph}, but the mapping also fills {quad.graph_name}"
                )
            count += 1
            yield quad.triple
    if count != files.total_lines:  # The missing triples would be deleted.
        raise PartFilesError(f"{files.directory} has {count} lines, its manifest says {files.total_lines}")


def replace_graph(client: SparqlClient, graph: str, document: bytes, retry_timeout_s: float) -> None:
    """Send the result of `build_document`.

    Raises:
        HistoryError: The broker takes no request of this size. Nothing has changed.
        ClientError: The broker has refused the request, or has been unavailable for too long.
    """
    try:
        send = partial(client.replace_graph, document, graph)
        send_with_retries(send, retry_timeout_s, lambda: "the graph has either version, so run this again")
    except BrokerRefused as error:
        if error.status != HTTPStatus.REQUEST_ENTITY_TOO_LARGE:
            raise
        raise HistoryError(
            f"nothing was loaded: {error}. A replacement is one request, here of {len(document):,} bytes, which the "
            "broker's limits.body_bytes and its memory must allow"
        ) from error
