"""The patterns at which the evaluation of a WHERE clause should start.

Lookups fix the order of joins. So the planner adds them only after a *start pattern*, the most selective of the
patterns that are joined with each other. Otherwise Oxigraph could not start at a better pattern later in the text.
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


class SelectivityRank(IntEnum):
    """A rank of triple patterns by their fixed term, least selective first. CLASS is the object of `rdf:type`."""

    NONE = 0
    CLASS = 1
    OBJECT = 2
    SUBJECT = 3


def rank_pattern(triple: Triple, is_fixed: Callable[[SubjectOrObject], bool]) -> SelectivityRank:
    """Rank a pattern. `is_fixed` tells whether its subject or object has a fixed value."""
    subject, path, object_ = triple
    if is_fixed(subject):
        return SelectivityRank.SUBJECT
    if not is_fixed(object_):
        return SelectivityRank.NONE
    first_step = path.steps[0] if isinstance(path, tree.SequencePath) else path
    match first_step:
        case PredicatePath(Constant(text=text)) if text == RDF_TYPE:
            return SelectivityRank.CLASS
    return SelectivityRank.OBJECT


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


class StartPatterns:
    """The start patterns of a group that is evaluated on its own."""

    def __init__(self, group: GroupGraphPattern) -> None:
        self._rank_by_variable: dict[str, SelectivityRank] = {}
        for component in split_into_components(list_joined_triples(group.elements)):
            rank = max(rank_pattern(triple, is_constant) for triple in component)
            self._rank_by_variable.update(dict.fromkeys(list_variables(component), rank))

    def get_best_rank(self, variables: Iterable[str]) -> SelectivityRank:
        """Return the rank of the best pattern that is connected to any of the `variables`."""
        return max(
            (self._rank_by_variable.get(name, SelectivityRank.NONE) for name in variables), default=SelectivityRank.NONE
        )

    def __contains__(self, triple: Triple) -> bool:
        """Check whether a pattern has a constant, and no better pattern is connected to it."""
        return (
            SelectivityRank.NONE < rank_pattern(triple, is_constant) >= self.get_best_rank(variables_of_triple(triple))
        )
