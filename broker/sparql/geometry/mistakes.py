"""The constants for which a spatial function never has a value."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from pyoxigraph import Literal, NamedNode

from triplewire.broker.sparql.oxigraph.geometries import WKT_LITERAL
from triplewire.broker.sparql.tree import Constant, FunctionCall, Term, TermKind, TreeNode, walk

from .calls import NAMES_BY_IRI
from .errors import UnsupportedGeometryError
from .literals import find_reference_system
from .units import METERS_BY_UNIT, SQUARE_METERS_BY_UNIT, find_unit_size

_SIZES_BY_MEASURE = dict.fromkeys(("distance", "length", "perimeter"), METERS_BY_UNIT) | {"area": SQUARE_METERS_BY_UNIT}


class SpatialConstant(NamedTuple):
    """A geometry in WKT or a unit that is an argument of the spatial function `name`."""

    name: str
    constant: Constant

    @property
    def is_unit(self) -> bool:
        """Whether the constant is the unit of a measure."""
        return self.constant.kind is TermKind.IRI

    def describe_mistake(self, text: str) -> str:
        """Return why the call has no value if the constant has this text, or an empty string if it can have one."""
        try:
            if self.is_unit:
                find_unit_size(NamedNode(text[1:-1]), _SIZES_BY_MEASURE[self.name])
            else:
                find_reference_system(Literal(text.lstrip("\"'"), datatype=WKT_LITERAL))
        except UnsupportedGeometryError as error:
            return f"geof:{self.name} has no value, because {error}."
        except ValueError:  # Oxigraph reports an invalid IRI
            pass
        return ""


def list_spatial_constants(root: TreeNode) -> Iterator[SpatialConstant]:
    """Yield the constants of the spatial functions in a query or a pattern."""
    for call in walk(root, services=False):
        if not isinstance(call, FunctionCall) or (name := NAMES_BY_IRI.get(call.name)) in {None, "getSRID"}:
            continue
        for argument in call.arguments:
            if isinstance(argument, Term):
                constant = argument.constant
                is_unit = name in _SIZES_BY_MEASURE and argument is call.arguments[-1] and constant.kind is TermKind.IRI
                if is_unit or constant.language_or_datatype_suffix == f"^^{WKT_LITERAL}":
                    yield SpatialConstant(str(name), constant)
