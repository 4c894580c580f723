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
from triplewire.broker.rights import DEFAULT, visible
from triplewire.broker.sparql.lexer import tokens
from triplewire.broker.sparql.long_texts import mentions
from triplewire.broker.sparql.ordering import restrictable
from triplewire.broker.sparql.parser import Parsed, parse_query
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.shapes import MAX_SHAPED_CHARS, Shape, shape
from triplewire.broker.sparql.tree import Constant, Feature, Filter, Node, Select, TreeNode, walk

from .algebra import Pattern
from .clock import Clock, Compared, clock_of, compared
from .occurrence import Graphs, Hop, NotUnderstood, Occurrence, Place, Walk, stored_term
from .outwards import Context, Way
from .reasons import FullEvaluationReason
from .rewriting import Aggregate
from .template import Template, lifting, template
from .timing import Timing, timing

_MAX_ANALYZED_CHARS = 100_000  # parsing takes about a second per million characters
_NO_GRAPHS = frozenset[NamedNode]()


class Restricted(NamedTuple):
    """A query to evaluate for given values of its keys, and whether `Dataset.evaluate` may pass those as VALUES."""

    query: Query
    as_values: bool


class BasicPattern(NamedTuple):
    """Joined triple patterns and their graphs. A variable is given by its name, and a blank node by `_:` and a label."""

    triples: tuple[tuple[Term | str, Term | str, Term | str], ...]
    graphs: Graphs


class Condition(NamedTuple):
    """A FILTER condition that compares a variable with a number, using one of < <= > >= =."""

    variable: Variable
    operator: str
    number: Term


@dataclass(frozen=True, slots=True)
class Lifted:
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
    variables: tuple[Variable, ...]
    constants: tuple[Term, ...]
    columns: tuple[Variable | Term, ...]
    conditions: tuple[Condition, ...] = ()


