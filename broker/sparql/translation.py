"""The translation of a query into the text that Oxigraph evaluates.

Every query and every WHERE clause passes through here once on its way to Oxigraph. The result is the normal spelling
(see `parser`), with the `workarounds` applied, and with the joins in a cheap order (`joins`). Each rewrite
preserves the meaning that the standard gives the text, except for the extensions in `expressions`.

The result may call Python functions, so evaluate it with `expressions.evaluation`, and never send it to an endpoint.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache, partial
from typing import NamedTuple

from triplewire.broker.errors import SparqlSyntaxError

from . import placeholders
from .expressions.rewriting import NOW_PLACEHOLDER, ExpressionRewriter, fill_in_now, replace_now
from .expressions.table import FUNCTIONS
from .graph_scans import MarkedText, has_markers, remove_markers
from .joins.figures import Figures, FigureSource, NeededFigures, PatternKey, Storage
from .joins.plan import GroupPlan
from .joins.query import LargeRanking, QueryJoins
from .joins.scan_chains import ScanChain, choose_hash_joins, find_scan_chains
from .joins.writer import PlanWriter
from .parser import ParsedSparql, SparqlTextRewriter, parse_query, unused_variable_names
from .prologue import Prologue
from .shapes import SparqlTextShape, split_into_shape_and_constants
from .tree import BinaryOperationChain, Exists, Expression, GroupGraphPattern, Select, Service, Term, TreeNode, walk
from .workarounds.blank_nodes import BlankNodeRewriter
from .workarounds.columns import expand_select_star, hide_added_variables, rewrite_renamed_group_keys
from .workarounds.datasets import BasicGraphPatternRewriter
from .workarounds.functions import rewrite_count_of_solutions
from .workarounds.graphs import rename_shadowing_variables, rewrite_group_in_graph
from .workarounds.minus import MinusRewriter
from .workarounds.operands import hide_marker_graphs, may_be_long_number_or_datatype
from .workarounds.regex import ConstantPattern, list_pattern_placeholders, translate_pattern_constants
from .workarounds.services import rewrite_service

VALUES_PLACEHOLDER = f"<{placeholders.IRI_NAMESPACE}values>"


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
        return fill_in_now(self.text_with_placeholders, now).replace(VALUES_PLACEHOLDER, values)


class _Options(NamedTuple):
    """The arguments of `translate_query_for_oxigraph` that a translation depends on."""

    defaults: Prologue
    merges_graphs: bool
    given: frozenset[str]
    storage: Storage | None
    wanted_rows: float = math.inf  # from the query's LIMIT and OFFSET

    def apply_limit(self, needed: NeededFigures | None, constants: Sequence[str]) -> _Options:
        """Return the options for a query with these constants, which may include the number after its LIMIT."""
        if needed is None or not needed.limit_and_offset:
            return self
        return self._replace(wanted_rows=needed.count_wanted_rows(constants))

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
                options = options.apply_limit(translation.needed_figures, constants)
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
        options.apply_limit(needed, ()),
        lambda chains: choose_hash_joins(chains, count, hash_join_bytes) if hash_join_bytes else (),
    )


def translate_pattern_for_oxigraph(
    pattern: str, *, merges_graphs: bool = False, find_figures: FigureSource | None = None
) -> str:
    """Rewrite a group graph pattern with full IRIs, such as an update's WHERE clause, like a query."""
    form = "CONSTRUCT { } "  # which, unlike ASK, is planned for all solutions
    translated = translate_query_for_oxigraph(
        form + pattern, Prologue.get_cached(), merges_graphs=merges_graphs, find_figures=find_figures
    )
    return translated.build_text().removeprefix(form)


def _affects_translation(constant: str) -> bool:
    return constant in FUNCTIONS or may_be_long_number_or_datatype(constant)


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
    replace_now(parsed.syntax_tree, rewriter)
    nodes = list(walk(parsed.syntax_tree, services=False))  # another endpoint evaluates those, and needs no workarounds
    blank_nodes = BlankNodeRewriter(parsed, rewriter)
    expressions = ExpressionRewriter(parsed, nodes, rewriter, blank_nodes)
    service_names = unused_variable_names("typed", parsed.variable_names())
    minuses = MinusRewriter(parsed, rewriter)
    contexts = joins.contexts
    patterns = BasicGraphPatternRewriter(parsed, rewriter, contexts)
    # With FROM or FROM NAMED, Oxigraph goes through the listed graphs anyway.
    marks_scans = any(isinstance(name, str) for name in parsed.graph_names) and not parsed.syntax_tree.dataset_clauses
    scanned_storage = options.storage if marks_scans else None
    group_plans = joins.plan(figures, options.wanted_rows, marks_scans=scanned_storage is not None)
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
