"""Converts WKT, GeoJSON geometries and pairs of coordinates to the WKT that GeoSPARQL's functions and the map read.

These functions have no result for an invalid geometry, and a FILTER then drops the row without an error. So the import
checks the structure and the range of the coordinates. The result is in CRS84, with the longitude first and no height.

Spark sends the code of this module to its executors, so it may import only the standard library.
"""

from __future__ import annotations

import json
import re
from decimal import Decimal
from typing import Any, Final

GEOSPARQL: Final = "http://www.opengis.net/ont/geosparql#"

_LIST_DEPTH_BY_TYPE: Final = {
    "POINT": 0,
    "MULTIPOINT": 1,
    "LINESTRING": 1,
    "MULTILINESTRING": 2,
    "POLYGON": 2,
    "MULTIPOLYGON": 3,
}
_COLLECTION: Final = "GEOMETRYCOLLECTION"
_NUMBER_PATTERN: Final = r"[+-]?(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:[eE][+-]?[0-9]+)?"
_PAIR_REGEX: Final = re.compile(rf"[(\[]?\s*({_NUMBER_PATTERN})\s*[,;]\s*({_NUMBER_PATTERN})\s*[)\]]?")
_WKT_REGEX: Final = re.compile(
    r"(?is)(?:SRID=4326;|<http://www\.opengis\.net/def/crs/OGC/1\.3/CRS84>)?\s*([A-Z]+?)\s*(?:ZM?|M)?\s*(\(.*\))"
)
_WKT_POSITION_REGEX: Final = re.compile(rf"(?<![^\s(,]){_NUMBER_PATTERN}(?:\s+{_NUMBER_PATTERN})+")
_WKT_MEMBER_SEPARATOR_REGEX: Final = re.compile(r",\s*(?=[A-Za-z])")


def convert_to_wkt(value: object, first_axis: str = "") -> str | None:
    """Return a geometry as WKT, or None if it is invalid.

    `value` is a GeoJSON geometry, or a text with WKT or GeoJSON. It can be a pair of numbers only if `first_axis` is
    `latitude` or `longitude`.
    """
    try:
        if first_axis:
            return _format_geometry(_parse_pair(value, first_axis))
        if isinstance(value, str):
            value = json.loads(value) if value.lstrip().startswith("{") else _parse_wkt(value)
        return _format_geometry(value)
    except (ValueError, TypeError, KeyError, OverflowError, RecursionError):
        return None


def _parse_pair(value: object, first_axis: str) -> dict[str, Any]:
    match = _PAIR_REGEX.fullmatch(str(value).strip())
    if match is None:
        raise ValueError(value)
    position = [float(match[1]), float(match[2])]
    return {"type": "Point", "coordinates": position[::-1] if first_axis == "latitude" else position}


def _parse_wkt(text: str) -> dict[str, Any]:
    """Parse WKT into a GeoJSON geometry, by rewriting its parentheses as JSON arrays."""
    match = _WKT_REGEX.fullmatch(text.strip())
    if match is None:
        raise ValueError(text)
    kind = match[1].upper()
    if kind == _COLLECTION:
        return {"type": kind, "geometries": list(map(_parse_wkt, _WKT_MEMBER_SEPARATOR_REGEX.split(match[2][1:-1])))}
    arrays = _WKT_POSITION_REGEX.sub(lambda position: str(list(map(float, position[0].split()))), match[2])
    coordinates = json.loads(arrays.replace("(", "[").replace(")", "]"))
    if kind == "POINT":
        (coordinates,) = coordinates
    elif kind == "MULTIPOINT":  # The parentheses around each point are optional.
        coordinates = [point[0] if len(point) == 1 else point for point in coordinates]
    return {"type": kind, "coordinates": coordinates}


def _format_geometry(geometry: Any) -> str:
    kind = str(geometry["type"]).upper()
    if kind == _COLLECTION:
        return kind + _join(list(map(_format_geometry, geometry["geometries"])))
    depth = _LIST_DEPTH_BY_TYPE[kind]
    text = _format_coordinates(geometry["coordinates"], depth, kind)
    return kind + (text if depth else f"({text})")


def _format_coordinates(coordinates: Any, depth: int, kind: str) -> str:
    if not depth:
        longitude, latitude, *_ = coordinates
        text = f"{_format_degrees(longitude, 180)} {_format_degrees(latitude, 90)}"
        return f"({text})" if kind == "MULTIPOINT" else text
    parts = [_format_coordinates(part, depth - 1, kind) for part in coordinates]
    if depth == 1 and kind.endswith("POLYGON") and (len(parts) < 4 or parts[0] != parts[-1]):
        raise ValueError("the ring is not closed")
    if depth == 1 and kind.endswith("LINESTRING") and len(parts) < 2:
        raise ValueError("the line has only one point")
    return _join(parts)


def _format_degrees(number: Any, limit: int) -> str:
    if isinstance(number, bool) or not abs(number) <= limit:
        raise ValueError(number)
    return f"{Decimal(repr(number + 0.0)):f}".removesuffix(".0")  # The addition turns -0.0 into 0.0.


def _join(parts: list[str]) -> str:
    if not parts:
        raise ValueError("the geometry is empty")
    return f"({', '.join(parts)})"
