"""Loads parts into a running broker as low-priority updates, so that the broker keeps serving other clients.

Each chunk of lines is an ordinary update, which is journaled and notifies subscribers. `UploadChunkSizer` adapts
the chunk size to the response times. The next chunk is prepared while the current chunk is in flight, and a
progress file records what the broker has acknowledged. An unavailable broker is retried.

A broker without a journal loses acknowledged updates when it restarts. So before a load continues, it asks
whether any of the last acknowledged lines is in the store. If none is, the load starts from the beginning.
`retention_watch.py` explains why a load also goes back if it has expired times.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from http import HTTPStatus
from itertools import islice

from triplewire.broker.errors import BrokerRefused, ClientError, ConnectionLost
from triplewire.clients.historic.part_files import NQuadsPartFiles, PartFileManifestEntry, PartFilesError
from triplewire.clients.protocol.failures import FailureKind, classify_failure
from triplewire.clients.sparql import SparqlClient

from .chunks import ChunkReader, find_split_index
from .insert_data import UnloadableLineError, build_insert_updates
from .resume import START_POSITION, LoadPosition, LoadProgressFile
from .retention_watch import RetentionWatch
from .retries import LoadInterrupted, send_with_retries

# Response times are smoothed, because a snapshot or a compaction can delay a single response.
_RESPONSE_TIME_SMOOTHING_WEIGHT = 0.25
_MAX_CHUNK_GROWTH_FACTOR, _MIN_CHUNK_SHRINK_FACTOR = 1.5, 0.5
# Number of recently acknowledged lines that are looked up before a load continues.
_DATA_LOSS_CHECK_LINE_COUNT = 8
# A broker that has not responded for this long may have restarted.
_SUSPECT_BROKER_RESTART_AFTER_S = 1.0
_MAX_LOAD_ATTEMPTS = 5
BULK_LOAD_HTTP_URGENCY = 6  # A low priority, so that other clients' updates go first.
RETENTION_RAN_WARNING = (
    "retention may have deleted observations before their results arrived, which then stay in the dataset; "
    "load the same data again in smaller portions"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class UploadChunkSettings:
    """Limits for the size and duration of each chunk of N-Quads lines that a load sends to the broker."""

    # Target time for the broker to apply one chunk, and so the usual longest wait of other clients. The exception
    # is when in-memory Oxigraph doubles its hash tables; a smaller chunk makes fewer tables grow at the same time.
    target_duration_s: float = 0.007
    min_lines: int = 50
    max_lines: int = 10_000
    max_bytes: int = 1_000_000  # Below the broker's default limit for one SPARQL text.
    initial_lines: int = 200


class UploadChunkSizer:
    """Chooses the number of lines in the next chunk, so that the broker applies a chunk in about `target_duration_s`.

    The broker gives other updates priority, so they wait for at most one chunk. A slow machine, long lines or
    many subscriptions make the chunks small, and a fast, idle broker makes them large. `request_overhead_s` is the
    duration of an empty request, which is mostly network latency.
    """

    def __init__(self, settings: UploadChunkSettings, request_overhead_s: float = 0.0) -> None:
        self._settings = settings
        self._request_overhead_s = request_overhead_s
        self._seconds_per_line: float | None = None
        self._max_lines = settings.max_lines
        self.next_chunk_line_count = self._clamp_line_count(settings.initial_lines)

    def record_chunk_duration(self, lines: int, seconds: float) -> None:
        """Adapt the chunk size after the broker acknowledged `lines` lines in `seconds`."""
        measured_per_line = max(seconds - self._request_overhead_s, 1e-6) / max(lines, 1)
        previous = self._seconds_per_line or measured_per_line
        self._seconds_per_line = previous + _RESPONSE_TIME_SMOOTHING_WEIGHT * (measured_per_line - previous)
        ideal_lines = self._settings.target_duration_s / self._seconds_per_line
        least_lines = self.next_chunk_line_count * _MIN_CHUNK_SHRINK_FACTOR
        most_lines = self.next_chunk_line_count * _MAX_CHUNK_GROWTH_FACTOR
        self.next_chunk_line_count = self._clamp_line_count(min(max(ideal_lines, least_lines), most_lines))

    def record_chunk_too_large(self, lines: int) -> None:
        """Lower the size limit after the broker rejected a chunk of `lines` lines as too large."""
        self._max_lines = max(lines // 2, 1)
        self.next_chunk_line_count = self._clamp_line_count(self._max_lines)

    def _clamp_line_count(self, lines: float) -> int:
        return max(1, min(max(int(lines), self._settings.min_lines), self._max_lines))


@dataclass(frozen=True, slots=True, kw_only=True)
class OnlineLoadSettings:
    """Settings for loading into a running broker."""

    chunk_settings: UploadChunkSettings = field(default_factory=UploadChunkSettings)
    retry_timeout_s: float = 300.0  # How long to retry an unavailable broker.
    progress_save_interval_s: float = 0.5  # Lines that were sent since the last save are resent after a crash.
    target_graph: str | None = None  # Target graph of triples without a graph.


@dataclass(slots=True)
class LoadSummary:
    """Statistics of a load: lines sent, lines from an earlier run, and duration."""

    sent_line_count: int = 0
    previously_loaded_line_count: int = 0
    duration_s: float = 0.0
    restarted_after_data_loss: bool = False  # The broker had lost acknowledged lines.
    retention_may_have_run: bool = False  # See `RETENTION_RAN_WARNING`.


@dataclass(slots=True)
class _PreparedChunk:
    """The lines of one chunk, and the updates that insert them."""

    nquads_lines: list[bytes]
    insert_data_updates: list[str]


class _AcknowledgedDataLost(Exception):
    """A signal that the broker has lost the quads that it last acknowledged, so the load must start again."""


class _RetentionMayHaveRun(Exception):
    """A signal that the load must go back to its first expired times."""


class OnlineLoader:
    """A resumable loader that sends N-Quads files to a running broker as small INSERT DATA updates.

    `on_progress` receives the total number of loaded lines. `on_write` is called when the broker may have stored some.
    """

    def __init__(
        self,
        client: SparqlClient,
        part_files: NQuadsPartFiles,
        progress_file: LoadProgressFile,
        settings: OnlineLoadSettings,
        *,
        on_progress: Callable[[int], None] = lambda _: None,
        on_write: Callable[[], None] = lambda: None,
        sleep: Callable[[float], object] = time.sleep,
    ) -> None:
        self._client = client
        self._part_files = part_files
        self._progress_file = progress_file
        self._settings = settings
        self._on_progress = on_progress
        self._on_write = on_write
        self._sleep = sleep
        self._last_acknowledged_lines: deque[bytes] = deque(maxlen=_DATA_LOSS_CHECK_LINE_COUNT)
        # True if the broker may have restarted since its last response.
        self._broker_may_have_restarted = False
        self._progress_saved_at = self._last_response_at = 0.0
        self._acknowledged_position = START_POSITION
        self._retention = RetentionWatch(START_POSITION)
        self._loaded_line_count = 0
        self._chunk_sizer = UploadChunkSizer(settings.chunk_settings)
        self.summary = LoadSummary()

    def run(self) -> LoadSummary:
        """Send the N-Quads lines that the broker has not yet acknowledged, and return statistics of the load.

        Raises:
            LoadInterrupted: The broker was unavailable for longer than `retry_timeout_s`.
            ConnectionLost: The broker was unreachable from the start.
            BrokerRefused: The broker rejected an update, for example because the token lacks the scope.
            PartFilesError: The parts do not match their manifest, or have a line that cannot be sent.
            HistoryError, OSError: The progress file cannot be used.
        """
        started_at = time.monotonic()
        self._chunk_sizer = UploadChunkSizer(self._settings.chunk_settings, self._measure_request_overhead_s())
        self._last_response_at = time.monotonic()
        self._continue_from(self._progress_file.read())
        self._retention = RetentionWatch(self._acknowledged_position)
        self.summary.previously_loaded_line_count = self._loaded_line_count
        try:
            self._load_until_nothing_is_lost()
        except BaseException:
            self._save_progress()
            raise
        self._progress_file.save(self._acknowledged_position)
        self.summary.retention_may_have_run = self._retention.has_given_up
        self.summary.duration_s = time.monotonic() - started_at
        return self.summary

    def _load_until_nothing_is_lost(self) -> None:
        """Send the remaining lines, and go back whenever a restart or retention may have deleted some of them."""
        loss_count = 0
        while loss_count < _MAX_LOAD_ATTEMPTS:
            try:
                return self._load_remaining_part_files()
            except _AcknowledgedDataLost:
                loss_count += 1
                self._restart_from_beginning()
            except _RetentionMayHaveRun:
                assert self._retention.resend_from is not None
                self.summary.sent_line_count -= self._loaded_line_count
                self._continue_from(self._retention.resend_from)
                self.summary.sent_line_count += self._loaded_line_count
        raise LoadInterrupted("the broker keeps losing acknowledged updates: does it run with --memory?")

    def _restart_from_beginning(self) -> None:
        self.summary.restarted_after_data_loss = True
        self.summary.previously_loaded_line_count = 0
        if self._retention.resend_from is not None:
            self._retention.record_expired_times(START_POSITION)
        self._continue_from(START_POSITION)

    def _continue_from(self, position: LoadPosition) -> None:
        self._acknowledged_position = position
        self._loaded_line_count = position.count_lines(self._part_files)
        self._broker_may_have_restarted = self._loaded_line_count > 0
        self._last_acknowledged_lines.clear()
        self._on_progress(self._loaded_line_count)

    def _save_progress(self) -> None:
        self._progress_file.save(self._retention.resend_from or self._acknowledged_position)
        self._progress_saved_at = time.monotonic()

    def _measure_request_overhead_s(self) -> float:
        """Measure the duration of an empty update. This is the first contact with the broker, and is not retried."""
        fastest_s = 1e9
        for _ in range(3):
            started_at = time.perf_counter()
            self._client.update("INSERT DATA { }")
            fastest_s = min(fastest_s, time.perf_counter() - started_at)
        return fastest_s

    def _load_remaining_part_files(self) -> None:
        parts = self._part_files.manifest_entries
        position = self._acknowledged_position
        if self._broker_may_have_restarted and position.part and not position.lines:
            with self._part_files.open(parts[position.part - 1]) as lines:
                self._last_acknowledged_lines.extend(lines)
        with ThreadPoolExecutor(1, "chunks") as executor:
            for number in range(position.part, len(parts)):
                self._load_part_file(number, parts[number], executor)
        if self._broker_may_have_restarted:
            self._verify_acknowledged_data()

    def _load_part_file(self, number: int, part: PartFileManifestEntry, executor: ThreadPoolExecutor) -> None:
        with self._part_files.open(part) as file:
            lines = iter(file)
            self._last_acknowledged_lines.extend(islice(lines, self._acknowledged_position.lines))
            chunks = ChunkReader(lines)
            next_chunk = executor.submit(self._prepare_next_chunk, chunks)
            line_index = self._acknowledged_position.lines
            while chunk := self._wait_for_prepared_chunk(next_chunk.result, part, line_index):
                next_chunk = executor.submit(self._prepare_next_chunk, chunks)
                self._send_chunk(chunk)
                line_index += len(chunk.nquads_lines)
                self._record_acknowledged_chunk(LoadPosition(number, line_index), chunk)
        self._part_files.check_line_count(part, line_index)
        self._acknowledged_position = LoadPosition(number + 1)

    def _wait_for_prepared_chunk(
        self, get_result: Callable[[], _PreparedChunk | None], part: PartFileManifestEntry, line_index: int
    ) -> _PreparedChunk | None:
        try:
            return get_result()
        except UnloadableLineError as error:
            location = f"{self._part_files.directory}/{part.name}, line {line_index + error.line_index + 1}"
            raise PartFilesError(f"{location}: {error}; {self._describe_progress()}") from error

    def _prepare_next_chunk(self, chunks: ChunkReader) -> _PreparedChunk | None:
        """Read the next chunk of N-Quads lines and build its INSERT DATA updates, or return None at the end.

        This runs in a worker thread while the main thread waits for a response.
        """
        lines = chunks.read_chunk(self._chunk_sizer.next_chunk_line_count, self._settings.chunk_settings.max_bytes)
        return self._build_chunk(lines) if lines else None

    def _build_chunk(self, lines: list[bytes]) -> _PreparedChunk:
        updates = build_insert_updates(lines, self._settings.target_graph)
        return _PreparedChunk(lines, [text.decode() for text in updates])

    def _record_acknowledged_chunk(self, position: LoadPosition, chunk: _PreparedChunk) -> None:
        self._acknowledged_position = position
        self._loaded_line_count += len(chunk.nquads_lines)
        self.summary.sent_line_count += len(chunk.nquads_lines)
        self._last_acknowledged_lines.extend(chunk.nquads_lines[-_DATA_LOSS_CHECK_LINE_COUNT:])
        self._on_progress(self._loaded_line_count)
        if time.monotonic() >= self._progress_saved_at + self._settings.progress_save_interval_s:
            self._save_progress()

    def _send_chunk(self, chunk: _PreparedChunk) -> None:
        """Send a chunk, and split it in halves if the broker rejects it as too large."""
        started_at = time.perf_counter()
        try:
            for update in chunk.insert_data_updates:
                self._send_with_retries(update)
        except BrokerRefused as error:
            if error.status != HTTPStatus.REQUEST_ENTITY_TOO_LARGE or len(chunk.nquads_lines) == 1:
                raise
            middle = find_split_index(chunk.nquads_lines)
            self._chunk_sizer.record_chunk_too_large(len(chunk.nquads_lines))
            self._send_chunk(self._build_chunk(chunk.nquads_lines[:middle]))
            self._send_chunk(self._build_chunk(chunk.nquads_lines[middle:]))
        else:
            self._chunk_sizer.record_chunk_duration(len(chunk.nquads_lines), time.perf_counter() - started_at)

    def _send_with_retries(self, update: str) -> None:
        expired_time_count = self._client.expired_time_count
        send_with_retries(
            lambda: self._send_update(update),
            self._settings.retry_timeout_s,
            self._describe_progress,
            on_failure=self._record_failure,
            sleep=self._sleep,
        )
        self._last_response_at = time.monotonic()
        self._watch_retention(has_expired_times=self._client.expired_time_count > expired_time_count)

    def _send_update(self, update: str) -> None:
        has_been_silent = time.monotonic() > self._last_response_at + _SUSPECT_BROKER_RESTART_AFTER_S
        if self._broker_may_have_restarted or has_been_silent:
            self._verify_acknowledged_data()
        self._retention.record_request()
        self._client.update(update)
        self._on_write()

    def _record_failure(self, error: ConnectionLost | BrokerRefused) -> None:
        self._broker_may_have_restarted = True
        if classify_failure(error) is not FailureKind.THROTTLED:
            self._on_write()
            self._retention.record_break()

    def _watch_retention(self, *, has_expired_times: bool) -> None:
        """Record an acknowledged update, and raise `_RetentionMayHaveRun` if the load must go back."""
        self._retention.record_response()
        if has_expired_times and self._retention.resend_from is None:
            self._retention.record_expired_times(self._acknowledged_position)
            self._save_progress()
        if self._retention.claim_repeat():
            raise _RetentionMayHaveRun

    def _verify_acknowledged_data(self) -> None:
        """Check that the broker still has at least one of the lines that it last acknowledged.

        Raises:
            _AcknowledgedDataLost: The broker has none of the lines.
            ConnectionLost: The broker did not respond.
        """
        lines = [line for line in self._last_acknowledged_lines if line.strip()]
        if lines:
            try:
                is_present = self._client.ask(_build_ask_any_quad_query(lines, self._settings.target_graph))
            except ClientError as error:
                if classify_failure(error).is_temporary:
                    raise
                is_present = True  # The client may not query, or the endpoint accepts only updates.
            if not is_present:
                resend_from = self._retention.resend_from
                if resend_from is None or resend_from.count_lines(self._part_files) >= self._loaded_line_count:
                    raise _AcknowledgedDataLost
                self._retention.record_break()  # Retention may have deleted the lines.
        self._broker_may_have_restarted = False

    def _describe_progress(self) -> str:
        return (
            f"{self._loaded_line_count} of {self._part_files.total_lines} lines are loaded; "
            "run the same command again to resume"
        )


def _build_ask_any_quad_query(lines: list[bytes], graph: str | None) -> str:
    alternatives = [
        text.decode().removeprefix("INSERT DATA ") for line in lines for text in build_insert_updates([line], graph)
    ]
    return f"ASK {{ {' UNION '.join(alternatives)} }}"
