"""Worker threads and the fair lock."""

from __future__ import annotations

import subprocess
import sys
import threading

import pytest
from support.waiting import wait_until

from triplewire.broker.runtime.threads import THREAD_STACK_BYTES, FairLock, WorkerThreads


@pytest.mark.slow
def test_single_worker_runs_work_in_order():
    workers, done = WorkerThreads(1, "test"), []
    for number in range(1000):
        workers.submit(lambda number=number: done.append(number))
    workers.stop()
    workers.join(30)
    assert done == list(range(1000))


def test_blocked_worker_does_not_hold_up_the_others():
    workers, stuck, done = WorkerThreads(3, "test"), threading.Event(), threading.Event()
    together = threading.Barrier(3)
    workers.submit(lambda: stuck.wait(60))
    workers.submit(done.set)
    assert done.wait(30)
    stuck.set()
    for _ in range(2):
        workers.submit(lambda: together.wait(30))
    together.wait(30)
    workers.stop()
    workers.join(30)
    assert not any(thread.is_alive() for thread in workers._threads)


def test_stopping_workers_returns_immediately_and_queued_work_still_finishes():
    workers, release, done = WorkerThreads(1, "test"), threading.Event(), []
    workers.submit(lambda: release.wait(30))
    workers.submit(lambda: done.append(1))
    workers.stop()
    assert done == []
    release.set()
    workers.join(30)
    assert done == [1]


def test_join_returns_after_timeout_while_workers_are_busy():
    workers, release = WorkerThreads(2, "test"), threading.Event()
    for _ in range(2):
        workers.submit(lambda: release.wait(30))
    workers.stop()
    workers.join(0.1)
    assert all(thread.is_alive() for thread in workers._threads)
    assert all(thread.daemon for thread in workers._threads)
    release.set()
    workers.join(30)


def test_large_stack_size_applies_only_to_worker_threads():
    before = threading.stack_size()
    workers = WorkerThreads(2, "reader")
    assert threading.stack_size() == before
    assert THREAD_STACK_BYTES == 64 * 1024 * 1024
    assert [thread.name for thread in workers._threads] == ["reader-0", "reader-1"]
    workers.stop()
    workers.join(30)