@dataclass(frozen=True, slots=True)
class Analysis:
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
    certain: frozenset[Variable] = frozenset()
    occurrences: tuple[Occurrence, ...] = ()
    wellness: tuple[FullEvaluationReason, ...] = ()
    volatile: tuple[FullEvaluationReason, ...] = ()
    distinct: bool = False
    group_keys: tuple[Variable, ...] | None = None
    fickle: bool = False
    lifted: Lifted | None = None
    not_well_designed: tuple[Variable, ...] = ()
    failure_detail: str = ""
    _template: Template | None = field(default=None, repr=False, compare=False)
    _constants: tuple[str, ...] = field(default=(), repr=False, compare=False)
    _default_prologue: Prologue | None = field(default=None, repr=False, compare=False)

    @property
    def anything(self) -> bool:
        """Whether any write can change the results, even one that matches none of the query's patterns."""
        return self._template is None or bool(self.volatile)

    def touched(self, delta: QuadDelta) -> bool:
        """Check whether a delta can change the query's results."""
        return self.anything or next(self.met(delta), None) is not None

    def met(self, delta: QuadDelta) -> Iterator[tuple[Occurrence, Quad | None, dict[Variable, Term]]]:
        """Yield each pattern that a delta matches, the quad (None for a created or dropped graph), and the key values."""
        for occurrence in self.occurrences:
            for quad in chain(delta.inserted, delta.deleted):
                if (bindings := occurrence.bindings(quad)) is not None:
                    yield occurrence, quad, {key: bindings[key] for key in occurrence.keys}
            if occurrence.existence:
                for graph in (*delta.created, *delta.dropped):
                    if (bindings := occurrence.graph_bindings(graph)) is not None:
                        yield occurrence, None, {key: bindings[key] for key in occurrence.keys}

    def asking(self, keys: tuple[Variable, ...]) -> Query:
        """Rewrite the query as a SELECT that has `keys` among its columns. New columns come last.

        A SELECT keeps its rows, a CONSTRUCT yields the solutions for its template, and an ASK yields only the keys.
        """
        if self._template is None:
            return self.query
        text = self._template.asking(tuple(key.value for key in keys)).filled(self._constants)
        return replace(self.query, sparql=text)

    @property
    def pattern(self) -> BasicPattern | None:
        """The WHERE clause without FILTERs as a basic graph pattern in one graph or `GRAPH ?g`, or None if it is more."""
        triples = self._template.triples if self._template is not None else None
        if triples is None or self.anything or len(triples) != len(self.occurrences):
            return None
        graphs = self.occurrences[0].graphs
        if not graphs.is_each and not graphs.is_one:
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
        return BasicPattern(tuple(pattern_triples), graphs)

    @property
    def compared(self) -> tuple[Compared, ...] | None:
        """The query's FILTER conditions if all of them compare a variable with NOW(), or else None."""
        if not any(isinstance(node, Filter) for node in self.nodes()):
            return ()
        return None if self._clock_usage() is None else compared(self.parse())

    @property
    def features(self) -> frozenset[Feature]:
        """The syntax beyond SPARQL 1.1 that the query uses. Empty if the query is not understood."""
        return frozenset() if self._template is None else self._template.features

    def nodes(self) -> Iterable[TreeNode]:
        """Iterate over the tree of the query's shape, whose constants are placeholders."""
        return () if self._template is None else walk(self._template.select)

    def parse(self) -> Parsed[Select]:
        """Parse the query itself, with its own constants. Raises RequestError unless it is understood."""
        return parse_query(self.query.sparql, self._default_prologue)

    def _clock_usage(self) -> Clock | None:
        sparql = self.query.sparql
        if not mentions(sparql, "NOW"):
            return None
        return (_parse_clock_usage if len(sparql) <= MAX_SHAPED_CHARS else _parse_clock_usage.__wrapped__)(
            sparql, self._default_prologue
        )

    @property
    def aggregates(self) -> tuple[Aggregate, ...] | None:
        """The aggregate columns, if the query only computes simple aggregates per group. Otherwise None."""
        if self._template is None or set(self.wellness) - {FullEvaluationReason.UNGROUPED_AGGREGATE}:
            return None
        return self._template.aggregates

    def regrouped(self, columns: str, modifiers: str = "") -> Query:
        """Return a query with the same WHERE clause, but other columns and solution modifiers."""
        assert self._template is not None
        return replace(
            self.query, sparql=self._template.regrouped(columns, modifiers).filled(self._constants)
        )

    def ungrouped(self) -> Query:
        """Return a query for the solutions that this query aggregates.

        It selects all variables, so that a change of an aggregated value appears as one removed and one added
        solution.
        """
        return self.regrouped("*")

    @property
    def has_exists_outside(self) -> bool:
        """Whether the query reads the dataset outside its WHERE clause, such as in a column or in HAVING."""
        return self._template is not None and any(
            occurrence.groups for occurrence in self._template.select.expressions
        )

    @property
    def has_groups_without_columns(self) -> bool:
        """Whether the query is an ASK or `SELECT *` with grouping. The store rejects these, but not their rewritten forms."""
        return self.group_keys is not None and not (self._template and self._template.select.items)

    def may_be_given(self, variables: Iterable[Variable]) -> bool:
        """Check whether all of these variables can be substituted in the store to select the rows that can change."""
        return self._template is not None and all(
            variable.value in self._template.allowed for variable in variables
        )

    @property
    def timing(self) -> Timing | None:
        """The conditions under which time alone can change the results, or None if it cannot."""
        clock_usage = self._clock_usage()
        return None if clock_usage is None else timing(clock_usage, self._template, self.occurrences)

    @property
    def is_plain(self) -> bool:
        """Whether the query's rows correspond one to one to the solutions of its WHERE clause."""
        return (
            self._template is not None
            and self.form is not QueryForm.DESCRIBE
            and not self.distinct
            and self.group_keys is None
            and not any(item.expression for item in self._template.select.items)
        )

    def restricted(self, query: Query, keys: Iterable[Variable]) -> Restricted:
        """Rewrite a query that was derived from this one, so that its joins start from the variables in `keys`."""
        try:
            rewritten = restrictable(
                parse_query(query.sparql, self._default_prologue), {key.value for key in keys}
            )
        except RequestError:  # the store will report it
            rewritten = None
        if rewritten is None:
            return Restricted(query, as_values=False)
        return Restricted(replace(query, sparql=rewritten.sparql), rewritten.accepts_values)

    def explain_rows(self) -> str:
        """Describe in one line how the query's changed rows are found by key, or why they cannot be."""
        if self.wellness:
            reasons = ", ".join(reason.value for reason in self.wellness)
            return f"full: {reasons}: {self.failure_detail}" if self.failure_detail else f"full: {reasons}"
        if not self.occurrences:
            return "not affected by any update"
        return "; ".join(dict.fromkeys(map(self._describe_occurrence, self.occurrences)))

    def describe_full_evaluation(self) -> str:
        """Describe in one line why the query is fully evaluated after each write that affects it."""
        timing = self.timing
        if timing is not None and not timing.is_by_times and not self.wellness:
            return "full: NOW()"
        description = self.explain_rows()
        return description if self.wellness or not self.occurrences else f"full: {description}"

    def _describe_occurrence(self, occurrence: Occurrence) -> str:
        if occurrence.columns:
            text = f"evaluated per changed {' '.join(map(str, occurrence.columns))}"
            return text if occurrence.walk is None else f"{text}, found by lookup"
        text = f"all rows are evaluated after a change of {_describe_matching_quads(occurrence)}"
        if occurrence.closure:
            return f"{text}: the pattern is in a repeated path"
        if self.not_well_designed:
            variables = " ".join(map(str, self.not_well_designed))
            return f"{text}: an OPTIONAL is not well designed ({variables})"
        return f"{text}: the pattern has no key"


