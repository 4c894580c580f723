"""Messages between the main process and its stream workers, sent over a private socket pair.

::

    main -> worker                                     worker -> main
      StartWorker      settings and addresses            WorkerReady     the port is open
      StreamOpened     a stream and its history          WorkerCallRequest     publish, authorize, or check a quota
      EventsAdded      newly accepted events             BatchSendTimeReport  time spent writing a batch
      BatchSent        send pending events as a batch    WorkerStats     counters; also the heartbeat
      StreamClosed     a stream has ended                BytesReceived   bytes that a client sent
      CutOffStreamsMessage  streams to refuse consumers for   ReleaseQuota    a socket or subscription closed
      AccessRightsChanged    validate all tokens again
      WorkerCallResponse     result of a WorkerCallRequest
      RefuseNewClientsMessage    respond to new clients with 503
      StopWorker       end all responses and exit

A message is a length prefix and a pickle, which is safe because both ends are the same program run by the
same user. Each event is pickled once, and sent to each worker once.
"""

from __future__ import annotations

import asyncio
import pickle
import struct
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, NamedTuple, TypeAlias, cast

from triplewire.broker.config import LimitsConfig, StreamConfig, StreamGateConfig
from triplewire.broker.errors import BrokerError, EngineError
from triplewire.broker.rights import GraphSet
from triplewire.broker.wire.items import Item
from triplewire.broker.wire.positions import Position
from triplewire.gates.origins import OriginPolicy
from triplewire.gates.quotas import QuotaResource as Countable

from .entry import StreamEntry
from .replay.buffer import BufferIdentity

_LENGTH_PREFIX = struct.Struct("!I")


@dataclass(frozen=True, slots=True)
class StartWorker:
    """Message that starts a worker's server, with the settings, listening addresses and tracker URLs."""

    config: StreamGateConfig
    limits: LimitsConfig
    listen_addresses: tuple[tuple[int, tuple[Any, ...]], ...]  # family and address
    is_auth_disabled: bool
    tracker_urls: tuple[str, ...] = ()
    origin_policy: OriginPolicy | None = None


class StreamOpened(NamedTuple):
    """Message that gives a worker a copy of a stream and its history."""

    stream_name: str
    config: StreamConfig
    source_id: str
    history_entries: tuple[StreamEntry, ...]
    last_sent_event_number: int
    last_event_number: int
    heartbeat_interval_s: float
    source_graphs: GraphSet
    history_identity: BufferIdentity
    history_starts_after: Position


class EventsAdded(NamedTuple):
    """Message that gives a worker the events that a stream has just accepted, in order.

    The worker may already have received some of them with the history in `StreamOpened`.
    """

    stream_name: str
    entries: tuple[StreamEntry, ...]


class BatchSent(NamedTuple):
    """Message that tells a worker to send its pending events up to `last_event_number` as one batch."""

    stream_name: str
    last_event_number: int


class StreamClosed(NamedTuple):
    """Message that a stream has ended."""

    stream_name: str


class CutOffStreamsMessage(NamedTuple):
    """Message that tells a worker which streams have long been unable to reach the other brokers that relay them."""

    stream_names: frozenset[str]


class AccessRightsChanged(NamedTuple):
    """Message that a token was revoked or permissions have changed."""


class RefuseNewClientsMessage(NamedTuple):
    """Message that tells a worker to refuse new clients. Pending events are still sent."""


class StopWorker(NamedTuple):
    """Message that tells a worker to end all responses and exit."""


class WorkerReady(NamedTuple):
    """Message that a worker is listening on the stream port."""


class BatchSendTimeReport(NamedTuple):
    """Message with the time that a worker spent writing one batch to its consumers."""

    stream_name: str
    send_duration_s: float


class WorkerStats(NamedTuple):
    """Message with a worker's current consumer counts and its totals since it started."""

    consumer_count: int
    rejected_client_count: int
    slow_consumer_skip_count: int
    active_format_count: int = 0
    consumer_count_by_stream: tuple[tuple[str, int], ...] = ()  # only streams that have consumers
    unparsed_event_count: int = 0


class BytesReceived(NamedTuple):
    """Message that charges received bytes to a client's quota."""

    client: str
    address: str | None
    byte_count: int


class ReleaseQuota(NamedTuple):
    """Message that a socket or subscription has closed, and no longer counts against a quota."""

    resource: Countable
    client: str
    address: str | None


class PublishCall(NamedTuple):
    """A worker's request to publish events. The result is a `PublishEventsResult`."""

    stream_name: str
    events: tuple[Item, ...]
    publisher: str


class InitialResultsCall(NamedTuple):
    """A worker's request for the present results of a stream's query. The result is a `StreamEntry`."""

    stream_name: str


class AuthorizeCall(NamedTuple):
    """A worker's request to validate a token. The result is an `Access` with the token's permissions."""

    token: str | None


class ChargeRequestCall(NamedTuple):
    """A worker's request to count one HTTP request against a quota. The result is None."""

    client: str
    address: str | None


