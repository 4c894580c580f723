"""A chart, a number or a file of a history is whole, or says what it lacks."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta
from urllib.parse import quote

import pytest
from browser.actions import post_update
from browser.audit import save_screenshots
from browser.dashboards import build_storing_update, choose_action, save_csv, tile
from playwright.sync_api import expect
from support.pages import open_page
from support.running import RunningBroker
from support.value_histories import HTTP

pytestmark = pytest.mark.slow
SETTINGS = """
[history.use]
query = "SELECT * { ?meter <urn:kwh> ?kwh ; <urn:at> ?at }"
key = "meter"
value = "kwh"
time = "at"

[history.valves]
query = "SELECT * { ?valve <urn:flow> ?flow ; <urn:at> ?at }"
key = "valve"
value = "flow"
time = "at"
"""
MONDAY = datetime(2020, 5, 4, tzinfo=UTC)
METERS = [f"urn:meter:{number:02}" for number in range(25)]
# Every meter has a reading of 1 every six hours, for ten days. These have none in some hours.
SILENT_HOURS = {METERS[1]: range(72, 96), METERS[2]: range(36)}
DAILY_SUMS = {"name": "use", "aggregate": "sum", "every": "P1D"}


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    folder = tmp_path_factory.mktemp("whole_values")
    (folder / "broker.toml").write_text(SETTINGS, encoding="utf-8")
    running = RunningBroker.start(f"--config={folder}/broker.toml", f"--data={folder}/data", memory=False)
    lines = [
        f"{meter},{(MONDAY + timedelta(hours=hour)).isoformat()},1"
        for meter in METERS
        for hour in range(0, 240, 6)
        if hour not in SILENT_HOURS.get(meter, ())
    ]
    table = "\n".join(["key,time,value", *lines])
    HTTP.post(f"{running.http}/history/use", content=table, headers={"Content-Type": "text/csv"}).raise_for_status()
    yield running
    assert running.stop() == 0


@pytest.fixture(scope="module")
def page(browser, broker):
    """Open a dashboard for the first nine days."""
    many_keys = [f"<urn:other:{number}>" for number in range(1100)] + [f"<{METERS[-1]}>"]
    tiles = [
        {"title": "Points", "history": {"name": "use"}},
        {"title": "Listed", "history": {"name": "use", "keys": {"meter": many_keys}}},
        {"title": "Weeks", "history": DAILY_SUMS | {"every": "P1W"}},
        {"title": "Days", "history": DAILY_SUMS},
        {"title": "Sum", "history": DAILY_SUMS | {"combine": "sum"}, "options": {"type": "bar", "warnAbove": "99"}},
        {"title": "Total", "history": DAILY_SUMS | {"combine": "sum", "every": "range"}, "view": "number"},
    ]
    post_update(broker, build_storing_update("whole", {"title": "Whole", "tiles": tiles}))
    period = quote(f"{MONDAY.isoformat()}/{(MONDAY + timedelta(days=9)).isoformat()}")
    with open_page(browser, broker.http, f"dashboards?stored=whole&range={period}", timezone_id="UTC") as opened:
        expect(opened.locator(".tile[data-state=live]")).to_have_count(len(tiles))
        yield opened


def test_file_has_the_keys_that_its_chart_has_no_room_for(page):
    expect(tile(page, "Points").locator(".chart-legend button")).to_have_count(20)
    lines = save_csv(page, "Points")[1:]
    assert {meter for _, meter, _ in lines} == set(METERS)
    assert len(lines) == 25 * 36 - 4 - 6
    assert {meter for _, meter, _ in save_csv(page, "Listed")[1:]} == {METERS[-1]}


def test_file_has_the_drawn_keys_and_says_so_if_all_are_too_many_rows(browser, broker, page):
    with open_page(browser, broker.http, page.url.partition("#")[2], expected=["Failed to load"]) as other:
        expect(tile(other, "Points")).to_have_attribute("data-state", "live")
        other.route(re.compile(r"\?(?!.*key=).*every="), lambda route: route.fulfill(status=413, json={}))
        with other.expect_download() as saved:
            choose_action(other, "Actions for Points", "Save as CSV")
        assert saved.value.suggested_filename == "points-incomplete.csv"
        assert len(set(re.findall(r"urn:meter:\d+", saved.value.path().read_text()))) == 20


def test_file_marks_the_week_that_the_period_cuts(page):
    headings, *lines = save_csv(page, "Weeks")
    assert headings == ["time", "meter", "sum", "readings", "incomplete"]
    assert [line[2:] for line in lines if line[1] == METERS[-1]] == [["28", "28", ""], ["8", "8", "true"]]


def test_first_day_of_a_key_is_incomplete_beside_older_keys(page):
    incomplete = [line[:3] for line in save_csv(page, "Days")[1:] if line[-1] == "true"]
    assert incomplete == [["2020-05-05T00:00:00+00:00", METERS[2], "2"]]


def test_sum_is_incomplete_where_a_key_lacks_readings(page):
    days = [(int(total), mark == "true") for _, total, _, mark in save_csv(page, "Sum")[1:]]
    assert days == [(96, False), (98, True), (100, False), (96, True), *[(100, False)] * 5]
    expect(tile(page, "Sum").locator(".chart-plot")).to_have_accessible_name(re.compile("Incomplete: 2 points"))
    expect(tile(page, "Total").locator(".drawing-note")).to_contain_text("Incomplete")
    assert save_csv(page, "Total")[1][1:] == ["890", "890", "true"]
    tile(page, "Sum").scroll_into_view_if_needed()
    save_screenshots(page, "incomplete-sum")


def test_choices_of_a_history_are_not_cut(browser, broker):
    with open_page(
        browser, broker.http, "data?history=use&aggregate=sum", viewport={"width": 1280, "height": 720}
    ) as page:
        choice = page.get_by_label("A point counts for")
        expect(choice).to_be_visible()
        save_screenshots(page, "history-choices")
        width = choice.bounding_box()["width"]
        choice.evaluate("select => { select.style.width = 'max-content' }")
        assert width >= choice.bounding_box()["width"] - 1


def test_series_are_in_the_order_of_the_numbers_in_their_names(browser, broker):
    names = ["v0", "v1", "v2", "v10"]
    table = "\n".join(["key,time,value", *(f"urn:{name},2019-05-04T00:00:00Z,1" for name in names)])
    HTTP.post(f"{broker.http}/history/valves", content=table, headers={"Content-Type": "text/csv"}).raise_for_status()
    tiles = [{"history": {"name": "valves"}}, {"history": DAILY_SUMS | {"name": "valves"}}]
    post_update(broker, build_storing_update("order", {"title": "Order", "tiles": tiles}))
    with open_page(browser, broker.http, "dashboards?stored=order") as page:
        expect(page.locator(".chart-legend button")).to_have_text([re.compile(f"{name}$") for name in names] * 2)
