"""A broker recovers from real operating-system and network faults without a restart.

During a fault, `/health` names the problem. Afterwards, no acknowledged update is missing.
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

import httpx
import pytest
from support import preloaded
from support.faults import (
    SingleConnectionClient,
    fill_disk,
    find_leftover_files,
    limit_file_descriptors,
    logged_tracebacks,
    small_disk,
)
from support.running import RunningBroker, RunningOxigraph, free_port
from support.waiting import wait_until
from support.wrong_clock import WrongClock

pytestmark = pytest.mark.slow


def start_broker(folder, *settings, engine="memory", env=None):
    options = [f"--set={setting}" for setting in (f"store.engine={engine}", *settings)]
    return RunningBroker.start("--data", str(folder), *options, memory=False, env=env)


@pytest.fixture
def brokers_to_stop():
    """List of brokers that are stopped after the test."""
    brokers = []
    yield brokers
    for broker in brokers:
        if broker.alive:
            broker.stop()


@pytest.mark.parametrize("fsync", ["always", "interval"])
def test_connected_clients_are_served_while_file_descriptors_run_out(tmp_path, brokers_to_stop, fsync):
    broker = start_broker(tmp_path / "data", f"journal.fsync={fsync}", "journal.fsync_s=0.2")
    brokers_to_stop.append(broker)
    with SingleConnectionClient(broker) as client:
        assert client.insert(0)
        with limit_file_descriptors(broker.process.pid):
            assert all(client.insert(number) for number in range(1, 20))
            wait_until(lambda: client.health()["journal"]["unsynced_bytes"] == 0)
            assert client.health()["status"] == "degraded"
            assert "Too many open files" in client.health()["problems"]["files"]["reason"]
            with pytest.raises(httpx.TransportError):
                httpx.get(f"{broker.http}/health", timeout=1)
            wait_until(lambda: "files: " in broker.log)
        assert client.insert(20)
        wait_until(lambda: client.health()["status"] == "ok")
        assert httpx.get(f"{broker.http}/health").is_success
        assert client.numbers() == set(range(21))
    assert not logged_tracebacks(broker)


@pytest.mark.parametrize(("engine", "fsync"), [("memory", "interval"), ("memory", "always"), ("disk", "interval")])
def test_full_disk_refuses_updates_and_serves_queries_until_space_is_free(tmp_path, brokers_to_stop, engine, fsync):
    with small_disk(tmp_path / "disk", 48) as disk:
        broker = start_broker(disk / "data", f"journal.fsync={fsync}", engine=engine)
        brokers_to_stop.append(broker)
        with SingleConnectionClient(broker) as client:
            filler = fill_disk(disk, 6_000_000)
            stored_numbers, number = set(), 0
            while client.insert(number, 100_000):
                stored_numbers.add(number)
                number += 1
                assert number < 500, "more was acknowledged than the disk can hold"
            assert stored_numbers
            for _ in range(3):
                refused = client.update(f"INSERT DATA {{ <urn:n{number}> <urn:p> '{os.urandom(100_000).hex()}' }}")
                assert (refused.status_code, refused.json()["error"]) == (500, "store_error")
                assert "No space left" in refused.json()["error_description"]
                assert client.numbers() == stored_numbers
            assert client.health()["status"] == "degraded"
            assert "No space left" in client.health()["problems"]["updates"]["reason"]
            filler.unlink()
            wait_until(lambda: client.health()["status"] == "ok")
            assert client.insert(number, 100_000)
            assert client.numbers() == stored_numbers | {number}
        assert not logged_tracebacks(broker)
        broker.kill()
        restarted = start_broker(disk / "data", engine=engine)
        with SingleConnectionClient(restarted) as client:
            assert client.numbers() == stored_numbers | {number}
        assert restarted.stop() == 0
        assert not find_leftover_files(disk)


def test_follower_waits_for_a_leader_that_starts_late_or_stalls(tmp_path, brokers_to_stop):
    port = free_port()
    with ThreadPoolExecutor(1) as pool:
        with socket.create_server(("127.0.0.1", port)) as stand_in:  # shows that the first attempt has failed
            stand_in.settimeout(30)
            starting = pool.submit(RunningBroker.start, "--follow", f"http://127.0.0.1:{port}", memory=False)
            stand_in.accept()[0].close()
        assert not starting.done()
        # The last --http-port overrides the automatic port.
        leader = RunningBroker.start("--data", str(tmp_path), f"--http-port={port}", memory=False)
        brokers_to_stop.append(leader)
        follower = starting.result(30)
    brokers_to_stop.insert(0, follower)
    with SingleConnectionClient(leader) as client, SingleConnectionClient(follower) as follower_client:
        assert client.insert(1)
        wait_until(lambda: follower_client.numbers() == {1})
        wait_until(lambda: follower_client.health()["status"] == "ok")
        leader.process.send_signal(signal.SIGSTOP)
        try:
            wait_until(lambda: "leader" in follower_client.problems())
            assert follower_client.numbers() == {1}
        finally:
            leader.process.send_signal(signal.SIGCONT)
        wait_until(lambda: follower_client.health()["status"] == "ok")
        assert follower_client.insert(2)
        assert client.numbers() == {1, 2}


def test_remote_store_is_used_again_after_an_outage():
    port = free_port()
    url = f"http://127.0.0.1:{port}"
    broker = RunningBroker.start(f"--set=store.query_endpoint={url}/query", f"--set=store.update_endpoint={url}/update")
    try:
        with SingleConnectionClient(broker) as client:
            for number in (1, 2):
                wait_until(lambda: "endpoint" in client.problems())
                assert not client.insert(0)
                endpoint = RunningOxigraph.start(port=port)
                wait_until(lambda: client.health()["status"] == "ok")
                assert client.insert(number)
                assert client.numbers() == {number}
                endpoint.stop()
                assert client.update("INSERT DATA { <urn:a> <urn:b> 1 }").status_code == 502
    finally:
        broker.stop()


def test_sigterm_stops_a_follower_that_waits_for_its_leader():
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
        if "waiting" in line:
            break
    process.terminate()
    assert process.wait(30) == 0
    assert "Traceback" not in process.stderr.read()
    process.stderr.close()


@pytest.mark.parametrize("persistent", [True, False])
def test_compaction_fails_on_a_full_temp_disk_only_if_the_broker_has_no_data_directory(
    tmp_path, brokers_to_stop, persistent
):
    """Without temporary space, the error names the folder. A kill leaves no temporary files."""
    with small_disk(tmp_path / "small", 1) as small:
        filler = fill_disk(small, 16_384)
        data = ["--data", str(tmp_path / "data")] if persistent else []
        broker = RunningBroker.start(*data, memory=not persistent, env={"TMPDIR": str(small)})
        brokers_to_stop.append(broker)
        with SingleConnectionClient(broker) as client:

            def replace(count):
                for number in range(count):
                    update = "DELETE { ?s ?p ?o } INSERT { ?s ?p %d } WHERE { VALUES ?s { <urn:n1> } ?s ?p ?o }"
                    client.update(update % number).raise_for_status()

            def renewals():
                return client.health()["dataset"]["renewals"]

            client.insert(1)
            client.insert(2, 50_000)
            replace(800)
            if persistent:
                wait_until(renewals)
            else:
                wait_until(lambda: "renewals" in client.problems())
                assert str(small) in client.health()["problems"]["renewals"]["reason"]
                filler.unlink()
            assert client.numbers() == {1, 2}
            broker.kill()
        assert [path for path in small.iterdir() if path != filler] == []
        assert not find_leftover_files(tmp_path / "data")


@pytest.mark.parametrize("ahead", ["+400d", pytest.param("+1h", marks=pytest.mark.soak)])
def test_clock_jump_is_reported_and_does_not_affect_later_timestamps(tmp_path, brokers_to_stop, ahead):
    clock = WrongClock(tmp_path / "clock")
    broker = start_broker(tmp_path / "data", env=clock.env)
    brokers_to_stop.append(broker)
    with SingleConnectionClient(broker) as client:
        assert client.insert(0)
        clock.set(ahead)
        assert client.insert(1)
        wait_until(lambda: "clock" in client.problems())
        assert client.insert(2)
        clock.set("+0")
        for number in range(3, 12):
            assert client.insert(number)
        wait_until(lambda: client.health()["status"] == "ok")
    time.sleep(1.1)  # `now` is rounded down to a whole second, and must be after the last update
    now = datetime.now(UTC).isoformat(timespec="seconds")
    out = tmp_path / "out.nq"
    command = [sys.executable, "-P", "-m", "triplewire.clients", "journal", "export", str(tmp_path / "data"), str(out)]
    result = preloaded.run([*command, "--at", now], capture_output=True, text=True, check=True)
    assert len(out.read_text().splitlines()) == 12
    assert "clock" in result.stderr
