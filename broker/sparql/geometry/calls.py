"""The translation of the calls of spatial functions, and the Python functions that it calls.

    geof:distance(?a, ?b, ?unit)
    COALESCE(geof:distance(?a, ?b, ?unit), <urn:x-triplewire:geometry>("distance", ?a, ?b, ?unit))

So Python sees only the calls for which Oxigraph has no value. The first call is marked with a guard, so that it fails
where its value could be wrong. The store applies that guard only if the evaluation can meet such a geometry.
"""

from __future__ import annotations

from collections.abc import Callable

from pyoxigraph import Literal, NamedNode

from triplewire.broker.model import Term
from triplewire.broker.sparql.oxigraph.expressions import Recipe
from triplewire.broker.sparql.oxigraph.markers import add_markers
from triplewire.broker.sparql.tree import Expression, FunctionCall
from triplewire.broker.sparql.workarounds.copies import OperandCopier

from .engine import NAMESPACE
from .errors import GeometryError, InvalidGeometryError, UnsupportedGeometryError
from .extra import has_extra
from .functions import FUNCTIONS, SpatialFunction, compute_spatial_function

GEOMETRY_FUNCTION = NamedNode("urn:x-triplewire:geometry")
# These take the same arguments, and say why the call has no value. The first is silent about invalid geometries.
UNSUPPORTED_REASON_FUNCTION = NamedNode("urn:x-triplewire:unsupported-geometry")
ANY_REASON_FUNCTION = NamedNode("urn:x-triplewire:bad-geometry")

NAMES_BY_IRI = {f"<{NAMESPACE}{name}>": name for name in FUNCTIONS}


def rewrite_geometry_call(expression: Expression, copier: OperandCopier) -> None:
    """Translate a call of one of the `NAMES_BY_IRI`."""
    assert isinstance(expression, FunctionCall)
    name = NAMES_BY_IRI[expression.name]
    function = FUNCTIONS[name]
    if len(expression.arguments) != function.arity:
        copier.rewrite(expression, "COALESCE( )", [])
        return
    if name == "distance" or not function.oxigraph_name:
        has_extra()  # otherwise each reader process that is forked later would import Shapely again
    fields = [f"{{{index}}}" for index in range(function.arity)]
    template = f'{GEOMETRY_FUNCTION} ( "{name}" , {" , ".join(fields)} )'
    if function.oxigraph_name:
        template = f"COALESCE( {_format_guarded_call(function, fields)} , {template} )"
    if function.gives_any_geometry:
        template = add_markers(Recipe.GEOMETRY_RESULT, template)
    copier.rewrite(expression, template, expression.arguments)


def _format_guarded_call(function: SpatialFunction, fields: list[str]) -> str:
    first, *other_geometries = fields[: function.geometry_count]
    options = [f'"{function.pattern}"'] if function.pattern else fields[function.geometry_count :]
    parts = [f"<{NAMESPACE}{function.oxigraph_name}> (", first]
    for field in other_geometries:
        parts += (",", field)
    call = add_markers(function.guard, *parts, "".join(f", {option} " for option in options) + ")")
    return f"IF( {function.condition} , {call} , COALESCE( ) )" if function.condition else call


def _create_explainer(error_class: type[GeometryError]) -> Callable[..., Literal | None]:
    def explain(name: Literal, *arguments: Term) -> Literal | None:
        try:
            compute_spatial_function(name.value, *arguments)
        except GeometryError as error:
            return Literal(str(error)) if isinstance(error, error_class) else None
        return None

    return explain


REASON_FUNCTIONS = {
    UNSUPPORTED_REASON_FUNCTION: _create_explainer(UnsupportedGeometryError),
    ANY_REASON_FUNCTION: _create_explainer(GeometryError),
}


class GeometryFallback:
    """The `GEOMETRY_FUNCTION` of one evaluation. A call that cannot be computed has no value.

    Oxigraph takes any exception of a function for a missing value. So the object keeps what must fail the evaluation,
    until `check` is called.

    Args:
        find_problem: For a client's request, a function that says why a row of its patterns is unsupported, or returns
            an empty string. It is called at most once, and only after a call has met an unsupported geometry. That
            call alone proves nothing, because a later join may exclude its row.
    """

    def __init__(self, find_problem: Callable[[], str] | None = None) -> None:
        self._find_problem = find_problem
        self._has_met_unsupported = False
        self._failure = ""

    def __call__(self, name: Literal, *arguments: Term) -> Literal | None:
        """Return the value of the spatial function with this name."""
        if not self._failure:
            try:
                return compute_spatial_function(name.value, *arguments)
            except InvalidGeometryError:
                pass
            except UnsupportedGeometryError:
                self._has_met_unsupported = True
            except MemoryError:
                self._failure = f"there is not enough memory to compute geof:{name.value}"
        return None

    def check(self) -> None:
        """Raise `RuntimeError` if the evaluation must fail, as Oxigraph does for an unsupported function."""
        if self._has_met_unsupported and self._find_problem is not None:
            find_problem, self._find_problem = self._find_problem, None
            self._failure = self._failure or find_problem()
        if self._failure:
            raise RuntimeError(self._failure)
