"""The contacts between two shapes that Oxigraph gets wrong. Without the extra `geo`, a call with one is refused.

Both tests ask Oxigraph only what it always answers rightly: whether two shapes intersect, and how two edges meet.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain, pairwise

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
    edges, other_edges = _list_edges(shape.lines), _list_edges(other.lines + other.rings)
    contacts: dict[Path, list[Path]] = {}
    for edge, other_edge in _find_meeting_edges(edges, other_edges):
        contacts.setdefault(edge, []).append(other_edge)
    meeting = tuple(edge for edge in edges if edge in contacts)
    if len(meeting) > len(contacts):  # an edge is repeated
        return True
    for first, second in _find_meeting_edges(meeting, meeting):
        if first == second or not _relate_edges(first, second, _INTERIORS_MEET):
            continue
        if counts_points and not set(contacts[first]).isdisjoint(contacts[second]):
            return True
        if any(_relate_edges(first, edge, _INTERIORS_OVERLAP) for edge in (second, *contacts[first])):
            return True
    return False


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
    vertices = tuple((vertex,) for vertex in dict.fromkeys(chain(*shape.rings)))
    return {vertex for (vertex,), _ in _find_meeting_edges(vertices, _list_edges(other.rings))}


def _list_edges(paths: tuple[Path, ...]) -> tuple[Path, ...]:
    return tuple((start, end) for path in paths for start, end in pairwise(path) if start != end)


def _find_meeting_edges(edges: tuple[Path, ...], others: tuple[Path, ...]) -> Iterator[tuple[Path, Path]]:
    """Yield the pairs that intersect, by bisection. The first members may all be single positions instead."""
    if not (edges and others):
        return
    shape = Shape(lines=edges) if len(edges[0]) > 1 else Shape(points=tuple(chain(*edges)))
    if not _holds("sfIntersects", shape, Shape(lines=others)):
        return
    if len(edges) == len(others) == 1:
        yield edges[0], others[0]
    elif len(edges) >= len(others):
        middle = len(edges) // 2
        yield from _find_meeting_edges(edges[:middle], others)
        yield from _find_meeting_edges(edges[middle:], others)
    else:
        middle = len(others) // 2
        yield from _find_meeting_edges(edges, others[:middle])
        yield from _find_meeting_edges(edges, others[middle:])


def _relate_edges(first: Path, second: Path, pattern: Literal) -> bool:
    return _holds("relate", Shape(lines=(first,)), Shape(lines=(second,)), pattern)


def _holds(relation: str, first: Shape, second: Shape, *pattern: Literal) -> bool:
    return call_oxigraph(relation, first.literal, second.literal, *pattern) == Literal(True)


def _build_box(center: Position, margin: float) -> Shape:
    x, y = center
    west, south, east, north = x - margin, y - margin, x + margin, y + margin
    ring = ((west, south), (east, south), (east, north), (west, north), (west, south))
    return Shape(polygons=((ring,),))
