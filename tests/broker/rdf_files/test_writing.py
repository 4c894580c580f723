"""Each format either writes a triple so that it is read back the same, or says that it cannot."""

from __future__ import annotations

import io
from itertools import product
from xml.etree import ElementTree as ET

import pytest
from pyoxigraph import BaseDirection, BlankNode, Literal, NamedNode, Quad, RdfFormat, Triple, parse
from support.datasets import canonicalize

from triplewire.broker.rdf_files import RDF_FORMATS
from triplewire.broker.rdf_files.writing import describe_inexpressible_term, write_quads
from triplewire.broker.values.namespaces import RDF, XSD

PREFIXES = {"ex": "http://e/", "geo": "http://e/geo#", "": "urn:", "xsd": XSD, "rdf": RDF}
LOCAL_NAMES = ("p", "1", "", "a.", "-a", "a/b", "a%20b", "a:b", "é", "a(b)", "1a", ".", "a~")
IRIS = [NamedNode(iri) for iri in (*(f"http://e/{name}" for name in LOCAL_NAMES), "geo:48,2", f"{RDF}type", f"{RDF}li")]
OBJECTS = [
    *IRIS,
    BlankNode("1a"),
    *map(Literal, ("", " a\r\n\t ", "\x01", "<rdf:type-placeholder >", "\"'\\", 1, 1.5, True)),
    Literal("a", language="ar", direction=BaseDirection.RTL),
    Literal("1", datatype=NamedNode(f"{XSD}decimal")),
    Literal("INF", datatype=NamedNode(f"{XSD}double")),
    Literal('{ "b": 1.0 }', datatype=NamedNode(f"{RDF}JSON")),
    Literal("<b>a</b>", datatype=NamedNode(f"{RDF}XMLLiteral")),
    Triple(BlankNode("1a"), NamedNode(f"{RDF}type"), IRIS[1]),
    Triple(IRIS[0], IRIS[1], IRIS[0]),
]
QUADS = [
    Quad(NamedNode(f"http://e/{number}"), predicate, object_)
    for number, (predicate, object_) in enumerate(product(IRIS, OBJECTS))
]


@pytest.mark.parametrize("format_", RDF_FORMATS.values(), ids=str)
def test_expressible_triples_are_read_back_the_same(format_):
    quads = [quad for quad in QUADS if describe_inexpressible_term(quad, format_) is None]
    file = io.BytesIO()
    write_quads(quads, file, format_, PREFIXES)
    assert canonicalize(parse(file.getvalue(), format_)) == canonicalize(quads)
    if format_ == RdfFormat.RDF_XML:
        root = ET.fromstring(file.getvalue())
        assert " a\r\n\t " in root.itertext()
        assert len(quads) > len(QUADS) / 2
    elif format_ not in {RdfFormat.JSON_LD, RdfFormat.N3}:
        assert quads == QUADS
