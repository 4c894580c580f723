"""A loss of power takes what was not synced: with `journal.fsync = "always"` nothing that was acknowledged."""

from __future__ import annotations

import threading
import time

import httpx
import pyoxigraph
import pytest
from support.faults import Asking
from support.power import Power
from support.running import RunningBroker

from triplewire.broker.journal.record import decode
from triplewire.broker.journal.recovery import recover
from triplewire.broker.journal.segment import SegmentReader, first_sequences, segment_path

pytestmark = pytest.mark.slow

WRITERS = 3


class Writers:
    """Insert numbers, each its own, until the broker is gone; note when each was acknowledged."""

    def __init__(self, broker):
        self.acknowledged = {}
        self._threads = [
            threading.Thread(target=self._write, args=(broker, first)) for first in range(WRITERS)
        ]
        for thread in self._threads:
            thread.start()

    def _write(self, broker, number):
        with Asking(broker) as asking:
            try:
                while asking.insert(number, 200):
                    self.acknowledged[number] = time.monotonic()
                    number += WRITERS
            except httpx.TransportError:
                return

    def join(self):
        for thread in self._threads:
            thread.join()


def run(folder, seconds, *settings):
    """Let a broker be written to for a while, then die; its notes, and what was acknowledged when."""
    folder.mkdir()
    power = Power(folder)
    broker = RunningBroker.start(
        "--data", str(folder / "data"), *(f"--set={each}" for each in settings), memory=False, env=power.env
    )
    writers = Writers(broker)
    time.sleep(seconds)
    broker.kill()
    died = time.monotonic()
    writers.join()
    return power, writers.acknowledged, died


def numbers(directory):
    """What a broker would have there."""
    store = pyoxigraph.Store()
    recover(directory, store)
    return {int(quad.subject.value.removeprefix("urn:n")) for quad in store}


def number_of(text):
    return int(text.partition("urn:n")[2].partition(">")[0])


def test_no_answer_comes_before_its_sync(tmp_path):
    """Of each update that was ever acknowledged: its record was safe by then, its segment's name, too."""
    power, acknowledged, _ = run(tmp_path / "one", 2, "journal.fsync=always", "journal.segment_bytes=50000")
    data = tmp_path / "one" / "data"
    assert len(first_sequences(data)) > 1
    assert len(acknowledged) > 50
    safe = {}
    for first in first_sequences(data):
        path = segment_path(data, first)
        syncs = [(at, size) for at, synced, size, _ in power.syncs() if synced == str(path)]
        named = min(at for at, _, _, names in power.syncs() if names and path.name in names)
        reader = SegmentReader(path)
        for frame in reader.frames():
            end = reader.offset
            at = min((at for at, size in syncs if size >= end), default=float("inf"))
            safe[number_of(decode(frame).inserted.decode())] = max(at, named)
        reader.close()
    late = {number for number, at in acknowledged.items() if safe[number] > at}
    assert not late


@pytest.mark.parametrize(("fsync", "within_s"), [("always", 0.0), ("interval", 1.0)])
def test_what_is_left(tmp_path, fsync, within_s):
    """Snapshots, segments that go, and a tail that is cut at any byte: all that should be safe is there."""
    settings = [f"journal.fsync={fsync}", f"journal.fsync_s={within_s or 1.0}"]
    busy = ["journal.segment_bytes=100000", "journal.snapshot_bytes=200000", "journal.keep_bytes=100000"]
    power, acknowledged, died = run(tmp_path / "one", 2.5, *settings, *busy)
    data = tmp_path / "one" / "data"
    wanted = {number for number, at in acknowledged.items() if at < died - within_s}
    assert len(wanted) > 50
    last = segment_path(data, first_sequences(data)[-1])
    synced = max((size for _, path, size, _ in power.syncs() if path == str(last)), default=0)
    unsynced = last.stat().st_size - synced
    for more in sorted({0, 1, unsynced, *range(0, unsynced, max(1, unsynced // 40))}):
        left = power.lost(data, tmp_path / "left", more)
        assert wanted <= numbers(left), more
        power.forget(left)
    broker = RunningBroker.start(
        "--data", str(power.lost(data, tmp_path / "left", unsynced // 2)), memory=False
    )
    with Asking(broker) as asking:
        assert wanted <= asking.numbers()
        assert asking.insert(1_000_000)
    assert broker.stop() == 0
