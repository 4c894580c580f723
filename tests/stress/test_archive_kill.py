"""The archive equals the journal after its writer is killed. `TRIPLEWIRE_KILLS` sets the number of kills."""

from __future__ import annotations

import json
import os
import random
import signal
import subprocess
import sys
import threading
import time

import pytest
from support import preloaded
from support.archives import (
    read_archive_rows,
    read_journal_rows,
    send_sample_updates,
    start_persistent_broker,
)
from support.histories import QUICK
from support.spark import shared_session, write_worker_launcher

pytestmark = pytest.mark.slow

# Each kill costs one Spark start.
KILLS = int(os.environ.get("TRIPLEWIRE_KILLS", "1"))


@pytest.fixture
def archivers():
    """List of processes whose process groups are killed after the test."""
    processes = []
    yield processes
    for process in processes:
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)
            process.communicate()


def start_archiver(data, out, *arguments):
    """Start `triplewire archive write` in a new process group, which also contains its JVM."""
    command = [sys.executable, "-P", "-m", "triplewire.clients", "archive", "write"]
    command += ["--data", str(data), "--out", str(out), "--master", "local[2]", *QUICK]
    command += arguments
    return preloaded.Popen(
        command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, start_new_session=True, text=True
    )


def count_parquet_files(out):
    """Count the Parquet files that the archiver has created."""
    return sum(1 for _ in out.glob("live/*/changes/day=*/*.parquet"))


def has_caught_up(data, out):
    """Check whether the last committed batch reaches the end of the journal."""
    checkpoint = out / "live/00000001/checkpoint"
    batches = sorted(int(path.name) for path in (checkpoint / "commits").iterdir() if path.name.isdigit())
    offset = json.loads((checkpoint / "offsets" / str(batches[-1])).read_text().splitlines()[-1])
    return offset["sequence"] == max(row[0] for row in read_journal_rows(data))


@pytest.mark.timeout(900)
def test_archive_equals_journal_after_archiver_is_killed_and_restarted(
    tmp_path, tmp_path_factory, archivers, monkeypatch
):
    from triplewire.clients.historic.archive.archive import Archive

    monkeypatch.setenv("PYSPARK_PYTHON", write_worker_launcher(tmp_path))
    data, out = tmp_path / "data", tmp_path / "out"
    rng = random.Random(7)
    with start_persistent_broker(data) as broker:
        done = threading.Event()

        def write_updates():
            number = 0
            while not done.is_set():
                send_sample_updates(broker, 5, first=number)
                number += 5
                done.wait(1)

        worker = threading.Thread(target=write_updates)
        worker.start()
        try:
            for _ in range(KILLS):
                before = count_parquet_files(out)
                process = start_archiver(data, out, "--every", "100ms", "--batch-bytes", "3000")
                archivers.append(process)
                deadline = time.monotonic() + 240
                while count_parquet_files(out) < before + 3:
                    assert process.poll() is None, process.stderr.read()
                    assert time.monotonic() < deadline
                    time.sleep(0.02)
                time.sleep(rng.random())
                os.killpg(process.pid, signal.SIGKILL)
                process.communicate()
        finally:
            done.set()
            worker.join()
    process = start_archiver(data, out, "--every", "1s", "--compact")
    archivers.append(process)
    deadline = time.monotonic() + 300
    while not has_caught_up(data, out):
        assert process.poll() is None, process.stderr.read()
        assert time.monotonic() < deadline
        time.sleep(0.5)
    process.terminate()
    errors = process.communicate(timeout=300)[1]
    assert process.returncode == 0, errors
    assert read_archive_rows(Archive(shared_session(tmp_path_factory), str(out)).read_changes()) == read_journal_rows(
        data
    )
