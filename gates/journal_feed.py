"""The leader's side of replication over HTTP.

A follower first fetches `GET /journal/snapshot`, and then `GET /journal?epoch=E&after=N`, an endless stream of
records.
"""

from __future__ import annotations

import asyncio
import logging
import time
from pathlib import Path

from triplewire.broker.config import JournalConfig
from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.errors import (
    Gone,
    MalformedRequest,
    MethodNotAllowed,
    NotFound,
    StoreError,
    TooManyRequests,
)
from triplewire.broker.journal.feed import (
    RECORDS_MEDIA_TYPE,
    SNAPSHOT_MEDIA_TYPE,
    SnapshotStream,
    encode_heartbeat,
)
from triplewire.broker.journal.journal import Journal
from triplewire.broker.journal.quad_lines import WRITER_VERSION
from triplewire.broker.rights import Access, Scope
from triplewire.broker.security.authority import Authority
from triplewire.broker.wire.peers import PROTOCOL, PROTOCOL_HEADER, check_protocol
from triplewire.gates.http.asgi import choose_authority
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import HttpResponse

log = logging.getLogger("triplewire.broker.replication")

METHODS = ("GET", "OPTIONS")
JOURNAL_EPOCH_ID_HEADER = "Triplewire-Epoch"
WRITER_VERSION_HEADER = "Triplewire-Writer"
DERIVED_LITERALS_HEADER = "Triplewire-Derived-Literals"
# The error code which tells a follower that the leader has all of its records, and only lacks the next one.
PRUNED_ERROR_CODE = "records_pruned"
_COMMON_HEADERS = [("Cache-Control", "no-store"), (PROTOCOL_HEADER, PROTOCOL)]
_RESPONSE_CHUNK_BYTES = 128 * 1024
# The system clock may be adjusted, so token expiry is checked at least this often.
_MAX_TOKEN_CHECK_INTERVAL_S = 3600.0


