"""The translation of a query into the text that Oxigraph evaluates.

Every query and every WHERE clause passes through here once on its way to Oxigraph. The result is the normal spelling
(see `parser`), with the `workarounds` applied, and with the joins in a cheap order (`joins`). Each rewrite
preserves the meaning that the standard gives the text, except for the extensions that `workarounds` lists.

The result may call Python functions, so evaluate it with `workarounds.evaluation`, and never send it to an endpoint.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache, partial
from typing import NamedTuple

from triplewire.broker.errors import SparqlSyntaxError

from . import placeholders
from .graph_scans import MarkedText, has_markers, remove_markers
from .joins.figures import Figures, FigureSource, NeededFigures, PatternKey, Storage
from .joins.plan import GroupPlan
from .joins.query import LargeRanking, QueryJoins
from .joins.scan_chains import ScanChain, choose_hash_joins, find_scan_chains
from .joins.writer import PlanWriter
from .now import format_now_literal
from .parser import ParsedSparql, SparqlTextRewriter, parse_query, unused_variable_names
from .prologue import Prologue
from .shapes import SparqlTextShape, split_into_shape_and_constants
from .tree import (
    BinaryOperationChain,
    Exists,
    Expression,
    FunctionCall,
    GroupGraphPattern,
    Select,
    Service,
    Term,
    TreeNode,
    walk,
)
from .workarounds.blank_nodes import BlankNodeRewriter
from .workarounds.casts import rewrite_cast
from .workarounds.columns import (
    SelectAliasInliner,
    expand_select_star,
    hide_added_variables,
    rewrite_renamed_group_keys,
)
from .workarounds.copies import OperandCopier
from .workarounds.datasets import BasicGraphPatternRewriter
from .workarounds.durations import rewrite_duration_aggregate
from .workarounds.extensions import EXTENSION_IRIS, rewrite_extension_call
from .workarounds.functions import (
    rewrite_count,
    rewrite_count_of_solutions,
    rewrite_empty_in_list,
    rewrite_group_concat,
)
from .workarounds.graphs import rename_shadowing_variables, rewrite_group_in_graph
from .workarounds.jena import FUNCTIONS_BY_JENA_IRI, JenaExtensionRewriter
from .workarounds.long_lists import rewrite_long_in_list
from .workarounds.minus import MinusRewriter
from .workarounds.now_comparisons import INSTANT_FUNCTION, InstantRewriter
from .workarounds.operands import OperandMarker, affects_operands, hide_marker_graphs
from .workarounds.products import rewrite_product
from .workarounds.regex import ConstantPattern, list_pattern_placeholders, rewrite_regex, translate_pattern_constants
from .workarounds.services import rewrite_service
from .workarounds.time_arithmetic import DateTimeSumRewriter

NOW_PLACEHOLDER = f"<{placeholders.IRI_NAMESPACE}now>"
VALUES_PLACEHOLDER = f"<{placeholders.IRI_NAMESPACE}values>"
_REWRITTEN_FUNCTIONS = frozenset({*FUNCTIONS_BY_JENA_IRI, *EXTENSION_IRIS, INSTANT_FUNCTION})


@dataclass(frozen=True, slots=True)
class TranslatedQuery:
    """A query translated for Oxigraph, with placeholders for the current time and for a VALUES block.

    Unless the query `accepts_values_block`, the values of its given variables must be passed as substitutions.
    `large_rankings` and `scan_chains` are the parts that `top_rows` and hash joins may speed up. They are only listed
    for a query without given variables, and if its `Storage` is known.
    """

    text_with_placeholders: str
    accepts_values_block: bool = True
    large_rankings: tuple[LargeRanking, ...] = ()
    scan_chains: tuple[ScanChain, ...] = ()

    @property
    def calls_now_function(self) -> bool:
        """Whether the query calls NOW()."""
        return NOW_PLACEHOLDER in self.text_with_placeholders

    def build_text(self, now: int = 0, values: str = "") -> str:
        """Build the SPARQL text for Oxigraph, with the value of NOW() and a VALUES block filled in.

        Args:
            now: The value of NOW(), in nanoseconds since 1970. With 0, Oxigraph reads the clock.
            values: A VALUES block to put at the start of the WHERE clause.
        """
        return remove_markers(self._fill_in(now, values))

    def build_marked_text(self, now: int = 0, values: str = "") -> MarkedText | None:
        """Build the same text as `build_text` with the markers of `graph_scans`, or return None if it has none."""
        return MarkedText.parse(self._fill_in(now, values)) if has_markers(self.text_with_placeholders) else None

    def _fill_in(self, now: int, values: str) -> str:
        text = self.text_with_placeholders
        if NOW_PLACEHOLDER in text:
            text = text.replace(NOW_PLACEHOLDER, format_now_literal(now) if now else "NOW()")
        return text.replace(VALUES_PLACEHOLDER, values)


class _Options(NamedTuple):
    """The arguments of `translate_query_for_oxigraph` that a translation depends on."""

    defaults: Prologue
    merges_graphs: bool
    given: frozenset[str]
    storage: Storage | None

    @property
    def lists_rankings_and_scan_chains(self) -> bool:
        """Whether the translation lists its large rankings and scan chains."""
        return self.storage is not None and not self.given


class _ShapeTranslation(NamedTuple):
    """A translation with gaps for its constants, the regular expressions among those, and the figures for its plan."""

    pieces: placeholders.TextsAndConstantIndexes
    patterns: tuple[ConstantPattern, ...]
    example: TranslatedQuery
    needed_figures: NeededFigures | None


def translate_query_for_oxigraph(
    sparql: str,
    defaults: Prologue,
    *,
    merges_graphs: bool = False,
    given: frozenset[str] = frozenset(),
    find_figures: FigureSource | None = None,
    storage: Storage | None = None,
    hash_join_bytes: int = 0,
) -> TranslatedQuery:
    """Rewrite a query into a normalized, equivalent text that avoids Oxigraph's known bugs.

    Args:
        sparql: The query, which must have passed the complexity limits of `guard`.
        defaults: A result of `Prologue.get_cached`.
        merges_graphs: Whether the query's default graph is the merge of several graphs.
        given: The variables whose values the caller will supply. The joins start from them.
        find_figures: The source of figures about the data. Without figures, Oxigraph orders the joins.
        storage: The store's engine, if the plan may depend on it.
        hash_join_bytes: The memory for the hash joins of `joins.scan_chains`. With 0, their patterns are not counted.

    Raises:
        SparqlSyntaxError: The text is not a query.
        QueryTooComplex: See `parse_query`.
        UnsupportedPattern: See `rewrite_regex`.
    """
    options = _Options(defaults, merges_graphs, given, storage)
    shaped = split_into_shape_and_constants(sparql, defaults)
    if shaped is not None and (kept := set(filter(_affects_translation, shaped[1]))):
        shaped = shaped[0].keep_constants(shaped[1], kept)
    while shaped is not None and (translation := _translate_shape(shaped[0], options, None)):
        shape, constants = shaped
        translated = translate_pattern_constants(translation.patterns, constants) if translation.patterns else constants
        if translated is not None:
            if figures := _read_figures(translation.needed_figures, constants, find_figures):
                translation = _translate_shape(shape, options, figures) or translation
                if hash_join_bytes and translation.example.scan_chains:
                    count = partial(_count_matches, translation.needed_figures, constants, find_figures)
                    if any(hash_joins := choose_hash_joins(translation.example.scan_chains, count, hash_join_bytes)):
                        translation = _translate_shape(shape, options, figures, hash_joins) or translation
            text = placeholders.fill_in_constants(translation.pieces, translated)
            example = translation.example
            return TranslatedQuery(text, example.accepts_values_block, example.large_rankings, example.scan_chains)
        # A pattern needs another translation than the others of this shape. With the strings fixed, none is left.
        shaped = shape.keep_constants(constants, {constant for constant in constants if constant[0] in "\"'"})
    parsed = parse_query(sparql, defaults)
    if renamed := rename_shadowing_variables(parsed):
        parsed = parse_query(renamed, defaults)
    joins = QueryJoins(parsed, given, merges_graphs=merges_graphs)
    needed = (
        None if find_figures is None else joins.list_needed_figures(for_rankings=options.lists_rankings_and_scan_chains)
    )
    figures_by_key = _index_figures(needed, _read_figures(needed, (), find_figures))
    count = partial(_count_matches, needed, (), find_figures)
    return _rewrite(
        parsed,
        joins,
        figures_by_key,
        options,
        lambda chains: choose_hash_joins(chains, count, hash_join_bytes) if hash_join_bytes else (),
    )


def translate_pattern_for_oxigraph(
    pattern: str, *, merges_graphs: bool = False, find_figures: FigureSource | None = None
) -> str:
    """Rewrite a group graph pattern with full IRIs, such as an update's WHERE clause, like a query."""
    translated = translate_query_for_oxigraph(
        f"ASK {pattern}", Prologue.get_cached(), merges_graphs=merges_graphs, find_figures=find_figures
    )
    return translated.build_text().removeprefix("ASK ")


