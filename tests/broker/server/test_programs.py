"""The process setup and signal handling that the server programs share."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import logging
import os
import resource
import signal
import sqlite3
import subprocess
import sys
from types import SimpleNamespace

import pytest
import uvloop
from support.faults import small_disk

from triplewire.broker.config import LogConfig
from triplewire.broker.errors import ConfigError, StoreError
from triplewire.broker.server import programs


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_server_reloads_on_sighup_and_shuts_down_gracefully_on_sigterm_or_sigint(number, capsys, monkeypatch):
    # These would change the memory management of the test process.
    for name in ("tune_allocator", "tune_garbage_collector"):
        monkeypatch.setattr(programs, name, lambda: None)
    steps = []

    def reread():
        steps.append("reread")
        asyncio.get_running_loop().call_later(0.05, lambda: (steps.append("signaled"), os.kill(os.getpid(), number)))

    @contextlib.asynccontextmanager
    async def program():
        assert isinstance(asyncio.get_running_loop(), uvloop.Loop)
        asyncio.get_running_loop().call_soon(os.kill, os.getpid(), signal.SIGHUP)
        yield SimpleNamespace(reload=reread)
        steps.append("drained")

    programs.run(program(), lambda _: ["here", "ready"])
    assert steps == ["reread", "signaled", "drained"]
    assert capsys.readouterr().out == "here\nready\n"


@pytest.fixture
def restored_limits():
    """Restore the limit on open files and the logger levels after the test."""
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    levels = {name: logging.getLogger(name).level for name in ("uvicorn", "httpx", "httpcore", "urllib3")}
    yield limits
    resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    for name, level in levels.items():
        logging.getLogger(name).setLevel(level)


def test_process_setup_raises_the_open_file_limit_and_quiets_library_loggers(restored_limits):
    hard = restored_limits[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(1000, hard), hard))
    programs.configure_server_process(LogConfig())
    assert resource.getrlimit(resource.RLIMIT_NOFILE) == (hard, hard)
    assert logging.getLogger("httpx").level == logging.WARNING


@pytest.mark.slow
def test_plain_start_imports_no_library_that_only_optional_features_need():
    script = "import sys, triplewire.broker.server.app; print(*{'starlette', 'yaml', 'jwt'} & sys.modules.keys())"
    assert not subprocess.check_output([sys.executable, "-P", "-c", script]).strip()


@pytest.mark.slow
@pytest.mark.parametrize("arguments", [["serve", "--secure"], ["tracker"]])
def test_server_on_a_read_only_disk_exits_with_the_status_that_systemd_retries(tmp_path, arguments):
    with small_disk(tmp_path / "disk", 1) as disk:
        subprocess.run(["mount", "-o", "remount,ro", disk], check=True)
        command = [sys.executable, "-P", "-m", "triplewire.clients", *arguments, "--data", disk]
        result = subprocess.run(command, capture_output=True, text=True, timeout=90, check=False)
    assert result.returncode == 1
    assert os.strerror(errno.EROFS) in result.stderr


@pytest.mark.parametrize(
    ("name", "expected"),
    [("SQLITE_IOERR_READ", StoreError), ("SQLITE_CANTOPEN", ConfigError), ("SQLITE_READONLY_DIRECTORY", ConfigError)],
)
def test_failing_disk_is_retried_but_wrong_permissions_are_not(name, expected, monkeypatch):
    for function in ("tune_allocator", "tune_garbage_collector"):
        monkeypatch.setattr(programs, function, lambda: None)
    cause = sqlite3.OperationalError()
    cause.sqlite_errorname, cause.sqlite_errorcode = name, getattr(sqlite3, name)

    class Program(contextlib.AsyncExitStack):
        async def __aenter__(self):
            raise ConfigError("security.directory") from cause

    with pytest.raises(expected):
        programs.run(Program(), lambda _: [])
