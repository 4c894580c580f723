"""The functions that compute a new geometry."""

from __future__ import annotations

from pyoxigraph import Literal

from triplewire.broker.sparql.oxigraph.geometries import WKT_LITERAL

from .contacts import may_touch_outside
from .engine import call_oxigraph
from .extra import has_extra, use_shapely
from .longitudes import align_longitudes
from .relations import merge_polygons
from .shapes import Shape, read_shape

_EMPTY_POLYGON = Literal("POLYGON EMPTY", datatype=WKT_LITERAL)


def compute_outline(name: str, shape: Shape) -> Shape | None:
    """Compute `geof:centroid`, `geof:convexHull` or `geof:envelope`. An empty shape has only a convex hull."""
    geometry = call_oxigraph(name, shape.literal)
    if geometry is None:
        return None
    result = read_shape(geometry)
    # Oxigraph's hull and envelope are polygons even if they have no area. Such a polygon is invalid.
    corners = tuple(dict.fromkeys(result.rings[0])) if result.polygons else ()
    if len(corners) == 1:
        return Shape(points=corners)
    return Shape(lines=(corners,)) if len(corners) == 2 else result


def compute_overlay(name: str, first: Shape, second: Shape) -> Shape:
    """Compute `geof:difference`, `geof:intersection`, `geof:symDifference` or `geof:union`. Raises `GeometryError`."""
    first, second = align_longitudes(first, second)
    if not has_extra() and (result := _compute_overlay_of_polygons(name, first, second)) is not None:
        return result
    with use_shapely(f"geof:{name} of these geometries"):
        from . import planar

        return planar.compute_overlay(name, first, second)


def _compute_overlay_of_polygons(name: str, first: Shape, second: Shape) -> Shape | None:
    """Return Oxigraph's result, or None if that would lack points or lines."""
    first, second = merge_polygons(first), merge_polygons(second)
    if any(shape.points or shape.lines or shape.may_overlap for shape in (first, second)):
        return None
    operands = (shape.literal if shape.polygons else _EMPTY_POLYGON for shape in (first, second))
    geometry = call_oxigraph(name, *operands)
    if geometry is None:
        return None
    result = read_shape(geometry)
    return None if name == "intersection" and may_touch_outside(first, second, result) else result
