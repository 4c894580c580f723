"""Tests of `triplewire demo`, the example bike-share network."""

from __future__ import annotations

import csv
import io
import json
import re
import signal
import subprocess
import sys
import tomllib
from collections import Counter
from contextlib import contextmanager
from datetime import datetime
from importlib.resources import files
from itertools import pairwise
from urllib.parse import urlsplit

import httpx
import pytest
from browser.audit import save_screenshots
from browser.dashboards import table_rows, tile
from playwright.sync_api import expect
from support.pages import chromium, open_page
from support.running import is_listening
from support.waiting import wait_until

from triplewire.conf.stations.generator import read_stations

PROGRAM = (sys.executable, "-P", "-m", "triplewire.clients", "demo", "--http-port", "0", "--feed-port", "0")
# The first digit of a station's ID gives its area, independently of the polygons.
AREAS = {
    digit: f"http://example.org/area/{name}" for digit, name in zip("123", ("harbor", "center", "hills"), strict=True)
}


@contextmanager
def run_example(*arguments):
    """Run the example until it prints its link, and yield the broker's URL. Then check that Ctrl-C stops it."""
    with subprocess.Popen(
        [*PROGRAM, *arguments], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ) as process:
        try:
            output = ""
            while "#dashboards" not in output:
                line = process.stdout.readline()
                assert line, output
                output += line
            assert "warning" not in output.lower()
            assert ("stations.csv" in output) == ("--verbose" in arguments)
            yield re.search(r"(\S+)/#dashboards", output)[1]
        finally:
            process.send_signal(signal.SIGINT)
            process.communicate(timeout=60)
    assert process.returncode == 0
    assert not any(is_listening(urlsplit(url).port) for url in re.findall(r"http://127\S+", output))


def get_rows(url, **parameters):
    response = httpx.get(url, params=parameters, headers={"Accept": "text/csv"})
    return list(csv.DictReader(io.StringIO(response.raise_for_status().text)))


def check_present_sums(url, folder, query):
    # One query reads the sums and their time, because the feed keeps changing both.
    query = f"SELECT DISTINCT ?area ?bikes ?at {{ {{ {query} }} [] ex:time ?at }}"
    wait_until(lambda: get_rows(f"{url}/query", query=query))
    rows = get_rows(f"{url}/query", query=query)
    epoch_s = int(datetime.fromisoformat(rows[0]["at"]).timestamp())
    expected = Counter()
    for station in read_stations(folder / "stations.csv"):
        expected[AREAS[station.station_id[0]]] += station.count_bikes(epoch_s)
    assert {row["area"]: int(row["bikes"]) for row in rows} == dict(expected)


def check_empty_stations(url, query):
    """GBFS does not require a capacity, and a station that has left the register keeps its last reading."""
    empty = "ex:reading [ ex:property ex:bikes ; ex:value 0.0 ]"
    update = f"INSERT DATA {{ ex:small a ex:Station ; {empty} . ex:closed {empty} }}"
    httpx.post(f"{url}/update", data={"update": update}).raise_for_status()
    stations = {row["station"] for row in get_rows(f"{url}/query", query=query)}
    assert "http://example.org/small" in stations
    assert "http://example.org/closed" not in stations


def check_alarm(url):
    update = """INSERT { ex:drained a ex:Station ; ex:reading [ ex:property ex:bikes ; ex:value 0.0 ; ex:time ?now ] }
        WHERE { BIND(NOW() AS ?now) }"""
    httpx.post(f"{url}/update", data={"update": update}).raise_for_status()
    query = "SELECT * { ex:drained tw:openAlarm [ tw:value ?value ] }"
    wait_until(lambda: get_rows(f"{url}/query", query=query))


def check_past_sums(url, folder, key_query):
    (path,) = (folder / "past").iterdir()
    readings = list(csv.DictReader(io.StringIO(path.read_text(encoding="utf-8"))))
    end = readings[-1]["time"]  # live readings can share this last interval
    expected = Counter()
    for reading in readings:
        if reading["time"] < end:
            expected[AREAS[reading["station_id"][0]], datetime.fromisoformat(reading["time"])] += int(reading["bikes"])
    rows = get_rows(f"{url}/history/readings", keys=key_query, combine="sum", every="PT15M", aggregates="first", to=end)
    assert len(expected) > 800
    assert {(row["area"], datetime.fromisoformat(row["time"])): float(row["first"]) for row in rows} == dict(expected)


