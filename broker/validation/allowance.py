"""The choice of the results that fit into the reports when all data is validated."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from pyoxigraph import Quad

from triplewire.broker.model.derived_graphs import SourceGraph


class ResultAllowance:
    """The division of `max_results` among checks. Stored results stay, even above the limit, and new ones get the rest.

    Attributes:
        result_counts: The number of results in each report.
        omitted_counts: The number of checks whose results each report lacks.
    """

    def __init__(self, max_results: float) -> None:
        self.result_counts: Counter[SourceGraph] = Counter()
        self.omitted_counts: Counter[SourceGraph] = Counter()
        self._max_results = max_results
        self._offers: list[tuple[SourceGraph, int, set[Quad]]] = []
        self._offered_count = 0

    def offer(self, source: SourceGraph, count: int, quads: set[Quad]) -> None:
        """Consider the results of a check that has new ones. Their quads are retained only if they can still fit."""
        if self._offered_count + count <= self._max_results:
            self._offered_count += count
            self._offers.append((source, count, quads))
        else:
            self.omitted_counts[source] += 1

    def accept_offers(self) -> Iterator[set[Quad]]:
        """Yield the quads of the offers that fit. The caller must have counted all stored results."""
        free_count = self._max_results - self.result_counts.total()
        for source, count, quads in self._offers:
            if count <= free_count:
                free_count -= count
                self.result_counts[source] += count
                yield quads
            else:
                self.omitted_counts[source] += 1
