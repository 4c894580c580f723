"""What a query's answer depends on.

    found = analyse(Query("SELECT ?value WHERE { ?sensor :value ?value ; :room <urn:kitchen> }"), None, {...})
    found.occurrences[0].bindings(quad)   can this quad's coming or going change the answer?
    found.occurrences[0].columns          (?sensor, ?value): what the changed rows have in common with the quad
    found.asking(keys)                    the query with the keys among its columns, for Store.query(substitutions=..)
    found.lifted                          the query for all rooms, and which of them this query wants

It is sound: what does not match changes nothing, and rows that don't agree with the keys stay.  Where a query is not
understood, `anything` is true, and whatever happens may change the answer.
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

_LONGEST = 100_000  # reading takes about a second for a million
_NONE = frozenset[NamedNode]()


class Restricted(NamedTuple):
    """A query to evaluate for some values of its keys, and whether they may be given as VALUES (`Dataset.evaluate`)."""

    query: Query
    as_values: bool


class BasicPattern(NamedTuple):
    """Triple patterns that are joined; a variable is its name, a blank node one that begins with `_:`."""

    triples: tuple[tuple[Term | str, Term | str, Term | str], ...]
    graphs: Graphs


class Condition(NamedTuple):
    """What the rows of a query meet: the column's value compared with a number."""

    variable: Variable
    operator: str
    number: Term


@dataclass(frozen=True, slots=True)
class Lifted:
    """The query that this one is a case of.

    Its rows are those of all queries of its kind; those of this query have `constants` in the columns `variables`, and
    meet the `conditions`: a column, one of < <= > >= =, and a number.
    `columns` says where each column of this query comes from; of ASK there are none, and any row means true.
    """

    query: Query
    variables: tuple[Variable, ...]
    constants: tuple[Term, ...]
    columns: tuple[Variable | Term, ...]
    conditions: tuple[Condition, ...] = ()


