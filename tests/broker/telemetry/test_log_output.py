"""Tests that an unread or flooded log does not block the broker."""

from __future__ import annotations

import logging
import os
import signal
import subprocess
import sys
import threading

import httpx
import pytest
from support import preloaded
from support.running import RunningBroker, free_port
from support.waiting import wait_until

from triplewire.broker.telemetry.log_output import (
    MAX_QUEUED_CHARS,
    MAX_SIMILAR_LINES,
    SIMILAR_LINES_PERIOD_S,
    QueuedWriter,
    RepetitionFilter,
)


@pytest.mark.slow
@pytest.mark.parametrize("is_blocking", [True, False])
def test_lines_beyond_the_queue_are_dropped_and_counted_and_the_others_arrive_in_order(caplog, is_blocking):
    read_end, write_end = os.pipe()
    os.set_blocking(write_end, is_blocking)
    writer = QueuedWriter(write_end)
    count = 2 * MAX_QUEUED_CHARS // 1000
    for number in range(count):
        writer.write(f"{number:0999}\n")
    numbers = []
    with os.fdopen(read_end) as pipe:
        reader = threading.Thread(target=lambda: numbers.extend(map(int, pipe)))
        reader.start()
        wait_until(lambda: len(numbers) + sum(record.args[0] for record in caplog.records) == count)
        os.close(write_end)
        reader.join()
    assert numbers == sorted(set(numbers))
    assert MAX_QUEUED_CHARS // 1000 <= len(numbers) < count


def test_similar_warnings_are_counted_for_each_subject_and_pass_again_in_the_next_period(caplog):
    now = [0.0]
    caplog.set_level(logging.INFO)
    caplog.handler.addFilter(repetition_filter := RepetitionFilter(lambda: now[0]))
    log = logging.getLogger("triplewire.test")
    try:
        for number in range(1000):
            log.warning("%s refused %d", "noisy", number)
            log.info("%s accepted %d", "noisy", number)
        log.warning("%s refused %d", "quiet", 1)
        now[0] += SIMILAR_LINES_PERIOD_S
        log.warning("%s refused %d", "noisy", 1000)
    finally:
        caplog.handler.removeFilter(repetition_filter)
    assert [record.args for record in caplog.records if record.levelno == logging.WARNING] == [
        *(("noisy", number) for number in range(MAX_SIMILAR_LINES)),
        ("quiet", 1),
        (1000 - MAX_SIMILAR_LINES, "noisy refused 999"),
        ("noisy", 1000),
    ]
    assert sum(record.levelno == logging.INFO for record in caplog.records) == 1000


@pytest.mark.slow
@pytest.mark.parametrize("log_format", ["text", "json"])
def test_broker_serves_and_stops_while_its_log_is_not_read(log_format):
    port = free_port()
    options = ["--memory", f"--http-port={port}", "--ws-port=0", "--stream-port=0", f"--set=log.format={log_format}"]
    command = [sys.executable, "-P", "-m", "triplewire.clients", "serve", *options]
    with preloaded.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        try:
            assert "ready\n" in iter(process.stdout.readline, "")
            with httpx.Client(base_url=f"http://127.0.0.1:{port}", timeout=30) as http:
                for number in range(2000):  # a pipe takes 64 KiB
                    http.post("/update", data={"update": f"INSERT DATA {{ <a:a> <a:b> {number} }}"}).raise_for_status()
                assert http.get("/health").json()["status"] == "ok"
            process.send_signal(signal.SIGTERM)
            assert process.wait(60) == 0
        finally:
            process.kill()


@pytest.mark.slow
def test_remote_store_that_is_down_logs_few_lines_and_no_traceback():
    endpoint = f"http://127.0.0.1:{free_port()}"
    broker = RunningBroker.start(
        f"--set=store.query_endpoint={endpoint}/query", f"--set=store.update_endpoint={endpoint}/update"
    )
    try:
        with httpx.Client(base_url=broker.http, timeout=30) as http:
            for _ in range(3 * MAX_SIMILAR_LINES):
                assert http.post("/update", data={"update": "INSERT DATA { <a:a> <a:b> 1 }"}).is_server_error
        log = broker.log
    finally:
        broker.stop()
    assert "Traceback" not in log
    assert 0 < log.count(" ERROR ") <= 2 * MAX_SIMILAR_LINES
