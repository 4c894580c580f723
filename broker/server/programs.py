"""The process setup that the broker, the relay and the tracker share: logging, the event loop and signals."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import signal
import sys
from collections.abc import Callable, Iterable
from contextlib import AbstractAsyncContextManager
from typing import Any, Protocol, TypeVar

from triplewire.broker.config import LogConfig
from triplewire.broker.errors import ConfigError, NotEnoughMemory, StoreError
from triplewire.broker.runtime.disk_space import is_disk_failure
from triplewire.broker.runtime.gc import collect_garbage_periodically, tune_allocator, tune_garbage_collector
from triplewire.broker.runtime.system import (
    raise_open_file_limit,
)
from triplewire.broker.runtime.threads import THREAD_START_FAILURE
from triplewire.broker.telemetry.logs import configure_logging, finish_log

log = logging.getLogger("triplewire.broker.programs")

# These libraries log every request, which the broker's own log already does.
_NOISY_LIBRARY_LOGGERS = ("uvicorn", "httpx", "httpcore", "urllib3")
# A request passes through several threads, and each may wait this long for the GIL while the core is busy.
_GIL_SWITCH_INTERVAL_S = 0.0005


class RunningProgram(Protocol):
    """A server program that has started."""

    @property
    def reload(self) -> Callable[[], None]:
        """The function that reloads the program's certificate and permissions, and starts to reload its settings."""


_Program = TypeVar("_Program", bound=RunningProgram)


def configure_server_process(log: LogConfig) -> None:
    """Configure logging, raise the limit on open files to its maximum, and shorten the GIL's switch interval."""
    configure_logging(log.level, log.format)
    for name in _NOISY_LIBRARY_LOGGERS:
        logging.getLogger(name).setLevel(logging.WARNING)
    sys.setswitchinterval(_GIL_SWITCH_INTERVAL_S)
    raise_open_file_limit()


def run(program: AbstractAsyncContextManager[_Program], format_banner: Callable[[_Program], Iterable[str]]) -> None:
    """Run a server until SIGTERM or SIGINT. SIGHUP calls its `reload`.

    It runs on uvloop if that is available.

    When the program is ready, the lines from `format_banner` are printed to standard output.
    """
    tune_allocator()
    try:
        with (
            asyncio.Runner(loop_factory=_get_loop_factory()) as runner,
            contextlib.suppress(asyncio.CancelledError),
        ):
            runner.run(_run_until_stopped(program, format_banner))
    except ConfigError as error:
        if is_disk_failure(error):  # systemd gives up after an invalid setting
            raise StoreError(str(error)) from error
        raise
    except RuntimeError as error:
        if "can't start new thread" in str(error):  # Python has no class for this
            raise NotEnoughMemory(THREAD_START_FAILURE) from error
        raise
    finally:
        finish_log()  # before the caller prints an error


async def _run_until_stopped(
    program: AbstractAsyncContextManager[_Program], format_banner: Callable[[_Program], Iterable[str]]
) -> None:
    loop = asyncio.get_running_loop()
    stop = asyncio.Event()
    main_task = asyncio.current_task()
    assert main_task is not None
    for signal_number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(signal_number, stop.set)
    reload_requested = asyncio.Event()
    loop.add_signal_handler(signal.SIGHUP, reload_requested.set)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGHUP})  # see `defer_sighup`

    async def cancel_startup_on_signal() -> None:
        """Cancel the start when a signal arrives, because the program may wait indefinitely for another server."""
        await stop.wait()
        log.info("stopped before the start was complete")
        main_task.cancel()

    cancel_task = asyncio.create_task(cancel_startup_on_signal())
    async with program as running:  # if the start fails, the runner cancels `cancel_task`
        cancel_task.cancel()
        tune_garbage_collector()
        collection_task = asyncio.create_task(collect_garbage_periodically())
        reload_task = asyncio.create_task(_reload_on_request(running, reload_requested))
        for line in format_banner(running):
            print(line, flush=True)  # noqa: T201 - other programs read these lines
        await stop.wait()
        collection_task.cancel()
        reload_task.cancel()
        log.info("draining")
    log.info("ended")


async def _reload_on_request(program: RunningProgram, reload_requested: asyncio.Event) -> None:
    """Reload after each SIGHUP, including one that arrived during the start."""
    while True:
        await reload_requested.wait()
        reload_requested.clear()
        try:
            program.reload()
        except Exception:  # the next signal must still work
            log.exception("the reload failed")


def _get_loop_factory() -> Any:
    try:
        import uvloop
    except ImportError:
        return None
    return uvloop.new_event_loop