@dataclass(frozen=True, slots=True)
class Analysis:
    """What is known of one query; see the module."""

    query: Query
    form: QueryForm | None
    projected: tuple[Variable, ...] = ()
    certain: frozenset[Variable] = frozenset()
    occurrences: tuple[Occurrence, ...] = ()
    wellness: tuple[
        FullEvaluationReason, ...
    ] = ()  # why it must be evaluated fully; empty where keys will do
    volatile: tuple[FullEvaluationReason, ...] = ()  # what makes it another answer each time; SERVICE, too
    distinct: bool = False
    group_keys: tuple[Variable, ...] | None = None  # None where it has no groups
    fickle: bool = False  # evaluated again, it may tell other rows: SUM of doubles, MIN of `1` and `1.0`
    lifted: Lifted | None = None
    not_well_designed: tuple[Variable, ...] = ()
    failure_detail: str = ""  # why the query was not understood
    _template: Template | None = field(default=None, repr=False, compare=False)
    _constants: tuple[str, ...] = field(default=(), repr=False, compare=False)
    _defaults: Prologue | None = field(default=None, repr=False, compare=False)

    @property
    def anything(self) -> bool:
        """Whether any change may change the answer, and the occurrences don't tell."""
        return self._template is None or bool(self.volatile)

    def touched(self, delta: QuadDelta) -> bool:
        """Whether the change may change the answer."""
        return self.anything or next(self.met(delta), None) is not None

    def met(self, delta: QuadDelta) -> Iterator[tuple[Occurrence, Quad | None, dict[Variable, Term]]]:
        """The occurrences that a change meets, by which quad, None being a graph, and the values of their keys."""
        for occurrence in self.occurrences:
            for quad in chain(delta.inserted, delta.deleted):
                if (found := occurrence.bindings(quad)) is not None:
                    yield occurrence, quad, {key: found[key] for key in occurrence.keys}
            if occurrence.existence:
                for graph in (*delta.created, *delta.dropped):
                    if (found := occurrence.graph_bindings(graph)) is not None:
                        yield occurrence, None, {key: found[key] for key in occurrence.keys}

    def asking(self, keys: tuple[Variable, ...]) -> Query:
        """The query's solutions as a SELECT that has these keys among its columns, at the end where they are new.

        Of a SELECT it has the same rows; of CONSTRUCT those that its template is filled with; of ASK only the keys.
        """
        if self._template is None:
            return self.query
        text = self._template.asking(tuple(key.value for key in keys)).filled(self._constants)
        return replace(self.query, sparql=text)

    @property
    def pattern(self) -> BasicPattern | None:
        """Its WHERE without FILTERs as a basic graph pattern in one graph, or in each; None where it is more than that."""
        triples = self._template.triples if self._template is not None else None
        if triples is None or self.anything or len(triples) != len(self.occurrences):
            return None
        graphs = self.occurrences[0].graphs
        if not graphs.is_each and not graphs.is_one:
            return None
        found = []
        for one, (subject, _, object_) in zip(self.occurrences, triples, strict=True):
            found.append((_named(one.subject, subject), _named(one.predicate), _named(one.object, object_)))
        return BasicPattern(tuple(found), graphs)

    @property
    def compared(self) -> tuple[Compared, ...] | None:
        """What its FILTERs compare with NOW(); None where they do more than that."""
        if not any(isinstance(node, Filter) for node in self.nodes()):
            return ()
        return None if self._clock() is None else compared(self.parse())

    @property
    def features(self) -> frozenset[Feature]:
        """The syntax beyond SPARQL 1.1 that the query uses; empty if it is not understood."""
        return frozenset() if self._template is None else self._template.features

    def nodes(self) -> Iterable[TreeNode]:
        """Iterate over the tree of the query's shape, whose constants are placeholders."""
        return () if self._template is None else walk(self._template.select)

    def parse(self) -> Parsed[Select]:
        """Parse the query itself, with its own constants. Raises RequestError unless it is understood."""
        return parse_query(self.query.sparql, self._defaults)

    def _clock(self) -> Clock | None:
        sparql = self.query.sparql
        if not mentions(sparql, "NOW"):
            return None
        return (_read_clock if len(sparql) <= MAX_SHAPED_CHARS else _read_clock.__wrapped__)(
            sparql, self._defaults
        )

    @property
    def aggregates(self) -> tuple[Aggregate, ...] | None:
        """The columns that are not group keys, where they are simple ones and there is nothing else; see `rewriting`."""
        if self._template is None or set(self.wellness) - {FullEvaluationReason.UNGROUPED_AGGREGATE}:
            return None
        return self._template.aggregates

    def regrouped(self, columns: str, modifiers: str = "") -> Query:
        """Other columns of the solutions of its WHERE, with other groups, order and the like."""
        assert self._template is not None
        return replace(
            self.query, sparql=self._template.regrouped(columns, modifiers).filled(self._constants)
        )

    def ungrouped(self) -> Query:
        """What a query with groups groups: the solutions of its WHERE.

        All that they bind: a solution that changes in what is aggregated only has gone, and another has come.
        """
        return self.regrouped("*")

    @property
    def has_exists_outside(self) -> bool:
        """Whether it reads the dataset outside its WHERE: in a column, in HAVING, or the like."""
        return self._template is not None and any(one.groups for one in self._template.select.expressions)

    @property
    def has_groups_without_columns(self) -> bool:
        """Whether it is an ASK or a `SELECT *` with groups.  The store refuses those, but not what they are rewritten to."""
        return self.group_keys is not None and not (self._template and self._template.select.items)

    def may_be_given(self, names: Iterable[Variable]) -> bool:
        """Whether all of these can be given to the store (`asking`), and tell which rows can change."""
        return self._template is not None and all(name.value in self._template.allowed for name in names)

    @property
    def timing(self) -> Timing | None:
        """When time alone can change the answer; None: never."""
        clock = self._clock()
        return None if clock is None else timing(clock, self._template, self.occurrences)

    @property
    def is_plain(self) -> bool:
        """Whether its rows are the solutions of its WHERE, one for one."""
        return (
            self._template is not None
            and self.form is not QueryForm.DESCRIBE
            and not self.distinct
            and self.group_keys is None
            and not any(item.expression for item in self._template.select.items)
        )

    def restricted(self, query: Query, given: Iterable[Variable]) -> Restricted:
        """Rewrite a query that was derived from this one, so that its joins start from the `given` variables."""
        try:
            rewritten = restrictable(parse_query(query.sparql, self._defaults), {key.value for key in given})
        except RequestError:  # the store will report it
            rewritten = None
        if rewritten is None:
            return Restricted(query, as_values=False)
        return Restricted(replace(query, sparql=rewritten.sparql), rewritten.accepts_values)

    def explain_rows(self) -> str:
        """How its changed rows are found, in words, in one line."""
        if self.wellness:
            reasons = ", ".join(reason.value for reason in self.wellness)
            return f"full: {reasons}: {self.failure_detail}" if self.failure_detail else f"full: {reasons}"
        if not self.occurrences:
            return "touched by nothing"
        return "; ".join(dict.fromkeys(map(self._explained, self.occurrences)))

    def describe_full_evaluation(self) -> str:
        """Describe in one line why the query is fully evaluated after each write that affects it."""
        timing = self.timing
        if timing is not None and not timing.is_by_times and not self.wellness:
            return "full: NOW()"
        description = self.explain_rows()
        return description if self.wellness or not self.occurrences else f"full: {description}"

    def _explained(self, occurrence: Occurrence) -> str:
        if occurrence.columns:
            words = f"keyed on {' '.join(map(str, occurrence.columns))}"
            return words if occurrence.walk is None else f"{words}, looked up"
        where = f"full by {_words(occurrence)}"
        if occurrence.closure:
            return f"{where}: in a path's closure"
        if self.not_well_designed:
            return (
                f"{where}: OPTIONAL that is not well designed ({' '.join(map(str, self.not_well_designed))})"
            )
        return f"{where}: no key"


