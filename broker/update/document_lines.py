"""The lines of a large uploaded document, which a gate prepares before the write reaches the core thread.

This is a fast path. A write without lines has the same result, but the core must then parse its text.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pyoxigraph import DefaultGraph, NamedNode, RdfFormat

from triplewire.broker.journal.line_sets import QuadLines, split_nquads_by_graph, split_ntriples
from triplewire.broker.journal.long_nquads import BYTES_PER_BLOCK
from triplewire.broker.model import GraphStoreWrite
from triplewire.broker.rdf_files.documents import RdfDocument

from .canonical import canonicalize_lines

_MIN_DOCUMENT_CHARS = 100_000
# The parsers of these formats validate every term, as the core's own parser would.
_VALIDATED_FORMATS = (RdfFormat.N_TRIPLES, RdfFormat.TURTLE, RdfFormat.N_QUADS, RdfFormat.TRIG)


def can_skip_parsing(documents: Sequence[RdfDocument], text: str) -> bool:
    """Return whether the `text` to which `documents` were converted is large, and needs no further check."""
    return len(text) >= _MIN_DOCUMENT_CHARS and all(document.format in _VALIDATED_FORMATS for document in documents)


def read_document_lines(write: GraphStoreWrite) -> QuadLines:
    """Return the `prepared_quads` for a write whose text `broker/rdf_files/documents.py` has serialized.

    Raises:
        TermTooLong: A literal is too long.
    """
    target = DefaultGraph() if write.graph is None else NamedNode(write.graph)
    quads = QuadLines()
    for block in _split_into_blocks(write.triples):
        if write.is_whole_dataset:
            for graph, lines in split_nquads_by_graph(block).items():
                quads.add_lines(graph, canonicalize_lines(lines))
        else:
            quads.add_lines(target, canonicalize_lines(split_ntriples(block)))
    return quads


def _split_into_blocks(text: str) -> Iterator[bytes]:
    start = 0
    while start < len(text):
        end = text.find("\n", start + BYTES_PER_BLOCK) + 1 or len(text)
        yield text[start:end].encode()
        start = end
