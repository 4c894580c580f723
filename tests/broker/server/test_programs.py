"""What programs that run until they are told to stop have in common."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import resource
import signal
from types import SimpleNamespace

import pytest
import uvloop

from triplewire.broker.config import LogConfig
from triplewire.broker.server import programs


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_they_end_when_they_are_told(number, capsys, monkeypatch):
    """By either signal; SIGHUP has them read files again."""
    for name in ("give_back", "settle"):  # the memory of this process is others' too
        monkeypatch.setattr(programs, name, lambda: None)
    steps = []

    def reread():
        steps.append("reread")
        asyncio.get_running_loop().call_later(
            0.05, lambda: (steps.append("told"), os.kill(os.getpid(), number))
        )

    @contextlib.asynccontextmanager
    async def program():
        assert isinstance(asyncio.get_running_loop(), uvloop.Loop)
        asyncio.get_running_loop().call_soon(os.kill, os.getpid(), signal.SIGHUP)
        yield SimpleNamespace(reread=reread)
        steps.append("drained")

    programs.run(program(), lambda _: ["here", "ready"])
    assert steps == ["reread", "told", "drained"]
    assert capsys.readouterr().out == "here\nready\n"


@pytest.fixture
def as_before():
    """Limits and loggers of this process are others' too."""
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    levels = {name: logging.getLogger(name).level for name in ("uvicorn", "httpx", "httpcore", "urllib3")}
    yield limits
    resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    for name, level in levels.items():
        logging.getLogger(name).setLevel(level)


def test_they_may_have_many_files_open(as_before):
    """As many as the system allows; and other libraries are quiet."""
    hard = as_before[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(1000, hard), hard))
    programs.prepare(LogConfig())
    assert resource.getrlimit(resource.RLIMIT_NOFILE) == (hard, hard)
    assert logging.getLogger("httpx").level == logging.WARNING
