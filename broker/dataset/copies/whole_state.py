"""The search for the record whose state a read-only store has, if later records were marked but never written.

The candidate is the last record whose own effect is in the store. The store is that state if it shows no trace of any
later record, which is checked here, and has the combined effect of all earlier ones, which the caller must check.
"""

from __future__ import annotations

from triplewire.broker.dataset.disk.store_files import has_change
from triplewire.broker.journal.record import JournalRecord
from triplewire.broker.journal.recovery import NetDatasetChange
from triplewire.broker.sparql.oxigraph.store import OxigraphStore


class WholeStateFinder:
    """An observer of the records after `sequence`, in their order."""

    def __init__(self, sequence: int) -> None:
        self._candidate = sequence
        self._undoing: NetDatasetChange | None = None  # of the records after the candidate

    def observe(self, store: OxigraphStore, record: JournalRecord) -> None:
        """Compare the next record with the store."""
        delta = record.to_quad_delta()
        is_written = (
            all(quad in store for quad in delta.inserted)
            and not any(quad in store for quad in delta.deleted)
            and all(store.contains_named_graph(graph) for graph in delta.created_graphs)
            and not any(store.contains_named_graph(graph) for graph in delta.dropped_graphs)
        )
        if is_written and (delta or self._undoing is None):
            self._candidate = record.sequence_number
            self._undoing = None
        else:
            self._undoing = self._undoing or NetDatasetChange()
            self._undoing.revert_record(record)

    def find_earlier_state(self, store: OxigraphStore) -> int | None:
        """Return the candidate, or None if it is the last record, or if the store has a part of a later one."""
        return self._candidate if self._undoing is not None and has_change(store, self._undoing) else None
