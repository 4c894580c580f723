"""The solutions of a basic graph pattern that come and go, joined from the changed quads outwards; no SPARQL.

A pattern has no negation: a solution that comes uses a quad that came, and holds after; one that goes used a quad that
went, and held before.  So each changed quad is put into each triple pattern that it fits, and the others are looked up.
That finds a solution once for each changed quad in it; hence the patterns have an order, and where a changed quad is in
the i-th, no changed quad is taken into one before it.

Several patterns about one subject are a *star*: they are looked up at once, as one look costs as much as three quads, and
begun at once for all changed quads of a subject.  Stars follow each other in the patterns' order, so that the same rule
holds for them: no changed quad in a star before.

The order in which the other patterns are looked up is fixed beforehand: the one with the most places known is next.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from collections.abc import Set as AbstractSet
from itertools import islice
from operator import itemgetter
from typing import Any, NamedTuple, TypeAlias

from pyoxigraph import Literal, NamedNode, Quad, Triple

from triplewire.broker.errors import OverBudget, RequestTooLarge
from triplewire.broker.model import Dataset, GraphName, Match, QuadDelta, Row, Term, new_bag
from triplewire.broker.sparql.join_order import Position, pattern_score
from triplewire.spu.analysis.analysis import BasicPattern
from triplewire.spu.analysis.occurrence import Graphs

from .unit import Strategy

About: TypeAlias = dict[Term | None, list[tuple[Term, bool]]]
Slots: TypeAlias = list[Term | None]
Subject: TypeAlias = tuple[Term, GraphName]
# Changed quads by their subjects: predicate, object, and what they can be put into.
Changed: TypeAlias = dict[Subject, list[tuple[Term, Term, list["_Start"]]]]

# A subject's quads are read all at once, where there are no more, and several patterns are about it.
_MUCH = 32
_AT_ONCE = 1024  # changed quads, where those of a subject need not be together
_NO_SUBJECT = (Literal, Triple)
# What a join may go through, and for each changed quad: about as long as the core has for a query.
_STEPS, _STEPS_A_QUAD = 10_000, 20


class _Place(NamedTuple):
    """One place of a pattern: a term, or the slot of a variable."""

    term: Term | None
    slot: int


Pattern: TypeAlias = tuple[_Place, _Place, _Place]


class _Step(NamedTuple):
    """A pattern to be looked up: its places, which slots it fills by which place, and what it must not take."""

    subject: _Place
    predicate: _Place
    object: _Place
    fills: tuple[tuple[int, int], ...]
    repeats: tuple[tuple[int, int], ...]  # places of one variable that is in the pattern twice
    old: bool  # no changed quad
    in_star: bool  # its subject is known, and in other patterns too; its predicate is fixed


class _Star(NamedTuple):
    """Two patterns or more about one subject, with fixed predicates, and the steps after them."""

    number: int
    subject: _Place
    # Predicate, and the object's term or slot; fixed objects first
    patterns: tuple[tuple[Term, Term | None, int], ...]
    steps: tuple[_Step, ...]


class _Start(NamedTuple):
    """A pattern that a changed quad is put into, and the steps after it; the star that it is part of, if any."""

    terms: tuple[tuple[int, Term], ...]
    fills: tuple[tuple[int, int], ...]
    repeats: tuple[tuple[int, int], ...]
    steps: tuple[_Step, ...]
    star: _Star | None


class JoinedRows:
    """See the module; keeps nothing between updates."""

    strategy = Strategy.JOINED

    def __init__(self, pattern: BasicPattern, most_rows: int) -> None:
        """At most `most_rows` solutions come or go with one update."""
        names = dict.fromkeys(
            place for triple in pattern.triples for place in triple if isinstance(place, str)
        )
        graphs = pattern.graphs
        self._graphs = graphs
        how = "one pattern" if len(pattern.triples) == 1 else "joined from the change outwards"
        self.words = f"{how}, no query needed"
        self._each = graphs.is_each
        slots = {name: slot for slot, name in enumerate(names)}
        shown = {name: slot for name, slot in slots.items() if not name.startswith("_:")}
        if graphs.variable is not None:
            shown[graphs.variable.value] = len(slots)
        self.places = {name: place for place, name in enumerate(shown)}
        self._shown = _picker(tuple(shown.values()))
        self._empty: Slots = [None] * (len(slots) + 1)  # the last is the graph
        self._most_rows = most_rows
        self._removed = new_bag()
        self._read: tuple[Changed, dict[Subject, About | None]] | None = None
        # By predicate, None where that is a variable: what a quad can be put into.
        self._starts: dict[Term | None, list[_Start]] = {}
        starts = _starts([_places(triple, slots) for triple in pattern.triples])
        self._has_stars = any(start.star is not None for _, start in starts)
        self._only = _OnePattern(starts[0][1], graphs, shown.values()) if len(starts) == 1 else None
        for_any = [start for predicate, start in starts if predicate is None]
        for predicate in {predicate for predicate, _ in starts}:
            own = [start for known, start in starts if known == predicate and known is not None]
            self._starts[predicate] = [*own, *for_any]

    def before(self, delta: QuadDelta | None, dataset: Dataset) -> None:
        """See `Changes`."""
        assert delta is not None, "a store that tells its changes"
        self._removed = self.having(delta.deleted, dataset) if delta.deleted else new_bag()
        self._read = None
        if self._has_stars and delta.inserted:
            changed = self._by_subject(delta.inserted)
            self._read = changed, _about_after(changed, delta.deleted, dataset.match)

    def after(self, delta: QuadDelta | None, dataset: Dataset) -> tuple[Counter[Row], Counter[Row]]:
        """See `Changes`."""
        assert delta is not None, "a store that tells its changes"
        removed, self._removed = self._removed, new_bag()
        read, self._read = self._read, None
        if read is None:
            return self.having(delta.inserted, dataset) if delta.inserted else new_bag(), removed
        join = _Join(dataset.match, delta.inserted, self._shown, self._most_rows, read[1])
        self._join(read[0], join)
        return join.found, removed

    def having(self, quads: AbstractSet[Quad], dataset: Dataset) -> Counter[Row]:
        """The solutions that these quads, which are there, are part of."""
        if self._only is not None:
            return self._only.rows(quads, self._most_rows)
        join = _Join(dataset.match, quads, self._shown, self._most_rows, {})
        if self._has_stars or len(quads) <= _AT_ONCE:
            self._join(self._by_subject(quads), join)
        else:
            rest = iter(quads)
            while some := list(islice(rest, _AT_ONCE)):
                self._join(self._by_subject(some), join)
        return join.found

    def _by_subject(self, quads: Iterable[Quad]) -> Changed:
        """Those that some pattern has a place for."""
        found: Changed = {}
        starts_of, for_any = self._starts.get, self._starts.get(None)
        for quad in quads:
            predicate = quad.predicate
            starts = starts_of(predicate, for_any)
            if starts is not None:
                found.setdefault((quad.subject, quad.graph_name), []).append((predicate, quad.object, starts))
        return found

    def _join(self, changed: Changed, join: _Join) -> None:
        for key, quads in changed.items():
            subject, graph = key
            if graph not in self._graphs:
                continue
            begun: set[int] = set()  # stars, by number: each takes all quads of the subject at once
            for predicate, object_, starts in quads:
                for start in starts:
                    if start.star is None:
                        self._begin((subject, predicate, object_), key, start, join)
                    elif start.star.number not in begun and self._begin(
                        (subject, predicate, object_), key, start, join
                    ):
                        begun.add(start.star.number)

    def _begin(self, terms: tuple[Term, Term, Term], key: Subject, start: _Start, join: _Join) -> bool:
        """Put a changed quad into a pattern, if it fits; whether all of its subject went into the pattern's star."""
        for place, term in start.terms:
            if terms[place] != term:
                return False
        subject, graph = key
        slots = self._empty.copy()
        if self._each:
            slots[-1] = graph  # type: ignore[assignment]  # the unnamed graph is none of them
        star = start.star
        if star is not None and (about := join.about(key)) is not None:
            if star.subject.slot >= 0:
                slots[star.subject.slot] = subject
            join.fill(star, 0, about, slots, graph, is_new=False)
            return True
        if start.repeats and _differ(terms, start.repeats):
            return False
        for slot, place in start.fills:
            slots[slot] = terms[place]
        join.extend(slots, start.steps, 0, graph)
        return False