class JournalReplicationGate:
    """The HTTP handler from which follower brokers fetch a snapshot of the dataset and the log of later changes.

    Create it on the event loop.
    """

    def __init__(self, dataset: Dataset, config: JournalConfig, authority: Authority) -> None:
        self._dataset = dataset
        self._authority = authority
        self._config = config
        self._loop = asyncio.get_running_loop()
        self._is_closing = False
        self.follower_count = 0
        # The last record sent to each follower, by its wakeup event.
        self._last_sent_sequence_by_follower: dict[asyncio.Event, int] = {}
        if dataset.persistent_storage is not None:
            dataset.persistent_storage.journal.release_listeners.append(self._wake_followers_threadsafe)

    def close(self) -> None:
        """End the streams of all followers, because the broker is shutting down."""
        self._is_closing = True
        self._wake_followers()

    @property
    def max_follower_lag_records(self) -> int:
        """The number of journal records that have not yet been sent to the follower that is furthest behind."""
        persistence = self._dataset.persistent_storage
        if persistence is None or not self._last_sent_sequence_by_follower:
            return 0
        return max(
            0,
            persistence.journal.committed_sequence_number - min(self._last_sent_sequence_by_follower.values()),
        )

    def _wake_followers_threadsafe(self) -> None:
        """Wake the tasks that send journal records to followers. This may be called from any thread."""
        if self._last_sent_sequence_by_follower:
            self._loop.call_soon_threadsafe(self._wake_followers)

    def _wake_followers(self) -> None:
        for wakeup in self._last_sent_sequence_by_follower:
            wakeup.set()

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Send a follower the dataset's snapshot, or stream the journal records after the sequence number it gives.

        Raises:
            NotFound: This broker has no journal.
            ProtocolMismatch: The follower has another version.
            Gone: The requested records are no longer retained, or belong to another history than the follower's.
            TooManyRequests: The limit journal.followers is reached.
        """
        request.client_access.require_scope(Scope.ADMIN)
        if request.method not in {"GET", "HEAD"}:
            raise MethodNotAllowed(f"{request.method} is not allowed for the journal", allowed_methods=METHODS)
        persistence = self._dataset.persistent_storage
        if persistence is None:
            raise NotFound("there is no journal to follow here, because this broker has no data directory")
        check_protocol(request.header(PROTOCOL_HEADER.lower()), "the reader of this journal", "the leader")
        if self.follower_count >= self._config.followers:
            raise TooManyRequests(f"{self.follower_count} brokers follow already (journal.followers)")
        self.follower_count += 1
        try:
            if request.path.endswith("/snapshot"):
                await self._send_snapshot(persistence.directory, persistence.journal_epochs.current_epoch_id, response)
            else:
                await self._serve_records(request, response, persistence.journal)
        finally:
            self.follower_count -= 1

    async def _send_snapshot(self, directory: Path, epoch: str, response: HttpResponse) -> None:
        stream = await asyncio.to_thread(SnapshotStream, directory, epoch)
        try:
            await response.start_streaming(200, SNAPSHOT_MEDIA_TYPE, _COMMON_HEADERS)
            for chunk in stream.chunks():
                await response.send_chunk(chunk)
            await response.end_streaming()
        finally:
            stream.close()

    async def _serve_records(self, request: HttpRequest, response: HttpResponse, journal: Journal) -> None:
        parameters = request.url_parameters()
        epoch = parameters.get_single("epoch") or ""
        after = parameters.get_single("after") or ""
        if not after.isascii() or not after.isdigit():
            raise MalformedRequest("after must be the number of a record")
        sequence = int(after)
        persistence = self._dataset.persistent_storage
        assert persistence is not None
        if (
            not persistence.journal_epochs.contains_record(epoch, sequence)
            or sequence > journal.committed_sequence_number
        ):
            raise Gone(f"record {sequence} of epoch {epoch:.32} is not one of this journal's: begin with a snapshot")
        if sequence + 1 < journal.first_sequence_number:
            description = f"the journal begins with record {journal.first_sequence_number}: begin with a snapshot"
            raise Gone(description, code=PRUNED_ERROR_CODE)
        await response.start_streaming(
            200,
            RECORDS_MEDIA_TYPE,
            [
                (JOURNAL_EPOCH_ID_HEADER, persistence.journal_epochs.current_epoch_id),
                (WRITER_VERSION_HEADER, WRITER_VERSION),
                (DERIVED_LITERALS_HEADER, "true" if self._dataset.store.has_had_derived_literals else "false"),
                *_COMMON_HEADERS,
                ("X-Accel-Buffering", "no"),
            ],
        )
        log.info("a follower connected at record %d", sequence)
        send_task = asyncio.create_task(self._stream_records(response, journal, sequence))
        disconnect_task = asyncio.create_task(request.wait_for_disconnect())
        authority = choose_authority(request.scope, self._authority)
        expiry_task = asyncio.create_task(wait_until_unauthorized(authority, request.client_access, Scope.ADMIN))
        try:
            await asyncio.wait({send_task, disconnect_task, expiry_task}, return_when=asyncio.FIRST_COMPLETED)
            if send_task.done():
                send_task.result()
            elif expiry_task.done():
                request.abort()  # the follower reconnects with a new token
        finally:
            for task in (send_task, disconnect_task, expiry_task):
                task.cancel()
            await asyncio.gather(send_task, disconnect_task, expiry_task, return_exceptions=True)
            log.info("a follower disconnected")

    async def _stream_records(self, response: HttpResponse, journal: Journal, after: int) -> None:
        wakeup = asyncio.Event()
        self._last_sent_sequence_by_follower[wakeup] = after
        reader = journal.read_released(after)
        try:
            while True:
                wakeup.clear()
                is_last_round = self._is_closing  # the follower's clients wait for the records of their updates
                parts: list[bytes] = []
                size = 0
                for _, data in reader.encoded_records():
                    parts.append(data)
                    size += len(data)
                    if size >= _RESPONSE_CHUNK_BYTES:
                        await response.send_chunk(b"".join(parts))
                        parts = []
                        size = 0
                parts.append(encode_heartbeat(journal.released_sequence_number))
                await response.send_chunk(b"".join(parts))
                self._last_sent_sequence_by_follower[wakeup] = reader.next_sequence_number - 1
                if is_last_round:
                    break
                try:
                    async with asyncio.timeout(self._config.heartbeat_s):
                        await wakeup.wait()
                except TimeoutError:
                    continue
            await response.end_streaming()
        except StoreError as error:
            # The records of a slow follower were deleted; it restarts from a snapshot.
            log.warning("disconnecting a follower: %s", error.description)
            await response.end_streaming()
        finally:
            reader.close()
            del self._last_sent_sequence_by_follower[wakeup]


async def wait_until_unauthorized(authority: Authority, access: Access, scope: Scope) -> None:
    """Wait until the token of `access` expires, is revoked, or no longer grants `scope`."""
    changed = asyncio.Event()
    stop_listening = authority.add_permission_change_listener(changed.set)
    try:
        while (remaining_s := access.expires_at - time.time()) > 0:
            changed.clear()
            current_access = authority.revalidate_access(access)
            if current_access is None or scope not in current_access.scopes:
                return
            try:
                async with asyncio.timeout(min(remaining_s, _MAX_TOKEN_CHECK_INTERVAL_S)):
                    await changed.wait()
            except TimeoutError:
                continue
    finally:
        stop_listening()
