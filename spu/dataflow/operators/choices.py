"""SAMPLE and GROUP_CONCAT, for which SPARQL leaves the choice of a value, or of an order, to the implementation.

A new group's choices depend only on its values, and not on the order in which those arrived: the sample is the least,
and the texts are sorted. An unchanged group thus has the same row after a restart, on every broker of a cluster, and in
the background (`aligned_queries`). A sample then stays for as long as the group has it, even if lesser values arrive.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from pyoxigraph import Literal, NamedNode

from triplewire.broker.model import Term
from triplewire.spu.term_order import StoreEvaluationRequired, to_order_key
from triplewire.spu.units.unit import StateUnavailable

SAMPLE, GROUP_CONCAT = "SAMPLE", "GROUP_CONCAT"
CHOOSING_AGGREGATES = frozenset({SAMPLE, GROUP_CONCAT})

_MAX_CONCATENATED_CHARS = 10_000_000  # a longer text is left to a reader process, whose memory is limited
_CHARS_PER_STEP = 32
_MAX_VALUES_TO_REPLACE_WITH_LEAST = 256


def choose_sample(counts: Mapping[Term, int], previous: Term | None, spend: Callable[[int], None]) -> Term | None:
    """Return the `previous` sample if it is among the values, or else another value, or None if there is none."""
    if previous in counts:
        return previous
    spend(len(counts))
    # Where old observations expire, the least value is the next to go, and a large group would be searched each time.
    choose = max if previous is not None and len(counts) > _MAX_VALUES_TO_REPLACE_WITH_LEAST else min
    return choose(counts, key=_make_sort_key, default=None)


def _make_sort_key(term: Term) -> tuple[Any, ...]:
    """Return a key for any term, which orders terms of one kind as MIN does."""
    try:
        kind, value = to_order_key(term)
    except StoreEvaluationRequired:
        return (True, str(term))
    return (False, kind, value, str(term))


def concatenate(
    counts: Mapping[Term, int], separator: str, spend: Callable[[int], None], *, is_distinct: bool
) -> Literal | None:
    """Join the sorted texts of some values, or return None if a value has no text.

    DISTINCT works as in the store (`broker/sparql/workarounds/functions.py`): it compares texts and languages.

    Raises:
        StateUnavailable: The result would be too long.
    """
    spend(len(counts))
    parts: list[tuple[str, int]] = []
    distinct_keys = set()
    for term, count in counts.items():
        if not isinstance(term, Literal | NamedNode):
            return None
        if not is_distinct:
            parts.append((term.value, count))
        elif (key := term if isinstance(term, Literal) and term.language else term.value) not in distinct_keys:
            distinct_keys.add(key)
            parts.append((term.value, 1))
    length = sum([(len(text) + len(separator)) * count for text, count in parts])
    if length > _MAX_CONCATENATED_CHARS:
        raise StateUnavailable("a GROUP_CONCAT is too long")
    spend(length // _CHARS_PER_STEP)
    return Literal("".join([(separator + text) * count for text, count in sorted(parts)])[len(separator) :])
