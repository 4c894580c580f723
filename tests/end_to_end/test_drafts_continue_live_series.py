"""Unedited drafts of a register, a wide file and a long file name sensors and quantities as an input does."""

from __future__ import annotations

import csv
import json
from collections import Counter, defaultdict

import httpx
import pytest
from support.running import RunningBroker

from triplewire.clients import SparqlClient, cli

pytestmark = pytest.mark.slow

DEVICES = ("a84041000181c6d2", "A84041000181C6D2", "007", "Hall 2/Süd", "b8:27:eb#1", "50%+{x}")
# The values of each quantity in the wide file, in the long file and in the live message.
NUMBERS = {
    name: (index + 0.25, index + 0.5, index + 0.75)
    for index, name in enumerate(("temperature", "batteryLevel", "Soil Moisture", "PM2.5", "in/out #1", "Füllung"))
}
STATES = {"Door State": ("OPEN", 'half "open"', "CLOSED"), "leak": (True, False, True)}
SETTINGS = """
[inputs.devices]
receive = true
sensor = "id"
history = "readings"
"""


@pytest.fixture
def broker(tmp_path, monkeypatch, quantities):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    entries = [f'values.{json.dumps(name)} = "data.{index}"\n' for index, name in enumerate(quantities)]
    (tmp_path / "broker.toml").write_text(SETTINGS + "".join(entries), encoding="utf-8")
    running = RunningBroker.start(f"--config={tmp_path}/broker.toml", f"--data={tmp_path}/data", memory=False)
    yield running
    assert running.stop() == 0


def draft(path, rows, *options):
    """Write a CSV file and its draft, and return the arguments that import it."""
    with path.open("w", encoding="utf-8", newline="") as file:
        csv.writer(file).writerows(rows)
    mapping = path.with_suffix(".toml")
    assert cli.run(["import", "draft", str(path), f"--out={mapping}", *options]) == 0
    return ["import", str(path), f"--mapping={mapping}", "--no-spark"]


@pytest.mark.parametrize(
    ("quantities", "chosen_columns"),
    [(NUMBERS, []), (NUMBERS | STATES, [*NUMBERS, *STATES])],
    ids=["numbers", "states"],
)
def test_drafts_continue_the_live_series(broker, tmp_path, quantities, chosen_columns):
    wide_values, long_values, live_values = zip(*quantities.values(), strict=True)
    register = [["name", "dev_eui"]]
    wide = [["dev_eui", "time", *quantities]]
    long = [["dev_eui", "time", "quantity", "value"]]
    for number, device in enumerate(DEVICES):
        httpx.post(f"{broker.http}/inputs/devices", json={"id": device, "data": live_values}).raise_for_status()
        register.append([f"Probe {number}", device])
        wide.append([device, f"2025-05-01T08:0{number}:00Z", *wide_values])
        for name, value in zip(quantities, long_values, strict=True):
            long.append([device, f"2025-05-02T08:0{number}:00Z", name, value])

    url = f"--url={broker.http}"
    options = [f"--column={name}" for name in chosen_columns]
    assert cli.run([*draft(tmp_path / "devices.csv", register), url]) == 0
    assert cli.run([*draft(tmp_path / "wide.csv", wide, *options), url, "--history=readings"]) == 0
    assert cli.run([*draft(tmp_path / "long.csv", long), url, "--history=readings"]) == 0

    values_by_series = defaultdict(list)
    with SparqlClient(broker.http) as client:
        for point in client.points("readings"):
            values_by_series[point["key_sensor"], point["key_property"]].append(point["value"])
        labeled = client.rows("SELECT DISTINCT ?sensor { ?sensor rdfs:label [] ; <http://example.org/reading> [] }")
    assert len(labeled) == len(DEVICES)
    assert Counter(map(tuple, values_by_series.values())) == dict.fromkeys(quantities.values(), len(DEVICES))
