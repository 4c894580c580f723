"""The patterns that find the rows of a query for which a spatial function cannot be computed.

Theory of operation. An evaluation cannot tell by itself whether such a row matters: a FILTER may run before the join
that excludes the row, and afterwards the row is gone. So a second query with the same patterns looks for it:

    ?v a :Van ; :at ?p FILTER(geof:sfWithin(?p, ?yard))
    ?v a :Van ; :at ?p FILTER(REASON || geof:sfWithin(?p, ?yard)) BIND(REASON AS ?problem) FILTER(BOUND(?problem))

REASON is a call of Python that says why `geof:sfWithin` has no value, and fails if it has one. It respects the IF,
COALESCE, `&&` and `||` around the call. Whatever could lose the row *because of* the missing value is relaxed:

- A variable is *tainted* if its value depends on a spatial function. A FILTER or a MINUS that reads one is left out.
- A sub-SELECT with a spatial function becomes a group, without its grouping and its LIMIT. Its hidden variables get
  new names.
- An EXISTS or a MINUS with a spatial function is left out. It gets a pattern of its own, in which it is joined.

All reasons are computed last, where the variables of all groups are visible. A nested group binds a flag, so that its
reasons apply only to the rows that have passed through it.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator
from itertools import pairwise

from pyoxigraph import NamedNode

from triplewire.broker.sparql import tree
from triplewire.broker.sparql.parser import ParsedSparql, unused_variable_names
from triplewire.broker.sparql.tree import Expression, FunctionCall, GroupGraphPattern, Select

from .calls import NAMES_BY_IRI

PROBLEM_VARIABLE = "triplewire_problem"

_NO_VALUE = "COALESCE( )"
_CHOOSING_AGGREGATES = frozenset({"MIN", "MAX", "SAMPLE"})
# `geof:getSRID` has a value for every reference system, so that a query can exclude those that are not supported.
_FAILING_IRIS = frozenset(iri for iri, name in NAMES_BY_IRI.items() if name != "getSRID")


def list_problem_patterns(parsed: ParsedSparql[Select], reason_function: NamedNode) -> list[str]:
    """Return groups whose solutions are the rows that a query cannot evaluate, with the reason in `PROBLEM_VARIABLE`.

    The list is empty if the query has no spatial function. `reason_function` is one of `calls.REASON_FUNCTIONS`.
    """
    select = parsed.syntax_tree
    negations = [
        node.group_pattern
        for node in tree.walk(select, services=False)
        if isinstance(node, tree.Exists | tree.Minus) and is_spatial(node)
    ]
    patterns = (_PatternWriter(parsed, reason_function, joined).write(select) for joined in (None, *negations))
    return list(filter(None, patterns))


def format_reason(parsed: ParsedSparql[object], expression: Expression, reason_function: NamedNode) -> str:
    """Return an expression for the reason why a spatial call in another one fails, or an empty string without one."""
    return _PatternWriter(parsed, reason_function, None).write_reason(expression)


def is_spatial(root: tree.TreeNode) -> bool:
    """Check whether a part of a query calls a spatial function that can fail."""
    nodes = tree.walk(root, services=False)
    return any(isinstance(node, FunctionCall) and node.name in _FAILING_IRIS for node in nodes)


def _format_has_value(expression: str) -> str:
    return f"COALESCE( IF( ISIRI( {expression} ) , true , true ) , false )"


def _format_first(reasons: Iterable[str]) -> str:
    """Return an expression for the first of some reasons that has a value. An empty text stands for none."""
    texts = list(filter(None, reasons))
    return f"COALESCE( {' , '.join(texts)} )" if len(texts) > 1 else "".join(texts)


def _format_if(condition: str, reason: str) -> str:
    return reason and f"IF( {condition} , {reason} , {_NO_VALUE} )"


class _PatternWriter:
    """The writer of one pattern, in which the EXISTS or MINUS with the group `joined` is a join."""

    def __init__(
        self, parsed: ParsedSparql[object], reason_function: NamedNode, joined: GroupGraphPattern | None
    ) -> None:
        self._parsed = parsed
        self._reason_function = reason_function
        self._joined = joined
        self._new_names = unused_variable_names("triplewire_", parsed.variable_names())
        self._new_names_by_token: dict[str, str] = {}  # of the sub-SELECT that is being written
        self._tainted: set[str] = set()
        self._reasons: list[str] = []

    def write(self, select: Select) -> str:
        """Return the pattern, or an empty string if it would have no reason."""
        reasons: list[str] = []
        content = self._write_select(select, reasons)
        if not (reason := _format_first([*self._reasons, *reasons])):
            return ""
        return f"{{ {{ {content} }} BIND( {reason} AS ?{PROBLEM_VARIABLE} ) FILTER( BOUND( ?{PROBLEM_VARIABLE} ) ) }}"

    # --- patterns -----------------------------------------------------------------------------------------------

    def _write_select(self, select: Select, reasons: list[str]) -> str:
        """Return the content of a group for a query, and add the reasons of its own expressions to `reasons`."""
        parts = [f"{{ {self._write_content(select.written_where, reasons)} }}"]
        if select.has_trailing_values and isinstance(block := select.where.elements[-1], tree.Values):
            parts.append(self._copy(block.start_offset, block.end_offset))
        bound = tree.variables_in_scope(select.where)
        for column in [*select.group_by, *select.columns]:
            if isinstance(column, tree.Column) and column.expression is not None and column.variable not in bound:
                parts.append(self._write_bind(column.expression, column.variable))
                bound.add(column.variable)
        for expression in select.expressions_outside_where:
            reasons.append(self.write_reason(expression))
            parts += (self._write_if_joined(group, reasons) for group in expression.exists_patterns)
        return " ".join(parts)

    def _write_sub_select(self, select: Select, group: GroupGraphPattern, reasons: list[str]) -> str:
        outer_names = self._new_names_by_token
        columns = {f"?{name}" for name in tree.variables_in_scope(select)}
        hidden = {
            token for token in self._list_tokens(group.start_offset, group.end_offset) if token[0] == "?"
        } - columns
        self._new_names_by_token = outer_names | {token: f"?{next(self._new_names)}" for token in sorted(hidden)}
        content = self._write_select(select, reasons)
        self._new_names_by_token = outer_names
        return content

    def _write_nested_group(self, group: GroupGraphPattern) -> str:
        reasons: list[str] = []
        content = self._write_content(group, reasons)
        if reason := _format_first(reasons):
            flag = f"?{next(self._new_names)}"
            self._reasons.append(_format_if(f"BOUND( {flag} )", reason))
            content += f" BIND( true AS {flag} )"
        return f"{{ {content} }}"

    def _write_content(self, group: GroupGraphPattern, reasons: list[str]) -> str:
        """Return a group without its braces, and add the reasons of its own expressions to `reasons`."""
        if group.elements and isinstance(first := group.elements[0], tree.SubSelect):
            if is_spatial(first):
                return self._write_sub_select(first.select, group, reasons)
            return self._copy(group.start_offset, group.end_offset)
        parts = []
        bound: set[str] = set()
        spans = pairwise([*group.element_start_offsets, group.end_offset - 1])
        for element, span in zip(group.elements, spans, strict=False):
            if not isinstance(element, tree.Filter):
                parts.append(self._write_element(element, span, bound, reasons))
                bound |= tree.variables_in_scope(element)
        for element in group.elements:  # a FILTER can read the variables that later elements taint
            if isinstance(element, tree.Filter):
                reasons.append(self.write_reason(element.expression))
                parts += map(self._write_filter, element.expression.conjuncts())
            if isinstance(element, tree.Filter | tree.Bind):
                parts += (self._write_if_joined(inner, reasons) for inner in element.expression.exists_patterns)
        return " ".join(parts)

    def _write_element(
        self, element: tree.GroupElement, span: tuple[int, int], bound: set[str], reasons: list[str]
    ) -> str:
        """Write an element other than a FILTER. `bound` has the variables of the elements before it."""
        match element:
            case tree.Bind(expression, variable):
                reasons.append(self.write_reason(expression))
                return self._write_bind(expression, variable)
            case tree.Minus(group) if is_spatial(group) or self._reads_tainted(*span):
                return self._write_if_joined(group, reasons)
            case tree.OptionalPattern(group) if is_spatial(group) or self._reads_tainted(*span):
                text = f"OPTIONAL {self._write_nested_group(group)}"
                self._tainted.update(self._rename(f"?{name}") for name in tree.variables_in_scope(group) - bound)
                return text
            case tree.UnionPattern(branches) if is_spatial(element):
                return " UNION ".join(map(self._write_nested_group, branches))
            case tree.Lateral(group) if is_spatial(group):
                return f"LATERAL {self._write_nested_group(group)}"
            case tree.NamedGraphPattern(_, group) if is_spatial(group):
                return f"{self._copy(span[0], group.start_offset)} {self._write_nested_group(group)}"
        return self._copy(*span).removesuffix(" .") + " ."

    def _write_if_joined(self, group: GroupGraphPattern, reasons: list[str]) -> str:
        """Return the content of an EXISTS or a MINUS that is or has the joined one, or else an empty string."""
        if self._joined is not None and group.start_offset <= self._joined.start_offset < group.end_offset:
            return self._write_content(group, reasons)
        return ""

    def _write_bind(self, expression: Expression, variable: str) -> str:
        name = self._rename(f"?{variable}")
        is_aggregate = not tree.AGGREGATES.isdisjoint(expression.called_function_names)
        if (
            is_aggregate
            or is_spatial(expression)
            or self._reads_tainted(expression.start_offset, expression.end_offset)
        ):
            self._tainted.add(name)
        return f"BIND( {self._write_value(expression)} AS {name} )"

    def _write_filter(self, condition: Expression) -> str:
        has_spatial_exists = any(map(is_spatial, condition.exists_patterns))
        if has_spatial_exists or self._reads_tainted(condition.start_offset, condition.end_offset):
            return ""
        value = self._write_value(condition)
        if reason := self.write_reason(condition):
            return f"FILTER( {value} || {_format_has_value(reason)} )"
        return f"FILTER{value}"

    # --- expressions --------------------------------------------------------------------------------------------

    def write_reason(self, expression: Expression) -> str:
        """Return an expression for the reason why a call in another one fails, or an empty string if it has no call."""
        reasons = list(map(self.write_reason, expression.children))
        is_failing_call = isinstance(expression, FunctionCall) and expression.name in _FAILING_IRIS
        if not (is_failing_call or any(reasons)):
            return ""
        values = list(map(self._write_value, expression.children))
        match expression:
            case FunctionCall(name, _) if is_failing_call:
                arguments = " , ".join([f'"{NAMES_BY_IRI[name]}"', *values])
                fails = f"! {_format_has_value(self._write_value(expression))}"
                reasons.append(_format_if(fails, f"{self._reason_function} ( {arguments} )"))
            case FunctionCall("IF", [_, _, _]):
                reasons[1:] = _format_if(values[0], reasons[1]), _format_if(f"! {values[0]}", reasons[2])
            case FunctionCall("COALESCE", _):
                for index in range(1, len(reasons)):
                    earlier = _format_first(values[:index])
                    reasons[index] = _format_if(f"! {_format_has_value(earlier)}", reasons[index])
            case tree.BinaryOperationChain(["&&" | "||" as operator, *_], _):
                # An operand without a reason of its own can decide the result.
                if others := [value for value, reason in zip(values, reasons, strict=True) if not reason]:
                    is_open = f"{'!' * (operator == '||')} ( {f' {operator} '.join(others)} )"
                    return _format_if(f"COALESCE( {is_open} , true )", _format_first(reasons))
        return _format_first(reasons)

    def _write_value(self, expression: Expression) -> str:
        """Return an expression in brackets, for a single row: an aggregate becomes its argument, or fails."""
        pieces: list[str] = []
        position = expression.start_offset
        for aggregate in _list_aggregates(expression):
            is_choice = aggregate.name in _CHOOSING_AGGREGATES
            value = self._write_value(aggregate.arguments[0]) if is_choice else _NO_VALUE
            pieces += (self._copy(position, aggregate.start_offset), value)
            position = aggregate.end_offset
        return f"( {' '.join(pieces)} {self._copy(position, expression.end_offset)} )"

    # --- tokens -------------------------------------------------------------------------------------------------

    def _reads_tainted(self, start: int, end: int) -> bool:
        return not self._tainted.isdisjoint(map(self._rename, self._list_tokens(start, end)))

    def _copy(self, start: int, end: int) -> str:
        return " ".join(map(self._rename, self._list_tokens(start, end)))

    def _rename(self, token: str) -> str:
        if token.startswith("_:"):  # a label must not occur in two blocks of triples, and an EXISTS can be repeated
            return f"?triplewire_blank_{token[2:].encode().hex()}"
        return self._new_names_by_token.get(token, token)

    def _list_tokens(self, start: int, end: int) -> list[str]:
        offsets = self._parsed.token_start_offsets
        tokens = self._parsed.normalized_token_texts[bisect_left(offsets, start) : bisect_left(offsets, end)]
        return [f"?{token[1:]}" if token[0] == "$" else token for token in tokens if token]


def _list_aggregates(expression: Expression) -> Iterator[FunctionCall]:
    """Yield the outermost aggregates of an expression, from left to right."""
    if isinstance(expression, FunctionCall) and expression.name in tree.AGGREGATES:
        yield expression
    else:
        for child in expression.children:
            yield from _list_aggregates(child)
