"""Taking a dataset back to an earlier state with one more record, which undoes all records after that state.

Cutting off the journal would use sequence numbers again, and histories, outputs, archives and idempotency keys all
refer to those. To each of them, the additional record is an ordinary update.

`undo_plan.py` undoes a single record.
"""

from __future__ import annotations

import time
from collections.abc import Iterable
from contextlib import closing
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from pathlib import Path

from triplewire.broker.config import JournalConfig
from triplewire.broker.errors import StoreError
from triplewire.broker.model import QuadDelta

from .inspection import iter_journal_records
from .journal import Journal
from .line_states import ABSENT, PRESENT, LineStates, Merge
from .long_nquads import BYTES_PER_BLOCK, make_nquads
from .point_in_time import PointInTime, describe_record, find_sequence_number_at
from .quad_lines import format_graph_name, named_graphs_of, parse_quads
from .record import JournalRecord
from .recovery import rebuild_dataset
from .segment import list_segment_start_sequences
from .snapshot import list_snapshot_sequence_numbers

_UNDO_CLIENT = "restore"


@dataclass(frozen=True, slots=True)
class EarlierState:
    """A state to go back to. Later records tell which quads it had, but not which named graphs."""

    sequence: int
    graphs: frozenset[str]


@dataclass(frozen=True, slots=True)
class UndoRecord:
    """The sequence number of a record that undoes others, and the numbers of its quads."""

    sequence: int
    added_count: int
    removed_count: int


def find_earlier_state(directory: Path, point: PointInTime) -> EarlierState:
    """Find the state at a sequence number or time.

    Raises:
        StoreError: The state is out of reach. If it is too early, the message names the earliest state.
        JournalDamaged: The journal is damaged.
    """
    starts = list_segment_start_sequences(directory)
    snapshots = list_snapshot_sequence_numbers(directory)
    if isinstance(point, datetime) and point.timestamp() > time.time():
        raise StoreError(f"{point.isoformat()} is in the future; leave out --at for the latest state")
    earliest = starts[0] - 1 if starts else max(snapshots, default=0)
    try:
        sequence = find_sequence_number_at(directory, point)
    except StoreError:
        sequence = -1
    # A time before the first record is more likely a mistake than the wish for an empty dataset.
    if sequence < earliest or (isinstance(point, datetime) and sequence == 0 and 0 not in snapshots):
        state = f"before {describe_record(directory, starts[0])}" if starts else describe_record(directory, earliest)
        raise StoreError(f"{directory} does not reach back that far: its earliest state is {state}, or --at {earliest}")
    return EarlierState(sequence, _find_graphs(directory, earliest, sequence))


def _find_graphs(directory: Path, earliest: int, sequence: int) -> frozenset[str]:
    """Return the named graphs after record `sequence`, given a journal with the records after `earliest`.

    A record does not say whether it creates the graph that it writes to. So a dataset that is rebuilt from a later
    snapshot may have too many graphs. Such a graph counts only if an earlier record or one of its quads shows it.
    """
    dataset = rebuild_dataset(directory, sequence)
    until = 0 if dataset.base_snapshot is None else dataset.base_snapshot.manifest.until
    if until <= sequence:
        return frozenset(dataset.graphs)
    is_present: dict[str, bool] = {}
    for record in iter_journal_records(directory, earliest, until):
        for graphs, exists_afterwards in ((record.dropped_graphs, False), (record.created_or_written_graphs, True)):
            for graph in graphs:
                if record.sequence_number <= sequence:
                    is_present[graph] = exists_afterwards
                else:
                    is_present.setdefault(graph, not exists_afterwards)
    doubtful_graphs = {graph for graph in dataset.graphs if not is_present.get(graph, True)}
    for chunk in dataset.nquads_chunks():
        if not doubtful_graphs:
            break
        doubtful_graphs.difference_update(map(format_graph_name, named_graphs_of(parse_quads(chunk))))
    return frozenset(dataset.graphs) - doubtful_graphs


def undo_later_records(directory: Path, state: EarlierState) -> UndoRecord | None:
    """Append the record that takes the dataset back to `state`. Return None if the dataset is in that state.

    Raises:
        StoreError: The directory is in use or not writable, or lacks the records after `state`.
        JournalDamaged: The journal is damaged.
    """
    with closing(Journal.open(directory, JournalConfig())) as journal:
        delta = compute_undoing_delta(directory, state)
        if not delta:
            return None
        sequence = journal.append(delta, _UNDO_CLIENT, time.time())
        journal.commit_last_record()
    return UndoRecord(sequence, len(delta.inserted), len(delta.deleted))


def compute_undoing_delta(directory: Path, state: EarlierState, up_to: int | None = None) -> QuadDelta:
    """Return the delta that leads from record `up_to`, or from the last one, back to `state`."""
    lines = LineStates()
    graphs = set(state.graphs)
    for record in iter_journal_records(directory, state.sequence, up_to):
        # A record lists exactly the quads that it changes, so a quad's deletions and insertions alternate.
        lines.add(record.deleted_nquads, ABSENT, Merge.ADD)
        lines.add(record.inserted_nquads, PRESENT, Merge.ADD)
        graphs.difference_update(record.dropped_graphs)
        graphs.update(record.created_or_written_graphs)
    return JournalRecord(
        sequence_number=0,
        time_ms=0,
        client=_UNDO_CLIENT,
        inserted_nquads=make_nquads(partial(lines.iter_chunks, ABSENT, BYTES_PER_BLOCK)),
        deleted_nquads=make_nquads(partial(lines.iter_chunks, PRESENT, BYTES_PER_BLOCK)),
        created_or_written_graphs=_select_iris(state.graphs - graphs),
        dropped_graphs=_select_iris(graphs - state.graphs),
    ).to_quad_delta()


def _select_iris(graphs: Iterable[str]) -> tuple[str, ...]:
    """Leave out the graphs that blank nodes name, which a delta has only through their quads."""
    return tuple(graph for graph in graphs if not graph.startswith("_:"))
