"""The publisher follows a reproducible open-loop schedule and reports refusals."""

from __future__ import annotations

import contextlib
import socket
import threading
import time

from bench.fanout.items import MARK
from bench.fanout.processes import Program

OK_RESPONSE = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"


class Sink:
    """HTTP server that records events, and sends a fixed response or none."""

    def __init__(self, response):
        self._response = response
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port = self._listener.getsockname()[1]
        self.on_frame = []
        self._peers = []
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self):
        while True:
            try:
                peer, _ = self._listener.accept()
            except OSError:
                return
            self._peers.append(peer)
            threading.Thread(target=self._serve, args=(peer,), daemon=True).start()

    def _serve(self, peer):
        with peer:
            while data := peer.recv(100_000):
                for mark in MARK.finditer(data):
                    self.on_frame.append((int(mark[2]), float(mark[1]), time.time()))
                if self._response:
                    peer.sendall(self._response)

    def close(self):
        self._listener.close()
        for peer in self._peers:
            with contextlib.suppress(OSError):
                peer.shutdown(socket.SHUT_RDWR)


def run_publisher(response, *, rate, items):
    """Run the publisher. Return the received events and the publisher's two replies."""
    sink = Sink(response)
    program = Program("publisher", sink="http", host="127.0.0.1", port=sink.port, path="/", rate=rate, seed=1)
    program.tell(go=items)
    sent = program.answer(20)
    report = program.answer(20) if response else None
    time.sleep(0.3 if not response else 0)
    sink.close()
    program.stop()
    return sorted(sink.on_frame), sent, report


def test_each_event_carries_its_send_time():
    received, sent, report = run_publisher(OK_RESPONSE, rate=100, items=20)
    assert [number for number, _, _ in received] == list(range(1, 21))
    assert all(0 <= received_at - stamped < 1 for _, stamped, received_at in received)
    assert (report["answered"], report["errors"]) == (20, [])
    assert sent["sent_s"] > 0


def test_two_runs_with_the_same_seed_send_events_at_the_same_intervals():
    one, other = (run_publisher(OK_RESPONSE, rate=50, items=15)[0] for _ in range(2))
    for (_, at, _), (_, again, _) in zip(one, other, strict=True):
        assert abs((at - one[0][1]) - (again - other[0][1])) < 0.2


def test_publisher_sends_all_events_even_if_the_server_never_responds():
    received, _, _ = run_publisher(b"", rate=100, items=10)
    assert [number for number, _, _ in received] == list(range(1, 11))


def test_refused_event_is_reported_as_an_error():
    _, _, report = run_publisher(b"HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\n\r\n", rate=100, items=3)
    assert report["answered"] == 0
    assert "503" in report["errors"][0]
