"""A site with devices of three makes and a past in Home Assistant, whose totals must equal those of plain Python.

The site's true readings are in kWh and booleans, every half hour for four days. Home Assistant has them until noon of
the third day, and the devices publish the rest in their own units and words.
"""

from __future__ import annotations

import csv
import json
import re
import tomllib
from collections import Counter
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from itertools import pairwise
from random import Random
from zoneinfo import ZoneInfo

import httpx
import pytest
from click.testing import CliRunner
from paho.mqtt import publish
from support.running import RunningBroker
from support.waiting import wait_until

from triplewire.clients.cli import cli
from triplewire.clients.commands.library_log import configure_library_log

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

ZONE = ZoneInfo("Europe/Berlin")
STEP = timedelta(minutes=30)
TIMES = [datetime(2026, 1, 5, tzinfo=ZONE) + number * STEP for number in range(4 * 48 + 1)]
SEAM = datetime(2026, 1, 7, 12, tzinfo=ZONE)

# Each device with its make, its room, and the names of its meter and its heating in Home Assistant.
DEVICES = {
    "Küche/Heizung": ("zigbee", "kitchen", "sensor.kuche_heizung_energy", "climate.kuche_heizung"),
    "Attic valve": ("zigbee", "attic", "sensor.attic_valve_energy", "climate.attic_valve"),
    "plug1": ("tasmota", "kitchen", "sensor.plug1_energy_total", "switch.plug1"),
    "plug2": ("tasmota", "cellar", "sensor.plug2_energy_total", "switch.plug2"),
    "shelly-a1": ("shelly", "attic", "sensor.shelly_a1_switch_0_energy", "switch.shelly_a1"),
    "shelly-b2": ("shelly", "cellar", "sensor.shelly_b2_switch_0_energy", "switch.shelly_b2"),
}
SETTINGS = """
[inputs.zigbee]
url = "mqtt://127.0.0.1:PORT/zigbee2mqtt/#"
ignore = ["*/bridge/*", "*/set", "*/get", "*/availability"]
sensor = "$topic.2.."
time = "last_seen"
values.energy = {unit = "kWh"}
values.heating = {path = "running_state", on = "heat", off = "idle"}
filters = true
history = "readings"

[inputs.tasmota]
url = "mqtt://127.0.0.1:PORT/tele/+/SENSOR"
sensor = "$topic.2"
time = "Time"
zone = "Europe/Berlin"
values.energy = {path = "ENERGY.Total", unit = "kWh"}
values.heating = {path = "Switch1", on = "ON", off = "OFF"}
history = "readings"

[inputs.shelly]
url = "mqtt://127.0.0.1:PORT/+/events/rpc"
sensor = "src"
time = "params.ts"
times = "epoch_s"
values.energy = {path = "params.switch:0.aenergy.total", unit = "kWh", factor = 0.001}
values.heating = "params.switch:0.output"
history = "readings"

[inputs.posts]
receive = true
sensor = "id"
values = ["mode"]
history = "readings"
"""
ROOMS_MAPPING = """
base = "http://example.org/"
register = "register/devices"
source.path = "rooms.csv"
description = [{ sensor = { column = "device" }, properties.room = "room" }]
"""
TOTALS_QUERY = """SELECT ?room ?day (SUM(?amount) AS ?total) {
    ?sensor ex:room ?room
    SERVICE h:readings { [] h:key_sensor ?sensor ; h:key_property ex:%s ; h:%s ?amount ; h:local_time ?day ;
        h:from "2026-01-05" ; h:to "2026-01-09" ; h:every "P1D" ; h:timezone "Europe/Berlin" ; h:fill "previous" }
} GROUP BY ?room ?day"""


def generate_readings(device):
    """Return a device's time, total in kWh, and whether it heats from then on."""
    random = Random(device)
    total, is_heating = Decimal(random.randrange(100_000, 900_000)) / 1000, False
    readings = []
    for time in TIMES:
        total += Decimal(random.randrange(400) if is_heating else 1) / 1000
        is_heating ^= random.random() < 0.3
        readings.append((time, total, is_heating))
    return readings


