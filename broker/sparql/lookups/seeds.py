"""Seeds: VALUES blocks that bind a variable before the patterns that would otherwise scan for its values.

The text on the left becomes the text on the right:

    ?s :value ?v FILTER(?s = :s7)                         VALUES ?s { :s7 } ?s :value ?v FILTER(?s = :s7)
    ?s :value ?v OPTIONAL { … } VALUES ?s { :s7 }         VALUES ?s { :s7 } ?s :value ?v OPTIONAL { … }

Both keep their results: the patterns bind the variable in each solution, and no later element can change it.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from collections.abc import Set as AbstractSet
from typing import NamedTuple

from triplewire.broker.sparql.parser import SparqlTextRewriter
from triplewire.broker.sparql.tree import (
    BinaryOperationChain,
    Constant,
    Expression,
    Filter,
    FunctionCall,
    GroupElement,
    Term,
    TermKind,
    Values,
    Variable,
    calls_volatile_function,
)

from .scopes import list_mentioned_variables, list_required_variables
from .starts import SelectivityRank, StartPatterns, list_joined_triples, rank_pattern


class Seed(NamedTuple):
    """The text of a seed, its variables, and the VALUES block that it replaces, if any."""

    text: str
    variables: frozenset[str]
    moved_block: Values | None = None


def find_seed(
    targets: Sequence[GroupElement], rest: Sequence[GroupElement], starts: StartPatterns, rewriter: SparqlTextRewriter
) -> Seed | None:
    """Return a seed that narrows the joined elements `targets` better than their start patterns do, or None.

    `rest` has the elements that apply to their solutions afterwards, in the order of evaluation.
    """
    required = set[str]().union(*map(list_required_variables, targets))
    triples = list(list_joined_triples(targets))

    def estimate_gain(variables: AbstractSet[str]) -> int:
        rank = max((rank_pattern(triple, variables.__contains__) for triple in triples), default=SelectivityRank.NONE)
        return rank - starts.get_best_rank(variables) if rank else -1

    for position, element in enumerate(rest):
        if isinstance(element, Filter):
            for name, constants in _list_equalities(element.expression):
                if name in required and estimate_gain({name}) > 0:
                    return Seed(_format_distinct_values(name, constants), frozenset({name}))
        elif isinstance(element, Values):
            gain = estimate_gain(element.always_bound_variables & required)
            # On a tie, several columns probably describe individual resources, while one may list broad categories.
            is_better = gain > 0 or (gain == 0 and len(element.variables) > 1)
            if is_better and all(
                _can_move_values_before(other, element.variables - required) for other in rest[:position]
            ):
                return Seed(rewriter.text_between(element.start_offset, element.end_offset), element.variables, element)
    return None


def _can_move_values_before(element: GroupElement, new_variables: AbstractSet[str]) -> bool:
    """Check that a VALUES block that binds `new_variables` can move before an element without changing results."""
    return new_variables.isdisjoint(list_mentioned_variables(element)) and not calls_volatile_function(element)


def _list_equalities(condition: Expression) -> Iterator[tuple[str, list[Constant]]]:
    """Yield each variable that a condition restricts to a list of constants, together with those constants."""
    for conjunct in condition.conjuncts():
        match conjunct:
            case (
                BinaryOperationChain(["="], [Variable(name), *others] | [*others, Variable(name)])
                | FunctionCall("SAMETERM", [*others, Variable(name)])
                | FunctionCall("SAMETERM" | "IN", [Variable(name), *others])
            ):
                constants = [other.constant for other in others if isinstance(other, Term)]
                if 0 < len(constants) == len(others) and all(map(_equals_only_itself, constants)):
                    yield name, constants


def _equals_only_itself(constant: Constant) -> bool:
    return constant.kind in {TermKind.IRI, TermKind.STRING} and not constant.language_or_datatype_suffix


def _format_distinct_values(name: str, constants: Sequence[Constant]) -> str:
    text = f"VALUES ?{name} {{ {' '.join(constant.text for constant in constants)} }}"
    return text if len(constants) == 1 else f"{{ SELECT DISTINCT ?{name} {{ {text} }} }}"
