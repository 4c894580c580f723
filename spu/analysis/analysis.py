"""The analysis of a query: which quads its results depend on, and how the changed rows can be found.

    analysis = analyze(Query("SELECT ?value WHERE { ?sensor :value ?value ; :room <urn:kitchen> }"), None, {...})
    analysis.occurrences[0].match_quad(quad)   # Can adding or removing this quad change the results?
    analysis.occurrences[0].all_keys           # (?sensor, ?value): the changed rows agree with the quad on these.
    analysis.select_with_keys(keys)            # The query with the keys as columns, for evaluation by key.
    analysis.parameterized                     # The query template for all rooms, and this query's room.

The analysis is sound: a quad that matches no pattern changes nothing, and rows that disagree with the keys do
not change.
If a query is not understood, `depends_on_everything` is true.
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
from triplewire.broker.rights import DEFAULT_GRAPH, visible_dataset
from triplewire.broker.sparql.lexer import tokens
from triplewire.broker.sparql.long_texts import contains_any
from triplewire.broker.sparql.ordering import make_restrictable
from triplewire.broker.sparql.parser import Parsed, parse_query
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.shapes import MAX_SHAPED_CHARS, Shape, split_shape
from triplewire.broker.sparql.tree import Constant, Feature, Filter, Node, Select, TreeNode, walk

from .algebra import ShapePattern
from .clock import ClockUsage, NowComparison, find_clock_usage, find_now_comparisons
from .join_paths import GraphContext, JoinPath
from .occurrence import (
    GraphSet,
    KeyLookup,
    LookupHop,
    OccurrenceTerm,
    PatternOccurrence,
    UnsupportedQuery,
    parse_canonical_term,
)
from .reasons import FullEvaluationReason
from .rewriting import AggregateColumn
from .shape_analysis import ShapeAnalysis, analyze_shape, parameterize_shape
from .timing import TimeDependence, find_time_dependence

_MAX_ANALYZED_CHARS = 100_000  # parsing takes about a second per million characters
_NO_GRAPHS = frozenset[NamedNode]()


class KeyedQuery(NamedTuple):
    """A query to evaluate for given values of its keys, and whether `Dataset.evaluate` may pass those as VALUES."""

    query: Query
    accepts_values: bool


class BasicGraphPattern(NamedTuple):
    """Joined triple patterns and their graphs. A variable is given by its name, and a blank node by `_:` and a label."""

    triples: tuple[tuple[Term | str, Term | str, Term | str], ...]
    graphs: GraphSet


class NumericCondition(NamedTuple):
    """A FILTER condition that compares a variable with a number, using one of < <= > >= =."""

    variable: Variable
    operator: str
    number: Term


@dataclass(frozen=True, slots=True)
class ParameterizedQuery:
    """The query template of which a query is an instance, and the values that select this instance.

    Attributes:
        query: The template, whose rows are those of all instances together.
        parameters: The template's columns that replace constants of the instance.
        parameter_values: The values that the instance's rows have in those columns.
        columns: The source of each of the instance's columns: a column of the template, or a constant. ASK
            has none, and is true if there is any row.
        conditions: The comparisons that the instance's rows also satisfy.
    """

    query: Query
    parameters: tuple[Variable, ...]
    parameter_values: tuple[Term, ...]
    columns: tuple[Variable | Term, ...]
    conditions: tuple[NumericCondition, ...] = ()


@dataclass(frozen=True, slots=True)
class QueryAnalysis:
    """The facts about one query that decide which writes affect it and which SPU can serve it.

    Attributes:
        query: The analyzed query.
        form: The query form, or None if the query is not understood.
        projected: The columns of the results.
        certain_variables: The variables that are bound in every row.
        occurrences: The query's triple patterns.
        full_evaluation_reasons: The reasons why changed rows cannot be found by key. Empty if they can.
        volatility_reasons: Those of the reasons that can change the results without any matching quad.
        is_distinct: Whether the query has DISTINCT.
        group_keys: The variables of GROUP BY, or None if the query does not aggregate.
        is_order_dependent: Whether two evaluations of the same data can differ, as for the SUM of doubles or
            the MIN of `1` and `1.0`.
        parameterized: The query template of which the query is an instance, if there is one.
        ill_designed_variables: Variables that an OPTIONAL uses before a later pattern binds them.
        failure_detail: The reason why the query is not understood.
    """

    query: Query
    form: QueryForm | None
    projected: tuple[Variable, ...] = ()
    certain_variables: frozenset[Variable] = frozenset()
    occurrences: tuple[PatternOccurrence, ...] = ()
    full_evaluation_reasons: tuple[FullEvaluationReason, ...] = ()
    volatility_reasons: tuple[FullEvaluationReason, ...] = ()
    is_distinct: bool = False
    group_keys: tuple[Variable, ...] | None = None
    is_order_dependent: bool = False
    parameterized: ParameterizedQuery | None = None
    ill_designed_variables: tuple[Variable, ...] = ()
    failure_detail: str = ""
    _shape_analysis: ShapeAnalysis | None = field(default=None, repr=False, compare=False)
    _constants: tuple[str, ...] = field(default=(), repr=False, compare=False)
    _default_prologue: Prologue | None = field(default=None, repr=False, compare=False)

    @property
    def depends_on_everything(self) -> bool:
        """Whether any write can change the results, even one that matches none of the query's patterns."""
        return self._shape_analysis is None or bool(self.volatility_reasons)

    def is_affected_by(self, delta: QuadDelta) -> bool:
        """Check whether a delta can change the query's results."""
        return self.depends_on_everything or next(self.match_delta(delta), None) is not None

    def match_delta(
        self, delta: QuadDelta
    ) -> Iterator[tuple[PatternOccurrence, Quad | None, dict[Variable, Term]]]:
        """Yield each pattern that a delta matches, the quad (None for a created or dropped graph), and the key values."""
        for occurrence in self.occurrences:
            for quad in chain(delta.inserted, delta.deleted):
                if (bindings := occurrence.match_quad(quad)) is not None:
                    yield occurrence, quad, {key: bindings[key] for key in occurrence.keys}
            if occurrence.depends_on_graph_existence:
                for graph in (*delta.created_graphs, *delta.dropped_graphs):
                    if (bindings := occurrence.match_graph(graph)) is not None:
                        yield occurrence, None, {key: bindings[key] for key in occurrence.keys}

    def select_with_keys(self, keys: tuple[Variable, ...]) -> Query:
        """Rewrite the query as a SELECT that has `keys` among its columns. New columns come last.

        A SELECT keeps its rows, a CONSTRUCT yields the solutions for its template, and an ASK yields only the keys.
        """
        if self._shape_analysis is None:
            return self.query
        text = self._shape_analysis.select_with_columns(tuple(key.value for key in keys)).fill(
            self._constants
        )
        return replace(self.query, sparql=text)

    @property
    def basic_graph_pattern(self) -> BasicGraphPattern | None:
        """The WHERE clause without FILTERs as a basic graph pattern in one graph or `GRAPH ?g`, or None if it is more."""
        triples = self._shape_analysis.basic_triples if self._shape_analysis is not None else None
        if triples is None or self.depends_on_everything or len(triples) != len(self.occurrences):
            return None
        graphs = self.occurrences[0].graphs
        if not graphs.is_per_named_graph and not graphs.is_single_graph:
            return None
        pattern_triples = []
        for occurrence, (subject, _, object_) in zip(self.occurrences, triples, strict=True):
            pattern_triples.append(
                (
                    _to_term_or_name(occurrence.subject, subject),
                    _to_term_or_name(occurrence.predicate),
                    _to_term_or_name(occurrence.object, object_),
                )
            )
        return BasicGraphPattern(tuple(pattern_triples), graphs)

    @property
    def now_comparisons(self) -> tuple[NowComparison, ...] | None:
        """The query's FILTER conditions if all of them compare a variable with NOW(), or else None."""
        if not any(isinstance(node, Filter) for node in self.walk_shape()):
            return ()
        return None if self._clock_usage() is None else find_now_comparisons(self.parse())

    @property
    def features(self) -> frozenset[Feature]:
        """The syntax beyond SPARQL 1.1 that the query uses. Empty if the query is not understood."""
        return frozenset() if self._shape_analysis is None else self._shape_analysis.features

    def walk_shape(self) -> Iterable[TreeNode]:
        """Iterate over the tree of the query's shape, whose constants are placeholders."""
        return () if self._shape_analysis is None else walk(self._shape_analysis.select)

    def parse(self) -> Parsed[Select]:
        """Parse the query itself, with its own constants. Raises RequestError unless it is understood."""
        return parse_query(self.query.sparql, self._default_prologue)

    def _clock_usage(self) -> ClockUsage | None:
        sparql = self.query.sparql
        if not contains_any(sparql, "NOW"):
            return None
        return (_parse_clock_usage if len(sparql) <= MAX_SHAPED_CHARS else _parse_clock_usage.__wrapped__)(
            sparql, self._default_prologue
        )

    @property
    def simple_aggregates(self) -> tuple[AggregateColumn, ...] | None:
        """The aggregate columns, if the query only computes simple aggregates per group. Otherwise None."""
        if self._shape_analysis is None or set(self.full_evaluation_reasons) - {
            FullEvaluationReason.UNGROUPED_AGGREGATE
        }:
            return None
        return self._shape_analysis.simple_aggregates

    def with_projection(self, columns: str, modifiers: str = "") -> Query:
        """Return a query with the same WHERE clause, but other columns and solution modifiers."""
        assert self._shape_analysis is not None
        return replace(
            self.query, sparql=self._shape_analysis.with_projection(columns, modifiers).fill(self._constants)
        )

    def without_aggregation(self) -> Query:
        """Return a query for the solutions that this query aggregates.

        It selects all variables, so that a change of an aggregated value appears as one removed and one added
        solution.
        """
        return self.with_projection("*")

    @property
    def has_exists_outside_where(self) -> bool:
        """Whether the query reads the dataset outside its WHERE clause, such as in a column or in HAVING."""
        return self._shape_analysis is not None and any(
            occurrence.exists_groups for occurrence in self._shape_analysis.select.expressions
        )

    @property
    def has_groups_without_columns(self) -> bool:
        """Whether the query is an ASK or `SELECT *` with grouping. The store rejects these, but not their rewritten forms."""
        return self.group_keys is not None and not (
            self._shape_analysis and self._shape_analysis.select.columns
        )

    def can_be_keys(self, variables: Iterable[Variable]) -> bool:
        """Check whether all of these variables can be substituted in the store to select the rows that can change."""
        return self._shape_analysis is not None and all(
            variable.value in self._shape_analysis.key_candidates for variable in variables
        )

    @property
    def time_dependence(self) -> TimeDependence | None:
        """The conditions under which time alone can change the results, or None if it cannot."""
        clock_usage = self._clock_usage()
        return (
            None
            if clock_usage is None
            else find_time_dependence(clock_usage, self._shape_analysis, self.occurrences)
        )

    @property
    def has_one_row_per_solution(self) -> bool:
        """Whether the query's rows correspond one to one to the solutions of its WHERE clause."""
        return (
            self._shape_analysis is not None
            and self.form is not QueryForm.DESCRIBE
            and not self.is_distinct
            and self.group_keys is None
            and not any(item.expression for item in self._shape_analysis.select.columns)
        )

    def optimize_for_keys(self, query: Query, keys: Iterable[Variable]) -> KeyedQuery:
        """Rewrite a query that was derived from this one, so that its joins start from the variables in `keys`."""
        try:
            rewritten = make_restrictable(
                parse_query(query.sparql, self._default_prologue), {key.value for key in keys}
            )
        except RequestError:  # the store will report it
            rewritten = None
        if rewritten is None:
            return KeyedQuery(query, accepts_values=False)
        return KeyedQuery(replace(query, sparql=rewritten.sparql), rewritten.accepts_values)

    def describe_keys(self) -> str:
        """Describe in one line how the query's changed rows are found by key, or why they cannot be."""
        if self.full_evaluation_reasons:
            reasons = ", ".join(reason.value for reason in self.full_evaluation_reasons)
            return f"full: {reasons}: {self.failure_detail}" if self.failure_detail else f"full: {reasons}"
        if not self.occurrences:
            return "not affected by any update"
        return "; ".join(dict.fromkeys(map(self._describe_occurrence, self.occurrences)))

    def describe_full_evaluation(self) -> str:
        """Describe in one line why the query is fully evaluated after each write that affects it."""
        timing = self.time_dependence
        if timing is not None and not timing.depends_only_on_timestamps and not self.full_evaluation_reasons:
            return "full: NOW()"
        description = self.describe_keys()
        return description if self.full_evaluation_reasons or not self.occurrences else f"full: {description}"

    def _describe_occurrence(self, occurrence: PatternOccurrence) -> str:
        if occurrence.all_keys:
            text = f"evaluated per changed {' '.join(map(str, occurrence.all_keys))}"
            return text if occurrence.key_lookup is None else f"{text}, found by lookup"
        text = f"all rows are evaluated after a change of {_describe_matching_quads(occurrence)}"
        if occurrence.is_in_closure:
            return f"{text}: the pattern is in a repeated path"
        if self.ill_designed_variables:
            variables = " ".join(map(str, self.ill_designed_variables))
            return f"{text}: an OPTIONAL is not well designed ({variables})"
        return f"{text}: the pattern has no key"


