"""A reader process retries when the store's files change. The other tests cover the rest of its loop from outside."""

from __future__ import annotations

import pickle
import socket

import pyoxigraph
import pytest
from support.readers import quad

from triplewire.broker.readers import child
from triplewire.broker.readers.child import ReaderProcessLoop, encode_result_format
from triplewire.broker.readers.memory import AddressSpaceLimit
from triplewire.broker.readers.wire import (
    END_OF_RESULTS_FRAME,
    ERROR_FRAME,
    EXPECTED_QUERY_FORM_FRAME,
    QUERY_FRAME,
    RESULT_DATA_FRAME,
    RESULT_FORMAT_FRAME,
    UNEXPECTED_QUERY_FORM_FRAME,
    FrameChannel,
)
from triplewire.broker.wire.media import CSV_RESULTS_FORMAT

STALE_FILE_ERROR = RuntimeError("Corruption: IO error: No such file or directory: 000009.sst")


class FailingStore:
    """A store whose first queries fail."""

    def __init__(self, *errors):
        self._errors = list(errors)
        self._store = pyoxigraph.Store()
        self._store.add(quad("a", "1"))

    def query(self, text, **options):
        if self._errors:
            raise self._errors.pop(0)
        return self._store.query(text, **options)


@pytest.fixture
def frames(monkeypatch):
    """Provide a function that runs one query, and returns the frames sent and how often the store was opened."""
    monkeypatch.setattr(child, "_STORE_REOPEN_DELAY_S", 0)

    def ask(store, likely, *, attempts=3):
        broker_socket, reader_socket = socket.socketpair()
        with broker_socket, reader_socket:
            openings = []

            def open_store():
                openings.append(store)
                return store

            channel = FrameChannel(broker_socket)
            request = pickle.dumps(
                (
                    "SELECT ?o { ?s ?p ?o }",
                    {},
                    likely,
                    encode_result_format(CSV_RESULTS_FORMAT.oxigraph_format),
                )
            )
            if likely != "SELECT":
                channel.send((RESULT_FORMAT_FRAME, encode_result_format(CSV_RESULTS_FORMAT.oxigraph_format)))
            ReaderProcessLoop(
                FrameChannel(reader_socket), open_store, AddressSpaceLimit(0), attempts
            )._handle_frame_from_parent(QUERY_FRAME, request)
            reader_socket.close()
            received = [channel.receive()]
            while received[-1][0] not in {END_OF_RESULTS_FRAME, ERROR_FRAME}:
                received.append(channel.receive())
            return received, len(openings)

    return ask


@pytest.mark.parametrize(
    ("likely", "first"),
    [("SELECT", (EXPECTED_QUERY_FORM_FRAME, b"")), ("ASK", (UNEXPECTED_QUERY_FORM_FRAME, b"SELECT"))],
)
def test_query_is_silently_retried_on_a_reopened_store_if_a_store_file_vanished(frames, likely, first):
    expected_frames = [first, (RESULT_DATA_FRAME, b"o\r\n1\r\n"), (END_OF_RESULTS_FRAME, b"")]
    assert frames(FailingStore(), likely) == (expected_frames, 1)
    assert frames(FailingStore(STALE_FILE_ERROR, FileNotFoundError("No such file or directory")), likely) == (
        expected_frames,
        3,
    )


def test_missing_store_file_error_is_reported_after_the_last_retry(frames):
    received, openings = frames(FailingStore(STALE_FILE_ERROR, STALE_FILE_ERROR, STALE_FILE_ERROR), "SELECT")
    assert received == [(ERROR_FRAME, f"RuntimeError\n{STALE_FILE_ERROR}".encode())]
    assert openings == 3


def test_query_error_unrelated_to_missing_store_files_is_reported_without_a_retry(frames):
    assert frames(FailingStore(OSError("no route")), "SELECT") == ([(ERROR_FRAME, b"OSError\nno route")], 1)
    assert frames(FailingStore(STALE_FILE_ERROR), "SELECT", attempts=1)[0][0][0] == ERROR_FRAME
