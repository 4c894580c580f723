"""The analysis of a query: which quads its results depend on, and how the changed rows can be found.

    analysis = analyze_query(Query("SELECT ?value WHERE { ?sensor :value ?value ; :room <urn:kitchen> }"))
    analysis.triple_patterns[0].match_quad(quad)    # Can adding or removing this quad change the results?
    analysis.triple_patterns[0].all_key_variables   # (?sensor, ?value): the changed rows agree with the quad on these.
    analysis.select_with_key_columns(keys)          # The query with the keys as columns, for evaluation by key.
    analysis.parameterized_query                    # The query template for all rooms, and this query's room.

The analysis is sound: a quad that matches no pattern changes nothing, and rows that disagree with the keys do not
change. If a query is not understood, `is_affected_by_every_write` is true.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from functools import lru_cache
from itertools import chain
from typing import NamedTuple

from pyoxigraph import NamedNode, Quad, Variable

from triplewire.broker.errors import RequestError
from triplewire.broker.model import QuadDelta, Query, QueryForm, Term
from triplewire.broker.sparql.lexer import tokens
from triplewire.broker.sparql.long_texts import contains_any
from triplewire.broker.sparql.ordering import rewrite_for_given_variables
from triplewire.broker.sparql.parser import ParsedSparql, parse_query
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.shapes import (
    MAX_CACHEABLE_TEXT_CHARS,
    SparqlTextShape,
    split_into_shape_and_constants,
)
from triplewire.broker.sparql.tree import (
    Constant,
    Filter,
    Select,
    SubjectOrObject,
    SyntaxExtension,
    TreeNode,
    walk,
)

from .algebra import PlaceholderTriplePattern
from .clock import NowComparison, NowFunctionUsage, find_now_comparisons, find_now_usage
from .join_paths import JoinPath
from .occurrence import (
    AnalyzedTriplePattern,
    Anchor,
    GraphSet,
    KeyVariableLookup,
    TriplePatternTerm,
    UnsupportedQuery,
)
from .reasons import FullEvaluationReason
from .resolution import ConstantResolver
from .rewriting import AggregateColumn
from .shape_analysis import QueryShapeAnalysis, analyze_query_shape, parameterize_query_shape
from .timing import QueryTimeDependence, find_time_dependence

_MAX_ANALYZED_QUERY_CHARS = 100_000  # parsing takes about a second per million characters
_parse_cached = lru_cache(maxsize=16)(parse_query)  # one subscribe needs the same tree several times


class ResultOrder(Enum):
    """The values that decide the order of a query's rows."""

    UNORDERED = auto()
    BY_COLUMNS = auto()
    BY_HIDDEN_VALUES = auto()  # the order can change although the rows do not


class KeyRestrictedQuery(NamedTuple):
    """A query that is evaluated only for given values of some variables, its keys.

    `accepts_values_block` says whether `DatasetView.evaluate` may pass those values in a VALUES block.
    """

    query: Query
    accepts_values_block: bool


class BasicGraphPattern(NamedTuple):
    """Joined triple patterns and their graphs.

    A variable is given by its name, and a blank node by `_:` and a label.
    """

    triples: tuple[tuple[Term | str, Term | str, Term | str], ...]
    graphs: GraphSet


class NumericCondition(NamedTuple):
    """A FILTER condition that compares a variable with a number, using one of < <= > >= =."""

    variable: Variable
    operator: str
    threshold: Term


@dataclass(frozen=True, slots=True)
class ParameterizedQuery:
    """A query split into a template, with variables in place of its constants, and the values of those constants.

    Attributes:
        template_query: The template, whose rows are those of all instances together.
        parameters: The template's columns that replace constants of the instance.
        parameter_values: The values that the instance's rows have in those columns.
        column_sources: The source of each of the instance's columns: a column of the template, or a constant. ASK
            has none, and is true if there is any row.
        numeric_conditions: The comparisons that the instance's rows also satisfy.
    """

    template_query: Query
    parameters: tuple[Variable, ...]
    parameter_values: tuple[Term, ...]
    column_sources: tuple[Variable | Term, ...]
    numeric_conditions: tuple[NumericCondition, ...] = ()


