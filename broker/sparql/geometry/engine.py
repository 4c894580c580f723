"""Calls of Oxigraph's own spatial functions from Python."""

from __future__ import annotations

from functools import lru_cache

from pyoxigraph import Literal, NamedNode

from triplewire.broker.model import Term
from triplewire.broker.sparql.oxigraph.results import Solutions
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

NAMESPACE = "http://www.opengis.net/def/function/geosparql/"

_EMPTY_STORE = OxigraphStore()
_ARGUMENT_FUNCTIONS = [NamedNode(f"urn:argument:{index}") for index in range(3)]


@lru_cache(maxsize=64)  # a geofence asks the same about its area for each position
def call_oxigraph(name: str, *arguments: Term) -> Literal | None:
    """Return Oxigraph's value of a function, which may be wrong, or None if it has none."""
    # As results of functions, long geometries need not be written and parsed as SPARQL.
    functions = {iri: lambda term=term: term for iri, term in zip(_ARGUMENT_FUNCTIONS, arguments, strict=False)}
    calls = ", ".join(f"{function}()" for function in functions)
    solutions = _EMPTY_STORE.query(f"SELECT (<{NAMESPACE}{name}>({calls}) AS ?v) {{}}", custom_functions=functions)
    assert isinstance(solutions, Solutions), "the query is a SELECT"
    value: Literal | None = next(solutions)[0]
    return value
