"""The calls of GeoSPARQL's functions for which Oxigraph has no value.

Oxigraph still computes each value, but from other arguments: from geometries in CRS84, and for a distance from the two
nearest points. So all geometries have the same parser, the same units and the same model of the Earth.
"""

from __future__ import annotations

from contextlib import suppress
from functools import lru_cache
from importlib import import_module

from pyoxigraph import Literal, NamedNode

from triplewire.broker.model import Term
from triplewire.broker.runtime.extras import describe_missing_extra
from triplewire.broker.sparql.oxigraph.results import Solutions
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.values.namespaces import XSD

from .literals import (
    EPSG_4326,
    WKT_LITERAL,
    UnsupportedGeometryError,
    convert_to_crs84,
    convert_to_epsg_4326,
    find_reference_system,
    reject_unsupported_type,
)

NAMESPACE = "http://www.opengis.net/def/function/geosparql/"
_UNARY_NAMES = """area asGeoJSON centroid convexHull coordinateDimension dimension envelope getSRID isEmpty isSimple
    length perimeter spatialDimension"""
_BINARY_NAMES = """difference distance intersection relate symDifference union
    ehContains ehCoveredBy ehCovers ehDisjoint ehEquals ehInside ehMeet ehOverlap
    rcc8dc rcc8ec rcc8eq rcc8ntpp rcc8ntppi rcc8po rcc8tpp rcc8tppi
    sfContains sfCrosses sfDisjoint sfEquals sfIntersects sfOverlaps sfTouches sfWithin"""
# Oxigraph's functions, and how many of their first arguments are geometries.
GEOMETRY_COUNTS = dict.fromkeys(_UNARY_NAMES.split(), 1) | dict.fromkeys(_BINARY_NAMES.split(), 2)

_EMPTY_STORE = OxigraphStore()
_ORIGIN = Literal("POINT(0 0)", datatype=WKT_LITERAL)


def compute_geometry_function(name: str, *arguments: Term) -> Literal | None:
    """Compute a call for which Oxigraph has no value. Return None if a geometry is invalid, or empty and has none.

    Raises:
        UnsupportedGeometryError: The function cannot be computed for these arguments, or needs a missing extra.
    """
    system = find_reference_system(arguments[0])
    if name == "getSRID" and system:
        return Literal(system, datatype=NamedNode(f"{XSD}anyURI"))
    count = GEOMETRY_COUNTS[name]
    geometries = list(filter(None, map(convert_to_crs84, arguments[:count])))
    if len(geometries) < count:
        return None
    options = arguments[count:]
    value = _call_oxigraph(name, *geometries, *options)
    if value is None:
        return _compute_missing_value(name, geometries, options)
    if system == EPSG_4326 and value.datatype == WKT_LITERAL:  # a new geometry is in the system of the first argument
        return convert_to_epsg_4326(value)
    return value


def preload_libraries(name: str) -> None:
    """Import what a function may need. Otherwise each reader process that is forked later would import it again."""
    if name == "distance":
        with suppress(ImportError):
            import_module(".nearest", __package__)


def _compute_missing_value(name: str, geometries: list[Literal], options: tuple[Term, ...]) -> Literal | None:
    emptiness = [_call_oxigraph("isEmpty", geometry) for geometry in geometries]
    for geometry, is_empty in zip(geometries, emptiness, strict=True):
        if is_empty is None:
            reject_unsupported_type(geometry)
    if None in emptiness:
        return None
    if name in {"centroid", "distance", "envelope"} and Literal(True) in emptiness:
        return None
    if name == "distance" and _call_oxigraph(name, _ORIGIN, _ORIGIN, *options) is not None:
        return _compute_distance(geometries, options)
    other_cause = f", or the argument {options[-1]}" if options else ""
    raise UnsupportedGeometryError(f"geof:{name} does not support this type of geometry{other_cause}")


def _compute_distance(geometries: list[Literal], options: tuple[Term, ...]) -> Literal | None:
    try:
        from .nearest import find_nearest_points
    except ImportError as error:
        raise UnsupportedGeometryError(describe_missing_extra("a distance to a line or a polygon", "geo")) from error
    first, second = (_call_oxigraph("asGeoJSON", geometry) for geometry in geometries)
    if first is None or second is None or (points := find_nearest_points(first.value, second.value)) is None:
        return None
    literals = [Literal(f"POINT({longitude} {latitude})", datatype=WKT_LITERAL) for longitude, latitude in points]
    return _call_oxigraph("distance", *literals, *options)


@lru_cache(maxsize=64)  # a geofence asks the same about its area for each position
def _call_oxigraph(name: str, *arguments: Term) -> Literal | None:
    # As results of functions, long geometries need not be written and parsed as SPARQL.
    functions = {NamedNode(f"urn:argument:{index}"): lambda term=term: term for index, term in enumerate(arguments)}
    calls = ", ".join(f"{function}()" for function in functions)
    solutions = _EMPTY_STORE.query(f"SELECT (<{NAMESPACE}{name}>({calls}) AS ?v) {{}}", custom_functions=functions)
    assert isinstance(solutions, Solutions), "the query is a SELECT"
    value: Literal | None = next(solutions)[0]
    return value