class _OnePattern:
    """Needs no join: each quad that fits is a solution."""

    def __init__(self, start: _Start, graphs: Graphs, shown: Iterable[int]) -> None:
        """`shown` are slots; the one that no place fills is the graph's."""
        self._terms = sorted(start.terms, key=lambda fixed: fixed[0] != 1)  # the predicate rules out most
        self._repeats = start.repeats
        self._graphs = graphs
        self._each = graphs.is_each
        self._shown = _picker(tuple([dict(start.fills).get(slot, -1) for slot in shown]))

    def rows(self, quads: Iterable[Quad], most: int) -> Counter[Row]:
        """Raises RequestTooLarge where they are more than `most`."""
        found, count = new_bag(), 0
        for quad in quads:
            for place, term in self._terms:
                if quad[place] != term:
                    break
            else:
                graph = quad.graph_name
                terms: list[Any] = [quad.subject, quad.predicate, quad.object, graph if self._each else None]
                if graph not in self._graphs or (self._repeats and _differ(terms, self._repeats)):
                    continue
                count += 1
                if count > most:
                    raise _too_many(most)
                row = self._shown(terms)
                found[row] = found.get(row, 0) + 1
        return found


class _Join:
    """One look for solutions."""

    def __init__(
        self,
        match: Match,
        changed: AbstractSet[Quad],
        shown: Callable[[Slots], Row],
        most_rows: int,
        about: dict[Subject, About | None],
    ) -> None:
        """`about` is what is known of subjects without asking the store."""
        self.found = new_bag()
        self._match = match
        self._changed = changed
        self._shown = shown
        self._most_rows = most_rows
        self._count = 0
        self._steps = 0
        self._most_steps = _STEPS + _STEPS_A_QUAD * len(changed)
        self._about = about

    def fill(  # noqa: PLR0913, PLR0917 - where it is, and where it has come from
        self, star: _Star, number: int, about: About, slots: Slots, graph: GraphName, is_new: bool
    ) -> None:
        """Take objects into the star's patterns from `number` on; `is_new` where one of a changed quad has been.

        The `slots` are used up.
        """
        for predicate, term, slot in star.patterns[number:]:
            number += 1
            objects = about.get(predicate)
            if objects is None:
                return
            known = term if slot < 0 else slots[slot]
            if known is None and len(objects) > 1:
                for slots[slot], is_changed in objects:
                    self.fill(star, number, about, slots.copy(), graph, is_new or is_changed)
                return
            for object_, is_changed in objects:
                if known is None:
                    slots[slot] = object_
                elif known != object_:
                    continue
                is_new = is_new or is_changed
                break
            else:
                return
        if is_new:
            self.extend(slots, star.steps, 0, graph)

    def extend(  # noqa: C901 - it is called for each step of a join
        self, slots: Slots, steps: Sequence[_Step], depth: int, graph: GraphName
    ) -> None:
        """Take what fits into the patterns from `depth` on; `slots` are as they were in the end.

        Raises:
            OverBudget: that are too many steps for the core.
        """
        self._steps += 1
        if self._steps > self._most_steps:
            raise self._over_budget()
        if depth == len(steps):
            self._take(slots)
            return
        step = steps[depth]
        if step.in_star:
            place = step.subject
            subject = place.term if place.slot < 0 else slots[place.slot]
            assert subject is not None, "it is known in a star"
            about = self.about((subject, graph))
            if about is not None:
                self._extend_by(about.get(step.predicate.term, ()), slots, steps, depth, graph)
                return
        for quad in self._matches(step, slots, graph):
            if step.old and quad in self._changed:
                continue
            if step.fills:
                terms = (quad.subject, quad.predicate, quad.object)
                if step.repeats and _differ(terms, step.repeats):
                    continue
                for slot, number in step.fills:
                    slots[slot] = terms[number]
            self.extend(slots, steps, depth + 1, graph)
        for slot, _ in step.fills:
            slots[slot] = None

    def _matches(self, step: _Step, slots: Slots, graph: GraphName) -> Iterable[Quad]:
        subject, predicate, object_ = [
            place.term if place.slot < 0 else slots[place.slot]
            for place in (step.subject, step.predicate, step.object)
        ]
        if isinstance(subject, _NO_SUBJECT) or not (predicate is None or isinstance(predicate, NamedNode)):
            return ()
        found = self._match(subject, predicate, object_, graph)
        return self._counted(found) if subject is None and object_ is None else found

    def _counted(self, quads: Iterable[Quad]) -> list[Quad]:
        """Those of a pattern of which neither end is known: to count them first takes half as long as to join them.

        Raises:
            OverBudget: they are too many.
        """
        left = self._most_steps - self._steps
        # Other threads get Python's lock within a comprehension, not within `list`
        found = [quad for quad in islice(quads, left + 1)]  # noqa: C416
        if len(found) > left:
            raise self._over_budget()
        return found

    def _over_budget(self) -> OverBudget:
        return OverBudget(f"to join what has changed takes more than {self._most_steps} steps")

    def _extend_by(
        self,
        objects: Iterable[tuple[Term, bool]],
        slots: Slots,
        steps: Sequence[_Step],
        depth: int,
        graph: GraphName,
    ) -> None:
        """The same where subject and predicate are known: `objects` with whether each is of a changed quad."""
        step = steps[depth]
        place = step.object
        known = place.term if place.slot < 0 else slots[place.slot]
        for object_, is_changed in objects:
            if step.old and is_changed:
                continue
            if known is None:
                slots[place.slot] = object_
            elif known != object_:
                continue
            self.extend(slots, steps, depth + 1, graph)
        if known is None:
            slots[place.slot] = None

    def about(self, key: Subject) -> About | None:
        """All that is said of a subject; None where that is much."""
        try:
            return self._about[key]
        except KeyError:
            there = _said(*key, self._match)
        found: About | None = None
        if there is not None:
            found = {}
            for quad in there:
                found.setdefault(quad.predicate, []).append((quad.object, quad in self._changed))
        self._about[key] = found
        return found

    def _take(self, slots: Slots) -> None:
        self._count += 1
        if self._count > self._most_rows:
            raise _too_many(self._most_rows)
        row = self._shown(slots)
        self.found[row] = self.found.get(row, 0) + 1


