"""The quads, and what keeps them: an Oxigraph store, its journal, its renewal.

Which thread does what.  The core thread calls `write`, holding `quiet` as it does for all of a request.  One keeper
thread calls `keep` and `sync`.  Readers take `store` once a query and keep what they got: a renewal gives the dataset
another store with the same content, and the old one lives as long as somebody reads it.
"""

from __future__ import annotations

import gc
import logging
import math
import os
import pickle
import shutil
import tempfile
import threading
import time
from collections import deque
from collections.abc import Callable
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path
from typing import Any

import pyoxigraph
from pyoxigraph import RdfFormat

from triplewire.broker.config import JournalConfig
from triplewire.broker.errors import StoreError
from triplewire.broker.journal.journal import Journal
from triplewire.broker.journal.snapshot_writer import Draft, checkpoint, write_draft
from triplewire.broker.model import QuadDelta
from triplewire.broker.readers.forking import FILE, run_forked
from triplewire.broker.runtime.threads import FairLock

from . import disk
from .churn import Churn
from .copying import copy_from, copy_of
from .delta_writer import with_implied, write_alone, write_delta
from .epochs import Epochs
from .keeping import Keeper
from .outgoing import Change, Outgoing

log = logging.getLogger("triplewire.broker.dataset")

# Changes that the swap itself may still have to replay, on the core's time.
_SWAP_CHANGES = 16
# An old store is let go of when nothing was written for so long; at the latest after so long.
_QUIET_S, _QUIET_WITHIN_S = 0.5, 60.0
# Whether updates can be written again is found out by writing so much.
_ROOM_BYTES = 1024 * 1024
# What is not synced by then is not just waiting for its turn.
_LATE_S = 5.0
# A change of so many quads is large; so long after it was written, nobody else has it.
_MANY, _ANSWERED_S = 50_000, 2.0
_BLOCK_BYTES = 1024 * 1024
# A clock this far behind the last record is not just being adjusted.
_BEHIND_S = 5.0


@dataclass(slots=True)
class Upkeep:
    """Counters since the start; seconds are of the last one."""

    snapshots: int = 0
    snapshot_s: float = 0.0
    renewals: int = 0
    renewal_s: float = 0.0
    swap_s: float = 0.0
    failures: int = 0


@dataclass(frozen=True, slots=True)
class Kept:
    """Where and how a dataset outlives the process; `flush_s` is of the disk engine's own files, None without any."""

    directory: Path
    journal: Journal
    epochs: Epochs
    config: JournalConfig
    flush_s: float | None = None


