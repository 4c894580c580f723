"""The search for the kinds of geometries in a store that has not recorded them."""

from __future__ import annotations

from pyoxigraph import Quad

from triplewire.broker.sparql.oxigraph.geometries import GEOJSON_LITERAL, WKT_LITERAL
from triplewire.broker.sparql.oxigraph.literals import GEOMETRY_KINDS, find_literal_kinds
from triplewire.broker.sparql.oxigraph.results import Solutions
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

_GEOMETRIES_QUERY = (
    "SELECT ?s ?p ?o ?g { { ?s ?p ?o } UNION { GRAPH ?g { ?s ?p ?o } } "
    f"FILTER(ISTRIPLE(?o) || DATATYPE(?o) IN ({WKT_LITERAL}, {GEOJSON_LITERAL})) }}"
)


def find_geometry_kinds(store: OxigraphStore) -> None:
    """Scan an on-disk store of an earlier version, so that its spatial functions get their guards from now on."""
    rows = store.query(_GEOMETRIES_QUERY)
    assert isinstance(rows, Solutions)
    examples = {kinds: Quad(*row) for row in rows if (kinds := find_literal_kinds(row[2])) and kinds & GEOMETRY_KINDS}
    store.extend(examples.values())  # the store has these quads already, but notes the kinds of all that it is given
