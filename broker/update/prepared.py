"""Updates and queries that are sent again and again with other constants, worked out once for all of them.

The commonest ones need a look into the store or a few: the value of a sensor is replaced, a thing is asked for what it
has.  Here such a form is a row of slots.  The constants of a text go into theirs, what is found into those of the
variables, and each quad to be written is four slots.  All else goes the longer way.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import filterfalse, islice
from operator import itemgetter
from typing import TYPE_CHECKING, Any

import pyoxigraph
from pyoxigraph import DefaultGraph, Literal, NamedNode, Quad

from triplewire.broker.config import SparqlConfig
from triplewire.broker.errors import RequestError
from triplewire.broker.model import Bindings, QuadDelta, Row, Term
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.budget import Rests
from triplewire.broker.sparql.columns import star_columns
from triplewire.broker.sparql.guard import JENA_MARKS
from triplewire.broker.sparql.join_order import Position, pattern_score
from triplewire.broker.sparql.parser import parse_query
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.shapes import Shape, shape

from .canonical import may_change
from .lookups import Lookup
from .templates import Constant, Place, Template, Variable, constant_node

if TYPE_CHECKING:
    Slotted = tuple[int, int, int, int]  # a quad, by the slots of its terms

# Quads that all looks together may find; what has more is for who can be ended.  Each of the few of a join is looked up by itself.
_MOST, _FEW = 1000, 50
_DEFAULT = DefaultGraph()


class _NotSimpleError(Exception):
    """The form is none of these."""


@dataclass(frozen=True, slots=True)
class _Slots:
    """What is in each slot beforehand, and which constants of a text go where; those in `literals` may be written."""

    known: tuple[Term | DefaultGraph | None, ...]
    constants: tuple[tuple[int, Constant], ...]
    literals: tuple[int, ...]

    def filled(self, constants: Sequence[str]) -> list[Any]:
        """Raises ValueError where Oxigraph's reader alone can tell what a constant is."""
        slots: list[Any] = list(self.known)
        for slot, constant in self.constants:
            text = constants[constant.number]
            slots[slot] = _node(text) if text[0] == "<" else constant.term(text)
        return slots


@lru_cache(maxsize=4096)
def _node(text: str) -> NamedNode | Literal:
    if any(map(text.__contains__, JENA_MARKS)):  # the guard may refuse it
        raise ValueError(text)
    return Constant(0).term(text)


class _Layout:
    """Gives each term, constant and variable of a form its slot."""

    def __init__(self, default: Place = _DEFAULT) -> None:
        """`default` is the graph of what names none."""
        self._default = default
        self._slots: dict[Place, int] = {}
        self._literals: set[int] = set()

    def written(self, template: Template | None) -> tuple[Slotted, ...]:
        """The slots of what a template writes."""
        if template is None:
            return ()
        found = tuple([self.quad(quad) for quad in template.quads])
        for _, _, object_, _ in template.quads:
            if isinstance(object_, Constant | Literal):
                self._literals.add(self.slot(object_))
        return found

    def quad(self, quad: Sequence[Place]) -> Slotted:
        """The slots of a pattern, or of a quad to be written."""
        subject, predicate, object_, graph = quad
        if isinstance(graph, Variable):
            raise _NotSimpleError
        graph = self._default if graph == _DEFAULT else graph
        return self.slot(subject), self.slot(predicate), self.slot(object_), self.slot(graph)

    def slot(self, place: Place) -> int:
        """Where a term, constant or variable is."""
        if not isinstance(place, NamedNode | Literal | Constant | Variable | DefaultGraph):
            raise _NotSimpleError
        if isinstance(place, Variable) and place.name[0] == "\0":  # a blank node, new in each solution
            raise _NotSimpleError
        return self._slots.setdefault(place, len(self._slots))

    def slots(self) -> _Slots:
        known = tuple([None if isinstance(place, Constant | Variable) else place for place in self._slots])
        constants = [(slot, place) for place, slot in self._slots.items() if isinstance(place, Constant)]
        return _Slots(known, tuple(constants), tuple(self._literals))  # type: ignore[arg-type]


@dataclass(frozen=True, slots=True)
class _Look:
    """One pattern, and the places of its quads that go into slots."""

    pattern: Slotted
    variables: tuple[tuple[int, int], ...]  # place and slot

    @classmethod
    def of(cls, quad: Sequence[Place], layout: _Layout, bound: Collection[Place] = ()) -> _Look:
        """What is `bound` has its slot filled by then."""
        pattern = layout.quad(quad)
        free = [place for place in range(3) if isinstance(quad[place], Variable) and quad[place] not in bound]
        if len({quad[place] for place in free}) < len(free):
            raise _NotSimpleError
        return cls(pattern, tuple([(place, pattern[place]) for place in free]))

    def quads(self, store: pyoxigraph.Store, slots: Sequence[Any], most: int) -> list[Quad] | None:
        """What there is, while the slots of its own variables are empty; None where there is more."""
        subject, predicate, object_, graph = self.pattern
        try:
            found = store.quads_for_pattern(slots[subject], slots[predicate], slots[object_], slots[graph])
        except TypeError:  # somebody's value is no subject, or no predicate
            return []
        quads = list(islice(found, most + 1))
        return quads if len(quads) <= most else None