def analyze_query(
    query: Query,
    base_iri: str | None = None,
    prefixes: Mapping[str, str] | None = None,
    *,
    union_default_graph: bool = False,
) -> QueryAnalysis:
    """Analyze a query without ever raising. A query that is not understood depends on everything.

    Args:
        query: The query to analyze.
        base_iri: The default base IRI.
        prefixes: The prefixes that queries may use without declaring them.
        union_default_graph: Whether the default graph is the union of all graphs.
    """
    defaults = Prologue.shared(base_iri, prefixes)
    try:
        if len(query.sparql) > _MAX_ANALYZED_CHARS:
            shape_or_error: ShapeAnalysis | str = f"more than {_MAX_ANALYZED_CHARS} characters"
        else:
            query_shape, constants = split_shape(query.sparql, defaults) or (
                Shape.without_constants(query.sparql),
                (),
            )
            shape_or_error = analyze_shape(query_shape, defaults)
        if isinstance(shape_or_error, ShapeAnalysis):
            return _AnalysisBuilder(
                query_shape, shape_or_error, constants, query, defaults, union_default_graph
            ).build()
    except (UnsupportedQuery, ValueError) as reason:
        shape_or_error = str(reason)
    return QueryAnalysis(
        query,
        None,
        full_evaluation_reasons=(FullEvaluationReason.NOT_UNDERSTOOD,),
        failure_detail=shape_or_error,
        _default_prologue=defaults,
    )


