"""The points of records that a follower has applied as one change (`broker/replication/held_records.py`).

The states between those records are out of date only in the predicates that the recomputation changes. A history that
reads none of them gets the points of each record, as it does at the leader.
"""

from __future__ import annotations

import contextlib
import sqlite3
from collections.abc import Sequence

from triplewire.broker.errors import BrokerError
from triplewire.broker.history.points import Position
from triplewire.broker.journal.record_kinds import RecordKind
from triplewire.broker.model import MergedRecord
from triplewire.broker.store.embedded import EmbeddedStore

from .change import Change
from .tracker import PointTracker
from .views import PastView


def compute_separate_changes(
    records: Sequence[MergedRecord], tracker: PointTracker, store: EmbeddedStore
) -> list[Change] | None:
    """Return the changes of records that the store has just applied, each with its position, on the core thread.

    The result is None if the history depends on the recomputation, or if the changes of a record are unknown. The
    tracker can then still take the merged delta.
    """
    for record in records:
        is_recomputation = RecordKind.from_origin(record.origin).is_recomputation
        if is_recomputation and tracker.select_relevant_quads(record.read_delta()):
            return None
    changes = []
    try:
        with contextlib.closing(PastView(store, None)) as view:
            for record in records:
                view.apply(tracker.select_relevant_quads(record.read_delta()).inverse())
            for record in records:
                delta = record.read_delta()
                view.apply(tracker.select_relevant_quads(delta))
                change, _ = tracker.follow_delta(delta, view, record.time_ms)
                if change is not None and change.has_points:
                    change.position = Position(record.sequence_number, record.time_ms)
                    changes.append(change)
    except (BrokerError, sqlite3.Error):
        return None
    finally:
        tracker.reset()
    return changes
