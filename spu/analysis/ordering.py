"""The order in which patterns are joined, written into a query: from what is known.

Oxigraph plans no join inside EXISTS: for each row it joins `{ ?o :by ?s ; :at ?t }` from the beginning, whatever the
row has bound.  And of what is given to a query as a substitution its planner knows nothing.  Its LATERAL evaluates one
pattern for each solution of what stands before it, with that solution's terms in their places, and is never reordered.
So patterns are put one after the other, each where most of it is known by then:

    FILTER NOT EXISTS { ?o :by ?s ; :at ?t FILTER(?t > ?now) }
    FILTER NOT EXISTS { LATERAL { ?o :by ?s } LATERAL { ?o :at ?t } FILTER(?t > ?now) }

That is exact: a solution of a triple pattern that agrees with a row is one that is found with the row's terms put in.
Of paths that may have no length it holds where their ends are nodes of the graph, so others stay where they are; and so do
those of which Oxigraph finds one way where both ends are known, and each where they are not.
"""

from __future__ import annotations

import re
from functools import lru_cache
from itertools import count
from typing import TYPE_CHECKING, NamedTuple

from triplewire.broker.sparql.lexer import splice

from .clock import subtracted
from .parser import Parser
from .syntax import (
    Bind,
    Constant,
    Expression,
    Filter,
    InGraph,
    Link,
    Minus,
    NotUnderstood,
    Optional,
    Quoted,
    SubSelect,
    Triples,
    Union,
    Values,
    is_counted,
    is_sequence,
    needs_quad,
)

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator, Sequence

    from triplewire.broker.sparql.lexer import Token

    from .syntax import Element, Group, Node, Path, Select

# Planning chains of LATERAL takes the square of their length.
_MOST = 24
# How much is known of a pattern: its subject, its object by a variable, its object by a name (a class has many things).
_SUBJECT, _OBJECT, _NAMED, _PREDICATE, _END = 8, 4, 3, 2, 5.5
_NOT_BOUND = re.compile(r"FILTER\s*\(\s*!\s*BOUND\s*\(\s*[?$](\w+)\s*\)\s*\)\s*\.?\s*", re.IGNORECASE)


class Restrictable(NamedTuple):
    """A query that is joined from what is given, and the place in its text where that can be said as VALUES.

    Without a place, as it has VALUES of its own for one of the variables, it has to be given as a substitution.
    """

    sparql: str
    place: int | None


def ordered(sparql: str, prefixes: Iterable[str] = ()) -> str:
    """The query with the patterns inside EXISTS joined from what each row has bound; the answer is the same.

    `prefixes` are those that are declared beforehand.  What is not understood stays as it is.
    """
    sparql = subtracted(sparql)
    words = sparql.upper()
    if "EXISTS" in words or ("OPTIONAL" in words and "BOUND" in words):
        return _ordered(sparql, tuple(prefixes))
    return sparql


def ordered_pattern(where: str, prologue: str = "") -> str:
    """The same for what stands behind WHERE, from its `{` to its `}`; `prologue` declares more prefixes."""
    if "EXISTS" not in where.upper():
        return where
    before = f"{prologue} ASK "
    return ordered(f"{before}{where}")[len(before) :]


def restrictable(sparql: str, known: Collection[str], prefixes: Iterable[str] = ()) -> Restrictable:
    """The query for when the variables `known` are given.

    Raises:
        NotUnderstood: the text is more than what is read here.
    """
    sparql = subtracted(sparql)
    found = _Ordering(sparql, tuple(prefixes))
    select = found.read()
    if not select.where_end:
        raise NotUnderstood("there is no pattern")
    found.select(select, frozenset(known))
    place, end = select.where_open, select.where_end - 1
    text = found.written(sparql, (place, place, " LATERAL {"), (end, end, "}"))
    return Restrictable(text, None if found.assigned & set(known) else place + found.grown(place))


@lru_cache(maxsize=1024)  # units and readers ask the same again and again
def _ordered(sparql: str, prefixes: tuple[str, ...]) -> str:
    found = _Ordering(sparql, prefixes)
    try:
        found.select(found.read(), None)
    except (NotUnderstood, RecursionError):
        return sparql
    return found.written(sparql)


class _Pattern(NamedTuple):
    """A triple pattern or a path as it is written, and what it binds."""

    subject: Node
    path: Path
    object: Node
    text: str
    names: frozenset[str]

    def score(self, known: set[str]) -> float:
        """How much is known of it."""
        first, last = (not isinstance(end, str) or end in known for end in (self.subject, self.object))
        if not needs_quad(self.path):
            return -1  # when its ends are known as nodes of the graph
        if not is_sequence(self.path):
            return _SUBJECT + _OBJECT if first and last else _END if first or last else 0
        found = _SUBJECT if first else 0
        if last:
            found += _NAMED if isinstance(self.object, Constant) else _OBJECT
        fixed = not isinstance(self.path, Link) or isinstance(self.path.predicate, Constant)
        return found + _PREDICATE if fixed else found


