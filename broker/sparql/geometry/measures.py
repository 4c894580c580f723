"""Distances, lengths and areas.

Oxigraph measures all of them, but only where it is right: between two points, along lines, and inside one ring. So all
geometries have the same model of the Earth.
"""

from __future__ import annotations

from itertools import pairwise

from pyoxigraph import Literal, NamedNode

from triplewire.broker.model import Term
from triplewire.broker.sparql.oxigraph.geometries import WKT_LITERAL

from .engine import NAMESPACE, call_oxigraph
from .errors import InvalidGeometryError, UnsupportedGeometryError
from .extra import use_shapely
from .relations import check_intersection
from .shapes import Path, Shape
from .units import METER, METERS_BY_UNIT, SQUARE_METER, SQUARE_METERS_BY_UNIT, find_unit_size

_HEMISPHERE_SQUARE_METERS = 2.55e14

# Each edge of a regular geometry that spans 180 degrees meets this. A line would make other calls need their guards.
_PRIME_MERIDIAN = Literal("POLYGON((0 -90,0.001 0,0 90,0 -90))", datatype=WKT_LITERAL)
# Oxigraph's area is right for a single ring without such an edge. If the ring is clockwise, it exceeds a hemisphere.
PLAIN_AREA_CONDITION = (
    'STRAFTER( STR( {0} ) , ")" ) IN ( ")" , "))" ) '
    f"&& <{NAMESPACE}area> ( {{0}} , {SQUARE_METER} ) < {_HEMISPHERE_SQUARE_METERS:e} "
    f"&& <{NAMESPACE}sfDisjoint> ( {{0}} , {_PRIME_MERIDIAN} )"
)


def compute_distance(first: Shape, second: Shape, unit: Term) -> Literal | None:
    """Compute `geof:distance`, which has no value for an empty shape. Raises `GeometryError`."""
    unit_size = find_unit_size(unit, METERS_BY_UNIT)
    _check_range(first, second)
    if first.is_empty or second.is_empty:
        return None
    if any(len(shape.points) > 1 or shape.lines or shape.polygons for shape in (first, second)):
        with use_shapely("a distance to a line or a polygon"):
            from .nearest import find_nearest_points

            if check_intersection(first, second):
                return Literal(0.0)
            first, second = (Shape(points=(point,)) for point in find_nearest_points(first, second))
    return Literal(_measure("distance", METER, first, second) / unit_size)


def compute_length(shape: Shape, unit: Term) -> Literal:
    """Compute `geof:length`, which is that of the shape's lines. Raises `GeometryError`."""
    unit_size = find_unit_size(unit, METERS_BY_UNIT)
    _check_range(shape)
    return Literal(_measure("length", METER, Shape(lines=shape.lines)) / unit_size)


def compute_perimeter(shape: Shape, unit: Term) -> Literal:
    """Compute `geof:perimeter`, which includes the holes of the shape's polygons. Raises `GeometryError`."""
    unit_size = find_unit_size(unit, METERS_BY_UNIT)
    _check_range(shape)
    return Literal(_measure("perimeter", METER, Shape(polygons=shape.polygons)) / unit_size)


def compute_area(shape: Shape, unit: Term) -> Literal:
    """Compute `geof:area`, whichever way the rings run. Raises `GeometryError`."""
    unit_size = find_unit_size(unit, SQUARE_METERS_BY_UNIT)
    _check_range(shape)
    area = 0.0
    for shell, *holes in shape.polygons:
        area += _measure_ring(shell) - sum(map(_measure_ring, holes))
    return Literal(area / unit_size)


def _measure_ring(ring: Path) -> float:
    """Return the area inside a ring. Oxigraph measures the part of the Earth that is on the ring's left."""
    edges = list(pairwise(ring))
    # Oxigraph would take the shorter way around the Earth, and so measure another region than the relations test.
    if any(abs(x2 - x1) >= 180 and not abs(y1) == abs(y2) == 90 for (x1, y1), (x2, y2) in edges):
        raise UnsupportedGeometryError("an edge spans 180 degrees of longitude or more; split the edge or the polygon")
    if sum((x2 - x1) * (y2 + y1) for (x1, y1), (x2, y2) in edges) > 0:  # clockwise
        ring = ring[::-1]
    shape = Shape(polygons=((ring,),))
    area = _measure("area", SQUARE_METER, shape)
    west, _, east, _ = shape.bounds
    if area > _HEMISPHERE_SQUARE_METERS and east - west < 180:  # a sliver can run the other way along geodesics
        return _measure("area", SQUARE_METER, Shape(polygons=((ring[::-1],),)))
    return area


def _measure(name: str, unit: NamedNode, *shapes: Shape) -> float:
    value = call_oxigraph(name, *(shape.literal for shape in shapes), unit)
    if value is None:
        raise InvalidGeometryError("the geometry is not valid")
    return float(value.value)


def _check_range(*shapes: Shape) -> None:
    if not all(shape.is_on_earth for shape in shapes):
        raise InvalidGeometryError(
            "a longitude is beyond 360 degrees or a latitude beyond 90; check the order of the axes"
        )
