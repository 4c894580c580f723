"""`triplewire serve` keeps its data in the working directory, where the other commands find it."""

from __future__ import annotations

import contextlib
import json
import subprocess
import sys
from pathlib import Path

import httpx
import pytest
from support.running import RunningBroker

pytestmark = pytest.mark.slow

INSERT = "INSERT DATA { <urn:s> <urn:p> 1 }"
DIRECTORY = Path("triplewire-data")


@pytest.fixture(autouse=True)
def working_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("TRIPLEWIRE_URL", raising=False)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))


@contextlib.contextmanager
def serve(*arguments):
    """Run a broker, and kill it at the end of the block."""
    broker = RunningBroker.start(*arguments, memory=False)
    try:
        yield broker
    finally:
        broker.process.kill()
        broker.stop()


def run(*arguments, exit_code=0):
    command = [sys.executable, "-P", "-m", "triplewire.clients", *arguments]
    result = subprocess.run(command, capture_output=True, text=True, check=False, timeout=120)
    assert result.returncode == exit_code, result.stderr
    return result.stdout


def count_quads(broker):
    return httpx.get(f"{broker.http}/health").json()["dataset"]["quads"]


def test_data_survives_a_kill_and_a_restore():
    with serve():
        run("update", INSERT)
        run("backup", "monday")
        with pytest.raises(RuntimeError, match="--memory"):
            RunningBroker.start(memory=False)
    run("verify")
    with serve() as broker:
        assert count_quads(broker) == 1
    DIRECTORY.rename("old")
    run("restore", "monday")
    with serve() as broker:
        assert count_quads(broker) == 1


@pytest.mark.parametrize("argument", ["--memory", "rooms.ttl"])
def test_broker_in_memory_creates_no_directory(argument):
    Path("rooms.ttl").write_text("<urn:s> <urn:p> 1 .")
    with serve(argument):
        assert not DIRECTORY.exists()


def test_command_is_the_owner_only_without_an_address_or_a_login():
    with serve("--secure") as broker:
        run("update", INSERT)
        run("register", "--identity", "desk")
        run("update", "--url", broker.http, "CLEAR ALL", exit_code=1)
        assert "urn:s" in run("export")


def test_variable_keeps_the_owner_only_if_it_names_the_same_broker(monkeypatch):
    with serve("--secure") as broker, serve("--memory") as other:
        for target in (broker, other):
            monkeypatch.setenv("TRIPLEWIRE_URL", target.http.replace("127.0.0.1", "localhost"))
            run("update", "INSERT DATA { [] <urn:p> 1 }")
        assert count_quads(other) == 1


def test_owner_key_is_not_sent_to_the_address_of_a_profile():
    with serve("--secure") as broker:
        protocol = {"protocol": "http", "port": httpx.URL(broker.http).port}
        protocol["update"] = {"path": "/update", "method": "POST", "format": "JSON"}
        profile = {"host": "127.0.0.1", "sparql11protocol": protocol, "updates": {"ADD": {"sparql": INSERT}}}
        Path("app.jsap").write_text(json.dumps(profile))
        run("update", "--jsap", "app.jsap", "--id", "ADD", exit_code=1)
        run("update", "--jsap", "app.jsap", "--id", "ADD", "--data", DIRECTORY)


def test_directory_and_its_backup_remember_the_engine():
    Path("rooms.ttl").write_text("<urn:s> <urn:p> 1 .")
    run("load", "rooms.ttl", "--engine", "disk")
    run("backup", "monday")
    run("restore", "monday", "--data", "restored")
    for arguments, is_on_disk in [
        ((), True),
        (("--data", "restored"), True),
        (("--set", "store.engine=memory"), False),
        ((), False),
    ]:
        with serve(*arguments) as broker:
            assert count_quads(broker) == 1
            assert ("queried on disk" in "".join(broker.lines)) == is_on_disk
