"""Tests of reporting observations that have stopped receiving values."""

from __future__ import annotations

import io
from datetime import UTC, datetime, timedelta

import pytest
from support.applications import run_service
from support.monitoring import add_profile_mappings
from support.waiting import until

from triplewire.clients import AsyncProducer
from triplewire.conf.monitoring.values import STALE_OBSERVATION_QUERY_OVERRIDES, StaleObservationReporter


@pytest.mark.slow
async def test_sensor_is_reported_silent_after_five_minutes_and_recovered_on_its_next_value(profile_for):
    profile, out = profile_for(**STALE_OBSERVATION_QUERY_OVERRIDES), io.StringIO()
    await add_profile_mappings(profile)
    async with AsyncProducer(profile, "UPDATE_VALUE") as update:
        last = (datetime.now(UTC) - timedelta(minutes=5, seconds=-1)).isoformat()
        await update.update(observation="monitor:plain-0", value="20.5", time=last)
        async with run_service(StaleObservationReporter(profile, out).stay_subscribed()):
            await until(lambda: "Hall\tSensor at plain/0\tsilent since " in out.getvalue())
            await update.update(observation="monitor:plain-0", value="21", time=datetime.now(UTC).isoformat())
            await until(lambda: "no longer" in out.getvalue())
    assert out.getvalue().count("\n") == 2
