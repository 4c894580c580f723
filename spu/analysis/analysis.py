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

from dataclasses import dataclass, field, replace
from itertools import chain
from typing import TYPE_CHECKING, NamedTuple

from pyoxigraph import NamedNode, Variable

from triplewire.broker.model import Query, QueryForm
from triplewire.broker.rights import DEFAULT, visible
from triplewire.broker.sparql.lexer import Shape, shape
from triplewire.broker.sparql.names import in_full

from .algebra import UNGROUPED
from .clock import compared
from .occurrence import Graphs, Hop, Occurrence, Walk, stored_term
from .ordering import ordered, restrictable
from .syntax import Constant, NotUnderstood
from .template import Template, lifting, template
from .timing import timing

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from pyoxigraph import Quad

    from triplewire.broker.model import QuadDelta, Term

    from .algebra import Context, Pattern
    from .clock import Compared
    from .occurrence import Place
    from .outwards import Way
    from .rewriting import Aggregate
    from .syntax import Node
    from .timing import Timing

_LONGEST = 100_000  # reading takes about a second for a million
_NONE = frozenset[NamedNode]()


class Restricted(NamedTuple):
    """A query that is evaluated for some values of its keys, and the place in its text where they can be said."""

    query: Query
    place: int | None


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
    wellness: tuple[str, ...] = ()  # why it must be evaluated fully; empty where keys will do
    volatile: tuple[str, ...] = ()  # what makes it another answer each time; SERVICE, too
    distinct: bool = False
    group_keys: tuple[Variable, ...] | None = None  # None where it has no groups
    fickle: bool = False  # evaluated again, it may tell other rows: SUM of doubles, MIN of `1` and `1.0`
    lifted: Lifted | None = None
    not_well_designed: tuple[Variable, ...] = ()
    _template: Template | None = field(default=None, repr=False, compare=False)
    _constants: tuple[str, ...] = field(default=(), repr=False, compare=False)
    _prefixes: tuple[str, ...] = field(default=(), repr=False, compare=False)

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
        return compared(self.query.sparql)

    @property
    def aggregates(self) -> tuple[Aggregate, ...] | None:
        """The columns that are not group keys, where they are simple ones and there is nothing else; see `rewriting`."""
        if self._template is None or set(self.wellness) - {UNGROUPED}:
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
        return timing(self.query.sparql, self._template, self.occurrences)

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

    def ordered(self, query: Query) -> Query:
        """The same query, made of this one, as the store answers it best."""
        return replace(query, sparql=ordered(query.sparql, self._prefixes))

    def restricted(self, query: Query, given: Iterable[Variable]) -> Restricted:
        """The same for some values of `given`, and where in it they can be said (`model.Dataset.evaluate`)."""
        try:
            text, place = restrictable(query.sparql, {key.value for key in given}, self._prefixes)
        except NotUnderstood:
            return Restricted(query, None)
        return Restricted(replace(query, sparql=text), place)

    def explain_rows(self) -> str:
        """How its changed rows are found, in words, in one line."""
        if self.wellness:
            return f"full: {', '.join(self.wellness)}"
        if not self.occurrences:
            return "touched by nothing"
        return "; ".join(dict.fromkeys(map(self._explained, self.occurrences)))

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
    declared = tuple((prefixes or {}).items())
    names = tuple(name for name, _ in declared)
    if len(query.sparql) > _LONGEST:
        return Analysis(query, None, wellness=(f"not understood: more than {_LONGEST} characters",))
    try:
        text = in_full(query.sparql, declared)
        form, constants = shape(text) or (Shape("", text, ()), ())
        known = template(form, names)
        if isinstance(known, str):
            return Analysis(query, None, wellness=(known,))
        prologue = "\n".join([*(f"PREFIX {name}: <{iri}>" for name, iri in declared), known.prologue])
        return _Instance(
            form, known, constants, query, base_iri, names, prologue, union_default_graph
        ).analysis()
    except (NotUnderstood, ValueError) as reason:
        return Analysis(query, None, wellness=(f"not understood: {reason}",))


@dataclass(slots=True)
class _Instance:
    """A shape with one query's constants."""

    form: Shape
    known: Template
    constants: tuple[str, ...]
    query: Query
    base_iri: str | None
    prefixes: tuple[str, ...]  # that are declared beforehand
    prologue: str  # their declarations, and the query's own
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
            known,
            self.constants,
            self.prefixes,
        )

    def _term(self, constant: Constant) -> Term:
        return stored_term(self._text(constant), self.base_iri, self.prologue)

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
        found = lifting(self.form, self.prefixes, tuple(map(texts.index, texts)))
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
