"""Sets up the process of a broker, a relay or a tracker: logging, the event loop, and signals."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import resource
import signal
import sys
from typing import TYPE_CHECKING, Any, TypeVar

from triplewire.broker.telemetry.logs import configure

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable, Coroutine, Iterable
    from contextlib import AbstractAsyncContextManager

    from triplewire.broker.config import LogConfig

log = logging.getLogger("triplewire.broker.programs")

_T = TypeVar("_T")
# Their lines tell what ours tell already, request by request.
_TALKATIVE = ("uvicorn", "httpx", "httpcore", "urllib3")
# A request passes several threads, and each may wait so long for Python's lock while the core works on something large.
_SWITCH_S = 0.0005


def prepare(log: LogConfig) -> None:
    """Configure logging, allow as many open files as the system does, and let threads take turns quickly."""
    configure(log.level, log.format)
    for name in _TALKATIVE:
        logging.getLogger(name).setLevel(logging.WARNING)
    sys.setswitchinterval(_SWITCH_S)
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft < hard:
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


def run(work: Coroutine[Any, Any, None]) -> None:
    """Do it on a fast event loop, where there is one."""
    with asyncio.Runner(loop_factory=_event_loop()) as runner, contextlib.suppress(asyncio.CancelledError):
        runner.run(work)


def told_to_stop() -> asyncio.Event:
    """What is set by SIGTERM or SIGINT, on the running event loop."""
    stop = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stop.set)
    return stop


@contextlib.asynccontextmanager
async def begun(program: AbstractAsyncContextManager[_T], stop: asyncio.Event) -> AsyncIterator[_T]:
    """The program as it runs; it is cancelled where it is told to stop while it still waits for what it needs."""
    beginning = asyncio.current_task()
    assert beginning is not None

    async def give_up() -> None:
        await stop.wait()
        log.info("= told to stop before it was ready")
        beginning.cancel()

    giving_up = asyncio.create_task(give_up())
    try:
        async with program as running:
            giving_up.cancel()
            yield running
    finally:
        giving_up.cancel()


def announce(lines: Iterable[str], reread: Callable[[], None]) -> None:
    """It answers: say where on standard output; from now on SIGHUP has files read again."""
    asyncio.get_running_loop().add_signal_handler(signal.SIGHUP, reread)
    for line in lines:
        print(line, flush=True)  # noqa: T201 - the start's own protocol


def _event_loop() -> Any:
    try:
        import uvloop  # noqa: PLC0415 - not on every platform
    except ImportError:
        return None
    return uvloop.new_event_loop
