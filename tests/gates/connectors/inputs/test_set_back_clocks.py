"""Inputs whose messages arrive, but have no effect: wrong clocks, their harmless lookalikes, and filters."""

from __future__ import annotations

import json
from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta
from functools import partial
from types import SimpleNamespace

import pytest
from support.feeds import read_health, serve
from support.waiting import until

from triplewire.broker.model import LateReading
from triplewire.gates.connectors.inputs import ledger, set_back_clocks, silence
from triplewire.gates.connectors.inputs.set_back_clocks import LateReadingMonitor
from triplewire.gates.connectors.post import Post
from triplewire.gates.connectors.state.set_aside import ALL_NUMBERS

PRESENT = datetime(2025, 6, 1, tzinfo=UTC)
DAY_S = 86_400
SETTINGS = {
    "receive": True,
    "accept_refused": True,
    "each": "$body",
    "update": """DELETE { ?s <urn:t> ?old ; <urn:at> ?then } INSERT { ?s <urn:t> ?t ; <urn:at> ?at } WHERE {
        BIND(IRI(CONCAT("urn:", ?id)) AS ?s) OPTIONAL { ?s <urn:t> ?old } OPTIONAL { ?s <urn:at> ?then } }""",
    "types": {"id": "xsd:string", "t": "xsd:integer", "at": "xsd:dateTime"},
    "newest_by": "at",
}


def build_reading(seconds, value=0, sensor="freezer"):
    return {"id": sensor, "t": value, "at": (PRESENT + timedelta(seconds=seconds)).isoformat()}


@pytest.fixture
def clock(monkeypatch):
    """The manual clock of the inputs' monitors."""
    clock = SimpleNamespace(now=0.0)
    monkeypatch.setattr(ledger, "LateReadingMonitor", partial(LateReadingMonitor, clock=lambda: clock.now))
    monkeypatch.setattr(silence, "time", SimpleNamespace(monotonic=lambda: clock.now))
    return clock


@pytest.fixture
def run_input(run_connectors, clock):
    """Run an input. Its `post` advances the clock, posts some readings, and returns the input's problem."""

    @asynccontextmanager
    async def run(**more):
        async with run_connectors(inputs={"a": SETTINGS | more}) as connectors:

            async def post(after_s, *readings):
                clock.now += after_s
                await connectors.apply_post(Post("a", json.dumps(readings).encode()))
                return read_health(connectors)["trouble"]

            yield SimpleNamespace(post=post, health=partial(read_health, connectors), connectors=connectors)

    return run


@pytest.mark.parametrize("rate", [1, 0])
async def test_device_whose_clock_is_set_back_is_named_until_a_reading_takes_effect(run_input, rate):
    async with run_input() as input_:
        await input_.post(0, build_reading(0))
        troubles = []
        for step in range(4):
            await input_.post(0, build_reading(step, sensor="attic"))
            troubles.append(await input_.post(300, build_reading(-DAY_S + 300 * step * rate, step)))
        assert ["<urn:freezer>" in trouble for trouble in troubles] == [False, False, True, True]
        assert not await input_.post(1, build_reading(1200))


async def test_report_ends_when_the_late_readings_do(run_input):
    async with run_input() as input_:
        for seconds in 0, -900, -600, -300:
            await input_.post(300, build_reading(seconds))
        assert await input_.post(600, build_reading(0, sensor="attic"))
        assert not await input_.post(600, build_reading(1, sensor="attic"))


@pytest.mark.parametrize(
    ("interval_s", "build_message"),
    [
        pytest.param(10, lambda step: [build_reading(-DAY_S + 300 * step, step)], id="backlog"),
        pytest.param(10, lambda step: [build_reading(-10 * step - 1, step)], id="backlog from the newest"),
        pytest.param(0.1, lambda step: [build_reading(-DAY_S + step / 10, step)], id="short backlog of fast samples"),
        pytest.param(60, lambda _: [build_reading(-90), build_reading(-60)], id="repetition"),
        pytest.param(60, lambda step: [build_reading(60 * step), build_reading(60 * step - 90)], id="also the present"),
    ],
)
async def test_harmless_late_readings_are_not_reported(run_input, interval_s, build_message):
    async with run_input() as input_:
        await input_.post(0, build_reading(0))
        assert not any([await input_.post(interval_s, *build_message(step)) for step in range(6)])
        assert input_.health()["elements"]["late"] >= 6


