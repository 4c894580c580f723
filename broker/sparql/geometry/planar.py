"""The computations that Shapely does in the plane of longitude and latitude. This module needs the extra `geo`."""

from __future__ import annotations

from functools import lru_cache
from itertools import chain

import shapely
from shapely.geometry import mapping

from .shapes import Shape, convert_geojson


def _compute_symmetric_difference(first: shapely.Geometry, second: shapely.Geometry) -> shapely.Geometry:
    """Compute what `shapely.symmetric_difference` should, which loses members if an operand is a collection."""
    return first.difference(second).union(second.difference(first))


_OVERLAYS = {
    "difference": shapely.difference,
    "intersection": shapely.intersection,
    "symDifference": _compute_symmetric_difference,
    "union": shapely.union,
}


@lru_cache(maxsize=32)
def build_geometry(shape: Shape) -> shapely.Geometry:
    """Convert a shape for Shapely, without the repeated positions that fail the relations of collections."""
    return shapely.remove_repeated_points(shapely.from_wkt(_dissolve_polygons(shape).literal.value))


def _dissolve_polygons(shape: Shape) -> Shape:
    """Unite the polygons of a collection, unless that needs new vertices, which would be rounded.

    The relations of GEOS can be wrong where overlapping members touch an edge of the other geometry.
    """
    if not shape.may_overlap:
        return shape
    members = shapely.from_wkt([Shape(polygons=(polygon,)).literal.value for polygon in shape.polygons])
    union = convert_geojson(mapping(shapely.union_all(members)))
    is_exact = set(chain(*union.rings)) <= set(chain(*shape.rings))
    return Shape(shape.points, shape.lines, union.polygons) if is_exact else shape


def check_predicate(name: str, first: Shape, second: Shape) -> bool:
    """Compute one of Shapely's predicates, such as "within"."""
    return bool(getattr(shapely, name)(build_geometry(first), build_geometry(second)))


def match_pattern(pattern: str, first: Shape, second: Shape) -> bool:
    """Check whether the intersection matrix of two shapes matches a valid DE-9IM pattern."""
    return bool(shapely.relate_pattern(build_geometry(first), build_geometry(second), pattern.upper()))


def is_simple(shape: Shape) -> bool:
    """Check whether a shape that is no collection has no self-intersection."""
    return bool(build_geometry(shape).is_simple)


def compute_overlay(name: str, first: Shape, second: Shape) -> Shape:
    """Compute `geof:difference`, `geof:intersection`, `geof:symDifference` or `geof:union`."""
    return convert_geojson(mapping(_OVERLAYS[name](build_geometry(first), build_geometry(second))))


def wrap_longitudes(shape: Shape) -> Shape:
    """Cut a shape at the antimeridian, and move all its pieces between the longitudes -180 and 180."""
    west, _, east, _ = shape.bounds
    if max(-west, east) <= 180:
        return shape
    pieces = []
    for degrees in (-360, 0, 360):
        piece = build_geometry(shape.turn(degrees)).intersection(shapely.box(-180, -90, 180, 90))
        pieces.append(piece)
    return convert_geojson(mapping(shapely.union_all(pieces)))
