"""The nearest points of two geometries on a sphere.

Theory of operation. An edge is straight in longitude and latitude, as it is for relations such as `geof:sfWithin`.
Shapely cuts the edges into segments that are short enough to count as straight in space too. Its own distances are
planar, so the segments are compared as vectors of length one, which also holds at the poles and across the
antimeridian. Of two segments that do not cross, one of the nearest points is an end. So it is enough to compare the
vertices of each geometry with the segments of the other.
"""

from __future__ import annotations

import math
from functools import lru_cache
from typing import NamedTuple, TypeAlias

import numpy as np
import shapely
from numpy.typing import NDArray

from .planar import build_geometry
from .shapes import Position, Shape

_Vectors: TypeAlias = NDArray[np.float64]

_SEGMENT_DEGREES = 0.01  # such a segment is within a few centimeters of its edge
_MAX_ADDED_VERTICES = 50_000  # longer outlines get longer segments


class _Outline(NamedTuple):
    """A geometry's vertices, and the edge from each to the next. The last one of a line has an edge of zero."""

    vertices: _Vectors
    edges: _Vectors


class _Pair(NamedTuple):
    """Two points, and the length of the straight line between them."""

    chord: float
    start: _Vectors
    end: _Vectors


def find_nearest_points(first: Shape, second: Shape) -> tuple[Position, Position]:
    """Return two points that are as far apart as two shapes, which must be disjoint and not empty."""
    smaller, larger = sorted(map(_build_outline, (first, second)), key=lambda outline: len(outline.vertices))
    pair = _find_nearest_pair(smaller.vertices, larger)
    if smaller.edges.any():
        pair = min(pair, _find_nearest_pair(larger.vertices, smaller), key=lambda pair: pair.chord)
    return _convert_to_position(pair.start), _convert_to_position(pair.end)


@lru_cache(maxsize=32)
def _build_outline(shape: Shape) -> _Outline:
    members = Shape(shape.points, shape.lines + shape.rings).list_members()
    parts = list(map(build_geometry.__wrapped__, members))  # they would displace whole shapes from the cache
    segment_degrees = max(_SEGMENT_DEGREES, sum(part.length for part in parts) / _MAX_ADDED_VERTICES)
    parts = [part.segmentize(segment_degrees) if part.length else part for part in parts]
    positions, part_indexes = shapely.get_coordinates(parts, return_index=True)
    longitudes, latitudes = np.radians(positions).T
    radii = np.cos(latitudes)
    vertices = np.column_stack([radii * np.cos(longitudes), radii * np.sin(longitudes), np.sin(latitudes)])
    edges = np.zeros_like(vertices)
    is_continued = part_indexes[1:] == part_indexes[:-1]
    edges[:-1] = (vertices[1:] - vertices[:-1]) * is_continued[:, np.newaxis]
    return _Outline(vertices, edges)


def _find_nearest_pair(vertices: _Vectors, outline: _Outline) -> _Pair:
    """Find the vertex that is nearest to an outline. By the triangle inequality, each one rules out its neighbors."""
    best = _Pair(math.inf, vertices[0], vertices[0])
    lower_bounds = np.zeros(len(vertices))
    while lower_bounds[index := lower_bounds.argmin()] < best.chord:
        pair = _find_nearest_point(vertices[index], outline)
        if pair.chord < best.chord:
            best = pair
        lower_bounds = np.maximum(lower_bounds, pair.chord - np.linalg.norm(vertices - pair.start, axis=1))
        lower_bounds[index] = math.inf
    return best


def _find_nearest_point(point: _Vectors, outline: _Outline) -> _Pair:
    vertices, edges = outline
    squared_lengths = np.maximum((edges * edges).sum(axis=1), np.finfo(float).tiny)
    fractions = (((point - vertices) * edges).sum(axis=1) / squared_lengths).clip(0, 1)
    candidates = vertices + fractions[:, np.newaxis] * edges
    candidates /= np.linalg.norm(candidates, axis=1, keepdims=True)
    chords = np.linalg.norm(candidates - point, axis=1)
    index = chords.argmin()
    return _Pair(float(chords[index]), point, candidates[index])


def _convert_to_position(vector: _Vectors) -> Position:
    x, y, z = vector
    return math.degrees(math.atan2(y, x)), math.degrees(math.atan2(z, math.hypot(x, y)))
