"""The patterns at which the evaluation of a WHERE clause should start.

Lookups fix the order of joins. So they follow only the most selective of the patterns that are joined with each other,
and never keep Oxigraph from starting at a better one that comes later in the text.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from enum import IntEnum

from triplewire.broker.sparql import tree
from triplewire.broker.sparql.tree import (
    RDF_TYPE,
    Constant,
    GroupElement,
    GroupGraphPattern,
    OptionalPattern,
    PredicatePath,
    SubjectOrObject,
    Triple,
    TriplesBlock,
    variables_of_triple,
)

from .chains import list_variables, split_into_components
from .scopes import list_inner_groups


class Strength(IntEnum):
    """The term that narrows a triple pattern, from the least selective to the most."""

    NONE = 0
    CLASS = 1
    OBJECT = 2
    SUBJECT = 3


def measure_strength(triple: Triple, is_fixed: Callable[[SubjectOrObject], bool]) -> Strength:
    """Return the strength of a pattern in which the ends that `is_fixed` accepts have a value."""
    subject, path, object_ = triple
    if is_fixed(subject):
        return Strength.SUBJECT
    if not is_fixed(object_):
        return Strength.NONE
    first_step = path.steps[0] if isinstance(path, tree.SequencePath) else path
    match first_step:
        case PredicatePath(Constant(text=text)) if text == RDF_TYPE:
            return Strength.CLASS
    return Strength.OBJECT


def is_constant(node: SubjectOrObject) -> bool:
    """Check whether a subject or an object is a constant."""
    return isinstance(node, Constant)


def list_joined_triples(elements: Iterable[GroupElement]) -> Iterator[Triple]:
    """Yield the triple patterns of elements and of their inner groups, except optional and negated ones."""
    for element in elements:
        if isinstance(element, TriplesBlock):
            yield from element.triple_patterns
        elif not isinstance(element, OptionalPattern):
            for group in list_inner_groups(element):
                yield from list_joined_triples(group.elements)


class Starts:
    """The starts of a group that is evaluated on its own."""

    def __init__(self, group: GroupGraphPattern) -> None:
        self._strength_by_variable: dict[str, Strength] = {}
        for component in split_into_components(list_joined_triples(group.elements)):
            strength = max(measure_strength(triple, is_constant) for triple in component)
            self._strength_by_variable.update(dict.fromkeys(list_variables(component), strength))

    def get_strength(self, variables: Iterable[str]) -> Strength:
        """Return the strength of the best pattern that is connected to some variables."""
        return max((self._strength_by_variable.get(name, Strength.NONE) for name in variables), default=Strength.NONE)

    def __contains__(self, triple: Triple) -> bool:
        """Check whether a pattern has a constant, and no better pattern is connected to it."""
        return Strength.NONE < measure_strength(triple, is_constant) >= self.get_strength(variables_of_triple(triple))