def _affects_translation(constant: str) -> bool:
    return constant in _REWRITTEN_FUNCTIONS or affects_operands(constant)


def _read_figures(
    needed: NeededFigures | None, constants: Sequence[str], find_figures: FigureSource | None
) -> tuple[Figures, ...] | None:
    if needed is None or find_figures is None:
        return None
    return find_figures(needed.build_request(constants))


def _count_matches(
    needed: NeededFigures | None,
    constants: Sequence[str],
    find_figures: FigureSource | None,
    key: PatternKey,
    limit: int,
) -> float:
    """Count the matches of one of the needed patterns up to a limit. Return the limit if the count is not known."""
    if needed is None or find_figures is None:
        return limit
    figures = find_figures(needed._replace(keys=(key,)).build_request(constants)._replace(count_limit=limit))
    return limit if figures is None else figures[0].size


def _index_figures(
    needed: NeededFigures | None, figures: tuple[Figures, ...] | None
) -> dict[PatternKey, Figures] | None:
    if needed is None or figures is None:
        return None
    return dict(zip(needed.keys, figures, strict=True))


@lru_cache(maxsize=2048)
def _translate_shape(
    query_shape: SparqlTextShape,
    options: _Options,
    figures: tuple[Figures, ...] | None,
    hash_joins: tuple[int, ...] = (),
) -> _ShapeTranslation | None:
    """Rewrite a query with gaps for its constants, so that similar queries with equal figures reuse the result.

    Return None if the client's own text is needed, as it is to locate a syntax error.
    """
    try:
        slots = query_shape.constant_indexes_by_offset()
        parsed = parse_query(query_shape.build_example_text(), options.defaults, slots)
        if any(map(_starts_inside_placeholder, walk(parsed.syntax_tree))) or rename_shadowing_variables(parsed):
            return None
        joins = QueryJoins(parsed, options.given, merges_graphs=options.merges_graphs)
        needed = joins.list_needed_figures(for_rankings=options.lists_rankings_and_scan_chains)
        translated = _rewrite(parsed, joins, _index_figures(needed, figures), options, lambda _: hash_joins)
        parts = placeholders.split_at_constants(translated.text_with_placeholders)
        patterns = list_pattern_placeholders(walk(parsed.syntax_tree, services=False))
        return _ShapeTranslation(parts, patterns, translated, needed)
    except SparqlSyntaxError:
        return None