async def test_logger_is_not_reported_while_its_present_readings_arrive_in_other_messages(run_input):
    async with run_input() as input_:
        for step in range(5):
            await input_.post(0, build_reading(300 * step))
            assert not await input_.post(300, build_reading(300 * step - DAY_S, step))


def test_more_late_devices_than_the_monitor_can_follow_are_reported(monkeypatch):
    monkeypatch.setattr(set_back_clocks, "_MAX_SUBJECTS", 5)
    now = 0
    monitor = LateReadingMonitor("a", str, lambda: now)
    for now in 0, 300, 600:
        time = PRESENT + timedelta(seconds=now - DAY_S)
        monitor.record_late(LateReading(f"<urn:{number}>", "<urn:at>", time, PRESENT, now) for number in range(50))
    assert " 4 more" in monitor.describe_problem()


@pytest.mark.parametrize(
    ("reading", "outcome"),
    [({"id": "freezer", "T": 1}, "skipped"), (build_reading(-1), "late"), (build_reading(1, "x"), "refused")],
)
async def test_silence_lasts_until_a_reading_takes_effect(run_input, reading, outcome):
    async with run_input(filters=True, max_silence_s=100) as input_:
        await input_.post(0, build_reading(0))
        assert not await input_.post(60, reading)
        assert f"2 {outcome}" in await input_.post(60, reading)
        assert input_.health()["silence_s"] == 120
        assert not await input_.post(1, build_reading(0))
        assert input_.health()["elements"]["unchanged"] == 1


@pytest.mark.parametrize(("before", "is_silent"), [("CLEAR SILENT GRAPH <urn:g>", False), ("", True)])
async def test_empty_list_ends_the_silence_only_as_a_snapshot(poll, feed, clock, before, is_silent):
    feed.document = b'{"readings": [], "version": 1}'
    async with poll(before=before, max_silence_s=100) as connectors:
        await until(lambda: read_health(connectors)["taken"])
        clock.now = 200
        await serve(feed, b'{"readings": [], "version": 2}')
        assert bool(read_health(connectors)["trouble"]) == is_silent


@pytest.mark.parametrize(
    ("time", "settings"),
    [
        ("1970-01-01T00:00:08", {"zone": "Europe/Berlin"}),
        ("1970-03-01T00:00:08Z", {}),
        ("01.01.1970 00:00", {"times": ["dd.MM.yyyy HH:mm"], "zone": "UTC"}),
        ({"type": "literal", "value": "0001-01-01T00:00:00Z"}, {}),
        ("2255-01-01T00:00:00Z", {}),
    ],
)
async def test_time_of_an_unset_clock_is_set_aside_until_the_settings_allow_it(run_input, time, settings):
    async with run_input(**settings) as input_:
        await input_.post(0, build_reading(0) | {"at": time})
        assert "old_readings" in input_.health()["last_refusal"]
    async with run_input(**settings, old_readings=True) as input_:
        assert (await input_.connectors.get_retrier("a").retry_page(ALL_NUMBERS)).applied == 1


@pytest.mark.parametrize("years", [range(1968, 1982), range(1981, 1967, -1)])
async def test_old_series_is_loaded_through_1970(run_input, years):
    async with run_input() as input_:
        await input_.post(0, *(build_reading(0) | {"at": f"{year}-01-01T00:00:00Z"} for year in years))
        assert input_.health()["elements"]["refused"] == 0


async def test_one_clock_in_1900_does_not_admit_the_unset_clocks_of_other_devices(run_input):
    async with run_input() as input_:
        for year in 1900, 1970:
            await input_.post(0, build_reading(0) | {"at": f"{year}-01-02T00:00:00Z"})
        assert input_.health()["elements"]["refused"] == 1


async def test_year_of_another_time_than_the_readings_is_not_checked(run_input):
    async with run_input(newest_by="") as input_:
        await input_.post(0, build_reading(0) | {"at": "1970-01-01T00:00:00Z"})
        assert input_.health()["elements"]["changed"] == 1
