"""The translation of expressions for Oxigraph, which whole queries and `rows` share."""

from __future__ import annotations

from collections.abc import Sequence

from triplewire.broker.sparql import placeholders
from triplewire.broker.sparql.now import format_now_literal
from triplewire.broker.sparql.parser import ParsedSparql, SparqlTextRewriter
from triplewire.broker.sparql.tree import Expression, FunctionCall, Select, TreeNode, walk
from triplewire.broker.sparql.workarounds import casts, functions, long_lists, products, regex
from triplewire.broker.sparql.workarounds.blank_nodes import BlankNodeRewriter
from triplewire.broker.sparql.workarounds.columns import SelectAliasInliner
from triplewire.broker.sparql.workarounds.copies import OperandCopier
from triplewire.broker.sparql.workarounds.now_comparisons import InstantRewriter
from triplewire.broker.sparql.workarounds.operands import OperandMarker
from triplewire.broker.sparql.workarounds.time_arithmetic import DateTimeSumRewriter

from .durations import rewrite_duration_aggregate
from .string_sums import StringSumRewriter
from .table import FUNCTIONS

NOW_PLACEHOLDER = f"<{placeholders.IRI_NAMESPACE}now>"


def replace_now(query: Select, rewriter: SparqlTextRewriter) -> None:
    """Replace each call of NOW() with `NOW_PLACEHOLDER`."""
    for node in walk(query):
        if isinstance(node, FunctionCall) and node.name == "NOW":
            rewriter.replace_expression(node, NOW_PLACEHOLDER)


def fill_in_now(text: str, now_ns: int) -> str:
    """Give NOW() its value in a translation, in nanoseconds since 1970. With 0, Oxigraph reads the clock."""
    if NOW_PLACEHOLDER not in text:
        return text
    return text.replace(NOW_PLACEHOLDER, format_now_literal(now_ns) if now_ns else "NOW()")


class ExpressionRewriter:
    """The rewrites of the expressions among `nodes`, in the order in which they must be applied."""

    def __init__(
        self,
        parsed: ParsedSparql[Select],
        nodes: Sequence[TreeNode],
        rewriter: SparqlTextRewriter,
        blank_nodes: BlankNodeRewriter,
    ) -> None:
        self._rewriter = rewriter
        self._blank_nodes = blank_nodes
        self._copier = OperandCopier(rewriter)
        self._operands = OperandMarker(nodes, rewriter)
        self._instants = InstantRewriter(nodes, rewriter, self._copier)
        self._rewritten: set[Expression] = set()
        self._columns = SelectAliasInliner(parsed, rewriter, self._copier)
        self._string_sums = StringSumRewriter(nodes, self._copier)
        self._sums = DateTimeSumRewriter(nodes, self._copier, self._string_sums.string_sums)

    def rewrite(self, node: Expression) -> None:
        """Rewrite an expression whose operands are rewritten already."""
        if node in self._rewritten:
            return
        self._rewritten.add(node)
        for prerequisite in self._instants.list_prerequisites(node):
            self.rewrite(prerequisite)
        rewriter, copier = self._rewriter, self._copier
        copier.visit(node)
        self._columns.replace_alias_with_expression(node)
        if not long_lists.rewrite_long_in_list(node, rewriter):
            self._operands.mark_operation(node)
        self._sums.rewrite_if_time_sum(node, self._instants.list_conversions(node))
        self._string_sums.rewrite(node)
        _rewrite_call(node, copier)
        products.rewrite_product(node, copier)
        rewrite_duration_aggregate(node, copier)
        casts.rewrite_cast(node, copier, self._operands.get_conversion(node))
        regex.rewrite_regex(node, copier)
        self._blank_nodes.rewrite_call(node)
        functions.rewrite_count(node, copier)
        functions.rewrite_group_concat(node, copier)
        functions.rewrite_empty_in_list(node, rewriter)
        self._operands.mark_operand(node)
        self._instants.rewrite(node)


def _rewrite_call(call: Expression, copier: OperandCopier) -> None:
    """Translate a call as the table says. One with the wrong number of arguments stays, so that Oxigraph refuses it."""
    if not isinstance(call, FunctionCall) or (function := FUNCTIONS.get(call.name)) is None:
        return
    if function.rewrite is not None:
        function.rewrite(call, copier)
    elif function.implementation is not None and len(call.arguments) in function.arities:
        fields = " , ".join(f"{{{index}}}" for index in range(len(call.arguments)))
        copier.rewrite(call, f"{function.internal_iri} ( {fields} )", call.arguments)
