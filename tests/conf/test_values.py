"""Tests of the console display of current values."""

from __future__ import annotations

import io

import pytest
from pyoxigraph import Literal, NamedNode
from support.applications import MONITORING, run_service
from support.monitoring import add_profile_mappings
from support.waiting import until

from triplewire.clients import AsyncProducer
from triplewire.conf.monitoring.values import ObservationValuesDisplay
from triplewire.jsap import Profile


class FakeTerminal(io.StringIO):
    """Text buffer that reports being a terminal."""

    def isatty(self) -> bool:
        return True


def row(observation: str, value: str, time: str = "2030-01-01T00:00:00Z") -> dict:
    return {
        "observation": NamedNode(f"http://example.org/monitoring#{observation}"),
        "location": NamedNode("http://example.org/monitoring#Hall"),
        "label": Literal("Temperature"),
        "value": Literal(value),
        "unit": NamedNode("http://qudt.org/1.1/vocab/unit#DegreeCelsius"),
        "time": Literal(time),
    }


@pytest.mark.slow
async def test_values_are_printed_as_lines_when_output_is_not_a_terminal(profile_for):
    profile, out = profile_for(), io.StringIO()
    await add_profile_mappings(profile)
    async with AsyncProducer(profile, "UPDATE_VALUE") as update:
        observation = "monitor:plain-0"
        await update.update(observation=observation, value="20.5", time="2030-01-01T00:00:00.5Z")
        async with run_service(ObservationValuesDisplay(profile, out).run()):
            await until(lambda: "\n" in out.getvalue())
            await update.update(observation=observation, value="21", time="2030-01-01T00:00:01Z")
            await until(lambda: out.getvalue().count("\n") == 2)
    assert out.getvalue().splitlines() == [
        "Hall\tSensor at plain/0\t20.5\tDegreeCelsius\t2030-01-01T00:00:00.5Z",
        "Hall\tSensor at plain/0\t21\tDegreeCelsius\t2030-01-01T00:00:01Z",
    ]


@pytest.mark.slow
async def test_values_are_shown_as_live_table_on_a_terminal(profile_for):
    profile, out = profile_for(), FakeTerminal()
    await add_profile_mappings(profile)
    async with (
        run_service(ObservationValuesDisplay(profile, out).run()),
        AsyncProducer(profile, "UPDATE_VALUE") as update,
    ):
        await update.update(observation="monitor:plain-0", value="20.5", time="2030-01-01T00:00:00Z")
        await until(lambda: "20.5" in out.getvalue())
    assert "location" in out.getvalue()


def test_live_table_drops_sensor_values_that_are_replaced_or_removed():
    values = ObservationValuesDisplay(Profile.load(MONITORING), FakeTerminal())
    values.on_first_results([row("A", "1"), row("B", "2")])
    values.on_added([row("A", "3", "2030-01-01T00:00:01Z")])
    values.on_removed([row("A", "1")])
    assert [cells[2] for cells in values._table_cells_by_row_key.values()] == ["2", "3"]
    values.on_removed([row("B", "2")])
    assert values._build_table().row_count == 1
