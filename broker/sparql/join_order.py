"""The one estimate of how selective a triple pattern is, for everything that chooses an order of joins."""

from __future__ import annotations

from enum import Enum, auto


class Position(Enum):
    """What is known about the subject, the predicate or the object of a pattern when it is looked up."""

    FREE = auto()  # a variable without a value
    BOUND = auto()  # a variable that an earlier pattern has bound
    CONSTANT = auto()


# A subject has few quads and a predicate has many. A constant object may be a class, which many subjects have.
_SUBJECT, _PREDICATE = 8, 2
_OBJECT = {Position.FREE: 0, Position.BOUND: 4, Position.CONSTANT: 3}
# A path that repeats or branches from one known end comes after a look-up by subject or by a bound object.
_ONE_END_OF_PATH = 5.5


def pattern_score(subject: Position, predicate: Position, object_: Position) -> int:
    """Score a triple pattern. The pattern with the highest score should be joined next."""
    return (
        _SUBJECT * (subject is not Position.FREE)
        + _PREDICATE * (predicate is not Position.FREE)
        + _OBJECT[object_]
    )


def path_score(subject: Position, object_: Position) -> float:
    """Score a path that repeats or branches, on the scale of `pattern_score`."""
    known_ends = (subject is not Position.FREE) + (object_ is not Position.FREE)
    return (0, _ONE_END_OF_PATH, _SUBJECT + _OBJECT[Position.BOUND])[known_ends]
