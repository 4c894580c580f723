"""Writing quads in a format that may not be able to express all of them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import IO, Final

from pyoxigraph import Literal, Quad, RdfFormat, Triple, serialize

from triplewire.broker.wire.serializers import PREFIXED_FORMATS
from triplewire.broker.wire.xml_output import describe_non_xml_term, write_rdf_xml

from .plain_json import JSON_LD_FORMATS

# The formats for which `describe_inexpressible_term` finds nothing.
LOSSLESS_FORMATS: Final = (RdfFormat.N_TRIPLES, RdfFormat.N_QUADS, RdfFormat.TURTLE, RdfFormat.TRIG)


def describe_inexpressible_term(quad: Quad | Triple, format_: RdfFormat) -> str | None:
    """Describe the part of a triple that a format cannot express, or return None. The graph's name is ignored."""
    if format_ == RdfFormat.RDF_XML:
        return describe_non_xml_term(quad)
    if isinstance(quad.object, Triple) and format_ in (*JSON_LD_FORMATS, RdfFormat.N3):
        return f"the triple term in a value of {quad.subject} {quad.predicate}"
    if format_ == RdfFormat.N3 and isinstance(quad.object, Literal) and quad.object.direction is not None:
        return f"the base direction of a value of {quad.subject} {quad.predicate}"
    return None


def write_quads(quads: Iterable[Quad], file: IO[bytes], format_: RdfFormat, prefixes: Mapping[str, str]) -> None:
    """Write quads that the format can express. A format for single graphs gets their triples."""
    if format_ == RdfFormat.RDF_XML:
        write_rdf_xml(quads, file)
        return
    statements = quads if format_.supports_datasets else (quad.triple for quad in quads)
    serialize(statements, file, format_, prefixes=dict(prefixes) if format_ in PREFIXED_FORMATS else None)