def _too_many(most: int) -> RequestTooLarge:
    return RequestTooLarge(f"more than {most} rows of the answer changed (limits.answer_rows)")


def _differ(terms: Sequence[Term], repeats: Iterable[tuple[int, int]]) -> bool:
    return any(terms[first] != terms[second] for first, second in repeats)


def _about_after(changed: Changed, deleted: AbstractSet[Quad], match: Match) -> dict[Subject, About | None]:
    """What will be said of the subjects of quads that are about to be inserted; None where that is much.

    Of a new subject nothing is read now; after the write all of it would be.
    """
    found: dict[Subject, About | None] = {}
    for key, quads in changed.items():
        there = _said(*key, match)
        if there is None:
            found[key] = None
            continue
        about: About = {}
        found[key] = about
        for quad in there:
            if quad not in deleted:
                about.setdefault(quad.predicate, []).append((quad.object, False))
        for predicate, object_, _ in quads:
            about.setdefault(predicate, []).append((object_, True))
    return found


def _said(subject: Term, graph: GraphName, match: Match) -> list[Quad] | None:
    """All that is said of a subject; None where that is much."""
    if isinstance(subject, _NO_SUBJECT):
        return []
    found = list(islice(match(subject, None, None, graph), _MUCH + 1))
    return found if len(found) <= _MUCH else None