def is_inside(ring, latitude, longitude):
    """Return whether a ray from a point to the east crosses a ring of [latitude, longitude] an odd number of times."""
    crossings = 0
    for (y1, x1), (y2, x2) in pairwise([*ring, ring[0]]):
        if (y1 > latitude) != (y2 > latitude):
            crossings += longitude < x1 + (latitude - y1) * (x2 - x1) / (y2 - y1)
    return crossings % 2 == 1


def test_each_station_is_on_land_and_has_an_area_and_alarms_have_a_value():
    folder = files("triplewire.conf.stations") / "files"
    coastlines = (files("triplewire.gates.web") / "page/vendor/land.js").read_text(encoding="utf-8")
    rings = json.loads(coastlines.partition("LAND = ")[2].rstrip(";\n"))
    for row in csv.DictReader((folder / "stations.csv").read_text(encoding="utf-8").splitlines()):
        assert any(is_inside(ring, float(row["lat"]), float(row["lon"])) for ring in rings)
        assert AREAS[row["station_id"][0]].endswith(f"/{row['area']}")
    assert tomllib.loads((folder / "broker.toml").read_text(encoding="utf-8"))["alarms"]["empty_station"]["value"]


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_example_shows_present_and_past_sums_and_keeps_edits_at_a_restart(tmp_path):
    folder = tmp_path / "stations"
    with run_example(folder) as url:
        tiles = {entry["title"]: entry for entry in json.loads((folder / "dashboard.json").read_bytes())["tiles"]}
        check_present_sums(url, folder, tiles["Bikes by area"]["sparql"])
        for row in get_rows(
            f"{url}/query", query="SELECT * { ?station ex:station_id ?id OPTIONAL { ?station ex:area ?area } }"
        ):
            assert row["area"] == AREAS[row["id"][0]]
        check_past_sums(url, folder, tiles["Bikes by area over time"]["history"]["keyQuery"])
        # Past and live readings share one series for each station.
        assert len(get_rows(f"{url}/history/readings", last=1)) == len(read_stations(folder / "stations.csv"))
        size = {"width": 1280, "height": 1000}
        with chromium() as browser, open_page(browser, url, "dashboards?stored=stations", viewport=size) as page:
            expect(page.locator(".tile[data-state=live]")).to_have_count(len(tiles))
            expect(table_rows(page, "Bikes by area")).to_have_count(len(AREAS))
            expect(tile(page, "Bikes at each station").locator("path.area")).to_have_count(len(AREAS))
            expect(tile(page, "Bikes by area over time").locator(".chart-plot")).to_be_visible()
            expect(tile(page, "Bikes by area over time").locator(".history-caption")).to_contain_text("area")
            save_screenshots(page, "stations")

    with (folder / "stations.csv").open("a", encoding="utf-8") as register:
        register.write("306,Zoo,40.311,-8.78,50,hills\n")
    with run_example(folder, "--verbose") as url:
        wait_until(lambda: get_rows(f"{url}/query", query='SELECT * { ?s ex:station_id "306" ; ex:reading ?r }'))
        check_present_sums(url, folder, tiles["Bikes by area"]["sparql"])
        check_empty_stations(url, tiles["Empty stations"]["sparql"])
        check_alarm(url)


@pytest.mark.slow
def test_failed_import_is_printed_without_verbose(tmp_path):
    rows = [f"{number},Station {number},0.01,0.05,20,hills" for number in range(200)]
    rows.append("999,Beyond the pole,95,0.05,20,hills")
    (tmp_path / "stations.csv").write_text(
        "\n".join(["station_id,name,lat,lon,capacity,area", *rows]), encoding="utf-8"
    )
    (tmp_path / "past.toml").touch()  # marks the folder as the demo's
    result = subprocess.run([*PROGRAM, tmp_path], capture_output=True, text=True, timeout=120, check=False)
    assert result.returncode != 0
    assert "stations.csv:202" in result.stderr
