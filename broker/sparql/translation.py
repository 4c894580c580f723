"""The translation of a query into the text that Oxigraph evaluates.

Every query and every WHERE clause passes through here once on its way to Oxigraph. The result is the normal spelling
(see `parser`), with the `workarounds` applied, and with the patterns inside EXISTS joined from what is bound
(`ordering`). Each rewrite preserves the meaning that the standard gives the text.

The result may call Python functions, so evaluate it with `workarounds.evaluation`, and never send it to an endpoint.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import lru_cache

from triplewire.broker.errors import SparqlSyntaxError

from . import placeholders
from .now import format_now_literal
from .ordering import order_exists_patterns
from .parser import ParsedSparql, SparqlTextRewriter, parse_query
from .prologue import Prologue
from .shapes import SparqlTextShape, split_into_shape_and_constants
from .tree import BinaryOperationChain, Expression, FunctionCall, Select, Term, TreeNode, walk
from .workarounds.blank_nodes import BlankNodeRewriter
from .workarounds.columns import SelectAliasInliner, expand_select_star
from .workarounds.copies import CopyCounts
from .workarounds.functions import rewrite_empty_in_list, rewrite_group_concat
from .workarounds.products import rewrite_product
from .workarounds.time_arithmetic import DateTimeSumRewriter

_NOW_PLACEHOLDER = f"<{placeholders.IRI_NAMESPACE}now>"
_VALUES_PLACEHOLDER = f"<{placeholders.IRI_NAMESPACE}values>"


@dataclass(frozen=True, slots=True)
class TranslatedQuery:
    """A query translated for Oxigraph, with placeholders for the current time and for a VALUES block."""

    text_with_placeholders: str

    @property
    def calls_now_function(self) -> bool:
        """Whether the query calls NOW()."""
        return _NOW_PLACEHOLDER in self.text_with_placeholders

    def build_text(self, now: int = 0, values: str = "") -> str:
        """Build the SPARQL text for Oxigraph, with the value of NOW() and a VALUES block filled in.

        Args:
            now: The value of NOW(), in nanoseconds since 1970. With 0, Oxigraph reads the clock.
            values: A VALUES block to put at the start of the WHERE clause.
        """
        text = self.text_with_placeholders
        if _NOW_PLACEHOLDER in text:
            text = text.replace(_NOW_PLACEHOLDER, format_now_literal(now) if now else "NOW()")
        return text.replace(_VALUES_PLACEHOLDER, values)


def translate_query_for_oxigraph(sparql: str, defaults: Prologue) -> TranslatedQuery:
    """Rewrite a query into a normalized, equivalent text that avoids Oxigraph's known bugs.

    The query must have passed the complexity limits of `guard`. `defaults` must come from `Prologue.get_cached`.

    Raises:
        SparqlSyntaxError: The text is not a query.
        QueryTooComplex: See `parse_query`.
    """
    shaped = split_into_shape_and_constants(sparql, defaults)
    parts = None if shaped is None else _translate_query_shape(shaped[0], defaults)
    if shaped is None or parts is None:
        return TranslatedQuery(_apply_oxigraph_workarounds(parse_query(sparql, defaults)))
    return TranslatedQuery(placeholders.fill_in_constants(parts, shaped[1]))


def translate_pattern_for_oxigraph(pattern: str) -> str:
    """Rewrite a group graph pattern with full IRIs, such as an update's WHERE clause, to avoid Oxigraph's bugs."""
    return translate_query_for_oxigraph(f"ASK {pattern}", Prologue.get_cached()).build_text().removeprefix("ASK ")


@lru_cache(maxsize=1024)
def _translate_query_shape(
    query_shape: SparqlTextShape, defaults: Prologue
) -> placeholders.TextsAndConstantIndexes | None:
    """Rewrite a query for Oxigraph with gaps for its constants, so that similar queries reuse the result.

    Return None if the client's own text is needed, as it is to locate a syntax error.
    """
    try:
        parsed = parse_query(query_shape.build_example_text(), defaults, query_shape.constant_indexes_by_offset())
        if any(map(_starts_inside_placeholder, walk(parsed.syntax_tree))):
            return None
        return placeholders.split_at_constants(_apply_oxigraph_workarounds(parsed))
    except SparqlSyntaxError:
        return None


def _starts_inside_placeholder(node: TreeNode) -> bool:
    """Check for the product in `?a -2 * ?b`, which cannot be rewritten because `-2` is one placeholder."""
    match node:
        case BinaryOperationChain(_, [Term(constant), *_]):
            return not constant.text
    return False


def _apply_oxigraph_workarounds(parsed: ParsedSparql[Select]) -> str:
    rewriter = SparqlTextRewriter(parsed)
    order_exists_patterns(parsed, rewriter)
    expand_select_star(parsed, rewriter)
    for node in walk(parsed.syntax_tree):
        if isinstance(node, FunctionCall) and node.name == "NOW":
            rewriter.replace_expression(node, _NOW_PLACEHOLDER)
    nodes = list(walk(parsed.syntax_tree, services=False))  # another endpoint evaluates those, and needs no workarounds
    copies = CopyCounts()
    columns = SelectAliasInliner(parsed, rewriter, copies)
    sums = DateTimeSumRewriter(rewriter, copies)
    blank_nodes = BlankNodeRewriter(parsed, rewriter)
    for node in nodes:
        blank_nodes.bind_shared_seeds(node)
    for node in nodes:
        if isinstance(node, Expression):
            copies.inherit_from_operands(node)
            columns.replace_alias_with_expression(node)
            sums.rewrite_if_time_sum(node)
            rewrite_product(node, rewriter, copies)
            blank_nodes.rewrite_call(node)
            rewrite_group_concat(node, rewriter, copies)
            rewrite_empty_in_list(node, rewriter)
    if parsed.syntax_tree.where_body_start_offset:
        rewriter.insert_after(parsed.syntax_tree.where_body_start_offset - 1, _VALUES_PLACEHOLDER)
    return rewriter.text()
