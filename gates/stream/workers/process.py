"""The main process's handle for one stream worker: its subprocess, its channel, and its health."""

from __future__ import annotations

import asyncio
import logging
import socket
import subprocess
import sys
from collections.abc import Iterable
from typing import Any, Protocol

from triplewire.broker.errors import BrokerError, EngineError
from triplewire.broker.telemetry import metrics
from triplewire.gates.stream.accounts import WorkerQuotaLedger
from triplewire.gates.stream.channel import (
    AcquireQuotaCall,
    BatchSendTimeReport,
    BytesReceived,
    ReleaseQuota,
    SerializedError,
    WorkerCall,
    WorkerCallRequest,
    WorkerCallResponse,
    WorkerChannel,
    WorkerReady,
    WorkerStats,
)

_log = logging.getLogger("triplewire.gates.stream.workers")

_STARTUP_TIMEOUT_S = 30.0
UNRESPONSIVE_TIMEOUT_S = 10.0  # A worker that neither sends nor reads for this long is replaced.
_MAX_CHANNEL_BUFFER_BYTES = 256 * 1024 * 1024


class WorkerSupervisor(Protocol):
    """Interface of the worker pool, to which a worker process's reports, calls and exit are passed."""

    def on_batch_send_time_report(self, report: BatchSendTimeReport) -> None:
        """Record how long a worker took to write one batch of events to its consumers."""

    def on_bytes_received(self, report: BytesReceived) -> None:
        """Charge the bytes that a worker received to a client's quota."""

    async def execute_worker_call(self, call: WorkerCall) -> Any:
        """Publish events, validate a token or count a request on behalf of a worker, and return the result."""

    def on_worker_lost(self, worker: WorkerProcess) -> None:
        """Replace a worker whose channel has closed."""


class WorkerProcess:
    """Handle for one worker process, with the channel to it and its latest statistics."""

    def __init__(self, supervisor: WorkerSupervisor, index: int, quota_ledger: WorkerQuotaLedger) -> None:
        self.index = index
        self.quota_ledger = quota_ledger
        self.ready_future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.stats = WorkerStats(0, 0, 0)
        self.started_at = self.last_message_at = asyncio.get_running_loop().time()
        self.channel = WorkerChannel(self._on_message, self._on_channel_closed)
        self._supervisor = supervisor
        self._process: subprocess.Popen[bytes] | None = None
        self._call_handler_tasks: set[asyncio.Task[None]] = set()

    @property
    def pid(self) -> int:
        """The worker's process ID, or 0 before it is started."""
        return self._process.pid if self._process is not None else 0

    async def start(self, level: str, log_format: str = "text") -> None:
        """Start the process with the given log level and format. The future `ready_future` completes once it listens.

        Raises:
            OSError: The process cannot be created.
        """
        main_socket, worker_socket = socket.socketpair()
        try:
            command = [
                sys.executable,
                "-P",
                "-m",
                "triplewire.gates.stream.workers.worker",
                str(worker_socket.fileno()),
                level,
                log_format,
            ]
            self._process = subprocess.Popen(  # noqa: ASYNC220, S603 - takes 2 ms; runs the broker's own module
                command, pass_fds=[worker_socket.fileno()], stdin=subprocess.DEVNULL
            )
        finally:
            worker_socket.close()
        await asyncio.get_running_loop().create_unix_connection(lambda: self.channel, sock=main_socket)

    def kill(self) -> None:
        """Kill the process, release its share of the clients' quotas, and close the channel."""
        self.quota_ledger.close()
        if self._process is not None and self._process.poll() is None:
            self._process.kill()
        self.channel.close()

    def has_exited(self) -> bool:
        """Return whether the process has exited."""
        return self._process is None or self._process.poll() is not None

    def wait(self) -> None:
        """Block until the process exits. Must be called on a thread."""
        if self._process is not None:
            self._process.wait()

    def check_health(self, now: float) -> str | None:
        """Return the reason why the worker must be replaced, or None if it is healthy."""
        paused_at = self.channel.write_paused_at
        timeout_s = UNRESPONSIVE_TIMEOUT_S if self.ready_future.done() else _STARTUP_TIMEOUT_S
        if now - self.last_message_at > timeout_s:
            return f"sent nothing for {timeout_s:.0f} s"
        if paused_at is not None and now - paused_at > timeout_s:
            return f"read nothing for {timeout_s:.0f} s"
        return "is too far behind" if self.channel.write_buffer_bytes > _MAX_CHANNEL_BUFFER_BYTES else None

    def _on_message(self, message: Any) -> None:
        self.last_message_at = asyncio.get_running_loop().time()
        match message:
            case WorkerCallRequest():
                task = asyncio.get_running_loop().create_task(self._respond_to_worker_call(message))
                self._call_handler_tasks.add(task)
                task.add_done_callback(self._call_handler_tasks.discard)
            case BatchSendTimeReport():
                self._supervisor.on_batch_send_time_report(message)
            case BytesReceived():
                self._supervisor.on_bytes_received(message)
            case ReleaseQuota():
                self.quota_ledger.release((message.resource, message.client, message.address))
            case WorkerStats():
                metrics.STREAM_EVENTS_UNPARSED.inc(message.unparsed_event_count - self.stats.unparsed_event_count)
                self.stats = message
            case WorkerReady():
                if not self.ready_future.done():
                    self.ready_future.set_result(None)
            case _:
                raise AssertionError(f"unexpected message from a stream worker: {message!r}")

    def _on_channel_closed(self) -> None:
        self.quota_ledger.close()
        if not self.ready_future.done():
            self.ready_future.set_exception(EngineError(f"the stream worker {self.index} exited during startup"))
            self.ready_future.exception()  # Mark it as retrieved, in case no task waits.
        self._supervisor.on_worker_lost(self)

    async def _execute_worker_call(self, call: WorkerCall) -> Any:
        if isinstance(call, AcquireQuotaCall):
            return self.quota_ledger.acquire((call.resource, call.client, call.address))
        return await self._supervisor.execute_worker_call(call)

    async def _respond_to_worker_call(self, request: WorkerCallRequest) -> None:
        try:
            response = WorkerCallResponse(request.call_id, await self._execute_worker_call(request.call))
        except BrokerError as error:
            response = WorkerCallResponse(request.call_id, None, SerializedError.from_error(error))
        except Exception:  # noqa: BLE001 - reported to the worker
            _log.exception("a stream worker's call failed")
            response = WorkerCallResponse(
                request.call_id,
                None,
                SerializedError.from_error(EngineError("internal error; see the broker's log for details")),
            )
        self.channel.send(response)


def wait_for_exit(workers: Iterable[WorkerProcess]) -> None:
    """Block until all of the given worker processes have exited."""
    for worker in workers:
        worker.wait()