def _picker(slots: tuple[int, ...]) -> Callable[[Slots], Row]:
    if len(slots) > 1:
        return itemgetter(*slots)
    return lambda values: tuple([values[slot] for slot in slots])


def _places(triple: tuple[Term | str, Term | str, Term | str], slots: dict[str, int]) -> Pattern:
    subject, predicate, object_ = [
        _Place(None, slots[place]) if isinstance(place, str) else _Place(place, -1) for place in triple
    ]
    return subject, predicate, object_


def _starts(patterns: Sequence[Pattern]) -> list[tuple[Term | None, _Start]]:
    """What quads of a predicate can be put into; None is any predicate."""
    found: list[tuple[Term | None, _Start]] = []
    groups: dict[object, list[Pattern]] = {}
    for number, pattern in enumerate(patterns):
        # A predicate that is a variable makes no star.
        groups.setdefault(number if pattern[1].term is None else pattern[0], []).append(pattern)
    ordered = [pattern for group in groups.values() for pattern in group]
    begin = 0
    for group in groups.values():
        star = None
        own = range(begin, begin + len(group))
        if len(group) > 1:
            objects = sorted(group, key=lambda pattern: pattern[2].term is None)
            about = [(pattern[1].term, *pattern[2]) for pattern in objects if pattern[1].term is not None]
            star = _Star(begin, group[0][0], tuple(about), _steps(ordered, own))
        for number in own:
            first = ordered[number]
            terms = tuple((place, part.term) for place, part in enumerate(first) if part.term is not None)
            steps = _steps(ordered, range(number, number + 1))
            found.append((first[1].term, _Start(terms, *_unknown(first, set()), steps, star)))
        begin += len(group)
    return found


