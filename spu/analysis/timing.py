"""When time alone can change a query's answer, as far as the query itself tells."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from typing import NamedTuple

from pyoxigraph import Variable

from triplewire.broker.model import Term
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.tree import (
    Alternative,
    Bind,
    Call,
    Closure,
    Expression,
    Filter,
    Group,
    InGraph,
    Inverse,
    Minus,
    Optional,
    Path,
    Select,
    Sequence,
    Service,
    SubSelect,
    Triples,
    TripleTerm,
    Union,
    Values,
)

from .clock import Clock, Period, Turning
from .occurrence import Occurrence
from .template import Template


class Provenance:
    """Where the values of a query's variables come from: whether each is the object of a quad that a pattern meets.

    Names that stand for several things are taken together.
    """

    def __init__(self, select: Select) -> None:
        self._from: dict[str, set[str]] = {}  # what one variable has from others
        self._elsewhere: set[str] = set()
        self._select(select)

    def of(self, name: str) -> frozenset[str] | None:
        """The variables in triple patterns whose values it has; None where it can have others."""
        found: set[str] = set()
        waiting = {name}
        while waiting:
            one = waiting.pop()
            if one in self._elsewhere:
                return None
            found.add(one)
            waiting |= self._from.get(one, set()) - found
        return frozenset(found)

    def _select(self, select: Select) -> None:
        self._group(select.where)
        for expression in select.expressions:
            self._expression(expression)
        for item in select.named:
            if item.expression is not None:
                self._assign(item.variable, item.expression)

    def _assign(self, variable: str, expression: Expression) -> None:
        match expression:
            case tree.Variable(source) | Call("MAX" | "MIN" | "SAMPLE", [tree.Variable(source)]):
                self._from.setdefault(variable, set()).add(source)
            case _:
                self._elsewhere.add(variable)

    def _expression(self, expression: Expression) -> None:
        for group in expression.groups:
            self._group(group)

    def _group(self, group: Group) -> None:  # noqa: C901 - a case for each kind
        for element in group.elements:
            match element:
                case Triples(items):
                    for subject, path, object_ in items:
                        self._elsewhere |= set(_odd(subject, path, object_))
                case Filter(expression):
                    self._expression(expression)
                case Bind(expression, variable):
                    self._expression(expression)
                    self._assign(variable, expression)
                case Optional(inner) | Minus(inner) | InGraph(_, inner):
                    self._group(inner)
                case Union(groups):
                    for inner in groups:
                        self._group(inner)
                case Values(variables) | Service(variables):
                    self._elsewhere |= variables
                case SubSelect(select):
                    self._select(select)


def _odd(subject: object, path: Path, object_: object) -> Iterator[str]:
    """The variables that can have other values here than objects of quads that a pattern meets."""
    for end in (subject, object_):
        if isinstance(end, TripleTerm):
            yield from end.variables
        elif isinstance(end, str) and _repeats(path):
            yield end


def _repeats(path: Path) -> bool:
    match path:
        case Closure():
            return True
        case Inverse(inner):
            return _repeats(inner)
        case Sequence(parts) | Alternative(parts):
            return any(map(_repeats, parts))
    return False


class Source(NamedTuple):
    """The quads that have a time which is compared with NOW(), as their object; None is any subject or predicate."""

    subject: Term | None
    predicate: Term | None


@dataclass(frozen=True, slots=True)
class Timing:
    """At the times that `sources` have, and so much `later`; when a period begins; and, where not all is foreseen, ever."""

    names: frozenset[str] = frozenset()  # the variables that stand for such times in triple patterns
    sources: tuple[Source, ...] = ()
    later: frozenset[int] = frozenset()
    periods: frozenset[Period] = frozenset()
    foreseen: bool = True
    # The time is also asked for outside of the WHERE: groups can change whose solutions stay
    outside: bool = False
    turnings: frozenset[Turning] = frozenset()  # the comparisons, by the variables that the query names

    @property
    def is_by_times(self) -> bool:
        """Whether only rows can change that a stored time leads to, when its moment comes."""
        return self.foreseen and not self.periods


def timing(clock: Clock, known: Template | None, occurrences: Iterable[Occurrence]) -> Timing:
    """Find the stored times that a query's uses of NOW() depend on. `known` is None if the query is not understood."""
    provenance = None if known is None else Provenance(known.select)
    names: set[str] = set()
    foreseen = clock.foreseen
    for turning in clock.turnings:
        found = None if provenance is None else provenance.of(turning.variable)
        foreseen = foreseen and found is not None
        names |= found or frozenset()
    sources = sources_of(names, occurrences)
    later = frozenset(turning.after for turning in clock.turnings) if sources else frozenset[int]()
    outside = known is None or "NOW" in known.select.functions
    return Timing(frozenset(names), sources, later, clock.periods, foreseen, outside, clock.turnings)


def sources_of(names: Collection[str], occurrences: Iterable[Occurrence]) -> tuple[Source, ...]:
    """Where the values of these variables stand."""
    found = (one for one in occurrences if isinstance(one.object, Variable) and one.object.value in names)
    return tuple(dict.fromkeys(Source(_term(one.subject), _term(one.predicate)) for one in found))


def _term(place: Term | Variable | None) -> Term | None:
    return None if isinstance(place, Variable) else place
