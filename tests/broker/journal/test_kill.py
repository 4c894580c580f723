"""Tests that acknowledged records survive killing the process at any moment."""

from __future__ import annotations

import random
import subprocess
import sys
import threading

import pyoxigraph
import pytest
from support.deltas import replacement

from triplewire.broker.config import JournalConfig
from triplewire.broker.journal.journal import Journal
from triplewire.broker.journal.recovery import recover

pytestmark = pytest.mark.slow

CHILD_SCRIPT = """
import sys
from pathlib import Path
import pyoxigraph
from support.deltas import replacement
from triplewire.broker.dataset.writes.delta_writer import write_delta
from triplewire.broker.journal.snapshot_writer import take_snapshot
from triplewire.broker.config import JournalConfig
from triplewire.broker.journal.journal import Journal
from triplewire.broker.journal.recovery import recover

directory = Path(sys.argv[1])
config = JournalConfig(segment_bytes=10_000, keep_bytes=20_000)
journal = Journal.open(directory, config)
store = pyoxigraph.Store()
recover(directory, store)
number = journal.last_sequence_number
while True:
    number += 1
    journal.append(replacement(number), "child", number)
    write_delta(store, replacement(number))
    journal.commit_last_record()
    sys.stdout.write(f"{number}\\n")
    sys.stdout.flush()
    if number % 100 == 0:
        take_snapshot(journal, store, config, number)
"""


def append_until_killed(directory, seconds):
    """Let a child process append until it is killed, and return the last sequence number that it acknowledged."""
    paths = [path for path in sys.path if path.endswith("tests")]
    child = subprocess.Popen(
        [sys.executable, "-c", f"import sys; sys.path += {paths!r}\n{CHILD_SCRIPT}", str(directory)],
        stdout=subprocess.PIPE,
    )
    first = b"".join(child.stdout.readline() for _ in range(51))  # progress even on a busy machine
    timer = threading.Timer(seconds, child.kill)
    timer.start()
    rest, _ = child.communicate()
    timer.join()
    # The last line may be incomplete.
    return int((first + rest).rsplit(b"\n", 1)[0].rsplit(b"\n", 1)[-1])


def test_acknowledged_records_survive_twenty_kills(tmp_path):
    """The kills hit appends, segment rotations and snapshots."""
    rng = random.Random(20)
    acknowledged = 0
    for _ in range(20):
        acknowledged = append_until_killed(tmp_path, rng.uniform(0.0, 0.1))
        store = pyoxigraph.Store()
        result = recover(tmp_path, store)
        assert acknowledged <= result.last_sequence_number <= acknowledged + 1
        assert frozenset(store) == replacement(result.last_sequence_number).inserted
        Journal.open(tmp_path, JournalConfig()).close()
    assert acknowledged > 1000
