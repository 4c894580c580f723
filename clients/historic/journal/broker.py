"""Reads the journal of a running broker over HTTP, through the same routes that followers use."""

from __future__ import annotations

import contextlib
import json
import zlib
from collections.abc import Iterator
from typing import Final

import httpx

from triplewire.broker.errors import ClientError
from triplewire.broker.journal.feed import (
    FeedMessage,
    JournalFeedParser,
    JournalHeartbeat,
    SnapshotStreamHeader,
    decode_and_normalize_record,
)
from triplewire.broker.journal.quad_lines import WRITER_VERSION, convert_nquads
from triplewire.broker.journal.record import JournalRecord
from triplewire.broker.outbound.http import HttpClient, create_http_client
from triplewire.broker.wire.peers import PROTOCOL_HEADERS
from triplewire.clients.protocol.authorization import TokenSource
from triplewire.clients.protocol.failures import classify_status
from triplewire.clients.settings import ClientSettings

from .origin import (
    JournalGap,
    JournalPosition,
    JournalReadError,
    JournalUnavailable,
    OldestJournalState,
    ReadableJournalSource,
)

MAX_RECORD_BYTES: Final = 1024 * 1024 * 1024  # A larger size can only be corrupt data.
IDLE_TIMEOUT_S: Final = 15.0  # The broker sends a heartbeat every second.
_EPOCH_HEADER = "Triplewire-Epoch"
_WRITER_VERSION_HEADER = "Triplewire-Writer"
_GZIP_WBITS: Final = 31


class HttpJournalSource(ReadableJournalSource):
    """The journal of a running broker, read over HTTP.

    A secure broker requires the scope admin. Each connection takes one of the few slots in
    `journal.followers`, so a range is read in a single stream.
    """

    def __init__(self, url: str, token_source: TokenSource, settings: ClientSettings) -> None:
        self._base_url = url.rstrip("/")
        self._token_source = token_source
        self._settings = settings

    def find_oldest_state(self) -> OldestJournalState:
        """Return the position before the oldest journal record that the broker retains, and its newest snapshot."""
        head = self._read_snapshot_header()
        with self._create_client() as client:
            try:
                health = client.get(f"{self._base_url}/health").json()
            except (httpx.HTTPError, ValueError) as error:
                raise self._connection_error(error) from error
        journal = health.get("journal", {})
        first_sequence = min(int(journal.get("first_sequence", head.sequence + 1)), head.sequence + 1)
        position = JournalPosition(first_sequence - 1, head.epoch)
        time_ms, until = self._read_first_time_and_last_sequence(position)
        # A broker without a snapshot reports an empty snapshot before record 1.
        snapshot = head.sequence if head.sequence or head.quads else None
        return OldestJournalState(position, time_ms, snapshot, until)

    def _read_first_time_and_last_sequence(self, after: JournalPosition) -> tuple[int, int]:
        """Return the time of the first record after a position (or the current time), and the last sequence number."""
        time_ms: int | None = None
        with self._open_record_stream(after) as (_, messages):
            for message in messages:
                if time_ms is None:
                    time_ms = message.sent_at_ms if isinstance(message, JournalHeartbeat) else message.time_ms
                if isinstance(message, JournalHeartbeat):
                    return time_ms, message.last_sequence_number
        raise JournalUnavailable(f"{self._base_url}: the broker ended the connection")

    def find_batch_end(self, after: JournalPosition, max_bytes: int) -> JournalPosition:
        """Return the journal position after about `max_bytes` of new records, or `after` if there are none.

        The records are downloaded to find this position, and again when they are read.
        """
        last_sequence = after.sequence
        size = 0
        with self._open_record_stream(after) as (response, messages):
            epoch = response.headers.get(_EPOCH_HEADER, "")
            for message in messages:
                if isinstance(message, JournalHeartbeat):
                    break
                last_sequence = message.sequence_number
                size += len(message.payload)
                if size >= max_bytes:
                    break
        return JournalPosition(last_sequence, epoch) if last_sequence > after.sequence else after

    def read_records(self, after: JournalPosition, upto: int) -> Iterator[JournalRecord]:
        """Stream the journal records from the position `after` up to and including the sequence number `upto`."""
        if after.sequence >= upto:
            return
        with self._open_record_stream(after) as (response, messages):
            writer = response.headers.get(_WRITER_VERSION_HEADER, WRITER_VERSION)
            for message in messages:
                if isinstance(message, JournalHeartbeat):
                    continue
                yield decode_and_normalize_record(message, writer)
                if message.sequence_number >= upto:
                    return
        raise JournalUnavailable(f"{self._base_url}: the broker ended the connection before record {upto}")

    def read_snapshot_part(self, snapshot: int, part: str) -> Iterator[bytes]:
        """Stream the broker's snapshot as chunks of N-Quads."""
        with self._open_snapshot() as (head, chunks):
            if head.sequence != snapshot:
                raise JournalGap(
                    f"{self._base_url}: snapshot {snapshot} has been replaced by {head.sequence}: try again"
                )
            yield from chunks

    def _read_snapshot_header(self) -> SnapshotStreamHeader:
        with self._open_snapshot() as (head, _):
            return head

    @contextlib.contextmanager
    def _open_snapshot(self) -> Iterator[tuple[SnapshotStreamHeader, Iterator[bytes]]]:
        with self._stream_response("/journal/snapshot", {}) as response:
            yield parse_snapshot_stream(response.iter_raw(), self._base_url)

    @contextlib.contextmanager
    def _open_record_stream(self, after: JournalPosition) -> Iterator[tuple[httpx.Response, Iterator[FeedMessage]]]:
        parameters = {"epoch": after.epoch, "after": str(after.sequence)}
        with self._stream_response("/journal", parameters) as response:
            yield response, self._parse_record_stream(response)

    def _parse_record_stream(self, response: httpx.Response) -> Iterator[FeedMessage]:
        parser = JournalFeedParser(MAX_RECORD_BYTES)
        try:
            for data in response.iter_raw():
                yield from parser.feed(data)
        except (ValueError, SyntaxError) as error:
            raise JournalReadError(f"{self._base_url}: the broker sent an invalid journal feed: {error}") from error

    @contextlib.contextmanager
    def _stream_response(self, path: str, parameters: dict[str, str]) -> Iterator[httpx.Response]:
        with self._create_client() as client:
            try:
                with client.stream(
                    "GET", f"{self._base_url}{path}", params=parameters, headers=PROTOCOL_HEADERS
                ) as response:
                    if response.status_code == httpx.codes.GONE:
                        raise JournalGap(f"{self._base_url}: {_read_error_description(response)}: begin a new archive")
                    if not response.is_success:
                        is_temporary = classify_status(response.status_code).is_temporary
                        error_class = JournalUnavailable if is_temporary else JournalReadError
                        raise error_class(
                            f"{self._base_url}{path}: {response.status_code} {_read_error_description(response)}"
                        )
                    yield response
            except httpx.HTTPError as error:
                raise self._connection_error(error) from error

    def _create_client(self) -> HttpClient:
        timeout = httpx.Timeout(self._settings.timeout_s, read=max(IDLE_TIMEOUT_S, self._settings.timeout_s))
        auth = _BearerTokenAuth(self._token_source, self._base_url)
        return create_http_client(
            timeout=timeout,
            ca_file=self._settings.ca_file,
            verify=self._settings.verify,
            auth=auth,
        )

    def _connection_error(self, error: Exception) -> JournalUnavailable:
        return JournalUnavailable(f"{self._base_url}: the connection broke: {error!r:.200}")


