"""The way to the modules that need the extra `geo`."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from importlib import import_module

from triplewire.broker.runtime.extras import describe_missing_extra

from .errors import InvalidGeometryError, UnsupportedGeometryError


@cache
def has_extra() -> bool:
    """Import Shapely, and return whether that is possible."""
    try:
        import_module("shapely")
    except ImportError:
        return False
    return True


@contextmanager
def use_shapely(feature: str) -> Iterator[None]:
    """Run a block that imports and calls `planar` or `nearest`.

    Raises:
        UnsupportedGeometryError: The extra is missing. The message says that `feature` needs it.
        InvalidGeometryError: Shapely rejects a geometry.
    """
    if not has_extra():
        raise UnsupportedGeometryError(describe_missing_extra(feature, "geo"))
    from shapely.errors import ShapelyError

    try:
        yield
    except ShapelyError as error:
        # Shapely's message can have coordinates, which a reader of /health may have no right to see.
        raise InvalidGeometryError("the geometry is not valid") from error
