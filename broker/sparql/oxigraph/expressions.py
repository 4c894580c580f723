"""The rewrite after which Oxigraph computes with wrapped literals and long numbers.

Theory of operation. An operand that needs a value is replaced if it can be such a literal. For `?v > 51`, that is about

    IF(STRSTARTS(STR(DATATYPE(?v)), "urn:x-triplewire:wrapped:"), xsd:integer(STR(?v)), ?v) > 51

Variables are converted in SPARQL, which is ten times as fast as a call of Python. Long numbers and the results of
functions are rare, and are left to `functions`. MIN and MAX must return the term itself, because queries join on it.

The input is the text that Oxigraph would otherwise get, with its constants wrapped. It has full IRIs, and keywords in
upper case. The rewrite is cached by that text's *skeleton*, in which two control characters stand for each constant.
Every edit keeps these gaps and their order.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import lru_cache

from pyoxigraph import BlankNode, Literal, NamedNode

from triplewire.broker.errors import RequestError
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.lexer import IRI_REGEX, STRING_REGEX
from triplewire.broker.sparql.parser import parse_query_or_where_clauses
from triplewire.broker.values.long_numbers import MIN_LONG_NUMBER_CHARS
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xsd import BASE_BY_DERIVED_DATATYPE, EXACT_NUMBER_DATATYPES

from . import functions
from .literals import WRAPPER_PREFIX, LiteralKinds

# The empty graphs by which a store remembers its kinds of literals. No request can name a blank node.
MARKER_GRAPHS = {
    LiteralKinds.WRAPPED: BlankNode("triplewire-has-wrapped-literals"),
    LiteralKinds.LONG: BlankNode("triplewire-has-long-numbers"),
}

_MAX_CACHED_SKELETON_CHARS = 32 * 1024
_TERM_REGEX = (
    rf"{STRING_REGEX}|\^\^{IRI_REGEX}|{IRI_REGEX}"
    r"|(?:(?<=[ (,])|(?<=[ (,]-))[0-9]++(?:\.[0-9]++)?(?:[eE][+-]?[0-9]++)?(?=[ ),])"
)
_VALUES_REGEX = rf"""\bVALUES\s*+(?:\([^(){{}}]*+\)|\?\w++)\s*+\{{(?>[^}}"'<]++|{IRI_REGEX}|<|{STRING_REGEX})*+\}}"""
_TERM_PATTERN = re.compile(f"({_TERM_REGEX})", re.DOTALL)
_TERM_OR_VALUES_PATTERN = re.compile(f"({_TERM_REGEX}|{_VALUES_REGEX})", re.DOTALL)
_LONG_DIGITS_PATTERN = re.compile(f"[0-9]{{{MIN_LONG_NUMBER_CHARS}}}")
_NEGATIVE_LONG_NUMBER_PATTERN = re.compile(f"-[0-9.]{{{MIN_LONG_NUMBER_CHARS},}}")
_NUMBER_TOKEN_PATTERN = re.compile(r"""["']*+[-+.0-9]++["']*+""")
_GAPS_BY_FIRST_CHARACTER = {'"': "\1\1", "'": "\1\1", "<": "\2\3", "V": "VALUES () {\5\5}"}
_NUMBER_GAP = "\4\4"
_GAPS_TO_EXAMPLES = str.maketrans("\1\2\3\4\5", '"<>0 ')
_GAP_PATTERN = re.compile(r"\x01\x01|\x02\x03|\x04\x04|VALUES \(\) \{\x05\x05\}")
_KEPT_IRI_PREFIXES = ("^^", f"<{XSD}", f"<{WRAPPER_PREFIX}")

_VALUE_FUNCTIONS = frozenset(
    """ABS ADJUST CEIL DAY FLOOR HOURS ISNUMERIC MINUTES MONTH ROUND SECONDS SUBSTR TIMEZONE TZ YEAR""".split()  # noqa: SIM905
)
_TERM_RETURNING_FUNCTIONS = frozenset({"MIN", "MAX", "SAMPLE", "OBJECT", "STRDT", "TRIPLE"})
_WRAPPED_SUFFIX = f"^^<{WRAPPER_PREFIX}"
_IS_WRAPPED = f'STRSTARTS(STR(DATATYPE({{0}})), "{WRAPPER_PREFIX}{XSD}")'
_UNWRAPPED = f"COALESCE(<{XSD}integer>(STR({{0}})), <{XSD}dateTime>(STR({{0}})))"
_IS_LONG = f"!ISNUMERIC({{0}}) && CONTAINS({Literal(' '.join(sorted(EXACT_NUMBER_DATATYPES)))}, STR(DATATYPE({{0}})))"
_DATATYPE = (
    f'IF(STRSTARTS(STR(DATATYPE({{0}})), "{WRAPPER_PREFIX}"), '
    f'IRI(STRAFTER(STR(DATATYPE({{0}})), "{WRAPPER_PREFIX}")), DATATYPE({{0}}))'
)
# Terms that lose against every literal. The function that chooses for MIN ignores a triple term.
_LOSERS = {"MAX": "<urn:x>", "MIN": "TRIPLE(<urn:x>, <urn:x>, 0)"}
_MARKERS_TEXT = ", ".join(f'BNODE("{graph.value}")' for graph in MARKER_GRAPHS.values())


def rewrite_expressions(sparql: str, kinds: LiteralKinds, *, is_update: bool = False) -> tuple[str, LiteralKinds]:
    """Rewrite a query or an update for a store and constants that have these kinds of literals.

    Return the new text, and `kinds` with those that the text can compute or fetch.

    Raises:
        SyntaxError: The text is invalid, or nested too deeply.
    """
    if not (kinds or "STRDT" in sparql or "SERVICE" in sparql):
        return sparql, kinds
    # The constants of a SERVICE are unwrapped again, also in its VALUES.
    pieces = (_TERM_PATTERN if "SERVICE" in sparql else _TERM_OR_VALUES_PATTERN).split(sparql)
    constants = []
    for index in range(1, len(pieces), 2):
        token = pieces[index]
        if not _must_keep(token):
            constants.append(token)
            pieces[index] = _GAPS_BY_FIRST_CHARACTER.get(token[0], _NUMBER_GAP)
    skeleton = "".join(pieces)
    rewrite = _rewrite_skeleton if len(skeleton) <= _MAX_CACHED_SKELETON_CHARS else _rewrite_skeleton.__wrapped__
    fragments, kinds = rewrite(skeleton, kinds, is_update)
    pieces = [""] * (len(fragments) + len(constants))
    pieces[::2] = fragments
    pieces[1::2] = constants
    return "".join(pieces), kinds


def _must_keep(token: str) -> bool:
    """Check whether the rewrite depends on a constant."""
    if len(token) < MIN_LONG_NUMBER_CHARS:
        return token.startswith("^^")
    return token.startswith(_KEPT_IRI_PREFIXES) or _NUMBER_TOKEN_PATTERN.fullmatch(token) is not None


@lru_cache(maxsize=512)
def _rewrite_skeleton(skeleton: str, kinds: LiteralKinds, is_update: bool) -> tuple[list[str], LiteralKinds]:
    """Return the pieces of the rewritten text before, between and after the gaps, and all kinds of literals."""
    try:
        roots = parse_query_or_where_clauses(skeleton.translate(_GAPS_TO_EXAMPLES), update=is_update)
    except RequestError as error:
        raise SyntaxError(error.description) from error
    nodes = [node for root in roots for node in tree.walk(root, services=False)]
    for node in nodes:
        kinds |= _find_created_kinds(node)
    rewriter = _Rewriter(skeleton, kinds)
    for node in nodes if kinds else ():
        rewriter.visit(node)
    return _GAP_PATTERN.split(rewriter.build_text()), kinds


def _find_created_kinds(node: tree.TreeNode) -> LiteralKinds:
    """Return the kinds of literals that a node can bring into a query."""
    match node:
        case tree.FunctionCall("STRDT", [_, datatype]) if not _is_plain_datatype(datatype):
            return LiteralKinds.WRAPPED | LiteralKinds.LONG
        case tree.FunctionCall("STRDT", [_, tree.Term(iri)]) if iri.text[1:-1] in EXACT_NUMBER_DATATYPES:
            return LiteralKinds.LONG
        case tree.Service():
            return LiteralKinds.LONG
    return LiteralKinds.NONE


class _Rewriter:
    """A collector of the edits of one skeleton. Visit each node after its children."""

    def __init__(self, skeleton: str, kinds: LiteralKinds) -> None:
        self._skeleton = skeleton
        self._has_wrapped = LiteralKinds.WRAPPED in kinds
        self._has_long = LiteralKinds.LONG in kinds
        self._replacements: dict[int, tuple[int, str]] = {}  # the end and the new text, by the start
        self._openings: dict[int, str] = {}
        self._closings: dict[int, str] = {}

    def visit(self, node: tree.TreeNode) -> None:  # noqa: C901 - a table of cases
        """Rewrite a node's own operands."""
        match node:
            case tree.Filter(condition) | tree.FunctionCall("IF", [condition, *_]) | tree.UnaryOperation(_, condition):
                self._convert([condition], functions.VALUE_FUNCTION)
            case tree.BinaryOperationChain(["=" | "!="], operands) | tree.FunctionCall("IN" | "NOT IN", operands):
                if not (_is_iri(operands[0]) or all(map(_is_iri, operands[1:]))):
                    self._convert(operands, functions.IDENTITY_FUNCTION)
            case tree.BinaryOperationChain(["*" | "/", *_], operands):
                self._convert(operands, functions.BASE_FUNCTION)  # `workarounds.products` has all digits
            case tree.BinaryOperationChain(_, operands):
                self._convert(operands, functions.VALUE_FUNCTION)
            case tree.FunctionCall():
                self._visit_call(node)
            case tree.Term(constant) if self._has_long and _NEGATIVE_LONG_NUMBER_PATTERN.fullmatch(constant.text):
                # Oxigraph would take the sign for an operator, which fails.
                self._replace(node, f'"{constant.text}"^^<{XSD}{"decimal" if "." in constant.text else "integer"}>')
            case tree.Select():
                self._visit_select(node)
            case tree.NamedGraphPattern(str(variable), group) if not _needs_quad(group):
                self._close(group.end_offset, f" FILTER(COALESCE(?{variable} NOT IN ({_MARKERS_TEXT}), true))")
            case tree.Service():
                self._unwrap_constants(node.start_offset, node.group_pattern.end_offset)

    def build_text(self) -> str:
        """Apply the edits."""
        pieces: list[str] = []
        position = 0
        for offset in sorted({*self._replacements, *self._openings, *self._closings}):
            end, text = self._replacements.get(offset, (offset, ""))
            pieces += (self._skeleton[position:offset], self._closings.get(offset, ""), self._openings.get(offset, ""))
            pieces.append(text)
            position = end
        return "".join([*pieces, self._skeleton[position:]])

    def _visit_select(self, select: tree.Select) -> None:
        self._convert(select.having, functions.VALUE_FUNCTION)
        for key in select.order_by:
            self._convert_sort_key(key)

    def _visit_call(self, call: tree.FunctionCall) -> None:
        match call:
            case tree.FunctionCall("MIN" | "MAX" as name, [tree.Variable(variable)]):
                self._replace(call, self._format_extreme(name, f"?{variable}"))
            case tree.FunctionCall("MIN" | "MAX" as name, [argument]) if self._may_need_care(argument):
                self._rename(call, functions.AGGREGATES_BY_NAME[name])
            case tree.FunctionCall("SUM" | "AVG" as name, [argument], True) if self._may_need_care(argument):
                self._rename(call, functions.AGGREGATES_BY_NAME[name])
            case tree.FunctionCall("SUM" | "AVG", arguments):
                self._convert(arguments, functions.SUMMAND_FUNCTION)
            case tree.FunctionCall("DATATYPE", [tree.Variable(variable)]) if self._has_wrapped:
                self._replace(call, _DATATYPE.format(f"?{variable}"))
            case tree.FunctionCall("DATATYPE", [argument]) if self._has_wrapped and self._may_need_care(argument):
                self._rename(call, functions.DATATYPE_FUNCTION)
            case tree.FunctionCall("STRDT", [_, datatype]) if not _is_plain_datatype(datatype):
                self._rename(call, functions.STRDT_FUNCTION)
            case tree.FunctionCall(name, arguments) if name in _VALUE_FUNCTIONS or _is_cast_of_value(name):
                self._convert(arguments, functions.VALUE_FUNCTION)

    def _convert(self, operands: Iterable[tree.Expression], function: NamedNode) -> None:
        """Replace the operands with their values. `function` computes those that SPARQL cannot."""
        for source in _list_sources(operands):
            if isinstance(source, tree.Variable):
                self._replace(source, self._format_value(f"?{source.name}", function))
            elif not self._may_need_care(source):
                continue
            elif isinstance(source, tree.Term) and f"{_WRAPPED_SUFFIX}{XSD}" in source.constant.text:
                self._unwrap_constants(source.start_offset, source.end_offset)
            else:
                self._open(source.start_offset, f"( {function}(")
                self._close(source.end_offset, ") )")

    def _convert_sort_key(self, key: tree.SortKey) -> None:
        self._convert([key.expression], functions.VALUE_FUNCTION)
        if self._has_long and isinstance(key.expression, tree.Variable):
            variable = f"?{key.expression.name}"
            # This further key orders the long numbers that are equal once they are rounded.
            long_key, other_key = f"{functions.EXACT_KEY_FUNCTION}({variable})", functions.ROUNDED_KEY
            exact_key = f"COALESCE(IF({_IS_LONG.format(variable)}, {long_key}, {other_key}), {other_key})"
            self._close(key.expression.end_offset, f" {'DESC' if key.descending else 'ASC'}({exact_key})")

    def _format_value(self, variable: str, function: NamedNode) -> str:
        value = variable
        if self._has_long and function != functions.BASE_FUNCTION:
            value = f"IF({_IS_LONG.format(variable)}, {function}({variable}), {value})"
        if self._has_wrapped:
            value = f"IF({_IS_WRAPPED.format(variable)}, {_UNWRAPPED.format(variable)}, {value})"
        # DATATYPE fails for any term but a literal.
        return f"COALESCE({value}, IF(ISTRIPLE({variable}), {function}({variable}), {variable}))"

    def _format_extreme(self, name: str, variable: str) -> str:
        """Write MIN or MAX so that Python sees only the literals that Oxigraph cannot order."""
        tests = [_IS_WRAPPED] * self._has_wrapped + [_IS_LONG] * self._has_long
        needs_care = f"COALESCE({' || '.join(tests).format(variable)}, ISTRIPLE({variable}), false)"
        plain = f"{name}(IF({needs_care}, {_LOSERS[name]}, {variable}))"
        aggregate = functions.AGGREGATES_BY_NAME[name]
        other = f"{aggregate}(IF({needs_care}, {variable}, {functions.SKIPPED_VALUE}))"
        return f"COALESCE({functions.CHOICE_FUNCTIONS[name]}({other}, {plain}), {plain})"

    def _may_need_care(self, expression: tree.Expression) -> bool:
        """Check whether the value of an expression can be a wrapped literal or a long number."""
        for source in _list_sources([expression]):
            match source:
                case tree.Variable():
                    return True
                case tree.Term(constant) if constant.kind is not tree.TermKind.IRI:
                    is_long = self._has_long and _LONG_DIGITS_PATTERN.search(constant.text)
                    if is_long or _WRAPPED_SUFFIX in constant.text:
                        return True
                case tree.FunctionCall(name) if name in _TERM_RETURNING_FUNCTIONS or _is_custom_function(name):
                    return True
        return False

    def _replace(self, expression: tree.Expression, text: str) -> None:
        self._replacements[expression.start_offset] = expression.end_offset, f"( {text} )"

    def _unwrap_constants(self, start: int, end: int) -> None:
        self._replacements[start] = end, self._skeleton[start:end].replace(_WRAPPED_SUFFIX, "^^<")

    def _rename(self, call: tree.FunctionCall, function: NamedNode) -> None:
        """Let a call use another function. DISTINCT is removed, because Oxigraph has none for custom aggregates."""
        start = self._skeleton.index(call.name, call.start_offset)  # after any brackets
        self._replacements[start] = call.arguments[0].start_offset, f"{function}( "

    def _open(self, offset: int, text: str) -> None:
        self._openings[offset] = text + self._openings.get(offset, "")

    def _close(self, offset: int, text: str) -> None:
        self._closings[offset] = self._closings.get(offset, "") + text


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


def _is_iri(expression: tree.Expression) -> bool:
    return isinstance(expression, tree.Term) and expression.constant.kind is tree.TermKind.IRI


def _is_custom_function(name: str) -> bool:
    return name.startswith("<") and not name.startswith(f"<{XSD}")


def _is_cast_of_value(name: str) -> bool:
    return name.startswith(f"<{XSD}") and name != f"<{XSD}string>"


def _is_plain_datatype(expression: tree.Expression) -> bool:
    """Check whether an expression is the IRI of a datatype whose literals are never wrapped."""
    if not (isinstance(expression, tree.Term) and _is_iri(expression)):
        return False
    iri = expression.constant.text[1:-1]
    return iri not in BASE_BY_DERIVED_DATATYPE and not iri.startswith(WRAPPER_PREFIX)


def _needs_quad(group: tree.GroupGraphPattern) -> bool:
    """Check whether a group certainly has no match in an empty graph."""
    blocks = (element for element in group.elements if isinstance(element, tree.TriplesBlock))
    return any(tree.path_always_matches_quad(path) for block in blocks for _, path, _ in block.triple_patterns)
