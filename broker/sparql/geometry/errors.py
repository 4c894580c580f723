"""The reasons why a spatial function has no value."""

from __future__ import annotations


class GeometryError(RuntimeError):
    """A function cannot be computed for its arguments. Oxigraph's errors have the same base."""


class InvalidGeometryError(GeometryError):
    """A geometry is malformed, or is not on the Earth."""


class UnsupportedGeometryError(GeometryError):
    """A function cannot be computed, although its geometries may be valid."""
