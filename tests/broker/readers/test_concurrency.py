"""Many threads query the reader processes while another thread writes."""

from __future__ import annotations

import threading
import time

import pyoxigraph
import pytest
from support.readers import deadline, quad

from triplewire.broker.readers.forking import run_job_in_forked_process
from triplewire.broker.wire.media import CSV_RESULTS_FORMAT

pytestmark = pytest.mark.slow

THREADS = 4


def run_concurrently(functions, is_done):
    """Call each function repeatedly on its own thread until `is_done()`, and raise the first error.

    No thread ends before the others are done, because the kernel would kill the processes that it started.
    """
    check_for_hang = deadline(100)
    errors = []
    done = threading.Barrier(len(functions))

    def repeat(function):
        try:
            while not is_done() and not errors:
                check_for_hang()
                function()
        except BaseException as error:  # noqa: BLE001 - raised below
            errors.append(error)
        done.wait(200)

    threads = [threading.Thread(target=repeat, args=(function,)) for function in functions]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(200)
        assert not thread.is_alive(), "a thread hangs"
    if errors:
        raise errors[0]


def test_concurrent_queries_see_every_acknowledged_write_and_never_a_partial_one(make, kind):
    world = make([quad("a", "0"), quad("b", "0")], count=THREADS)
    acknowledged = 0
    observed_values = []

    def write():
        nonlocal acknowledged
        number = acknowledged + 1
        pair = [(quad(name, str(number)), quad(name, str(number - 1))) for name in "ab"]
        world.write([new for new, _ in pair], [old for _, old in pair])
        acknowledged = number
        time.sleep(0.0005 if kind == "memory" else 0.005)

    def ask():
        min_value = acknowledged
        (row,) = world.values("SELECT ?x ?y { :a :p ?x . :b :p ?y }")
        x, _, y = row.partition(",")
        assert x == y
        assert min_value <= int(x) <= acknowledged + 1
        observed_values.append(int(x))

    run_concurrently(
        [write] + [ask] * THREADS,
        lambda: acknowledged > 100 and len(observed_values) > 200 and len(set(observed_values)) > 20,
    )
    assert world.pool.statistics().deaths == world.pool.statistics().killed == 0


def test_reader_processes_still_start_while_another_thread_writes_continuously(memory):
    world = memory()
    number = 0

    def write():
        nonlocal number
        number += 1
        world.write([quad("a", str(number))], [quad("a", str(number - 1))])

    answers = []

    def ask():
        world.pool.retire_all_processes()
        answers.append(world.answer("ASK {}", check=deadline(60)))

    run_concurrently([write, ask], lambda: len(answers) >= 10)


def test_a_hundred_forks_succeed_while_other_threads_are_busy(memory):
    world = memory([quad(f"n{n}", str(n)) for n in range(1000)], count=THREADS)
    number = 0

    def write():
        nonlocal number
        number += 1
        world.write([quad("a", str(number))], [quad("a", str(number - 1))])
        time.sleep(0.0002)

    def ask():
        world.pool.retire_all_processes()
        assert world.answer("ASK { :n7 :p '7' }", CSV_RESULTS_FORMAT, check=deadline(60)) == b"true"

    def use_other_store():
        other = pyoxigraph.Store()
        other.load(b'<http://x/a> <http://x/b> "c" .', format=pyoxigraph.RdfFormat.N_TRIPLES)
        assert len(list(other.query("SELECT * { ?s ?p ?o }"))) == 1
        sorted(str(n) for n in range(1000))
        time.sleep(0.001)

    def job():
        assert run_job_in_forked_process(world.quiet, lambda: str(len(world.store)).encode(), deadline(60)) in {
            b"1001",
            b"1000",
        }

    run_concurrently([write, use_other_store, job] + [ask] * THREADS, lambda: world.pool.statistics().forks >= 100)
    assert world.pool.statistics().deaths == 0
