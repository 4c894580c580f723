"""Observations without a value for a while."""

from __future__ import annotations

import io
from datetime import UTC, datetime, timedelta

from support.applications import running, until
from support.monitoring import mapped

from triplewire.clients import AsyncProducer
from triplewire.conf.monitoring.values import OVERRIDES, Silence


async def test_a_line_when_a_value_gets_old_and_one_when_there_is_a_new_one(profile_for):
    """Nobody has to write anything for the first."""
    profile, out = profile_for(**OVERRIDES), io.StringIO()
    await mapped(profile)
    async with AsyncProducer(profile, "UPDATE_VALUE") as update:
        last = (datetime.now(UTC) - timedelta(minutes=5, seconds=-1)).isoformat()
        await update.update(observation="monitor:plain-0", value="20.5", time=last)
        async with running(Silence(profile, out).follow()):
            await until(lambda: "Hall\tSensor at plain/0\tsilent since " in out.getvalue())
            await update.update(observation="monitor:plain-0", value="21", time=datetime.now(UTC).isoformat())
            await until(lambda: "no longer" in out.getvalue())
    assert out.getvalue().count("\n") == 2
