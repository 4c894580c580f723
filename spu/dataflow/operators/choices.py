"""SAMPLE and GROUP_CONCAT, for which SPARQL leaves the choice of a value, or of an order, to the implementation.

A new group's choices depend only on its values, and not on the order in which those arrived: the sample is the least,
and the texts are sorted. An unchanged group thus has the same row after a restart, on every broker of a cluster, and in
the background (`aligned_queries`). A sample then stays for as long as the group has it, even if lesser values arrive.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from pyoxigraph import Literal, NamedNode

from triplewire.broker.model import Term
from triplewire.spu.term_order import StoreEvaluationRequired, to_order_key
from triplewire.spu.units.unit import StateUnavailable

from .operator import Spend, spend_for_each

_MAX_CONCATENATED_CHARS = 10_000_000  # a longer text is left to a reader process, whose memory is limited
_CHARS_PER_STEP = 32
_MAX_VALUES_TO_REPLACE_WITH_LEAST = 256


def choose_sample(counts: dict[Term, int], previous: Term | None, spend: Spend) -> Term | None:
    """Return the `previous` sample if it is among the values, or else another value, or None if there is none."""
    if previous in counts:
        return previous
    if previous is not None and len(counts) > _MAX_VALUES_TO_REPLACE_WITH_LEAST:
        return next(reversed(counts))  # the newest value needs no search, and is the last to expire
    return min(spend_for_each(counts, spend), key=_make_sort_key, default=None)


def _make_sort_key(term: Term) -> tuple[Any, ...]:
    """Return a key for any term, which orders terms of one kind as MIN does."""
    try:
        kind, value = to_order_key(term)
    except StoreEvaluationRequired:
        return (True, str(term))
    return (False, kind, value, str(term))


def concatenate(counts: Mapping[Term, int], separator: str, spend: Spend, *, is_distinct: bool) -> Literal | None:
    """Join the sorted texts of some values, or return None if a value has no text.

    DISTINCT works as in the store (`broker/sparql/workarounds/functions.py`): it compares texts and languages.

    Raises:
        StateUnavailable: The result would be too long.
    """
    parts: list[tuple[str, int]] = []
    distinct_keys = set()
    for term, count in spend_for_each(counts.items(), spend):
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
    texts = [(separator + text) * count for text, count in spend_for_each(sorted(parts), spend)]
    return Literal("".join(texts)[len(separator) :])
