"""The one estimate of how selective a triple pattern is, for everything that chooses an order of joins."""

from __future__ import annotations

from enum import Enum, auto

from .tree import SubjectOrObject


class TermBinding(Enum):
    """The state of a pattern's subject, predicate or object at lookup time: free, bound or constant."""

    FREE = auto()  # a variable without a value
    BOUND = auto()  # a variable that an earlier pattern has bound
    CONSTANT = auto()


# A subject has few quads and a predicate has many. A constant object may be a class, which many subjects have.
_BOUND_SUBJECT_SELECTIVITY, _BOUND_PREDICATE_SELECTIVITY = 8, 2
_OBJECT_SELECTIVITY_BY_BINDING = {TermBinding.FREE: 0, TermBinding.BOUND: 4, TermBinding.CONSTANT: 3}
# A path that repeats or branches from one known end comes after a look-up by subject or by a bound object.
_ONE_END_BOUND_PATH_SELECTIVITY = 5.5


def binding_of_node(node: SubjectOrObject, bound: set[str]) -> TermBinding:
    """Return the state of one position of a parsed pattern, when the variables `bound` have values."""
    if not isinstance(node, str):
        return TermBinding.CONSTANT
    return TermBinding.BOUND if node in bound else TermBinding.FREE


def pattern_selectivity(subject: TermBinding, predicate: TermBinding, object_: TermBinding) -> int:
    """Score how few quads a triple pattern is likely to match. The highest score should be joined next."""
    return (
        _BOUND_SUBJECT_SELECTIVITY * (subject is not TermBinding.FREE)
        + _BOUND_PREDICATE_SELECTIVITY * (predicate is not TermBinding.FREE)
        + _OBJECT_SELECTIVITY_BY_BINDING[object_]
    )


def path_selectivity(subject: TermBinding, object_: TermBinding) -> float:
    """Score how few matches a repeating or branching property path has, on the scale of `pattern_selectivity`."""
    known_ends = (subject is not TermBinding.FREE) + (object_ is not TermBinding.FREE)
    return (
        0,
        _ONE_END_BOUND_PATH_SELECTIVITY,
        _BOUND_SUBJECT_SELECTIVITY + _OBJECT_SELECTIVITY_BY_BINDING[TermBinding.BOUND],
    )[known_ends]
