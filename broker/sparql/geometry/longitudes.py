"""The alignment of two shapes that count their longitudes differently, such as from -180 and from 0."""

from __future__ import annotations

from .extra import use_shapely
from .shapes import Shape


def list_meeting_turns(first: Shape, second: Shape) -> list[int]:
    """Return each multiple of 360 degrees that lets the second shape meet the first, or else the nearest one."""
    west, _, east, _ = first.bounds
    other_west, _, other_east, _ = second.bounds
    start, end = min(west, other_west), max(east, other_east)
    is_counted_alike = (start >= -180 and end <= 180) or (start >= 0 and end <= 360)
    # Coordinates that are not on the Earth may be those of a floor plan, which does not wrap around.
    if is_counted_alike or not (first.is_on_earth and second.is_on_earth):
        return [0]
    gaps = {turn: max(other_west + turn - east, west - other_east - turn) for turn in range(-720, 721, 360)}
    return [turn for turn, gap in gaps.items() if gap <= 0] or [min(gaps, key=gaps.__getitem__)]


def align_longitudes(first: Shape, second: Shape) -> tuple[Shape, Shape]:
    """Return two shapes that meet in the plane where the given ones meet on the Earth. Raises `GeometryError`."""
    turns = list_meeting_turns(first, second)
    if len(turns) == 1:
        return first, second.turn(turns[0])
    with use_shapely("a geometry that crosses the antimeridian"):
        from .planar import wrap_longitudes

        return wrap_longitudes(first), wrap_longitudes(second)
