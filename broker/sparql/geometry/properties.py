"""The functions that describe one geometry. They raise `GeometryError`."""

from __future__ import annotations

from pyoxigraph import Literal, NamedNode

from triplewire.broker.model import Term
from triplewire.broker.values.namespaces import XSD

from .engine import call_oxigraph
from .extra import use_shapely
from .literals import CRS84, convert_to_crs84, find_system_iri, list_axes
from .shapes import Shape, read_shape


def compute_dimension(shape: Shape) -> Literal | None:
    """Compute `geof:dimension`."""
    return call_oxigraph("dimension", shape.literal)


def compute_is_simple(shape: Shape) -> Literal:
    """Compute `geof:isSimple`. A collection is simple if its points, its lines and each of its polygons are."""
    if len(set(shape.points)) < len(shape.points):
        return Literal(False)
    for polygon in shape.polygons:
        # Oxigraph tests whether a geometry is valid, which means the same only for a polygon.
        if call_oxigraph("isSimple", Shape(polygons=(polygon,)).literal) == Literal(False):
            return Literal(False)
    if sum(map(len, shape.lines)) <= 2:
        return Literal(True)
    with use_shapely("geof:isSimple of a line"):
        from .planar import is_simple

        return Literal(is_simple(Shape(lines=shape.lines)))


def count_axes(counted_axes: str, term: Term) -> Literal | None:
    """Return how many of some axes, such as "XYZ", a geometry has."""
    if not isinstance(term, Literal) or _convert_well_formed(term) is None:
        return None
    return Literal(len(set(counted_axes) & set(list_axes(term))))


def get_system(term: Term) -> Literal | None:
    """Compute `geof:getSRID`, which also has a value for an unsupported reference system."""
    iri = find_system_iri(term)
    if iri is None and _convert_well_formed(term) is None:
        return None
    return Literal(iri or CRS84, datatype=NamedNode(f"{XSD}anyURI"))


def convert_to_geojson(term: Term) -> Literal | None:
    """Compute `geof:asGeoJSON`."""
    geometry = _convert_well_formed(term)
    return None if geometry is None else call_oxigraph("asGeoJSON", geometry)


def _convert_well_formed(term: Term) -> Literal | None:
    geometry = convert_to_crs84(term)
    if geometry is not None:
        read_shape(geometry)
    return geometry
