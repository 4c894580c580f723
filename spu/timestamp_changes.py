"""The timestamps that a write adds to the dataset and removes from it, which all clocks share."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple, TypeAlias

from pyoxigraph import Quad

from triplewire.broker.model import DatasetView, QuadDelta, Term
from triplewire.broker.sparql.expressions.times import list_instants
from triplewire.spu.analysis.timing import TimestampSource

_Sources: TypeAlias = tuple[TimestampSource, ...]


class TimestampChanges(NamedTuple):
    """The inserted timestamps, and the deleted ones that no other quad has, each with its `list_instants`."""

    added: list[tuple[Term, tuple[int, ...]]]
    removed: list[tuple[Term, tuple[int, ...]]]


class TimestampChangeCache:
    """The changes of the write in progress. The rules and tiles of a site have many clocks with the same sources."""

    def __init__(self) -> None:
        self._changes_by_sources: dict[_Sources, TimestampChanges] = {}

    def find_changes(self, sources: _Sources, delta: QuadDelta, dataset: DatasetView) -> TimestampChanges:
        """Return how a delta, which `dataset` already includes, has changed the timestamps of some sources."""
        changes = self._changes_by_sources.get(sources)
        if changes is None:
            changes = self._changes_by_sources[sources] = _compute_changes(sources, delta, dataset)
        return changes

    def clear(self) -> None:
        """Forget the changes. Call this at the end of each write."""
        self._changes_by_sources.clear()


def find_timestamp_quads(sources: _Sources, timestamp: Term | None, dataset: DatasetView) -> Iterator[Quad]:
    """Yield the quads of some sources that have a timestamp, or all of their quads for None."""
    for source in sources:
        yield from dataset.match_quads(source.subject, source.predicate, timestamp, None)  # type: ignore[arg-type]  # the terms come from a valid pattern


def _compute_changes(sources: _Sources, delta: QuadDelta, dataset: DatasetView) -> TimestampChanges:
    inserted: set[Term] = set()
    deleted: set[Term] = set()
    for predicate, quads in delta.group_by_predicate().items():
        for source in sources:
            if source.predicate is None or source.predicate == predicate:
                inserted.update(_list_objects(quads.inserted, source.subject))
                deleted.update(_list_objects(quads.deleted, source.subject))
    removed = [term for term in deleted if next(find_timestamp_quads(sources, term, dataset), None) is None]
    return TimestampChanges(_add_instants(inserted), _add_instants(removed))


def _list_objects(quads: Iterable[Quad], subject: Term | None) -> list[Term]:
    return [quad.object for quad in quads if subject is None or quad.subject == subject]


def _add_instants(timestamps: Iterable[Term]) -> list[tuple[Term, tuple[int, ...]]]:
    return [(timestamp, list_instants(timestamp)) for timestamp in timestamps]
