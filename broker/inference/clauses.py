"""The form in which rules are evaluated: clauses, whose items must all hold, in any order.

A term of an item is a variable, such as `?x`, or a constant as `facts` writes it. Each solution of a clause gives all
its variables a value, so no item depends on its place among the others.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple, TypeAlias

from .expressions import RuleExpression
from .facts import Fact, Lookup, is_auxiliary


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

    expression: RuleExpression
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
        tokens: The pattern as it was written, with the variables in `arguments` under those names.
    """

    branches: tuple[tuple[Item, ...], ...]
    arguments: tuple[str, ...]
    target: str
    tokens: tuple[str, ...]

    @property
    def terms(self) -> tuple[str, ...]:
        """The arguments and the target."""
        return *self.arguments, self.target


Item: TypeAlias = Atom | Same | Compute | Exists


@dataclass(frozen=True, eq=False)
class Clause:
    """One alternative of a rule, or a step of one of its paths. Each solution of `items` implies the facts in `head`.

    Attributes:
        location: The rule's file and line.
        selection_size: How many items at the beginning only select where a path starts, and so belong into no proof.
    """

    location: str
    head: tuple[Atom, ...]
    items: tuple[Item, ...]
    selection_size: int = 0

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


def can_unify(first: Lookup, second: Lookup) -> bool:
    """Return whether one fact can match two lookups."""
    if (first[1] is None) != (second[1] is None) and is_auxiliary(first[1] or second[1]):
        return False
    return all(one is None or other is None or one == other for one, other in zip(first, second, strict=True))
