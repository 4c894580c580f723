"""Sets up the process of a broker, a relay or a tracker: logging, the event loop, and signals."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import resource
import signal
import sys
from collections.abc import Callable, Iterable
from contextlib import AbstractAsyncContextManager
from typing import Any, Protocol, TypeVar

from triplewire.broker.config import LogConfig
from triplewire.broker.runtime.gc import give_back, settle
from triplewire.broker.telemetry.logs import configure

log = logging.getLogger("triplewire.broker.programs")

_R = TypeVar("_R", bound="Running")
# Their lines tell what ours tell already, request by request.
_TALKATIVE = ("uvicorn", "httpx", "httpcore", "urllib3")
# A request passes several threads, and each may wait so long for Python's lock while the core works on something large.
_SWITCH_S = 0.0005


class Running(Protocol):
    """A program that answers."""

    @property
    def reread(self) -> Callable[[], None]:
        """Reads its certificate and permissions again."""


def prepare(log: LogConfig) -> None:
    """Configure logging, allow as many open files as the system does, and let threads take turns quickly."""
    configure(log.level, log.format)
    for name in _TALKATIVE:
        logging.getLogger(name).setLevel(logging.WARNING)
    sys.setswitchinterval(_SWITCH_S)
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft < hard:
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


def run(program: AbstractAsyncContextManager[_R], announcement: Callable[[_R], Iterable[str]]) -> None:
    """Run it until SIGTERM or SIGINT, on a fast event loop where there is one; SIGHUP has it read its files again.

    When it answers, its `announcement` is on standard output.
    """
    give_back()
    with asyncio.Runner(loop_factory=_event_loop()) as runner, contextlib.suppress(asyncio.CancelledError):
        runner.run(_serve(program, announcement))


async def _serve(
    program: AbstractAsyncContextManager[_R], announcement: Callable[[_R], Iterable[str]]
) -> None:
    loop, stop, beginning = asyncio.get_running_loop(), asyncio.Event(), asyncio.current_task()
    assert beginning is not None
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stop.set)

    async def give_up() -> None:
        """It may still wait for what it needs."""
        await stop.wait()
        log.info("= told to stop before it was ready")
        beginning.cancel()

    giving_up = asyncio.create_task(give_up())
    async with program as running:  # where it can't start, the runner cancels the task
        giving_up.cancel()
        settle()
        loop.add_signal_handler(signal.SIGHUP, running.reread)
        for line in announcement(running):
            print(line, flush=True)  # noqa: T201 - the start's own protocol
        await stop.wait()
        log.info("= draining")
    log.info("= ended")


def _event_loop() -> Any:
    try:
        import uvloop  # noqa: PLC0415 - not on every platform
    except ImportError:
        return None
    return uvloop.new_event_loop
