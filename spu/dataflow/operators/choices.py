"""SAMPLE and GROUP_CONCAT, for which SPARQL leaves the choice of a value, or of an order, to the implementation.

The choices here depend only on a group's values, and not on the order in which they arrived. An unchanged group thus
has the same row after a restart, and on every broker of a cluster. The one exception is that a sample stays for as long
as the group has it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from pyoxigraph import Literal, NamedNode

from triplewire.broker.model import Term
from triplewire.spu.units.unit import StateUnavailable

SAMPLE, GROUP_CONCAT = "SAMPLE", "GROUP_CONCAT"
CHOOSING_AGGREGATES = frozenset({SAMPLE, GROUP_CONCAT})

_MAX_CONCATENATED_CHARS = 10_000_000  # a longer text is left to a reader process, whose memory is limited
_CHARS_PER_STEP = 32


def choose_sample(counts: Mapping[Term, int], previous: Term | None, spend: Callable[[int], None]) -> Term | None:
    """Return the `previous` sample if it is among the values, or else another value, or None if there is none."""
    if previous in counts:
        return previous
    spend(len(counts))
    return max(counts, key=str, default=None)  # of timestamps and numbered IRIs, the greatest tends to stay longest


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