def analyse(
    query: Query,
    base_iri: str | None = None,
    prefixes: Mapping[str, str] | None = None,
    *,
    union_default_graph: bool = False,
) -> Analysis:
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
            shape_or_error: Template | str = f"more than {_MAX_ANALYZED_CHARS} characters"
        else:
            query_shape, constants = shape(query.sparql, defaults) or (
                Shape.without_constants(query.sparql),
                (),
            )
            shape_or_error = template(query_shape, defaults)
        if isinstance(shape_or_error, Template):
            return _AnalysisBuilder(
                query_shape, shape_or_error, constants, query, defaults, union_default_graph
            ).analysis()
    except (NotUnderstood, ValueError) as reason:
        shape_or_error = str(reason)
    return Analysis(
        query,
        None,
        wellness=(FullEvaluationReason.NOT_UNDERSTOOD,),
        failure_detail=shape_or_error,
        _default_prologue=defaults,
    )


@lru_cache(maxsize=1024)
def _parse_clock_usage(sparql: str, defaults: Prologue | None) -> Clock | None:
    if len(sparql) <= _MAX_ANALYZED_CHARS:
        with suppress(RequestError, RecursionError):
            return clock_of(parse_query(sparql, defaults))
    # The query is too long to analyze, or in the dialect of a remote endpoint.
    return Clock(foreseen=False) if any(token.is_word("NOW") for token in tokens(sparql)) else None


