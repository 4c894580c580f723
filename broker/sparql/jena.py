"""What Jena adds to SPARQL, and Oxigraph takes for names like any other: the answer would be empty, without a word."""

from __future__ import annotations

from triplewire.broker.errors import UnsupportedOperation

from .long_texts import mentions

_ADDED = {
    "urn:x-arq:UnionGraph": "sparql.union_default_graph has queries without GRAPH see all graphs",
    "urn:x-arq:DefaultGraph": "the default graph is that of patterns outside of GRAPH",
    "http://jena.apache.org/ARQ/property#": "there are no property functions",
    "http://jena.hpl.hp.com/ARQ/property#": "there are no property functions",
}


def check_jena(sparql: str) -> None:
    """Raises UnsupportedOperation where a text relies on one of these."""
    if not mentions(sparql, "X-ARQ:", "/ARQ/"):
        return
    for name, instead in _ADDED.items():
        if f"<{name}" in sparql:
            raise UnsupportedOperation(f"<{name}> means something to Jena only: {instead}")
