"""The table of the spatial functions, and their computation in Python."""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache, partial
from typing import NamedTuple

from pyoxigraph import Literal

from triplewire.broker.model import Term
from triplewire.broker.sparql.oxigraph.expressions import Recipe

from . import measures, properties, relations
from .constructions import compute_outline, compute_overlay
from .literals import convert_to_crs84
from .shapes import Shape, read_shape


class SpatialFunction(NamedTuple):
    """One of GeoSPARQL's functions.

    Attributes:
        compute: The function that gives the value. It raises `GeometryError`.
        geometry_count: How many of its first arguments are geometries.
        arity: The number of all its arguments.
        oxigraph_name: Oxigraph's function that is tried first, or an empty string if its values cannot be trusted.
        pattern: The DE-9IM pattern that Oxigraph's function takes as a further argument, or an empty string.
        guard: The recipe that keeps from Oxigraph's function the geometries for which it can be wrong.
        condition: A further test that the first argument, `{0}`, must pass for Oxigraph's function, or an empty string.
        takes_shapes: Whether `compute` takes shapes, and not the terms as they are written.
        gives_any_geometry: Whether the value can be a geometry that needs a guard, although no argument does.
    """

    compute: Callable[..., Literal | Shape | None]
    geometry_count: int = 1
    arity: int = 1
    oxigraph_name: str = ""
    pattern: str = ""
    guard: Recipe = Recipe.REGULAR_GEOMETRIES
    condition: str = ""
    takes_shapes: bool = True
    gives_any_geometry: bool = False


def _define_predicate(name: str) -> SpatialFunction:
    guard = Recipe.REGULAR_GEOMETRIES if name in {"sfDisjoint", "sfIntersects"} else Recipe.AT_MOST_ONE_LINE
    return SpatialFunction(partial(relations.compute_predicate, name), 2, 2, name, guard=guard)


def _define_pattern(pattern: str) -> SpatialFunction:
    compute = partial(relations.compute_relate, pattern=Literal(pattern))
    return SpatialFunction(compute, 2, 2, "relate", pattern, Recipe.NO_LINE)


FUNCTIONS = {
    # Relations
    **{name: _define_predicate(predicate) for name, predicate in relations.PREDICATES_BY_RELATION.items()},
    **{name: _define_pattern(pattern) for name, pattern in relations.PATTERNS_BY_RELATION.items()},
    "relate": SpatialFunction(relations.compute_relate, 2, 3, "relate", guard=Recipe.NO_LINE),
    # Measures
    "area": SpatialFunction(measures.compute_area, 1, 2, "area", condition=measures.PLAIN_AREA_CONDITION),
    "distance": SpatialFunction(measures.compute_distance, 2, 3, "distance"),
    "length": SpatialFunction(measures.compute_length, 1, 2, "length"),
    "perimeter": SpatialFunction(measures.compute_perimeter, 1, 2, "perimeter"),
    # New geometries
    "centroid": SpatialFunction(partial(compute_outline, "centroid"), oxigraph_name="centroid"),
    **{
        name: SpatialFunction(partial(compute_outline, name), gives_any_geometry=True)
        for name in ("convexHull", "envelope")
    },
    **{
        name: SpatialFunction(partial(compute_overlay, name), 2, 2, gives_any_geometry=True)
        for name in ("difference", "intersection", "symDifference", "union")
    },
    # Properties and conversion
    "dimension": SpatialFunction(properties.compute_dimension, oxigraph_name="dimension"),
    "isEmpty": SpatialFunction(lambda shape: Literal(shape.is_empty), oxigraph_name="isEmpty"),
    "isSimple": SpatialFunction(properties.compute_is_simple),
    "coordinateDimension": SpatialFunction(partial(properties.count_axes, "XYZM"), takes_shapes=False),
    "spatialDimension": SpatialFunction(partial(properties.count_axes, "XYZ"), takes_shapes=False),
    "getSRID": SpatialFunction(properties.get_system, oxigraph_name="getSRID", takes_shapes=False),
    "asGeoJSON": SpatialFunction(
        properties.convert_to_geojson, oxigraph_name="asGeoJSON", takes_shapes=False, gives_any_geometry=True
    ),
}


def compute_spatial_function(name: str, *arguments: Term) -> Literal | None:
    """Compute one of the `FUNCTIONS`.

    Return None if an argument is missing or is no geometry, or if an empty geometry has no such value.

    Raises:
        InvalidGeometryError: A geometry is malformed, or is measured although it is not on the Earth.
        UnsupportedGeometryError: The function cannot be computed for these arguments, or needs a missing extra.
    """
    function = FUNCTIONS[name]
    count = function.geometry_count
    if len(arguments) != function.arity:
        return None
    if function.takes_shapes:
        shapes = list(filter(None, map(_read_term, arguments[:count])))
        value = function.compute(*shapes, *arguments[count:]) if len(shapes) == count else None
    else:
        value = function.compute(*arguments)
    if isinstance(value, Shape):
        assert isinstance(arguments[0], Literal)
        return value.format_like(arguments[0])
    return value


@lru_cache(maxsize=32)  # a geofence compares each position with the same area
def _read_term(term: Term) -> Shape | None:
    geometry = convert_to_crs84(term)
    return None if geometry is None else read_shape(geometry)
