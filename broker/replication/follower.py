"""Replication from a leader: the follower loads a snapshot, then applies each of the leader's changes in order.

At startup the follower waits for the leader, which may also be restarting after a power loss. If the connection is
lost or goes silent, the follower reconnects and continues after the last applied record. If the leader no longer
retains the next record, or has reused its number for another change, the follower resynchronizes: it fetches a new
snapshot and applies the difference as a single change, which subscribers see like any other. Queries are answered
from the local data throughout. Records that the leader has written without its rules are applied together with their
correction (held_records.py).

With the disk engine, a start continues from the files of the last run (copy_keeper.py). Their witness is the leader's
epoch, so the leader decides as at any reconnection whether its journal still has the follower's records. If
the leader has gone back, the follower follows it, but first sets its files aside.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import tempfile
import time
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from dataclasses import dataclass, field
from typing import Any

import httpx

from triplewire.broker.config import Config
from triplewire.broker.dataset.copies.copy_evidence import UnprovenCopy
from triplewire.broker.dataset.copies.saved_copy import SavedCopy
from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.dataset.disk.store_draft import StoreDraft
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import (
    BrokerError,
    BrokerRefused,
    ClientError,
    Gone,
    ProtocolMismatch,
    ShuttingDown,
    StoreError,
)
from triplewire.broker.journal.feed import (
    FeedMessage,
    JournalFeedParser,
    JournalHeartbeat,
    RecordTooLarge,
    SnapshotStreamHeader,
    decode_and_normalize_record,
)
from triplewire.broker.journal.record import JournalRecord, RecordFrame
from triplewire.broker.model import JournalReplayRequest, UpdateResult
from triplewire.broker.runtime.backoff import Backoff
from triplewire.broker.values.redaction import redact_url_credentials
from triplewire.broker.wire.peers import PROTOCOL_HEADER, PROTOCOL_HEADERS, check_protocol
from triplewire.gates.journal_feed import (
    DERIVED_LITERALS_HEADER,
    JOURNAL_EPOCH_ID_HEADER,
    PRUNED_ERROR_CODE,
    WRITER_VERSION_HEADER,
)

from .applied_records import AppliedRecordTracker
from .copy_keeper import CopyKeeper, CopyProgress
from .held_records import HeldRecords, build_replay_request, merge_records
from .leader import create_leader_auth, create_leader_client

log = logging.getLogger("triplewire.broker.replication")

MAX_RETRY_DELAY_S = 5.0
_MAX_HEARTBEAT_GAP_S = 3.0  # the leader sends heartbeats more often than this


@dataclass(slots=True)
class ReplicationState:
    """Progress of replication. The `*_ms` times are by the leader's clock, in milliseconds since the epoch."""

    connected: bool = False
    is_catching_up: bool = False  # with the records that were missed before this connection
    applied_sequence_number: int = 0
    last_applied_record_time_ms: int = 0
    leader_sequence_number: int = 0
    leader_time_ms: int = 0
    last_received_at: float = 0.0
    snapshot_count: int = 0
    connection_count: int = 0
    caught_up_at_ms: int = field(default_factory=lambda: int(time.time() * 1000))  # when nothing was known to wait
    _received_records: deque[tuple[int, int]] = field(default_factory=deque)  # their sequence numbers and times

    def note_received(self, sequence: int, time_ms: int) -> None:
        """Remember the time of a record that waits to be applied."""
        records = self._received_records
        while records and records[0][0] <= self.applied_sequence_number:
            records.popleft()
        if records and records[-1][0] >= sequence:  # The earlier attempt has failed.
            records.clear()
        records.append((sequence, time_ms))

    def _find_time_of_next_record_ms(self) -> int:
        """Return the time of the oldest record that is not applied, or a bound if it has not arrived yet."""
        for sequence, time_ms in self._received_records:
            if sequence == self.applied_sequence_number + 1:
                return time_ms
        return max(self.last_applied_record_time_ms, self.caught_up_at_ms)

    @property
    def lag_s(self) -> float:
        """The age of the oldest record that is not applied, plus the time for which the leader has been silent."""
        silence_s = time.monotonic() - self.last_received_at
        behind_ms = (
            self.leader_time_ms - self._find_time_of_next_record_ms()
            if self.applied_sequence_number < self.leader_sequence_number
            else 0
        )
        return max(0.0, behind_ms / 1000) + (
            silence_s if silence_s > _MAX_HEARTBEAT_GAP_S or not self.connected else 0.0
        )

    def to_health_report(self, leader: str) -> dict[str, Any]:
        """Return the replication state as it appears in `/health`."""
        return {
            "leader": leader,
            "connected": self.connected,
            "sequence": self.applied_sequence_number,
            "leader_sequence": self.leader_sequence_number,
            "lag_s": round(self.lag_s, 3),
            "snapshots": self.snapshot_count,
            "connections": self.connection_count,
        }


