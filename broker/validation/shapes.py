"""Shapes and constraints as the interpreter runs them. reader.py creates them, and they do not change afterwards."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, field
from enum import Enum
from typing import NamedTuple, Protocol, TypeAlias

from pyoxigraph import Literal, NamedNode

from triplewire.broker.model import Term

from .data_graph import DataGraph
from .paths import Hop, PropertyPath
from .patterns import PatternMatcher


class Wildcard(Enum):
    """A lookup that is not limited to one property or class."""

    ALL_PROPERTIES = "all properties"


# A question that a constraint or a target asks about a node: where a hop leads, whether the node is an instance of a
# class, or which properties it has.
Lookup: TypeAlias = Hop | NamedNode | Wildcard


class ValidationContext(Protocol):
    """The interpreter, as a constraint uses it."""

    data: DataGraph
    patterns: PatternMatcher

    def conforms(self, node: Term, shape: Shape) -> bool:
        """Return whether a node conforms to a shape."""


class Failure(NamedTuple):
    """One way in which a constraint fails. In the result, `predicate` and `messages` replace those of the shape."""

    value: Term | None = None
    predicate: NamedNode | None = None
    messages: tuple[Term, ...] = ()


# A function that takes the focus node and its value nodes.
FailureFinder: TypeAlias = Callable[[ValidationContext, Term, Collection[Term]], Iterable[Failure]]


@dataclass(eq=False, slots=True)
class Condition:
    """The meaning of one constraint. It declares all that `find_failures` reads, so that changes can be traced to it.

    Attributes:
        component: The name of the constraint component, such as "MinCount".
        expectation: What the condition requires, as a noun phrase for the default message.
        focus_lookups: The lookups that it makes at the focus node.
        value_lookups: The lookups that it makes at each value node.
        required_shapes: Shapes to which a value's conformance can only help to fulfill the condition.
        negated_shapes: Shapes to which a value's conformance can also make the condition fail.
    """

    component: str
    expectation: str
    find_failures: FailureFinder
    focus_lookups: Sequence[Lookup] = ()
    value_lookups: Sequence[Lookup] = ()
    required_shapes: Sequence[Shape] = ()
    negated_shapes: Sequence[Shape] = ()


@dataclass(eq=False, slots=True)
class Constraint:
    """A condition in a shape. `key` identifies it among all constraints, and is the same after a restart.

    Only a SPARQL constraint has a `source`, which is its node in the shapes graph.
    """

    shape: Shape
    condition: Condition
    key: str
    source: Term | None = None

    @property
    def property_shape(self) -> Shape | None:
        """The shape of an `sh:property` constraint, whose results take the place of the constraint's own (4.7.2)."""
        return self.condition.required_shapes[0] if self.condition.component == "Property" else None


@dataclass(eq=False, slots=True)
class Shape:
    """A node shape, or a property shape if it has a path. A deactivated shape has no targets and no constraints.

    Attributes:
        name: The shape's IRI, or a blank node whose label is the same after a restart.
        location: The file and the name of the shape, for errors.
        target_lookups: The classes whose instances are targets, and the hops whose starts are.
        cycle: If the shape refers to itself, all shapes that take part in that recursion.
    """

    name: Term
    location: str
    severity: NamedNode
    messages: Sequence[Literal] = ()
    path: PropertyPath | None = None
    constraints: list[Constraint] = field(default_factory=list)
    target_nodes: frozenset[Term] = frozenset()
    target_lookups: Sequence[Hop | NamedNode] = ()
    cycle: frozenset[Shape] = frozenset()

    @property
    def has_targets(self) -> bool:
        """Whether the shape selects focus nodes itself."""
        return bool(self.target_nodes or self.target_lookups)

    def is_target(self, node: Term, data: DataGraph) -> bool:
        """Return whether a node is one of the shape's targets."""
        return node in self.target_nodes or any(
            data.can_follow(node, lookup) if isinstance(lookup, Hop) else lookup in data.find_classes(node)
            for lookup in self.target_lookups
        )


class Check(NamedTuple):
    """The unit of validation: one constraint of a shape with targets, for one node that is or was a target."""

    node: Term
    constraint: Constraint
