"""Tests of `python -m triplewire.conf.chat` in benchmark and interactive mode."""

from __future__ import annotations

import subprocess
import sys

import pytest
from support import preloaded
from support.applications import CHAT
from support.waiting import TIMEOUT_S, wait_until

from triplewire.clients import SparqlClient

pytestmark = pytest.mark.slow


def test_chat_benchmark_prints_totals_and_exits_with_zero(broker):
    command = [sys.executable, "-P", "-m", "triplewire.conf.chat", "--url", broker.http, "--ws", broker.ws]
    done = preloaded.run(
        [*command, "--clients", "3", "--messages", "4"],
        check=False,
        capture_output=True,
        text=True,
        timeout=TIMEOUT_S,
    )
    assert (done.returncode, done.stderr) == (0, "")
    lines = dict(line.split() for line in done.stdout.splitlines()[1:])
    del lines["seconds"]
    assert lines == {
        **dict.fromkeys(("sent", "received", "delivered", "removed", "known"), "24"),
        "events": "96",
        "errors": "0",
    }


def test_chat_benchmark_exits_with_1_when_events_are_missing(broker, tmp_path):
    profile = tmp_path / "chat.jsap"
    text = CHAT.read_text(encoding="utf-8")
    profile.write_text(text.replace("{ ?message schema:dateReceived ?time }", "{ ?message schema:dateSeen ?time }", 1))
    command = [
        sys.executable,
        "-P",
        "-m",
        "triplewire.conf.chat",
        "--jsap",
        str(profile),
        "--url",
        broker.http,
    ]
    done = preloaded.run(
        [*command, "--clients", "2", "--messages", "1", "--patience", "0.5"],
        check=False,
        capture_output=True,
        text=True,
        timeout=TIMEOUT_S,
    )
    assert done.returncode == 1
    assert "sent      2\n" in done.stdout
    assert "removed   0\n" in done.stdout


def test_chat_exits_with_3_when_broker_is_unreachable():
    command = [sys.executable, "-P", "-m", "triplewire.conf.chat", "--url", "http://127.0.0.1:1"]
    done = preloaded.run(command, check=False, capture_output=True, text=True, timeout=TIMEOUT_S)
    assert done.returncode == 3
    assert done.stderr.startswith("triplewire.conf.chat: can't reach http://127.0.0.1:1")


class InteractiveChatProcess:
    """Interactive chat process that a test drives through standard input and output."""

    def __init__(self, broker, name: str) -> None:
        command = [sys.executable, "-P", "-m", "triplewire.conf.chat", "--url", broker.http, "--name", name]
        self.process = preloaded.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)
        assert "is here" in self.reads()

    def types(self, line: str) -> None:
        self.process.stdin.write(line + "\n")

    def reads(self) -> str:
        return self.process.stdout.readline().rstrip("\n")

    def __enter__(self):
        return self

    def __exit__(self, *_) -> None:
        self.process.stdin.close()
        self.process.stdout.read()
        self.process.stdout.close()
        assert self.process.wait(30) == 0


def test_two_interactive_chat_processes_exchange_messages(broker):
    with InteractiveChatProcess(broker, "anna") as anna, InteractiveChatProcess(broker, "bob") as bob:
        anna.types("/users")
        assert anna.reads() == "anna, bob"
        anna.types("bob: hello: you")
        assert bob.reads() == "anna: hello: you"
        assert anna.reads() == "(delivered)"
        anna.types("eve: psst")
        assert anna.reads() == "! unknown user 'eve'; the users are anna, bob"
        anna.types("what?")
        assert anna.reads().startswith("write `name: text`")
        bob.types("/leave")
        assert bob.process.wait(30) == 0
        anna.types("/leave")
        assert anna.process.wait(30) == 0


def test_signal_stops_interactive_chat(broker):
    """A read from the terminal cannot be canceled."""
    with InteractiveChatProcess(broker, "anna") as anna:
        anna.process.terminate()
        assert anna.process.wait(30) == 0
    with InteractiveChatProcess(broker, "anna") as anna:
        anna.types("/leave")


def test_chat_benchmark_reports_broker_loss_in_one_line(fresh_broker):
    command = [sys.executable, "-P", "-m", "triplewire.conf.chat", "--url", fresh_broker.http]
    with preloaded.Popen(
        [*command, "--clients", "5", "--messages", "1000"],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    ) as process:
        query = "PREFIX schema: <http://schema.org/> ASK { GRAPH ?g { ?message schema:dateSent ?time } }"
        with SparqlClient(fresh_broker.http) as client:
            wait_until(lambda: client.ask(query))
        fresh_broker.kill()
        _, errors = process.communicate(timeout=110)  # its agents first wait for a restart
    assert process.returncode == 3
    assert "triplewire.conf.chat: " in errors.splitlines()[-1]
    assert "Traceback" not in errors
