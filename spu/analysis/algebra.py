"""What the parts of a query say together: patterns, the variables that are surely bound, and the keys of each pattern.

The keys of a pattern are found from the inside out.  Take one quad that comes or goes, bound to the pattern by mu.  The
solutions of the pattern's own group that change contain it, so they agree with mu on all its variables.  Going out:

    A B, A UNION B     a changed solution of A stays in the joined one: the same variables
    A OPTIONAL B       of a change in B: solutions of A with or without B; those agree on what A surely binds.  A is what
    A MINUS B          stands *before*; `{ ?a :p ?b OPTIONAL { ?c :q ?b } ?c :r ?d }` has no key for :q but ?b
    A FILTER EXISTS B  the same, A being the whole group
    SELECT             what is projected; of groups their keys; nothing of a slice

In the end, keys are used by giving them to the store as substitutions.  It puts the terms in all places of the name, so
a variable can't be one where its name is also that of another thing, or where it may be unbound in a part that would
then see it bound: `unsafe`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from itertools import count, pairwise
from typing import TypeAlias

from triplewire.broker.sparql.tree import (
    VOLATILE_FUNCTIONS,
    Alternative,
    Bind,
    Closure,
    Constant,
    Element,
    Expression,
    Filter,
    Group,
    InGraph,
    Inverse,
    Link,
    Minus,
    Negated,
    Node,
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
    is_counted,
    needs_quad,
)

from .outwards import Context, Level, Tie, tie
from .reasons import FullEvaluationReason

End: TypeAlias = "Node | None"
Place: TypeAlias = "str | Constant | None"
ORDERED = {"GROUP_CONCAT": FullEvaluationReason.GROUP_CONCAT, "SAMPLE": FullEvaluationReason.SAMPLE}
# Of equal or of rounded numbers what comes out depends on who comes first, which is another for other keys.
FICKLE = frozenset({"SUM", "AVG", "MIN", "MAX"})


_DEFAULT = Context()


@dataclass(slots=True)
class Pattern:
    """An occurrence before its constants are known."""

    subject: Place
    predicate: Place
    object: Place
    context: Context
    keys: set[str] = field(default_factory=set)
    closure: bool = False
    existence: bool = False
    blank_subject: bool = False
    ends: tuple[str | None, ...] = ()  # what its places are called inside the query
    around: list[Level] = field(default_factory=list)


@dataclass(slots=True)
class Found:
    """What is known of a part; it grows from element to element."""

    patterns: list[Pattern] = field(default_factory=list)
    certain: set[str] = field(default_factory=set)
    visible: set[str] = field(default_factory=set)
    mentioned: set[str] = field(default_factory=set)
    unsafe: set[str] = field(default_factory=set)
    loose: set[str] = field(default_factory=set)  # named in an OPTIONAL, and not surely bound before it
    filtered: set[str] = field(default_factory=set)  # in the group's own filters
    needs_quad: bool = False  # each solution has a quad of the context's graph
    ties: list[Tie] = field(default_factory=list)  # by the triples that each solution has
    reasons: dict[FullEvaluationReason, None] = field(default_factory=dict)
    volatile: dict[FullEvaluationReason, None] = field(default_factory=dict)
    has_select: bool = False  # there is a sub-SELECT in it
    fickle: bool = False  # its groups must not be evaluated twice and compared
    varying: bool = False  # nor must its rows, as there are such groups inside

    def take(self, part: Found, keys: set[str] | None = None) -> None:
        """What is in a part, however it is joined; `keys` are those that go through."""
        if keys is not None:
            part.keep(keys)
        for pattern in part.patterns:
            pattern.around.append(Level(None, self.ties))
        self.patterns += part.patterns
        self.mentioned |= part.mentioned
        self.unsafe |= part.unsafe
        self.loose |= part.loose
        self.reasons.update(part.reasons)
        self.volatile.update(part.volatile)
        self.has_select |= part.has_select
        self.varying |= part.varying

    def keep(self, keys: set[str]) -> None:
        """No other keys go through."""
        passing = Level(frozenset(keys), ())
        for pattern in self.patterns:
            pattern.keys &= keys
            pattern.around.append(passing)

    def settle(self, around: Iterable[str] = ()) -> None:
        """The group is whole: what its filters name is bound in it or around it, or may be unbound."""
        self.unsafe |= self.filtered - self.certain - set(around)
        self.filtered = set()


class Reader:
    """Walks over a query's parts, and finds its patterns and their keys."""

    def __init__(self) -> None:
        self._numbers = count()

    def query(self, select: Select) -> Found:
        """The whole query; the keys of its patterns are those of its solutions, projected or not."""
        found = self._solutions(select, _DEFAULT, set(), inner=False)
        if select.form == "DESCRIBE":
            self._describe(select, found)
        return found

    @staticmethod
    def _describe(select: Select, found: Found) -> None:
        found.reasons[FullEvaluationReason.DESCRIBE] = None
        nodes = [node for node in select.described if isinstance(node, Constant)]
        if select.star is not None or len(nodes) < len(select.described):
            found.patterns.append(Pattern(None, None, None, _DEFAULT))
            return
        found.patterns += [Pattern(node, None, None, _DEFAULT) for node in nodes]
        # Oxigraph goes on at objects that are blank nodes: which they are is not known here
        found.patterns.append(Pattern(None, None, None, _DEFAULT, blank_subject=True))

    def _solutions(self, select: Select, context: Context, given: set[str], *, inner: bool) -> Found:
        """WHERE and what is done with its solutions, but for the projection."""
        found = self._group(select.where, context, given)
        found.settle()
        words, aggregated, keys = select.functions, select.is_aggregate, set(select.group_keys)
        # Behind the grouping, an EXISTS sees nothing of a solution but its group's keys
        known = found.certain & keys if aggregated else found.certain
        for expression in select.expressions:
            self._expression(expression, found, context, given, known)
            found.settle()
        aliases = {item.variable for item in select.named if item.expression is not None}
        found.unsafe |= aliases
        found.mentioned |= aliases
        if select.reduced:
            found.reasons[FullEvaluationReason.REDUCED] = None
        if select.sliced:
            found.reasons[FullEvaluationReason.SLICE] = None
        for word, reason in ORDERED.items():
            if word in words:
                found.reasons[reason] = None
        found.fickle = bool(words & FICKLE)
        found.varying |= found.fickle and inner
        if aggregated:
            if select.values_after:
                found.reasons[FullEvaluationReason.VALUES_AFTER_AGGREGATE] = None
            if not keys and not inner:
                found.reasons[FullEvaluationReason.UNGROUPED_AGGREGATE] = None
            found.keep(keys)
            found.certain &= keys
            found.needs_quad = found.needs_quad and select.grouped
        if select.sliced:
            found.keep(set())
        found.has_select |= inner
        return found

    # --- groups -------------------------------------------------------------------------------------------------

    def _group(self, group: Group, context: Context, given: set[str]) -> Found:
        """`given` is what is bound in all of it from outside: the variable of its GRAPH."""
        found = Found(certain=set(given))
        filters: list[Expression] = []
        for element in group.elements:
            if isinstance(element, Filter):
                filters.append(element.expression)
            else:
                self._element(element, found, context, given)
        for expression in filters:
            self._expression(expression, found, context, given)
        return found

    def _expression(
        self,
        expression: Expression,
        found: Found,
        context: Context,
        given: set[str],
        known: set[str] | None = None,
    ) -> None:
        """An EXISTS in it is joined by the variables `known`, else by all that are surely bound."""
        known = found.certain if known is None else known
        found.mentioned |= expression.variables
        found.filtered |= expression.variables
        found.volatile.update(
            {FullEvaluationReason[word]: None for word in sorted(expression.functions & VOLATILE_FUNCTIONS)}
        )
        for group in expression.groups:
            part = self._group(group, context, given)
            part.settle(known)
            found.unsafe |= part.mentioned - known
            found.take(part, known)

    def _element(self, element: Element, found: Found, context: Context, given: set[str]) -> None:  # noqa: C901 - a case for each kind
        match element:
            case Triples(items):
                for subject, path, object_ in items:
                    self._triple(subject, path, object_, found, context)
            case Bind(expression, variable):
                self._expression(expression, found, context, given)
                found.settle()
                found.visible.add(variable)
                found.mentioned.add(variable)
                found.unsafe.add(variable)
            case Optional(group):
                part = self._group(group, context, given)
                part.settle(found.certain)
                found.unsafe |= part.mentioned - found.certain
                found.loose |= part.mentioned - found.visible - found.certain
                found.take(part, found.certain)
                found.visible |= part.visible
            case Minus(group):
                part = self._group(group, context, given)
                part.settle()
                found.unsafe |= part.mentioned - (found.certain & part.certain)
                if not (found.certain & part.certain) - given:
                    # the store would see a key on both sides, and take away what shares nothing else
                    found.reasons[FullEvaluationReason.DISJOINT_MINUS] = None
                found.take(part, found.certain)
            case Union(groups):
                self._union(groups, found, context, given)
            case InGraph():
                self._in_graph(element, found)
            case Values(variables, certain):
                found.visible |= variables
                found.mentioned |= variables
                found.certain |= certain
            case Service(variables):
                found.volatile[FullEvaluationReason.SERVICE] = None
                found.visible |= variables
                found.mentioned |= variables
                found.unsafe |= variables
            case SubSelect(select):
                self._sub_select(select, found, context, given)
            case _:
                raise AssertionError("FILTER waits for the end of its group, and LATERAL is not analysed")

    def _union(self, groups: list[Group], found: Found, context: Context, given: set[str]) -> None:
        parts = [self._group(group, context, given) for group in groups]
        for part in parts:
            part.settle()
            found.take(part)
            found.visible |= part.visible
        if len(parts) == 1:
            found.ties += parts[0].ties
        found.certain |= set.intersection(*(part.certain for part in parts))
        found.needs_quad |= all(part.needs_quad for part in parts)

    def _in_graph(self, element: InGraph, found: Found) -> None:
        name = element.name
        if isinstance(name, Constant):
            context, given = Context("one", name), set[str]()
        else:
            context, given = Context("each", None, name), {name}
        part = self._group(element.group, context, given)
        if isinstance(name, str) and (name in part.mentioned or part.has_select):
            # Two things by one name, whose join is made at the end of the group; or a sub-SELECT, of whose rows Oxigraph
            # leaves it unbound.
            context, given = Context("each"), set()
            part = self._group(element.group, context, given)
            part.unsafe.add(name)
        part.settle()
        if not part.needs_quad:
            part.patterns.append(Pattern(None, None, None, context, set(given), existence=True))
            if isinstance(name, str):
                # Given the name of a graph, the store does not look whether there is one
                part.unsafe.add(name)
        found.take(part)
        found.ties += part.ties
        found.certain |= part.certain
        found.visible |= part.visible
        if isinstance(name, str):
            if not part.has_select:
                found.certain.add(name)
            found.visible.add(name)
            found.mentioned.add(name)

    def _sub_select(self, select: Select, found: Found, context: Context, given: set[str]) -> None:
        part = self._solutions(select, context, given, inner=True)
        plain = {item.variable for item in select.items if item.expression is None}
        columns = {item.variable for item in select.items}
        if select.star is not None:
            plain = columns = {name for name in part.visible if not name.startswith("_:")}
        # What may be unbound in it would be another group, or another row among equal ones, if it were given.
        part.unsafe |= part.mentioned - (plain & part.certain)
        if select.sliced:
            part.unsafe |= columns
        found.take(part, plain)
        found.certain |= part.certain & plain
        found.visible |= columns
        found.mentioned |= columns
        found.needs_quad |= part.needs_quad

    # --- triples and paths --------------------------------------------------------------------------------------

    def _triple(self, subject: Node, path: Path, object_: Node, found: Found, context: Context) -> None:
        names = _names(subject) | _names(object_)
        if isinstance(path, Link) and isinstance(path.predicate, str):
            names.add(path.predicate)
        found.certain |= names
        found.visible |= names
        found.mentioned |= names
        found.needs_quad |= needs_quad(path)
        for end in (subject, object_):
            # A literal given as its subject is an error of the store's, not no row
            if isinstance(end, TripleTerm):
                found.unsafe |= end.variables
        for first, step, last in self._steps(path, subject, object_):
            found.ties += tie(first, step, last, context)
            self._path(step, first, last, found, context)

    def _steps(self, path: Path, subject: End, object_: End) -> Iterator[tuple[End, Path, End]]:
        """What stands between `/`, forwards, with the nodes between."""
        match path:
            case Inverse(inner):
                yield from self._steps(inner, object_, subject)
            case Sequence(steps):
                nodes = [subject, *(self._blank() for _ in steps[1:]), object_]
                for step, (first, last) in zip(steps, pairwise(nodes), strict=True):
                    yield from self._steps(step, first, last)
            case _:
                yield subject, path, object_

    def _blank(self) -> str:
        """A variable that nobody else has."""
        return f"_:/{next(self._numbers)}"

    def _path(self, path: Path, subject: End, object_: End, found: Found, context: Context) -> None:  # noqa: C901 - a case for each kind
        if is_counted(path):
            found.unsafe |= {end for end in (subject, object_) if isinstance(end, str)}
        match path:
            case Link(predicate):
                self._add(subject, predicate, object_, found, context)
            case Inverse() | Sequence():
                for first, step, last in self._steps(path, subject, object_):
                    self._path(step, first, last, found, context)
            case Alternative(paths):
                for inner in paths:
                    self._path(inner, subject, object_, found, context)
            case Negated(forward, backward):
                if forward:
                    self._add(subject, None, object_, found, context)
                if backward:
                    self._add(object_, None, subject, found, context)
            case Closure(inner, zero):
                self._closure(inner, subject, object_, found, context)
                if zero:
                    self._nodes(subject, object_, found, context)

    def _closure(self, inner: Path, subject: End, object_: End, found: Found, context: Context) -> None:
        """What is repeated: a pair of ends that comes or goes is before and behind the changed quad."""
        part = Found()
        first, last = self._blank(), self._blank()
        self._path(inner, first, last, part, context)
        again = Closure(inner, zero=True)
        ties = [*tie(subject, again, first, context), *tie(last, again, object_, context)]
        for pattern in part.patterns:
            pattern.keys, pattern.closure = set(), True
            pattern.around = [Level(None, ties), Level(None, found.ties)]
        found.patterns += part.patterns

    @staticmethod
    def _nodes(subject: End, object_: End, found: Found, context: Context) -> None:
        """A path of no length is at each node of the graph, and at a term only where it is a node there."""
        ends = [end for end in (subject, object_) if isinstance(end, Constant)]
        if not ends:
            found.patterns.append(Pattern(None, None, None, context, closure=True))
        for end in ends:
            found.patterns.append(Pattern(end, None, None, context, closure=True))
            found.patterns.append(Pattern(None, None, end, context, closure=True))

    @staticmethod
    def _add(subject: End, predicate: Place, object_: End, found: Found, context: Context) -> None:
        first, last = _place(subject), _place(object_)
        keys = {place for place in (first, predicate, last) if isinstance(place, str)}
        if context.variable is not None:
            keys.add(context.variable)
        ends = tuple(end if isinstance(end, str) else None for end in (subject, predicate, object_))
        around = [Level(None, found.ties)]
        found.patterns.append(Pattern(first, predicate, last, context, keys, ends=ends, around=around))


def _names(node: Node) -> set[str]:
    if isinstance(node, TripleTerm):
        return set(node.variables)
    return {node} if isinstance(node, str) else set()


def _place(end: End) -> Place:
    return None if isinstance(end, TripleTerm) or (isinstance(end, str) and end.startswith("_:")) else end
