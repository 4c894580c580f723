"""Tests of the monitoring agents' base class and task helpers."""

from __future__ import annotations

import asyncio
import io

import pytest
from support.applications import run_service
from support.waiting import until

from triplewire.broker.runtime.tasks import finish_before_cancel
from triplewire.clients import BrokerRefused, ConnectionLost
from triplewire.conf.monitoring.adapter import MqttAdapter
from triplewire.conf.monitoring.services import run_until_done_or_event_set, run_until_first_exit
from triplewire.conf.monitoring.storing import ObservationHistoryWriter
from triplewire.conf.monitoring.values import ObservationValuesDisplay


@pytest.mark.slow
@pytest.mark.parametrize("agent", [MqttAdapter, ObservationHistoryWriter])
async def test_monitoring_service_raises_if_its_subscription_is_refused_or_cannot_connect(profile_for, quick, agent):
    profile = profile_for(**{"queries.TOPICS.sparql": "SELECT {", "queries.OBSERVATIONS_VALUES.sparql": "SELECT {"})
    with pytest.raises(BrokerRefused):
        await agent(profile, quick).run()
    nowhere = profile_for(**{"sparql11seprotocol.availableProtocols.ws.port": 1})
    with pytest.raises(ConnectionLost):
        await agent(nowhere, quick).run()


async def test_failing_task_cancels_others_in_order_and_raises():
    ended = []

    async def works(name: str) -> None:
        try:
            await asyncio.sleep(30)
        finally:
            await asyncio.sleep(0)
            ended.append(name)

    async def fails() -> None:
        await asyncio.sleep(0.01)
        raise ConnectionLost("away")

    with pytest.raises(ConnectionLost):
        await run_until_first_exit(works("first"), fails(), works("last"))
    assert ended == ["first", "last"]


async def test_cancellation_waits_for_work_in_progress_until_timeout():
    steps = []

    async def work(seconds: float) -> None:
        await asyncio.sleep(seconds)
        steps.append(seconds)

    for seconds in (0.05, 30):
        task = asyncio.create_task(finish_before_cancel(work(seconds), 0.2))
        await asyncio.sleep(0.01)
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
    assert steps == [0.05]


async def test_awaitable_is_canceled_when_event_is_set_first():
    event, queue = asyncio.Event(), asyncio.Queue(1)
    assert await run_until_done_or_event_set(event, queue.put(1))
    asyncio.get_running_loop().call_later(0.01, event.set)
    assert not await run_until_done_or_event_set(event, queue.put(2))
    assert queue.qsize() == 1


@pytest.mark.slow
@pytest.mark.parametrize("delay_s", [0, 0.002, 0.005, 0.01, 0.015, 0.02, 0.03, 0.05])
async def test_monitoring_services_stopped_during_startup_leave_no_asyncio_tasks_behind(profile_for, quick, delay_s):
    profile = profile_for()
    before = len(asyncio.all_tasks())
    async with (
        run_service(ObservationHistoryWriter(profile, quick).run()),
        run_service(MqttAdapter(profile, quick).run()),
        run_service(ObservationValuesDisplay(profile, io.StringIO(), quick).run()),
    ):
        await asyncio.sleep(delay_s)
    await until(lambda: len(asyncio.all_tasks()) <= before)
