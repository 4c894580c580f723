"""The selection of the quads that `triplewire export` writes, on the unparsed lines of a dump.

Theory of operation. Every broker writes its dumps with Oxigraph, so a quad is one line with single spaces, and equal
terms are equal bytes. If all lines are exported as N-Quads, they are only counted and copied. Otherwise a regular
expression splits each line into its triple and its graph, which is enough to select a graph, and to leave out what
the broker has derived. The result is that of `DumpMarkers` (`broker/rdf_files/dumps.py`), which needs parsed quads.

Oxigraph's writers repeat a subject unless its triples are adjacent. So for the formats that group triples, the lines
are first sorted by graph and subject.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import lru_cache
from hashlib import blake2b
from typing import IO, Final

import click
from pyoxigraph import NamedNode, Quad, RdfFormat, parse

from triplewire.broker.journal.line_sets import split_nquads
from triplewire.broker.model.derived_graphs import (
    DERIVED_NAME_PREFIXES,
    DerivedGraph,
    DerivedKind,
    SourceGraph,
    is_derived_graph,
    parse_derived_graph,
)
from triplewire.broker.rdf_files.chunks import CHUNK_BYTES, open_chunks
from triplewire.broker.rdf_files.line_spool import LineSpool, join_into_blocks
from triplewire.broker.rdf_files.writing import LOSSLESS_FORMATS, describe_inexpressible_term, write_quads
from triplewire.broker.wire.lenient_terms import create_lenient_iri
from triplewire.broker.wire.serializers import select_prefixes_for_lines

from .export_sources import Selection

_DERIVED_IRI_STARTS: Final = tuple(f"<{prefix}".encode() for prefix in DERIVED_NAME_PREFIXES)
_NOT_A_DUMP_MESSAGE: Final = "the broker's data is not N-Quads with one quad on each line"


class ExportContent:
    """The quads to export: the asserted ones of a dump, or of its graph `selection`.

    The constructor copies the whole dump into `spool`. The constructor and the methods raise `click.ClickException` if
    the dump does not have the form that a broker writes.

    Attributes:
        triple_count: The number of quads that `write` has written.
        inferred_count: The number of inferred quads that `write` has left out.
    """

    def __init__(self, dump: Iterator[bytes], selection: Selection, spool: LineSpool) -> None:
        self.triple_count = 0
        self.inferred_count = 0
        self._selection = selection
        self._spool = spool
        self._line_count = 0
        self._derived_graphs: set[bytes] = set()
        self._marker_digests_by_source: dict[bytes, set[bytes]] = {}
        self._read_blocks = spool.add(self._scan(dump))

    def check(self, format_: RdfFormat) -> None:
        """Raise `click.ClickException` if a format would lose a part of the quads."""
        if not format_.supports_datasets and self._selection is None:
            for _, graph in self._select():
                if graph:
                    raise click.ClickException(
                        f"{format_.name} cannot express named graphs, such as {graph.decode()}: export TriG or "
                        "N-Quads, or one graph with --graph IRI or --graph default"
                    )
        if format_ not in LOSSLESS_FORMATS:
            for quad in _parse_trig_lines(self._select_as_trig_lines()):
                if (part := describe_inexpressible_term(quad, format_)) is not None:
                    raise click.ClickException(f"{format_.name} cannot express {part}: export Turtle, TriG or N-Quads")

    def write(self, file: IO[bytes], format_: RdfFormat, prefixes: Mapping[str, str]) -> None:
        """Write the quads in a format that has passed `check`, with those of `prefixes` that the dump uses."""
        if format_ == RdfFormat.N_QUADS and self._selection is None and not self._derived_graphs:
            file.writelines(self._read_blocks())
            self.triple_count = self._line_count
        elif format_ == RdfFormat.N_QUADS:
            lines = (b"%b %b ." % (triple, graph) if graph else triple + b" ." for triple, graph in self._select())
            file.writelines(join_into_blocks(lines))
        elif format_ == RdfFormat.N_TRIPLES:
            file.writelines(join_into_blocks(triple + b" ." for triple, _ in self._select()))
        else:
            quads = _parse_trig_lines(self._spool.sort(self._select_as_trig_lines()))
            write_quads(quads, file, format_, self._find_used_prefixes(prefixes))

    def _scan(self, dump: Iterator[bytes]) -> Iterator[bytes]:
        """Yield a dump in blocks of whole lines. Count the lines, and collect the markers of inferred triples."""
        source = open_chunks(dump)
        while block := source.read(CHUNK_BYTES) + source.readline():
            line_count = block.count(b"\n")
            if not block.endswith(b"\n") or block.count(b" .\n") != line_count:
                raise click.ClickException(_NOT_A_DUMP_MESSAGE)
            self._line_count += line_count
            if any(start in block for start in _DERIVED_IRI_STARTS):
                self._collect_markers(block)
            yield block

    def _collect_markers(self, block: bytes) -> None:
        for triple, graph in _split_lines(block):
            if (derived := _parse_derived_graph_term(graph)) is not None:
                self._derived_graphs.add(graph)
                if derived.kind is DerivedKind.INFERRED:
                    digests = self._marker_digests_by_source.setdefault(_format_graph(derived.source), set())
                    digests.add(_hash_triple(triple))

    def _select(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield the triple and the graph of each quad to export. Count those quads, and the inferred ones."""
        self.triple_count = 0
        self.inferred_count = 0
        selected_graph = None if self._selection is None else _format_graph(self._selection)
        keeps_derived_quads = not self._derived_graphs or is_derived_graph(self._selection)
        for block in self._read_blocks():
            for triple, graph in _split_lines(block):
                if selected_graph is not None and graph != selected_graph:
                    continue
                if not keeps_derived_quads:
                    if graph in self._derived_graphs:
                        continue
                    if self._has_marker(triple, graph):
                        self.inferred_count += 1
                        continue
                self.triple_count += 1
                yield triple, graph

    def _has_marker(self, triple: bytes, graph: bytes) -> bool:
        digests = self._marker_digests_by_source.get(graph)
        return digests is not None and _hash_triple(triple) in digests

    def _select_as_trig_lines(self) -> Iterator[bytes]:
        """Return each quad as a line of TriG. Such lines sort by graph and subject, with the default graph first."""
        return (b"%b { %b }" % (graph, triple) for triple, graph in self._select())

    def _find_used_prefixes(self, prefixes: Mapping[str, str]) -> dict[str, str]:
        used_prefixes: dict[str, str] = {}
        for block in self._read_blocks():
            unused_prefixes = {name: iri for name, iri in prefixes.items() if name not in used_prefixes}
            if not unused_prefixes:
                break
            used_prefixes |= select_prefixes_for_lines(unused_prefixes, block)
        return used_prefixes


def _split_lines(block: bytes) -> list[tuple[bytes, bytes]]:
    try:
        return split_nquads(block)
    except SyntaxError as error:
        raise click.ClickException(_NOT_A_DUMP_MESSAGE) from error


def _format_graph(graph: SourceGraph) -> bytes:
    return str(graph).encode() if isinstance(graph, NamedNode) else b""


@lru_cache(maxsize=4096)
def _parse_derived_graph_term(term: bytes) -> DerivedGraph | None:
    if not term.startswith(_DERIVED_IRI_STARTS):
        return None
    return parse_derived_graph(create_lenient_iri(term[1:-1].decode()))


def _hash_triple(triple: bytes) -> bytes:
    return blake2b(triple, digest_size=15).digest()


def _parse_trig_lines(lines: Iterator[bytes]) -> Iterator[Quad]:
    return parse(open_chunks(join_into_blocks(lines)), RdfFormat.TRIG, lenient=True)  # the broker has checked the terms
