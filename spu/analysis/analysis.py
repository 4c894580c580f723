"""The analysis of a query: which quads its results depend on, and how the changed rows can be found.

    analysis = analyze(Query("SELECT ?value WHERE { ?sensor :value ?value ; :room <urn:kitchen> }"), None, {...})
    analysis.occurrences[0].match_quad(quad)   # Can adding or removing this quad change the results?
    analysis.occurrences[0].all_key_variables           # (?sensor, ?value): the changed rows agree with the quad on these.
    analysis.select_with_key_columns(keys)            # The query with the keys as columns, for evaluation by key.
    analysis.parameterized                     # The query template for all rooms, and this query's room.

The analysis is sound: a quad that matches no pattern changes nothing, and rows that disagree with the keys do not
change. If a query is not understood, `is_affected_by_every_write` is true.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import lru_cache
from itertools import chain
from typing import NamedTuple

from pyoxigraph import NamedNode, Quad, Variable

from triplewire.broker.errors import RequestError
from triplewire.broker.model import QuadDelta, Query, QueryForm, Term
from triplewire.broker.rights import DEFAULT_GRAPH, resolve_readable_dataset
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
from .join_paths import GraphContext, JoinPath
from .occurrence import (
    AnalyzedTriplePattern,
    GraphSet,
    GraphTraversalStep,
    KeyVariableLookup,
    TriplePatternTerm,
    UnsupportedQuery,
    parse_canonical_term,
)
from .reasons import FullEvaluationReason
from .rewriting import AggregateColumn
from .shape_analysis import QueryShapeAnalysis, analyze_query_shape, parameterize_query_shape
from .timing import QueryTimeDependence, find_time_dependence

_MAX_ANALYZED_QUERY_CHARS = 100_000  # parsing takes about a second per million characters
_NO_GRAPHS = frozenset[NamedNode]()


class KeyRestrictedQuery(NamedTuple):
    """A query that is evaluated only for given values of some variables, its keys.

    `accepts_values_block` says whether `Dataset.evaluate` may pass those values in a VALUES block.
    """

    query: Query
    accepts_values_block: bool


class BasicGraphPattern(NamedTuple):
    """Joined triple patterns and their graphs. A variable is given by its name, and a blank node by `_:` and a label."""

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
            for quad in chain(delta.inserted, delta.deleted):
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
        triples = (
            self._shape_analysis.basic_graph_pattern_triples if self._shape_analysis is not None else None
        )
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

    def walk_syntax_tree(self) -> Iterable[TreeNode]:
        """Iterate over the nodes of the query's syntax tree, in which constants are replaced by placeholders."""
        return () if self._shape_analysis is None else walk(self._shape_analysis.syntax_tree)

    def parse(self) -> ParsedSparql[Select]:
        """Parse the query's text into a syntax tree with its real constants. Raises RequestError if that fails."""
        return parse_query(self.query.sparql, self._default_prologue)

    def _find_now_usage(self) -> NowFunctionUsage | None:
        sparql = self.query.sparql
        if not contains_any(sparql, "NOW"):
            return None
        return (
            _parse_now_usage if len(sparql) <= MAX_CACHEABLE_TEXT_CHARS else _parse_now_usage.__wrapped__
        )(sparql, self._default_prologue)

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
            sparql=self._shape_analysis.with_projection(columns, modifiers).fill_in_constants(
                self._constant_texts
            ),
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
            occurrence.exists_patterns
            for occurrence in self._shape_analysis.syntax_tree.expressions_outside_where
        )

    @property
    def has_grouping_without_projection(self) -> bool:
        """Whether the query is an ASK or `SELECT *` with grouping. The store rejects these, but not their rewritten forms."""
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
            rewritten = rewrite_for_given_variables(
                parse_query(query.sparql, self._default_prologue), {key.value for key in keys}
            )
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
        description = self.describe_incremental_evaluation()
        return (
            description
            if self.full_evaluation_reasons or not self.triple_patterns
            else f"full: {description}"
        )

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
            return _QueryAnalysisBuilder(
                query_shape, shape_or_error, constants, query, defaults, union_default_graph
            ).build()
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


