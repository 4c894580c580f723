"""The one estimate of how selective a triple pattern is, for everything that chooses an order of joins."""

from __future__ import annotations

from enum import Enum, auto


class TermBinding(Enum):
    """The state of a pattern's subject, predicate or object at lookup time: free, bound or constant."""

    FREE = auto()  # a variable without a value
    BOUND = auto()  # a variable that an earlier pattern has bound
    CONSTANT = auto()


# A subject has few quads and a predicate has many. A constant object may be a class, which many subjects have.
_SUBJECT_SCORE, _PREDICATE_SCORE = 8, 2
_OBJECT_SCORES = {TermBinding.FREE: 0, TermBinding.BOUND: 4, TermBinding.CONSTANT: 3}
# A path that repeats or branches from one known end comes after a look-up by subject or by a bound object.
_HALF_BOUND_PATH_SCORE = 5.5


def pattern_score(subject: TermBinding, predicate: TermBinding, object_: TermBinding) -> int:
    """Score a triple pattern. The pattern with the highest score should be joined next."""
    return (
        _SUBJECT_SCORE * (subject is not TermBinding.FREE)
        + _PREDICATE_SCORE * (predicate is not TermBinding.FREE)
        + _OBJECT_SCORES[object_]
    )


def path_score(subject: TermBinding, object_: TermBinding) -> float:
    """Score a path that repeats or branches, on the scale of `pattern_score`."""
    known_ends = (subject is not TermBinding.FREE) + (object_ is not TermBinding.FREE)
    return (0, _HALF_BOUND_PATH_SCORE, _SUBJECT_SCORE + _OBJECT_SCORES[TermBinding.BOUND])[known_ends]