def analyse(
    query: Query,
    base_iri: str | None = None,
    prefixes: Mapping[str, str] | None = None,
    *,
    union_default_graph: bool = False,
) -> Analysis:
    """What is known of a query that Oxigraph accepts; it never raises."""
    defaults = Prologue.shared(base_iri, prefixes)
    try:
        if len(query.sparql) > _LONGEST:
            known: Template | str = f"more than {_LONGEST} characters"
        else:
            form, constants = shape(query.sparql, defaults) or (Shape.without_constants(query.sparql), ())
            known = template(form, defaults)
        if isinstance(known, Template):
            return _Instance(form, known, constants, query, defaults, union_default_graph).analysis()
    except (NotUnderstood, ValueError) as reason:
        known = str(reason)
    return Analysis(
        query, None, wellness=(FullEvaluationReason.NOT_UNDERSTOOD,), failure_detail=known, _defaults=defaults
    )


@lru_cache(maxsize=1024)
def _read_clock(sparql: str, defaults: Prologue | None) -> Clock | None:
    if len(sparql) <= _LONGEST:
        with suppress(RequestError, RecursionError):
            return clock_of(parse_query(sparql, defaults))
    # Too long to analyse, or in the dialect of a remote endpoint.
    return Clock(foreseen=False) if any(token.is_word("NOW") for token in tokens(sparql)) else None


