"""Reading RDF files that may be dumps of a broker with derived graphs."""

from __future__ import annotations

import sys
from collections import deque
from collections.abc import Callable, Generator, Iterator
from itertools import chain

from pyoxigraph import BlankNode, DefaultGraph, NamedNode, Quad, RdfFormat

from triplewire.broker.model.derived_graphs import is_derived_graph
from triplewire.broker.rdf_files import RdfFile
from triplewire.broker.rdf_files.dumps import DumpMarkers
from triplewire.broker.values.namespaces import STANDARD_PREFIXES

# Any usual way to abbreviate the name of one of the broker's own graphs leaves this part of it in the file.
_OWN_GRAPH_TEXT = b"triplewire"
_SCAN_BYTES = 1 << 20
_RDFS, _OWL = STANDARD_PREFIXES["rdfs"], STANDARD_PREFIXES["owl"]
_SCHEMA_PREDICATES = frozenset(
    [NamedNode(_RDFS + name) for name in ("subClassOf", "subPropertyOf", "domain", "range")]
    + [NamedNode(_OWL + name) for name in ("equivalentClass", "equivalentProperty", "inverseOf")]
)
_SCHEMA_CLASSES = frozenset(NamedNode(_OWL + name) for name in ("SymmetricProperty", "TransitiveProperty"))


def may_be_dump(file: RdfFile, format_: RdfFormat) -> bool:
    """Return False if a quick search shows that a file has no derived graphs."""
    if not format_.supports_datasets:
        return False
    with file.open() as source:
        tail = b""
        while block := source.read(_SCAN_BYTES):
            if _OWN_GRAPH_TEXT in tail + block:
                return True
            tail = block[-len(_OWN_GRAPH_TEXT) :]
    return False


def read_asserted_quads(
    file: RdfFile, format_: RdfFormat, advance: Callable[[int], None]
) -> Generator[Quad, None, None]:
    """Yield the quads of a file, without those that a broker has derived. `advance` gets the size of each read.

    A file in a format for datasets is read twice, because a marker can come after its triple. The schema of a dump is
    yielded first: sent after the data, one of its triples could infer more than a broker allows for one update.

    Raises:
        SyntaxError, UnreadableFile: The file is invalid. For a dataset, no quad has been yielded.
    """
    schema: list[Quad] = []
    markers = DumpMarkers()
    if may_be_dump(file, format_):
        markers = DumpMarkers(_collect_schema(file.read_quads(format_), schema))
    elif format_.supports_datasets:
        deque(file.read_quads(format_), maxlen=0)  # only raises the errors
    quads = file.read_quads(format_, advance)
    if not markers.has_derived_graphs:
        yield from quads
        return
    inferred_count = 0
    for quad in chain(schema, (quad for quad in quads if not _is_schema(quad))):
        if markers.is_inferred(quad):
            inferred_count += 1
        elif not is_derived_graph(quad.graph_name):
            yield quad
    if inferred_count < len(markers):
        print(
            f"{file.name}: {len(markers) - inferred_count} triples are marked as inferred, but are not in this file. "
            "Join the parts of a dump before you load it, or its inferred triples become asserted.",
            file=sys.stderr,
        )


def _collect_schema(quads: Iterator[Quad], schema: list[Quad]) -> Iterator[Quad]:
    """Yield all quads, and append those of the schema to `schema`."""
    for quad in quads:
        if _is_schema(quad):
            schema.append(quad)
        yield quad


def _is_schema(quad: Quad) -> bool:
    """Return whether a quad is schema that can be sent early. A blank node must stay with its other quads."""
    return (
        (quad.predicate in _SCHEMA_PREDICATES or quad.object in _SCHEMA_CLASSES)
        and isinstance(quad.graph_name, DefaultGraph)
        and not isinstance(quad.subject, BlankNode)
        and isinstance(quad.object, NamedNode)
    )
