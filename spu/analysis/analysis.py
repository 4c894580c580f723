"""The analysis of a query: which quads its results depend on, and whether they depend on time.

    analysis = analyze_query(Query("SELECT ?value WHERE { ?sensor :value ?value ; :room <urn:kitchen> }"))
    analysis.triple_patterns[0].match_quad(quad)    # Can adding or removing this quad change the results?
    analysis.find_anchors()                         # A quad matters only if its subject is in the kitchen.

The analysis is sound: a quad that matches no pattern changes nothing. If a query is not understood,
`is_affected_by_every_write` is true. The dataflow's planner, and not this analysis, decides how changes are computed.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import lru_cache

from pyoxigraph import Variable

from triplewire.broker.errors import RequestError
from triplewire.broker.model import Query, QueryForm
from triplewire.broker.rights import DEFAULT_GRAPH, GraphSet
from triplewire.broker.sparql.internal_graphs import hide_internal_graphs
from triplewire.broker.sparql.lexer import tokens
from triplewire.broker.sparql.long_texts import contains_any
from triplewire.broker.sparql.parser import ParsedSparql, parse_query
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.shapes import (
    MAX_CACHEABLE_TEXT_CHARS,
    SparqlTextShape,
    split_into_shape_and_constants,
)
from triplewire.broker.sparql.tree import (
    Constant,
    Select,
    SyntaxExtension,
    TreeNode,
    walk,
)

from .algebra import PlaceholderTriplePattern
from .clock import NowFunctionUsage, find_now_usage
from .occurrence import (
    AnalyzedTriplePattern,
    Anchor,
    UnsupportedQuery,
)
from .reasons import FullEvaluationReason
from .resolution import ConstantResolver
from .shape_analysis import QueryShapeAnalysis, analyze_query_shape
from .timing import QueryTimeDependence, find_time_dependence

_MAX_ANALYZED_QUERY_CHARS = 100_000  # parsing takes about a second per million characters
_parse_cached = lru_cache(maxsize=16)(parse_query)  # one subscribe needs the same tree several times


class ResultOrder(Enum):
    """The values that decide the order of a query's rows."""

    UNORDERED = auto()
    BY_COLUMNS = auto()
    BY_HIDDEN_VALUES = auto()  # the order can change although the rows do not