class Dataset:
    """One store at a time; `kept` is None where nothing outlives the process.

    `outgoing` is there where several brokers share a journal: what this one writes goes there.
    """

    def __init__(
        self,
        store: pyoxigraph.Store,
        churn: Churn,
        kept: Kept | None = None,
        outgoing: Outgoing | None = None,
    ) -> None:
        self.quiet = FairLock()
        self.churn = churn
        self.kept = kept
        self.outgoing = outgoing
        self.upkeep = Upkeep()
        # The record of the journal, here or where the changes come from, that the dataset is at.
        self.sequence = kept.journal.last_sequence if kept is not None else 0
        self._store: pyoxigraph.Store | None = store
        self._writing = threading.Lock()
        self._keeping = threading.Lock()
        self._closing = False
        # Set where copies of this process read the store: then no thread but the core's may be inside it when one is
        # made, and what reads all of it does so in a copy, too.
        self.is_copied = False
        self._listeners: list[Callable[[QuadDelta], None]] = []
        self._swapped: list[Callable[[], None]] = []
        self._missed: deque[QuadDelta] | None = None
        self._retired: pyoxigraph.Store | None = None
        self._spent: list[object] = []
        self._written_at = self._retired_at = self._spent_at = 0.0
        self._failed = False
        self._revive_at = 0.0
        self._flushed = -1
        self._refused = ""  # why the last update could not be written
        self._refused_delta: QuadDelta | None = None  # what of it the disk engine may have all the same
        self._replay_from = 0  # the record that its files surely had before that
        self._keeper = Keeper(self)

    @property
    def store(self) -> pyoxigraph.Store:
        """The store of this moment: for one query or one request.

        Raises:
            StoreError: there is none: it failed, and could not be opened again.
        """
        if self._store is None:
            raise StoreError("the store is not open")
        return self._store

    @property
    def is_disk(self) -> bool:
        """Whether the store itself is in files."""
        return self.kept is not None and self.kept.flush_s is not None

    def _put(self, delta: QuadDelta) -> None:
        (write_alone if self.is_copied else write_delta)(self.store, delta)

    def recover(self) -> None:
        """For who is about to work out a change: after a failure, what can be read may be older than what is so.

        Raises:
            StoreError: nothing can be written yet.
            NotTheWriter: another broker writes.
        """
        if self.outgoing is not None:
            self.outgoing.check()
        if self._failed and self.kept is not None:
            with self._writing:
                self._revive(self.kept)

    def _write_store(self, delta: QuadDelta, kept: Kept) -> None:
        if self._failed:
            self._revive(kept)
        try:
            self._put(delta)
        except StoreError:
            if not self.is_disk:
                raise
            self._fail(delta, kept)
        else:
            return
        # Not within `except`: the error holds the store, and that its files.
        self._revive(kept)
        try:
            write_delta(self.store, delta)
        except StoreError:
            self._fail(delta, kept)
            raise

    def _fail(self, delta: QuadDelta, kept: Kept) -> None:
        """The disk engine has refused a change, and may have it all the same, at the latest when it is opened again.

        Until that is taken back, nobody may believe its files, who begins anew neither.
        """
        self._failed = True
        if self._refused_delta is None:
            self._refused_delta = delta
            position = disk.read_position(kept.directory)
            if position is not None:
                self._replay_from = position.sequence
            disk.remove_position(kept.directory)
            self._store = self._believed(self._store)
            for swapped in self._swapped:
                swapped()

    def _believed(self, store: pyoxigraph.Store | None) -> pyoxigraph.Store | None:
        """The store, if it has nothing of what was refused."""
        refused = self._refused_delta
        if store is None or refused is None:
            return store
        try:
            is_wrong = any(quad in store for quad in refused.inserted) or any(
                quad not in store for quad in refused.deleted
            )
        except OSError:
            return None
        return None if is_wrong else store

    def _revive(self, kept: Kept) -> None:
        """Open the disk engine's files again: after a failure, as of a full disk, RocksDB takes nothing until then.

        Where they can't be written yet, they are opened for reading.

        Raises:
            StoreError: they can't be written yet.
        """
        if time.monotonic() < self._revive_at:
            raise StoreError(self._refused or "the store is opened again in a moment")
        path = kept.directory / "store"
        try:
            disk.check_room(path)
        except OSError as error:
            raise StoreError(f"the store can't be opened again: {error}") from error
        position, refused = disk.read_position(kept.directory), self._refused_delta
        began = time.monotonic()
        store = self._store = None
        gc.collect()  # the files are let go of with the last reference
        try:
            store = disk.open_store(path)
            with kept.journal.read(self._replay_from if position is None else position.sequence) as reader:
                disk.catch_up(store, reader)
            if refused is not None:
                write_delta(store, refused.undone())
        except StoreError as error:
            failure = error.description
        else:
            self._store, self._failed, self._refused_delta, self._flushed = store, False, None, -1
            log.warning("= the store was opened again after a failure")
            return
        if store is None:  # else some records were carried out anew, and what is there is an old state
            self._store = self._believed(disk.open_for_reading(path))
        store = None  # it has the files
        # Others want the core, too: however many updates come, it tries for a fifth of its time
        self._revive_at = time.monotonic() + 4 * (time.monotonic() - began)
        raise StoreError(failure)

    def replay(self, delta: QuadDelta, sequence: int, *, leap: bool = False) -> None:
        """Write a change that was made elsewhere, its record's number `sequence`; for datasets that are not kept.

        Raises:
            StoreError: it does not follow on what is here, or can't be written; nothing has changed.
        """
        assert self.kept is None
        if sequence != self.sequence + 1 and not leap:
            raise StoreError(f"record {sequence} does not follow on {self.sequence}")
        if delta:
            with self._writing:
                self._put(delta)
                self._note(delta)
            self._tell(delta)
        self.sequence = sequence

    def take_back(self) -> list[Change]:
        """Write nothing more here; what the shared journal may not have, the newest first, is to be undone."""
        assert self.outgoing is not None
        with self._writing:
            self.outgoing.lose()
            return self.outgoing.take()[::-1]

    def adopt(self, store: pyoxigraph.Store, quads: int, sequence: int) -> None:
        """Begin with a store that was filled elsewhere; before anybody has asked."""
        self._store = store
        self.churn = Churn(quads)
        self.sequence = sequence

    def listen(self, told: Callable[[QuadDelta], None], swapped: Callable[[], None] | None = None) -> None:
        """Have `told` called on the core thread with each change, when it is written and nobody has heard of it.

        `swapped` is called while `quiet` is held, when the store is another one with the same content.
        """
        self._listeners.append(told)
        if swapped is not None:
            self._swapped.append(swapped)

    def write(self, delta: QuadDelta, client: str = "") -> None:
        """Write a change, all or nothing: into the journal, then into the store.

        Raises:
            MalformedRequest: a term can't be written as N-Quads; nothing has changed.
            NotTheWriter: another broker writes; nothing has changed.
            StoreError: it can't be written; nothing has changed.
        """
        kept = self.kept
        with self._writing:
            if self.outgoing is not None:
                change = self.outgoing.change(with_implied(self.store, delta), self.sequence + 1, client)
                self._put(delta)
                self.outgoing.add(change)
                self.sequence = change.sequence
            elif kept is None:
                self._put(delta)
            else:
                try:
                    self._write_kept(delta, client, kept)
                except StoreError as error:
                    self._refused = error.description
                    raise
                self._refused = ""
            self._note(delta)
        self._tell(delta)

    def _note(self, delta: QuadDelta) -> None:
        if self._missed is not None:
            self._missed.append(delta)

    def _tell(self, delta: QuadDelta) -> None:
        self.churn.count(delta)
        if len(delta.inserted) + len(delta.deleted) > _MANY:
            self._free_spent()
            spent: list[object] = []
            for quads in (delta.inserted, delta.deleted):
                # The sets that are made for large changes free themselves in steps, on the thread that has them last
                spent += (quad for quad in quads) if isinstance(quads, set | frozenset) else [quads]
            self._spent = spent
            self._spent_at = time.monotonic()
        self._written_at = time.monotonic()
        for told in self._listeners:
            told(delta)

    def _free_spent(self) -> None:
        """Free the quads of a large change some at a time; with their set, they would hold Python's lock until all are."""
        spent = self._spent
        while spent:
            del spent[-1000:]

    def _write_kept(self, delta: QuadDelta, client: str, kept: Kept) -> None:
        kept.journal.append(delta, client, time.time())
        try:
            self._write_store(delta, kept)
        except BaseException:  # a panic inside Oxigraph is one; it has rolled back
            kept.journal.undo_last()
            raise
        kept.journal.settle()
        self.sequence = kept.journal.last_sequence

    @property
    def answers_when_synced(self) -> bool:
        """Whether what was written must be made safe before it is answered."""
        return self.outgoing is not None or (self.kept is not None and self.kept.config.fsync == "always")

    def sync(self) -> None:
        """Make what was written safe from a loss of power, unless the settings leave that to the system.

        Raises:
            StoreError: the disk failed; nothing more is written before `mend`.
            OutcomeUnknown: another broker writes now.
        """
        if self.outgoing is not None:
            self.outgoing.sync()
        if self.kept is not None and self.is_sync_due():
            self.kept.journal.sync()

    def is_sync_due(self) -> bool:
        """Whether `sync` has anything to do; at once, on any thread."""
        return self.kept is not None and self.kept.journal.is_sync_due(math.inf)

    def is_keep_due(self) -> bool:
        """Whether `keep` may have anything to do; at once, on any thread."""
        return self._retired is not None or bool(self._spent) or self._keeper.is_due()

    def keep(self) -> None:
        """Do whatever is due: flush, snapshot, renewal, and what a failure left.  For one thread that is not the core's.

        It may take long.  Failures are logged, and tried again later.
        """
        with self._keeping:
            if not self._closing:
                self._drop_retired()
                if time.monotonic() > self._spent_at + _ANSWERED_S:
                    self._free_spent()
                self._keeper.keep()

    @property
    def is_broken(self) -> bool:
        """Whether the last update could not be written, or the next one can't be."""
        return bool(self._refused or self._failed or (self.kept is not None and self.kept.journal.failure))

    def mend(self) -> None:
        """Find out whether updates can be written now, and do what that needs; `is_broken` tells whether it went well."""
        kept = self.kept
        assert kept is not None
        try:
            if kept.journal.failure:
                self._restart_journal(kept)
            with self.quiet, self._writing:
                kept.journal.try_room(_ROOM_BYTES)
                if self._failed:
                    self._revive(kept)
        except StoreError as error:
            self._refused = error.description
        else:
            self._refused = ""

    def _restart_journal(self, kept: Kept) -> None:
        """What of the journal is on the disk, nobody can say: a snapshot has it all, and a segment begins behind it."""
        with self.quiet:  # nothing is under way, and nothing more can be appended
            sequence = kept.journal.settled_sequence
        draft = self._draft(kept.directory, self.store, sequence)
        try:
            draft.publish(sequence, max(int(time.time() * 1000), kept.journal.last_time_ms))
        except StoreError:
            draft.discard()
            raise
        with self._writing:
            kept.journal.go_on()
        log.warning("= the journal goes on behind a snapshot of record %d", sequence)

    def problems(self) -> dict[str, str]:
        """What does not work now, and why, by its name in `broker.health`."""
        kept, found = self.kept, dict(self._keeper.problems)
        if kept is None:
            return found
        journal = kept.journal
        if self.is_broken:
            found["updates"] = self._refused or journal.failure or "the store has to be opened again"
        late_s = journal.unsynced_s
        if kept.config.fsync != "never" and late_s > kept.config.fsync_s + _LATE_S:
            found["syncing"] = f"a loss of power would take what was written {late_s:.0f} s ago"
        behind_s = journal.last_time_ms / 1000 - time.time()
        if behind_s > _BEHIND_S:
            found["clock"] = (
                f"it is {behind_s:.0f} s behind the journal's last record, whose time new records bear until then"
            )
        return found

    def flush(self) -> None:
        """Make the files of the disk engine safe, so that a start need not replay more than what comes now.

        Raises:
            StoreError: the disk failed.
        """
        kept = self.kept
        if kept is None or kept.flush_s is None:
            return
        sequence = kept.journal.settled_sequence
        if sequence == self._flushed:
            return
        kept.journal.sync()  # the store must not be ahead of it
        try:
            self.store.flush()
            disk.write_position(kept.directory, sequence)
        except OSError as error:
            self._failed = True
            raise disk.failure("flushing the store failed", error) from error
        self._flushed = sequence

    def snapshot(self) -> int:
        """Write a snapshot now, whatever is due; returns its sequence number.

        Raises:
            StoreError: it can't be written, or there is no journal.
        """
        if self.kept is None:
            raise StoreError("nothing is kept: there is no directory (store.data)")
        began = time.monotonic()
        self.flush()  # the journal lets go of what the store's files may lack
        made = checkpoint(self.kept.journal, self.store, self.kept.config, time.time(), self._draft)
        self.upkeep.snapshots += 1
        self.upkeep.snapshot_s = time.monotonic() - began
        return made.manifest.sequence

    def renew(self) -> None:
        """Get rid of what is dead: a new store in place of the one in memory; compaction on disk.

        Raises:
            StoreError: Oxigraph failed; the store is what it was.
        """
        began = time.monotonic()
        dead = self.churn.dead
        if self.is_disk:
            try:
                self.store.optimize()
            except OSError as error:
                self._failed = True
                raise disk.failure("compacting the store failed", error) from error
            self.churn.renewed(dead)
        else:
            self._swap(dead)
        self.upkeep.renewals += 1
        self.upkeep.renewal_s = time.monotonic() - began
        log.info("= renewed in %.1f s: %d dead quads", self.upkeep.renewal_s, dead)

    def _swap(self, dead: int) -> None:
        self._retired = None
        with self._writing:
            missed = self._missed = deque()
        try:
            copy = self._copy()
            while len(missed) > _SWAP_CHANGES:
                self._check()
                write_delta(copy, missed.popleft())
            began = time.monotonic()
            with self.quiet, self._writing:
                for delta in missed:
                    write_delta(copy, delta)
                self._missed = None
                self._retired, self._store = self._store, copy
                self._retired_at = time.monotonic()
                for swapped in self._swapped:
                    swapped()
            self.upkeep.swap_s = time.monotonic() - began
            self.churn.renewed(dead)
        finally:
            with self._writing:
                self._missed = None

    def draft(self, directory: Path) -> Draft:
        """A snapshot of now in `directory`, without a manifest; for any thread but the core's.  Raises StoreError."""
        return self._draft(directory, self.store, self.sequence)

    def _draft(self, directory: Path, store: pyoxigraph.Store, sequence: int) -> Draft:
        if not self.is_copied:
            return write_draft(directory, store, sequence)
        job = partial(_pickled_draft, directory, store, sequence)
        draft = pickle.loads(run_forked(self.quiet, job, self._check))  # noqa: S301 - from ourselves
        assert isinstance(draft, Draft)
        return draft

    def _copy(self) -> pyoxigraph.Store:
        if not self.is_copied:
            return copy_of(self.store, self._check)
        # Beside the data, where there is room; without a name, so that nothing is left of it however this process ends
        folder = self.kept.directory if self.kept is not None else None
        try:
            with tempfile.TemporaryFile(dir=folder) as file:
                told = run_forked(self.quiet, partial(_dumped, self.store), self._check, file.fileno())
                file.seek(0)
                return copy_from(file, pickle.loads(told), self._check)  # noqa: S301 - from ourselves
        except (OSError, StoreError) as error:
            where = folder or os.environ.get("TMPDIR", "the directory for temporary files")
            raise StoreError(f"a copy can't be written into {where}: {error}") from error

    def _drop_retired(self) -> None:
        """Let the old store go, at a quiet moment if one comes.

        Oxigraph takes 0.4 to 2 us a quad for it, and holds Python's lock meanwhile, whichever of its objects has
        the last reference.
        """
        if self._retired is None:
            return
        now = time.monotonic()
        if now - self._written_at > _QUIET_S or now - self._retired_at > _QUIET_WITHIN_S:
            self._retired = None

    def health(self) -> dict[str, Any]:
        """How much there is, and how its upkeep goes, for operators."""
        upkeep = self.upkeep
        found: dict[str, Any] = {
            "dataset": {
                "quads": self.churn.live,
                "dead": self.churn.dead,
                "renewals": upkeep.renewals,
                "renewal_s": round(upkeep.renewal_s, 3),
                "swap_s": round(upkeep.swap_s, 4),
                "failures": upkeep.failures,
            }
        }
        kept = self.kept
        if kept is not None:
            found["journal"] = {
                **asdict(kept.journal.statistics()),
                "snapshots": upkeep.snapshots,
                "snapshot_s": round(upkeep.snapshot_s, 3),
                "free_bytes": _free_bytes(kept.directory),
            }
        return found

    def _check(self) -> None:
        if self._closing:
            raise StoreError("the broker is shutting down")

    def close(self) -> None:
        """Make everything safe, and let go of the files.

        Raises:
            StoreError: the disk failed.
        """
        self._closing = True
        with self._keeping:
            try:
                if self._store is not None:
                    self.flush()
            finally:
                kept, self.kept = self.kept, None
                # Oxigraph has no close: the last reference lets its files go
                self._store = self._retired = None
                if kept is not None:
                    kept.journal.close()
                    if kept.flush_s is not None and self._refused_delta is None:
                        disk.write_position(kept.directory, self._flushed, ended_well=True)


def _free_bytes(directory: Path) -> int | None:
    """What the disk has left for us; None where it does not say."""
    try:
        return shutil.disk_usage(directory).free
    except OSError:
        return None


def _pickled_draft(directory: Path, store: pyoxigraph.Store, sequence: int) -> bytes:
    return pickle.dumps(write_draft(directory, store, sequence))


def _dumped(store: pyoxigraph.Store) -> bytes:
    with os.fdopen(FILE, "wb", _BLOCK_BYTES) as file:
        store.dump(file, format=RdfFormat.N_QUADS)
    return pickle.dumps(list(store.named_graphs()))
