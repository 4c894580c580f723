"""The workaround for the valid geometries for which Oxigraph's GeoSPARQL functions have no value.

    geof:distance(?a, ?b, ?unit)
    COALESCE(geof:distance(?a, ?b, ?unit), <urn:x-triplewire:geometry>("distance", ?a, ?b, ?unit))

So Python sees only the calls that Oxigraph cannot compute. If Python cannot either, the request must fail. But Oxigraph
takes any exception of a function for a missing value. So each evaluation has its own `GeometryFallback`, which keeps
the error until the results are read.
"""

from __future__ import annotations

from pyoxigraph import Literal, NamedNode

from triplewire.broker.model import Term
from triplewire.broker.sparql.geometry.functions import (
    GEOMETRY_COUNTS,
    NAMESPACE,
    compute_geometry_function,
    preload_libraries,
)
from triplewire.broker.sparql.geometry.literals import UnsupportedGeometryError
from triplewire.broker.sparql.tree import Expression, FunctionCall

from .copies import OperandCopier

GEOMETRY_FUNCTION = NamedNode("urn:x-triplewire:geometry")

_NAMES_BY_IRI = {f"<{NAMESPACE}{name}>": name for name in GEOMETRY_COUNTS}
GEOMETRY_IRIS = frozenset(_NAMES_BY_IRI)


def rewrite_geometry_call(expression: Expression, copier: OperandCopier) -> None:
    """Let a call of a GeoSPARQL function fall back on `GEOMETRY_FUNCTION`."""
    if isinstance(expression, FunctionCall) and expression.arguments and (name := _NAMES_BY_IRI.get(expression.name)):
        preload_libraries(name)
        fields = " , ".join(f"{{{index}}}" for index in range(len(expression.arguments)))
        template = f'COALESCE( {expression.name} ( {fields} ) , {GEOMETRY_FUNCTION} ( "{name}" , {fields} ) )'
        copier.rewrite(expression, template, expression.arguments)


class GeometryFallback:
    """The `GEOMETRY_FUNCTION` of one evaluation."""

    def __init__(self) -> None:
        self._failure: str | None = None

    def __call__(self, name: Literal, *arguments: Term) -> Literal | None:
        """Return the value of the GeoSPARQL function with this name."""
        if self._failure is None:
            try:
                return compute_geometry_function(name.value, *arguments)
            except UnsupportedGeometryError as error:
                self._failure = str(error)
            except MemoryError:
                self._failure = f"there is not enough memory to compute geof:{name.value}"
        return None

    def check(self) -> None:
        """Raise `RuntimeError` if a call has failed, as Oxigraph does for an unsupported function."""
        if self._failure is not None:
            raise RuntimeError(self._failure)
