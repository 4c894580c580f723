"""The steps that keep the files of a follower or a broker on Kafka a provable copy of the journal.

`broker/dataset/copies/copy_files.py` explains the evidence: the checkpoint, the watermark and its witness, and
revisions. The leader and Kafka differ only in the witness, and in the details that a checkpoint needs. For a dataset in
memory, there is never a saved copy, and nothing to mark.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import NamedTuple, TypeVar

from triplewire.broker.dataset.copies.copy_evidence import CopyCheckpoint, CopyEvidence, UnprovenCopy
from triplewire.broker.dataset.copies.disk_copy import DiskCopy
from triplewire.broker.dataset.copies.saved_copy import SavedCopy, StoreBehindWatermark
from triplewire.broker.dataset.costs.write_costs import estimate_disk_bytes, require_disk_space
from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.dataset.disk.store_draft import DiskStoreDraft, StoreDraft, create_draft
from triplewire.broker.dataset.disk.store_files import open_store
from triplewire.broker.errors import StoreError
from triplewire.broker.journal.segment import MAX_SEQUENCE_NUMBER
from triplewire.broker.model import QuadDelta
from triplewire.broker.runtime.disk_space import is_out_of_space
from triplewire.broker.runtime.gc import release_free_memory
from triplewire.broker.runtime.progress import log_progress
from triplewire.broker.runtime.supervisor import Supervisor

log = logging.getLogger("triplewire.broker.replication")

_POLL_INTERVAL_S = 0.25

_T = TypeVar("_T")


class CopyProgress(NamedTuple):
    """How far the dataset has followed the journal.

    Attributes:
        sequence: The last record that is both committed and applied.
        position: A value that changes whenever a new checkpoint would differ from the last one.
        capture_details: Called at once if a checkpoint is due. Its result encodes the details later, in a thread.
    """

    sequence: int
    position: object
    capture_details: Callable[[], Callable[[], bytes]]


class CopyKeeper:
    """The keeper of a dataset's watermarks and checkpoints, for the event loop.

    `read_progress` returns None while the dataset is not known to be a state of the journal.
    """

    def __init__(self, dataset: Dataset, flush_s: float, read_progress: Callable[[], CopyProgress | None]) -> None:
        self._dataset = dataset
        self._copy = dataset.disk_copy
        self._flush_s = flush_s
        self._read_progress = read_progress
        self._may_resume = True
        self._is_set_aside = False  # so that a replacement which is retried keeps only one copy
        self._saved_position: object = None
        self._next_checkpoint_at = 0.0
        self._work: asyncio.Future[None] | None = None

    # --- the start ------------------------------------------------------------------------------------------------

    async def read_evidence(self) -> CopyEvidence:
        """Return the checkpoint and the watermark of an earlier run, even if its store cannot be used."""
        if self._copy is None:
            return CopyEvidence()
        return await asyncio.to_thread(self._copy.files.read_evidence)

    async def resume(self, catch_up: Callable[[SavedCopy], Awaitable[_T]]) -> _T | None:
        """Return the result of `catch_up` for the files of an earlier run, or None if they must be rebuilt.

        `catch_up` must prove that the journal has the marked records, and replay at least those. Otherwise it raises
        `UnprovenCopy`. After any other error, this method can be called again. If the disk is too full to catch up,
        `catch_up` gets the files again, read-only, and must stop at their `last_wanted_sequence`.
        """
        if self._copy is None or not self._may_resume:
            return None
        try:
            return await self._resume(self._copy, catch_up)
        except StoreError as error:
            if not is_out_of_space(error):
                raise
            write_error = error.description
        log.warning("opening %s read-only: %s", self._copy.files.path, write_error)
        try:
            return await self._resume(self._copy, catch_up, write_error)
        except StoreBehindWatermark as error:
            last_sequence = error.sequence
        return await self._resume(self._copy, catch_up, write_error, last_sequence)

    async def _resume(
        self,
        copy: DiskCopy,
        catch_up: Callable[[SavedCopy], Awaitable[_T]],
        write_error: str = "",
        last_sequence: int = MAX_SEQUENCE_NUMBER,
    ) -> _T | None:
        try:
            saved = await asyncio.to_thread(copy.files.open_saved_copy, write_error)
            if saved is not None:
                saved.last_wanted_sequence = min(saved.last_wanted_sequence, last_sequence)
                result = await self._catch_up_or_close(saved, catch_up)
                log.info("continued from %s after record %d", copy.files.path, saved.checkpoint.sequence)
                return result
            log.info("copying the dataset into %s", copy.files.path)
        except UnprovenCopy as reason:
            log.warning("rebuilding %s, because %s", copy.files.path, reason)
        self._may_resume = False
        return None

    @staticmethod
    async def _catch_up_or_close(saved: SavedCopy, catch_up: Callable[[SavedCopy], Awaitable[_T]]) -> _T:
        try:
            with log_progress("catching up with the journal"):
                result = await catch_up(saved)
                await asyncio.to_thread(saved.complete_marked_records)
                return result
        except BaseException:
            saved.close()
            raise

    @contextlib.asynccontextmanager
    async def open_draft(self) -> AsyncIterator[StoreDraft]:
        """Yield an empty store of the dataset's engine, and close it afterward. Raise `StoreError` if that fails."""
        draft = await asyncio.to_thread(create_draft, None if self._copy is None else self._copy.files.path)
        try:
            yield draft
        finally:
            await asyncio.to_thread(draft.close)
            if self._copy is not None:
                release_free_memory()

    async def install(self, draft: StoreDraft, sequence: int, witness: str, *, supersedes_files: bool) -> int:
        """Give the dataset a store that has exactly the records up to `sequence`, and return its number of quads.

        If that replaces the files of an earlier run, they are set aside, unless the draft `supersedes_files`, which
        means that it is known to be at least as new.

        Raises:
            StoreError: The disk failed.
        """
        quad_count = await asyncio.to_thread(draft.count_quads)
        if self._copy is None:
            self._dataset.set_initial_store(draft.store, quad_count, sequence)
        else:
            await asyncio.to_thread(
                self._install_files, self._copy, draft, quad_count, sequence, supersedes_files=supersedes_files
            )
            self.write_watermark(sequence, witness)
            self._copy.start(draft.write_error if isinstance(draft, SavedCopy) else "")
        draft.close()
        return quad_count

    def _install_files(
        self, copy: DiskCopy, draft: StoreDraft, quad_count: int, sequence: int, *, supersedes_files: bool
    ) -> None:
        deleted_bytes = draft.deleted_bytes
        if isinstance(draft, DiskStoreDraft):  # The old files have been kept until now, in case the journal is lost.
            draft.finish()
            copy.files.invalidate()
            copy.files.replace_store(draft.path, is_superseded=supersedes_files)
            draft = StoreDraft(open_store(copy.files.store_path))
        self._dataset.set_initial_store(draft.store, quad_count, sequence, deleted_bytes)

    # --- watermarks -----------------------------------------------------------------------------------------------

    def write_watermark(self, sequence: int, witness: str) -> None:
        """Announce confirmed records up to `sequence`, before the store gets them. Raise `StoreError` if that fails."""
        if self._copy is not None:
            self._copy.write_watermark(sequence, witness)

    def confirm(self, sequence: int, witness: str) -> None:
        """Note that Kafka has committed this broker's own records up to `sequence`, before their senders learn that."""
        if self._copy is not None:
            with contextlib.suppress(StoreError):  # the next watermark fails too, and refuses its write
                self._copy.files.confirm_watermark(sequence, witness)

    async def write_watermark_durably(self, sequence: int, witness: str) -> None:
        """Do the same as `write_watermark`, so that the witness also survives a power loss."""
        if self._copy is not None:
            await asyncio.to_thread(self._copy.write_watermark, sequence, witness, sync=True)

    async def prepare_replacement(self, delta: QuadDelta, *, supersedes_files: bool) -> None:
        """Announce the delta to another snapshot, before the store gets it. `supersedes_files` is as for `install`.

        Raises:
            StoreError: The disk has failed, or lacks the space.
        """
        if self._copy is None:
            return
        # If the core refused the delta instead, a restart could no longer use the unchanged files.
        require_disk_space(self._copy.files.store_path, await asyncio.to_thread(estimate_disk_bytes, delta))
        if delta.deleted and not (supersedes_files or self._is_set_aside):
            await asyncio.to_thread(self._copy.set_copy_aside)
            self._is_set_aside = True
        await asyncio.to_thread(self._copy.files.invalidate)

    def start_revision(self, sequence: int, witness: str) -> None:
        """State that such a change has led to the record `sequence`. Raise `StoreError` if that fails.

        Call this in the same step of the event loop in which `read_progress` changes.
        """
        if self._copy is not None:
            self._is_set_aside = False
            self._copy.files.start_revision()
            self._copy.write_watermark(sequence, witness)

    # --- checkpoints ----------------------------------------------------------------------------------------------

    @contextlib.asynccontextmanager
    async def running(self, supervisor: Supervisor) -> AsyncIterator[None]:
        """Write checkpoints and reopen a failed store while the block runs, and write one before and after it."""
        if self._copy is None:
            yield
            return
        copy = self._copy
        await self._try_checkpoint(copy)
        try:
            async with supervisor.repeating("saving the copy", _POLL_INTERVAL_S, lambda: self._run_due_work(copy)):
                yield
        finally:
            if not self._dataset.store_lock.locked():  # a request that hangs must not hold up the stop
                await self._try_checkpoint(copy)

    async def _try_checkpoint(self, copy: DiskCopy) -> None:
        try:
            await self._checkpoint(copy, self._read_progress())
        except StoreError as error:
            log.warning("the next start will take longer: %s", error.description)

    async def _run_due_work(self, copy: DiskCopy) -> None:
        if copy.needs_reopening:
            await self._run_in_thread(self._dataset.reopen_failed_store)
        progress = self._read_progress()
        is_due = progress is not None and (
            copy.files.checkpoint_revision != copy.files.revision
            or (progress.position != self._saved_position and time.monotonic() >= self._next_checkpoint_at)
        )
        if is_due or copy.is_flush_due:
            await self._checkpoint(copy, progress)

    async def _checkpoint(self, copy: DiskCopy, progress: CopyProgress | None) -> None:
        revision = copy.files.revision  # in the same step of the event loop as `progress`
        if progress is None:
            await self._run_in_thread(copy.flush)
            return
        encode_details = progress.capture_details()

        def write() -> None:
            # The count and the details may include later records. The watermark covers those, and a rollback revokes
            # them.
            with self._dataset.store_lock:
                counted_sequence = self._dataset.last_sequence_number
                quad_count = self._dataset.deleted_quad_tracker.current_quad_count
            details = encode_details()
            copy.flush()
            copy.files.write_checkpoint(
                CopyCheckpoint(revision, progress.sequence, counted_sequence, quad_count, details)
            )

        await self._run_in_thread(write)
        self._saved_position = progress.position
        self._next_checkpoint_at = time.monotonic() + self._flush_s

    async def _run_in_thread(self, work: Callable[[], None]) -> None:
        """Run `work` after the previous work, whose thread may have outlasted a cancellation."""
        if self._work is not None:
            await asyncio.gather(asyncio.shield(self._work), return_exceptions=True)
        self._work = asyncio.ensure_future(asyncio.to_thread(work))
        try:
            await asyncio.shield(self._work)
        finally:
            if self._work.done():  # Its exception may refer to the store, which would keep the files open.
                self._work = None