def build_message(device, time, total, is_heating):
    match DEVICES[device][0]:
        case "zigbee":
            state = "heat" if is_heating else "idle"
            body = {"last_seen": time.isoformat(), "energy": float(total), "running_state": state}
            return f"zigbee2mqtt/{device}", json.dumps(body), 1
        case "tasmota":
            body = {"Time": f"{time:%FT%T}", "ENERGY": {"Total": float(total)}, "Switch1": ("OFF", "ON")[is_heating]}
            return f"tele/{device}/SENSOR", json.dumps(body), 1
    switch = {"output": is_heating, "aenergy": {"total": int(total * 1000)}}
    return (
        f"{device}/events/rpc",
        json.dumps({"src": device, "params": {"ts": time.timestamp(), "switch:0": switch}}),
        1,
    )


def write_export(file):
    """Write the past as Home Assistant does: by entity, states only when they change, and rows of different lengths."""
    lines = [
        "entity_id,state,last_changed,current_temperature,hvac_action,target_temp_high,target_temp_low,temperature"
    ]
    for device, (_, _, meter, heating) in DEVICES.items():
        past = [
            (f"{time.astimezone(UTC):%FT%T}.000Z", *rest) for time, *rest in generate_readings(device) if time < SEAM
        ]
        scale = 1000 if device == "shelly-b2" else 1  # its owner has left this entity in Wh
        lines += [f"{meter},{total * scale},{time}" for time, total, _ in past]
        lines.append(f"{meter},unavailable,2026-01-06T10:10:00.000Z")
        for (_, _, earlier), (time, _, is_heating) in pairwise([(None, None, None), *past]):
            if is_heating != earlier and heating.startswith("climate."):
                lines.append(f"{heating},heat,{time},20.5,{('idle', 'heating')[is_heating]},,,21")
            elif is_heating != earlier:
                lines.append(f"{heating},{('off', 'on')[is_heating]},{time}")
    file.write_text("\n".join(lines) + "\n")


def compute_totals():
    energy, hours = Counter(), Counter()
    for device, (_, room, _, _) in DEVICES.items():
        for (time, total, is_heating), (_, next_total, _) in pairwise(generate_readings(device)):
            energy[room, f"{time:%F}"] += next_total - total
            hours[room, f"{time:%F}"] += is_heating * STEP / timedelta(hours=1)
    return {key: float(amount) for key, amount in energy.items()}, dict(hours)


class Site:
    def __init__(self, folder, mosquitto):
        self.settings = folder / "broker.toml"
        self.settings.write_text(SETTINGS.replace("PORT", str(mosquitto.port)))
        self.broker = RunningBroker.start(f"--config={self.settings}", f"--data={folder}/data", memory=False)
        self._mosquitto = mosquitto

    def run(self, *arguments):
        result = CliRunner().invoke(cli, [*map(str, arguments), "--url", self.broker.http])
        assert result.exit_code == 0, result.output
        return result

    def publish(self, messages):
        wait_until(lambda: self._mosquitto.log.read_text().count("SUBACK") >= 3, 120)
        publish.multiple(messages, "127.0.0.1", self._mosquitto.port)

    def post(self, **message):
        httpx.post(f"{self.broker.http}/inputs/posts", json=message, timeout=90).raise_for_status()

    def read_csv(self, *arguments):
        return list(csv.DictReader(self.run(*arguments, "--format=csv").stdout.splitlines()))

    def wait_for_points(self, count):
        wait_until(lambda: len(self.read_csv("points", "readings")) >= count, 120)

    def read_totals(self, quantity, aggregate, factor):
        rows = self.read_csv("query", TOTALS_QUERY % (quantity, aggregate))
        return {(row["room"], row["day"][:10]): float(row["total"]) * factor for row in rows}

    def read_input(self, name):
        return httpx.get(f"{self.broker.http}/health", timeout=90).json()["inputs"]["of"][name]

    def edit_settings(self, old, new):
        self.settings.write_text(self.settings.read_text().replace(old, new))


