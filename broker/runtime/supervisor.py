"""The supervision of a server's background loops, so that none of them ends silently."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import TypeAlias

from triplewire.broker.errors import BrokerError

from .backoff import Backoff
from .problems import join_problems

log = logging.getLogger("triplewire.broker.app")

Work: TypeAlias = Callable[[], Awaitable[object]]

_MAX_RESTART_DELAY_S = 5.0


class Supervisor:
    """The runner of background loops on one event loop. It logs and reports each error, and runs the loop again.

    A loop's `name` completes the sentence "... has failed". A restarted loop counts as healthy after `recovery_s`.
    """

    def __init__(self, recovery_s: float = 2.0) -> None:
        self._recovery_s = recovery_s
        self._errors: dict[str, str] = {}

    def start(self, name: str, work: Work) -> asyncio.Task[None]:
        """Run `work` in a task until it returns, and restart it after each error. The caller cancels the task."""
        return asyncio.create_task(self._run_with_restarts(name, work), name=name)

    @contextlib.asynccontextmanager
    async def running(self, name: str, work: Work) -> AsyncIterator[None]:
        """Run `work` as `start` does, and cancel it at the end of the block."""
        task = self.start(name, work)
        try:
            yield
        finally:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)

    def repeating(self, name: str, interval_s: float, step: Work) -> contextlib.AbstractAsyncContextManager[None]:
        """Return a context in which `step` runs after each `interval_s`. Its error is reported until it succeeds."""

        async def repeat() -> None:
            while True:
                await asyncio.sleep(interval_s)
                await self._attempt(name, step)

        return self.running(name, repeat)

    def describe_problem(self) -> str:
        """Name the loops that are failing, with their errors, or return an empty string."""
        return join_problems(self._errors.values())

    async def _run_with_restarts(self, name: str, work: Work) -> None:
        backoff = Backoff(max_s=_MAX_RESTART_DELAY_S)
        recovery = None

        def recover() -> None:
            self._errors.pop(name, None)
            backoff.reset()

        try:
            while not await self._attempt(name, work):
                if recovery is not None:
                    recovery.cancel()
                await asyncio.sleep(backoff.next_delay_s())
                recovery = asyncio.get_running_loop().call_later(self._recovery_s, recover)
        finally:
            if recovery is not None:
                recovery.cancel()
            self._errors.pop(name, None)

    async def _attempt(self, name: str, work: Work) -> bool:
        """Run `work` once, and return whether it has succeeded. Log a repeated error only once."""
        try:
            await work()
        except Exception as error:
            is_expected = isinstance(error, BrokerError | OSError)
            problem = f"{name} has failed: {str(error) if is_expected else repr(error):.500}"
            if self._errors.get(name) != problem:
                log.error("%s", problem, exc_info=not is_expected)  # noqa: TRY400 - a traceback only for a bug
            self._errors[name] = problem
            if (task := asyncio.current_task()) is not None and task.cancelling() and _was_cancelled(error):
                raise asyncio.CancelledError from error
            return False
        self._errors.pop(name, None)
        return True


def _was_cancelled(error: BaseException | None) -> bool:
    """Check whether an error comes from the clean-up after a cancellation, which must still end the task."""
    while error is not None and not isinstance(error, asyncio.CancelledError):
        error = error.__context__
    return error is not None
