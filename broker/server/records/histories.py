"""What an undo must know about the histories: the predicates that each of them records."""

from __future__ import annotations

from typing import NamedTuple

from pyoxigraph import NamedNode

from triplewire.broker.config import Config
from triplewire.broker.model import Query
from triplewire.broker.server.query_analyzers import choose_query_analyzer


class HistoryInfo(NamedTuple):
    """A history's name, whether it records readings or states, and its query's predicates as N-Quads writes them."""

    name: str
    has_readings: bool
    predicates: frozenset[bytes]
    has_variable_predicate: bool


def describe_histories(config: Config) -> list[HistoryInfo]:
    """Return a `HistoryInfo` for each enabled history."""
    analyze_query = choose_query_analyzer(config)
    assert analyze_query is not None, "a broker with a journal has the embedded store"
    outlines = []
    for name, history in config.history.items():
        if history.is_enabled:
            terms = {pattern.predicate for pattern in analyze_query(Query(history.query)).triple_patterns}
            predicates = frozenset(str(term).encode() for term in terms if isinstance(term, NamedNode))
            outlines.append(HistoryInfo(name, bool(history.time), predicates, len(predicates) < len(terms)))
    return outlines