@dataclass(frozen=True, slots=True)
class QueryAnalysis:
    """The facts about a query that decide which writes affect it.

    Attributes:
        query: The analyzed query.
        form: The query form, or None if the query is not understood.
        projected_variables: The columns of the results.
        triple_patterns: The query's triple patterns.
        full_evaluation_reasons: The query's features that can make it need full evaluation.
        nondeterminism_reasons: Those of the reasons that can change the results without any matching quad.
        analysis_failure_reason: The reason why the query is not understood.
        shape: The query's text without `constant_texts`, if the query is understood.
    """

    query: Query
    form: QueryForm | None
    projected_variables: tuple[Variable, ...] = ()
    triple_patterns: tuple[AnalyzedTriplePattern, ...] = ()
    full_evaluation_reasons: tuple[FullEvaluationReason, ...] = ()
    nondeterminism_reasons: tuple[FullEvaluationReason, ...] = ()
    analysis_failure_reason: str = ""
    shape: SparqlTextShape | None = field(default=None, repr=False, compare=False)
    constant_texts: tuple[str, ...] = field(default=(), repr=False, compare=False)
    _shape_analysis: QueryShapeAnalysis | None = field(default=None, repr=False, compare=False)
    _default_prologue: Prologue | None = field(default=None, repr=False, compare=False)
    _has_union_default_graph: bool = field(default=False, repr=False, compare=False)

    @property
    def is_affected_by_every_write(self) -> bool:
        """Whether any write can change the results, even one that matches none of the query's patterns."""
        return self._shape_analysis is None or bool(self.nondeterminism_reasons)

    @property
    def syntax_extensions(self) -> frozenset[SyntaxExtension]:
        """The syntax beyond SPARQL 1.1 that the query uses. Empty if the query is not understood."""
        return frozenset() if self._shape_analysis is None else self._shape_analysis.syntax_extensions

    @property
    def syntax_tree(self) -> Select | None:
        """The query's syntax tree with placeholders for its constants, or None if the query is not understood."""
        return None if self._shape_analysis is None else self._shape_analysis.syntax_tree

    def list_graphs(self) -> GraphSet:
        """Return the graphs on which the results can depend, or None if those can be any graphs."""
        if self._shape_analysis is None or FullEvaluationReason.SERVICE in self.nondeterminism_reasons:
            return None
        graphs: set[str] = set()
        for pattern in self.triple_patterns:
            if pattern.graphs.named_graphs is None:
                return None
            graphs.update(graph.value for graph in pattern.graphs.named_graphs)
            if pattern.graphs.includes_default_graph:
                graphs.add(DEFAULT_GRAPH)
        return frozenset(graphs)

    def create_resolver(self) -> ConstantResolver:
        """Create an object that gives the terms and graphs for the placeholders in `syntax_tree`."""
        assert self._shape_analysis is not None, "the query is understood"
        return ConstantResolver(self._shape_analysis, self.constant_texts, self.query, self._has_union_default_graph)

    def find_anchors(self) -> dict[int, Anchor]:
        """Return, by the index of a triple pattern, a constant to which a matching quad must be linked to matter."""
        if self._shape_analysis is None:
            return {}
        resolver, patterns = (
            self.create_resolver(),
            self._shape_analysis.where_clause_analysis.triple_patterns,
        )
        try:
            return {
                index: Anchor(
                    resolver.resolve_route(path, patterns[index].variable_names),
                    resolver.resolve_constant(path.end),
                )
                for index, path in enumerate(self._shape_analysis.anchor_paths)
                if path is not None and isinstance(path.end, Constant)
            }
        except (UnsupportedQuery, ValueError):  # the store will report the invalid constant
            return {}

    @property
    def result_order(self) -> ResultOrder:
        """The values that decide the order of the query's rows."""
        select = self.syntax_tree
        if select is None:
            return ResultOrder.BY_HIDDEN_VALUES
        # The order of a sub-SELECT is not guaranteed to survive, but it does in Oxigraph, and applications rely on it.
        if not any(isinstance(node, Select) and node.order_by for node in walk(select)):
            return ResultOrder.UNORDERED
        columns = [variable.value for variable in self.projected_variables if self.form is QueryForm.SELECT]
        is_by_columns = all(key.expression.is_function_of(columns) for key in select.order_by)
        return ResultOrder.BY_COLUMNS if is_by_columns else ResultOrder.BY_HIDDEN_VALUES

    def walk_syntax_tree(self) -> Iterable[TreeNode]:
        """Iterate over the nodes of the query's syntax tree, in which constants are replaced by placeholders."""
        return () if self._shape_analysis is None else walk(self._shape_analysis.syntax_tree)

    def parse(self, derived: Query | None = None) -> ParsedSparql[Select]:
        """Parse the query, or one that was derived from it, with its real constants. Raises RequestError."""
        sparql = (derived or self.query).sparql
        return (_parse_cached if len(sparql) <= MAX_CACHEABLE_TEXT_CHARS else parse_query)(
            sparql, self._default_prologue
        )

    def _find_now_usage(self) -> NowFunctionUsage | None:
        sparql = self.query.sparql
        if not contains_any(sparql, "NOW"):
            return None
        return (_parse_now_usage if len(sparql) <= MAX_CACHEABLE_TEXT_CHARS else _parse_now_usage.__wrapped__)(
            sparql, self._default_prologue
        )

    def can_substitute_variables(self, variables: Iterable[Variable]) -> bool:
        """Check whether evaluating the query with fixed values for `variables` gives exactly the rows with them."""
        return self._shape_analysis is not None and all(
            variable.value in self._shape_analysis.substitutable_variables for variable in variables
        )

    @property
    def time_dependence(self) -> QueryTimeDependence | None:
        """The conditions under which time alone can change the results, or None if it cannot."""
        clock_usage = self._find_now_usage()
        return (
            None
            if clock_usage is None
            else find_time_dependence(clock_usage, self._shape_analysis, self.triple_patterns)
        )


