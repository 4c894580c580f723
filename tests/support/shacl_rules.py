"""Input for shifty, the reference for SHACL rules."""

from __future__ import annotations

from pyoxigraph import NamedNode, RdfFormat, parse, serialize

IMPORTS = NamedNode("http://www.w3.org/2002/07/owl#imports")


def read_without_imports(path):
    """Return a file as N-Triples, without the triples that could make another program download something."""
    triples = [quad.triple for quad in parse(path=path, lenient=True) if quad.predicate != IMPORTS]
    return serialize(triples, format=RdfFormat.N_TRIPLES)