DEEPEST = """
import sys, threading
from triplewire.broker.config import JournalConfig, LimitsConfig, SparqlConfig, StoreConfig
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.errors import BrokerError
from triplewire.broker.sparql.guard import check_query_limits
from triplewire.broker.model import Query, Update
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.broker.runtime.threads import WorkerThreads

KINDS = {
    "parentheses": lambda n: "SELECT ?x { ?s ?p ?x FILTER(" + "(" * n + "?x" + ")" * n + ") }",
    "functions": lambda n: "SELECT (" + "STR(" * n + "?x" + ")" * n + " AS ?y) { ?s ?p ?x }",
    "groups": lambda n: "SELECT ?x " + "{ " * n + "?s ?p ?x" + " }" * n,
    "sub-selects": lambda n: "SELECT ?x " + "{ { SELECT ?x " * n + "{ ?s ?p ?x }" + " } }" * n,
    "optionals": lambda n: "SELECT ?x { ?s ?p ?x " + "OPTIONAL { ?s ?p ?x " * n + "}" * n + " }",
    "not exists": lambda n: "SELECT ?x { ?s ?p ?x " + "FILTER NOT EXISTS { ?s ?p ?x " * n + "}" * n + " }",
    "ands": lambda n: "SELECT ?x { ?s ?p ?x FILTER(?x" + " && ?x" * n + ") }",
    "sums": lambda n: "SELECT ?x { ?s ?p ?x FILTER(?x" + " + ?x" * n + " > 1) }",
    "nots": lambda n: "SELECT ?x { ?s ?p ?x FILTER(" + "!" * n + "?x) }",
    "binds": lambda n: "SELECT ?x { ?s ?p ?x " + "".join(f"BIND(1 AS ?v{i}) " for i in range(n)) + "}",
    "unions": lambda n: "SELECT ?x { { ?s ?p ?x } " + "UNION { ?s ?p ?x } " * n + "}",
    "minus": lambda n: "SELECT ?x { ?s ?p ?x " + "MINUS { ?s ?p ?x } " * n + "}",
    "alternatives": lambda n: "SELECT ?x { ?s <a>" + "|<b>" * n + " ?x }",
    "path groups": lambda n: "SELECT ?x { ?s " + "(" * n + "<a>" + ")*" * n + " ?x }",
    "inverses": lambda n: "SELECT ?x { ?s " + "^(" * n + "<a>" + ")" * n + " ?x }",
    "collections": lambda n: "SELECT ?x { ?x ?p " + "(" * n + "1" + ")" * n + " }",
    "triple terms": lambda n: "SELECT ?x { ?x ?p " + "<<( ?s ?p " * n + "1" + " )>>" * n + " }",
}
LIMITS = LimitsConfig()
store = EmbeddedStore(open_dataset(StoreConfig(), JournalConfig()), SparqlConfig(), LIMITS)
store.apply_update(Update("INSERT DATA { <s> <a> 1 }"))

def passes(text):
    try:
        check_query_limits(text, LIMITS)
    except BrokerError:
        return False
    return True

def deepest(kind):
    low, high = 0, 3000
    while low < high:
        middle = (low + high + 1) // 2
        low, high = (middle, high) if passes(KINDS[kind](middle)) else (low, middle - 1)
    return low

def work():
    for kind in KINDS:
        number = deepest(kind)
        print(kind, number, flush=True)
        for text in (KINDS[kind](number), KINDS[kind](number).replace("SELECT ?x", "SELECT *", 1)):
            try:
                store.evaluate(Query(text))
            except BrokerError as error:
                print("refused", kind, str(error)[:80], flush=True)
    print("done", flush=True)

workers = WorkerThreads(1, "reader")
workers.submit(work)
workers.stop()
workers.join(500)
"""


@pytest.mark.slow
def test_deepest_queries_within_the_nesting_limits_do_not_overflow_a_worker_stack():
    """Runs in a subprocess, which an overflow would kill."""
    run = subprocess.run(
        [sys.executable, "-P", "-c", DEEPEST], capture_output=True, text=True, timeout=510, check=False
    )
    assert run.returncode == 0, run.stdout[-500:] + run.stderr[-500:]
    lines = run.stdout.splitlines()
    assert lines[-1] == "done"
    depths = {name: int(number) for name, _, number in (line.rpartition(" ") for line in lines) if number.isdigit()}
    assert len(depths) == 17
    assert all(depths.values()), "each kind is allowed at all"
    assert not run.stderr


@pytest.mark.parametrize("count", [1, 4])
def test_work_waits_while_all_workers_are_busy(count):
    workers, release, done = WorkerThreads(count, "test"), threading.Event(), []
    occupied = threading.Barrier(count + 1)
    for _ in range(count):
        workers.submit(lambda: (occupied.wait(30), release.wait(30)))
    for number in range(3):
        workers.submit(lambda number=number: done.append(number))
    occupied.wait(30)
    assert done == []
    release.set()
    workers.stop()
    workers.join(30)
    assert sorted(done) == [0, 1, 2]


def test_fair_lock_goes_to_waiter_before_holder_reacquires():
    lock, turns = FairLock(), []

    def wait_for_lock():
        if lock.acquire(timeout=60):
            turns.append("waiter")
            lock.release()

    waiter = threading.Thread(target=wait_for_lock)
    with lock:
        waiter.start()
        wait_until(lock._next_waiter_lock.locked)
    with lock:
        turns.append("holder")
    waiter.join()
    assert turns == ["waiter", "holder"]


def test_acquiring_a_held_fair_lock_returns_false_after_the_timeout():
    lock = FairLock()
    with lock:
        assert not lock.acquire(timeout=0.1)
        assert lock.locked()
    assert not lock.locked()
    assert lock.acquire(timeout=0)
    assert not lock.acquire(timeout=0)
    lock.release()
