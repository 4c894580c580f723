"""A reader process can be killed at any time, and its death does not affect the broker."""

from __future__ import annotations

import os
import signal
import time

import pytest
from support.readers import WORST, File, World, children, deadline, question, ring, wanted, watch_for_work

from triplewire.broker.errors import DeadlineExceeded, RequestError
from triplewire.broker.wire.media import CSV_RESULTS_FORMAT


# The engine decides how a reader starts and ends. The query makes no difference to that.
@pytest.mark.parametrize(("kind", "name"), [*(("memory", name) for name in WORST), ("disk", "count")])
@pytest.mark.slow
def test_canceled_query_kills_its_process_and_the_next_query_works(make, name):
    world = make(ring())
    world.answer("ASK {}")
    (pid,) = world.processes()
    is_working = watch_for_work(pid)

    def check():
        if is_working():
            raise DeadlineExceeded("too late")

    with pytest.raises(DeadlineExceeded, match="too late"):
        world.answer(WORST[name], check=check)
    world.pool.run_maintenance(time.monotonic())
    assert not world.processes()
    assert world.pool.statistics().killed == 1
    assert world.answer("ASK { :n0 :p 'value 0' }", CSV_RESULTS_FORMAT) == b"true"
    assert world.pool.statistics().deaths == 0


@pytest.mark.slow
def test_query_over_the_memory_limit_kills_only_its_process(make):
    world = make(ring(), memory_bytes=48 << 20)
    long_value = (
        f"CONCAT(STR(?o0), STR(?o1), '{'x' * 1000}')"  # long values reach the limit quickly even on a busy machine
    )
    text = f"SELECT (GROUP_CONCAT({long_value}) AS ?x) {{ ?s0 :p ?o0 . ?s1 ?q ?o1 . ?s2 :r ?o2 }}"
    for _ in range(2):
        with pytest.raises(RequestError, match=r"more than 50331648 bytes.*limits.query_bytes") as caught:
            world.answer(text, check=deadline(100))
        assert caught.value.code == "query_failed"
        assert world.answer("ASK {}", CSV_RESULTS_FORMAT) == b"true"
    assert world.pool.statistics().deaths == 2
    numbers = " ".join(map(str, range(40)))
    smaller_query = (
        f"SELECT DISTINCT ?x ?y ?z {{ VALUES ?x {{ {numbers} }} VALUES ?y {{ {numbers} }} VALUES ?z {{ {numbers} }} }}"
    )
    assert len(world.values(smaller_query)) == 40**3  # a query that fits succeeds
    assert world.pool.statistics().deaths == 2


def test_stack_overflow_kills_only_the_reader_and_prints_nothing(make, capfd):
    world = make()
    deep = "SELECT * { " + "{" * 100_000 + "}" * 100_000 + " }"
    with pytest.raises(RequestError, match=r"SIGSEGV|SIGABRT"):
        world.answer(deep, check=deadline(100))
    assert world.answer("ASK {}", CSV_RESULTS_FORMAT) == b"true"
    assert world.pool.statistics().deaths == 1
    assert capfd.readouterr().err == ""


@pytest.mark.parametrize("number", [signal.SIGSEGV, signal.SIGKILL, signal.SIGABRT])
@pytest.mark.slow
def test_reader_killed_during_a_query_reports_the_signal_name(make, number):
    world = make(ring())
    world.answer("ASK {}")
    (pid,) = world.processes()
    is_working, signalled = watch_for_work(pid), []

    def signal_once_working():
        if not signalled and is_working():
            signalled.append(number)
            os.kill(pid, number)

    with pytest.raises(RequestError, match=rf"made the engine fail.*{number.name}"):
        world.answer(WORST["count"], check=signal_once_working)
    assert world.answer("ASK {}", CSV_RESULTS_FORMAT) == b"true"
    assert (world.pool.statistics().deaths, world.pool.statistics().killed) == (1, 0)


def test_reader_that_dies_while_idle_is_replaced_silently(make):
    world = make()
    world.answer("ASK {}")
    (pid,) = world.processes()
    os.kill(pid, signal.SIGKILL)
    os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
    assert world.answer("ASK {}", CSV_RESULTS_FORMAT) == b"true"
    assert world.pool.statistics().deaths == 1
    assert pid not in world.processes()