def _starts_inside_placeholder(node: TreeNode) -> bool:
    """Check for the product in `?a -2 * ?b`, which cannot be rewritten because `-2` is one placeholder."""
    match node:
        case BinaryOperationChain(_, [Term(constant), *_]):
            return not constant.text
    return False


def _rewrite(
    parsed: ParsedSparql[Select],
    joins: QueryJoins,
    figures: Mapping[PatternKey, Figures] | None,
    options: _Options,
    choose_joins: Callable[[Sequence[ScanChain]], Sequence[int]],
) -> TranslatedQuery:
    rewriter = SparqlTextRewriter(parsed)
    expand_select_star(parsed, rewriter)
    hide_added_variables(parsed, rewriter)
    _replace_now(parsed.syntax_tree, rewriter)
    nodes = list(walk(parsed.syntax_tree, services=False))  # another endpoint evaluates those, and needs no workarounds
    blank_nodes = BlankNodeRewriter(parsed, rewriter)
    expressions = _ExpressionRewriter(parsed, nodes, rewriter, blank_nodes)
    service_names = unused_variable_names("typed", parsed.variable_names())
    minuses = MinusRewriter(parsed, rewriter)
    contexts = joins.contexts
    patterns = BasicGraphPatternRewriter(parsed, rewriter, contexts)
    # With FROM or FROM NAMED, Oxigraph goes through the listed graphs anyway.
    marks_scans = any(isinstance(name, str) for name in parsed.graph_names) and not parsed.syntax_tree.dataset_clauses
    scanned_storage = options.storage if marks_scans else None
    group_plans = joins.plan(figures, marks_scans=scanned_storage is not None)
    large_rankings, chains = _list_rankings_and_scan_chains(parsed.syntax_tree, joins, group_plans, figures, options)
    hash_joins = {chain.group_offset: count for chain, count in zip(chains, choose_joins(chains), strict=False)}
    plans = PlanWriter(
        parsed, group_plans, rewriter, patterns, scanned_storage=scanned_storage, hash_join_counts=hash_joins
    )
    if options.merges_graphs:
        patterns.plan_merged_default_graph()
    for node in nodes:
        blank_nodes.bind_shared_seeds(node)
        rewrite_renamed_group_keys(node, rewriter)
        rewrite_count_of_solutions(node, rewriter)
    for node in nodes:
        if isinstance(node, Exists):
            plans.write_exists(node, contexts[node.group_pattern.start_offset])
        if isinstance(node, Expression):
            expressions.rewrite(node)
        elif isinstance(node, Service):
            rewrite_service(node, contexts[node.group_pattern.start_offset], rewriter, service_names)
        elif isinstance(node, GroupGraphPattern) and node.end_offset:  # else it only joins a trailing VALUES
            patterns.rewrite_group(node)
            rewrite_group_in_graph(node, contexts[node.start_offset], rewriter)
            minuses.rewrite_group(node, contexts[node.start_offset])
            blank_nodes.bind_seed_of_columns(node)
            plans.write_group(node)  # late, because it moves the elements away from their offsets
            hide_marker_graphs(node, rewriter)
    if joins.can_start_from_given:
        rewriter.enclose_content(parsed.syntax_tree.written_where, f"{VALUES_PLACEHOLDER} LATERAL {{", "}")
    elif parsed.syntax_tree.where_body_start_offset:
        rewriter.insert_after(parsed.syntax_tree.where_body_start_offset - 1, VALUES_PLACEHOLDER)
    return TranslatedQuery(rewriter.text(), joins.accepts_values_block(), large_rankings, chains)


