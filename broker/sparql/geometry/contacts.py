"""The contacts between two shapes that Oxigraph gets wrong. Without the extra `geo`, a call with one is refused.

Both tests ask Oxigraph only what it always answers rightly: whether two shapes intersect, and how two edges meet.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain, pairwise, product

from pyoxigraph import Literal

from .engine import call_oxigraph
from .shapes import Path, Position, Shape

_INTERIORS_MEET, _INTERIORS_OVERLAP = Literal("T********"), Literal("1********")
_OVERLAY_PRECISION = 1e-8  # Oxigraph rounds an overlay's vertices to less than this share of the operands' extent


def may_cross_itself_on_edge(shape: Shape, other: Shape, *, counts_points: bool) -> bool:
    """Check whether a shape's lines may cross or retrace themselves on an edge of another shape.

    If they only meet that edge in a point, Oxigraph may take the point for a line. That is ignored without
    `counts_points`, because any small loop across the edge looks the same here.
    """
    if sum(map(len, shape.lines)) <= 2:
        return False
    contacts: dict[Shape, list[Shape]] = {}
    for edge, other_edge in _find_near_pairs(_list_edges(shape.lines), _list_edges(other.lines + other.rings)):
        contacts.setdefault(edge, []).append(other_edge)
    for first, second in _find_near_pairs(list(contacts), list(contacts)):
        if first is second or not _holds("relate", first, second, _INTERIORS_MEET):
            continue
        for edge in contacts[first]:
            if edge not in contacts[second] or not _holds("sfIntersects", first, edge):
                continue
            if _holds("sfIntersects", second, edge) and (counts_points or _overlaps_any(first, second, edge)):
                return True
    return False


def _overlaps_any(edge: Shape, *others: Shape) -> bool:
    return any(_holds("relate", edge, other, _INTERIORS_OVERLAP) for other in others)


def may_touch_outside(first: Shape, second: Shape, common: Shape) -> bool:
    """Check whether two shapes of polygons may have points or lines in common besides their `common` area."""
    vertices = [*_find_vertices_on_edges(first, second), *_find_vertices_on_edges(second, first)]
    if not vertices or _holds("sfWithin", first, second) or _holds("sfWithin", second, first):
        return False
    # A common line ends at such vertices. It can join two parts of the area, or close that area around a hole.
    if len(first.rings) > 1 or len(second.rings) > 1 or len(common.rings) != 1:
        return True
    west, south, east, north = Shape(polygons=first.polygons + second.polygons).bounds
    margin = _OVERLAY_PRECISION * max(east - west, north - south)
    return not all(_holds("sfIntersects", _build_box(vertex, margin), common) for vertex in vertices)


def _find_vertices_on_edges(shape: Shape, other: Shape) -> set[Position]:
    vertices = [Shape(points=(vertex,)) for vertex in dict.fromkeys(chain(*shape.rings))]
    pairs = _find_near_pairs(vertices, _list_edges(other.rings))
    return {vertex.points[0] for vertex, edge in pairs if _holds("sfIntersects", vertex, edge)}


def _list_edges(paths: tuple[Path, ...]) -> list[Shape]:
    return [Shape(lines=((start, end),)) for path in paths for start, end in pairwise(path) if start != end]


def _find_near_pairs(shapes: list[Shape], others: list[Shape]) -> Iterator[tuple[Shape, Shape]]:
    """Yield the pairs whose bounds meet. Neighbors in `shapes` should be close to each other."""
    if not shapes:
        return
    wests, souths, easts, norths = zip(*(shape.bounds for shape in shapes), strict=True)
    west, south, east, north = min(wests), min(souths), max(easts), max(norths)
    near = []
    for other in others:
        other_west, other_south, other_east, other_north = other.bounds
        if other_west <= east and west <= other_east and other_south <= north and south <= other_north:
            near.append(other)
    if len(shapes) == 1:
        yield from product(shapes, near)
    elif near:
        middle = len(shapes) // 2
        yield from _find_near_pairs(shapes[:middle], near)
        yield from _find_near_pairs(shapes[middle:], near)


def _holds(relation: str, first: Shape, second: Shape, *pattern: Literal) -> bool:
    return call_oxigraph(relation, first.literal, second.literal, *pattern) == Literal(True)


def _build_box(center: Position, margin: float) -> Shape:
    x, y = center
    west, south, east, north = x - margin, y - margin, x + margin, y + margin
    ring = ((west, south), (east, south), (east, north), (west, north), (west, south))
    return Shape(polygons=((ring,),))
