"""The topological relations.

Oxigraph's intersection matrix is wrong for collections, and where a line crosses itself on an edge of the other
geometry. Shapely computes those cases. Whether two members intersect is always right.
"""

from __future__ import annotations

from dataclasses import replace

from pyoxigraph import Literal

from triplewire.broker.model import Term

from .contacts import may_cross_itself_on_edge
from .engine import call_oxigraph
from .errors import UnsupportedGeometryError
from .extra import has_extra, use_shapely
from .longitudes import align_longitudes, list_meeting_turns
from .shapes import Shape

_PREDICATES = ["Contains", "Crosses", "Disjoint", "Equals", "Intersects", "Overlaps", "Touches", "Within"]
# The relation of Simple Features to which each of these is equal.
PREDICATES_BY_RELATION = {f"sf{name}": f"sf{name}" for name in _PREDICATES} | {
    "ehDisjoint": "sfDisjoint",
    "ehEquals": "sfEquals",
    "ehMeet": "sfTouches",
    "rcc8dc": "sfDisjoint",
    "rcc8ec": "sfTouches",
    "rcc8eq": "sfEquals",
    "rcc8po": "sfOverlaps",
}
PATTERNS_BY_RELATION = {
    # These are GeoSPARQL's patterns. Oxigraph's functions differ: for them, a polygon is covered by itself.
    "ehContains": "T*TFF*FF*",
    "ehCoveredBy": "TFF*TFT**",
    "ehCovers": "T*TFT*FF*",
    "ehInside": "TFF*FFT**",
    "ehOverlap": "T*T***T**",
    # GeoSPARQL defines these only for polygons. The wildcards extend them to points and lines.
    "rcc8ntpp": "T*F*FFT**",
    "rcc8ntppi": "T*T*F*FF*",
    "rcc8tpp": "**F*TFT**",
    "rcc8tppi": "**T*T*FF*",
}

_TRUE = Literal(True)
_HARD_RELATION = "a relation of a geometry collection, or of a line that crosses itself on an edge"


def compute_predicate(name: str, first: Shape, second: Shape) -> Literal | None:
    """Compute a relation of Simple Features, such as "sfWithin". Raises `GeometryError`."""
    if name in {"sfIntersects", "sfDisjoint"}:
        return Literal(check_intersection(first, second) == (name == "sfIntersects"))
    if (first.is_collection or second.is_collection) and not has_extra() and not check_intersection(first, second):
        return Literal(False)
    first, second = align_longitudes(first, second)
    needs_shapely = bool(first.lines and second.lines) and _may_mislead_oxigraph(first, second)
    if not needs_shapely and (shapes := _prepare_for_oxigraph(first, second)) is not None:
        return call_oxigraph(name, *shapes)
    with use_shapely(_HARD_RELATION):
        from .planar import check_predicate

        return Literal(check_predicate(name.removeprefix("sf").lower(), first, second))


def compute_relate(first: Shape, second: Shape, pattern: Term) -> Literal | None:
    """Compute `geof:relate`. Raises `GeometryError`."""
    if not isinstance(pattern, Literal) or call_oxigraph("relate", Shape().literal, Shape().literal, pattern) is None:
        raise UnsupportedGeometryError(f"geof:relate needs a DE-9IM pattern, but has {pattern!s:.100}")
    first, second = align_longitudes(first, second)
    needs_shapely = _may_mislead_oxigraph(first, second, counts_points=not {"0", "1"}.isdisjoint(pattern.value))
    if not needs_shapely and (shapes := _prepare_for_oxigraph(first, second)) is not None:
        return call_oxigraph("relate", *shapes, pattern)
    with use_shapely(_HARD_RELATION):
        from .planar import match_pattern

        return Literal(match_pattern(pattern.value, first, second))


def check_intersection(first: Shape, second: Shape) -> bool:
    """Check whether two shapes have a point in common. Raises `GeometryError`."""
    turned = [second.turn(degrees) for degrees in list_meeting_turns(first, second)]
    if has_extra():
        with use_shapely("a relation"):
            from .planar import check_predicate

            return any(check_predicate("intersects", first, other) for other in turned)
    return any(
        call_oxigraph("sfIntersects", part.literal, other_part.literal) == _TRUE
        for other in turned
        for other_part in _split_collection(other)
        for part in _split_collection(first)
    )


def merge_polygons(shape: Shape) -> Shape:
    """Return a shape whose polygons form one multipolygon, if they are disjoint, or else the shape itself."""
    if not shape.may_overlap:
        return shape
    for count, polygon in enumerate(shape.polygons):
        earlier, member = Shape(polygons=shape.polygons[:count]), Shape(polygons=(polygon,))
        if call_oxigraph("sfIntersects", earlier.literal, member.literal) == _TRUE:
            return shape
    return replace(shape, may_overlap=False)


def _split_collection(shape: Shape) -> list[Shape]:
    return shape.list_members() if shape.is_collection else [shape]


def _may_mislead_oxigraph(first: Shape, second: Shape, *, counts_points: bool = False) -> bool:
    """Check the lines, unless the extra is installed. Shapely then gets all lines anyway."""
    if has_extra():
        return False
    pairs = ((first, second), (second, first))
    return any(may_cross_itself_on_edge(*pair, counts_points=counts_points) for pair in pairs)


def _prepare_for_oxigraph(first: Shape, second: Shape) -> tuple[Literal, Literal] | None:
    """Return the arguments for Oxigraph, or None if Shapely must compute the relation."""
    if not has_extra():
        first, second = merge_polygons(first), merge_polygons(second)
    elif (first.lines or second.lines) and not (first.points or second.points):
        return None
    return None if first.is_collection or second.is_collection else (first.literal, second.literal)
