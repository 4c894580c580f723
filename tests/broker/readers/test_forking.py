"""A fork of the broker is isolated from its parent, except for one socket."""

from __future__ import annotations

import gc
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from contextlib import suppress
from pathlib import Path

import pyoxigraph
import pytest
from support.processes import has_exited
from support.readers import Answering, children, deadline, quad, wanted, watch_for_work
from support.requirements import require_proc
from support.waiting import wait_until

from triplewire.broker.errors import DeadlineExceeded, StoreError
from triplewire.broker.journal.snapshot_writer import write_snapshot_draft
from triplewire.broker.readers.forking import describe_exit_status, run_job_in_forked_process


@pytest.fixture(autouse=True)
def _assert_no_process_is_left():
    """Fail a test that leaves a child process behind."""
    before = children()
    yield
    assert children() == before


def run_in_fork(job, check=wanted):
    return run_job_in_forked_process(threading.Lock(), job, check)


def test_forked_job_returns_its_result_without_changing_the_parent():
    store = pyoxigraph.Store()
    store.add(quad("a", "1"))

    def job():
        store.clear()
        return f"{len(store)} {os.getpid()}".encode()

    length, pid = run_in_fork(job).split()
    assert (length, len(store)) == (b"0", 1)
    assert int(pid) != os.getpid()


def test_forked_job_can_return_more_than_the_socket_buffer():
    assert run_in_fork(lambda: b"x" * 10_000_000) == b"x" * 10_000_000


def test_exception_in_a_forked_job_becomes_a_store_error():

    def job():
        raise ValueError("no luck")

    with pytest.raises(StoreError, match="ValueError: no luck"):
        run_in_fork(job)
    with pytest.raises(StoreError, match="SystemExit: 3"):
        run_in_fork(lambda: sys.exit(3))


def test_death_of_a_forked_job_reports_its_signal_or_status():
    with pytest.raises(StoreError, match="SIGKILL"):
        run_in_fork(lambda: os.kill(os.getpid(), signal.SIGKILL))
    with pytest.raises(StoreError, match="exit status 7"):
        run_in_fork(lambda: os._exit(7))


@pytest.mark.slow
def test_deadline_cancels_a_forked_job_and_the_wait_for_the_lock():
    with pytest.raises(DeadlineExceeded):
        run_in_fork(lambda: time.sleep(1000), deadline(0.2))
    store_lock = threading.Lock()
    with store_lock, pytest.raises(DeadlineExceeded):
        run_job_in_forked_process(store_lock, lambda: b"", deadline(0.1))


def test_forked_job_can_write_a_snapshot(tmp_path):
    store = pyoxigraph.Store()
    store.extend([quad(f"n{n}", str(n)) for n in range(1000)])
    run_in_fork(lambda: str(write_snapshot_draft(tmp_path, store, 5).path).encode())
    assert list(tmp_path.rglob("*.gz"))


def test_forked_process_never_runs_the_garbage_collector():
    """Finalizing an on-disk store there would wait for threads that do not exist, even in Python's fork hooks."""
    collecting_pids = set()

    def record_pid(_phase, _info):
        collecting_pids.add(os.getpid())

    before = gc.get_threshold()
    gc.callbacks.append(record_pid)
    gc.set_threshold(1, 0)  # free-threaded Python needs the 0 to collect regardless of the heap's size
    try:
        assert [[] for _ in range(1000)]
        assert run_in_fork(lambda: b"%d" % (os.getpid() in collecting_pids)) == b"0"
    finally:
        gc.set_threshold(*before)
        gc.callbacks.remove(record_pid)
    assert collecting_pids == {os.getpid()} and gc.isenabled()


def test_fork_inherits_no_descriptor_except_its_socket():
    require_proc()
    ours, other = socket.socketpair()
    with ours, other, Path(__file__).open("rb"):
        os.set_inheritable(ours.fileno(), True)

        def job():
            links = {int(link.name): link for link in Path("/proc/self/fd").iterdir()}
            return repr((sorted(links), {fd: str(links[fd].readlink()) for fd in range(4)})).encode()

        fds, names = eval(run_in_fork(job))
    assert fds[:4] == [0, 1, 2, 3] and len(fds) == 5  # the last one is the folder that is being listed
    assert [names[fd] for fd in range(3)] == ["/dev/null"] * 3
    assert names[3].startswith("socket:")


def test_second_reader_does_not_inherit_the_socket_of_the_first(make):
    require_proc()
    world = make()
    busy = [Answering(world), Answering(world)]
    for pid in world.processes():
        links = []
        for link in Path(f"/proc/{pid}/fd").iterdir():
            with suppress(FileNotFoundError):  # a file of the store, closed meanwhile
                links.append(str(link.readlink()))
        assert sum(link.startswith("socket:") for link in links) == 1
        assert not any(link.startswith("pipe:") for link in links)
    for query in busy:
        query.join()


def test_fork_resets_signal_handlers_and_disables_core_dumps():
    import resource

    previous = signal.signal(signal.SIGUSR1, lambda *_: None)
    try:

        def job():
            handlers = [signal.getsignal(n) for n in (signal.SIGUSR1, signal.SIGTERM, signal.SIGINT)]
            mask = signal.pthread_sigmask(signal.SIG_BLOCK, [])
            return repr((list(map(int, handlers)), len(mask), resource.getrlimit(resource.RLIMIT_CORE)[0])).encode()

        handlers, blocked, core = eval(run_in_fork(job))
    finally:
        signal.signal(signal.SIGUSR1, previous)
    assert handlers == [signal.SIG_DFL, signal.SIG_IGN, signal.SIG_IGN]
    assert blocked == 0
    assert core <= 1


BROKER_SCRIPT = """
import pathlib, sys, threading, time
sys.path.insert(0, {tests!r})
from support.readers import WORST, World, ring
world = World({path}, ring())
def ask():
    world.answer("ASK {{}}")
    print(*world.processes(), flush=True)
    world.answer(WORST["count"])
threading.Thread(target=ask, daemon=True).start()
time.sleep(600)
"""


@pytest.mark.slow
def test_reader_processes_exit_when_the_broker_is_killed_even_during_a_query(kind, tmp_path):
    path = f"pathlib.Path({str(tmp_path / 'store')!r})" if kind == "disk" else "None"
    script = BROKER_SCRIPT.format(tests=str(Path(__file__).parents[2]), path=path)
    with subprocess.Popen([sys.executable, "-c", script], stdout=subprocess.PIPE, text=True) as broker:
        (pid,) = map(int, broker.stdout.readline().split())
        try:
            wait_until(watch_for_work(pid))
        finally:
            broker.kill()
    wait_until(lambda: has_exited(pid))


def test_exit_status_is_described_by_signal_name_or_number():
    assert describe_exit_status(-9) == "SIGKILL"
    assert describe_exit_status(-200) == "signal 200"
    assert describe_exit_status(1) == "exit status 1"
    assert describe_exit_status(None) == "it does not end"