class AcquireQuotaCall(NamedTuple):
    """A worker's request to count one socket or subscription against a quota. The result is None."""

    resource: Countable
    client: str
    address: str | None


class WorkerCallRequest(NamedTuple):
    """Message with a worker's call to the main process, and the ID that matches it to its response."""

    call_id: int
    call: WorkerCall


WorkerCall: TypeAlias = PublishCall | InitialResultsCall | AuthorizeCall | ChargeRequestCall | AcquireQuotaCall


class WorkerCallResponse(NamedTuple):
    """Message with the result or the error of a worker's call."""

    call_id: int
    result: Any
    error: SerializedError | None = None


class SerializedError(NamedTuple):
    """A `BrokerError` with all of its attributes. Pickling the exception itself would keep only its message."""

    error_class: type[BrokerError]
    description: str
    error_attributes: dict[str, Any]

    @classmethod
    def from_error(cls, error: BrokerError) -> SerializedError:
        """Capture an error without its traceback."""
        return cls(type(error), error.description, dict(vars(error)))

    def to_error(self) -> BrokerError:
        """Recreate the original error, for raising it in this process."""
        error = self.error_class.__new__(self.error_class, self.description)
        error.args = (self.description,)
        vars(error).update(self.error_attributes)
        return error


def pack_message(message: object) -> bytes:
    """Serialize a message with its length prefix."""
    data = pickle.dumps(message, protocol=pickle.HIGHEST_PROTOCOL)
    return _LENGTH_PREFIX.pack(len(data)) + data


class WorkerChannel(asyncio.Protocol):
    """One end of the connection between the main process and a worker.

    It calls `on_message` for each message, and `on_lost` when the connection closes.
    """

    def __init__(self, on_message: Callable[[Any], None], on_lost: Callable[[], None]) -> None:
        self._on_message = on_message
        self._on_lost = on_lost
        self._transport: asyncio.Transport | None = None
        self._read_buffer = bytearray()
        self.write_paused_at: float | None = None  # loop time at which the peer stopped reading

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Store the transport of the new connection."""
        self._transport = cast("asyncio.Transport", transport)

    def connection_lost(self, exc: Exception | None) -> None:
        """Report that the connection was closed by either end."""
        self._transport = None
        self._on_lost()

    def pause_writing(self) -> None:
        """Record when the peer stopped reading."""
        self.write_paused_at = asyncio.get_running_loop().time()

    def resume_writing(self) -> None:
        """Record that the peer is reading again."""
        self.write_paused_at = None

    def data_received(self, data: bytes) -> None:
        """Buffer incoming bytes, and unpickle each complete message and pass it to `on_message`."""
        buffer = self._read_buffer
        buffer += data
        while len(buffer) >= _LENGTH_PREFIX.size:
            end = _LENGTH_PREFIX.size + _LENGTH_PREFIX.unpack_from(buffer)[0]
            if len(buffer) < end:
                return
            message = buffer[_LENGTH_PREFIX.size : end]
            del buffer[:end]
            self._on_message(pickle.loads(message))  # noqa: S301 - written by the broker's own process

    def send(self, message: object) -> None:
        """Queue a message for sending."""
        self.write_packed_message(pack_message(message))

    def write_packed_message(self, data: bytes) -> None:
        """Queue the bytes of a message that `pack_message` has serialized."""
        if self._transport is not None:
            self._transport.write(data)

    @property
    def write_buffer_bytes(self) -> int:
        """The number of bytes in the write buffer that the peer has not read."""
        return 0 if self._transport is None else self._transport.get_write_buffer_size()

    def close(self) -> None:
        """Close the connection after sending the buffered messages."""
        if self._transport is not None:
            self._transport.close()


class MainProcessCalls:
    """A worker's calls to the main process that are waiting for their responses."""

    def __init__(self, channel: WorkerChannel) -> None:
        self._channel = channel
        self._result_future_by_call_id: dict[int, asyncio.Future[Any]] = {}
        self._last_call_id = 0

    async def call(self, request: WorkerCall) -> Any:
        """Send a request to the main process and return its result.

        Raises:
            BrokerError: The main process refused the request or has exited.
        """
        self._last_call_id += 1
        call_id = self._last_call_id
        future = self._result_future_by_call_id[call_id] = asyncio.get_running_loop().create_future()
        self._channel.send(WorkerCallRequest(call_id, request))
        try:
            return await future
        finally:
            self._result_future_by_call_id.pop(call_id, None)

    def complete_call(self, response: WorkerCallResponse) -> None:
        """Pass the result or error in the main process's response to the task that waits for it in `call`."""
        future = self._result_future_by_call_id.pop(response.call_id, None)
        if future is None or future.done():
            return
        if response.error is None:
            future.set_result(response.result)
        else:
            future.set_exception(response.error.to_error())

    def fail_pending_calls(self) -> None:
        """Fail all pending calls because the main process has exited."""
        for future in self._result_future_by_call_id.values():
            if not future.done():
                future.set_exception(EngineError("the broker's main process has exited"))
        self._result_future_by_call_id.clear()
