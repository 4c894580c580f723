"""Tests for the text and JSON log formats."""

from __future__ import annotations

import json
import logging
import re
import subprocess
import sys
import time
from contextvars import copy_context

import httpx
import pytest
from support.running import RunningBroker
from support.waiting import wait_until

from triplewire.broker.telemetry.logs import JsonLinesFormatter
from triplewire.broker.telemetry.tracing import CURRENT_TRACE, Trace
from triplewire.gates.sparql.request_log import log_request


def format_as_json(message, *arguments, exc_info=None):
    record = logging.LogRecord("triplewire.x", logging.WARNING, __file__, 1, message, arguments, exc_info)
    record.created = 1_700_000_000.25
    text = JsonLinesFormatter().format(record)
    assert "\n" not in text
    return json.loads(text)


def test_json_log_has_one_object_on_each_line():
    assert format_as_json("! %s\nand %d", 'a"b\u2028', 2) == {
        "time": "2023-11-14T22:13:20.250Z",
        "level": "WARNING",
        "logger": "triplewire.x",
        "message": '! a"b\u2028\nand 2',
    }
    assert format_as_json("\udc80")["message"] == "\udc80"


def test_json_log_includes_the_exception_traceback():
    try:
        int("wrong")
    except ValueError as error:
        entry = format_as_json("!", exc_info=(type(error), error, error.__traceback__))
    assert entry["exception"].startswith("Traceback")
    assert entry["exception"].endswith("ValueError: invalid literal for int() with base 10: 'wrong'")


def test_json_log_includes_the_current_trace_id():

    def log_in_trace():
        CURRENT_TRACE.set(Trace(1, "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"))
        return format_as_json("update ok")

    assert copy_context().run(log_in_trace)["trace_id"] == "4bf92f3577b34da6a3ce929d0e0e4736"


@pytest.mark.slow
@pytest.mark.parametrize("workers", ["0", "1"])
def test_broker_and_stream_workers_log_only_json(workers):
    settings = ("--set", "log.format=json", "--set", "log.level=DEBUG", "--set", f"stream.workers={workers}")
    broker = RunningBroker.start(*settings)
    try:
        update = {"update": "INSERT DATA { <a:a> <a:b> 1 }"}
        httpx.post(f"{broker.http}/update", data=update).raise_for_status()
        wait_until(lambda: "update ok" in broker.log)
        lines = [json.loads(entry) for entry in broker.log.splitlines()]
    finally:
        broker.stop()
    assert any(entry["message"].startswith("update ok") for entry in lines)
    assert all(entry["time"].endswith("Z") for entry in lines)


def test_default_log_has_a_line_for_a_failed_request_and_none_for_a_quick_one():
    broker = RunningBroker.start()
    try:
        with httpx.Client(timeout=60, base_url=broker.http) as http:
            for _ in range(20):
                http.post("/update", data={"update": "INSERT DATA { <a:a> <a:b> 1 }"}).raise_for_status()
            assert http.post("/update", data={"update": "wrong"}).status_code == 400
        wait_until(lambda: " POST /update " in broker.log)
        log = broker.log
    finally:
        broker.stop()
    assert log.count("update ok") < 20  # a busy machine can make a request slow
    assert re.match(r"[\d-]{10} [\d:]{8},\d{3} INFO \S+ POST /update ", log.splitlines()[-1])


@pytest.mark.parametrize(("duration_s", "level"), [(-60, "DEBUG"), (60, "INFO")])
def test_level_of_a_successful_request_depends_on_its_duration(caplog, duration_s, level):
    with caplog.at_level(logging.DEBUG):
        log_request("update", time.perf_counter() - duration_s, ", %d notifications", 3)
    assert [record.levelname for record in caplog.records] == [level]


FORGERY = "a\n2027-01-01 ERROR forged\r\x1b[2J\x9b\x7f\x85\u2028\udc9b"
LOG_FORGERY = f"""
import logging, sys
from triplewire.broker.telemetry.logs import configure_logging

configure_logging("INFO", sys.argv[1])
log, text = logging.getLogger("test"), {FORGERY!r}
log.warning("direct %s", text)
try:
    raise ValueError(text + " http://user:secret@localhost/")
except ValueError:
    log.exception("failed %s", text)
"""


@pytest.mark.parametrize("log_format", ["text", "json"])
def test_quoted_text_cannot_begin_a_line_or_control_the_terminal(log_format):
    command = [sys.executable, "-P", "-c", LOG_FORGERY, log_format]
    lines = subprocess.run(command, capture_output=True, check=True).stderr.decode().splitlines()

    assert all(line.isprintable() and "secret" not in line for line in lines)
    assert all("forged" in line for line in lines[:2])
    assert all(line.startswith("  | ") for line in lines[2:])
    assert ("  | Traceback (most recent call last):" in lines) == (log_format == "text")
