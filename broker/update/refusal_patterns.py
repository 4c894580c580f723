"""The rewriting of a refusal's pattern, so that no call passes because a comparison has failed.

A FILTER drops a solution if its expression has an error (SPARQL 1.1 Query, 17.2), so a rule that looks for a conflict
would find none. An error has one of two causes. An *absence* is a variable that OPTIONAL or UNION leaves unbound, and
is normal. A *failure* is an operation that has no result although its operands have values.

So a pattern has two versions. In the *certain* one, all errors drop their solution. In the *possible* one, a failure
keeps its solution, except under a negation such as NOT EXISTS, where dropping it is what favors a match. If only the
possible version matches, the rule cannot decide.

Both versions compare dates by their calendar days, because `xsd:date(NOW())` has a zone and most other dates have none.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from triplewire.broker.errors import QueryTooComplex
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.parser import ParsedSparql, SparqlTextRewriter
from triplewire.broker.values.namespaces import XSD

_DATE = f"<{XSD}date>"
_TIME_TYPES = (_DATE, f"<{XSD}dateTime>", f"<{XSD}dateTimeStamp>", f"<{XSD}time>")
_FUNCTIONS_WITH_TIME_RESULTS = {*_TIME_TYPES, "NOW", "ADJUST", "STRDT", "IF", "COALESCE", "MIN", "MAX", "SAMPLE"}
_ERROR = "COALESCE()"
# The value of an assignment that has failed. Its datatype is unknown, so a comparison with it fails too.
_FAILED_VALUE = '"failed"^^<urn:triplewire:failure>'
_MAX_COPIED_CHARS = 2_000_000  # nested copies grow exponentially


class PatternVersions(NamedTuple):
    """The texts of a pattern's two versions. They are equal if nothing in the pattern can fail."""

    certain: str
    possible: str
    is_monotone: bool  # each certain match is a possible one too


def rewrite_pattern(parsed: ParsedSparql[object], pattern: tree.GroupGraphPattern) -> PatternVersions:
    """Return both versions of a pattern. Raise `QueryTooComplex` if they would be too long."""
    rewriter = _PatternRewriter(parsed, pattern)
    for node in tree.walk(pattern):
        rewriter.rewrite_time_comparison(node)
    certain = rewriter.text_of(pattern)
    rewriter = _PatternRewriter(parsed, pattern)
    rewriter.let_failures_match(pattern, is_negated=False)
    return PatternVersions(certain, rewriter.text_of(pattern), _is_monotone(pattern))


def find_negated_optional_variables(pattern: tree.GroupGraphPattern) -> set[str]:
    """Return the variables with which a pattern negates an OPTIONAL, through !BOUND, whose condition can fail.

    The possible version does not know of that negation, so it can miss a match that depends on a failure.
    """
    optional_variables: set[str] = set()
    negated_variables: set[str] = set()
    for node in tree.walk(pattern):
        match node:
            case tree.OptionalPattern(group):
                if any(isinstance(each, tree.Filter) and _can_fail(each.expression) for each in tree.walk(group)):
                    optional_variables |= tree.variables_in_scope(group)
            case tree.Filter(expression):
                negated_variables.update(_list_variables_tested_as_unbound(expression, is_negated=False))
    return optional_variables & negated_variables


def _list_variables_tested_as_unbound(expression: tree.Expression, *, is_negated: bool) -> Iterator[str]:
    match expression:
        case tree.FunctionCall("BOUND") if is_negated:
            yield from expression.variables
        case tree.UnaryOperation("!"):
            is_negated = not is_negated
    for child in expression.children:
        yield from _list_variables_tested_as_unbound(child, is_negated=is_negated)