@dataclass(slots=True)
class _QueryAnalysisBuilder:
    """Builder of one query's analysis, from the analysis cached for all queries that differ only in constants."""

    query_shape: SparqlTextShape
    shape_analysis: QueryShapeAnalysis
    constant_texts: tuple[str, ...]
    query: Query
    default_prologue: Prologue
    union_default_graph: bool

    def build(self) -> QueryAnalysis:
        shape_analysis, root = self.shape_analysis, self.shape_analysis.where_clause_analysis
        needs_full_evaluation = bool(root.full_evaluation_reasons or root.nondeterminism_reasons)
        default, named = self._resolve_dataset()
        contexts = {
            context: self._resolve_graph_context(context, default, named)
            for context in shape_analysis.graph_contexts
        }
        occurrences = [
            self._build_triple_pattern(
                pattern,
                None if needs_full_evaluation else join_path,
                contexts,
                needs_full_evaluation=needs_full_evaluation,
            )
            for pattern, join_path in zip(root.triple_patterns, shape_analysis.join_paths, strict=True)
        ]
        return QueryAnalysis(
            self.query,
            QueryForm(shape_analysis.syntax_tree.form),
            _to_variables(shape_analysis.result_columns),
            frozenset(_to_variables(shape_analysis.always_bound_variables)),
            tuple(occurrences),
            (*root.full_evaluation_reasons, *root.nondeterminism_reasons),
            tuple(root.nondeterminism_reasons),
            shape_analysis.syntax_tree.distinct,
            _to_variables(shape_analysis.syntax_tree.group_by_variables)
            if shape_analysis.syntax_tree.is_aggregate
            else None,
            root.has_order_sensitive_aggregates or root.has_order_sensitive_sub_select,
            self._build_parameterized_query(),
            _to_variables(sorted(root.optional_variables & root.always_bound_variables)),
            _shape_analysis=shape_analysis,
            _constant_texts=self.constant_texts,
            _default_prologue=self.default_prologue,
        )

    def _resolve_constant(self, constant: Constant) -> Term:
        return parse_canonical_term(self._constant_text(constant), self.shape_analysis.base_iri)

    def _constant_text(self, constant: Constant) -> str:
        return (
            constant.text
            if constant.placeholder_index is None
            else self.constant_texts[constant.placeholder_index] + constant.language_or_datatype_suffix
        )

    def _resolve_pattern_term(self, term: str | Constant | None) -> TriplePatternTerm:
        if term is None:
            return None
        return Variable(term) if isinstance(term, str) else self._resolve_constant(term)

    def _build_triple_pattern(
        self,
        pattern: PlaceholderTriplePattern,
        join_path: JoinPath | None,
        contexts: Mapping[GraphContext, GraphSet],
        *,
        needs_full_evaluation: bool,
    ) -> AnalyzedTriplePattern:
        keys = (
            ()
            if needs_full_evaluation
            else tuple(
                Variable(name)
                for name in sorted(pattern.key_variables & self.shape_analysis.substitutable_variables)
            )
        )
        return AnalyzedTriplePattern(
            self._resolve_pattern_term(pattern.subject),
            self._resolve_pattern_term(pattern.predicate),
            self._resolve_pattern_term(pattern.object),
            contexts[pattern.graph_context],
            keys,
            pattern.is_in_repeated_path,
            pattern.depends_on_graph_existence,
            pattern.has_blank_subject,
            None
            if join_path is None
            else self._build_key_lookup(join_path, pattern.variable_names, contexts),
        )

    def _build_key_lookup(
        self,
        join_path: JoinPath,
        variable_names: tuple[str | None, ...],
        contexts: Mapping[GraphContext, GraphSet],
    ) -> KeyVariableLookup:
        hops = []
        for edge in join_path.edges:
            predicates = tuple(
                (self._resolve_predicate(predicate), backwards) for predicate, backwards in edge.predicates
            )
            hops.append(
                GraphTraversalStep(
                    predicates, edge.is_repeated_path, contexts[edge.graph_context].single_graph
                )
            )
        return KeyVariableLookup(
            variable_names.index(join_path.start_variable), tuple(hops), Variable(join_path.key_variable)
        )

    def _resolve_predicate(self, constant: Constant | None) -> NamedNode | None:
        predicate = None if constant is None else self._resolve_constant(constant)
        assert predicate is None or isinstance(predicate, NamedNode), (
            "the parser accepts only IRIs as predicates"
        )
        return predicate

    def _resolve_dataset(self) -> tuple[GraphSet, frozenset[NamedNode] | None]:
        """Return the graphs that form the query's default graph, and its named graphs (None for all)."""
        query, select = self.query, self.shape_analysis.syntax_tree
        if query.readable_graphs is not None:
            return self._resolve_readable_dataset(query.readable_graphs)
        if query.default_graphs or query.named_graphs:  # SPARQL 1.1 Protocol, 2.1.4
            return GraphSet(_to_named_nodes(query.default_graphs)), _to_named_nodes(query.named_graphs)
        everything = GraphSet(None, includes_default_graph=True)
        if select.default_graphs or select.named_graphs:
            default = self._resolve_graph_names(select.default_graphs)
            named = self._resolve_graph_names(select.named_graphs)
            return everything if self.union_default_graph else GraphSet(default), named
        return everything if self.union_default_graph else GraphSet(
            _NO_GRAPHS, includes_default_graph=True
        ), None

    def _resolve_readable_dataset(
        self, readable: frozenset[str]
    ) -> tuple[GraphSet, frozenset[NamedNode] | None]:
        query, select = self.query, self.shape_analysis.syntax_tree
        from_clauses = [
            tuple(graph.value for graph in self._resolve_graph_names(names))
            for names in (select.default_graphs, select.named_graphs)
        ]
        default, named = resolve_readable_dataset(
            readable, (query.default_graphs, query.named_graphs), from_clauses, union=self.union_default_graph
        )
        return GraphSet(
            _to_named_nodes(set(default) - {DEFAULT_GRAPH}), includes_default_graph=DEFAULT_GRAPH in default
        ), _to_named_nodes(named)

    def _resolve_graph_names(self, names: Iterable[Constant]) -> frozenset[NamedNode]:
        return frozenset(name for name in map(self._resolve_constant, names) if isinstance(name, NamedNode))

    def _resolve_graph_context(
        self, context: GraphContext, default: GraphSet, named: frozenset[NamedNode] | None
    ) -> GraphSet:
        if context.kind == "default":
            return default
        if context.graph_name is not None:
            graph_names = self._resolve_graph_names([context.graph_name])
            return GraphSet(graph_names if named is None else graph_names & named)
        return GraphSet(
            named, graph_variable=Variable(context.graph_variable) if context.graph_variable else None
        )

    def _build_parameterized_query(self) -> ParameterizedQuery | None:
        texts = [self._constant_text(constant) for constant in self.shape_analysis.parameterizable_constants]
        parameterized = parameterize_query_shape(
            self.query_shape, self.default_prologue, tuple(map(texts.index, texts))
        )
        if parameterized is None:
            return None
        return ParameterizedQuery(
            replace(self.query, sparql=parameterized.text_template.fill_in_constants(self.constant_texts)),
            _to_variables(parameterized.parameters),
            tuple(map(self._resolve_constant, parameterized.replaced_constants)),
            tuple(
                Variable(column) if isinstance(column, str) else self._resolve_constant(column)
                for column in parameterized.column_sources
            ),
            tuple(
                NumericCondition(
                    Variable(comparison.variable),
                    comparison.operator,
                    self._resolve_constant(comparison.constant),
                )
                for comparison in parameterized.numeric_comparisons
            ),
        )


def _to_named_nodes(graphs: Iterable[str]) -> frozenset[NamedNode]:
    return frozenset(map(NamedNode, graphs))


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
    constants = [
        f"{position} {term}" for position, term in terms.items() if not isinstance(term, Variable | None)
    ]
    return f"any quad with {', '.join(constants)}" if constants else "any quad"