QueryAnalyzer = Callable[[Query], QueryAnalysis]


def analyze_query(
    query: Query,
    base_iri: str | None = None,
    prefixes: Mapping[str, str] | None = None,
    *,
    union_default_graph: bool = False,
) -> QueryAnalysis:
    """Find out which writes can affect a query's results.

    This never raises. A query that is not understood counts as affected by every write. The result's `query` has the
    filters of `hide_internal_graphs`.

    Args:
        query: The query to analyze.
        base_iri: The default base IRI.
        prefixes: The prefixes that queries may use without declaring them.
        union_default_graph: Whether the default graph is the union of all graphs.
    """
    defaults = Prologue.get_cached(base_iri, prefixes)
    try:
        if len(query.sparql) > _MAX_ANALYZED_QUERY_CHARS:
            shape_or_error: QueryShapeAnalysis | str = f"more than {_MAX_ANALYZED_QUERY_CHARS} characters"
        else:
            rewritten = hide_internal_graphs(query)
            query_shape, constants = split_into_shape_and_constants(rewritten.sparql, defaults) or (
                SparqlTextShape.from_fixed_text(rewritten.sparql),
                (),
            )
            shape_or_error = analyze_query_shape(query_shape, defaults)
        if isinstance(shape_or_error, QueryShapeAnalysis):
            resolver = ConstantResolver(shape_or_error, constants, rewritten, union_default_graph)
            return _build_analysis(query_shape, resolver, defaults)
    except (UnsupportedQuery, ValueError) as reason:
        shape_or_error = str(reason)
    return QueryAnalysis(
        query,
        None,
        full_evaluation_reasons=(FullEvaluationReason.NOT_UNDERSTOOD,),
        analysis_failure_reason=shape_or_error,
        _default_prologue=defaults,
    )


@lru_cache(maxsize=1024)
def _parse_now_usage(sparql: str, defaults: Prologue | None) -> NowFunctionUsage | None:
    if len(sparql) <= _MAX_ANALYZED_QUERY_CHARS:
        with suppress(RequestError, RecursionError):
            return find_now_usage(parse_query(sparql, defaults))
    # The query is too long to analyze, or in the dialect of a remote endpoint.
    return (
        NowFunctionUsage(has_predictable_change_times=False)
        if any(token.is_keyword("NOW") for token in tokens(sparql))
        else None
    )


def _build_analysis(shape: SparqlTextShape, resolver: ConstantResolver, defaults: Prologue) -> QueryAnalysis:
    """Build one query's analysis from the analysis that is cached for all queries which differ only in constants."""
    shape_analysis = resolver.shape_analysis
    root, select = shape_analysis.where_clause_analysis, shape_analysis.syntax_tree
    return QueryAnalysis(
        resolver.query,
        QueryForm(select.form),
        _to_variables(shape_analysis.result_columns),
        tuple(_build_triple_pattern(pattern, resolver) for pattern in root.triple_patterns),
        (*root.full_evaluation_reasons, *root.nondeterminism_reasons),
        tuple(root.nondeterminism_reasons),
        _shape_analysis=shape_analysis,
        shape=shape,
        constant_texts=resolver.constant_texts,
        _default_prologue=defaults,
        _has_union_default_graph=resolver.union_default_graph,
    )


def _build_triple_pattern(pattern: PlaceholderTriplePattern, resolver: ConstantResolver) -> AnalyzedTriplePattern:
    root = resolver.shape_analysis.where_clause_analysis
    keys: tuple[Variable, ...] = ()
    if not (root.full_evaluation_reasons or root.nondeterminism_reasons):
        keys = _to_variables(sorted(pattern.key_variables & resolver.shape_analysis.substitutable_variables))
    return AnalyzedTriplePattern(
        resolver.resolve_pattern_term(pattern.subject),
        resolver.resolve_pattern_term(pattern.predicate),
        resolver.resolve_pattern_term(pattern.object),
        resolver.resolve_graphs(pattern.graph_context),
        keys,
        pattern.depends_on_graph_existence,
        pattern.has_blank_subject,
    )


def _to_variables(names: Iterable[str]) -> tuple[Variable, ...]:
    return tuple(map(Variable, names))
