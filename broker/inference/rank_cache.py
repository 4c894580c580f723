"""Keeping the reasoner's in-memory state on disk, so that a start need not infer again.

Theory of operation. That state is the ranks of each graph (`closure.py`), which also say which unstored facts exist.
The cache is a log of their changes, and a start replays it. `broker/dataset/directory/rank_file.py` decides whether the
log belongs to the dataset. If it does not, the start infers again. So no failure of the cache fails an update.

The log grows with each change. When it has become much longer than the state, the maintenance thread *rewrites* it from
a copy of the ranks. The changes that arrive meanwhile go into the old file, and are kept for the end of the new one.
"""

from __future__ import annotations

import logging
import secrets
import threading
import time
from collections.abc import Collection, Iterable

from triplewire.broker.dataset.directory.rank_file import RANK_FILE_PATH, RankFile, RankSummary, delete_rank_file
from triplewire.broker.dataset.durability.persistence import PersistentStorage
from triplewire.broker.dataset.durability.stamp import digest_settings
from triplewire.broker.errors import NotEnoughMemory
from triplewire.broker.runtime.backoff import Backoff
from triplewire.broker.runtime.memory import has_memory, require_memory
from triplewire.broker.runtime.progress import log_progress
from triplewire.broker.runtime.threads import FairLock

from .graphs import StoredGraphs, parse_graph_name
from .rank_frames import FRAME_FORMAT, RankChange, decode_frames, encode_frames

log = logging.getLogger(__name__)

# The *cost* of a log is the time of its replay, as a number of facts.
_COST_PER_CHANGE = 30
_MIN_WASTED_COST = 50_000
_MAX_WASTED_SHARE = 0.5
_BYTES_TO_COPY_RANK = 100
_FIRST_RETRY_S = 10.0
_MAX_RETRY_S = 3600.0


