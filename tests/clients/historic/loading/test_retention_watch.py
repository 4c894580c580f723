"""Tests of loads into a broker whose retention deletes what they send."""

import os
from contextlib import contextmanager

import pytest
from support.hand_made_parts import sosa_observations, write_parts
from support.running import RunningBroker, free_port
from support.waiting import wait_until

from triplewire.clients import ClientSettings, SparqlClient
from triplewire.clients.historic.loading.online import OnlineLoader, OnlineLoadSettings, UploadChunkSettings
from triplewire.clients.historic.loading.resume import START_POSITION, LoadPosition, locate_progress_file
from triplewire.clients.historic.loading.retention_watch import RetentionWatch

RETENTION = """
[retention.observations]
time_property = "http://www.w3.org/ns/sosa/resultTime"
max_age = "PT1H"
"""
# These never expire, and are sent first.
BUILDINGS = [f"<http://example.org/building/{number:03}> <urn:p> <urn:o> .\n".encode() for number in range(100)]
FUTURE_LINES = sosa_observations(50, year=2999)
LINES = sorted(BUILDINGS + sosa_observations(100) + FUTURE_LINES)
RETAINED_COUNT = len(BUILDINGS) + len(FUTURE_LINES)
SETTINGS = OnlineLoadSettings(
    chunk_settings=UploadChunkSettings(initial_lines=50, min_lines=50, max_lines=50), progress_save_interval_s=0.0
)


class Clock:
    now = 0.0

    def __call__(self):
        return self.now


def send_update(watch, clock, *, after_s=0.0, takes_s=0.0):
    """Report an update to the watch, and return whether the load must go back."""
    clock.now += after_s
    watch.record_request()
    clock.now += takes_s
    watch.record_response()
    return watch.claim_repeat()


def test_load_without_expired_times_never_goes_back():
    clock = Clock()
    watch = RetentionWatch(START_POSITION, clock)
    watch.record_break()
    assert not send_update(watch, clock, after_s=5000)
    assert not watch.has_given_up


@pytest.mark.parametrize(("after_s", "takes_s", "goes_back"), [(4, 4, False), (11, 0, True), (0, 11, True)])
def test_load_goes_back_once_if_ten_seconds_may_lie_between_two_updates(after_s, takes_s, goes_back):
    clock = Clock()
    watch = RetentionWatch(LoadPosition(1, 2, expired=True), clock)
    assert send_update(watch, clock, after_s=after_s, takes_s=takes_s) == goes_back
    assert not send_update(watch, clock)


def test_load_with_many_breaks_gives_up_going_back():
    clock = Clock()
    watch = RetentionWatch(LoadPosition(expired=True), clock)
    repeats = [send_update(watch, clock, after_s=11) for _ in range(10)]
    assert repeats[0]
    assert not repeats[-1]
    assert watch.has_given_up


def test_load_that_outlasts_the_pause_gives_up_without_going_back():
    clock = Clock()
    watch = RetentionWatch(LoadPosition(expired=True), clock)
    assert not any(send_update(watch, clock, after_s=1) for _ in range(3700))
    assert watch.has_given_up


class RestartableBroker:
    """A broker with a retention policy. A restart ends the pause for a load at once."""

    def __init__(self, folder):
        (folder / "broker.toml").write_text(RETENTION)
        port = str(free_port())
        self._arguments = ("--config", str(folder / "broker.toml"), "--data", str(folder / "data"), "--http-port", port)
        self.process = RunningBroker.start(*self._arguments, memory=False)
        self.client = SparqlClient(self.process.http, settings=ClientSettings(urgency=6))

    def restart_and_let_retention_finish(self):
        self.process.kill()
        self.process = RunningBroker.start(*self._arguments, memory=False)
        wait_until(
            lambda: not self.client.ask("ASK { ?o <http://www.w3.org/ns/sosa/resultTime> ?t FILTER(?t < NOW()) }")
        )

    def count_triples(self):
        return self.client.rows("SELECT (COUNT(*) AS ?n) { ?s ?p ?o }")[0].n


@contextmanager
def run_broker(folder):
    broker = RestartableBroker(folder)
    try:
        yield broker
    finally:
        broker.client.close()
        broker.process.kill()


def load(broker, files, **callbacks):
    progress_file = locate_progress_file(files.directory, files.manifest_hash, "broker", os.environ)
    return OnlineLoader(broker.client, files, progress_file, SETTINGS, **callbacks).run()


def interrupt_at(line_count):
    def on_progress(loaded_line_count):
        if loaded_line_count >= line_count:
            raise KeyboardInterrupt

    return on_progress


@pytest.mark.slow
@pytest.mark.parametrize("line_count", [300, 600, 800], ids=["old observations", "future observations", "old results"])
def test_load_that_is_interrupted_twice_leaves_no_results_behind(tmp_path, line_count):
    files = write_parts(tmp_path / "parts", LINES, 1)
    with run_broker(tmp_path) as broker:
        # In the second run, the broker still has the observations, and so does not report them as expired.
        for _ in range(2):
            with pytest.raises(KeyboardInterrupt):
                load(broker, files, on_progress=interrupt_at(line_count))
        broker.restart_and_let_retention_finish()
        summary = load(broker, files)
        broker.restart_and_let_retention_finish()

        assert broker.count_triples() == RETAINED_COUNT
        assert summary.previously_loaded_line_count == len(BUILDINGS)
        assert not summary.restarted_after_data_loss


@pytest.mark.slow
def test_load_during_which_the_broker_restarts_leaves_no_results_behind(tmp_path):
    files = write_parts(tmp_path / "parts", LINES, 1)
    kill_after = [600]

    def kill_once(loaded_line_count):
        if kill_after and loaded_line_count >= kill_after[0]:
            kill_after.clear()
            broker.process.kill()

    with run_broker(tmp_path) as broker:
        summary = load(broker, files, on_progress=kill_once, sleep=lambda _: broker.restart_and_let_retention_finish())
        broker.restart_and_let_retention_finish()

        assert broker.count_triples() == RETAINED_COUNT
        assert summary.sent_line_count == len(LINES)
        assert not summary.retention_may_have_run
