"""Background loops that fail, recover and are cancelled."""

from __future__ import annotations

import asyncio

from triplewire.broker.runtime.supervisor import Supervisor


async def test_failed_loop_is_reported_and_restarted_until_it_keeps_running():
    supervisor, problems = Supervisor(recovery_s=0), asyncio.Queue()
    errors = [ZeroDivisionError()]

    async def work():
        problems.put_nowait(supervisor.describe_problem())
        if errors:
            raise errors.pop()
        await asyncio.sleep(0.001)
        problems.put_nowait(supervisor.describe_problem())
        await asyncio.Event().wait()

    async with supervisor.running("counting", work):
        assert ["ZeroDivisionError" in await problems.get() for _ in range(3)] == [False, True, False]


async def test_repeated_error_of_a_step_is_logged_once_and_reported_until_a_success(caplog):
    supervisor, problems = Supervisor(), asyncio.Queue()
    errors = [OSError("full"), OSError("full")]

    async def step():
        problems.put_nowait(supervisor.describe_problem())
        if errors:
            raise errors.pop()

    async with supervisor.repeating("saving", 0, step):
        assert [bool(await problems.get()) for _ in range(4)] == [False, True, True, False]
    assert len(caplog.records) == 1


async def test_error_during_a_cancellation_does_not_restart_the_loop():
    supervisor, starts = Supervisor(), asyncio.Queue()

    async def work():
        starts.put_nowait(None)
        try:
            await asyncio.Event().wait()
        finally:
            raise OSError("cannot close")

    async with supervisor.running("reading", work):
        await starts.get()
    assert (starts.empty(), supervisor.describe_problem()) == (True, "")