def _replace_now(query: Select, rewriter: SparqlTextRewriter) -> None:
    for node in walk(query):
        if isinstance(node, FunctionCall) and node.name == "NOW":
            rewriter.replace_expression(node, NOW_PLACEHOLDER)


class _ExpressionRewriter:
    """The workarounds for the expressions among `nodes`, in the order in which they must be applied."""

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
        self._extensions = JenaExtensionRewriter(nodes, self._copier)
        self._sums = DateTimeSumRewriter(nodes, self._copier, self._extensions.string_sums)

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
        if not rewrite_long_in_list(node, rewriter):
            self._operands.mark_operation(node)
        self._sums.rewrite_if_time_sum(node, self._instants.list_conversions(node))
        self._extensions.rewrite(node)
        rewrite_extension_call(node, copier)
        rewrite_product(node, copier)
        rewrite_duration_aggregate(node, copier)
        rewrite_cast(node, copier, self._operands.get_conversion(node))
        rewrite_regex(node, copier)
        self._blank_nodes.rewrite_call(node)
        rewrite_count(node, copier)
        rewrite_group_concat(node, copier)
        rewrite_empty_in_list(node, rewriter)
        self._operands.mark_operand(node)
        self._instants.rewrite(node)


def _list_rankings_and_scan_chains(
    query: Select,
    joins: QueryJoins,
    plans: Sequence[GroupPlan],
    figures: Mapping[PatternKey, Figures] | None,
    options: _Options,
) -> tuple[tuple[LargeRanking, ...], tuple[ScanChain, ...]]:
    """Return the `large_rankings` and the `scan_chains` of a planned query."""
    if figures is None or options.storage is None or not options.lists_rankings_and_scan_chains:
        return (), ()
    chains = find_scan_chains(query, plans, figures) if options.storage is Storage.DISK else ()
    return joins.list_large_rankings(plans, options.storage), chains
