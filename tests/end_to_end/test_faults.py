"""What a broker lives through in a year: each fault is a real one, and when it has gone, all is well without a restart.

Meanwhile `/health` says what does not work, and nothing that was acknowledged is missing afterwards.
"""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from pathlib import Path

import httpx
import pytest
from support import preloaded
from support.faults import Asking, fill, leftovers, no_descriptors, small_disk, tracebacks, until
from support.requirements import missing
from support.running import RunningBroker, RunningOxigraph, free_port

pytestmark = pytest.mark.slow


def started(folder, *settings, engine="memory", env=None):
    sets = [f"--set={each}" for each in (f"store.engine={engine}", *settings)]
    return RunningBroker.start("--data", str(folder), *sets, memory=False, env=env)


@pytest.fixture
def stopping():
    """Brokers that a test starts, ended whatever happens."""
    brokers = []
    yield brokers
    for broker in brokers:
        if broker.alive:
            broker.stop()


@pytest.mark.parametrize("fsync", ["always", "interval"])
def test_out_of_descriptors(tmp_path, stopping, fsync):
    """Those who are connected are served and what they write is synced; the log says why nobody else comes in."""
    broker = started(tmp_path / "data", f"journal.fsync={fsync}", "journal.fsync_s=0.2")
    stopping.append(broker)
    with Asking(broker) as asking:
        assert asking.insert(0)
        with no_descriptors(broker.process.pid):
            assert all(asking.insert(number) for number in range(1, 20))
            until(lambda: asking.health()["journal"]["unsynced_bytes"] == 0)
            assert asking.health()["status"] == "degraded"
            assert "Too many open files" in asking.health()["problems"]["files"]["reason"]
            with pytest.raises(httpx.TransportError):
                httpx.get(f"{broker.http}/health", timeout=1)
            until(lambda: "! files: no file can be opened" in broker.log)
        assert asking.insert(20)
        until(lambda: asking.health()["status"] == "ok")
        assert httpx.get(f"{broker.http}/health").is_success
        assert asking.numbers() == set(range(21))
    assert not tracebacks(broker)


@pytest.mark.parametrize(
    ("engine", "fsync"), [("memory", "interval"), ("memory", "always"), ("disk", "interval")]
)
def test_a_full_disk(tmp_path, stopping, engine, fsync):
    """Updates are refused and queries answered until there is room; a refusal is a line of the log."""
    with small_disk(tmp_path / "disk", 48) as disk:
        broker = started(disk / "data", f"journal.fsync={fsync}", engine=engine)
        stopping.append(broker)
        with Asking(broker) as asking:
            filler = fill(disk, 6_000_000)
            there, number = set(), 0
            while asking.insert(number, 100_000):
                there.add(number)
                number += 1
                assert number < 500, "more was acknowledged than the disk can hold"
            assert there
            for _ in range(3):
                refused = asking.update(
                    f"INSERT DATA {{ <urn:n{number}> <urn:p> '{os.urandom(100_000).hex()}' }}"
                )
                assert (refused.status_code, refused.json()["error"]) == (500, "store_error")
                assert "No space left" in refused.json()["error_description"]
                assert asking.numbers() == there
            assert asking.health()["status"] == "degraded"
            assert "No space left" in asking.health()["problems"]["updates"]["reason"]
            filler.unlink()
            until(lambda: asking.health()["status"] == "ok")
            assert asking.insert(number, 100_000)
            assert asking.numbers() == there | {number}
        assert not tracebacks(broker)
        broker.kill()
        again = started(disk / "data", engine=engine)
        with Asking(again) as asking:
            assert asking.numbers() == there | {number}
        assert again.stop() == 0
        assert not leftovers(disk)


def test_a_follower_is_there_before_its_leader(tmp_path, stopping):
    """As after both lost power: it waits, and follows as soon as there is somebody to follow."""
    port = free_port()
    with ThreadPoolExecutor(1) as pool:
        with socket.create_server(("127.0.0.1", port)) as stand_in:  # shows that the first attempt has failed
            stand_in.settimeout(30)
            coming = pool.submit(RunningBroker.start, "--follow", f"http://127.0.0.1:{port}", memory=False)
            stand_in.accept()[0].close()
        assert not coming.done()
        # Behind the automatic port: the last one given has the word.
        leader = RunningBroker.start("--data", str(tmp_path), f"--http-port={port}", memory=False)
        stopping.append(leader)
        follower = coming.result(30)
    stopping.insert(0, follower)
    with Asking(leader) as asking, Asking(follower) as following:
        assert asking.insert(1)
        until(lambda: following.numbers() == {1})
        until(lambda: following.health()["status"] == "ok")
        leader.process.send_signal(signal.SIGSTOP)
        try:
            until(lambda: "leader" in following.problems(), 60)
            assert following.numbers() == {1}
        finally:
            leader.process.send_signal(signal.SIGCONT)
        until(lambda: following.health()["status"] == "ok")
        assert following.insert(2)
        assert asking.numbers() == {1, 2}


