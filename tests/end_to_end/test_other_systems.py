"""macOS and Windows, imitated by switching off the facilities of Linux that they lack."""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock
from urllib.parse import quote

import httpx
import psutil
import pytest
from support.processes import has_exited
from support.raw import RawHttpConnection
from support.readers import EX, WORST, ring, watch_for_work
from support.running import RunningBroker
from support.waiting import wait_until

from triplewire.broker.dataset.disk import store_files
from triplewire.broker.runtime.files import write_and_fsync

SCRIPTS = Path(__file__).parents[1] / "support" / "other_systems"
WINDOWS = [sys.executable, "-P", str(SCRIPTS / "like_windows.py")]


@pytest.fixture
def macos(tmp_path):
    script = tmp_path / "triplewire"
    script.write_text(f'#!/bin/sh\nexec "{sys.executable}" -P "{SCRIPTS}/like_macos.py" "$@"\n')
    script.chmod(0o755)
    broker = RunningBroker.start("--set", "limits.query_bytes=30000000", executable=str(script))
    triples = " . ".join(map(str, ring()))
    httpx.post(f"{broker.http}/update", data={"update": f"INSERT DATA {{ {triples} }}"})
    yield broker
    broker.stop()


def query(broker, text):
    return httpx.post(f"{broker.http}/query", data={"query": f"PREFIX : <{EX}> {text}"})


@pytest.mark.slow
def test_macos_broker_raises_its_file_limit_and_limits_the_memory_of_queries(macos):
    assert psutil.Process(macos.process.pid).rlimit(psutil.RLIMIT_NOFILE)[0] > 256
    assert "limits.query_bytes" in query(macos, WORST["order"]).text
    assert query(macos, "SELECT (COUNT(*) AS ?n) { ?s ?p ?o }").status_code == 200


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["ask", "cross join", "construct"])
def test_macos_reader_inherits_no_files_and_ends_with_a_killed_broker(macos, kind):
    assert query(macos, "SELECT (COUNT(*) AS ?n) { ?s ?p ?o }").status_code == 200
    (reader,) = psutil.Process(macos.process.pid).children()
    assert reader.num_fds() == 4
    is_working = watch_for_work(reader.pid)
    try:
        with RawHttpConnection(macos.http) as raw:
            raw.send(f"GET /query?query={quote(f'PREFIX : <{EX}> {WORST[kind]}')} HTTP/1.1\r\nHost: x\r\n\r\n")
            wait_until(is_working)
            macos.process.kill()
            wait_until(lambda: has_exited(reader.pid))
    finally:
        with contextlib.suppress(psutil.NoSuchProcess):
            reader.kill()


def test_macos_flushes_the_drive_and_falls_back_only_where_that_is_unsupported(monkeypatch, tmp_path):
    full_sync = Mock(side_effect=[0, OSError(errno.ENOTSUP, "unsupported"), OSError(errno.EIO, "broken")])
    monkeypatch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", full_sync)
    monkeypatch.setattr(os, "fsync", Mock())
    for plain_syncs in (0, 1):
        write_and_fsync(tmp_path / "file", b"data")
        assert (full_sync.call_args.args[1], os.fsync.call_count) == (51, plain_syncs)
    with pytest.raises(OSError, match="broken"):
        write_and_fsync(tmp_path / "file", b"data")


def test_boot_is_identified_without_proc(monkeypatch, tmp_path):
    monkeypatch.setattr(store_files, "_BOOT_ID_PATH", tmp_path / "absent")
    assert store_files.read_boot_id() == store_files.read_boot_id() != ""


@pytest.mark.slow
def test_windows_imports_every_client_class_and_command():
    result = subprocess.run(WINDOWS, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stderr


@pytest.mark.slow
def test_windows_commands_update_subscribe_and_stop_on_a_signal(broker):
    subprocess.run([*WINDOWS, "update", "--url", broker.http, "INSERT DATA { <urn:s> <urn:p> 'hi' }"], check=True)
    command = [*WINDOWS, "subscribe", "--url", broker.http, "SELECT ?o { ?s ?p ?o }"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as subscriber:
        try:
            assert any("hi" in line for line in subscriber.stdout)
        finally:
            subscriber.terminate()
    assert subscriber.returncode == 0


@pytest.mark.slow
def test_windows_serve_recommends_wsl():
    result = subprocess.run([*WINDOWS, "serve"], capture_output=True, text=True, check=False)
    assert result.returncode == 2
    assert "WSL" in result.stderr