class _BearerTokenAuth(httpx.Auth):
    """Sends a bearer token if one is configured, and retries once with a fresh token after a 401 response."""

    def __init__(self, token_source: TokenSource, base_url: str) -> None:
        self._token_source = token_source
        self._base_url = base_url

    def sync_auth_flow(self, request: httpx.Request) -> Iterator[httpx.Request]:  # type: ignore[override]
        try:
            token = self._token_source.token()
            if token.text is None:
                yield request
                return
            request.headers["Authorization"] = f"Bearer {token.text}"
            response: httpx.Response = yield request  # type: ignore[assignment]
            if response.status_code == httpx.codes.UNAUTHORIZED:
                fresh_token = self._token_source.token(token.text)
                request.headers["Authorization"] = f"Bearer {fresh_token.text}"
                yield request
        except ClientError as error:
            raise JournalReadError(f"{self._base_url}: cannot get a token: {error}") from error


def _read_error_description(response: httpx.Response) -> str:
    body = response.read()[:300]
    try:
        return str(json.loads(body)["error_description"])
    except (ValueError, KeyError, TypeError):
        return body.decode("utf-8", "replace")


def parse_snapshot_stream(chunks: Iterator[bytes], origin: str) -> tuple[SnapshotStreamHeader, Iterator[bytes]]:
    """Parse a compressed snapshot into its header and an iterator over chunks of N-Quads.

    Raises:
        JournalReadError: The data is not a snapshot. The iterator also raises this if quads are missing.
    """
    line_chunks = _decompress_lines(chunks)
    try:
        head = SnapshotStreamHeader.parse(next(line_chunks))
    except (StopIteration, ValueError) as error:
        raise JournalReadError(f"{origin}: the data is not a snapshot: {error!r:.200}") from error

    def iter_verified_chunks() -> Iterator[bytes]:
        quad_count = 0
        for text in line_chunks:
            yield convert_nquads(text, head.writer)
            quad_count += text.count(b"\n")
        if quad_count != head.quads:
            raise JournalReadError(f"{origin}: received {quad_count} of the snapshot's {head.quads} quads")

    return head, iter_verified_chunks()


def _decompress_lines(chunks: Iterator[bytes]) -> Iterator[bytes]:
    """Decompress concatenated gzip members, and yield chunks that end at the end of a line."""
    decompressor = zlib.decompressobj(_GZIP_WBITS)
    partial_line = b""
    for chunk in chunks:
        data = chunk
        while data:
            try:
                text = partial_line + decompressor.decompress(data)
            except zlib.error as error:
                raise JournalReadError(f"the data is not a snapshot: {error}") from error
            data = decompressor.unused_data
            if decompressor.eof:
                decompressor = zlib.decompressobj(_GZIP_WBITS)
            end = text.rfind(b"\n") + 1
            partial_line = text[end:]
            if end:
                yield text[:end]
    if partial_line:
        raise JournalReadError("the snapshot is cut off")
