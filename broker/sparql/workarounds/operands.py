"""The workaround for operands that may be derived literals or long numbers, with which Oxigraph cannot compute.

Only the store that evaluates a translation knows whether it has such literals. So this module finds the operands and
calls that would then need care, and marks each with a recipe of `oxigraph.expressions`. An operand is marked before
other workarounds copy it into their templates, so those templates compute with its value.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence

from triplewire.broker.sparql import tree
from triplewire.broker.sparql.oxigraph.expressions import Recipe
from triplewire.broker.sparql.oxigraph.literals import WRAPPER_PREFIX, is_wrapped_datatype
from triplewire.broker.sparql.oxigraph.markers import (
    END_MARKER,
    NEXT_MARKER,
    add_markers,
    format_start_marker,
    split_at_markers,
)
from triplewire.broker.sparql.parser import SparqlTextRewriter
from triplewire.broker.values.long_numbers import MIN_LONG_NUMBER_CHARS
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xsd import (
    BASE_BY_DERIVED_DATATYPE,
    EXACT_NUMBER_DATATYPES,
    RANGE_BY_DATATYPE,
    XSD_DATATYPE_NAMES,
)

from .casts import format_range_test, is_integer_cast, unescape_iri
from .copies import forbids_copies
from .now_comparisons import INSTANT_FUNCTION

_VALUE_FUNCTIONS = frozenset(
    """ABS ADJUST CEIL DAY FLOOR HOURS ISNUMERIC MINUTES MONTH ROUND SECONDS SUBSTR TIMEZONE TZ YEAR""".split()  # noqa: SIM905
) | {INSTANT_FUNCTION}
_TERM_RETURNING_FUNCTIONS = frozenset({"MIN", "MAX", "SAMPLE", "OBJECT", "STRDT", "TRIPLE"})
_VARIABLE_RECIPES = {Recipe.VALUE: Recipe.VARIABLE_VALUE, Recipe.BASE: Recipe.VARIABLE_BASE}
_LONG_DIGITS_PATTERN = re.compile(f"[0-9]{{{MIN_LONG_NUMBER_CHARS}}}")
_NEGATIVE_LONG_NUMBER_PATTERN = re.compile(f"-[0-9.]{{{MIN_LONG_NUMBER_CHARS},}}")
_LONG_NUMBER_TOKEN_PATTERN = re.compile(f"""["']*+[-+.0-9]{{{MIN_LONG_NUMBER_CHARS},}}+["']*+""")
_DATATYPE_ENDINGS = tuple(f"#{name}>" for name in XSD_DATATYPE_NAMES)


def may_be_long_number_or_datatype(constant: str) -> bool:
    """Check whether a constant, as the client wrote it, may be a long number, a datatype or the IRI of a cast."""
    if constant[0] == "<":
        return constant.endswith(_DATATYPE_ENDINGS) or "\\" in constant or WRAPPER_PREFIX in constant
    return len(constant) >= MIN_LONG_NUMBER_CHARS and _LONG_NUMBER_TOKEN_PATTERN.fullmatch(constant) is not None


def spell_constant(text: str) -> str:
    """Return a constant for use in an expression. Oxigraph would take the sign of a long number for an operator."""
    if _NEGATIVE_LONG_NUMBER_PATTERN.fullmatch(text):
        return f'"{text}"^^<{XSD}{"decimal" if "." in text else "integer"}>'
    return text


def is_variable_text(text: str) -> bool:
    """Check whether the text of a variable still is one, and no other workaround has put an expression in its place."""
    plain = "".join(split_at_markers(text)[::2]).strip("() ")
    return plain.startswith(("?", "$")) and " " not in plain


class OperandMarker:
    """A marker of the operands among `nodes`.

    For each expression in the order of `tree.walk`, call `mark_operation`, then the other workarounds, and then
    `mark_operand`.
    """

    def __init__(self, nodes: Iterable[tree.TreeNode], rewriter: SparqlTextRewriter) -> None:
        self._rewriter = rewriter
        self._conversions: dict[tree.Expression, Recipe] = {}
        self._sort_keys: dict[tree.Expression, tree.SortKey] = {}
        for node in nodes:
            operands, conversion = _find_converted_operands(node)
            self._conversions.update(dict.fromkeys(_list_sources(operands), conversion))
            if isinstance(node, tree.Select):
                self._sort_keys.update((key.expression, key) for key in node.order_by)

    def get_conversion(self, expression: tree.Expression) -> Recipe | None:
        """Return `Recipe.VALUE` or `Recipe.BASE` if only the value of an expression is used, and not its term."""
        return self._conversions.get(expression)

    def mark_operation(self, expression: tree.Expression) -> None:
        """Mark a call or an equality that needs more than the values of its operands."""
        match expression:
            case tree.FunctionCall("MIN" | "MAX" | "DATATYPE" as name, [argument]) if _may_need_care(argument):
                for_variable = Recipe.VARIABLE_DATATYPE if name == "DATATYPE" else Recipe.VARIABLE_EXTREME
                self._mark_call(expression, for_variable if self._is_variable(argument) else Recipe.CALL)
            case tree.FunctionCall("SUM" | "AVG", [argument], distinct) if _may_need_care(argument):
                if distinct or _can_copy(argument):
                    self._mark_call(expression, Recipe.CALL if distinct else Recipe.SUM)
            case tree.FunctionCall("STRDT", [_, datatype]):
                iri = _get_iri(datatype)
                if iri is None or is_wrapped_datatype(iri):
                    self._mark_call(expression, Recipe.STRDT)
                elif iri in EXACT_NUMBER_DATATYPES:
                    self._mark_call(expression, Recipe.LONG_RESULT)
            case tree.Term(constant) if (text := spell_constant(constant.text)) != constant.text:
                self._rewriter.replace_expression(expression, text)
            case _ if any(map(_may_need_care, operands := _list_equality_operands(expression))):
                recipe = Recipe.EQUALITY if all(map(_can_copy, operands)) else Recipe.EQUALITY_WITHOUT_COPIES
                self._mark_equality(expression, recipe)

    def mark_operand(self, expression: tree.Expression) -> None:
        """Let an expression give its value in place of its term, if that is what its place needs."""
        conversion = self._conversions.get(expression)
        if conversion is None or is_integer_cast(expression) or not _is_unusual_source(expression):
            return  # `casts` writes the conversion itself
        rewriter = self._rewriter
        start, end = expression.start_offset, expression.end_offset
        text = rewriter.text_of(expression)
        if isinstance(expression, tree.Term) and _is_short_derived_literal(expression.constant):
            rewriter.replace_expression(expression, _format_base_constant(expression.constant))
        elif not isinstance(expression, tree.Variable):
            rewriter.replace(start, end, add_markers(conversion, text))
        elif key := self._sort_keys.get(expression):  # also the name of a column, which ORDER BY may use
            direction = rewriter.text_between(key.start_offset, start)
            rewriter.replace(key.start_offset, end, add_markers(Recipe.SORT_KEY, direction, text))
        else:
            rewriter.replace(
                start, end, add_markers(_VARIABLE_RECIPES[conversion] if is_variable_text(text) else conversion, text)
            )

    def _is_variable(self, expression: tree.Expression) -> bool:
        return isinstance(expression, tree.Variable) and is_variable_text(self._rewriter.text_of(expression))

    def _mark_call(self, call: tree.FunctionCall, recipe: Recipe) -> None:
        """Mark a call's opening, arguments and closing. The arguments keep their offsets, for other workarounds."""
        rewriter = self._rewriter
        first, last = call.arguments[0].start_offset, call.arguments[-1].end_offset
        brackets, name, opening = rewriter.text_between(call.start_offset, first).partition(call.name)
        rewriter.replace(
            call.start_offset, first, f"{brackets}( {format_start_marker(recipe)}{name}{opening}{NEXT_MARKER}"
        )
        closing = rewriter.text_between(last, call.end_offset)
        rewriter.replace(last, call.end_offset, f"{NEXT_MARKER}){END_MARKER}{closing}")

    def _mark_equality(self, expression: tree.Expression, recipe: Recipe) -> None:
        operand, *entries = map(self._rewriter.text_of, expression.children)
        if isinstance(expression, tree.BinaryOperationChain):
            text = add_markers(recipe, operand, f" {expression.operators[0]} ", *entries)
        else:
            assert isinstance(expression, tree.FunctionCall)
            text = format_membership(operand, entries, expression.name, recipe)
        self._rewriter.replace_expression(expression, text)


def hide_marker_graphs(group: tree.GroupGraphPattern, rewriter: SparqlTextRewriter) -> None:
    """Keep each `GRAPH ?g` of a group from matching the empty graphs in which a store records its kinds of literals."""
    for element in group.elements:
        match element:
            case tree.NamedGraphPattern(str(name), inner) if not _needs_quad(inner):
                rewriter.enclose_content(group, "", add_markers(f"{Recipe.GRAPH}:?{name}"))


def format_membership(
    operand: str, entries: Sequence[str], operator: str = "IN", recipe: Recipe = Recipe.EQUALITY
) -> str:
    """Write IN or NOT IN with at least one entry, so that it also compares long numbers."""
    parts = [part for entry in entries for part in (entry, " , ")]
    return add_markers(recipe, operand, f" {operator} ( ", *parts[:-1], " )")


def _find_converted_operands(node: tree.TreeNode) -> tuple[Sequence[tree.Expression], Recipe]:
    """Return the operands of which a node needs only the values, and the recipe that gives those."""
    match node:
        case tree.Filter(condition) | tree.FunctionCall("IF", [condition, *_]) | tree.UnaryOperation(_, condition):
            return [condition], Recipe.VALUE
        case tree.BinaryOperationChain(["=" | "!="]) | tree.FunctionCall("IN" | "NOT IN"):
            return _list_equality_operands(node), Recipe.BASE  # long numbers are often IDs, and must not be rounded
        case tree.BinaryOperationChain([operator, *_], operands):
            return operands, Recipe.BASE if operator in "*/" else Recipe.VALUE  # `products` uses all digits
        case tree.FunctionCall(_, arguments) if is_integer_cast(node):
            return arguments, Recipe.BASE
        case tree.FunctionCall("SUM" | "AVG", arguments, False):
            return arguments, Recipe.VALUE
        case tree.FunctionCall(name, arguments) if name in _VALUE_FUNCTIONS or _is_cast_of_value(name):
            return arguments, Recipe.VALUE
        case tree.Select():
            return [*node.having, *(key.expression for key in node.order_by)], Recipe.VALUE
    return (), Recipe.VALUE


def _list_equality_operands(expression: tree.Expression) -> Sequence[tree.Expression]:
    """Return the operands of `=`, `!=`, IN or NOT IN, unless one side has only IRIs."""
    match expression:
        case tree.BinaryOperationChain(["=" | "!="], operands) | tree.FunctionCall("IN" | "NOT IN", operands):
            if _get_iri(operands[0]) is None and not all(map(_get_iri, operands[1:])):
                return operands
    return ()


def _list_sources(expressions: Iterable[tree.Expression]) -> list[tree.Expression]:
    """List the parts of which the expressions return one unchanged, through IF and COALESCE."""
    sources = []
    pending = list(expressions)
    while pending:
        match expression := pending.pop():
            case tree.FunctionCall("IF", [_, *branches]) | tree.FunctionCall("COALESCE", [*branches]):
                pending += branches
            case _:
                sources.append(expression)
    return sources


def _may_need_care(expression: tree.Expression) -> bool:
    """Check whether the value of an expression can be a derived literal or a long number."""
    return any(map(_is_unusual_source, _list_sources([expression])))


def _is_unusual_source(source: tree.Expression) -> bool:
    match source:
        case tree.Term(constant) if constant.kind is not tree.TermKind.IRI:
            is_long = constant.placeholder_index is None and _LONG_DIGITS_PATTERN.search(constant.text)
            return bool(is_long) or is_wrapped_datatype(_get_datatype(constant))
        case tree.FunctionCall(name) if name not in _VALUE_FUNCTIONS:
            return name in _TERM_RETURNING_FUNCTIONS or source.is_extension_function or is_integer_cast(source)
    return isinstance(source, tree.Variable)


def _can_copy(expression: tree.Expression) -> bool:
    """Check whether a recipe may repeat an operand. Repeats of equalities within equalities would multiply."""
    return not any(forbids_copies(part) or _list_equality_operands(part) for part in expression.subexpressions())


def _is_short_derived_literal(constant: tree.Constant) -> bool:
    return _get_datatype(constant) in BASE_BY_DERIVED_DATATYPE and not _LONG_DIGITS_PATTERN.search(constant.text)


def _format_base_constant(constant: tree.Constant) -> str:
    """Write a derived literal in its base datatype. The text may be a placeholder, so Oxigraph tests the range."""
    datatype = _get_datatype(constant)
    string = constant.text.removesuffix(constant.language_or_datatype_suffix)
    base = f"{string}^^<{BASE_BY_DERIVED_DATATYPE[datatype]}>"
    if datatype not in RANGE_BY_DATATYPE:
        return base
    return f"IF( COALESCE( {format_range_test(base, datatype)} , false ) , {base} , {constant.text} )"


def _get_datatype(constant: tree.Constant) -> str:
    return unescape_iri(constant.language_or_datatype_suffix)[3:-1]


def _get_iri(expression: tree.Expression) -> str | None:
    if isinstance(expression, tree.Term) and expression.constant.kind is tree.TermKind.IRI:
        return unescape_iri(expression.constant.text)[1:-1]
    return None


def _is_cast_of_value(name: str) -> bool:
    name = unescape_iri(name)
    return name.startswith(f"<{XSD}") and name != f"<{XSD}string>"


def _needs_quad(group: tree.GroupGraphPattern) -> bool:
    """Check whether a group certainly has no match in an empty graph."""
    blocks = (element for element in group.elements if isinstance(element, tree.TriplesBlock))
    return any(tree.path_always_matches_quad(path) for block in blocks for _, path, _ in block.triple_patterns)
