"""What changed quads lead to, looked up outwards in what was there and what comes (see `analysis.outwards`)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator

from pyoxigraph import Literal, NamedNode, Quad, Triple, Variable

from triplewire.broker.errors import OverBudget
from triplewire.broker.model import Dataset, GraphName, Match, QuadDelta, Row, Term
from triplewire.spu.analysis.analysis import Analysis
from triplewire.spu.analysis.occurrence import Hop, Walk

from .unit import Strategy

_NO_SUBJECT = (Literal, Triple)
_MOST = 200_000  # terms on the way: about a tenth of a second


class TooFar(Exception):
    """More would have to be looked up than was allowed."""


def keys_of(analysis: Analysis, delta: QuadDelta, match: Match, most: int) -> Iterator[dict[Variable, Term]]:
    """What the rows that a change can touch have in common with it; where it is nothing, all can be touched.

    Raises:
        TooFar: more than `most` terms would have to be looked at.
    """
    reached = Reached(delta, match, most)
    for occurrence, quad, keys in analysis.met(delta):
        if occurrence.walk is None or quad is None:
            yield keys
        else:
            for term in reached.keys(quad, occurrence.walk):
                yield {**keys, occurrence.walk.key: term}


class TouchedKeys:
    """The keys of the rows that a change can touch, each as a row; all patterns lead to one and the same."""

    strategy = Strategy.KEYED
    words = "looked up"

    def __init__(self, analysis: Analysis, key: Variable) -> None:
        self._analysis = analysis
        self._touched: Counter[Row] = Counter()
        self.places = {key.value: 0}

    def before(self, delta: QuadDelta | None, dataset: Dataset) -> None:
        """See `Changes`.  Raises OverBudget."""
        self._touched = Counter()
        if delta is None:
            return  # any of them: `GroupedSpu` looks at all
        try:
            found = keys_of(self._analysis, delta, dataset.match, _MOST)
            self._touched = Counter(dict.fromkeys((tuple(keys.values()) for keys in found), 1))
        except TooFar as error:
            raise OverBudget("more rows may have changed than the core has time for") from error

    def after(self, delta: QuadDelta | None, dataset: Dataset) -> tuple[Counter[Row], Counter[Row]]:  # noqa: ARG002 - they were found before
        """See `Changes`."""
        return self._touched, Counter()


class Reached:
    """One update's look-ups, before it is written."""

    def __init__(self, delta: QuadDelta, match: Match, most: int) -> None:
        """At most `most` terms are looked at."""
        self._match = match
        self._left = most
        self._known: dict[tuple[Hop, Term], tuple[Term, ...]] = {}
        self._delta = delta
        # What comes, by subject and by object; most changes need no look-up.
        self._from: dict[Term, list[Quad]] = {}
        self._to: dict[Term, list[Quad]] = {}

    def keys(self, quad: Quad, walk: Walk) -> Iterable[Term]:
        """The terms that the quad leads to.

        Raises:
            TooFar: there are too many on the way.
        """
        if not self._from:
            for one in self._delta.inserted:
                self._from.setdefault(one.subject, []).append(one)
                self._to.setdefault(one.object, []).append(one)
        start = (quad.subject, quad.predicate, quad.object)[walk.place]
        found: dict[Term, None] = {start: None}
        for hop in walk.hops:
            found = dict.fromkeys(term for one in found for term in self._next(hop, one))
        return found

    def _next(self, hop: Hop, term: Term) -> Iterable[Term]:
        found = self._known.get((hop, term))
        if found is None:
            found = self._known[hop, term] = tuple(
                self._all(hop, term) if hop.repeated else self._beside(hop, term)
            )
        return found

    def _all(self, hop: Hop, term: Term) -> Iterable[Term]:
        """The term, and what is reached by passing it again and again."""
        found = {term: None}
        waiting = [term]
        while waiting:
            for one in self._beside(hop, waiting.pop()):
                if one not in found:
                    found[one] = None
                    waiting.append(one)
        return found

    def _beside(self, hop: Hop, term: Term) -> Iterator[Term]:
        for predicate, backwards in hop.predicates:
            for quad in self._quads(term, predicate, hop.graph, backwards=backwards):
                self._left -= 1
                if self._left < 0:
                    raise TooFar
                yield quad.subject if backwards else quad.object

    def _quads(
        self, term: Term, predicate: NamedNode | None, graph: GraphName | None, *, backwards: bool
    ) -> Iterator[Quad]:
        if backwards:
            yield from self._match(None, predicate, term, graph)
        elif not isinstance(term, _NO_SUBJECT):
            yield from self._match(term, predicate, None, graph)
        for quad in (self._to if backwards else self._from).get(term, ()):
            if predicate in {None, quad.predicate} and graph in {None, quad.graph_name}:
                yield quad
