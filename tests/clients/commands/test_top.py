"""`triplewire top`."""

from __future__ import annotations

import os
import pty
import re
import signal
import subprocess
import sys
import time

import httpx
import pytest
from support import preloaded
from support.cli_running import run_cli_process
from support.running import RunningBroker
from support.secured import SecuredBroker

from triplewire.clients import cli

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def broker():
    running_broker = RunningBroker.start()
    yield running_broker
    running_broker.stop()


def test_top_once_prints_health_and_update_rate_without_escape_codes(broker):
    script = [sys.executable, "-P", "-m", "triplewire.clients", "top", "--url", broker.http, "--once"]
    update = {"update": "INSERT DATA { <a:a> <a:b> 1 }"}
    rate = None
    while rate is None:  # on a busy machine an interval can pass without an update
        with preloaded.Popen([*script, "--interval", "0.5"], stdout=subprocess.PIPE, text=True) as process:
            while process.poll() is None:
                httpx.post(f"{broker.http}/update", data=update).raise_for_status()
                time.sleep(0.05)
            said, _ = process.communicate(timeout=30)
        assert process.returncode == 0
        assert f"at {broker.http}: healthy" in said
        rate = re.search(r"^updates +([\d.]+) +\S+ (us|ms)", said, re.MULTILINE)
    assert float(rate.group(1)) > 0
    assert "\x1b" not in said


def test_top_prints_screens_to_a_pipe_until_sigint(broker):
    with run_cli_process("top", "--url", broker.http, "--interval", "0.2") as process:
        blocks = 0
        for line in process.stdout:
            blocks += line.startswith(b"triplewire ")
            if blocks == 3:
                break
    assert process.returncode == 130
    assert process.errors == ""


def test_terminal_screen_is_restored_on_sigint(broker):
    ours, theirs = pty.openpty()
    command = [
        sys.executable,
        "-P",
        "-m",
        "triplewire.clients",
        "top",
        "--url",
        broker.http,
        "--interval",
        "0.2",
    ]
    with preloaded.Popen(command, stdin=theirs, stdout=theirs, stderr=theirs) as process:
        os.close(theirs)
        said = b""
        while said.count(b"\x1b[H") < 3:
            said += os.read(ours, 65536)
        process.send_signal(signal.SIGINT)
        try:
            while some := os.read(ours, 65536):
                said += some
        except OSError:
            pass  # Reading a pty fails once the other side is closed.
    os.close(ours)
    assert said.startswith(b"\x1b[?1049h")
    assert b"queue          0 of 1,000" in said
    assert said.endswith(b"\x1b[?1049l")


def test_unreachable_or_wrong_server_exits_with_an_error(capsys, broker):
    assert cli.run(["top", "--once", "--url", "http://127.0.0.1:9"]) == 3
    assert "http://127.0.0.1:9/metrics" in capsys.readouterr().err
    assert cli.run(["top", "--once", "--url", broker.streams]) == 1
    assert capsys.readouterr().err.startswith("triplewire: ")


def test_top_continues_after_a_broker_restart():
    broker = RunningBroker.start()
    with run_cli_process("top", "--url", broker.http, "--interval", "0.2") as process:
        lines = iter(process.stdout.readline, b"")
        assert any(b"healthy" in line for line in lines)
        broker.stop()
        assert any(b"trying again" in line for line in lines)
        again = RunningBroker.start("--http-port", broker.http.rpartition(":")[2])
        try:
            assert any(b"healthy" in line for line in lines)
        finally:
            again.stop()
    assert process.errors == ""


@pytest.mark.parametrize("arguments", [["--interval", "0"], ["--interval", "x"], ["--url", "localhost"], ["more"]])
def test_invalid_options_are_usage_errors(arguments):
    assert cli.run(["top", *arguments]) == 2


def test_top_needs_the_admin_scope_on_a_secure_broker(tmp_path, capsys):
    with SecuredBroker(tmp_path) as broker:
        ca = str(tmp_path / "ca.pem")
        arguments = ["top", "--once", "--interval", "0.1", "--url", broker.running.https, "--ca", ca]
        assert cli.run(arguments) == 1
        assert "scope admin" in capsys.readouterr().err
        assert cli.run([*arguments, "--token", broker.token("reader")]) == 1
        assert "403" in capsys.readouterr().err
        assert cli.run([*arguments, "--token", broker.token("admin")]) == 0
        assert ": healthy, up" in capsys.readouterr().out