def test_a_remote_store_that_is_away():
    """Before the broker, or for a while: it is looked for, and used as soon as it is there."""
    port = free_port()
    url = f"http://127.0.0.1:{port}"
    broker = RunningBroker.start(
        f"--set=store.query_endpoint={url}/query", f"--set=store.update_endpoint={url}/update"
    )
    try:
        with Asking(broker) as asking:
            for number in (1, 2):
                until(lambda: "endpoint" in asking.problems())
                assert not asking.insert(0)
                endpoint = RunningOxigraph.start(port=port)
                until(lambda: asking.health()["status"] == "ok")
                assert asking.insert(number)
                assert asking.numbers() == {number}
                endpoint.stop()
                assert asking.update("INSERT DATA { <urn:a> <urn:b> 1 }").status_code == 502
    finally:
        broker.stop()


def test_who_waits_can_be_told_to_stop():
    """A start that waits for a leader ends at once, and well."""
    command = [
        sys.executable,
        "-P",
        "-m",
        "triplewire.clients",
        "serve",
        "--follow",
        f"http://127.0.0.1:{free_port()}",
    ]
    process = preloaded.Popen(
        [*command, "--http-port=0", "--ws-port=0", "--stream-port=0"], stderr=subprocess.PIPE, text=True
    )
    for line in process.stderr:
        if "waiting for it" in line:
            break
    process.terminate()
    assert process.wait(30) == 0
    assert "Traceback" not in process.stderr.read()
    process.stderr.close()


@pytest.mark.parametrize("kept", [True, False])
def test_no_room_for_temporary_files(tmp_path, stopping, kept):
    """A renewal takes its room beside the data; without any, the error names the place.  Nothing is left by a kill."""
    with small_disk(tmp_path / "small", 1) as small:
        filler = fill(small, 16_384)
        data = ["--data", str(tmp_path / "data")] if kept else []
        broker = RunningBroker.start(*data, memory=not kept, env={"TMPDIR": str(small)})
        stopping.append(broker)
        with Asking(broker) as asking:

            def replace(count):
                for number in range(count):
                    update = (
                        "DELETE { ?s ?p ?o } INSERT { ?s ?p %d } WHERE { VALUES ?s { <urn:n1> } ?s ?p ?o }"
                    )
                    asking.update(update % number).raise_for_status()

            def renewals():
                return asking.health()["dataset"]["renewals"]

            asking.insert(1)
            asking.insert(2, 50_000)
            replace(500)
            if kept:
                until(renewals)
            else:
                until(lambda: "renewals" in asking.problems())
                assert str(small) in asking.health()["problems"]["renewals"]["reason"]
                filler.unlink()
            assert asking.numbers() == {1, 2}
            broker.kill()
        assert [path for path in small.iterdir() if path != filler] == []
        assert not leftovers(tmp_path / "data")


@pytest.mark.parametrize("ahead", ["+400d", pytest.param("+1h", marks=pytest.mark.soak)])
def test_a_clock_that_was_ahead(tmp_path, stopping, ahead):
    """One update bears a wrong time; `/health` says so while it is wrong, and later ones bear the right time."""
    clock = tmp_path / "clock"
    clock.write_text("+0")
    library = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)
    if library is None:
        missing("libfaketime")
    env = {
        "LD_PRELOAD": str(library),
        "FAKETIME_TIMESTAMP_FILE": str(clock),
        "FAKETIME_NO_CACHE": "1",
        "FAKETIME_DONT_FAKE_MONOTONIC": "1",
    }
    broker = started(tmp_path / "data", env=env)
    stopping.append(broker)
    with Asking(broker) as asking:
        assert asking.insert(0)
        clock.write_text(ahead)
        assert asking.insert(1)
        until(lambda: "clock" in asking.problems())
        assert asking.insert(2)
        clock.write_text("+0")
        for number in range(3, 12):
            assert asking.insert(number)
        until(lambda: asking.health()["status"] == "ok")
    time.sleep(1.1)  # `now` is rounded down to a whole second, and must be after the last update
    now = datetime.now(UTC).isoformat(timespec="seconds")
    out = tmp_path / "out.nq"
    command = [
        sys.executable,
        "-P",
        "-m",
        "triplewire.clients",
        "journal",
        "restore",
        str(tmp_path / "data"),
        str(out),
    ]
    done = preloaded.run([*command, "--at", now], capture_output=True, text=True, check=True)
    assert len(out.read_text().splitlines()) == 12
    assert "the clock" in done.stderr
