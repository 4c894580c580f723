"""Converts journal records to rows: one row for each added or removed quad, with terms in N-Triples syntax.

Oxigraph writes N-Quads in only one form, so a regular expression can split a line into its terms. Lines that
it does not match (RDF 1.2 triple terms) go through Oxigraph's parser, which takes twice as long.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Final, NamedTuple

import pyarrow as pa
from pyoxigraph import BlankNode, NamedNode, Quad, Triple

from triplewire.broker.journal.long_nquads import iter_blocks
from triplewire.broker.journal.quad_lines import parse_quads
from triplewire.broker.journal.record import JournalRecord

# The schema in Spark's syntax. `graph` is null for the default graph.
CHANGE_ROW_SCHEMA: Final = (
    "sequence bigint, time timestamp, client string, added boolean, "
    "graph string, subject string, predicate string, object string"
)
QUAD_COLUMNS: Final = ("graph", "subject", "predicate", "object")
_ARROW_SCHEMA: Final = pa.schema(
    [
        ("sequence", pa.int64()),
        ("time", pa.timestamp("us", tz="UTC")),
        ("client", pa.string()),
        ("added", pa.bool_()),
        ("graph", pa.string()),
        ("subject", pa.string()),
        ("predicate", pa.string()),
        ("object", pa.string()),
    ]
)
_MAX_BATCH_ROWS: Final = 10_000
_MAX_BATCH_BYTES: Final = 4 * 1024 * 1024
_IRI_PATTERN: Final = "<[^>]*>"
_BLANK_NODE_PATTERN: Final = r"_:\S+"
_LITERAL_PATTERN: Final = rf'"[^"\\]*(?:\\.[^"\\]*)*"(?:\^\^{_IRI_PATTERN}|@[A-Za-z0-9-]+)?'
_NQUADS_LINE_REGEX: Final = re.compile(
    (
        rf"({_IRI_PATTERN}|{_BLANK_NODE_PATTERN}) ({_IRI_PATTERN}) ({_IRI_PATTERN}|{_BLANK_NODE_PATTERN}|"
        rf"{_LITERAL_PATTERN})(?: ({_IRI_PATTERN}|{_BLANK_NODE_PATTERN}))? \."
    ),
    re.DOTALL,
)


class SerializedQuadTerms(NamedTuple):
    """The terms of a quad in N-Triples syntax."""

    graph: str | None
    subject: str
    predicate: str
    object: str


class QuadChangeRow(NamedTuple):
    """One added or removed quad of a journal record.

    `time_ms` counts from 1970, and `is_addition` is false for a removal.
    """

    sequence_number: int
    time_ms: int
    client_id: str
    is_addition: bool
    quad: SerializedQuadTerms


def split_nquads_into_terms(lines: bytes) -> Iterator[SerializedQuadTerms]:
    """Split N-Quads, as Oxigraph writes them, into the graph, subject, predicate and object of each line.

    Raises:
        SyntaxError: A line is not valid N-Quads.
    """
    # splitlines() would also split at Unicode line separators inside literals.
    for line in lines.decode().split("\n"):
        if match := _NQUADS_LINE_REGEX.fullmatch(line):
            subject, predicate, object_, graph = match.groups()
            yield SerializedQuadTerms(graph, subject, predicate, object_)
        elif line:
            yield from map(_serialize_quad_terms, parse_quads(f"{line}\n".encode()))


def _serialize_quad_terms(quad: Quad) -> SerializedQuadTerms:
    graph = str(quad.graph_name) if isinstance(quad.graph_name, NamedNode | BlankNode) else None
    object_ = f"<<( {quad.object} )>>" if isinstance(quad.object, Triple) else str(quad.object)
    return SerializedQuadTerms(graph, str(quad.subject), str(quad.predicate), object_)


def iter_change_rows(record: JournalRecord) -> Iterator[QuadChangeRow]:
    """Yield one row for each quad that a journal record removes or adds, removals first.

    A record that changes only empty graphs has no rows.
    """
    for added, lines in ((False, record.deleted_nquads), (True, record.inserted_nquads)):
        for quad in chain.from_iterable(map(split_nquads_into_terms, iter_blocks(lines))):
            yield QuadChangeRow(record.sequence_number, record.time_ms, record.client, added, quad)


def iter_arrow_batches(rows: Iterable[QuadChangeRow]) -> Iterator[pa.RecordBatch]:
    """Yield the rows as Arrow batches, which Spark accepts without conversion."""
    pending_rows: list[QuadChangeRow] = []
    pending_bytes = 0
    for row in rows:
        pending_rows.append(row)
        pending_bytes += len(row.quad.object)
        if len(pending_rows) >= _MAX_BATCH_ROWS or pending_bytes >= _MAX_BATCH_BYTES:
            yield _build_arrow_batch(pending_rows)
            pending_rows = []
            pending_bytes = 0
    if pending_rows:
        yield _build_arrow_batch(pending_rows)


def _build_arrow_batch(rows: list[QuadChangeRow]) -> pa.RecordBatch:
    columns: list[list[object]] = [
        [row.sequence_number for row in rows],
        [row.time_ms * 1000 for row in rows],
        [row.client_id for row in rows],
        [row.is_addition for row in rows],
        *map(list, zip(*[row.quad for row in rows], strict=True)),
    ]
    return pa.record_batch(columns, schema=_ARROW_SCHEMA)
