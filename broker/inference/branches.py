"""The branches and scopes with which `translation.py` and `sub_selects.py` work."""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import NamedTuple, TypeGuard

from triplewire.broker.sparql import tree

from .paths import Draft, Multiplicity


class InvalidRuleError(Exception):
    """A valid query that is not a valid rule. The arguments are the offset in its text, and the reason."""


class Branch(NamedTuple):
    """One alternative of a group. `names` has the variables that it binds, as the rule spells them."""

    items: Draft = ()
    names: frozenset[str] = frozenset()

    def mark(self, *terms: str) -> Branch:
        """Return the branch with a `Multiplicity`."""
        return Branch((*self.items, Multiplicity(terms)), self.names)


class Scope(NamedTuple):
    """The WHERE clause itself, a sub-SELECT, or the pattern of a negation or an EXISTS.

    Attributes:
        suffix: Follows the names of the scope's own variables.
        shared: The variables for the names that are bound outside the scope.
        substituted: Those of the shared names that expressions can see, because an EXISTS has fixed their values.
        context: Items that hold wherever the scope is evaluated.
        aggregates: For the clauses after GROUP BY, the term that has the value of each aggregate.
    """

    suffix: str
    shared: Mapping[str, str]
    substituted: frozenset[str]
    context: Draft
    aggregates: Mapping[tree.Expression, str] = MappingProxyType({})

    def get_variable(self, name: str) -> str:
        """Return the variable for a name of the rule."""
        return self.shared.get(name) or f"?{name}{self.suffix}"


WHOLE_RULE = Scope("", {}, frozenset(), ())


def is_blank_node(name: str) -> bool:
    """Return whether a name of the syntax tree stands for a blank node."""
    return name.startswith("_:")


def is_aggregate(expression: tree.Expression) -> TypeGuard[tree.FunctionCall]:
    """Return whether an expression is the call of an aggregate."""
    return isinstance(expression, tree.FunctionCall) and expression.name in tree.AGGREGATES