def _steps(patterns: Sequence[Pattern], begun: range) -> tuple[_Step, ...]:
    """How to go on from those that are begun with; of those before them no changed quad may be taken."""
    known = {place.slot for number in begun for place in patterns[number]}
    rest = [number for number in range(len(patterns)) if number not in begun]
    steps: list[_Step] = []
    while rest:
        # Where it narrows as much, one that can't take a changed quad: it often ends the search.
        best = max(rest, key=lambda one: (_narrowing(patterns[one], known), one < begun.start, -one))
        rest.remove(best)
        subject, predicate, object_ = patterns[best]
        in_star = (
            (subject.slot < 0 or subject.slot in known)
            and predicate.term is not None
            and sum(other[0] == subject for other in patterns) > 1
        )
        fills, repeats = _unknown(patterns[best], known)
        steps.append(_Step(subject, predicate, object_, fills, repeats, best < begun.start, in_star))
        known |= {place.slot for place in patterns[best]}
    return tuple(steps)


def _unknown(
    pattern: Pattern, known: set[int]
) -> tuple[tuple[tuple[int, int], ...], tuple[tuple[int, int], ...]]:
    """What a pattern fills, and the places that must be equal."""
    filled: dict[int, int] = {}
    repeats: list[tuple[int, int]] = []
    for place, part in enumerate(pattern):
        if part.slot < 0 or part.slot in known:
            continue
        if part.slot in filled:
            repeats.append((filled[part.slot], place))
        else:
            filled[part.slot] = place
    return tuple(filled.items()), tuple(repeats)


def _narrowing(pattern: Pattern, known: set[int]) -> int:
    subject, predicate, object_ = [
        Position.CONSTANT if place.slot < 0 else Position.BOUND if place.slot in known else Position.FREE
        for place in pattern
    ]
    return pattern_score(subject, predicate, object_)
