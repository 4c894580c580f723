"""The translation of a query into the text that Oxigraph evaluates.

Every query and every WHERE clause passes through here once on its way to Oxigraph. The result is the normal spelling
(see `parser`), with the `workarounds` applied, and with joins that start from what is known (`lookups`). Each rewrite
preserves the meaning that the standard gives the text.

The result may call Python functions, so evaluate it with `workarounds.evaluation`, and never send it to an endpoint.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import lru_cache

from triplewire.broker.errors import SparqlSyntaxError

from . import placeholders
from .lookups.planner import rewrite_for_lookups
from .lookups.rarest_constant import choose_candidates
from .now import format_now_literal
from .parser import ParsedSparql, SparqlTextRewriter, parse_query
from .prologue import Prologue
from .shapes import SparqlTextShape, split_into_shape_and_constants
from .tree import BinaryOperationChain, Expression, FunctionCall, GroupGraphPattern, Select, Term, TreeNode, walk
from .workarounds.blank_nodes import BlankNodeRewriter
from .workarounds.casts import may_name_cast, rewrite_cast
from .workarounds.columns import SelectAliasInliner, expand_select_star, rewrite_renamed_group_keys
from .workarounds.copies import OperandCopier
from .workarounds.datasets import BasicGraphPatternRewriter
from .workarounds.functions import rewrite_count, rewrite_empty_in_list, rewrite_group_concat
from .workarounds.graphs import rename_shadowing_variables, rewrite_group_in_graph
from .workarounds.long_lists import rewrite_long_in_list
from .workarounds.patterns import find_group_contexts
from .workarounds.products import rewrite_product
from .workarounds.regex import ConstantPattern, list_pattern_placeholders, rewrite_regex, translate_pattern_constants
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


def translate_query_for_oxigraph(sparql: str, defaults: Prologue, *, merges_graphs: bool = False) -> TranslatedQuery:
    """Rewrite a query into a normalized, equivalent text that avoids Oxigraph's known bugs.

    The query must have passed the complexity limits of `guard`. `defaults` must come from `Prologue.get_cached`.
    `merges_graphs` says that the query's default graph is the merge of several graphs.

    Raises:
        SparqlSyntaxError: The text is not a query.
        QueryTooComplex: See `parse_query`.
        UnsupportedPattern: See `rewrite_regex`.
    """
    return TranslatedQuery(choose_candidates(_translate(sparql, defaults, merges_graphs)))


def _translate(sparql: str, defaults: Prologue, merges_graphs: bool) -> str:
    shaped = split_into_shape_and_constants(sparql, defaults)
    if shaped is not None and (casts := set(filter(may_name_cast, shaped[1]))):
        shaped = shaped[0].keep_constants(shaped[1], casts)
    while shaped is not None and (cached := _translate_query_shape(shaped[0], defaults, merges_graphs)):
        parts, patterns = cached
        constants = translate_pattern_constants(patterns, shaped[1]) if patterns else shaped[1]
        if constants is not None:
            return placeholders.fill_in_constants(parts, constants)
        # A pattern needs another translation than the others of this shape. With the strings fixed, none is left.
        shaped = shaped[0].keep_constants(shaped[1], {constant for constant in shaped[1] if constant[0] in "\"'"})
    parsed = parse_query(sparql, defaults)
    if renamed := rename_shadowing_variables(parsed):
        parsed = parse_query(renamed, defaults)
    return _apply_oxigraph_workarounds(parsed, merges_graphs)


def translate_pattern_for_oxigraph(
    pattern: str, *, merges_graphs: bool = False, count_matches: Callable[[str, str], int] | None = None
) -> str:
    """Rewrite a group graph pattern with full IRIs, such as an update's WHERE clause, like a query.

    With `count_matches`, the joins start at the rarest constant. See `choose_candidates`.
    """
    text = choose_candidates(_translate(f"ASK {pattern}", Prologue.get_cached(), merges_graphs), count_matches)
    return TranslatedQuery(text).build_text().removeprefix("ASK ")


@lru_cache(maxsize=1024)
def _translate_query_shape(
    query_shape: SparqlTextShape, defaults: Prologue, merges_graphs: bool
) -> tuple[placeholders.TextsAndConstantIndexes, tuple[ConstantPattern, ...]] | None:
    """Rewrite a query for Oxigraph with gaps for its constants, so that similar queries reuse the result.

    Return it with the patterns among the constants, or None if the client's own text is needed, as it is to locate a
    syntax error.
    """
    try:
        parsed = parse_query(query_shape.build_example_text(), defaults, query_shape.constant_indexes_by_offset())
        if any(map(_starts_inside_placeholder, walk(parsed.syntax_tree))) or rename_shadowing_variables(parsed):
            return None
        parts = placeholders.split_at_constants(_apply_oxigraph_workarounds(parsed, merges_graphs))
        return parts, list_pattern_placeholders(walk(parsed.syntax_tree, services=False))
    except SparqlSyntaxError:
        return None


def _starts_inside_placeholder(node: TreeNode) -> bool:
    """Check for the product in `?a -2 * ?b`, which cannot be rewritten because `-2` is one placeholder."""
    match node:
        case BinaryOperationChain(_, [Term(constant), *_]):
            return not constant.text
    return False


def _apply_oxigraph_workarounds(parsed: ParsedSparql[Select], merges_graphs: bool) -> str:
    rewriter = SparqlTextRewriter(parsed)
    rewrite_for_lookups(parsed, rewriter, merges_graphs=merges_graphs)
    expand_select_star(parsed, rewriter)
    for node in walk(parsed.syntax_tree):
        if isinstance(node, FunctionCall) and node.name == "NOW":
            rewriter.replace_expression(node, _NOW_PLACEHOLDER)
    nodes = list(walk(parsed.syntax_tree, services=False))  # another endpoint evaluates those, and needs no workarounds
    copier = OperandCopier(rewriter)
    columns = SelectAliasInliner(parsed, rewriter, copier)
    sums = DateTimeSumRewriter(nodes, copier)
    blank_nodes = BlankNodeRewriter(parsed, rewriter)
    contexts = find_group_contexts(parsed.syntax_tree)
    patterns = BasicGraphPatternRewriter(parsed, rewriter, contexts)
    if merges_graphs:
        patterns.plan_merged_default_graph()
    for node in nodes:
        blank_nodes.bind_shared_seeds(node)
        rewrite_renamed_group_keys(node, rewriter)
    for node in nodes:
        if isinstance(node, Expression):
            copier.visit(node)
            columns.replace_alias_with_expression(node)
            sums.rewrite_if_time_sum(node)
            rewrite_product(node, copier)
            rewrite_cast(node, copier)
            rewrite_regex(node, copier)
            blank_nodes.rewrite_call(node)
            rewrite_count(node, copier)
            rewrite_group_concat(node, copier)
            rewrite_empty_in_list(node, rewriter)
            rewrite_long_in_list(node, rewriter)
        elif isinstance(node, GroupGraphPattern) and node.end_offset:  # else it only joins a trailing VALUES
            patterns.rewrite_group(node)
            rewrite_group_in_graph(node, contexts[node.start_offset], rewriter)
            blank_nodes.bind_seed_of_columns(node)
    if parsed.syntax_tree.where_body_start_offset:
        rewriter.insert_after(parsed.syntax_tree.where_body_start_offset - 1, _VALUES_PLACEHOLDER)
    return rewriter.text()
