"""Canonical N-Quads lines, the representation of quads in the journal and in snapshots.

Oxigraph writes equal quads as equal lines, so lines can be compared without a store. Each file names its writer,
which is a version of Oxigraph. Lines from another writer are converted before they are compared.
"""

from __future__ import annotations

import io
import re
from collections.abc import Collection, Iterable, Iterator
from itertools import islice

import pyoxigraph
from pyoxigraph import BlankNode, DefaultGraph, NamedNode, Quad, RdfFormat

from triplewire.broker.errors import MalformedRequest
from triplewire.broker.model.quad_sets import LargeQuadSet, list_graphs
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.sparql.oxigraph.texts import may_need_care

# Up to 1.2.0, the store changed derived datatypes such as xsd:int, and the writer had no suffix.
_KEEPS_DATATYPES_SUFFIX = "+types"
WRITER_VERSION = pyoxigraph.__version__ + _KEEPS_DATATYPES_SUFFIX
DAMAGED_IRI_MESSAGE = "a term of the change can't be written as N-Quads: an IRI contains a forbidden character"
_QUADS_PER_SERIALIZE_BATCH = 10_000
# Matches a line whose terms can be counted without a parser. The group captures the graph name.
_IRI_PATTERN = rb'<[^<>"\\\x00-\x20]*+>'
_SIMPLE_NQUADS_LINE_PATTERN = re.compile(
    rb'^%b %b (?:%b|"[^<>"\\\r\n]*+"(?>\^\^%b)?+)(?>( %b))?+ \.$' % ((_IRI_PATTERN,) * 5), re.MULTILINE
)
_MAX_BYTES_TO_VALIDATE_BY_REGEX = 2048


def serialize_quads(quads: Collection[Quad]) -> bytes:
    """Serialize `quads` as N-Quads, preserving blank node labels.

    The output is verified. A lenient parser can let in an IRI that contains `>`, and its line would read back as a
    different quad, or make the whole journal unreadable.

    Raises:
        MalformedRequest: A term does not survive the round trip.
    """
    if not quads:
        return b""
    if isinstance(quads, LargeQuadSet):
        buffer = io.BytesIO()  # unlike a join, this needs no second copy of the text
        for block in quads.iter_nquads():
            buffer.write(block)
        return buffer.getvalue()
    if len(quads) > _QUADS_PER_SERIALIZE_BATCH:
        remaining = iter(quads)
        return b"".join(iter(lambda: serialize_quads(list(islice(remaining, _QUADS_PER_SERIALIZE_BATCH))), b""))
    quad_list = list(quads)
    text = pyoxigraph.serialize(quad_list, format=RdfFormat.N_QUADS)
    assert text is not None
    try:
        round_trips = text.count(b"\n") == len(quad_list) and (
            _validate_nquads_by_regex(text, quad_list) or list(parse_quads(text)) == quad_list
        )
    except SyntaxError:
        round_trips = False
    if not round_trips:
        raise MalformedRequest(DAMAGED_IRI_MESSAGE)
    return text


def _validate_nquads_by_regex(text: bytes, quads: list[Quad]) -> bool:
    """Return whether a regex confirms the term count of every line. For short texts this is faster than parsing."""
    if len(text) > _MAX_BYTES_TO_VALIDATE_BY_REGEX:
        return False
    return list(map(bool, _SIMPLE_NQUADS_LINE_PATTERN.findall(text))) == [
        type(quad.graph_name) is not DefaultGraph for quad in quads
    ]


def parse_quads(text: bytes) -> Iterator[Quad]:
    """Parse N-Quads text into quads.

    Raises:
        SyntaxError: The text is not N-Quads.
    """
    # Lenient, because IRIs were validated on input, and those accepted by a lenient load must be readable again.
    return pyoxigraph.parse(text, format=RdfFormat.N_QUADS, lenient=True)


def normalize_nquads(text: bytes) -> bytes:
    """Return N-Quads as the installed version of Oxigraph stores and writes them, in any order."""
    # A parser keeps the spelling of a number. Only a store converts it to the spelling that later records will have.
    scratch = OxigraphStore()
    scratch.extend(parse_quads(text))
    return scratch.dump(format=RdfFormat.N_QUADS) or b""


def convert_nquads(text: bytes, writer: str) -> bytes:
    """Return the N-Quads of the version `writer` as this version writes the quads that that one has stored."""
    if writer == WRITER_VERSION or (writer == pyoxigraph.__version__ and not may_need_care(text)):
        return text
    if writer.endswith(_KEEPS_DATATYPES_SUFFIX):
        return normalize_nquads(text)
    scratch = pyoxigraph.Store()  # noqa: TID251 - an xsd:int in an old record was an xsd:integer in the store
    scratch.extend(parse_quads(text))
    return scratch.dump(format=RdfFormat.N_QUADS) or b""


def partition_lines_by_blank_nodes(text: bytes) -> tuple[bytes, bytes]:
    """Split N-Quads into the lines without blank nodes and the lines that may have some (`_:` may be in a literal)."""
    if b"_:" not in text:
        return text, b""
    plain: list[bytes] = []
    labeled: list[bytes] = []
    for line in text.split(b"\n"):
        (labeled if b"_:" in line else plain).append(line)
    return b"\n".join(plain), b"\n".join([*labeled, b""])


def load_nquads(store: OxigraphStore, text: bytes) -> None:
    """Add N-Quads to `store`, preserving blank node labels. Lines without a blank node take the fast loader."""
    plain, labeled = partition_lines_by_blank_nodes(text)
    load_without_blank_nodes(store, plain)
    load_with_blank_nodes(store, labeled)


def load_without_blank_nodes(store: OxigraphStore, text: bytes) -> None:
    """Add N-Quads without blank nodes to `store`, using Oxigraph's fast loader, which would relabel blank nodes."""
    if text:
        store.load(text, format=RdfFormat.N_QUADS, lenient=True)


def load_with_blank_nodes(store: OxigraphStore, text: bytes) -> None:
    """Add N-Quads to `store`, preserving blank node labels."""
    if text:
        store.extend(parse_quads(text))


def format_graph_name(graph: NamedNode | BlankNode) -> str:
    """Format a graph name as a string that `parse_graph_name` accepts."""
    return f"_:{graph.value}" if isinstance(graph, BlankNode) else graph.value


def parse_graph_name(text: str) -> NamedNode | BlankNode:
    """Parse a graph name: an IRI, or a blank node label that starts with `_:`.

    Raises:
        ValueError: The text is not a valid IRI or label.
    """
    return BlankNode(text[2:]) if text.startswith("_:") else NamedNode(text)


def named_graphs_of(quads: Iterable[Quad]) -> set[NamedNode | BlankNode]:
    """Return the named graphs in which `quads` occur."""
    return {graph for graph in list_graphs(quads) if isinstance(graph, NamedNode | BlankNode)}
