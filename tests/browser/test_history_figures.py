"""Tiles on histories show the generated truth on every screen, and show what is incomplete or old."""

from __future__ import annotations

import re
from contextlib import ExitStack
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from urllib.parse import quote
from zoneinfo import ZoneInfo

import httpx
import pytest
from browser.actions import click_button, post_update
from browser.audit import audit_on_desktop_and_phone, save_screenshots
from browser.dashboards import build_storing_update, choose_action, save_csv, save_dialog, tile
from playwright.sync_api import expect
from support.pages import open_page
from support.running import RunningBroker

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]
NAMESPACE = "https://town.example/"  # not the page's own meaning of ex:
ZONE = ZoneInfo("Asia/Kolkata")  # its hours and days begin between the readings
HOUR, DAY = timedelta(hours=1), timedelta(days=1)
DESKTOP, PHONE = {"width": 1280, "height": 800}, {"width": 390, "height": 844}
DISTRICTS = ["Center", "Harbor", "Hills", "South"]
SCHOOLS = range(12)
DISTRICT_KWH_PER_HOUR = [30, 60, 90, 120]
AGE_HOURS = 40 * 24
RANGES = {"All": 100 * DAY, "1 hour": HOUR, "30 days": 30 * DAY, "24 hours": DAY, "7 days": 7 * DAY}
ENERGY = {"name": "energy", "aggregate": "increase", "combine": "sum"}
BY_DISTRICT = {"keyQuery": "SELECT ?school ?district { ?school ex:district ?district }"}
WHOLE_RANGE = {"every": "range"}


@dataclass(frozen=True)
class Town:
    """Schools with a steady use of energy, which they report every six hours, and with hourly readings of CO2."""

    last_reading: datetime

    @property
    def now(self):
        return self.last_reading + HOUR / 3

    def count_metered_hours(self, start, end):
        return (min(end, self.last_reading) - max(start, self.last_reading - AGE_HOURS * HOUR)) / HOUR

    def compute_use(self, start):
        return sum(DISTRICT_KWH_PER_HOUR) * self.count_metered_hours(start, self.now)

    def find_interval_start(self, hours):
        local = self.last_reading.astimezone(ZONE)
        return local.replace(hour=local.hour - local.hour % hours, minute=0)


def compute_co2(school, hours_ago):
    return 500 + 10 * school + hours_ago + 20 * (hours_ago % 24)


def compute_meter_total(school, hours_ago):
    return 50_000 + (AGE_HOURS - hours_ago) * 10 * (school % 4 + 1)


def backfill(broker, town, name, ages_in_hours, compute_value):
    lines = [
        f"{NAMESPACE}s{school},{(town.last_reading - age * HOUR).isoformat()},{compute_value(school, age)}"
        for school in SCHOOLS
        for age in ages_in_hours
    ]
    table = "\n".join(["key,time,value", *lines])
    url = f"{broker.http}/history/{name}"
    httpx.post(url, content=table, headers={"Content-Type": "text/csv"}).raise_for_status()


@pytest.fixture(scope="module")
def town():
    return Town((datetime.now(UTC) - HOUR / 3).replace(minute=0, second=0, microsecond=0))