class _Ordering:
    """One walk over a query's groups, which collects changes to its text."""

    def __init__(self, sparql: str, prefixes: tuple[str, ...]) -> None:
        self._parser = Parser(sparql, prefixes, {})
        self._taken = {token.text[1:] for token in self._parser.found if token.kind == "variable"}
        self._blanks: dict[str, str] = {}
        self.assigned: set[str] = set()  # by VALUES
        self._groups: dict[str, list[Triples]] = {}
        self._in_each = False  # in `GRAPH ?g`
        self._shows_all = False  # in a `SELECT *`, where each variable is a column
        self._changes: list[tuple[int, int, str]] = []

    def read(self) -> Select:
        """The query.  Raises NotUnderstood."""
        self._parser.prologue()
        return self._parser.query()

    def written(self, sparql: str, *more: tuple[int, int, str]) -> str:
        """The text with what was changed, and `more`."""
        return splice(sparql, sorted([*more, *self._changes]))

    def grown(self, place: int) -> int:
        """How much longer the text before `place` has become."""
        return sum(len(put) - (end - start) for start, end, put in self._changes if end <= place)

    def select(self, select: Select, known: frozenset[str] | None) -> set[str]:
        """A query, or a SELECT inside; `known` is given from outside, None where the order is left to Oxigraph."""
        around, self._shows_all = self._shows_all, select.star is not None
        bound = self.group(select.where, known)
        self._shows_all = around
        for expression in select.expressions:
            self._expression(expression, bound)
        return {item.variable for item in select.items} or bound

    def group(self, group: Group, known: frozenset[str] | None, *, exists: bool = False) -> set[str]:
        """What is bound by its elements."""
        bound = set(known or ())
        elements = group.elements if self._shows_all or self._in_each else self._told_apart(group.elements)
        run: list[Triples] = []
        for element in elements:
            if isinstance(element, Triples):
                run.append(element)
            elif not isinstance(element, Filter):
                bound |= self._run(run, known, bound, exists=exists)
                run = []
                bound |= self._element(element, known, bound, exists=exists)
        bound |= self._run(run, known, bound, exists=exists)
        for element in elements:
            if isinstance(element, Filter):
                self._expression(element.expression, bound)
        return bound

    def _told_apart(self, elements: list[Element]) -> list[Element]:
        """With each absence as what it is."""
        for optional, condition in _absences(elements, self._parser.text, self._parser.found):
            expression = Expression(groups=[optional.group])
            self._changes += [
                (optional.start, optional.behind, " FILTER NOT EXISTS "),
                (condition.start, condition.end, " . " if condition.after_triples else " "),
            ]
            elements = [
                Filter(expression) if element is optional else element
                for element in elements
                if element is not condition
            ]
        return elements

    def _expression(self, expression: Expression, bound: set[str]) -> None:
        for group in expression.groups:
            self.group(group, frozenset(bound), exists=True)

    def _element(
        self, element: Element, known: frozenset[str] | None, bound: set[str], *, exists: bool
    ) -> set[str]:
        match element:
            case Optional(group):
                # Outside of EXISTS it is evaluated for each solution before it, where that is exact.
                self.group(group, known if exists or known is None else frozenset(bound), exists=exists)
            case Minus(group):
                self.group(group, known, exists=exists)
            case Union(groups):
                return set.intersection(*(self.group(group, known, exists=exists) for group in groups))
            case InGraph(name, group):
                # The graphs are gone through for each LATERAL inside.
                around, self._in_each = self._in_each, isinstance(name, str)
                found = self.group(group, None if self._in_each else known, exists=exists)
                self._in_each = around
                return found
            case SubSelect(select):
                plain = {item.variable for item in select.items if item.expression is None}
                return self.select(select, known if known is None or select.star else known & plain)
            case Bind(expression, variable):
                self._expression(expression, bound)
                return {variable}
            case Values(names, certain):
                self.assigned |= names
                return set(certain)
        return set()

    # --- triples ------------------------------------------------------------------------------------------------

    def _run(
        self, run: list[Triples], known: frozenset[str] | None, bound: set[str], *, exists: bool
    ) -> set[str]:
        """Triples with nothing but filters between them."""
        patterns = [
            self._pattern(*item, verb) for one in run for item, verb in zip(one.items, one.verbs, strict=True)
        ]
        names = set[str]().union(*(pattern.names for pattern in patterns))
        for name in names:
            if name.startswith("_:") and self._groups.setdefault(name, run) is not run:
                self._parser.fail("a blank node in two groups")  # Oxigraph refuses it
        if (
            known is None
            or not 1 < len(patterns) <= _MOST
            or (self._shows_all and not exists and any(name.startswith("_:") for name in names))
            or not _may_be_ordered(patterns, bound - known, exists=exists)
        ):
            return names
        islands = _islands(patterns, known) if exists else [patterns]
        if len(islands) < len(patterns):
            chains = [_chain(island, set(bound)) for island in islands]
            text = chains[0] if len(chains) == 1 else "".join(f" {{{chain}}}" for chain in chains)
            texts = [text, *[" "] * (len(run) - 1)]
            self._changes += [(one.start, one.end, put) for one, put in zip(run, texts, strict=True)]
        return names

    def _pattern(self, subject: Node, path: Path, object_: Node, verb: str) -> _Pattern:
        nodes = [subject, object_, *([path.predicate] if isinstance(path, Link) else [])]
        names = frozenset(node for node in nodes if isinstance(node, str))
        return _Pattern(
            subject, path, object_, f"{self._written(subject)} {verb} {self._written(object_)}", names
        )

    def _written(self, node: Node) -> str:
        if isinstance(node, Constant):
            return node.text
        if isinstance(node, Quoted):
            return ""
        return f"?{self._variable(node) if node.startswith('_:') else node}"

    def _variable(self, blank: str) -> str:
        """A blank node can't be in two groups, a variable can."""
        if blank not in self._blanks:
            self._blanks[blank] = next(
                name for number in count() if (name := f"blank{number}") not in self._taken
            )
            self._taken.add(self._blanks[blank])
        return self._blanks[blank]