@dataclass(slots=True)
class _FetchedDataset:
    """A copy of the leader's dataset at one sequence number."""

    draft: StoreDraft
    last_sequence_number: int
    journal_epoch_id: str
    snapshot_sequence_number: int | None  # None if the copy continues from saved files
    last_record_time_ms: int = 0  # unknown if no record follows the snapshot


class LeaderUnavailable(Exception):
    """Error raised when the connection to the leader fails or ends. The follower reconnects."""


class LeaderRefused(LeaderUnavailable):
    """Error raised when the leader rejects the follower. Retrying is useless until the configuration changes."""


class ResyncRequired(Exception):
    """Error raised when the leader does not have the record that follows the follower's last record."""


class RecordsPruned(ResyncRequired):
    """Error raised when the leader's dataset has all records of the follower, but its journal has dropped the next."""


class Follower:
    """Client that applies a leader's changes through the local scheduler. Create it on the event loop."""

    def __init__(self, settings: Config, dataset: Dataset) -> None:
        config, paths = settings.follow, settings.paths
        self.replication_state = ReplicationState()
        self.last_error = ""  # why replication last failed
        self.display_url = redact_url_credentials(config.url)
        self._config = config
        self._journal_url = f"{config.url.rstrip('/')}{paths.journal}"
        self._dataset = dataset
        self._leader_journal_epoch_id = ""
        self.auth = create_leader_auth(config, paths)
        self._http = create_leader_client(config, httpx.Timeout(config.timeout_s, read=config.silence_s), self.auth)
        self.applied_record_tracker = AppliedRecordTracker()
        self.copy_keeper = CopyKeeper(dataset, settings.store.flush_s, self._read_progress)

    async def load_initial_dataset(self) -> None:
        """Fill the dataset from saved files or a snapshot, waiting for the leader if needed. Call this before serving.

        Raises:
            StoreError: The leader has no journal, or refuses this broker, or the disk has failed.
        """
        backoff = Backoff(max_s=MAX_RETRY_DELAY_S)
        while True:
            try:
                await self._install_initial_dataset()
                return
            except LeaderRefused as error:
                raise StoreError(redact_url_credentials(f"{self._journal_url} can't be followed: {error}")) from error
            except (LeaderUnavailable, ResyncRequired) as error:
                self._report_error(f"waiting for the leader: {error}")
            await asyncio.sleep(backoff.next_delay_s())

    async def _install_initial_dataset(self) -> None:
        async with contextlib.AsyncExitStack() as stack:
            fetched = await self.copy_keeper.resume(self._continue_saved_copy)
            supersedes_files = True
            if fetched is None:
                fetched = await self._fetch_dataset(await stack.enter_async_context(self.copy_keeper.open_draft()))
                watermark = (await self.copy_keeper.read_evidence()).watermark
                supersedes_files = watermark is not None and await self._supersedes(
                    fetched, *watermark.last_possibly_confirmed
                )
            sequence = fetched.last_sequence_number
            quad_count = await self.copy_keeper.install(
                fetched.draft, sequence, fetched.journal_epoch_id, supersedes_files=supersedes_files
            )
        self._reset_replication_position(fetched)
        log.info("%s: started with %d quads at record %d", self._config.url, quad_count, sequence)

    async def _supersedes(self, fetched: _FetchedDataset, epoch: str, sequence: int) -> bool:
        """Ask the leader whether a dataset that it has just sent includes the records of `epoch` up to `sequence`."""
        if not 0 <= sequence <= fetched.last_sequence_number:
            return False
        try:
            async with self._open_record_feed(epoch, sequence):
                return True
        except ResyncRequired as reason:
            return isinstance(reason, RecordsPruned)

    async def _continue_saved_copy(self, saved: SavedCopy) -> _FetchedDataset:
        """Have the leader confirm the records that the files may have, and replay all records after the checkpoint."""
        checkpoint, epoch = saved.checkpoint, saved.watermark.witness
        if not checkpoint.details.isdigit():
            raise UnprovenCopy("the files are not the copy of a leader")
        marked_sequence = max(saved.watermark.sequence, checkpoint.sequence)
        fetched = _FetchedDataset(saved, checkpoint.sequence, epoch, None, int(checkpoint.details))
        try:
            if marked_sequence > checkpoint.sequence and saved.is_watermark_reliable:
                async with self._open_record_feed(epoch, marked_sequence) as response:
                    epoch = _read_epoch(response)
            async with self._open_record_feed(epoch, checkpoint.sequence) as response:
                if saved.may_lack_datatypes and response.headers.get(DERIVED_LITERALS_HEADER) == "true":
                    raise UnprovenCopy("an earlier version has written the files, and may have changed datatypes")
                # Within one epoch, the journal has lost no record, however far the files have got.
                if _read_epoch(response) != epoch and not saved.is_watermark_reliable:
                    raise UnprovenCopy("the system went down, and the leader has restarted too")
                if _read_epoch(response) != epoch and marked_sequence > checkpoint.sequence:
                    raise LeaderUnavailable("the leader has just restarted")
                await self.copy_keeper.write_watermark_durably(marked_sequence, _read_epoch(response))
                await self._apply_existing_records(
                    response,
                    fetched,
                    lambda sequence: self.copy_keeper.write_watermark(
                        max(sequence, marked_sequence), _read_epoch(response)
                    ),
                )
        except ResyncRequired as reason:
            raise UnprovenCopy(
                f"the leader has been restored or replaced, or has pruned the records that the files lack: {reason}"
            ) from reason
        return fetched

    def _read_progress(self) -> CopyProgress:
        sequence = self.replication_state.applied_sequence_number
        details = b"%d" % self.replication_state.last_applied_record_time_ms
        return CopyProgress(sequence, sequence, lambda: lambda: details)

    async def read_past_records(
        self, first: int, last: int, _not_before_ms: int
    ) -> AsyncGenerator[JournalRecord, None]:
        """Yield the leader's records `first` to `last`, which the dataset has. Wait for the leader if needed.

        Raises:
            Gone: The leader no longer has one of them.
        """
        backoff = Backoff(max_s=MAX_RETRY_DELAY_S)
        while True:
            try:
                async with self._open_record_feed(self._leader_journal_epoch_id, first - 1) as response:
                    parser = JournalFeedParser(self._config.record_bytes)
                    writer_version = response.headers[WRITER_VERSION_HEADER]
                    async for data in response.aiter_raw():
                        for message in parser.feed(data):
                            if isinstance(message, JournalHeartbeat):
                                if message.last_sequence_number < last:
                                    raise Gone(f"the leader's journal ends before record {last}")
                                continue
                            yield decode_and_normalize_record(message, writer_version)
                            if message.sequence_number == last:
                                return
                            first = message.sequence_number + 1
            except ResyncRequired as error:
                raise Gone(f"the leader no longer has record {first}") from error
            except LeaderUnavailable as error:
                self._report_error(f"waiting for the leader: {error}")
            await asyncio.sleep(backoff.next_delay_s())

    async def run(self, scheduler: Scheduler) -> None:
        """Replicate the leader's changes until canceled or the scheduler is closed. Reconnect after errors."""
        backoff = Backoff(max_s=MAX_RETRY_DELAY_S)
        while True:
            last_received_at = self.replication_state.last_received_at
            try:
                await self._replicate_or_resync(scheduler)
                continue
            except ShuttingDown:
                return
            except (LeaderUnavailable, ResyncRequired, BrokerError, OSError) as error:
                self._report_error(redact_url_credentials(str(error)))
            except Exception as error:  # a bug must not stop replication silently
                self.last_error = redact_url_credentials(repr(error))
                log.exception("%s can't be followed", self._config.url)
            finally:
                self.replication_state.connected = False
            if self.replication_state.last_received_at != last_received_at:
                backoff.reset()
            await asyncio.sleep(backoff.next_delay_s())

    def _report_error(self, message: str) -> None:
        if message != self.last_error:
            log.warning("%s: %s", self._config.url, message)
        self.last_error = message

    async def _replicate_or_resync(self, scheduler: Scheduler) -> None:
        """Replicate until the connection ends, or resynchronize from a snapshot if the leader lacks the next record."""
        try:
            await self._replicate(scheduler)
        except ResyncRequired as reason:
            self._report_error(str(reason))
            await self._resync_from_snapshot(scheduler)

    async def _replicate(self, scheduler: Scheduler) -> None:
        async with self._open_record_feed(
            self._leader_journal_epoch_id, self.replication_state.applied_sequence_number
        ) as response:
            if (epoch := _read_epoch(response)) != self._leader_journal_epoch_id:
                await self.copy_keeper.write_watermark_durably(self.replication_state.applied_sequence_number, epoch)
                self._leader_journal_epoch_id = epoch
            self.replication_state.connected = self.replication_state.is_catching_up = True
            self.replication_state.connection_count += 1
            await self._apply_record_feed(response, scheduler)
        raise LeaderUnavailable("the leader ended the connection")

    @contextlib.asynccontextmanager
    async def _open_record_feed(self, epoch: str, after: int) -> AsyncIterator[httpx.Response]:
        parameters = {"epoch": epoch, "after": str(after)}
        try:
            async with self._http.stream(
                "GET", self._journal_url, params=parameters, headers=PROTOCOL_HEADERS
            ) as response:
                if response.status_code == httpx.codes.GONE:
                    description = await _describe_response(response)
                    if response.json().get("error") == PRUNED_ERROR_CODE:
                        raise RecordsPruned(description)
                    raise ResyncRequired(description)
                await _raise_for_status(response)
                yield response
        except httpx.ReadTimeout as error:
            raise LeaderUnavailable(f"no data for {self._config.silence_s:g} s (follow.silence_s)") from error
        except httpx.HTTPError as error:
            raise LeaderUnavailable(f"the connection broke: {error!r:.200}") from error
        except ClientError as error:
            raise _translate_auth_token_error(error) from error
        except RecordTooLarge as error:
            raise LeaderUnavailable(f"{error} (follow.record_bytes)") from error
        except (ValueError, SyntaxError) as error:
            raise LeaderUnavailable(f"invalid data from the leader: {error}") from error

    async def _apply_record_feed(self, response: httpx.Response, scheduler: Scheduler) -> None:
        parser = JournalFeedParser(self._config.record_bytes)
        writer_version = response.headers[WRITER_VERSION_HEADER]
        pending: deque[tuple[RecordFrame, asyncio.Future[UpdateResult | None]]] = deque()
        record_buffer = HeldRecords()
        try:
            async for data in response.aiter_raw():
                messages = parser.feed(data)
                has_heartbeat = False  # the leader sends one after all records that it has
                for message in messages:
                    has_heartbeat |= isinstance(message, JournalHeartbeat)
                    for frames in self._receive_message(message, record_buffer):
                        if len(frames) == 1:
                            change = build_replay_request(decode_and_normalize_record(frames[0], writer_version))
                        else:
                            await self._wait_for_pending_records(pending, 0)  # the merge reads the store
                            change = await asyncio.to_thread(merge_records, frames, writer_version, self._dataset.store)
                        self.copy_keeper.write_watermark(change.sequence_number, self._leader_journal_epoch_id)
                        pending.append((frames[-1], scheduler.enqueue_replicated_delta(change)))
                        if len(pending) > self._config.waiting:
                            await self._wait_for_pending_records(pending, self._config.waiting // 2)
                await self._wait_for_pending_records(pending, 0)
                self.replication_state.is_catching_up &= not has_heartbeat
                if messages:
                    self._record_progress()
        finally:
            # Each pending record is either applied, or rejected because an earlier record was.
            await asyncio.gather(*(future for _, future in pending), return_exceptions=True)
            for frame, future in pending:
                if future.done() and not future.cancelled() and future.exception() is None:
                    self._mark_record_applied(frame.sequence_number, frame.time_ms, future.result())

    def _receive_message(self, message: FeedMessage, record_buffer: HeldRecords) -> list[list[RecordFrame]]:
        """Note the leader's progress, and return the groups of records that can be applied now."""
        state = self.replication_state
        if isinstance(message, JournalHeartbeat):
            state.leader_sequence_number = max(state.leader_sequence_number, message.last_sequence_number)
            state.leader_time_ms = message.sent_at_ms
            return record_buffer.release_at_heartbeat(message)
        state.leader_sequence_number = max(state.leader_sequence_number, message.sequence_number)
        state.leader_time_ms = max(state.leader_time_ms, message.time_ms)
        state.note_received(message.sequence_number, message.time_ms)
        groups = record_buffer.add(message)
        if record_buffer.size_bytes > self._config.record_bytes:
            raise ResyncRequired("the records that the leader has written without rules exceed follow.record_bytes")
        return groups

    def _record_progress(self) -> None:
        """Note that data has taken effect. Its arrival is not enough: each connection may fail at one record."""
        state = self.replication_state
        state.last_received_at = time.monotonic()
        if self.last_error:
            log.info("%s: replication has resumed, up to record %d", self.display_url, state.applied_sequence_number)
            self.last_error = ""

    async def _wait_for_pending_records(
        self, pending: deque[tuple[RecordFrame, asyncio.Future[UpdateResult | None]]], max_remaining: int
    ) -> None:
        while len(pending) > max_remaining:
            frame, future = pending[0]
            result = await asyncio.shield(future)
            pending.popleft()
            self._mark_record_applied(frame.sequence_number, frame.time_ms, result)

    def _mark_record_applied(self, sequence: int, time_ms: int, result: UpdateResult | None) -> None:
        self.replication_state.applied_sequence_number = sequence
        self.replication_state.last_applied_record_time_ms = time_ms
        self.applied_record_tracker.mark_applied(sequence, result)

    async def _resync_from_snapshot(self, scheduler: Scheduler) -> None:
        async with self.copy_keeper.open_draft() as draft:
            fetched = await self._fetch_dataset(draft)
            delta = await asyncio.to_thread(draft.compute_delta_from, self._dataset.store)
        assert fetched.snapshot_sequence_number is not None
        supersedes_files = await self._supersedes(
            fetched, self._leader_journal_epoch_id, self.replication_state.applied_sequence_number
        )
        # The leader keeps all records after its snapshot. If it cannot continue from one, it has been restored.
        is_restored = (
            not supersedes_files and fetched.snapshot_sequence_number <= self.replication_state.applied_sequence_number
        )
        await self.copy_keeper.prepare_replacement(delta, supersedes_files=supersedes_files)
        await scheduler.enqueue_replicated_delta(
            JournalReplayRequest(
                delta,
                fetched.last_sequence_number,
                allows_sequence_gap=True,
                time_ms=fetched.last_record_time_ms,
                follows_lost_records=is_restored,
            )
        )
        self._reset_replication_position(fetched)
        self.copy_keeper.start_revision(fetched.last_sequence_number, fetched.journal_epoch_id)
        log.info(
            "%s: resynchronized to record %d, +%d -%d quads",
            self._config.url,
            fetched.last_sequence_number,
            len(delta.inserted),
            len(delta.deleted),
        )

    def _reset_replication_position(self, fetched: _FetchedDataset) -> None:
        self._leader_journal_epoch_id = fetched.journal_epoch_id
        self.replication_state.snapshot_count += fetched.snapshot_sequence_number is not None
        self.replication_state.last_applied_record_time_ms = fetched.last_record_time_ms
        self.replication_state.applied_sequence_number = self.replication_state.leader_sequence_number = (
            fetched.last_sequence_number
        )
        self.replication_state.last_received_at = time.monotonic()
        self.applied_record_tracker.skip_to_sequence_number(fetched.last_sequence_number)

    async def _fetch_dataset(self, draft: StoreDraft) -> _FetchedDataset:
        """Fill an empty store with the leader's current dataset: a snapshot, with the later records applied to it."""
        header = await self._download_snapshot(draft)
        fetched = _FetchedDataset(draft, header.sequence, header.epoch, header.sequence)
        async with self._open_record_feed(header.epoch, header.sequence) as response:
            if _read_epoch(response) != header.epoch:  # It may have lost later records that the snapshot has.
                raise LeaderUnavailable("the leader has just restarted")
            await self._apply_existing_records(response, fetched, lambda _: None)
        return fetched

    async def _apply_existing_records(
        self, response: httpx.Response, fetched: _FetchedDataset, before_write: Callable[[int], None]
    ) -> None:
        """Apply the leader's records that the draft wants. `before_write` gets the last number of each batch."""
        parser = JournalFeedParser(self._config.record_bytes)
        writer_version = response.headers[WRITER_VERSION_HEADER]
        fetched.journal_epoch_id = _read_epoch(response)
        async for data in response.aiter_raw():
            messages = parser.feed(data)
            frames = [message for message in messages if not isinstance(message, JournalHeartbeat)]
            frames = [frame for frame in frames if frame.sequence_number <= fetched.draft.last_wanted_sequence]
            if frames:
                records = [decode_and_normalize_record(frame, writer_version) for frame in frames]
                await asyncio.to_thread(fetched.draft.check_room, records)
                before_write(frames[-1].sequence_number)
                await asyncio.to_thread(fetched.draft.apply_records, records)
                fetched.last_sequence_number = frames[-1].sequence_number
                fetched.last_record_time_ms = frames[-1].time_ms
            if len(frames) < len(messages):  # a heartbeat follows the last existing record, or a record is unwanted
                return
        raise LeaderUnavailable("the leader ended the connection")

    async def _download_snapshot(self, draft: StoreDraft) -> SnapshotStreamHeader:
        with draft.create_snapshot_file() as file:
            try:
                async with self._http.stream(
                    "GET", f"{self._journal_url}/snapshot", headers=PROTOCOL_HEADERS
                ) as response:
                    await _raise_for_status(response)
                    async for data in response.aiter_raw():
                        file.write(data)
            except httpx.HTTPError as error:
                raise LeaderUnavailable(f"the snapshot download failed: {error!r:.200}") from error
            except ClientError as error:
                raise _translate_auth_token_error(error) from error
            except OSError as error:
                folder = self._dataset.directory or tempfile.gettempdir()
                raise LeaderUnavailable(f"cannot store the leader's snapshot in {folder}: {error.strerror}") from error
            file.seek(0)
            try:
                return await asyncio.to_thread(draft.load_snapshot, file)
            except (ValueError, SyntaxError, OSError) as error:
                raise LeaderUnavailable(f"invalid snapshot: {error}") from error

    async def close(self) -> None:
        """Close the HTTP connections to the leader."""
        await self._http.aclose()

    def health(self) -> dict[str, Any]:
        """Return the replication state for `/health`."""
        return self.replication_state.to_health_report(self.display_url)


def _read_epoch(response: httpx.Response) -> str:
    return str(response.headers.get(JOURNAL_EPOCH_ID_HEADER, ""))


async def _raise_for_status(response: httpx.Response) -> None:
    """Raise `LeaderRefused` or `LeaderUnavailable` unless the response is successful, and has this protocol."""
    if not response.is_success:
        error_class = (
            LeaderRefused
            if response.is_client_error and response.status_code != httpx.codes.REQUEST_TIMEOUT
            else LeaderUnavailable
        )
        raise error_class(await _describe_response(response))
    try:
        check_protocol(response.headers.get(PROTOCOL_HEADER), "the leader", "this follower")
    except ProtocolMismatch as error:
        raise LeaderUnavailable(error.description) from error


def _translate_auth_token_error(error: ClientError) -> LeaderUnavailable:
    error_class = LeaderRefused if isinstance(error, BrokerRefused) and error.status < 500 else LeaderUnavailable
    return error_class(f"cannot get a token for the leader: {error}")


async def _describe_response(response: httpx.Response) -> str:
    body = (await response.aread())[:300].decode("utf-8", "replace")
    return f"{response.status_code} {body}"
