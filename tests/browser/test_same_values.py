"""All tiles, pages and files show the same readings alike, and as a model of the manual's rules has them."""

from __future__ import annotations

import re
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta

import pytest
from browser.actions import post_update
from browser.audit import save_screenshots
from browser.dashboards import build_storing_update, save_csv, tile
from playwright.sync_api import expect
from support.pages import open_page
from support.running import RunningBroker
from support.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]
SETTINGS = """
[inputs.posts]
receive = true
sensor = "id"
values = ["temperature"]
history = "readings"
"""
SENSOR = "http://example.org/sensor/"
TILE_UNIT, TILE_LIMIT = "°C", 26
CELSIUS, FAHRENHEIT = "<http://qudt.org/vocab/unit/DEG_C>", "<http://qudt.org/vocab/unit/DEG_F>"
SYMBOLS = {CELSIUS: "°C", "'°C'": "°C", FAHRENHEIT: "°F", "'°F'": "°F", None: ""}
ROWS = """SELECT ?sensor ?value ?unit ?warnAbove ?time ?lat ?long {
    ?sensor ex:reading ?reading ; ex:lat ?lat ; ex:long ?long . ?reading ex:value ?value ; ex:time ?time
    OPTIONAL { ?reading ex:unit ?unit } OPTIONAL { ?sensor ex:limit ?warnAbove } }"""
HISTORY = {
    "name": "readings",
    "keyQuery": "SELECT ?sensor ?warnAbove { ?sensor ex:room ?room OPTIONAL { ?sensor ex:limit ?warnAbove } }",
}
# title: the members of the tile, and its further options
TILES = {
    "Table": ({"sparql": ROWS}, {"hiddenColumns": "unit warnAbove time lat long"}),
    "Numbers": ({"sparql": ROWS, "view": "number"}, {}),
    "Maxima": ({"sparql": ROWS, "view": "number"}, {"summary": "max"}),
    "Bars": ({"sparql": ROWS, "view": "chart"}, {"type": "bar"}),
    "Points": ({"sparql": ROWS, "view": "chart"}, {"type": "point"}),
    "Map": ({"sparql": ROWS, "view": "map"}, {}),
    "Recorded numbers": ({"history": HISTORY, "view": "number"}, {}),
    "Recorded bars": ({"history": HISTORY | {"aggregate": "max", "every": "range"}}, {"type": "bar"}),
    "Recorded points": ({"history": HISTORY}, {}),
    "Counts": ({"history": HISTORY | {"aggregate": "count", "every": "range"}, "view": "number"}, {}),
}
READ_VALUES = """values => values.map(({ textContent, parentElement: parent }) => [
    Number(textContent),
    parent.querySelector(".unit")?.textContent.trim() ?? "",
    parent.querySelector(".limit-sign")?.title ?? "",
    Boolean(parent.querySelector(".rounding-sign")),
])"""


@dataclass(frozen=True)
class Reading:
    """A sensor's reading, with its unit as a term, and the sensor's own limit."""

    value: float
    unit_term: str | None
    own_limit: int | None = None

    @property
    def unit(self):
        return SYMBOLS[self.unit_term] or TILE_UNIT

    @property
    def limit(self):
        return self.own_limit or (TILE_LIMIT if self.unit == TILE_UNIT else None)

    @property
    def warning(self):
        return f"Above {self.limit} {self.unit}" if self.limit and self.value > self.limit else ""

    def describe(self):
        """Return the value to one decimal place, its unit, its warning, and whether a tile has to round it."""
        return [round(self.value, 1), self.unit, self.warning, round(self.value, 3) != self.value]

    def describe_place(self):
        return f"{round(self.value, 2)} {self.unit}, {self.warning.replace('Above', 'above')}".removesuffix(", ")

    def describe_as_stated(self):
        return f"{self.value} {SYMBOLS[self.unit_term]}".strip()


FIRST = {
    "a": Reading(30, "'°C'"),
    "b": Reading(35, None),
    "c": Reading(70, FAHRENHEIT),
    "d": Reading(80, "'°F'", 75),
    "e": Reading(28, CELSIUS, 29),
    "f": Reading(20.12345, CELSIUS),
}
# Units and limits appear, change and disappear.
SECOND = FIRST | {
    "a": Reading(72, FAHRENHEIT, 75),
    "b": Reading(36, "'°C'", 40),
    "c": replace(FIRST["c"], own_limit=75),
    "e": Reading(28.5, None),
}


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    folder = tmp_path_factory.mktemp("same_values")
    (folder / "broker.toml").write_text(SETTINGS, encoding="utf-8")
    running = RunningBroker.start(f"--config={folder}/broker.toml", f"--data={folder}/data", memory=False)
    yield running
    assert running.stop() == 0


def store(broker, readings, time):
    triples = []
    for index, (name, reading) in enumerate(readings.items()):
        triples.append(f"""sensor:{name} ex:room ex:hall ; ex:lat {index % 2} ; ex:long {index} ; ex:reading ex:{name} .
            ex:{name} ex:property ex:temperature ; ex:value {reading.value} ;
                ex:time "{time.isoformat()}"^^xsd:dateTime .""")
        if reading.unit_term:
            triples.append(f"ex:{name} ex:unit {reading.unit_term} .")
        if reading.own_limit:
            triples.append(f"sensor:{name} ex:limit {reading.own_limit} .")
    deletions = " ".join(f"DELETE WHERE {{ ?s ex:{name} ?o }} ;" for name in ("value", "time", "unit", "limit"))
    post_update(broker, f"{deletions} INSERT DATA {{ {' '.join(triples)} }}")


def expect_items(read, expected):
    """Wait until a function returns the expected items, in any order."""
    with suppress(AssertionError):
        wait_until(lambda: sorted(read()) == sorted(expected))
    assert sorted(read()) == sorted(expected)