@pytest.fixture
def site(tmp_path, mosquitto, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.chdir(tmp_path)
    configure_library_log()  # as the program does before it runs a command
    site = Site(tmp_path, mosquitto)
    yield site
    site.broker.kill()


def test_daily_totals_of_rooms_span_the_backfill_and_the_live_readings(site, tmp_path):
    messages = [
        build_message(device, *each) for device in DEVICES for each in generate_readings(device) if each[0] >= SEAM
    ]
    command = json.dumps({"last_seen": (SEAM + STEP / 2).isoformat(), "running_state": "heat"})
    site.publish([("zigbee2mqtt/Attic valve/set", command, 1), *messages])
    site.wait_for_points(2 * len(messages))
    rooms = "".join(f"{device},{room}\n" for device, (_, room, _, _) in DEVICES.items())
    (tmp_path / "rooms.csv").write_text(f"device,room\n{rooms}")
    (tmp_path / "rooms.toml").write_text(ROOMS_MAPPING)
    site.run("import", "--mapping=rooms.toml", "--no-spark")
    write_export(tmp_path / "past.csv")
    site.run("import", "draft", "past.csv", "--history=readings", "--out=past.toml")
    assert len(tomllib.loads((tmp_path / "past.toml").read_text())["entities"]["names"]) == 2 * len(DEVICES)
    (tmp_path / "past.toml").write_text(re.sub("# doubt:.*", "", (tmp_path / "past.toml").read_text()))
    assert "WARNING" not in site.run("import", "--mapping=past.toml", "--history=readings", "--no-spark").output

    energy, hours = compute_totals()
    assert site.read_totals("energy", "increase", 1) == pytest.approx(energy)
    assert site.read_totals("heating", "weighted_mean", 24) == pytest.approx(hours)
    names = [row["key_property"].rpartition("/")[2] for row in site.read_csv("points", "readings", "--last=1")]
    of_thermostats = ["climate", "current_temperature", "setpoint"] * 2  # These continue no series, and are not lost.
    assert sorted(names) == sorted(["energy", "heating"] * len(DEVICES) + of_thermostats)


def test_mistakes_with_units_states_times_and_ids_get_warnings(site, tmp_path):
    def backfill(rows, observation):
        (tmp_path / "a.csv").write_text("id,time,value\n" + "".join(f"{id_},2026-01-01T00:00Z,1\n" for id_ in rows))
        (tmp_path / "a.toml").write_text(
            f"""base = "http://example.org/"
            sensor = {{ column = "id" }}
            source.path = "a.csv"
            time.column = "time"
            observation = [{{ value = "value", {observation} }}]"""
        )
        output = site.run("import", "--mapping=a.toml", "--history=readings", "--no-spark", "--accept-doubts").output
        return "\n".join(re.findall("(?:WARNING|doubt): .*", output))

    site.publish([("zigbee2mqtt/freezer", '{"energy": 4}', 1)])
    assert "last_seen" in wait_until(lambda: site.read_input("zigbee")["warning"])

    for id_ in ("fan", "A\xa0B", " North Pier "):
        site.post(id=id_, mode="heat")
    site.wait_for_points(3)
    clause = "SELECT * { SERVICE h:readings { [] h:key_sensor <http://example.org/sensor/A\xa0B> ; h:mean ?mean } }"
    for arguments in (("points", "readings", "--aggregates=weighted_mean"), ("query", clause)):
        assert '"heat"' in site.run(*arguments).stderr
    assert not site.run("points", "readings", "--aggregates=count").stderr

    assert "trim_ids" in site.read_input("posts")["warning"]
    assert "trim_ids" in backfill(["fan", " North Pier "], 'property = "mode"')
    assert not backfill(["A\xa0B", '" North Pier "'], 'property = "mode"')
    assert len(site.read_csv("points", "readings", "--key=sensor=<http://example.org/sensor/A\xa0B>")) == 2

    assert 'unit = "kWh"' in backfill(["fan"], 'property = "energy", unit = "Wh"')
    assert not backfill(["fan"], 'property = "energy", unit = "unit:KiloW-HR"')

    site.edit_settings('unit = "kWh", factor = 0.001', 'unit = "Wh"')
    checked = CliRunner().invoke(cli, ["check", str(site.settings), f"--set=store.data={tmp_path}/data"])
    assert "inputs.shelly.values.energy" in str(checked.exception)
    site.edit_settings('unit = "kWh"', 'unit = "Wh"')
    site.run("reload", "--yes")
    assert not backfill(["fan"], 'property = "energy", unit = "Wh"')