class _PatternRewriter(SparqlTextRewriter):
    """The editor of one version. It edits the children of a node first, because the node's new text copies theirs."""

    def __init__(self, parsed: ParsedSparql[object], pattern: tree.GroupGraphPattern) -> None:
        super().__init__(parsed)
        self._guarded_variables = _find_guarded_variables(pattern)
        self._copied_chars = 0
        # Two copies of an EXISTS cannot share the label of a blank node, but they can share a variable.
        exists_nodes = [node for node in tree.walk(pattern) if isinstance(node, tree.Exists)]
        for offset, text in zip(parsed.token_start_offsets, parsed.normalized_token_texts, strict=True):
            if text.startswith("_:") and any(node.start_offset < offset < node.end_offset for node in exists_nodes):
                self.replace(offset, offset + 1, f"?blank_{text.encode().hex()}")

    def rewrite_time_comparison(self, node: tree.TreeNode) -> None:
        match node:
            case tree.BinaryOperationChain([operator], [left, right]) if operator in tree.COMPARISONS:
                if _may_be_time(left) and _may_be_time(right):
                    text = _format_time_comparison(self._copy(left), operator, self._copy(right))
                    self.replace_expression(node, text)

    def let_failures_match(self, node: tree.TreeNode, *, is_negated: bool) -> None:
        match node:
            case tree.Minus() | tree.Exists(is_negated=True) | tree.UnaryOperation("!"):
                is_negated = not is_negated
        for child in tree.children_of(node):
            self.let_failures_match(child, is_negated=is_negated)
        self.rewrite_time_comparison(node)
        match node:
            case tree.Filter(expression) if not is_negated:
                self._rewrite_conditions([expression])
            case tree.Bind(expression, variable) if variable not in self._guarded_variables:
                self._rewrite_assignment(expression)
            case tree.Select():
                for column in node.columns_and_named_group_keys:
                    if column.expression is not None:
                        self._rewrite_assignment(column.expression)
                if not is_negated:
                    self._rewrite_conditions(node.having)

    def _rewrite_conditions(self, conditions: Iterable[tree.Expression]) -> None:
        for condition in conditions:
            for conjunct in filter(_can_fail, condition.conjuncts()):
                is_failure = self._format_is_failure(conjunct)
                self.replace_expression(conjunct, f"COALESCE(IF({self.text_of(conjunct)}, true, false), {is_failure})")

    def _rewrite_assignment(self, expression: tree.Expression) -> None:
        """Keep a failed assignment from leaving its variable unbound, which would look like an absence."""
        fallback = f"IF({self._format_is_failure(expression)}, {_FAILED_VALUE}, {_ERROR})"
        self.replace_expression(expression, f"COALESCE({self.text_of(expression)}, {fallback})")

    def _format_is_failure(self, expression: tree.Expression, *, is_negated: bool = False) -> str:
        """Write a condition that says, if the expression has an error, whether that is a failure and no absence."""
        match expression:
            case tree.Variable(name):
                return f"BOUND(?{name})"
            case tree.UnaryOperation("!", operand):
                return self._format_is_failure(operand, is_negated=not is_negated)
            case tree.BinaryOperationChain(["&&" | "||" as operator, *_], operands):
                # One absence rules out a conjunction, but not a disjunction. Only operands with an error count.
                is_conjunction = (operator == "&&") != is_negated
                neutral = "true" if is_conjunction else "false"
                parts = []
                for operand in filter(_can_fail, operands):
                    is_failure = self._format_is_failure(operand, is_negated=is_negated)
                    parts.append(f"COALESCE(IF({self._copy(operand)}, {neutral}, {neutral}), {is_failure})")
                return _join("&&" if is_conjunction else "||", parts)
        parts = [self._format_is_failure(child) for child in expression.children]
        match expression:
            case tree.FunctionCall("COALESCE"):
                return _join("||", parts)
            case tree.FunctionCall("IF", [condition, _, _]):
                return f"COALESCE(IF({self._copy(condition)}, {parts[1]}, {parts[2]}), {parts[0]})"
            case tree.FunctionCall("BOUND" | "COUNT"):
                return "true"
            case tree.FunctionCall(name) if name in tree.AGGREGATES:
                return f"(SUM(IF({parts[0]}, 1, 0)) > 0)"
        return _join("&&", parts)

    def _copy(self, expression: tree.Expression) -> str:
        text = self.text_of(expression)
        self._copied_chars += len(text)
        if self._copied_chars > _MAX_COPIED_CHARS:
            raise QueryTooComplex("a pattern of `refuse` nests its conditions too deeply; use BIND for the inner ones")
        return text


def _format_time_comparison(left: str, operator: str, right: str) -> str:
    """Write a comparison that goes by the calendar for two dates, and for a date and a time on another day."""
    comparison = f"{left} {operator} {right}"
    if operator in {"=", "!="}:
        # Oxigraph calls two times unequal if it cannot order them.
        are_times = f"COALESCE(ISLITERAL(CONCAT(TZ({left}), TZ({right}))), false)"
        comparison = f"IF({are_times}, ({left} <= {right} && {left} >= {right}) {operator} true, {comparison})"
    left_day, right_day = (f"{_DATE}(SUBSTR(STR({operand}), 1, 10))" for operand in (left, right))
    datatypes = f"DATATYPE({left}), DATATYPE({right})"
    do_days_decide = f"{_DATE} IN ({datatypes}) && (SAMETERM({datatypes}) || {left_day} != {right_day})"
    return f"COALESCE(IF({do_days_decide}, {left_day} {operator} {right_day}, {_ERROR}), {comparison})"


def _join(operator: str, conditions: Iterable[str]) -> str:
    text = f" {operator} ".join(dict.fromkeys(conditions))
    return f"({text})" if text else "true"


def _may_be_time(expression: tree.Expression) -> bool:
    match expression:
        case tree.Term(constant):
            return constant.language_or_datatype_suffix.endswith(_TIME_TYPES)
        case tree.FunctionCall(name):
            return name in _FUNCTIONS_WITH_TIME_RESULTS
        case tree.BinaryOperationChain(operators):
            return operators[0] in {"+", "-"}
    return isinstance(expression, tree.Variable)


def _can_fail(condition: tree.Expression) -> bool:
    match condition:
        case tree.Exists() | tree.FunctionCall("BOUND"):
            return False
        case tree.UnaryOperation("!") | tree.BinaryOperationChain(["&&" | "||", *_]):
            return any(map(_can_fail, condition.children))
        case tree.BinaryOperationChain(["=" | "!="], [tree.Variable(), tree.Term(constant)]):
            return constant.kind is not tree.TermKind.IRI
    return True


def _is_monotone(pattern: tree.GroupGraphPattern) -> bool:
    """Check whether only the outermost group has expressions, and only in filters. A failure then only adds matches."""
    for node in tree.walk(pattern):
        if isinstance(node, tree.Bind | tree.Select):
            return False
        if isinstance(node, tree.Filter) and node not in pattern.elements:
            return False
    return True


def _find_guarded_variables(pattern: tree.GroupGraphPattern) -> set[str]:
    """Return the variables for which the pattern itself says, with BOUND or COALESCE, what a lack of a value means."""
    variables: set[str] = set()
    for node in tree.walk(pattern):
        if isinstance(node, tree.FunctionCall) and node.name in {"BOUND", "COALESCE"}:
            variables |= node.variables
    return variables