def test_reader_ignores_signals_sent_to_the_process_group(make):
    """Ctrl-C and a service manager's stop reach the whole group."""
    world = make()
    world.answer("ASK {}")
    (pid,) = world.processes()
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        os.kill(pid, number)
    assert world.answer("ASK {}", CSV_RESULTS_FORMAT) == b"true"
    assert world.processes() == {pid}


class Abandoned(Exception):
    """Raised by a sink that does not want the remaining results."""


def cross_product_query(size):
    """Return a query with `size` cubed rows."""
    numbers = " ".join(map(str, range(size)))
    return f"SELECT * {{ VALUES ?x {{ {numbers} }} VALUES ?y {{ {numbers} }} VALUES ?z {{ {numbers} }} }}"


@pytest.mark.slow
def test_error_while_writing_results_propagates_and_kills_the_reader_process(world):

    class Sink(File):
        def write(self, data):
            if super().write(data) and self.tell() > 1_000_000:
                raise Abandoned
            return len(data)

    with pytest.raises(Abandoned):
        world.pool.run_query(question(cross_product_query(1000)), lambda _: CSV_RESULTS_FORMAT, Sink(), wanted)
    world.pool.run_maintenance(time.monotonic())
    assert not world.processes()
    assert world.pool.statistics().killed == 1
    assert world.answer("ASK {}", CSV_RESULTS_FORMAT) == b"true"


@pytest.mark.slow
def test_slow_result_consumer_throttles_the_query_which_can_still_be_canceled(make):
    world = make(count=1)
    chunk_sizes = []

    class Sink(File):
        def write(self, data):
            chunk_sizes.append(len(data))
            time.sleep(0.05)
            return len(data)

    def check():
        if len(chunk_sizes) >= 5:
            raise DeadlineExceeded("too late")

    with pytest.raises(DeadlineExceeded):
        world.pool.run_query(question(cross_product_query(1000)), lambda _: CSV_RESULTS_FORMAT, Sink(), check)
    assert sum(chunk_sizes) < 2_000_000
    world.pool.run_maintenance(time.monotonic())
    assert not world.processes()


def test_query_waiting_for_the_store_lock_fails_at_its_deadline(memory):
    world = memory()
    with world.quiet, pytest.raises(DeadlineExceeded):
        world.answer("ASK {}", check=deadline(0.1))
    assert world.pool.statistics().forks == 0
    assert world.answer("ASK {}", CSV_RESULTS_FORMAT) == b"true"


@pytest.mark.slow
def test_query_that_times_out_waiting_for_the_disk_store_lock_leaves_no_process(tmp_path):
    before = children()
    world = World(tmp_path / "store", [])
    with world.write_lock, pytest.raises(DeadlineExceeded):
        world.answer("ASK {}", check=deadline(0.1))
    assert children() == before
    assert world.answer("ASK {}", CSV_RESULTS_FORMAT) == b"true"
    world.pool.close()
    assert children() == before


@pytest.mark.slow
def test_query_fails_while_the_store_files_are_missing_and_succeeds_once_they_exist(tmp_path):
    import pyoxigraph

    world = World(tmp_path / "store", [])
    copier = world.source._copier
    copier.store_path, copier._try_back_up = tmp_path / "other", lambda _: False
    with pytest.raises(OSError, match="No such file"):
        world.answer("ASK {}")
    store = pyoxigraph.Store(str(tmp_path / "other"))
    assert world.answer("ASK {}", CSV_RESULTS_FORMAT) == b"true"
    assert world.pool.statistics().forks == 1
    world.pool.close()
    del store


def test_panic_in_a_reader_is_an_engine_error_and_the_reader_is_replaced(memory, monkeypatch):
    from triplewire.broker.errors import EngineError
    from triplewire.broker.readers import child

    class Panic(BaseException):
        pass

    def panics(_):
        raise Panic("at the disco")

    world = memory()
    monkeypatch.setattr(child, "detect_query_form", panics)
    with pytest.raises(EngineError, match="Panic: at the disco"):
        world.answer("ASK {}")
    monkeypatch.undo()
    assert world.answer("ASK {}", CSV_RESULTS_FORMAT) == b"true"
    assert world.pool.statistics().deaths == 1
