"""The form in which rules are evaluated: clauses, whose items must all hold, in any order.

A term of an item is a variable, such as `?x`, or a constant as `facts` writes it. Each solution of a clause gives all
its variables a value, so no item depends on its place among the others.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple, TypeAlias

from triplewire.broker.sparql.tree import RDF_TYPE

from .expressions import Function
from .facts import Fact, Lookup, is_auxiliary

PACK_SEPARATOR = "\t"  # N-Triples escapes it within a term


def is_variable(term: str) -> bool:
    """Return whether a term of an item is a variable."""
    return term.startswith("?")


class Atom(NamedTuple):
    """A triple pattern."""

    subject: str
    predicate: str
    object_: str

    @property
    def terms(self) -> tuple[str, ...]:
        """The subject, the predicate and the object."""
        return self

    @property
    def has_open_kind(self) -> bool:
        """Whether the pattern leaves its predicate or its class to a variable."""
        return is_variable(self.predicate) or (self.predicate == RDF_TYPE and is_variable(self.object_))

    def to_lookup(self, values: Mapping[str, str] | None = None) -> Lookup:
        """Return the pattern with `values` for its variables, and None for those without a value."""
        subject, predicate, object_ = [(values or {}).get(term) if is_variable(term) else term for term in self]
        return subject, predicate, object_


@dataclass(frozen=True, slots=True)
class Same:
    """Two terms that are equal. Either gives the other its value."""

    terms: tuple[str, str]


@dataclass(frozen=True, slots=True)
class Compute:
    """An expression whose value is `target`. If the expression fails and `may_fail`, that value is `UNBOUND`."""

    expression: Function
    arguments: tuple[str, ...]
    target: str
    may_fail: bool

    @property
    def terms(self) -> tuple[str, ...]:
        """The arguments and the target."""
        return *self.arguments, self.target


@dataclass(frozen=True, slots=True)
class Exists:
    """A test whose value is `target`: whether any of `branches` has a solution.

    Attributes:
        arguments: The variables that the branches share with the enclosing items.
        tokens: The pattern as it was written, with the variables in `arguments` under those names. It is empty
            for the test whether a total's fact has a mask (`totals.py`).
    """

    branches: tuple[tuple[Item, ...], ...]
    arguments: tuple[str, ...]
    target: str
    tokens: tuple[str, ...]

    @property
    def terms(self) -> tuple[str, ...]:
        """The arguments and the target."""
        return *self.arguments, self.target


@dataclass(frozen=True, slots=True)
class Asserted:
    """A test that the fact of a triple pattern, which stands beside it, is asserted and not only inferred."""

    terms: Atom

    @property
    def arguments(self) -> tuple[str, ...]:
        """The terms of the pattern."""
        return self.terms


@dataclass(frozen=True, slots=True)
class Pack:
    """Several terms that are joined into one, `target`, for an auxiliary fact. Either side gives the other its values.

    Only the last argument may contain the separator.
    """

    arguments: tuple[str, ...]
    target: str
    separator: str = PACK_SEPARATOR

    @property
    def terms(self) -> tuple[str, ...]:
        """The arguments and the target."""
        return *self.arguments, self.target


Item: TypeAlias = Atom | Same | Compute | Exists | Asserted | Pack


class Aggregate(NamedTuple):
    """An aggregate function such as SUM, and the auxiliary predicate that links a group to its value."""

    function: str
    is_distinct: bool
    predicate: str


@dataclass(frozen=True, eq=False)
class Total:
    """The groups of a sub-SELECT (`totals.py`).

    Attributes:
        key_predicates: If the groups have several keys, the auxiliary predicates that link a group to those.
        member_predicate: The auxiliary predicate that links a group to its members.
    """

    aggregates: tuple[Aggregate, ...]
    key_predicates: tuple[str, ...]
    member_predicate: str

    @cached_property
    def predicates(self) -> tuple[str, ...]:
        """The predicates of the aggregates and of the keys."""
        return *(aggregate.predicate for aggregate in self.aggregates), *self.key_predicates

    def get_anchor(self, group: str) -> str:
        """Return the resource that a group is about, which is its first key."""
        return group.partition(PACK_SEPARATOR)[0] if self.key_predicates else group


class Membership(NamedTuple):
    """The terms with which each solution of a clause is a member of a group.

    Attributes:
        identity: Solutions with the same values for these terms are one member, also those of different clauses.
        arguments: The member's value for each aggregate.
    """

    total: Total
    keys: tuple[str, ...]
    identity: tuple[str, ...]
    arguments: tuple[str, ...]


class Origins(NamedTuple):
    """The rules that one clause stands for: for the values that a solution gives `terms`, the location of its rule."""

    terms: tuple[str, ...]
    locations: Mapping[tuple[str, ...], str]


@dataclass(frozen=True, eq=False)
class Clause:
    """One alternative of a rule, or a step of one of its paths. Each solution of `items` implies the facts in `head`.

    Attributes:
        location: The rule's file and line.
        selection_size: How many items at the beginning only select where a path starts, and so belong into no proof.
        membership: If it is set, the solutions are the members of groups, and `head` has the patterns of a group.
        breaks_cycles: Whether its negations and totals on a cycle read only asserted triples (`defaults.py`).
        origins: If the clause stands for many rules, what a proof names in place of `location`.
    """

    location: str
    head: tuple[Atom, ...]
    items: tuple[Item, ...]
    selection_size: int = 0
    membership: Membership | None = None
    breaks_cycles: bool = False
    origins: Origins | None = None

    @cached_property
    def atoms(self) -> list[Atom]:
        """The triple patterns outside any `Exists`."""
        return select_atoms(self.items)

    @cached_property
    def negated_atoms(self) -> list[Atom]:
        """The triple patterns inside an `Exists`. A new fact that matches one can end a solution."""
        return [atom for atom, _ in iter_negated_atoms(self.items)]

    @cached_property
    def computes_terms(self) -> bool:
        """Whether the head can have terms that neither the data nor the rule has."""
        return any(isinstance(item, Compute) and is_variable(item.target) for item in self.items)


class Rule(NamedTuple):
    """A rule of a file.

    Attributes:
        cells: The auxiliary facts for the rule's VALUES blocks, which count as asserted.
        signature: The rule's meaning in a form that JSON can hold, for digests.
    """

    clauses: list[Clause]
    cells: list[Fact]
    signature: list[list[list[str]]]


def select_atoms(items: Iterable[object]) -> list[Atom]:
    """Return the triple patterns among some items."""
    return [item for item in items if isinstance(item, Atom)]


def list_variables(items: Iterable[Item]) -> set[str]:
    """Return the variables of some items."""
    return {term for item in items for term in item.terms if is_variable(term)}


def iter_nested_items(items: Iterable[Item]) -> Iterator[Item]:
    """Yield some items, and all those inside their `Exists`."""
    for item in items:
        yield item
        for branch in item.branches if isinstance(item, Exists) else ():
            yield from iter_nested_items(branch)


def iter_negated_atoms(items: Iterable[Item]) -> Iterator[tuple[Atom, list[Atom]]]:
    """Yield each triple pattern inside an `Exists`, with all those of its branch and of the branches around that."""
    for item in items:
        for branch in item.branches if isinstance(item, Exists) else ():
            atoms = select_atoms(branch)
            for atom in atoms:
                yield atom, atoms
            for atom, inner_atoms in iter_negated_atoms(branch):
                yield atom, atoms + inner_atoms


def select_connected(items: Iterable[Item], variables: set[str], barrier: str = "") -> list[Item]:
    """Return the items that a chain of shared variables links to `variables`. No chain passes through `barrier`."""
    items = list(items)
    while True:
        selected = [item for item in items if not variables.isdisjoint(item.terms)]
        reached = list_variables(selected) - {barrier}
        if reached <= variables:
            return selected
        variables = variables | reached


def select_evaluable(items: Sequence[Item]) -> list[Item]:
    """Return the items that need no values from elsewhere, each after those that give its variables their values."""
    selected: list[Item] = []
    known: set[str] = set()
    while ready := [item for item in items if _can_evaluate(item, known)]:
        selected += ready
        known.update(term for item in ready for term in item.terms)
        items = [item for item in items if item not in ready]
    return selected


def _can_evaluate(item: Item, known: set[str]) -> bool:
    if isinstance(item, Atom):
        return True
    if isinstance(item, Same):
        return any(term in known or not is_variable(term) for term in item.terms)
    return all(term in known or not is_variable(term) for term in item.arguments)


def can_unify(first: Lookup, second: Lookup) -> bool:
    """Return whether one fact can match two lookups."""
    if (first[1] is None) != (second[1] is None) and is_auxiliary(first[1] or second[1]):
        return False
    return all(one is None or other is None or one == other for one, other in zip(first, second, strict=True))