@dataclass(frozen=True, slots=True)
class QueryAnalysis:
    """The facts about a query that decide which writes affect it and how its result changes can be computed.

    Attributes:
        query: The analyzed query.
        form: The query form, or None if the query is not understood.
        projected_variables: The columns of the results.
        always_bound_variables: The variables that are bound in every row.
        triple_patterns: The query's triple patterns.
        full_evaluation_reasons: The reasons why changed rows cannot be found by key. Empty if they can.
        nondeterminism_reasons: Those of the reasons that can change the results without any matching quad.
        is_distinct: Whether the query has DISTINCT.
        group_by_variables: The variables of GROUP BY, or None if the query does not aggregate.
        depends_on_evaluation_order: Whether two evaluations of the same data can differ, as for the SUM of doubles or
            the MIN of `1` and `1.0`.
        parameterized_query: The query template of which the query is an instance, if there is one.
        late_bound_optional_variables: Variables that an OPTIONAL uses before a later pattern binds them.
        analysis_failure_reason: The reason why the query is not understood.
    """

    query: Query
    form: QueryForm | None
    projected_variables: tuple[Variable, ...] = ()
    always_bound_variables: frozenset[Variable] = frozenset()
    triple_patterns: tuple[AnalyzedTriplePattern, ...] = ()
    full_evaluation_reasons: tuple[FullEvaluationReason, ...] = ()
    nondeterminism_reasons: tuple[FullEvaluationReason, ...] = ()
    is_distinct: bool = False
    group_by_variables: tuple[Variable, ...] | None = None
    depends_on_evaluation_order: bool = False
    parameterized_query: ParameterizedQuery | None = None
    late_bound_optional_variables: tuple[Variable, ...] = ()
    analysis_failure_reason: str = ""
    _shape_analysis: QueryShapeAnalysis | None = field(default=None, repr=False, compare=False)
    _constant_texts: tuple[str, ...] = field(default=(), repr=False, compare=False)
    _default_prologue: Prologue | None = field(default=None, repr=False, compare=False)
    _has_union_default_graph: bool = field(default=False, repr=False, compare=False)

    @property
    def is_affected_by_every_write(self) -> bool:
        """Whether any write can change the results, even one that matches none of the query's patterns."""
        return self._shape_analysis is None or bool(self.nondeterminism_reasons)

    def is_affected_by(self, delta: QuadDelta) -> bool:
        """Check whether a delta can change the query's results."""
        return self.is_affected_by_every_write or next(self.match_changed_quads(delta), None) is not None

    def match_changed_quads(
        self, delta: QuadDelta
    ) -> Iterator[tuple[AnalyzedTriplePattern, Quad | None, dict[Variable, Term]]]:
        """Yield each triple pattern that a changed quad matches, the quad, and the values that identify affected rows.

        The quad is None for a created or dropped graph.
        """
        for occurrence in self.triple_patterns:
            predicate = occurrence.predicate
            quads = (
                delta.quads_with_predicate(predicate)
                if isinstance(predicate, NamedNode)
                else chain(delta.inserted, delta.deleted)
            )
            for quad in quads:
                if (bindings := occurrence.match_quad(quad)) is not None:
                    yield occurrence, quad, {key: bindings[key] for key in occurrence.key_variables}
            if occurrence.depends_on_graph_existence:
                for graph in (*delta.created_graphs, *delta.dropped_graphs):
                    if (bindings := occurrence.match_created_or_dropped_graph(graph)) is not None:
                        yield occurrence, None, {key: bindings[key] for key in occurrence.key_variables}

    def select_with_key_columns(self, keys: tuple[Variable, ...]) -> Query:
        """Rewrite the query as a SELECT that has the variables `keys` among its columns. New columns come last.

        A SELECT keeps its rows, a CONSTRUCT yields the solutions for its template, and an ASK yields only the keys.
        """
        if self._shape_analysis is None:
            return self.query
        text = self._shape_analysis.select_with_columns(tuple(key.value for key in keys)).fill_in_constants(
            self._constant_texts
        )
        return replace(self.query, sparql=text)

    @property
    def basic_graph_pattern(self) -> BasicGraphPattern | None:
        """The triple patterns of the WHERE clause, or None if it has more than plain triples and FILTERs.

        The patterns must all be in one graph, or in one `GRAPH ?g`.
        """
        triples = self._shape_analysis.basic_graph_pattern_triples if self._shape_analysis is not None else None
        if triples is None or self.is_affected_by_every_write or len(triples) != len(self.triple_patterns):
            return None
        graphs = self.triple_patterns[0].graphs
        if not graphs.matches_each_graph_separately and not graphs.is_single_graph:
            return None
        pattern_triples = []
        for occurrence, (subject, _, object_) in zip(self.triple_patterns, triples, strict=True):
            pattern_triples.append(
                (
                    _to_term_or_variable_name(occurrence.subject, subject),
                    _to_term_or_variable_name(occurrence.predicate),
                    _to_term_or_variable_name(occurrence.object, object_),
                )
            )
        return BasicGraphPattern(tuple(pattern_triples), graphs)

    @property
    def now_comparisons(self) -> tuple[NowComparison, ...] | None:
        """The query's FILTER conditions if all of them compare a variable with NOW(), or else None."""
        if not any(isinstance(node, Filter) for node in self.walk_syntax_tree()):
            return ()
        return None if self._find_now_usage() is None else find_now_comparisons(self.parse())

    @property
    def syntax_extensions(self) -> frozenset[SyntaxExtension]:
        """The syntax beyond SPARQL 1.1 that the query uses. Empty if the query is not understood."""
        return frozenset() if self._shape_analysis is None else self._shape_analysis.syntax_extensions

    @property
    def syntax_tree(self) -> Select | None:
        """The query's syntax tree with placeholders for its constants, or None if the query is not understood."""
        return None if self._shape_analysis is None else self._shape_analysis.syntax_tree

    def create_resolver(self) -> ConstantResolver:
        """Create an object that gives the terms and graphs for the placeholders in `syntax_tree`."""
        assert self._shape_analysis is not None, "the query is understood"
        return ConstantResolver(self._shape_analysis, self._constant_texts, self.query, self._has_union_default_graph)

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

    def is_bound_in_every_solution(self, name: str) -> bool:
        """Check whether the WHERE clause certainly binds a variable, which need not be a column."""
        shape = self._shape_analysis
        return shape is not None and name in shape.where_clause_analysis.always_bound_variables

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

    @property
    def simple_aggregates(self) -> tuple[AggregateColumn, ...] | None:
        """The aggregate columns, if the query only groups and applies plain COUNT, SUM, AVG, MIN or MAX; else None."""
        if self._shape_analysis is None or set(self.full_evaluation_reasons) - {
            FullEvaluationReason.UNGROUPED_AGGREGATE
        }:
            return None
        return self._shape_analysis.simple_aggregates

    def with_projection(self, columns: str, modifiers: str = "") -> Query:
        """Return a query with the same WHERE clause, but other columns and solution modifiers."""
        assert self._shape_analysis is not None
        return replace(
            self.query,
            sparql=self._shape_analysis.with_projection(columns, modifiers).fill_in_constants(self._constant_texts),
        )

    def without_aggregation(self) -> Query:
        """Return a SELECT query for this query's solutions before they are grouped and aggregated.

        It selects all variables, so that a change of an aggregated value appears as one removed and one added
        solution.
        """
        return self.with_projection("*")

    @property
    def has_exists_outside_where(self) -> bool:
        """Whether the query reads the dataset outside its WHERE clause, such as in a column or in HAVING."""
        return self._shape_analysis is not None and any(
            occurrence.exists_patterns for occurrence in self._shape_analysis.syntax_tree.expressions_outside_where
        )

    @property
    def has_grouping_without_projection(self) -> bool:
        """Whether the query is an ASK or `SELECT *` with grouping.

        The store rejects these, but not their rewritten forms.
        """
        return self.group_by_variables is not None and not (
            self._shape_analysis and self._shape_analysis.syntax_tree.columns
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

    @property
    def has_one_row_per_solution(self) -> bool:
        """Whether the query's rows correspond one to one to the solutions of its WHERE clause."""
        return (
            self._shape_analysis is not None
            and self.form is not QueryForm.DESCRIBE
            and not self.is_distinct
            and self.group_by_variables is None
            and not any(item.expression for item in self._shape_analysis.syntax_tree.columns)
        )

    def reorder_joins_from_variables(self, query: Query, keys: Iterable[Variable]) -> KeyRestrictedQuery:
        """Rewrite a query that was derived from this one, so that its joins start from the variables in `keys`."""
        try:
            rewritten = rewrite_for_given_variables(self.parse(query), {key.value for key in keys})
        except RequestError:  # the store will report it
            rewritten = None
        if rewritten is None:
            return KeyRestrictedQuery(query, accepts_values_block=False)
        return KeyRestrictedQuery(replace(query, sparql=rewritten.sparql), rewritten.accepts_values_block)

    def describe_incremental_evaluation(self) -> str:
        """Describe in one line which rows are evaluated again after a write, or why the whole query is."""
        if self.full_evaluation_reasons:
            reasons = ", ".join(reason.value for reason in self.full_evaluation_reasons)
            return (
                f"full: {reasons}: {self.analysis_failure_reason}"
                if self.analysis_failure_reason
                else f"full: {reasons}"
            )
        if not self.triple_patterns:
            return "not affected by any update"
        return "; ".join(dict.fromkeys(map(self._describe_pattern_evaluation, self.triple_patterns)))

    def describe_full_evaluation(self) -> str:
        """Describe in one line why the query is fully evaluated after each write that affects it."""
        timing = self.time_dependence
        if timing is not None and not timing.depends_only_on_timestamps and not self.full_evaluation_reasons:
            return "full: NOW()"
        select = self.syntax_tree
        is_ranking = select is not None and select.form == "SELECT" and select.order_by and select.has_limit_or_offset
        if is_ranking and self.full_evaluation_reasons == (FullEvaluationReason.SLICE,):
            return "full: LIMIT or OFFSET over rows or sort keys whose changes cannot be found"
        if self.full_evaluation_reasons or not self.triple_patterns:
            return self.describe_incremental_evaluation()
        if self.syntax_extensions:
            return "full: a triple term in a pattern"
        if keyless := [pattern for pattern in self.triple_patterns if not pattern.all_key_variables]:
            return f"full: {'; '.join(dict.fromkeys(map(self._describe_pattern_evaluation, keyless)))}"
        return "full: the aggregates cannot be updated group by group"

    def _describe_pattern_evaluation(self, occurrence: AnalyzedTriplePattern) -> str:
        if occurrence.all_key_variables:
            text = f"evaluated per changed {' '.join(map(str, occurrence.all_key_variables))}"
            return text if occurrence.key_variable_lookup is None else f"{text}, found by lookup"
        text = f"all rows are evaluated after a change of {_describe_matching_quads(occurrence)}"
        if occurrence.is_in_repeated_path:
            return f"{text}: the pattern is in a repeated path"
        if self.late_bound_optional_variables:
            variables = " ".join(map(str, self.late_bound_optional_variables))
            return f"{text}: an OPTIONAL is not well designed ({variables})"
        return f"{text}: the pattern has no key"


QueryAnalyzer = Callable[[Query], QueryAnalysis]


def analyze_query(
    query: Query,
    base_iri: str | None = None,
    prefixes: Mapping[str, str] | None = None,
    *,
    union_default_graph: bool = False,
) -> QueryAnalysis:
    """Find out which writes can affect a query's results, and how the changed rows can be found.

    This never raises. A query that is not understood counts as affected by every write.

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
            query_shape, constants = split_into_shape_and_constants(query.sparql, defaults) or (
                SparqlTextShape.from_fixed_text(query.sparql),
                (),
            )
            shape_or_error = analyze_query_shape(query_shape, defaults)
        if isinstance(shape_or_error, QueryShapeAnalysis):
            resolver = ConstantResolver(shape_or_error, constants, query, union_default_graph)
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
        frozenset(_to_variables(shape_analysis.always_bound_variables)),
        tuple(
            _build_triple_pattern(pattern, join_path, resolver)
            for pattern, join_path in zip(root.triple_patterns, shape_analysis.join_paths, strict=True)
        ),
        (*root.full_evaluation_reasons, *root.nondeterminism_reasons),
        tuple(root.nondeterminism_reasons),
        select.distinct,
        _to_variables(select.group_by_variables) if select.is_aggregate else None,
        root.has_order_sensitive_aggregates or root.has_order_sensitive_sub_select,
        _build_parameterized_query(shape, resolver, defaults),
        _to_variables(sorted(root.optional_variables & root.always_bound_variables)),
        _shape_analysis=shape_analysis,
        _constant_texts=resolver.constant_texts,
        _default_prologue=defaults,
        _has_union_default_graph=resolver.union_default_graph,
    )


def _build_triple_pattern(
    pattern: PlaceholderTriplePattern, join_path: JoinPath | None, resolver: ConstantResolver
) -> AnalyzedTriplePattern:
    root = resolver.shape_analysis.where_clause_analysis
    keys: tuple[Variable, ...] = ()
    lookup = None
    if not (root.full_evaluation_reasons or root.nondeterminism_reasons):
        keys = _to_variables(sorted(pattern.key_variables & resolver.shape_analysis.substitutable_variables))
        if join_path is not None and isinstance(join_path.end, str):
            route = resolver.resolve_route(join_path, pattern.variable_names)
            lookup = KeyVariableLookup(route, Variable(join_path.end))
    return AnalyzedTriplePattern(
        resolver.resolve_pattern_term(pattern.subject),
        resolver.resolve_pattern_term(pattern.predicate),
        resolver.resolve_pattern_term(pattern.object),
        resolver.resolve_graphs(pattern.graph_context),
        keys,
        pattern.is_in_repeated_path,
        pattern.depends_on_graph_existence,
        pattern.has_blank_subject,
        lookup,
    )


def _build_parameterized_query(
    shape: SparqlTextShape, resolver: ConstantResolver, defaults: Prologue
) -> ParameterizedQuery | None:
    texts = list(map(resolver.constant_text, resolver.shape_analysis.parameterizable_constants))
    parameterized = parameterize_query_shape(shape, defaults, tuple(map(texts.index, texts)))
    if parameterized is None:
        return None
    resolve = resolver.resolve_constant
    return ParameterizedQuery(
        replace(resolver.query, sparql=parameterized.text_template.fill_in_constants(resolver.constant_texts)),
        _to_variables(parameterized.parameters),
        tuple(map(resolve, parameterized.replaced_constants)),
        tuple(
            Variable(column) if isinstance(column, str) else resolve(column) for column in parameterized.column_sources
        ),
        tuple(
            NumericCondition(Variable(comparison.variable), comparison.operator, resolve(comparison.constant))
            for comparison in parameterized.numeric_comparisons
        ),
    )


def _to_variables(names: Iterable[str]) -> tuple[Variable, ...]:
    return tuple(map(Variable, names))


def _to_term_or_variable_name(term: TriplePatternTerm, node: SubjectOrObject | None = None) -> Term | str:
    if isinstance(term, Variable):
        return term.value
    if term is None:
        assert isinstance(node, str), "a blank node of the pattern"
        return node
    return term


def _describe_matching_quads(occurrence: AnalyzedTriplePattern) -> str:
    if occurrence.depends_on_graph_existence:
        return "the set of graphs"
    terms = {"subject": occurrence.subject, "predicate": occurrence.predicate, "object": occurrence.object}
    constants = [f"{position} {term}" for position, term in terms.items() if not isinstance(term, Variable | None)]
    return f"any quad with {', '.join(constants)}" if constants else "any quad"
