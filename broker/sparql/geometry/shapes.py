"""Geometries as their points, lines and polygons. Oxigraph parses them, so that all functions read the same texts."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from decimal import Decimal
from functools import cached_property
from itertools import chain
from typing import Any, TypeAlias

from pyoxigraph import Literal

from triplewire.broker.sparql.oxigraph.geometries import GEOJSON_LITERAL, WKT_LITERAL

from .engine import call_oxigraph
from .errors import InvalidGeometryError
from .literals import EPSG_4326, explain_unreadable, find_reference_system

Position: TypeAlias = tuple[float, float]  # longitude and latitude
Path: TypeAlias = tuple[Position, ...]

# The digits to which a longitude is rounded after a full turn, so that 350.1 becomes exactly -9.9.
_TURNED_DIGITS = 12
_POINT_PATTERN = re.compile(r"POINT ?\((-?[0-9]{1,9}(?:\.[0-9]+)?) (-?[0-9]{1,9}(?:\.[0-9]+)?)\)")


@dataclass(frozen=True, eq=False)  # the caches know a shape by its identity, which is quick for a large one
class Shape:
    """A geometry without nested collections and without empty members, on which GEOS can crash.

    Attributes:
        polygons: The rings of each polygon, of which the first is its shell.
        may_overlap: Whether the polygons are members of a collection, and so need not form a valid multipolygon.
    """

    points: Path = ()
    lines: tuple[Path, ...] = ()
    polygons: tuple[tuple[Path, ...], ...] = ()
    may_overlap: bool = False

    @property
    def is_empty(self) -> bool:
        """Whether the shape has no position."""
        return not (self.points or self.lines or self.polygons)

    @property
    def is_collection(self) -> bool:
        """Whether only a collection can hold the members."""
        return self.may_overlap or sum(map(bool, (self.points, self.lines, self.polygons))) > 1

    @property
    def rings(self) -> tuple[Path, ...]:
        """The shells and the holes of all polygons."""
        return tuple(chain(*self.polygons))

    @cached_property
    def bounds(self) -> tuple[float, float, float, float]:
        """The west, south, east and north ends. All are 0 for an empty shape."""
        longitudes, latitudes = zip(*(list(chain(self.points, *self.lines, *self.rings)) or [(0, 0)]), strict=True)
        return min(longitudes), min(latitudes), max(longitudes), max(latitudes)

    @property
    def is_on_earth(self) -> bool:
        """Whether the coordinates can be degrees. Some data sets count longitudes from 0 to 360."""
        west, south, east, north = self.bounds
        return max(-west, east) <= 360 and max(-south, north) <= 90

    @cached_property
    def literal(self) -> Literal:
        """The shape as WKT, without a reference system."""
        return Literal(self._format_wkt(), datatype=WKT_LITERAL)

    def list_members(self) -> list[Shape]:
        """Return each point, line and polygon as a shape of its own."""
        return [
            *(Shape(points=(point,)) for point in self.points),
            *(Shape(lines=(line,)) for line in self.lines),
            *(Shape(polygons=(polygon,)) for polygon in self.polygons),
        ]

    def turn(self, degrees: float) -> Shape:
        """Return the shape with a multiple of 360 added to its longitudes."""
        return self._transform(lambda x, y: (round(x + degrees, _TURNED_DIGITS), y)) if degrees else self

    def format_like(self, model: Literal) -> Literal:
        """Return the shape as a literal with the datatype and the reference system of another one."""
        if model.datatype == GEOJSON_LITERAL:
            geojson = call_oxigraph("asGeoJSON", self.literal)
            assert geojson is not None, "Oxigraph reads the WKT of every shape"
            return geojson
        system = find_reference_system(model)
        shape = self._transform(lambda x, y: (y, x)) if system == EPSG_4326 else self
        return Literal(f"<{system}> {shape.literal.value}", datatype=WKT_LITERAL)

    def _transform(self, convert: Callable[[float, float], Position]) -> Shape:
        def convert_path(path: Path) -> Path:
            return tuple(convert(*position) for position in path)

        return replace(
            self,
            points=convert_path(self.points),
            lines=tuple(map(convert_path, self.lines)),
            polygons=tuple(tuple(map(convert_path, polygon)) for polygon in self.polygons),
        )

    def _format_wkt(self) -> str:
        if self.is_empty:
            return "GEOMETRYCOLLECTION EMPTY"
        if self.is_collection:
            return "GEOMETRYCOLLECTION" + _join(member.literal.value for member in self.list_members())
        if self.points:
            kind, members = "POINT", [_format_path((point,)) for point in self.points]
        elif self.lines:
            kind, members = "LINESTRING", list(map(_format_path, self.lines))
        else:
            kind, members = "POLYGON", [_join(map(_format_path, polygon)) for polygon in self.polygons]
        return kind + members[0] if len(members) == 1 else f"MULTI{kind}{_join(members)}"


def read_shape(geometry: Literal) -> Shape:
    """Parse a geometry in CRS84. Raise a `GeometryError` if that is impossible."""
    if geometry.datatype == WKT_LITERAL and (point := _POINT_PATTERN.fullmatch(geometry.value)):
        return Shape(points=((float(point[1]), float(point[2])),))  # this saves half the time of a call
    geojson = call_oxigraph("asGeoJSON", geometry)
    if geojson is None:
        raise explain_unreadable(geometry)
    if "null" in geojson.value:
        raise InvalidGeometryError("a coordinate is infinite")
    return convert_geojson(json.loads(geojson.value))


def convert_geojson(geometry: dict[str, Any]) -> Shape:
    """Convert a well-formed GeoJSON geometry to a shape."""
    kind = geometry["type"]
    if kind == "GeometryCollection":
        members = list(map(convert_geojson, geometry["geometries"]))
        owners = [member for member in members if member.polygons]
        return Shape(
            tuple(chain(*(member.points for member in members))),
            tuple(chain(*(member.lines for member in members))),
            tuple(chain(*(member.polygons for member in members))),
            may_overlap=len(owners) > 1 or any(member.may_overlap for member in owners),
        )
    parts = geometry["coordinates"] if kind.startswith("Multi") else [geometry["coordinates"]]
    parts = list(filter(None, parts))
    if kind.endswith("Point"):
        return Shape(points=_convert_path(parts))
    if kind.endswith("LineString"):
        return Shape(lines=tuple(map(_convert_path, parts)))
    return Shape(polygons=tuple(tuple(map(_convert_path, filter(None, rings))) for rings in parts if rings[0]))


def _convert_path(positions: Iterable[list[float]]) -> Path:
    return tuple((position[0], position[1]) for position in positions)


def _format_path(path: Path) -> str:
    return _join(f"{_format_number(x)} {_format_number(y)}" for x, y in path)


def _format_number(number: float) -> str:
    """Spell a coordinate as Oxigraph does."""
    text = repr(number)
    return (f"{Decimal(text):f}" if "e" in text else text).removesuffix(".0")


def _join(parts: Iterable[str]) -> str:
    return f"({','.join(parts)})"
