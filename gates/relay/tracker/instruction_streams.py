"""The server-sent event streams that push instructions to nodes, one for each node.

Only the newest instructions matter. So nothing is queued for a slow reader but a flag, and the instructions
are built when they can be sent.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable
from typing import Final

from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from triplewire.broker.errors import ShuttingDown

from .nodes import NodeRecord
from .state import TrackerState

log = logging.getLogger("triplewire.gates.relay")

SSE_MEDIA_TYPE: Final = "text/event-stream"
_SSE_KEEP_ALIVE_COMMENT: Final = b": still here\n\n"
_RESPONSE_HEADERS: Final = (
    (b"content-type", f"{SSE_MEDIA_TYPE}; charset=utf-8".encode()),
    (b"cache-control", b"no-store"),
    (b"x-accel-buffering", b"no"),  # Otherwise nginx buffers the events.
)


class NodeInstructionStreams:
    """The open server-sent event streams over which a tracker pushes neighbor assignments to its nodes.

    A stream sends a comment after `keep_alive_interval_s` idle seconds, and is aborted if a write takes longer than
    `send_timeout_s`.
    """

    def __init__(
        self,
        tracker_state: TrackerState,
        clock: Callable[[], float],
        *,
        keep_alive_interval_s: float,
        send_timeout_s: float,
    ) -> None:
        self.keep_alive_interval_s = keep_alive_interval_s
        self.send_timeout_s = send_timeout_s
        self._tracker_state = tracker_state
        self._clock = clock
        self._streams_by_node_id: dict[str, NodeInstructionSseResponse] = {}
        self._is_closed = False

    def __len__(self) -> int:
        return len(self._streams_by_node_id)

    def open_stream_for_node(self, node: str, instance: str) -> NodeInstructionSseResponse:
        """Open the event stream that pushes a node's instructions, and end its previous one.

        This raises NotFound if the node is not alive, Conflict if it is alive as another process, and ShuttingDown
        after `close`.
        """
        if self._is_closed:
            raise ShuttingDown("the tracker is shutting down")
        record = self._tracker_state.nodes.open_instruction_stream(node, instance)
        previous_stream = self._streams_by_node_id.get(node)
        if previous_stream is not None:
            previous_stream.end()
        stream = self._streams_by_node_id[node] = NodeInstructionSseResponse(self, node, record)
        return stream

    def wake_streams_of_nodes(self, nodes: Iterable[str]) -> None:
        """Make each node's event stream send its current instructions, or end if the node has been removed."""
        for node in nodes:
            if (stream := self._streams_by_node_id.get(node)) is not None:
                stream.schedule_sending_instructions()

    def close(self) -> None:
        """End all instruction streams, and refuse new ones."""
        self._is_closed = True
        for stream in self._streams_by_node_id.values():
            stream.end()

    def encode_instructions_as_sse(self, stream: NodeInstructionSseResponse) -> bytes | None:
        """Encode a node's current instructions as an event, or return None if the node has been removed."""
        if self._tracker_state.nodes.get(stream.node_id) is not stream.node_record:
            return None
        instructions = self._tracker_state.get_instructions_for_node(stream.node_id)
        return b"data: %b\n\n" % instructions.encode() if instructions is not None else None

    def remove(self, stream: NodeInstructionSseResponse) -> None:
        """Unregister an instruction stream that has ended for any reason."""
        if self._streams_by_node_id.get(stream.node_id) is stream:
            del self._streams_by_node_id[stream.node_id]
        self._tracker_state.nodes.close_instruction_stream(stream.node_record, self._clock())


class NodeInstructionSseResponse(Response):
    """The streaming response that sends one node its current instructions, and then each change."""

    def __init__(self, open_streams: NodeInstructionStreams, node_id: str, node_record: NodeRecord) -> None:
        super().__init__()
        self.node_id = node_id
        self.node_record = node_record
        self._open_streams = open_streams
        self._wakeup_event = asyncio.Event()
        self._wakeup_event.set()
        self._is_ending = False

    def schedule_sending_instructions(self) -> None:
        """Make the stream send the node's current instructions."""
        self._wakeup_event.set()

    def end(self) -> None:
        """Make the stream finish its response."""
        self._is_ending = True
        self._wakeup_event.set()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Send events until the node disconnects or is removed, or the stream is ended."""
        disconnected = asyncio.create_task(_wait_for_disconnect(receive))
        try:
            async with asyncio.timeout(None) as send_timeout:
                await self._send_events(send, send_timeout, disconnected)
        except TimeoutError:
            log.warning("node %s is not reading its instructions; aborting its connection", self.node_id)
            abort = scope.get("extensions", {}).get("triplewire.abort")
            if abort is not None:
                abort()
        finally:
            disconnected.cancel()
            self._open_streams.remove(self)

    async def _send_events(self, send: Send, send_timeout: asyncio.Timeout, disconnected: asyncio.Task[None]) -> None:
        await send({"type": "http.response.start", "status": 200, "headers": _RESPONSE_HEADERS})
        while not disconnected.done():
            data = _SSE_KEEP_ALIVE_COMMENT
            if self._wakeup_event.is_set():
                self._wakeup_event.clear()
                event = None if self._is_ending else self._open_streams.encode_instructions_as_sse(self)
                if event is None:
                    break
                data = event
            send_timeout.reschedule(asyncio.get_running_loop().time() + self._open_streams.send_timeout_s)
            await send({"type": "http.response.body", "body": data, "more_body": True})
            send_timeout.reschedule(None)
            await self._wait_for_wakeup(disconnected)
        await send({"type": "http.response.body", "body": b"", "more_body": False})

    async def _wait_for_wakeup(self, disconnected: asyncio.Task[None]) -> None:
        """Wait for new instructions, a disconnect, or the time for the next keep-alive comment."""
        woken = asyncio.create_task(self._wakeup_event.wait())
        try:
            await asyncio.wait(
                {woken, disconnected},
                timeout=self._open_streams.keep_alive_interval_s,
                return_when=asyncio.FIRST_COMPLETED,
            )
        finally:
            woken.cancel()


async def _wait_for_disconnect(receive: Receive) -> None:
    while (await receive())["type"] != "http.disconnect":
        pass
