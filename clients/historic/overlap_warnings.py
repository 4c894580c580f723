"""The warnings about what an import could not decide when it compared its readings with the dataset."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from .loading.corrections import Overlap
from .loading.stored_readings import BrokerLookup, QuadLookup

UNKNOWN_UNION_WARNING: Final = (
    "a named graph has some of the same triples, and the server does not say whether its default graph is the union of "
    "all graphs. These triples count as being in the default graph too, so an undo may leave them there"
)


def describe_undecided(overlap: Overlap, lookup: QuadLookup) -> Iterator[str]:
    """Yield a warning for each fact that the comparison has lacked."""
    if isinstance(lookup, BrokerLookup) and lookup.has_doubts:
        yield UNKNOWN_UNION_WARNING
    if links := overlap.undecided_links:
        example = min(links, key=str)
        yield (
            f"{len(links):,} stored quantities stay beside new ones, such as {example.object} of {example.subject}. "
            "An import replaces only a quantity that is named after its value, and that the log attributes to the "
            "same mapping. If the stored ones are wrong, undo their import, or delete their sosa:hasResult"
        )