@pytest.fixture(scope="module")
def broker(tmp_path_factory, town):
    folder = tmp_path_factory.mktemp("town")
    settings = f'[sparql.prefixes]\nex = "{NAMESPACE}"\n'
    for name, value in (("energy", "kwh"), ("co2", "ppm"), ("water", "liters"), ("bikes", "bikes")):
        settings += f'[history.{name}]\nquery = "SELECT * {{ ?school ex:{name} ?{value} ; ex:{name}At ?at }}"\n'
        settings += f'key = "school"\nvalue = "{value}"\ntime = "at"\n'
        settings += 'max_hold = "2h"\n' if name == "bikes" else ""
    (folder / "broker.toml").write_text(settings, encoding="utf-8")
    paths = ("--config", str(folder / "broker.toml"), "--data", str(folder / "data"))
    running = RunningBroker.start(*paths, memory=False)
    try:
        model = [
            f"ex:s{n} a ex:School ; ex:district ex:{DISTRICTS[n % 4]} ; ex:id {n} ; ex:tag 1, 2 ." for n in SCHOOLS
        ]
        model += [f"ex:{name} ex:bank ex:bank{index // 2} ." for index, name in enumerate(DISTRICTS)]
        model += [f"GRAPH ex:staff {{ ex:team{n % 3} ex:maintains ex:s{n} }}" for n in SCHOOLS]
        post_update(running, f"INSERT DATA {{ {' '.join(model)} }}")
        backfill(running, town, "energy", range(0, AGE_HOURS + 1, 6), compute_meter_total)
        backfill(running, town, "co2", range(240), compute_co2)
        # These two had an outage, and stopped two days ago.
        ages = [*range(48, 100), *range(120, 200)]
        backfill(running, town, "water", ages, compute_meter_total)
        backfill(running, town, "bikes", ages, lambda school, age: school + age % 24)
        yield running
    finally:
        assert running.stop() == 0


@pytest.fixture
def visit(browser, broker, town):
    """Return a function that opens a route in a browser whose clock stands at the town's present."""
    with ExitStack() as stack:

        def open_route(route, viewport=DESKTOP):
            page = stack.enter_context(
                open_page(browser, broker.http, "update", viewport=viewport, timezone_id=ZONE.key)
            )
            page.evaluate("now => { Date.now = () => now }", 1000 * town.now.timestamp())
            page.goto(f"{broker.http}/#{route}")
            return page

        yield open_route


def store_dashboard(broker, *tiles):
    post_update(broker, build_storing_update("town", {"title": "Town", "range": "P7D", "tiles": tiles}))
    return "dashboards?stored=town"


def define_number(title, history):
    return {"title": title, "view": "number", "history": history, "options": {"decimals": "0"}}


def expect_numbers(page, title, *numbers):
    expect(tile(page, title).locator(".value")).to_have_text([f"{number:,.0f}" for number in numbers])


def expect_chart(page, title, pattern):
    expect(tile(page, title).locator(".chart-plot")).to_have_attribute("aria-label", re.compile(pattern))