class RankCache:
    """The copy of the ranks of `graphs` in a data directory.

    The core calls `load` at a start, `activate` once the ranks agree with the store, and then `record` after each
    write. The maintenance thread calls `rewrite_if_due`.

    Args:
        settings: Everything but the data on which the ranks depend, as texts in a fixed order.
    """

    def __init__(self, storage: PersistentStorage, graphs: StoredGraphs, settings: Iterable[str]) -> None:
        self._storage = storage
        self._graphs = graphs
        self._digest = digest_settings([FRAME_FORMAT, *settings])
        self._path = storage.directory / RANK_FILE_PATH
        self._lock = threading.Lock()  # for the following attributes
        self._file: RankFile | None = None
        self._summary: RankSummary | None = None  # None unless the cache is active
        self._changes_during_rewrite: list[RankChange] | None = None
        self._cost = 0
        self._cost_for_next_check = 0
        self._retry_at = 0.0
        self._backoff = Backoff(_FIRST_RETRY_S, _MAX_RETRY_S)

    def load(self) -> RankSummary | None:
        """Fill the graphs' states if the file belongs to the newly opened dataset. Otherwise return None."""
        epoch_id = self._storage.continued_epoch_id
        if epoch_id is None or not self._path.exists():
            return None
        summary = None
        try:
            self._file = RankFile(self._path, self._digest, self._storage.journal_epochs.current_epoch_id)
            summary = self._file.read_summary(epoch_id, self._storage.journal.last_sequence_number)
            if summary is not None:
                self._replay(self._file)
        except (OSError, NotEnoughMemory) as error:
            log.warning("%s cannot be loaded: %s", self._path, error)
            summary = None
            for name in list(self._graphs.states):
                self._graphs.reset_state(name)
        if summary is None:
            self._drop_file()
        return summary

    def _replay(self, file: RankFile) -> None:
        with log_progress("reading the ranks of the inferred triples", "ranks") as progress:
            for change in decode_frames(file.iter_frames()):
                require_memory()
                name = parse_graph_name(change.graph_name)
                if change.is_reset:
                    self._graphs.reset_state(name)
                self._graphs.set_ranks(name, change.facts, change.ranks)
                self._cost += _estimate_cost([change])
                progress.count += len(change.facts)

    def activate(self, triple_count: int) -> None:
        """Begin to follow the writes, and save the ranks unless they were loaded. The caller holds the store lock."""
        self._summary = self._summarize(triple_count)
        if self._file is None:
            self._rewrite(self._copy_ranks())
        else:
            self.record((), triple_count)

    def record(self, changes: Collection[RankChange], triple_count: int) -> None:
        """Append the changes for the journal's last record, which the graphs already have. There may be none."""
        with self._lock:
            if self._summary is None:
                return
            summary = self._summarize(triple_count)
            has_missed_record = summary.sequence > self._summary.sequence + 1
            # An unexpected error, here or after an earlier write, leaves a gap in the log, which ends the cache.
            self._summary = None
            if has_missed_record:
                return
            if changes:
                self._cost += _estimate_cost(changes)
                if self._changes_during_rewrite is not None:
                    self._changes_during_rewrite += changes
                if any(change.is_reset for change in changes):
                    self._cost_for_next_check = 0
            if self._file is not None:
                try:
                    if changes:
                        self._file.append(encode_frames(changes))
                    self._file.commit(summary)
                except (OSError, MemoryError) as error:
                    self._drop_file()
                    self._schedule_retry(error)
            self._summary = summary

    def _summarize(self, triple_count: int) -> RankSummary:
        return RankSummary(self._storage.journal.last_sequence_number, triple_count, self._graphs.has_all_ranks)

    def close(self) -> None:
        """Stop following the writes, and leave the file for the next start."""
        with self._lock:
            self._summary = None
            if self._file is not None:
                self._file.close(sync=True)
                self._file = None

    # --- rewrites ---------------------------------------------------------------------------------------------------

    def is_rewrite_due(self) -> bool:
        """Return whether `rewrite_if_due` may have work. This does not block, and any thread may call it."""
        if self._summary is None or time.monotonic() < self._retry_at:
            return False
        return self._file is None or self._cost >= self._cost_for_next_check

    def rewrite_if_due(self, store_lock: FairLock) -> None:
        """Replace a file that is too long, or that could not be written. Updates continue meanwhile."""
        if not self.is_rewrite_due():
            return
        with store_lock:
            self._cost_for_next_check = self._cost + _MIN_WASTED_COST
            least_cost = sum(_COST_PER_CHANGE + len(state.ranks) for state in self._graphs.states.values())
            max_cost = least_cost * (1 + _MAX_WASTED_SHARE) + _MIN_WASTED_COST
            if self._file is not None and self._cost <= max_cost:
                return
            if not has_memory(least_cost * _BYTES_TO_COPY_RANK):
                self._schedule_retry("there is not enough memory")
                return
            state = self._copy_ranks()
        self._rewrite(state)

    def _copy_ranks(self) -> list[RankChange]:
        """Return the graphs' ranks, and begin to keep their later changes. The caller holds the store lock."""
        self._changes_during_rewrite = []
        copies = {name: state.ranks.copy() for name, state in self._graphs.states.items()}
        return [RankChange(str(name), ranks, ranks.values()) for name, ranks in copies.items()]

    def _rewrite(self, state: list[RankChange]) -> None:
        # After a reload, the cache of the earlier rules may still be writing its own draft.
        draft_path = self._path.with_name(f"{self._path.name}.{secrets.token_hex(4)}.draft")
        draft = None
        try:
            draft = RankFile(draft_path, self._digest, self._storage.journal_epochs.current_epoch_id)
            draft.append(encode_frames(state))
            if self._publish(draft, _estimate_cost(state)):
                draft = None
        except (OSError, MemoryError) as error:
            self._schedule_retry(error)
        finally:
            with self._lock:
                self._changes_during_rewrite = None
            if draft is not None:
                draft.delete()

    def _publish(self, draft: RankFile, cost: int) -> bool:
        """Complete a draft and continue with it. Return False if the cache has been closed."""
        with self._lock:
            if self._summary is None:
                return False
            assert self._changes_during_rewrite is not None
            draft.append(encode_frames(self._changes_during_rewrite))
            draft.commit(self._summary)
            draft.move(self._path)
            if self._file is not None:
                self._file.close()
            self._file = draft
            self._cost = cost + _estimate_cost(self._changes_during_rewrite)
            self._cost_for_next_check = self._cost + _MIN_WASTED_COST
            self._backoff.reset()
            return True

    def _drop_file(self) -> None:
        if self._file is not None:
            self._file.close()
            self._file = None
        delete_rank_file(self._storage.directory)

    def _schedule_retry(self, reason: object) -> None:
        log.warning("%s cannot be written, so the next start may infer again: %s", self._path, reason)
        self._cost_for_next_check = 0
        self._retry_at = time.monotonic() + self._backoff.next_delay_s()


def _estimate_cost(changes: Iterable[RankChange]) -> int:
    return sum(_COST_PER_CHANGE + len(change.facts) for change in changes)