def expect_values(page, title, expected):
    values = tile(page, title).locator(".value")
    expect_items(lambda: [[round(value, 1), *rest] for value, *rest in values.evaluate_all(READ_VALUES)], expected)


def list_maxima(readings):
    """Return the largest reading in each unit."""
    return {reading.unit: reading for reading in sorted(readings, key=lambda reading: reading.value)}.values()


def check_tiles(page, readings, point_count):
    for title in ("Table", "Numbers", "Bars", "Recorded numbers", "Recorded bars"):
        expect_values(page, title, [reading.describe() for reading in readings.values()])
    expect_values(page, "Maxima", [reading.describe() for reading in list_maxima(readings.values())])
    expect_values(page, "Counts", [[point_count, "", "", False]] * len(readings))
    markers = tile(page, "Map").locator(".marker > .mark")
    places = [f"{name}, {reading.describe_place()}" for name, reading in readings.items()]
    expect_items(lambda: markers.evaluate_all("marks => marks.map(mark => mark.title)"), places)
    expect(tile(page, "Map").locator(".marker > .high")).to_have_count(sum(bool(r.warning) for r in readings.values()))
    for title in ("Points", "Recorded points"):
        plots = tile(page, title).locator(".chart-plot")

        def read_warnings(plots=plots):
            labels = plots.evaluate_all("plots => plots.map(plot => plot.ariaLabel)")
            return re.findall(r"bove (\d+ °.) at times", " ".join(labels))

        expect_items(read_warnings, {r.warning.removeprefix("Above ") for r in readings.values() if r.warning})
    expect(tile(page, "Points").locator(".chart-title")).to_have_text(["value (°C)", "value (°F)"])
    legend = tile(page, "Recorded points").locator(".chart-legend button")
    expect(legend).to_have_text([f"{name} ({reading.unit})" for name, reading in readings.items()])


def check_files(page, readings):
    for title, column in (("Recorded points", "value"), ("Recorded bars", "max"), ("Table", "value")):
        headings, *lines = save_csv(page, title)
        records = [dict(zip(headings, line, strict=True)) for line in lines]
        latest = {record["sensor"].removeprefix(SENSOR): (float(record[column]), record["unit"]) for record in records}
        # The file of a query has its terms as they are.
        units = {name: (r.unit_term or "").strip("<>'") if title == "Table" else r.unit for name, r in readings.items()}
        assert latest == {name: (reading.value, units[name]) for name, reading in readings.items()}


def test_tiles_pages_and_files_agree_while_units_and_limits_change(browser, broker):
    options = {"unit": TILE_UNIT, "warnAbove": str(TILE_LIMIT)}
    tiles = [
        {"title": title, "width": 6, "height": 4, "options": options | more_options, **members}
        for title, (members, more_options) in TILES.items()
    ]
    post_update(broker, build_storing_update("same", {"title": "Same", "tiles": tiles}))
    start = datetime.now(UTC) - timedelta(minutes=1)
    store(broker, FIRST, start)
    routes = ["dashboards?stored=same", "data?thing=http://example.org/hall", f"data?thing={SENSOR}a", "data"]
    with ExitStack() as stack:
        dashboard, room, sensor, devices = (
            stack.enter_context(open_page(browser, broker.http, route)) for route in routes
        )

        def check_all(readings, point_count):
            check_tiles(dashboard, readings, point_count)
            check_files(dashboard, readings)
            stated = [reading.describe_as_stated() for reading in readings.values()]
            for values in (room.locator(".linked-sensors p > span"), devices.locator(".device-values strong")):
                expect_items(lambda values=values: map(str.strip, values.all_text_contents()), stated)
            expect(sensor.locator(".resource-values dd")).to_contain_text([stated[0]])
            expect(sensor.locator(".resource-view .chart-plot")).to_have_accessible_name(re.compile(f"to {stated[0]},"))

        check_all(FIRST, 1)
        store(broker, SECOND, start + timedelta(seconds=30))
        for page in (dashboard, sensor):  # A history's chart reads the units once a minute.
            page.evaluate("() => { const { now } = Date; Date.now = () => now() + 61_000 }")
        check_all(SECOND, 2)

        panels = tile(dashboard, "Points").locator(".chart-panels")
        for name, size in (("desktop", {"width": 1280, "height": 1750}), ("phone", {"width": 375, "height": 2200})):
            dashboard.set_viewport_size(size)
            # Both panels of a chart are in sight, down to their time axes.
            wait_until(lambda: panels.evaluate("area => area.scrollHeight <= area.clientHeight"))
            save_screenshots(dashboard, f"same-values-{name}")
        save_screenshots(room, "same-values-room")


def test_small_tiles_show_their_places_and_each_note_once(browser, broker):
    sparql = """SELECT * { VALUES (?sensor ?value ?unit ?warnAbove ?lat ?long) {
        (<urn:a> 30 "°C" 20 0 0) (<urn:b> 35 "°C" 25 1 1) (<urn:c> 70 "°F" 60 0 2) (<urn:d> 80 "°F" 65 1 3) } }"""
    tiles = [
        {"title": "Bars", "sparql": sparql, "view": "chart"},
        {"title": "Map", "sparql": sparql, "view": "map", "width": 4, "height": 2},
    ]
    post_update(broker, build_storing_update("small", {"title": "Small", "tiles": tiles}))
    with open_page(browser, broker.http, "dashboards?stored=small") as page:
        expect(tile(page, "Bars").locator(".drawing-note")).to_have_text(re.compile(r"^[^.]*limits[^.]*\.$"))
        expect(tile(page, "Map").locator(".marker > .mark").first).to_be_in_viewport()