@dataclass(slots=True)
class _AnalysisBuilder:
    """Builder that combines the cached analysis of a shape with the constants and the dataset of one query."""

    form: Shape
    known: Template
    constants: tuple[str, ...]
    query: Query
    defaults: Prologue
    union: bool

    def analysis(self) -> Analysis:
        shape_analysis, root = self.known, self.known.found
        needs_full_evaluation = bool(root.reasons or root.volatile)
        default, named = self._resolve_dataset()
        contexts = {
            context: self._resolve_context(context, default, named) for context in shape_analysis.contexts
        }
        occurrences = [
            self._build_occurrence(
                pattern,
                None if needs_full_evaluation else join_path,
                contexts,
                needs_full_evaluation=needs_full_evaluation,
            )
            for pattern, join_path in zip(root.patterns, shape_analysis.ways, strict=True)
        ]
        return Analysis(
            self.query,
            QueryForm(shape_analysis.select.form),
            _to_variables(shape_analysis.columns),
            frozenset(_to_variables(shape_analysis.certain)),
            tuple(occurrences),
            (*root.reasons, *root.volatile),
            tuple(root.volatile),
            shape_analysis.select.distinct,
            _to_variables(shape_analysis.select.group_keys) if shape_analysis.select.is_aggregate else None,
            root.fickle or root.varying,
            self._parameterize(),
            _to_variables(sorted(root.loose & root.certain)),
            _template=shape_analysis,
            _constants=self.constants,
            _default_prologue=self.defaults,
        )

    def _resolve_constant(self, constant: Constant) -> Term:
        return stored_term(self._constant_text(constant), self.known.base_iri)

    def _constant_text(self, constant: Constant) -> str:
        return constant.text if constant.slot is None else self.constants[constant.slot] + constant.suffix

    def _place(self, term: str | Constant | None) -> Place:
        if term is None:
            return None
        return Variable(term) if isinstance(term, str) else self._resolve_constant(term)

    def _build_occurrence(
        self,
        pattern: Pattern,
        join_path: Way | None,
        contexts: Mapping[Context, Graphs],
        *,
        needs_full_evaluation: bool,
    ) -> Occurrence:
        keys = (
            ()
            if needs_full_evaluation
            else tuple(Variable(name) for name in sorted(pattern.keys & self.known.allowed))
        )
        return Occurrence(
            self._place(pattern.subject),
            self._place(pattern.predicate),
            self._place(pattern.object),
            contexts[pattern.context],
            keys,
            pattern.closure,
            pattern.existence,
            pattern.blank_subject,
            None if join_path is None else self._build_key_lookup(join_path, pattern.ends, contexts),
        )

    def _build_key_lookup(
        self, join_path: Way, variable_names: tuple[str | None, ...], contexts: Mapping[Context, Graphs]
    ) -> Walk:
        hops = []
        for edge in join_path.ties:
            predicates = tuple(
                (self._resolve_predicate(predicate), backwards) for predicate, backwards in edge.predicates
            )
            hops.append(Hop(predicates, edge.repeated, contexts[edge.context].only))
        return Walk(variable_names.index(join_path.start), tuple(hops), Variable(join_path.key))

    def _resolve_predicate(self, constant: Constant | None) -> NamedNode | None:
        predicate = None if constant is None else self._resolve_constant(constant)
        assert predicate is None or isinstance(predicate, NamedNode), (
            "the parser accepts only IRIs as predicates"
        )
        return predicate

    def _resolve_dataset(self) -> tuple[Graphs, frozenset[NamedNode] | None]:
        """Return the graphs that form the query's default graph, and its named graphs (None for all)."""
        query, select = self.query, self.known.select
        if query.readable is not None:
            return self._resolve_readable_dataset(query.readable)
        if query.default_graphs or query.named_graphs:  # SPARQL 1.1 Protocol, 2.1.4
            return Graphs(_to_named_nodes(query.default_graphs)), _to_named_nodes(query.named_graphs)
        everything = Graphs(None, unnamed=True)
        if select.default_graphs or select.named_graphs:
            default = self._resolve_graph_names(select.default_graphs)
            named = self._resolve_graph_names(select.named_graphs)
            return everything if self.union else Graphs(default), named
        return everything if self.union else Graphs(_NO_GRAPHS, unnamed=True), None

    def _resolve_readable_dataset(
        self, readable: frozenset[str]
    ) -> tuple[Graphs, frozenset[NamedNode] | None]:
        query, select = self.query, self.known.select
        from_clauses = [
            tuple(graph.value for graph in self._resolve_graph_names(names))
            for names in (select.default_graphs, select.named_graphs)
        ]
        default, named = visible(
            readable, (query.default_graphs, query.named_graphs), from_clauses, union=self.union
        )
        return Graphs(_to_named_nodes(set(default) - {DEFAULT}), unnamed=DEFAULT in default), _to_named_nodes(
            named
        )

    def _resolve_graph_names(self, names: Iterable[Constant]) -> frozenset[NamedNode]:
        return frozenset(name for name in map(self._resolve_constant, names) if isinstance(name, NamedNode))

    def _resolve_context(
        self, context: Context, default: Graphs, named: frozenset[NamedNode] | None
    ) -> Graphs:
        if context.kind == "default":
            return default
        if context.name is not None:
            graph_names = self._resolve_graph_names([context.name])
            return Graphs(graph_names if named is None else graph_names & named)
        return Graphs(named, variable=Variable(context.variable) if context.variable else None)

    def _parameterize(self) -> Lifted | None:
        texts = [self._constant_text(constant) for constant in self.known.liftable]
        parameterized = lifting(self.form, self.defaults, tuple(map(texts.index, texts)))
        if parameterized is None:
            return None
        return Lifted(
            replace(self.query, sparql=parameterized.text.filled(self.constants)),
            _to_variables(parameterized.variables),
            tuple(map(self._resolve_constant, parameterized.constants)),
            tuple(
                Variable(column) if isinstance(column, str) else self._resolve_constant(column)
                for column in parameterized.columns
            ),
            tuple(
                Condition(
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


def _to_term_or_name(term: Place, node: Node | None = None) -> Term | str:
    if isinstance(term, Variable):
        return term.value
    if term is None:
        assert isinstance(node, str), "a blank node of the pattern"
        return node
    return term


def _describe_matching_quads(occurrence: Occurrence) -> str:
    if occurrence.existence:
        return "the set of graphs"
    terms = {"subject": occurrence.subject, "predicate": occurrence.predicate, "object": occurrence.object}
    constants = [
        f"{position} {term}" for position, term in terms.items() if not isinstance(term, Variable | None)
    ]
    return f"any quad with {', '.join(constants)}" if constants else "any quad"