@dataclass(slots=True)
class _Instance:
    """A shape with one query's constants."""

    form: Shape
    known: Template
    constants: tuple[str, ...]
    query: Query
    defaults: Prologue
    union: bool

    def analysis(self) -> Analysis:
        known, found = self.known, self.known.found
        full = bool(found.reasons or found.volatile)
        default, named = self._dataset()
        contexts = {context: self._graphs(context, default, named) for context in known.contexts}
        occurrences = [
            self._occurrence(pattern, None if full else way, contexts, full=full)
            for pattern, way in zip(found.patterns, known.ways, strict=True)
        ]
        return Analysis(
            self.query,
            QueryForm(known.select.form),
            _variables(known.columns),
            frozenset(_variables(known.certain)),
            tuple(occurrences),
            (*found.reasons, *found.volatile),
            tuple(found.volatile),
            known.select.distinct,
            _variables(known.select.group_keys) if known.select.is_aggregate else None,
            found.fickle or found.varying,
            self._lifted(),
            _variables(sorted(found.loose & found.certain)),
            _template=known,
            _constants=self.constants,
            _defaults=self.defaults,
        )

    def _term(self, constant: Constant) -> Term:
        return stored_term(self._text(constant), self.known.base_iri)

    def _text(self, constant: Constant) -> str:
        return constant.text if constant.slot is None else self.constants[constant.slot] + constant.suffix

    def _place(self, place: str | Constant | None) -> Place:
        if place is None:
            return None
        return Variable(place) if isinstance(place, str) else self._term(place)

    def _occurrence(
        self, pattern: Pattern, way: Way | None, contexts: Mapping[Context, Graphs], *, full: bool
    ) -> Occurrence:
        keys = () if full else tuple(Variable(name) for name in sorted(pattern.keys & self.known.allowed))
        return Occurrence(
            self._place(pattern.subject),
            self._place(pattern.predicate),
            self._place(pattern.object),
            contexts[pattern.context],
            keys,
            pattern.closure,
            pattern.existence,
            pattern.blank_subject,
            None if way is None else self._walk(way, pattern.ends, contexts),
        )

    def _walk(self, way: Way, ends: tuple[str | None, ...], contexts: Mapping[Context, Graphs]) -> Walk:
        hops = []
        for one in way.ties:
            predicates = tuple(
                (self._predicate(predicate), backwards) for predicate, backwards in one.predicates
            )
            hops.append(Hop(predicates, one.repeated, contexts[one.context].only))
        return Walk(ends.index(way.start), tuple(hops), Variable(way.key))

    def _predicate(self, constant: Constant | None) -> NamedNode | None:
        found = None if constant is None else self._term(constant)
        assert found is None or isinstance(found, NamedNode), "it is in the place of a predicate"
        return found

    def _dataset(self) -> tuple[Graphs, frozenset[NamedNode] | None]:
        """The default graph, and the named ones (None: all)."""
        query, select = self.query, self.known.select
        if query.readable is not None:
            return self._visible(query.readable)
        if query.default_graphs or query.named_graphs:  # SPARQL 1.1 Protocol, 2.1.4
            return Graphs(_iris(query.default_graphs)), _iris(query.named_graphs)
        everything = Graphs(None, unnamed=True)
        if select.default_graphs or select.named_graphs:
            default = self._graph_names(select.default_graphs)
            named = self._graph_names(select.named_graphs)
            return everything if self.union else Graphs(default), named
        return everything if self.union else Graphs(_NONE, unnamed=True), None

    def _visible(self, readable: frozenset[str]) -> tuple[Graphs, frozenset[NamedNode] | None]:
        query, select = self.query, self.known.select
        own = [
            tuple(graph.value for graph in self._graph_names(names))
            for names in (select.default_graphs, select.named_graphs)
        ]
        default, named = visible(readable, (query.default_graphs, query.named_graphs), own, union=self.union)
        return Graphs(_iris(set(default) - {DEFAULT}), unnamed=DEFAULT in default), _iris(named)

    def _graph_names(self, names: Iterable[Constant]) -> frozenset[NamedNode]:
        return frozenset(name for name in map(self._term, names) if isinstance(name, NamedNode))

    def _graphs(self, context: Context, default: Graphs, named: frozenset[NamedNode] | None) -> Graphs:
        if context.kind == "default":
            return default
        if context.name is not None:
            one = self._graph_names([context.name])
            return Graphs(one if named is None else one & named)
        return Graphs(named, variable=Variable(context.variable) if context.variable else None)

    def _lifted(self) -> Lifted | None:
        texts = [self._text(constant) for constant in self.known.liftable]
        found = lifting(self.form, self.defaults, tuple(map(texts.index, texts)))
        if found is None:
            return None
        return Lifted(
            replace(self.query, sparql=found.text.filled(self.constants)),
            _variables(found.variables),
            tuple(map(self._term, found.constants)),
            tuple(
                Variable(column) if isinstance(column, str) else self._term(column)
                for column in found.columns
            ),
            tuple(
                Condition(Variable(one.variable), one.operator, self._term(one.constant))
                for one in found.comparisons
            ),
        )


def _iris(graphs: Iterable[str]) -> frozenset[NamedNode]:
    return frozenset(map(NamedNode, graphs))


def _variables(names: Iterable[str]) -> tuple[Variable, ...]:
    return tuple(map(Variable, names))


def _named(place: Place, node: Node | None = None) -> Term | str:
    if isinstance(place, Variable):
        return place.value
    if place is None:
        assert isinstance(node, str), "a blank node of the pattern"
        return node
    return place


def _words(occurrence: Occurrence) -> str:
    if occurrence.existence:
        return "any graph that comes or goes"
    places = {"subject": occurrence.subject, "predicate": occurrence.predicate, "object": occurrence.object}
    named = [f"{word} {place}" for word, place in places.items() if not isinstance(place, Variable | None)]
    return f"any quad with {', '.join(named)}" if named else "any quad"
