"""The numbers of results in the stored reports."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable

from pyoxigraph import DefaultGraph, Literal, Quad

from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.model import QuadDelta, Term
from triplewire.broker.model.derived_graphs import OMITTED_CHECKS, DerivedKind, SourceGraph, parse_derived_graph

from .vocabulary import sh

_DEFAULT_GRAPH = DefaultGraph()
_SEVERITY, _CONFORMS = sh("resultSeverity"), sh("conforms")
_COUNTED_PROPERTIES = frozenset({_SEVERITY, _CONFORMS, OMITTED_CHECKS})
_COUNT = re.compile("[0-9]{1,18}")


def find_report_source(graph: object) -> SourceGraph | None:
    """Return the graph that a report graph is about, or None for any other graph."""
    derived = parse_derived_graph(graph)
    return derived.source if derived is not None and derived.kind is DerivedKind.REPORT else None


class ResultCounts:
    """The counts for one dataset. They follow what is written, including replicated records and rollbacks.

    Attributes:
        by_source: The number of results for each graph that has a report.
        by_severity: The numbers of results in all reports.
        omitted_by_source: For each graph whose report is incomplete, the number of checks whose results it lacks.
    """

    def __init__(self, dataset: Dataset) -> None:
        self.by_source: dict[object, int] = {}
        self.by_severity: Counter[Term] = Counter()
        self.omitted_by_source: dict[object, int] = {}
        self._dataset = dataset
        dataset.add_change_listener(self._record_write)

    @property
    def total(self) -> int:
        """The number of results in all reports. Any thread may read it."""
        return sum(self.by_severity.copy().values())

    @property
    def omitted_total(self) -> int:
        """The number of checks whose results the reports lack. Any thread may read it."""
        return sum(self.omitted_by_source.copy().values())

    @property
    def has_named_reports(self) -> bool:
        """Whether any named graph has a report."""
        return len(self.by_source) > (_DEFAULT_GRAPH in self.by_source)

    def detach(self) -> None:
        """Stop following the dataset."""
        self._dataset.remove_change_listener(self._record_write)

    def recount(self) -> None:
        """Count the results in the store."""
        store = self._dataset.store
        reports = DerivedKind.REPORT.list_graphs(store)
        self.by_source = dict.fromkeys(reports, 0)
        self.by_severity = Counter()
        self.omitted_by_source = {}
        for report in reports.values():
            self._count(store.quads_for_pattern(None, _SEVERITY, None, report), 1)
            self._count(store.quads_for_pattern(report, OMITTED_CHECKS, None, report), 1)

    def _record_write(self, delta: QuadDelta) -> None:
        part = delta.narrow(_COUNTED_PROPERTIES.__contains__)
        self._count(part.inserted, 1)
        self._count(part.deleted, -1)
        for graph in delta.dropped_graphs:
            self.by_source.pop(find_report_source(graph), None)

    def _count(self, quads: Iterable[Quad], sign: int) -> None:
        for quad in quads:
            if quad.predicate in _COUNTED_PROPERTIES and (source := find_report_source(quad.graph_name)) is not None:
                self.by_source.setdefault(source, 0)
                if quad.predicate == _SEVERITY:
                    self.by_source[source] += sign
                    self.by_severity[quad.object] += sign
                elif quad.predicate == OMITTED_CHECKS:
                    self._count_omitted_checks(source, quad.object, sign)

    def _count_omitted_checks(self, source: SourceGraph, value: Term, sign: int) -> None:
        # A loaded file can have put any value there, which the start then corrects.
        change = sign * int(value.value) if isinstance(value, Literal) and _COUNT.fullmatch(value.value) else 0
        if count := self.omitted_by_source.pop(source, 0) + change:
            self.omitted_by_source[source] = count
