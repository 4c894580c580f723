"""The recipes by which Oxigraph computes with wrapped literals and long numbers.

Theory of operation. `workarounds.operands` finds on the parser's tree which operands need a value, and marks each with
a recipe (see `markers`). A store that has neither kind of literal only drops the markers. Any other applies the recipes
for the kinds that it has. For `?v > 51`, that gives about

    IF(STRSTARTS(STR(DATATYPE(?v)), "urn:x-triplewire:wrapped:"), xsd:integer(STR(?v)), ?v) > 51

Variables are converted in SPARQL, which is ten times as fast as a call of Python. Long numbers and the results of
functions are rare, and are left to `functions`. MIN and MAX must return the term itself, because queries join on it.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable
from enum import StrEnum, auto
from functools import lru_cache, partial

from pyoxigraph import BlankNode, Literal, NamedNode

from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xsd import EXACT_NUMBER_DATATYPES, RANGE_BY_DATATYPE

from . import functions
from .geometries import format_irregularity_test, format_line_test, format_test_of_new_geometry
from .literals import GEOMETRY_KINDS, NUMBER_AND_TIME_KINDS, WRAPPER_PREFIX, LiteralKinds
from .markers import apply_recipes, format_start_marker, split_at_markers
from .texts import wrap_constants

# The empty graphs by which a store remembers its kinds of literals. No request can name a blank node.
MARKER_GRAPHS = {
    LiteralKinds.WRAPPED: BlankNode("triplewire-has-wrapped-literals"),
    LiteralKinds.LONG: BlankNode("triplewire-has-long-numbers"),
    LiteralKinds.IRREGULAR_GEOMETRY: BlankNode("triplewire-has-irregular-geometries"),
    LiteralKinds.LINE: BlankNode("triplewire-has-lines"),
}


class Recipe(StrEnum):
    """The name of a rewrite. The comments give an example of its parts."""

    VARIABLE_VALUE = auto()  # `?v`; a long number is rounded
    VARIABLE_BASE = auto()  # `?v`; a long number keeps its digits
    VALUE = auto()  # `f(?v)`
    BASE = auto()  # `f(?v)`
    EQUALITY = auto()  # `?a`, `IN (`, `?b`, `,`, `?c`, `)`
    EQUALITY_WITHOUT_COPIES = auto()
    SORT_KEY = auto()  # `DESC`, `( ?v )`
    VARIABLE_EXTREME = auto()  # `MIN(`, `?v`, `)`
    VARIABLE_DATATYPE = auto()  # `DATATYPE(`, `?v`, `)`
    SUM = auto()  # `AVG(`, `?v`, `)`
    CALL = auto()  # `SUM( DISTINCT`, `?v`, `)`; a Python function takes over
    STRDT = auto()  # the same, for a call that may create a literal of either kind
    LONG_RESULT = auto()  # `xsd:integer(?v)`, which may create a long number
    GRAPH = auto()  # no text; the name is followed by a variable, as in `graph:?g`
    SERVICE = auto()  # `SERVICE <iri> { … }`, whose constants must not be wrapped
    REGULAR_GEOMETRIES = auto()  # `geof:distance(`, `?a`, `,`, `?b`, `, ?unit)`; it fails for an irregular geometry
    AT_MOST_ONE_LINE = auto()  # the same, and it also fails for two lines
    NO_LINE = auto()  # the same, and it also fails for any line
    GEOMETRY_RESULT = auto()  # `geof:union(?a, ?b)`, which may create any geometry


_WRAPPED, _LONG = LiteralKinds.WRAPPED, LiteralKinds.LONG
_CREATED_KINDS = {
    Recipe.STRDT: _WRAPPED | _LONG,
    Recipe.LONG_RESULT: _LONG,
    Recipe.SERVICE: _WRAPPED | _LONG | GEOMETRY_KINDS,
}
# For each guard, the operator that combines the tests of its operands for lines.
_LINE_OPERATORS: dict[str, str] = {Recipe.REGULAR_GEOMETRIES: "", Recipe.AT_MOST_ONE_LINE: "&&", Recipe.NO_LINE: "||"}
_SERVICE_MARKER = format_start_marker(Recipe.SERVICE)
_MARKERS_TEXT = ", ".join(f'BNODE("{graph.value}")' for graph in MARKER_GRAPHS.values())


def _format_bound_lookup(index: int) -> str:
    """Write a template for the lower or the upper bound of a wrapped integer, from a table like `#byte127#int…#`."""
    table = ""
    for datatype, bounds in RANGE_BY_DATATYPE.items():
        bound = bounds[index]
        table += f"#{datatype.removeprefix(XSD)}{str(bound).upper() if math.isinf(bound) else bound}"
    return f'<{XSD}double>(STRBEFORE(STRAFTER("{table}#", STRAFTER(STR(DATATYPE({{0}})), "XMLSchema")), "#"))'


_INTEGER = f"<{XSD}integer>(STR({{0}}))"
_IS_WRAPPED = f'STRSTARTS(STR(DATATYPE({{0}})), "{WRAPPER_PREFIX}{XSD}")'
# An integer outside its type's range stays wrapped, and so is no number. An xsd:long is only wrapped within its range.
_UNWRAPPED = (
    f'IF(STRENDS(STR(DATATYPE({{0}})), "Stamp"), <{XSD}dateTime>(STR({{0}})), '
    f"IF(sameTerm(DATATYPE({{0}}), <{WRAPPER_PREFIX}{XSD}long>) || "
    f"{_INTEGER} >= {_format_bound_lookup(0)} && {_INTEGER} <= {_format_bound_lookup(1)}, {_INTEGER}, {{0}}))"
)
_IS_LONG = f"!ISNUMERIC({{0}}) && CONTAINS({Literal(' '.join(sorted(EXACT_NUMBER_DATATYPES)))}, STR(DATATYPE({{0}})))"
_DATATYPE = (
    f'IF(STRSTARTS(STR(DATATYPE({{0}})), "{WRAPPER_PREFIX}"), '
    f'IRI(STRAFTER(STR(DATATYPE({{0}})), "{WRAPPER_PREFIX}")), DATATYPE({{0}}))'
)
# Terms that lose against every literal. The function that chooses for MIN ignores a triple term.
_LOSERS = {"MAX": "<urn:x>", "MIN": "TRIPLE(<urn:x>, <urn:x>, 0)"}


def prepare_text(sparql: str, kinds: LiteralKinds) -> tuple[str, LiteralKinds]:
    """Wrap the constants of a query or an update, and apply its recipes for a store that has these kinds of literals.

    Return the new text, and the kinds of numbers and times that the store has, or the text has, computes or fetches.
    """
    if _SERVICE_MARKER in sparql:
        pieces = split_at_markers(sparql)
        for index in range(0, len(pieces), 2):
            if not index or pieces[index - 1] != Recipe.SERVICE:
                pieces[index], _ = wrap_constants(pieces[index])
    else:
        sparql, text_kinds = wrap_constants(sparql)
        pieces = split_at_markers(sparql)
        if text_kinds:
            kinds |= text_kinds
    for recipe in _CREATED_KINDS.keys() & pieces[1::2]:
        kinds |= _CREATED_KINDS[Recipe(recipe)]
    has_guard = not _LINE_OPERATORS.keys().isdisjoint(pieces[1::2])
    creating_text = sparql if has_guard and ("STRDT" in sparql or Recipe.GEOMETRY_RESULT in pieces) else ""
    if not (kinds or creating_text):
        return "".join(pieces[::2]), kinds
    return apply_recipes(pieces, partial(_apply_recipe, kinds, creating_text)), kinds & NUMBER_AND_TIME_KINDS


def _apply_recipe(kinds: LiteralKinds, creating_text: str, recipe: str, parts: list[str]) -> str:
    """Apply one recipe. `creating_text` is the whole text if that can create geometries, and otherwise empty."""
    name, _, variable = recipe.partition(":")
    if name in _LINE_OPERATORS:
        return _guard_geometries(kinds, creating_text, _LINE_OPERATORS[name], parts)
    if name == Recipe.GRAPH:
        return f"FILTER(COALESCE({variable} NOT IN ({_MARKERS_TEXT}), true))"
    if name not in _RECIPES:
        return "".join(parts)
    needed_kinds, rewrite = _RECIPES[name]
    return rewrite(kinds, *parts) if kinds & needed_kinds else "".join(parts)


@lru_cache(maxsize=1024)
def _convert_variable(function: NamedNode, kinds: LiteralKinds, variable: str) -> str:
    value = variable
    if _LONG in kinds and function == functions.VALUE_FUNCTION:
        value = f"IF({_IS_LONG.format(variable)}, {function}({variable}), {value})"
    if _WRAPPED in kinds:
        value = f"IF({_IS_WRAPPED.format(variable)}, {_UNWRAPPED.format(variable)}, {value})"
    # DATATYPE fails for any term but a literal.
    return f"( COALESCE({value}, IF(ISTRIPLE({variable}), {function}({variable}), {variable})) )"


def _convert_result(function: NamedNode, _: LiteralKinds, expression: str) -> str:
    return f"( {function}({expression}) )"


def _compare_in_python(_: LiteralKinds, operand: str, operator: str, *rest: str) -> str:
    entries = ", ".join(f"COALESCE({entry}, {functions.SKIPPED_VALUE})" for entry in rest[::2])
    negation = "!" if operator.lstrip().startswith(("!", "NOT")) else ""
    return f"( {negation}{functions.MEMBERSHIP_FUNCTION}({operand}, {entries}) )"


def _compare(kinds: LiteralKinds, *parts: str) -> str:
    """Let Python decide an equality where Oxigraph fails, as it does for a long number and any other number."""
    return f"COALESCE({''.join(parts)}, {_compare_in_python(kinds, *parts)})"


def _sort(kinds: LiteralKinds, direction: str, variable: str) -> str:
    key = f"{direction} {_convert_variable(functions.VALUE_FUNCTION, kinds, variable)}"
    if _LONG not in kinds:
        return key
    # This further key orders the long numbers that are equal once they are rounded.
    long_key, other_key = f"{functions.EXACT_KEY_FUNCTION}({variable})", functions.ROUNDED_KEY
    return f"{key} {direction}(COALESCE(IF({_IS_LONG.format(variable)}, {long_key}, {other_key}), {other_key}))"


def _find_extreme(kinds: LiteralKinds, opening: str, variable: str, _: str) -> str:
    """Write MIN or MAX so that Python sees only the literals that Oxigraph cannot order."""
    name = _get_function_name(opening)
    tests = [_IS_WRAPPED] * (_WRAPPED in kinds) + [_IS_LONG] * (_LONG in kinds)
    needs_care = f"COALESCE({' || '.join(tests).format(variable)}, ISTRIPLE({variable}), false)"
    plain = f"{name}(IF({needs_care}, {_LOSERS[name]}, {variable}))"
    other = f"{functions.REPLACEMENTS[name]}(IF({needs_care}, {variable}, {functions.SKIPPED_VALUE}))"
    return f"COALESCE({functions.CHOICE_FUNCTIONS[name]}({other}, {plain}), {plain})"


def _call_python(_: LiteralKinds, opening: str, arguments: str, closing: str) -> str:
    """Let a call use a Python function. DISTINCT is dropped, because Oxigraph has none for custom aggregates."""
    return f"{functions.REPLACEMENTS[_get_function_name(opening)]}({arguments}{closing}"


def _get_function_name(opening: str) -> str:
    return opening.partition("(")[0].strip()


def _guard_geometries(kinds: LiteralKinds, creating_text: str, line_operator: str, parts: list[str]) -> str:
    """Let a spatial function fail where its value can be wrong."""
    operands = parts[1::2]
    created = [operand for operand in operands if creating_text and _may_be_created(operand.strip(), creating_text)]
    if LiteralKinds.IRREGULAR_GEOMETRY in kinds:
        tests = [format_irregularity_test(*operands)]
    else:
        tests = list(map(format_test_of_new_geometry, created))
    possible_lines = operands if LiteralKinds.LINE in kinds else created
    if (line_operator == "||" and possible_lines) or (line_operator == "&&" and possible_lines == operands):
        tests.append(f" {line_operator} ".join(map(format_line_test, possible_lines)))
    call = "".join(parts)
    return f"IF({' || '.join(tests)}, COALESCE(), {call})" if tests else call


def _may_be_created(operand: str, sparql: str) -> bool:
    """Return False for a constant, and for a variable that no expression assigns."""
    if re.fullmatch(r"[?$]\w+", operand):
        return re.search(rf"\bAS [?$]{operand[1:]}\b", sparql) is not None
    return not operand.startswith(('"', "'"))


_ANY = _WRAPPED | _LONG
# For each recipe, the kinds of literals that need it, and the function that takes the store's kinds and the parts.
_RECIPES: dict[str, tuple[LiteralKinds, Callable[..., str]]] = {
    Recipe.VARIABLE_VALUE: (_ANY, partial(_convert_variable, functions.VALUE_FUNCTION)),
    Recipe.VARIABLE_BASE: (_WRAPPED, partial(_convert_variable, functions.BASE_FUNCTION)),
    Recipe.VALUE: (_ANY, partial(_convert_result, functions.VALUE_FUNCTION)),
    Recipe.BASE: (_WRAPPED, partial(_convert_result, functions.BASE_FUNCTION)),
    Recipe.EQUALITY: (_LONG, _compare),
    Recipe.EQUALITY_WITHOUT_COPIES: (_LONG, _compare_in_python),
    Recipe.SORT_KEY: (_ANY, _sort),
    Recipe.VARIABLE_EXTREME: (_ANY, _find_extreme),
    Recipe.VARIABLE_DATATYPE: (_WRAPPED, lambda _, _opening, variable, _closing: _DATATYPE.format(variable)),
    Recipe.SUM: (_LONG, lambda _, opening, value, _closing: functions.format_sum(_get_function_name(opening), value)),
    Recipe.CALL: (_ANY, _call_python),
    Recipe.STRDT: (_ANY, _call_python),
}