@dataclass(frozen=True, slots=True)
class PreparedUpdate:
    """DELETE and INSERT by one pattern."""

    slots: _Slots
    look: _Look
    is_optional: bool
    delete: tuple[Slotted, ...]
    insert: tuple[Slotted, ...]
    graphs: tuple[int, ...]  # the slots of the named graphs that it inserts into

    @classmethod
    def of(
        cls, lookup: Lookup, delete: Template | None, insert: Template | None, with_graph: NamedNode | None
    ) -> PreparedUpdate | None:
        """What was read with marks in the places of its constants; None where it is not so simple."""
        layout = _Layout(_DEFAULT if with_graph is None else constant_node(with_graph))
        try:
            look = _Look.of(lookup.pattern.quads[0], layout)
            deleted, inserted = layout.written(delete), layout.written(insert)
        except _NotSimpleError:
            return None
        slots = layout.slots()
        graphs = {graph for *_, graph in inserted if slots.known[graph] != _DEFAULT}
        return cls(slots, look, lookup.optional, deleted, inserted, tuple(graphs))

    def delta(self, store: pyoxigraph.Store, constants: Sequence[str]) -> QuadDelta | None:
        """What a text with these constants changes; None where that takes the longer way.

        Raises:
            ValueError: Oxigraph's reader alone can tell what a constant is.
        """
        slots = self.slots.filled(constants)
        for slot in self.slots.literals:
            if may_change(slots[slot]):
                return None
        for slot in self.graphs:
            if not store.contains_named_graph(slots[slot]):  # it would come with its first quad
                return None
        deleted: set[Quad] = set()
        inserted: set[Quad] = set()
        found = self.look.quads(store, slots, _MOST // max(1, len(self.delete) + len(self.insert)))
        if found is None:
            return None
        for quad in found:
            for place, slot in self.look.variables:
                slots[slot] = quad[place]
            self._solution(slots, quad, deleted, inserted)
        if self.is_optional and not found:
            self._solution(slots, None, deleted, inserted)
        is_there = store.__contains__
        return QuadDelta(
            frozenset(filterfalse(is_there, inserted)), frozenset(filter(is_there, deleted - inserted))
        )

    def _solution(
        self, slots: Sequence[Any], found: Quad | None, deleted: set[Quad], inserted: set[Quad]
    ) -> None:
        for quad in self.delete:
            if found is None or not _is_same(quad, self.look.pattern, slots):
                deleted.update(_quad(quad, slots))
            else:
                deleted.add(found)
        for quad in self.insert:
            inserted.update(_quad(quad, slots))


def _is_same(one: Slotted, other: Slotted, slots: Sequence[Any]) -> bool:
    """Whether both surely are the same quad: equal IRIs of a text are one object."""
    return (
        slots[one[0]] is slots[other[0]]
        and slots[one[1]] is slots[other[1]]
        and slots[one[2]] is slots[other[2]]
        and slots[one[3]] is slots[other[3]]
    )


def _quad(quad: Slotted, slots: Sequence[Any]) -> Iterable[Quad]:
    """Nothing where a place is empty, or can't have that term (Update, 3.1.3)."""
    subject, predicate, object_, graph = slots[quad[0]], slots[quad[1]], slots[quad[2]], slots[quad[3]]
    if subject is None or predicate is None or object_ is None:
        return ()
    try:  # to name the default graph takes as long again
        return (Quad(subject, predicate, object_, None if graph is _DEFAULT else graph),)
    except TypeError:
        return ()


class _TooMuchError(Exception):
    """Somebody who can be ended has to answer it."""


@dataclass(frozen=True, slots=True, eq=False)
class PreparedQuery:
    """A SELECT over a few patterns of one graph, each of which is looked up from what is known by then."""

    slots: _Slots
    looks: tuple[_Look, ...]
    names: tuple[str, ...]
    asked: tuple[int, ...]  # the names' slots
    order: int | None  # the slot that the rows are sorted by

    @classmethod
    def of(cls, template: Template, names: Sequence[str], order: str | None) -> PreparedQuery | None:
        """Patterns that were read with marks in the places of their constants.

        None where they are not so simple, or one would have to be looked up without a subject or an object.
        """
        layout = _Layout()
        looks: list[_Look] = []
        bound: set[Place] = set()
        quads = list(template.quads)
        try:
            while quads:
                quad = max(quads, key=lambda quad: _narrowness(quad, bound))
                if not _narrowness(quad, bound):
                    return None
                quads.remove(quad)
                looks.append(_Look.of(quad, layout, bound))
                bound.update([place for place in quad if isinstance(place, Variable)])
        except _NotSimpleError:
            return None
        asked = tuple(names)
        if not {*asked, *([order] if order else ())} <= set(template.variables):
            return None
        slots = [layout.slot(Variable(name)) for name in asked]
        by = layout.slot(Variable(order)) if order else None
        return cls(layout.slots(), tuple(looks), asked, tuple(slots), by)

    def answer(self, store: pyoxigraph.Store, constants: Sequence[str]) -> Bindings | None:
        """The answer to a text with these constants; None where that takes much.

        Raises:
            ValueError: Oxigraph's reader alone can tell what a constant is.
        """
        slots = self.slots.filled(constants)
        found: list[tuple[str, Row]] = []
        try:
            self._join(store, slots, 0, found, _MOST)
        except _TooMuchError:
            return None
        if self.order is not None:
            found.sort(key=itemgetter(0))
        return Bindings(self.names, tuple([row for _, row in found]))

    def _join(
        self, store: pyoxigraph.Store, slots: list[Any], depth: int, found: list[tuple[str, Row]], steps: int
    ) -> int:
        """Put together what is found for the looks from `depth` on; the `steps` that are left.  Raises _TooMuchError."""
        if depth == len(self.looks):
            key = ""
            if self.order is not None:
                term = slots[self.order]
                if not isinstance(term, NamedNode):  # numbers and times are Oxigraph's to compare
                    raise _TooMuchError
                key = term.value
            found.append((key, tuple([slots[slot] for slot in self.asked])))
            return steps
        look = self.looks[depth]
        quads = look.quads(store, slots, _MOST if len(self.looks) == 1 else _FEW)
        if quads is None or len(quads) > steps:
            raise _TooMuchError
        steps -= len(quads)
        for quad in quads:
            for place, slot in look.variables:
                slots[slot] = quad[place]
            steps = self._join(store, slots, depth + 1, found, steps)
        for _, slot in look.variables:
            slots[slot] = None
        return steps


def _narrowness(quad: Sequence[Place], bound: Collection[Place]) -> int:
    """Score a pattern for the order of look-ups. Return 0 if neither its subject nor its object is known."""
    subject, predicate, object_ = [
        Position.CONSTANT
        if not isinstance(place, Variable)
        else Position.BOUND
        if place in bound
        else Position.FREE
        for place in quad[:3]
    ]
    return 0 if subject is object_ is Position.FREE else pattern_score(subject, predicate, object_)


class PreparedQueries:
    """Remembers the forms of queries, for those that come after."""

    def __init__(self, config: SparqlConfig) -> None:
        self._defaults = Prologue.shared(config.base_iri, config.prefixes)
        self._base_iri = config.base_iri
        self._forms = lru_cache(maxsize=512)(self._read)
        self._rests = Rests()
        self._graphs_apart = not config.union_default_graph

    def answer(self, sparql: str, store: pyoxigraph.Store) -> Bindings | None:
        """The answer to a query; None where it is not so simple, or takes much."""
        found = shape(sparql, self._defaults) if self._graphs_apart else None
        query = None if found is None else self._forms(found[0])
        if found is None or query is None or self._rests.rests(query):
            return None
        try:
            answer = query.answer(store, found[1])
        except ValueError:
            return None  # one of the constants is for Oxigraph's reader
        if answer is None:
            self._rests.begin(query)
        return answer

    def _read(self, form: Shape) -> PreparedQuery | None:
        if form.between.count("{") > 2 or any(bracket in form.between for bracket in ("(", "[", "<<")):
            return None  # no such query is prepared, and this one has not passed the guard
        try:
            parsed = parse_query(form.example(), self._defaults, form.slots())
        except RequestError:
            return None
        select = parsed.root
        if (
            not _is_plain_select(select)
            or (template := Template.of_pattern(select.where, self._base_iri)) is None
        ):
            return None
        if any(mark in "".join(parsed.pieces) for mark in JENA_MARKS):
            return None  # the guard may refuse it
        names = star_columns(parsed) if select.star else [item.variable for item in select.items]
        order = [key.expression.name for key in select.order if isinstance(key.expression, tree.Variable)]
        if not names or len(set(names)) < len(names):
            return None
        return PreparedQuery.of(template, names, order[0] if order else None)


def _is_plain_select(select: tree.Select) -> bool:
    """Check for a SELECT without round brackets that has no modifier but one sort key."""
    return (
        select.form == "SELECT"
        and len(select.order) <= 1
        and not (select.distinct or select.reduced or select.sliced or select.is_aggregate)
        and not (select.default_graphs or select.named_graphs)
    )
