"""Applying the records that a leader has written without its rules together with the correction, as one change.

Theory of operation. After an offline load or a run without the rules, the leader's next start corrects the inferred
triples before it serves (`broker/journal/record_kinds.py`). So a follower that reconnects gets those records and the
correction before the first heartbeat. It holds them back, and merges them, so that its subscribers, queries and
histories never see a state between. If a heartbeat or an ordinary update comes instead, the leader has served the
state as it is, and the follower applies the records one by one.

A follower that connects while the leader runs without its rules cannot know whether that is intended. So it keeps the
inferred triples for a while, as long as the leader takes no update and they still follow from the data.

The records stay compressed while they are held, and a merge keeps only their deleted lines in memory.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial

from triplewire.broker.history.reload.redefinition import Redefinition
from triplewire.broker.journal.feed import JournalHeartbeat, decode_and_normalize_record
from triplewire.broker.journal.long_nquads import iter_blocks, iter_lines, make_nquads
from triplewire.broker.journal.quad_lines import parse_graph_name
from triplewire.broker.journal.record import JournalRecord, RecordFrame, read_receipt_and_client
from triplewire.broker.journal.record_kinds import RecordKind
from triplewire.broker.model import JournalReplayRequest, MergedRecord, QuadDelta
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

MAX_WAIT_FOR_RULES_S = 60


class HeldRecords:
    """The records of one connection that wait for a correction. Each group that it returns is to be one change.

    Attributes:
        size_bytes: The size of the records that are held.
    """

    def __init__(self) -> None:
        self.size_bytes = 0
        self._groups: list[list[RecordFrame]] = []
        self._is_without_rules = False

    def add(self, frame: RecordFrame) -> list[list[RecordFrame]]:
        """Take the next record, and return the groups that can be applied now. Raise `ValueError` if it is invalid."""
        origin = read_receipt_and_client(frame)
        kind = RecordKind.from_origin(origin)
        if not self._groups and kind is RecordKind.UPDATE:
            return [[frame]]
        self._groups.append([frame])
        self.size_bytes += len(frame.payload)
        if kind is RecordKind.END_OF_INFERENCE and not self._is_without_rules:
            self._is_without_rules = True
            self._merge_groups()
            return []
        if kind is RecordKind.END_OF_INFERENCE or kind is RecordKind.LOAD:
            return []
        if kind.is_recomputation:
            self._merge_groups()
            return self.release()
        if kind is RecordKind.UPDATE:
            return [] if self._is_without_rules else self.release()
        redefinition = Redefinition.decode(origin)
        return [] if redefinition is not None and redefinition.awaits_inference else self.release()

    def release(self) -> list[list[RecordFrame]]:
        """Return all groups, because no correction follows."""
        groups, self._groups = self._groups, []
        self.size_bytes = 0
        self._is_without_rules = False
        return groups

    def release_at_heartbeat(self, heartbeat: JournalHeartbeat) -> list[list[RecordFrame]]:
        """Return all groups if they end with the leader's last record and no correction is expected, and else none."""
        if not self._groups or (last := self._groups[-1][-1]).sequence_number < heartbeat.last_sequence_number:
            return []
        is_removal = RecordKind.from_origin(read_receipt_and_client(last)) is RecordKind.END_OF_INFERENCE
        if is_removal and abs(heartbeat.sent_at_ms - last.time_ms) < MAX_WAIT_FOR_RULES_S * 1000:
            return []
        return self.release()

    def _merge_groups(self) -> None:
        self._groups = [[frame for group in self._groups for frame in group]]


def build_replay_request(record: JournalRecord) -> JournalReplayRequest:
    """Return the request that applies one record of the leader."""
    origin = record.receipt_and_client
    if RecordKind.from_origin(origin) is RecordKind.UPDATE:
        origin = ""  # the leader keeps the receipts
    return JournalReplayRequest(
        record.to_quad_delta(), record.sequence_number, origin_client_id=origin, time_ms=record.time_ms
    )


def merge_records(frames: Sequence[RecordFrame], writer_version: str, store: OxigraphStore) -> JournalReplayRequest:
    """Return the request that applies several records at once to a store that has all earlier ones. This blocks.

    Raises:
        ValueError, SyntaxError: A record is invalid.
    """

    def iter_records() -> Iterator[JournalRecord]:
        return (decode_and_normalize_record(frame, writer_version) for frame in frames)

    # The deltas are exact, so a line that no record deletes is inserted only once.
    counts: Counter[bytes] = Counter()
    exists_by_graph: dict[str, bool] = {}
    for record in iter_records():
        counts.subtract(iter_lines(record.deleted_nquads))
        exists_by_graph |= dict.fromkeys(record.dropped_graphs, False)
        exists_by_graph |= dict.fromkeys(record.created_or_written_graphs, True)
    for record in iter_records():
        counts.update([line for line in iter_lines(record.inserted_nquads) if line in counts])

    def iter_inserted() -> Iterator[bytes]:
        for record in iter_records():
            for block in iter_blocks(record.inserted_nquads):
                yield b"".join(line for line in iter_lines(block) if line not in counts)
        yield b"".join(+counts)

    changed_graphs = {
        graph: exists
        for graph, exists in exists_by_graph.items()
        if exists != store.contains_named_graph(parse_graph_name(graph))
    }
    merged = JournalRecord(
        frames[-1].sequence_number,
        frames[-1].time_ms,
        read_receipt_and_client(frames[-1]),
        make_nquads(iter_inserted),
        b"".join(-counts),
        tuple(graph for graph, exists in changed_graphs.items() if exists),
        tuple(graph for graph, exists in changed_graphs.items() if not exists),
    )

    def read_delta(frame: RecordFrame) -> QuadDelta:
        return decode_and_normalize_record(frame, writer_version).to_quad_delta()

    records = tuple(
        MergedRecord(frame.sequence_number, frame.time_ms, read_receipt_and_client(frame), partial(read_delta, frame))
        for frame in frames
    )
    return replace(build_replay_request(merged), merged_records=records)