def _may_be_ordered(patterns: Sequence[_Pattern], elsewhere: set[str], *, exists: bool) -> bool:
    """Whether it is exact; `elsewhere` are variables that other elements of the group bind."""
    inside = set[str]().union(*(pattern.names for pattern in patterns if needs_quad(pattern.path)))
    return not any(
        isinstance(pattern.subject, Quoted)
        or isinstance(pattern.object, Quoted)
        or (not needs_quad(pattern.path) and pattern.names & elsewhere - inside)
        or (not exists and is_counted(pattern.path))
        for pattern in patterns
    )


def _islands(patterns: Sequence[_Pattern], known: frozenset[str]) -> list[list[_Pattern]]:
    """Those that share a variable that is not known; whether there are solutions of each is asked for apart."""
    islands: list[list[_Pattern]] = []
    for pattern in patterns:
        names = pattern.names - known
        met = [island for island in islands if any(names & one.names for one in island)]
        islands = [island for island in islands if island not in met]
        islands.append([*(one for island in met for one in island), pattern])
    return islands


def _chain(patterns: list[_Pattern], known: set[str]) -> str:
    """One after the other, that of which most is known first."""
    parts = []
    while patterns:
        best = max(patterns, key=lambda pattern: pattern.score(known))
        patterns = [pattern for pattern in patterns if pattern is not best]
        parts.append(f" LATERAL {{ {best.text} }}")
        known |= best.names
    return "".join(parts)


def _absences(
    elements: Sequence[Element], text: str, found: Sequence[Token]
) -> Iterator[tuple[Optional, Filter]]:
    """Each `OPTIONAL { P } FILTER(!BOUND(?x))` of a group: what has no P, said in the way of SPARQL 1.0.

    It is `FILTER NOT EXISTS { P }` where ?x is bound by P alone, and is answered as such: Oxigraph would make all solutions
    of P for each row, and then throw the row away.  `found` are the terminals of the text.
    """
    for condition in elements:
        if isinstance(condition, Filter) and (
            match := _NOT_BOUND.fullmatch(text, condition.start, condition.end)
        ):
            before = set[str]()
            for element in elements:
                if isinstance(element, Triples):
                    before |= _ends(element)
                elif isinstance(element, Optional) and _is_absence(
                    element, condition, match[1], before, found
                ):
                    yield element, condition
                    break


def _is_absence(
    optional: Optional, condition: Filter, name: str, before: set[str], found: Sequence[Token]
) -> bool:
    """P must be triples and filters, and nothing else may name what only P binds."""
    own = set[str]()
    for element in optional.group.elements:
        if isinstance(element, Triples):
            own |= _ends(element) - before
        elif not isinstance(element, Filter) or element.expression.groups:
            return False
    spans = ((optional.start, optional.end), (condition.start, condition.end))
    return name in own and all(
        any(start <= token.start < end for start, end in spans)
        for token in found
        if token.kind == "variable" and token.text[1:] in own
    )


def _ends(triples: Triples) -> set[str]:
    return {
        end for subject, _, object_ in triples.items for end in (subject, object_) if isinstance(end, str)
    }