def check_daily_use(page, title, town, length):
    expect(tile(page, title)).to_have_attribute("data-state", "live")
    _, *rows = save_csv(page, title)
    days = [town.find_interval_start(24) - count * DAY for count in range(AGE_HOURS // 24 + 1)]
    expected = {
        (day, NAMESPACE + district): rate * town.count_metered_hours(day, day + DAY)
        for day in days
        if day + DAY > town.now - length
        for district, rate in zip(DISTRICTS, DISTRICT_KWH_PER_HOUR, strict=True)
    }
    assert {(datetime.fromisoformat(time), name): float(kwh) for time, name, kwh, *_ in rows} == pytest.approx(expected)


def test_numbers_are_true_at_each_range_and_on_a_phone_after_each_tile_is_saved_again(visit, broker, town):
    tiles = [
        define_number("Energy used", ENERGY | WHOLE_RANGE),
        define_number("Last interval", ENERGY),
        define_number("Peak CO2", {"name": "co2", "aggregate": "max", "combine": "max"} | WHOLE_RANGE),
        define_number("Mean CO2 now", {"name": "co2", "combine": "mean"}),
        {"title": "Districts", "history": ENERGY | BY_DISTRICT | WHOLE_RANGE, "options": {"decimals": "0"}},
        {"title": "Days", "history": ENERGY | BY_DISTRICT | {"every": "P1D"}},
    ]

    def check_all_ranges(page):
        for name, length in RANGES.items():
            page.get_by_label("Time range").select_option(name)
            start = town.now - length
            ages = [age for age in range(240) if town.last_reading - age * HOUR >= start]
            hours = town.count_metered_hours(start, town.now)
            expect_numbers(page, "Energy used", town.compute_use(start))
            expect_numbers(
                page, "Last interval", town.compute_use(town.find_interval_start(24 if length > 7 * DAY else 6))
            )
            expect_numbers(page, "Peak CO2", max(compute_co2(school, age) for school in SCHOOLS for age in ages))
            expect_numbers(page, "Mean CO2 now", sum(compute_co2(school, 0) for school in SCHOOLS) / len(SCHOOLS))
            expect_numbers(page, "Districts", *(rate * hours for rate in DISTRICT_KWH_PER_HOUR))
            check_daily_use(page, "Days", town, length)

    route = store_dashboard(broker, *tiles)
    page = visit(route)
    check_all_ranges(page)
    expect_chart(page, "Days", "Incomplete: 4 points")
    expect(page.locator(".dashboard .query-status")).to_have_text("Live")
    save_screenshots(page, "figures")
    for definition in tiles:
        choose_action(page, f"Actions for {definition['title']}", "Edit")
        save_dialog(page)
    page.close()
    page = visit(route, PHONE)
    check_all_ranges(page)


def test_fixed_period_has_its_exact_total_and_marks_the_days_that_it_cuts(visit, broker, town):
    start = town.find_interval_start(24) - 10 * DAY + 7 * HOUR
    route = store_dashboard(
        broker,
        define_number("Total", ENERGY | WHOLE_RANGE),
        define_number("Difference", ENERGY | WHOLE_RANGE | {"aggregate": "difference"}),
        define_number("Resets", ENERGY | WHOLE_RANGE | {"aggregate": "resets"}),
        {"title": "Days", "history": ENERGY | {"every": "P1D"}, "options": {"type": "bar"}},
    )
    page = visit(f"{route}&range={quote(start.isoformat())}/{quote((start + 50 * HOUR).isoformat())}")
    rate = sum(DISTRICT_KWH_PER_HOUR)
    for title, number in (("Total", 50 * rate), ("Difference", 50 * rate), ("Resets", 0)):
        expect_numbers(page, title, number)
    expect_chart(page, "Days", "3 points.*Incomplete: 2 points")
    assert [float(kwh) / rate for _, kwh, *_ in save_csv(page, "Days")[1:]] == pytest.approx([17, 24, 9])


def test_history_is_found_grouped_and_pinned_without_a_query(visit, town, axe):
    page = visit("data")
    histories = page.get_by_role("table", name="Histories")
    expect(histories.get_by_role("row", name="water")).to_contain_text("2 days ago")
    audit_on_desktop_and_phone(page, axe, "history-list")
    histories.get_by_role("link", name="energy").click()
    expect_chart(page, "energy", "12 series")
    groupings = page.get_by_label("Group by")
    expect(groupings.locator("option")).to_have_text(
        ["No property", "District", re.compile("Bank"), re.compile("Maintains")]
    )
    page.get_by_label("Aggregate").select_option("Increase")
    for index, group_count in ((3, 3), (2, 2), (1, 4)):
        groupings.select_option(index=index)
        expect(page.locator(".chart-legend button")).to_have_count(group_count)
    expect(page.locator(".history-caption")).to_contain_text("per 6 hours")
    page.get_by_label("Interval").select_option("Per day")
    page.get_by_label("Draw as").select_option("Bars")
    expect_chart(page, "energy by district", "Incomplete: 4 points")
    page.mouse.move(0, 0)
    audit_on_desktop_and_phone(page, axe, "history-groups")
    check_daily_use(page, "energy by district", town, 7 * DAY)

    page.get_by_label("Interval").select_option("Automatic")
    page.get_by_label("Draw as").select_option("Number with trend")
    click_button(page, "Pin")
    click_button(page.get_by_role("dialog"), "Pin")
    click_button(page, "Open dashboard")
    expect(page.locator(".history-view")).to_have_count(0)
    hours = town.count_metered_hours(town.now - 7 * DAY, town.now)
    expect_numbers(page, "energy by district", *(rate * hours for rate in DISTRICT_KWH_PER_HOUR))


def test_silent_keys_look_silent_until_they_report_again(visit, broker, town, axe):
    bikes, water = {"name": "bikes", "combine": "sum"}, ENERGY | {"name": "water"}
    tiles = [
        define_number("Bikes now", bikes),
        define_number("Water used", water | WHOLE_RANGE),
        {"title": "Points", "history": {"name": "water", "keys": {"school": [f"<{NAMESPACE}s0>"]}}, "height": 3},
        {"title": "Bikes", "history": bikes | {"every": "PT1H"}, "width": 4},
        {"title": "Water", "history": water | {"every": "P1D"}, "options": {"type": "bar"}, "width": 4},
        {"title": "Without a limit", "history": water | {"aggregate": "last", "every": "PT1H"}, "width": 4},
    ]
    page = visit(store_dashboard(broker, *tiles))
    badge = page.locator(".dashboard .query-status")
    expect(page.locator(".tile .drawing-note")).to_contain_text(["2 days ago"] * len(tiles))
    expect(badge).to_have_class(re.compile("warning"))
    expect_numbers(page, "Bikes now", sum(SCHOOLS))
    water_used = town.compute_use(town.now - 7 * DAY) - 48 * sum(DISTRICT_KWH_PER_HOUR)
    expect_numbers(page, "Water used", water_used)
    # These are the last two days, and the 20 hours of the outage except for the three that count as a usual pause.
    expect_chart(page, "Without a limit", f"Incomplete: {48 + 17} points")
    audit_on_desktop_and_phone(page, axe, "silent")

    def read_ages(title):
        return [(town.last_reading - datetime.fromisoformat(row[0])) / HOUR for row in save_csv(page, title)[1:]]

    assert min(read_ages("Water")) > 48
    assert [age for age in read_ages("Bikes") if age < 47 or 100 < age < 119] == [118.5, 46.5]

    time = f'"{town.last_reading.isoformat()}"^^xsd:dateTime'
    post_update(broker, f"INSERT DATA {{ ex:s0 ex:water {compute_meter_total(0, 0)} ; ex:waterAt {time} }}")
    expect_numbers(page, "Water used", water_used + 48 * 10)
    expect(tile(page, "Water used").locator(".drawing-note")).to_contain_text("11 of 12")
    expect(badge).to_have_text("Live")
    # The new reading also fills yesterday, which lacks the other meters.
    expect_chart(page, "Water", "Incomplete: 3 points")
    assert float(save_csv(page, "Water")[-2][1]) == pytest.approx(24 * 10)


@pytest.mark.parametrize(
    ("duration", "end", "names"),
    [
        ("PT6H", "2020-03-31T13:00", ["06:00-12:00", "12:00-18:00"]),
        ("P1D", "2020-04-02T00:00", ["Mar 31", "Apr 1"]),
        ("P1W", "2020-04-07T00:00", ["Mar 30-Apr 5", "Apr 6-12"]),
        ("P1M", "2020-04-02T00:00", ["Mar", "Apr"]),
        ("P3M", "2020-04-02T00:00", ["Q1", "Q2"]),
        ("P1Y", "2020-04-02T00:00", ["2020"]),
    ],
)
def test_bars_are_named_by_their_intervals(call, duration, end, names):
    expression = """it.CALENDAR_INTERVALS.filter(({ duration }) => duration === arguments[0]).flatMap(interval =>
        it.listIntervals(arguments[1].map(Date.parse), interval).map(([start]) => it.labelInterval(start, interval)))"""
    labels = call("history/calendar_intervals", expression, duration, ["2020-03-31T07:00", end])
    assert [label["name"].replace("\N{EN DASH}", "-") for label in labels] == names
