"""Subprocess helpers of the fan-out benchmark."""

from __future__ import annotations

import json
import subprocess
import sys
import time

import psutil
import pytest
from bench.fanout.processes import (
    Program,
    cpu_s,
    free_port,
    process_tree,
    resident_kb,
    start_server,
    stop_server,
)


@pytest.fixture
def busy():
    """Process that spins on the CPU."""
    with subprocess.Popen([sys.executable, "-c", "while True: pass"]) as process:
        yield process
        process.kill()


def test_measured_cpu_time_of_a_process_agrees_with_psutil(busy):
    time.sleep(0.3)
    before, ticks, after = cpu_s([busy.pid]), sum(psutil.Process(busy.pid).cpu_times()[:2]), cpu_s([busy.pid])
    assert before - 0.021 <= ticks <= after + 0.021  # two figures of 10 ms
    assert after > 0


def test_measured_resident_memory_includes_20_mb_that_the_process_allocated():
    program = "held = bytearray(20 << 20); print('held', flush=True); input()"
    with subprocess.Popen([sys.executable, "-c", program], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        process.stdout.readline()
        memory_kb = resident_kb([process.pid])
        process.stdin.write(b"\n")
    assert 20_480 < memory_kb < 60_000


def test_process_tree_includes_children():
    program = "import subprocess, sys; subprocess.run(['sleep', '5'])"
    with subprocess.Popen([sys.executable, "-c", program]) as process:
        until = time.monotonic() + 5
        while len(pids := process_tree(process.pid)) < 2 and time.monotonic() < until:
            time.sleep(0.02)
        for pid in reversed(pids):
            psutil.Process(pid).kill()
    assert len(pids) == 2


def test_reading_from_an_exited_program_raises():
    program = Program("publisher", sink="no such sink", host="127.0.0.1", port=1, path="", rate=1, seed=1)
    with pytest.raises(RuntimeError, match="publisher ended"):
        program.answer(10)
    program.stop()


def test_reading_from_a_silent_program_times_out():
    plan = {"host": "127.0.0.1", "port": free_port(), "protocol": "http", "path": "/", "source": "127.0.0.2"}
    program = Program("generator", **plan, consumers=1, rate=1000, join_s=1)
    reply = program.answer(10)
    assert reply["joined"] == 0
    assert "refused" in json.dumps(reply["refused"]).lower()
    with pytest.raises(TimeoutError):
        program.answer(0.1)
    program.stop()


def test_failed_server_start_reports_its_output(tmp_path):
    command = [sys.executable, "-c", "print('no room'); raise SystemExit(3)"]
    with pytest.raises(RuntimeError, match="no room"):
        start_server(command, free_port(), log=tmp_path / "log")


def test_server_process_runs_after_start_and_has_exited_after_stop(tmp_path):
    port = free_port()
    process = start_server(
        [sys.executable, "-m", "http.server", str(port), "-b", "127.0.0.1"], port, log=tmp_path / "log"
    )
    assert process.poll() is None
    stop_server(process)
    assert process.poll() is not None
