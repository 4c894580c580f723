"""The frames that the broker and a reader process exchange over a stream socket.

A frame is a kind (u8), a payload length (u32, little endian), and the payload.

To the reader process::

    OPEN_STORE             The first frame to a process for an on-disk store: its files are ready to be opened.
    QUERY                  Pickled: the text, Oxigraph's options, the expected query form ("" for none),
                           the format for that form, and the limit on processor time (0 for none).
    DRY_RUN_UPDATE         Like QUERY, for an update. The results are its pickled solutions (dry_run.py).
    DUMP                   Like QUERY, with the graphs to dump (dump.py) in place of the text, options and limit.
    PROBE                  Pickled probes (probes.py). The reply is one RESULT_DATA with their pickled results.
    RESULT_FORMAT          Reply to UNEXPECTED_QUERY_FORM: the kind and media type of the result format.
    CANCEL_QUERY           Reply to UNEXPECTED_QUERY_FORM: the results are not wanted.
    APPLY_DELTAS           The writes that the process has not seen (backlog.py).
    REOPEN_STORE           The store's files have changed, and must be reopened.

To the broker::

    READY                  Reply to OPEN_STORE: the process waits for its first query.
    EXPECTED_QUERY_FORM    The query is valid, and has the expected form.
    UNEXPECTED_QUERY_FORM  The query is valid, and has this other form. The process waits for a reply.
    RESULT_DATA            A chunk of the results.
    END_OF_RESULTS         The results are complete.
    ERROR                  The query failed: the exception's class on one line, then its message.
    OUT_OF_MEMORY          The query ran out of memory. The process exits.
    DISK_FULL              The deltas could not be written to the private files. The process exits.
    PANIC                  An unexpected error occurred. The process exits.
"""

from __future__ import annotations

import socket
import struct
from typing import TypeAlias

from .query import CancelCheck

Frame: TypeAlias = tuple[int, bytes]

(
    QUERY_FRAME,
    RESULT_FORMAT_FRAME,
    CANCEL_QUERY_FRAME,
    APPLY_DELTAS_FRAME,
    REOPEN_STORE_FRAME,
    DRY_RUN_UPDATE_FRAME,
    OPEN_STORE_FRAME,
    PROBE_FRAME,
    DUMP_FRAME,
) = range(1, 10)
(
    UNEXPECTED_QUERY_FORM_FRAME,
    EXPECTED_QUERY_FORM_FRAME,
    RESULT_DATA_FRAME,
    END_OF_RESULTS_FRAME,
    ERROR_FRAME,
    OUT_OF_MEMORY_FRAME,
    PANIC_FRAME,
    DISK_FULL_FRAME,
    READY_FRAME,
) = range(11, 20)

# How often a waiting thread checks whether its query was canceled.
CANCEL_CHECK_INTERVAL_S = 0.05
_FRAME_HEADER = struct.Struct("<BI")
# `recv` allocates this much for each call. From 128 KiB on, that would map and unmap memory (see `tune_allocator`).
_SOCKET_RECEIVE_BYTES = 96 * 1024


class ChannelClosed(Exception):
    """Raised when the process at the other end of a channel has closed it or exited."""


class FrameChannel:
    """One end of a socket that carries frames. One thread at a time may use it."""

    def __init__(self, channel_socket: socket.socket) -> None:
        self._socket = channel_socket
        self._receive_buffer = bytearray()

    def send(self, *frames: Frame, check_canceled: CancelCheck | None = None) -> None:
        """Send frames in one write. Call `check_canceled` whenever the socket times out.

        Raises:
            ChannelClosed: The other process is gone.
        """
        parts: list[bytes] = []
        for kind, payload in frames:
            parts += (_FRAME_HEADER.pack(kind, len(payload)), payload)
        unsent = memoryview(b"".join(parts))
        while unsent:
            try:
                unsent = unsent[self._socket.send(unsent) :]
            except TimeoutError:
                if check_canceled is not None:
                    check_canceled()
            except OSError as error:
                raise ChannelClosed from error

    def receive(self, check_canceled: CancelCheck | None = None) -> Frame:
        """Return the next frame. Call `check_canceled` whenever the socket times out.

        Raises:
            ChannelClosed: The other process is gone.
        """
        buffer = self._receive_buffer
        header_size = _FRAME_HEADER.size
        while len(buffer) < header_size:
            self._fill_buffer(check_canceled)
        kind, length = _FRAME_HEADER.unpack_from(buffer)
        frame_end = header_size + length
        while len(buffer) < frame_end:
            self._fill_buffer(check_canceled)
        with memoryview(buffer) as view:
            payload = bytes(view[header_size:frame_end])
        del buffer[:frame_end]
        return kind, payload

    def close(self) -> None:
        """Close the socket."""
        self._socket.close()

    def _fill_buffer(self, check_canceled: CancelCheck | None) -> None:
        try:
            data = self._socket.recv(_SOCKET_RECEIVE_BYTES)
        except TimeoutError:
            if check_canceled is not None:
                check_canceled()
            return
        except OSError as error:
            raise ChannelClosed from error
        if not data:
            raise ChannelClosed
        self._receive_buffer += data
