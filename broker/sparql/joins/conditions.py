"""Conditions: the tests of a FILTER that are likely to remove many rows, such as thresholds and text searches.

Oxigraph applies each operand of a FILTER's `&&` as soon as it knows that every row binds the operand's variables. A
plan should therefore bind those variables before the joins that multiply rows. Oxigraph does not know that of a value
that BIND computes, because the expression might fail. So the writer adds an early copy of a test of such a value.

The share of the rows that pass is assumed, and not measured. One plan serves all thresholds and search words, and the
first quads of a predicate, which are all that a probe reads, say nothing about a time window. The assumed share is far
larger than that of a typical search, because it also bounds the harm of a wrong guess: a plan that is the cheapest if
half of the rows pass has at most twice the estimated work of the best plan if all of them pass.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TypeAlias

from triplewire.broker.sparql.tree import BinaryOperationChain, Expression, Filter, FunctionCall, GroupGraphPattern

from .seeds import list_equalities

# A condition is identified by the variables that it tests, so the two ends of a range count once.
Condition: TypeAlias = frozenset[str]
Conditions: TypeAlias = frozenset[Condition]


def estimate_kept_share(conditions: Conditions) -> float:
    """Estimate the share of the rows that pass all conditions: 1/2 for one, 1/3 for two, and so on.

    The shares of several conditions are not multiplied, because that would also multiply the harm of wrong guesses.
    """
    return 1 / (1 + len(conditions))


def list_selective_tests(group: GroupGraphPattern) -> Iterator[Expression]:
    """Yield the tests of a group's filters that count as conditions. Equalities that become seeds are left out."""
    for element in group.elements:
        if isinstance(element, Filter):
            for test in element.expression.conjuncts():
                if _is_selective(test) and not any(list_equalities(test)):
                    yield test


def _is_selective(test: Expression) -> bool:
    if not test.variables or test.exists_patterns:
        return False
    match test:
        case BinaryOperationChain(["||", *_], alternatives):
            return all(any(map(_is_selective, alternative.conjuncts())) for alternative in alternatives)
        case FunctionCall("STRSTARTS", [FunctionCall("STR"), _]):
            return False  # usually a test for the namespace that most resources have
        case BinaryOperationChain(["=" | "<" | "<=" | ">" | ">="]) | FunctionCall(
            "IN" | "CONTAINS" | "REGEX" | "STRSTARTS" | "STRENDS"
        ):
            return test.called_function_names.isdisjoint({"LANG", "DATATYPE"})
    return False
