"""Fork server used by `preloaded.py`. Its argument is the file descriptor of the control socket."""

from __future__ import annotations

import atexit
import contextlib
import gc
import importlib
import inspect
import json
import os
import pkgutil
import runpy
import socket
import sys
import tempfile
import time
from pathlib import Path

PACKAGES = ("broker", "gates", "jsap", "spu", "clients")
# Modules that the project imports lazily.
MORE = (
    "anyio._backends._asyncio",
    "httpcore",
    "httpx",
    "pydantic.v1",
    "uvicorn.lifespan.on",
    "uvicorn.loops.uvloop",
    "uvicorn.protocols.http.httptools_impl",
    "uvloop",
    "websockets.asyncio.server",
)
# Few programs need Spark, agents or DataFrames, and importing `__main__` would run it.
LEFT_OUT = ("__main__", "historic", "mcp", "notebook", "point_columns")


def preload() -> None:
    """Import the project's modules and exclude them from garbage collection, which would take half of a short run."""
    gc.disable()
    for name in MORE:
        importlib.import_module(name)
    for package in PACKAGES:
        _import_package(f"triplewire.{package}")
    _prepare_web_application()
    gc.collect()
    gc.freeze()
    gc.enable()


def _prepare_web_application() -> None:
    """Do once what each broker would do at its first request for /health."""
    from triplewire.gates.web.assets import load_page_assets

    load_page_assets()
    inspect.getsource(preload)  # FastAPI calls it too, and the first call compiles large patterns


def _import_package(package: str) -> None:
    for found in pkgutil.iter_modules(importlib.import_module(package).__path__):
        if found.name in LEFT_OUT:
            continue
        name = f"{package}.{found.name}"
        if found.ispkg:
            _import_package(name)
        else:
            importlib.import_module(name)


def keep_priority_of_queries() -> None:
    """Run queries at the broker's own priority.

    At their usual low priority, they would get almost no processor time while other test workers keep all cores busy.
    """
    from triplewire.broker.readers import forking

    forking._LOW_PRIORITY_NICENESS = 0


def serve(connection: socket.socket) -> dict[str, list[str]]:
    """Fork on each request. Returns only in the child, with the description of the program to run."""
    while True:
        content, files, _, _ = socket.recv_fds(connection, 1 << 20, 3)
        if not content:
            os._exit(0)
        request = json.loads(content)
        if "wait" in request:
            connection.send(json.dumps(_waited(request["wait"])).encode())
            continue
        pid = os.fork()
        if not pid:
            connection.close()
            adopt_process_state(request, files)
            return request
        for file in files:
            os.close(file)
        connection.send(json.dumps(pid).encode())


def _waited(pid: int) -> tuple[int, int]:
    try:
        return os.waitpid(pid, os.WNOHANG)
    except ChildProcessError:
        return pid, 0


def adopt_process_state(request, files) -> None:
    """Adopt the files and settings that a newly started process would have inherited."""
    for number, file in enumerate(files):
        os.dup2(file, number)
    for file in files:
        os.close(file)
    os.chdir(request["cwd"])
    os.environ.clear()
    os.environ.update(request["env"])
    time.tzset()
    tempfile.tempdir = None
    sys.stdin = sys.__stdin__ = open(0, closefd=False)  # noqa: SIM115
    sys.stdout = sys.__stdout__ = open(1, "w", closefd=False)  # noqa: SIM115
    sys.stderr = sys.__stderr__ = open(2, "w", buffering=1, errors="backslashreplace", closefd=False)  # noqa: SIM115


def exit_without_finalization(statuses: list[int]) -> None:
    """Exit with the status in `statuses`, if there is one, before the interpreter frees its modules.

    Freeing them makes a fork copy nearly all of its parent's memory, which costs more than the start of a broker.
    """
    if statuses:
        with contextlib.suppress(OSError, ValueError):  # the interpreter then deals with the broken stream
            sys.stdout.flush()
            sys.stderr.flush()
            os._exit(statuses[0])


if __name__ == "__main__":
    exit_statuses: list[int] = []
    # The first handler runs last: after the program's threads have ended, and after its own handlers.
    atexit.register(exit_without_finalization, exit_statuses)
    preload()
    if "PYTEST_XDIST_WORKER" in os.environ:  # benchmarks run without workers, and measure the real priority
        keep_priority_of_queries()
    if "TEST_MISTAKES_FILE" in os.environ:
        runpy.run_path(str(Path(__file__).with_name("mistakes.py")))["record_mistakes"]()
    module, *arguments = serve(socket.socket(fileno=int(sys.argv[1])))["argv"]
    sys.path.append(str(Path(__file__).parents[1]))  # some programs are modules of the tests
    sys.argv = [module, *arguments]
    try:
        runpy.run_module(module, run_name="__main__", alter_sys=True)
    except SystemExit as request:
        if isinstance(request.code, int | None):
            exit_statuses.append(request.code or 0)
        raise
    exit_statuses.append(0)
