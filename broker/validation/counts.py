"""The numbers of results in the stored reports."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from pyoxigraph import Quad

from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.derived_graphs import DerivedKind, SourceGraph, parse_derived_graph
from triplewire.broker.model import QuadDelta, Term

from .vocabulary import sh

_SEVERITY, _CONFORMS = sh("resultSeverity"), sh("conforms")
_COUNTED_PROPERTIES = frozenset({_SEVERITY, _CONFORMS})


def find_report_source(graph: object) -> SourceGraph | None:
    """Return the graph that a report graph is about, or None for any other graph."""
    derived = parse_derived_graph(graph)
    return derived.source if derived is not None and derived.kind is DerivedKind.REPORT else None


class ResultCounts:
    """The counts for one dataset. They follow what is written, including replicated records and rollbacks.

    Attributes:
        by_source: The number of results for each graph that has a report.
        by_severity: The numbers of results in all reports.
    """

    def __init__(self, dataset: Dataset) -> None:
        self.by_source: dict[object, int] = {}
        self.by_severity: Counter[Term] = Counter()
        self._dataset = dataset
        dataset.add_change_listener(self._record_write)

    @property
    def total(self) -> int:
        """The number of results in all reports. Any thread may read it."""
        return sum(self.by_severity.copy().values())

    def detach(self) -> None:
        """Stop following the dataset."""
        self._dataset.remove_change_listener(self._record_write)

    def recount(self) -> None:
        """Count the results in the store."""
        store = self._dataset.store
        reports = DerivedKind.REPORT.list_graphs(store)
        self.by_source = dict.fromkeys(reports, 0)
        self.by_severity = Counter()
        for report in reports.values():
            self._count(store.quads_for_pattern(None, _SEVERITY, None, report), 1)

    def _record_write(self, delta: QuadDelta) -> None:
        self._count(delta.inserted, 1)
        self._count(delta.deleted, -1)
        for graph in delta.dropped_graphs:
            self.by_source.pop(find_report_source(graph), None)

    def _count(self, quads: Iterable[Quad], sign: int) -> None:
        for quad in quads:
            if quad.predicate in _COUNTED_PROPERTIES and (source := find_report_source(quad.graph_name)) is not None:
                self.by_source.setdefault(source, 0)
                if quad.predicate == _SEVERITY:
                    self.by_source[source] += sign
                    self.by_severity[quad.object] += sign
