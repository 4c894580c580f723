"""Charts and files say how many readings an interval has, and no line bridges a day without readings."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta
from urllib.parse import quote
from zoneinfo import ZoneInfo

import pytest
from browser.actions import post_update
from browser.dashboards import build_storing_update, save_both_widths, save_csv, tile
from playwright.sync_api import expect
from support.pages import open_page
from support.running import RunningBroker
from support.value_histories import HTTP

pytestmark = pytest.mark.slow
SETTINGS = """
[history.rain]
query = "SELECT * { ?gauge <urn:mm> ?mm ; <urn:at> ?at }"
key = "gauge"
value = "mm"
time = "at"

[history.clock]
query = "SELECT * { ?clock <urn:tick> ?tick ; <urn:at> ?at }"
key = "clock"
value = "tick"
time = "at"
"""
MONDAY = datetime(2020, 5, 4, tzinfo=UTC)
DAY_COUNT = 21
# The gauges report every half hour. That on the hill has 8 readings on the third day, and none on the tenth.
OUTAGES = {"urn:hill": {*range(2 * 48 + 4, 3 * 48 - 4), *range(9 * 48, 10 * 48)}, "urn:town": set()}
HILL = {"name": "rain", "keys": {"gauge": ["<urn:hill>"]}}
DAILY_SUMS = HILL | {"aggregate": "sum", "every": "P1D"}
WEEKS = {"name": "rain", "aggregate": "sum", "every": "P1W"}
QUERY = """PREFIX h: <urn:triplewire:history:>
    SELECT ?time ?value {{ SERVICE h:rain {{ [] h:key <urn:hill> ; h:time ?time ; {} }} }}"""
TILES = {
    "Bars": {"history": DAILY_SUMS, "options": {"type": "bar"}},
    "Days": {"history": DAILY_SUMS},
    "Held": {"history": DAILY_SUMS | {"aggregate": "weighted_mean"}},
    "Means": {"history": HILL},
    "Quarter hours": {"history": HILL | {"aggregate": "mean", "every": "PT15M"}},
    "Queried readings": {"sparql": QUERY.format("h:value ?value"), "view": "chart"},
    "Queried days": {"sparql": QUERY.format("h:every '1d' ; h:mean ?value"), "view": "chart"},
    "Rate": {"history": DAILY_SUMS | {"aggregate": "rate"}, "options": {"unit": "mm"}},
    "Totals": {"history": WEEKS | {"every": "range"}},
    **{name: {"history": WEEKS | {"combine": name}} for name in ("sum", "mean", "max")},
}


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    folder = tmp_path_factory.mktemp("outages")
    (folder / "broker.toml").write_text(SETTINGS, encoding="utf-8")
    running = RunningBroker.start(f"--config={folder}/broker.toml", f"--data={folder}/data", memory=False)
    lines = [
        f"{gauge},{(MONDAY + timedelta(minutes=30 * index)).isoformat()},{1 + index // 48 % 4}.5"
        for gauge, outage in OUTAGES.items()
        for index in range(48 * DAY_COUNT)
        if index not in outage
    ]
    table = "\n".join(["key,time,value", *lines])
    HTTP.post(f"{running.http}/history/rain", content=table, headers={"Content-Type": "text/csv"}).raise_for_status()
    yield running
    assert running.stop() == 0


@pytest.fixture(scope="module")
def page(browser, broker):
    tiles = [{"title": title, "height": 3, **members} for title, members in TILES.items()]
    post_update(broker, build_storing_update("rain", {"title": "Rain", "tiles": tiles}))
    period = quote(f"{MONDAY.isoformat()}/{(MONDAY + timedelta(days=DAY_COUNT)).isoformat()}")
    settings = {"timezone_id": "UTC", "viewport": {"width": 1280, "height": 1100}}
    with open_page(browser, broker.http, f"dashboards?stored=rain&range={period}", **settings) as opened:
        expect(opened.locator(".tile:has(canvas, .bar)")).to_have_count(len(tiles))
        yield opened


def point_at_day(page, title, day):
    """Move the pointer to the noon of a day, and locate the readout."""
    plot = tile(page, title).locator(".u-over")
    plot.hover(position={"x": plot.bounding_box()["width"] * (day + 0.5) / DAY_COUNT, "y": 20})
    return tile(page, title).locator(".chart-readout")


def test_chart_says_how_many_readings_its_intervals_have(page):
    expect(tile(page, "Bars").locator(".history-caption")).to_contain_text("8 to 48 readings")
    expect(tile(page, "Totals").locator(".history-caption")).to_contain_text("920 to 1,008 readings")
    expect(point_at_day(page, "Means", 5)).to_contain_text(re.compile(r"\(\d+ readings\)"))
    expect(point_at_day(page, "Bars", 2)).to_contain_text("(8 readings)")
    save_both_widths(page, "outages")


def test_file_counts_the_readings_and_calls_no_interval_complete(page):
    headings, *lines = save_csv(page, "Bars")
    assert headings[-2:] == ["readings", "incomplete"]
    assert [line[-2:] for line in lines[:4]] == [["48", ""], ["48", ""], ["8", ""], ["48", ""]]


@pytest.mark.parametrize("combination", ["sum", "mean", "max"])
def test_group_has_the_readings_of_all_its_keys(page, combination):
    week = 2 * 7 * 48
    assert [int(line[-2]) for line in save_csv(page, combination)[1:]] == [week - 40, week - 48, week]


@pytest.mark.parametrize(
    ("title", "count"),
    [("Days", 1), ("Means", 2), ("Quarter hours", 2), ("Queried readings", 2), ("Queried days", 1)],
)
def test_line_has_a_gap_for_each_outage_that_its_intervals_can_show(page, title, count):
    expect(tile(page, title).locator(".chart-plot")).to_have_accessible_name(re.compile(f"with {count} gap"))


def test_value_that_holds_through_a_day_without_readings_is_marked(page):
    assert [(line[0][:10], line[-2]) for line in save_csv(page, "Held")[1:] if line[-1]] == [("2020-05-13", "0")]


def test_rate_has_the_unit_of_its_tile_per_hour(page):
    expect(tile(page, "Rate").locator(".chart-plot")).to_have_accessible_name(re.compile(" mm/h, "))


@pytest.mark.parametrize(
    ("hours", "settings", "gap_count"),
    [
        ([0, 24, 48, 73, 97, 121], {}, 0),  # a change of the clock
        ([0, 1, 2, 3, 4, 10, 16, 22, 28], {}, 0),  # a change of the rate
        ([24 * day for day in range(28) if day % 7 < 5], {}, 0),  # business days
        ([0, 1, 3], {}, 0),
        ([0, 1, 30], {}, 1),
        ([0, 24, 49, 73], {"intervalMs": 86_400_000, "maxHoldMs": 0}, 0),
        ([0, 24, 72], {"intervalMs": 86_400_000, "maxHoldMs": 0}, 1),
    ],
)
def test_only_an_unusual_pause_is_a_gap(call, hours, settings, gap_count):
    readings = [{"time": 3_600_000 * hour} for hour in hours]
    assert len(call("charts/line_gaps", "it.findLineGaps(...arguments)", readings, settings)) == gap_count


@pytest.mark.parametrize(
    ("zone", "day", "hours"),
    [
        ("Europe/Berlin", "2021-10-31", [4, 3, 3, 3, 3, 3, 3, 3]),
        ("Europe/Berlin", "2021-03-28", [2, 3, 3, 3, 3, 3, 3, 3]),
        ("Europe/Helsinki", "2021-10-31", [3, 4, 3, 3, 3, 3, 3, 3]),  # repeats the hour after an edge
        ("Europe/Helsinki", "2021-03-28", [3, 2, 3, 3, 3, 3, 3, 3]),  # skips an edge
    ],
)
def test_intervals_of_hours_follow_a_change_of_the_clock(browser, broker, zone, day, hours):
    start = datetime.fromisoformat(day).replace(tzinfo=ZoneInfo(zone)).astimezone(UTC)
    times = [(start + timedelta(hours=hour)).isoformat() for hour in range(-24, 48)]
    table = "\n".join(["key,time,value", *(f"urn:clock,{time},1" for time in times)])
    HTTP.post(f"{broker.http}/history/clock", content=table, headers={"Content-Type": "text/csv"}).raise_for_status()
    history = {"name": "clock", "aggregate": "sum", "every": "PT3H", "range": f"{times[24]}/{times[24 + sum(hours)]}"}
    tiles = [{"title": "Hours", "history": history, "options": {"type": "bar"}}]
    post_update(broker, build_storing_update("clock", {"title": "Clock", "tiles": tiles}))
    with open_page(browser, broker.http, "dashboards?stored=clock", timezone_id=zone) as page:
        expect(tile(page, "Hours")).to_have_attribute("data-state", "live")
        assert [line[2:] for line in save_csv(page, "Hours")[1:]] == [[str(count), str(count), ""] for count in hours]
