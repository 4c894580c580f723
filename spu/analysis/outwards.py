"""How a changed quad leads to the keys of the rows that it can change: from variable to variable, outwards.

`{ ?d a :Device OPTIONAL { ?d :state ?s . ?s :value ?v } }` has ?d as its key.  A quad of `?s :value ?v` does not say it,
but the triples beside it do: whoever has the state ?s.

Why that finds every row that changes: take one of them, as it was or as it is, whichever has more of it, and the triples
of the outermost group that it is made of.  If one of them has come or gone, the row is found by that quad, and all the others
were there with it.  If not, they are there before and after, and what has changed is a solution of a part inside, be it
OPTIONAL, MINUS, EXISTS, UNION or a SELECT, which agrees with the row on what goes through; and of that the same is
true.  So all triples on the way were there at once, before the update or after it.  Looking in both, and leaving out
some of the triples, finds more keys than necessary and never fewer.

So a way is a chain of links, each of which is a triple pattern or a path with two variables, in the quad's own group or in
one around it; from one group to the next only those variables go on by which a solution inside agrees with the rows.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from heapq import heappop, heappush
from itertools import count
from typing import NamedTuple

from triplewire.broker.sparql.tree import Alternative, Closure, Constant, Inverse, Link, Negated, Path

# Predicates, None being any, with whether they lead from object to subject.
Predicates = tuple[tuple[Constant | None, bool], ...]

# Most subjects have one object of a predicate, and many objects many subjects.
_TO_OBJECT, _TO_SUBJECT, _REPEATED = 1, 3, 3


@dataclass(frozen=True, slots=True)
class Context:
    """Where patterns look: in the default graph, in one graph, or in each; `variable` where it is known outside."""

    kind: str = "default"  # default | one | each
    name: Constant | None = None
    variable: str | None = None


class Tie(NamedTuple):
    """Two variables that a pattern joins; `repeated` where it may be passed any number of times."""

    first: str
    last: str
    predicates: Predicates
    repeated: bool
    context: Context

    def turned(self) -> Tie:
        """The same from the other end."""
        predicates = tuple((predicate, not backwards) for predicate, backwards in self.predicates)
        return self._replace(first=self.last, last=self.first, predicates=predicates)

    @property
    def cost(self) -> int:
        """How much it is thought to lead to."""
        found = max(_TO_SUBJECT if backwards else _TO_OBJECT for _, backwards in self.predicates)
        return found + _REPEATED if self.repeated else found


class Level(NamedTuple):
    """A group around a pattern: the variables that go on to it, None being all, and what is tied in it."""

    passing: Collection[str] | None
    ties: Sequence[Tie]


class Way(NamedTuple):
    """From a variable of the pattern that a quad fits to a key."""

    start: str
    ties: tuple[Tie, ...]
    key: str


def tie(first: object, path: Path, last: object, context: Context) -> list[Tie]:
    """What a path ties, where both of its ends are variables and it is not too long a story."""
    found = _predicates(path)
    if not isinstance(first, str) or not isinstance(last, str) or found is None:
        return []
    return [Tie(first, last, *found, context)]


def _predicates(path: Path) -> tuple[Predicates, bool] | None:
    match path:
        case Link(predicate):
            return ((None if isinstance(predicate, str) else predicate, False),), False
        case Negated(forward, backward):
            return ((None, False),) * forward + ((None, True),) * backward, False
        case Inverse(inner):
            found = _predicates(inner)
            return found and (tuple((one, not backwards) for one, backwards in found[0]), found[1])
        case Closure(inner):
            found = _predicates(inner)
            return found and (found[0], True)
        case Alternative(paths):
            parts = [_predicates(one) for one in paths]
            if all(part is not None and not part[1] for part in parts):
                return tuple(one for part in parts if part is not None for one in part[0]), False
    return None


def way(starts: Iterable[str], levels: Sequence[Level], keys: Mapping[str, int]) -> Way | None:
    """The cheapest way to one of `keys` in the last level, each of which has a cost of its own."""
    number = count()
    queue = [(0, next(number), 0, start, Way(start, (), start)) for start in starts]
    done = set[tuple[int, str]]()
    while queue:
        cost, _, level, name, found = heappop(queue)
        if (level, name) in done:
            continue
        done.add((level, name))
        if level == len(levels):
            return found
        if level < len(levels) - 1:
            passing = levels[level + 1].passing
            if passing is None or name in passing:
                heappush(queue, (cost, next(number), level + 1, name, found))
        elif name in keys:
            heappush(queue, (cost + keys[name], next(number), len(levels), name, found._replace(key=name)))
        for one in levels[level].ties:
            for turn in (one, one.turned()):
                if turn.first == name:
                    longer = found._replace(ties=(*found.ties, turn))
                    heappush(queue, (cost + turn.cost, next(number), level, turn.last, longer))
    return None