@lru_cache(maxsize=1024)
def _parse_clock_usage(sparql: str, defaults: Prologue | None) -> ClockUsage | None:
    if len(sparql) <= _MAX_ANALYZED_CHARS:
        with suppress(RequestError, RecursionError):
            return find_clock_usage(parse_query(sparql, defaults))
    # The query is too long to analyze, or in the dialect of a remote endpoint.
    return ClockUsage(is_predictable=False) if any(token.is_word("NOW") for token in tokens(sparql)) else None


@dataclass(slots=True)
class _AnalysisBuilder:
    """Builder that combines the cached analysis of a shape with the constants and the dataset of one query."""

    query_shape: Shape
    shape_analysis: ShapeAnalysis
    constants: tuple[str, ...]
    query: Query
    defaults: Prologue
    union_default_graph: bool

    def build(self) -> QueryAnalysis:
        shape_analysis, root = self.shape_analysis, self.shape_analysis.root_group
        needs_full_evaluation = bool(root.full_evaluation_reasons or root.volatility_reasons)
        default, named = self._resolve_dataset()
        contexts = {
            context: self._resolve_context(context, default, named)
            for context in shape_analysis.graph_contexts
        }
        occurrences = [
            self._build_occurrence(
                pattern,
                None if needs_full_evaluation else join_path,
                contexts,
                needs_full_evaluation=needs_full_evaluation,
            )
            for pattern, join_path in zip(root.patterns, shape_analysis.join_paths, strict=True)
        ]
        return QueryAnalysis(
            self.query,
            QueryForm(shape_analysis.select.form),
            _to_variables(shape_analysis.columns),
            frozenset(_to_variables(shape_analysis.certain_variables)),
            tuple(occurrences),
            (*root.full_evaluation_reasons, *root.volatility_reasons),
            tuple(root.volatility_reasons),
            shape_analysis.select.distinct,
            _to_variables(shape_analysis.select.group_keys) if shape_analysis.select.is_aggregate else None,
            root.has_unstable_aggregates or root.has_unstable_sub_select,
            self._parameterize(),
            _to_variables(sorted(root.optional_variables & root.certain_variables)),
            _shape_analysis=shape_analysis,
            _constants=self.constants,
            _default_prologue=self.defaults,
        )

    def _resolve_constant(self, constant: Constant) -> Term:
        return parse_canonical_term(self._constant_text(constant), self.shape_analysis.base_iri)

    def _constant_text(self, constant: Constant) -> str:
        return constant.text if constant.slot is None else self.constants[constant.slot] + constant.suffix

    def _resolve_pattern_term(self, term: str | Constant | None) -> OccurrenceTerm:
        if term is None:
            return None
        return Variable(term) if isinstance(term, str) else self._resolve_constant(term)

    def _build_occurrence(
        self,
        pattern: ShapePattern,
        join_path: JoinPath | None,
        contexts: Mapping[GraphContext, GraphSet],
        *,
        needs_full_evaluation: bool,
    ) -> PatternOccurrence:
        keys = (
            ()
            if needs_full_evaluation
            else tuple(Variable(name) for name in sorted(pattern.keys & self.shape_analysis.key_candidates))
        )
        return PatternOccurrence(
            self._resolve_pattern_term(pattern.subject),
            self._resolve_pattern_term(pattern.predicate),
            self._resolve_pattern_term(pattern.object),
            contexts[pattern.context],
            keys,
            pattern.is_in_closure,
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
    ) -> KeyLookup:
        hops = []
        for edge in join_path.edges:
            predicates = tuple(
                (self._resolve_predicate(predicate), backwards) for predicate, backwards in edge.predicates
            )
            hops.append(LookupHop(predicates, edge.is_repeated, contexts[edge.context].single_graph))
        return KeyLookup(variable_names.index(join_path.start), tuple(hops), Variable(join_path.key))

    def _resolve_predicate(self, constant: Constant | None) -> NamedNode | None:
        predicate = None if constant is None else self._resolve_constant(constant)
        assert predicate is None or isinstance(predicate, NamedNode), (
            "the parser accepts only IRIs as predicates"
        )
        return predicate

    def _resolve_dataset(self) -> tuple[GraphSet, frozenset[NamedNode] | None]:
        """Return the graphs that form the query's default graph, and its named graphs (None for all)."""
        query, select = self.query, self.shape_analysis.select
        if query.readable_graphs is not None:
            return self._resolve_readable_dataset(query.readable_graphs)
        if query.default_graphs or query.named_graphs:  # SPARQL 1.1 Protocol, 2.1.4
            return GraphSet(_to_named_nodes(query.default_graphs)), _to_named_nodes(query.named_graphs)
        everything = GraphSet(None, includes_default=True)
        if select.default_graphs or select.named_graphs:
            default = self._resolve_graph_names(select.default_graphs)
            named = self._resolve_graph_names(select.named_graphs)
            return everything if self.union_default_graph else GraphSet(default), named
        return everything if self.union_default_graph else GraphSet(_NO_GRAPHS, includes_default=True), None

    def _resolve_readable_dataset(
        self, readable: frozenset[str]
    ) -> tuple[GraphSet, frozenset[NamedNode] | None]:
        query, select = self.query, self.shape_analysis.select
        from_clauses = [
            tuple(graph.value for graph in self._resolve_graph_names(names))
            for names in (select.default_graphs, select.named_graphs)
        ]
        default, named = visible_dataset(
            readable, (query.default_graphs, query.named_graphs), from_clauses, union=self.union_default_graph
        )
        return GraphSet(
            _to_named_nodes(set(default) - {DEFAULT_GRAPH}), includes_default=DEFAULT_GRAPH in default
        ), _to_named_nodes(named)

    def _resolve_graph_names(self, names: Iterable[Constant]) -> frozenset[NamedNode]:
        return frozenset(name for name in map(self._resolve_constant, names) if isinstance(name, NamedNode))

    def _resolve_context(
        self, context: GraphContext, default: GraphSet, named: frozenset[NamedNode] | None
    ) -> GraphSet:
        if context.kind == "default":
            return default
        if context.name is not None:
            graph_names = self._resolve_graph_names([context.name])
            return GraphSet(graph_names if named is None else graph_names & named)
        return GraphSet(named, variable=Variable(context.variable) if context.variable else None)

    def _parameterize(self) -> ParameterizedQuery | None:
        texts = [self._constant_text(constant) for constant in self.shape_analysis.parameterizable_constants]
        parameterized = parameterize_shape(self.query_shape, self.defaults, tuple(map(texts.index, texts)))
        if parameterized is None:
            return None
        return ParameterizedQuery(
            replace(self.query, sparql=parameterized.text.fill(self.constants)),
            _to_variables(parameterized.parameters),
            tuple(map(self._resolve_constant, parameterized.constants)),
            tuple(
                Variable(column) if isinstance(column, str) else self._resolve_constant(column)
                for column in parameterized.columns
            ),
            tuple(
                NumericCondition(
                    Variable(comparison.variable),
                    comparison.operator,
                    self._resolve_constant(comparison.constant),
                )
                for comparison in parameterized.comparisons
            ),
        )


def _to_named_nodes(graphs: Iterable[str]) -> frozenset[NamedNode]:
    return frozenset(map(NamedNode, graphs))


def _to_variables(names: Iterable[str]) -> tuple[Variable, ...]:
    return tuple(map(Variable, names))


def _to_term_or_name(term: OccurrenceTerm, node: Node | None = None) -> Term | str:
    if isinstance(term, Variable):
        return term.value
    if term is None:
        assert isinstance(node, str), "a blank node of the pattern"
        return node
    return term


def _describe_matching_quads(occurrence: PatternOccurrence) -> str:
    if occurrence.depends_on_graph_existence:
        return "the set of graphs"
    terms = {"subject": occurrence.subject, "predicate": occurrence.predicate, "object": occurrence.object}
    constants = [
        f"{position} {term}" for position, term in terms.items() if not isinstance(term, Variable | None)
    ]
    return f"any quad with {', '.join(constants)}" if constants else "any quad"
