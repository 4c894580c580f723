"""Charts of the histories that the broker records, on a resource's page and in dashboards."""

from __future__ import annotations

import json
import math
import re
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime, timedelta
from urllib.parse import quote

import pytest
from browser.actions import choose_file, click_button, post_update, select_tab
from browser.audit import find_violations, save_screenshots
from browser.building import ALL_PREFIXES, HQ
from playwright.sync_api import expect
from support.pages import open_page, until_handled
from support.running import RunningBroker, free_port
from support.secured import SecuredBroker

pytestmark = pytest.mark.slow
EXPECTED_CONSOLE_ERRORS = ("Failed to load resource", "WebSocket connection")
SETTINGS = f"""
[sparql.prefixes]
hq = "{HQ}"

[history.values]
query = "SELECT * {{ ?sensor hq:value ?value }}"
key = "sensor"
value = "value"

[history.readings]
query = "SELECT * {{ ?reading hq:of ?sensor ; hq:property ?property ; hq:at ?time ; hq:result ?result }}"
key = ["sensor", "property"]
value = "result"
time = "time"
"""
YEAR_START = datetime(2010, 1, 1, tzinfo=UTC)
HALF_HOUR = timedelta(minutes=30)
YEAR_LENGTH = 365 * 48
SPIKE_INDEX, SPIKE = YEAR_LENGTH // 2, 41
# Returns the shares of the plot's height, from the top, at which the first series is drawn near a share of its width.
FIND_INK = """(plot, share) => {
    const canvas = plot.querySelector("canvas"), area = plot.querySelector(".u-over");
    const [left, width] = [area.offsetLeft + share * area.offsetWidth - 3, 7];
    const { data } = canvas.getContext("2d").getImageData(left, area.offsetTop, width, area.offsetHeight);
    const shares = [];
    for (let index = 0; index < data.length; index += 4)
        if (data[index + 3] > 40 && data[index + 1] > data[index] + 60) shares.push(index / data.length);
    return shares;
}"""
# Records a response before the page gets it. Playwright's own events can come later than the drawing.
RECORD_RESPONSES = """() => {
    Object.assign(window, { historyResponses: [], originalFetch: window.fetch });
    window.fetch = async (url, options) => {
        const response = await originalFetch(url, options);
        if (response.ok && url.includes("/history/"))
            historyResponses.push({ url, rows: (await response.clone().json()).results.bindings });
        return response;
    };
}"""


def start_broker(folder, *arguments):
    (folder / "broker.toml").write_text(SETTINGS, encoding="utf-8")
    return RunningBroker.start("--config", str(folder / "broker.toml"), *arguments, memory=False)


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    """Start a broker with two histories. Their points outlast a test, so each test has its own sensors."""
    folder = tmp_path_factory.mktemp("history")
    running = start_broker(folder, "--data", str(folder / "data"))
    yield running
    assert running.stop() == 0


@pytest.fixture(scope="module")
def year(broker):
    """Record a past year of the sensor "roof", with one spike."""
    values = [
        round(11 - 8 * math.cos(2 * math.pi * index / YEAR_LENGTH) - 3 * math.cos(math.pi * index / 24), 1)
        for index in range(YEAR_LENGTH)
    ]
    values[SPIKE_INDEX] = SPIKE
    record_readings(broker, "roof", values, YEAR_START, HALF_HOUR)
    post_update(broker, f'{ALL_PREFIXES} INSERT DATA {{ hq:roof rdfs:label "Roof" ; brick:hasUnit unit:DEG_C }}')


def record_readings(broker, sensor, values, start, step, *, observed_property="temperature"):
    """Add a reading for each value to the history "readings", and leave none in the dataset."""
    triples = " ".join(
        f"[] hq:of hq:{sensor} ; hq:property hq:{observed_property} ; hq:result {value} ;"
        f' hq:at "{(start + index * step).isoformat()}"^^xsd:dateTime .'
        for index, value in enumerate(values)
    )
    post_update(broker, f"{ALL_PREFIXES} INSERT DATA {{ {triples} }}")
    post_update(broker, "DELETE WHERE { ?reading hq:of ?s ; hq:property ?p ; hq:at ?t ; hq:result ?v }")


def set_values(broker, sensor, *values):
    """Give a sensor each value in turn, for the history "values". None removes its value."""
    for value in values:
        insertion = "" if value is None else f"; INSERT DATA {{ hq:{sensor} hq:value {value} }}"
        post_update(broker, f"DELETE WHERE {{ hq:{sensor} hq:value ?old }} {insertion}")


def open_history(page, sensor, name):
    """Open a sensor's page, and return the card of one of its histories."""
    page.evaluate("hash => { location.hash = hash }", f"data?thing={quote(HQ + sensor)}")
    return page.get_by_role("region", name=f"History: {name}")


def summary(card):
    return card.locator(".history-summary")


def expect_chart(container, pattern):
    expect(container.locator(".chart-plot")).to_have_attribute("aria-label", re.compile(pattern))


def find_ink(container, share):
    return container.locator(".chart-plot").evaluate(FIND_INK, share)


def set_hidden(page, is_hidden):
    """Hide or show the tab. Headless Chromium has no other tab to switch to."""
    page.evaluate("value => Object.defineProperty(document, 'hidden', { value, configurable: true })", is_hidden)


@contextmanager
def record_history_responses(page):
    """Yield a function that returns the `url` and the `rows` of each response so far with points or aggregates."""
    page.evaluate(RECORD_RESPONSES)
    try:
        yield lambda: page.evaluate("historyResponses")
    finally:
        page.evaluate("() => { window.fetch = originalFetch }")


def list_rows(responses):
    return [row for response in responses for row in response["rows"]]


def import_tiles(page, *tiles):
    select_tab(page, "Dashboards")
    choose_file(page, "dashboard-file", "histories.json", json.dumps({"title": "Histories", "tiles": tiles}))


def history_tile(title, name, *sensors, **selection):
    keys = {"sensor": [f"<{HQ}{sensor}>" for sensor in sensors]}
    return {"title": title, "history": {"name": name, "keys": keys, **selection}}


def tile(page, title):
    return page.get_by_role("article", name=title, exact=True)


def saved_tiles(call):
    return call("dashboards/dashboard_store", "it.loadDashboard(it.lastUsedId()).tiles")


@pytest.mark.usefixtures("year")
def test_past_year_opens_without_loading_every_point_and_keeps_its_spike(page):
    with record_history_responses(page) as get_responses:
        card = open_history(page, "roof", "readings")
        expect(summary(card)).to_have_text("17,520 values, mean and range per 12 hours")
        pixels = card.locator(".chart-plot").bounding_box()["width"]
        assert pixels / 2 < len(list_rows(get_responses())) <= pixels
    expect_chart(card, f"0 to {SPIKE} °C, from 2010-01-01 13:00:00 to 2011-01-01 13:00:00$")
    assert min(find_ink(card, 0.5)) < 0.15
    assert min(find_ink(card, 0.45)) > 0.4
    expect(page.locator(".resource-note")).to_be_hidden()
    expect(card.get_by_role("combobox", name="Series")).to_have_value("temperature")
    click_button(card, "30 days")
    expect_chart(card, "No values in this period. The history ends at 2011-01-01 12:30:00")


@pytest.mark.usefixtures("year")
def test_zoom_loads_finer_intervals_and_then_the_points_themselves(page):
    card = open_history(page, "roof", "readings")
    plot = card.locator(".chart-plot")
    expect(summary(card)).to_contain_text("per 12 hours")
    plot.press("+")
    expect(summary(card)).to_contain_text("per 6 hours")
    for _ in range(6):
        plot.press("+")
    expect(summary(card)).to_have_text("137 values")  # 1/128 of the year
    card.locator(".u-over").hover()
    expect(card.locator(".chart-readout")).to_have_text(re.compile(f"2010-07-03 00:00:00.*{SPIKE} °C$"))
    click_button(card, "Reset zoom")
    expect(summary(card)).to_have_text("17,520 values, mean and range per 12 hours")


@pytest.mark.usefixtures("year")
def test_short_series_in_a_long_history_gets_intervals_for_its_own_span(page, broker):
    record_readings(broker, "recent", range(3000), datetime(2020, 5, 1, tzinfo=UTC), timedelta(seconds=1))
    expect(summary(open_history(page, "recent", "readings"))).to_have_text("3,000 values, mean and range per 5 seconds")


def test_chart_continues_without_gap_or_repeat_after_a_hidden_tab_a_lost_connection_and_a_kill(browser, tmp_path):
    arguments = ("--data", str(tmp_path / "data"), "--http-port", str(free_port()))
    with ExitStack() as stack:
        broker = start_broker(tmp_path, *arguments)
        stack.callback(lambda: broker.stop())  # noqa: PLW0108 - the variable gets another broker
        page = stack.enter_context(open_page(browser, broker.http, "data", expected=EXPECTED_CONSOLE_ERRORS))
        set_values(broker, "live", 1, 2)
        card = open_history(page, "live", "values")
        click_button(card, "1 hour")

        def expect_values_up_to(last):
            expect_chart(card, f"1 series, {last} points, 1 to {last},")
            expect(card).to_have_attribute("data-state", "live")

        expect_values_up_to(2)
        with record_history_responses(page) as get_responses:
            set_values(broker, "live", *range(3, 21))
            expect_values_up_to(20)

            set_hidden(page, True)
            set_values(broker, "live", *range(21, 31))
            set_hidden(page, False)
            expect_values_up_to(30)
            assert [int(row["value"]["value"]) for row in list_rows(get_responses())] == list(range(3, 31))

        page.context.set_offline(True)
        expect(card.get_by_role("alert")).to_contain_text("connection")
        set_values(broker, "live", *range(31, 41))
        page.context.set_offline(False)
        expect_values_up_to(40)

        set_hidden(page, True)
        set_values(broker, "live", *range(41, 46))
        broker.kill()
        set_hidden(page, False)
        expect(card).to_have_attribute("data-state", "interrupted")
        broker = start_broker(tmp_path, *arguments)
        set_values(broker, "live", *range(46, 51))
        expect_values_up_to(50)
        set_values(broker, "live", 51)
        expect_values_up_to(51)


def test_growing_chart_changes_to_intervals_and_takes_late_and_corrected_readings(page, broker):
    start, second = datetime(2020, 5, 1, tzinfo=UTC), timedelta(seconds=1)
    record_readings(broker, "growing", [5, 6], start, timedelta(microseconds=1))
    card = open_history(page, "growing", "readings")
    expect_chart(card, "2 points, 5 to 6,")
    record_readings(broker, "growing", [7], start, second)
    expect_chart(card, "2 points, 6 to 7,")
    record_readings(broker, "growing", [6] * 3000, start + second, second)
    expect(summary(card)).to_have_text("3,002 values, mean and range per 5 seconds")
    record_readings(broker, "growing", [99], start + 100.5 * second, second)
    expect(summary(card)).to_have_text("3,003 values, mean and range per 5 seconds")
    expect_chart(card, "601 points, 6 to 99,")


def test_short_range_moves_on_and_starts_with_the_value_that_still_holds(page, broker):
    set_values(broker, "setpoint", 21)
    import_tiles(page, history_tile("Setpoint", "values", "setpoint", range="PT1S"))
    with record_history_responses(page) as get_responses:
        until_handled(page, lambda: sum("at=" in response["url"] for response in get_responses()) >= 3)
    expect_chart(tile(page, "Setpoint"), "1 point, 21 to 21,")
    assert all(find_ink(tile(page, "Setpoint"), share) for share in (0.02, 0.5, 0.98))


def test_setpoint_beside_a_busy_sensor_keeps_its_own_points_and_both_continue(page, broker):
    set_values(broker, "beside", 21)
    set_values(broker, "busy", *[0, 1] * 110)
    import_tiles(page, history_tile("Both", "values", "beside", "busy", range="PT1H") | {"width": 2})
    expect_chart(tile(page, "Both"), r"2 series, \d\d? points, 0 to 21,")
    with record_history_responses(page) as get_responses:
        set_values(broker, "beside", 22)
        set_values(broker, "busy", -1)
        expect_chart(tile(page, "Both"), "-1 to 22,")
        rows = list_rows(get_responses())
    assert [row["value"]["value"] for row in rows if "value" in row] == ["22"]


def test_removed_value_is_a_gap(page, broker):
    set_values(broker, "removed", 1, 2, None)
    card = open_history(page, "removed", "values")
    expect(summary(card)).to_have_text("2 values")
    until_handled(page, lambda: find_ink(card, 0) and not find_ink(card, 0.5))
    set_values(broker, "removed", 3)
    expect(summary(card)).to_have_text("3 values")
    until_handled(page, lambda: find_ink(card, 0.99))
    assert not all(find_ink(card, percent / 100) for percent in range(1, 99))


def test_long_pause_between_intervals_is_a_gap(page, broker):
    for day in (1, 3):
        record_readings(broker, "paused", [day] * 1440, datetime(2020, 5, day, tzinfo=UTC), timedelta(minutes=1))
    card = open_history(page, "paused", "readings")
    expect(summary(card)).to_contain_text("2,880 values, mean")
    assert [bool(find_ink(card, share)) for share in (0.2, 0.5, 0.8)] == [True, False, True]


def test_period_that_a_follower_lacks_is_said_on_the_chart(browser, broker, tmp_path, axe):
    set_values(broker, "followed", 1, 2)
    settings = ("--follow", broker.http, f"--set=store.history_directory={tmp_path}")
    with ExitStack() as stack:
        follower = start_broker(tmp_path, *settings)
        stack.callback(follower.stop)
        page = stack.enter_context(open_page(browser, follower.http, "data"))
        card = open_history(page, "followed", "values")
        set_values(broker, "followed", 3)
        for period in ("All", "1 hour"):
            click_button(card, period)
            expect(card).to_have_attribute("data-state", "live")
            expect_chart(card, "2 points, 2 to 3,")
            expect(card.locator(".drawing-note")).to_contain_text(re.compile(r"lacks the values before \d{4}-"))
        save_screenshots(page, "history-missing")
        assert not find_violations(page, axe)


def test_values_that_are_not_numbers_are_levels_or_a_table_and_stay_text(page, broker):
    set_values(broker, "door", "true")
    card = open_history(page, "door", "values")
    expect_chart(card, "1 point, false or true,")
    set_values(broker, "door", "'<b>open</b>'", "hq:locked")
    expect_chart(card, "3 points, <b>open</b> or locked or true,")
    set_values(broker, "door", *(f"'<i>{index}</i>'" for index in range(6)), None)
    expect(card.locator("td:last-child")).to_have_text(
        ["Removed", *(f"<i>{index}</i>" for index in reversed(range(6))), "locked", "<b>open</b>", "true"]
    )
    set_values(broker, "door", *range(10))
    expect_chart(card, "10 points, 0 to 9,")
    expect(card.locator(".drawing-note")).to_contain_text("9 values without a number")


def test_of_many_states_the_latest_are_drawn_and_zoom_shows_earlier_ones(page, broker):
    record_readings(broker, "motion", ["true", "false"] * 1500, YEAR_START, timedelta(minutes=1))
    card = open_history(page, "motion", "readings")
    expect(summary(card)).to_contain_text("The latest")
    expect(card.locator(".drawing-note")).to_contain_text("too many values")
    for key in ("+", "ArrowLeft", "ArrowLeft"):
        card.locator(".chart-plot").press(key)
    expect(summary(card)).to_have_text("1,500 values")
    expect_chart(card, "zoomed to 2010-01-01 13:00:00")


def test_page_has_a_card_for_each_history_and_pins_the_chosen_series(page, broker, call):
    page.evaluate("localStorage.clear()")
    card = open_history(page, "station", "readings")
    expect(page.get_by_role("heading", name="station")).to_be_visible()
    start = datetime.now(UTC) - timedelta(hours=12)
    record_readings(broker, "station", [1, 2], start, HALF_HOUR, observed_property="humidity")
    record_readings(broker, "station", [3, 4, 5], start, HALF_HOUR, observed_property="pressure")
    set_values(broker, "station", 9)
    expect(summary(page.get_by_role("region", name="History: values"))).to_have_text("1 value")
    expect(summary(card)).to_have_text("2 values")
    card.get_by_role("combobox", name="Series").select_option("pressure")
    click_button(card, "24 hours")
    expect_chart(card, "3 points, 3 to 5,")
    click_button(card, "Pin")
    page.get_by_label("Save in").select_option("This browser only")
    click_button(page.get_by_role("dialog"), "Pin")
    click_button(page, "Open dashboard")
    expect_chart(tile(page, "station, pressure"), "3 points, 3 to 5,")
    keys = {"sensor": [f"<{HQ}station>"], "property": [f"<{HQ}pressure>"]}
    assert saved_tiles(call)[0]["history"] == {"name": "readings", "keys": keys, "range": "PT24H"}


def test_tile_editor_chooses_history_keys_and_range_and_the_link_shows_the_tile(page, browser, broker, call):
    post_update(broker, f"{ALL_PREFIXES} INSERT DATA {{ hq:east rdfs:label '<b>East</b>' }}")
    for sensor, value in (("east", 1), ("west", 2), ("north", 3)):
        set_values(broker, sensor, value)
    import_tiles(page, {"title": "Wings", "sparql": "ASK {}"})
    dialog = page.get_by_role("dialog")

    def edit():
        click_button(page, "Actions for Wings")
        click_button(page, "Edit")

    edit()
    dialog.get_by_label("Source").select_option("History: values")
    dialog.get_by_label("<b>East</b>").check()
    dialog.get_by_label("west").check()
    dialog.get_by_label("Time range").select_option("7 days")
    click_button(dialog, "Save")
    expect(tile(page, "Wings").locator(".chart-legend button")).to_have_text(["<b>East</b>", "west"])
    selection = {"name": "values", "keys": {"sensor": [f"<{HQ}east>", f"<{HQ}west>"]}, "range": "P7D"}
    assert saved_tiles(call)[0]["history"] == selection
    with open_page(browser, broker.http, page.url.partition("#")[2]) as other_page:
        expect(other_page.locator(".dashboard .query-status")).to_have_text("Live")
        set_values(broker, "west", 8)
        expect_chart(tile(other_page, "Wings"), "2 series, 3 points, 1 to 8,")
    edit()
    expect(dialog.get_by_role("checkbox", checked=True)).to_have_count(2)
    dialog.get_by_text("Select the keys with a query").click()
    dialog.get_by_label("Query of the keys").fill("SELECT ?sensor { ?sensor ?p ?o }")
    expect(dialog.locator("legend")).to_contain_text("by the query")
    expect(dialog.get_by_role("checkbox")).to_have_count(0)
    dialog.get_by_label("Source").select_option("Query")
    dialog.get_by_label("Query of the tile").fill("ASK {}")
    click_button(dialog, "Save")
    expect(dialog).to_have_count(0)
    assert "history" not in saved_tiles(call)[0]


def test_tile_with_too_many_keys_draws_the_first_and_says_so(page, broker):
    sensors = [f"many-{index}" for index in range(25)]
    post_update(broker, f"INSERT DATA {{ {' '.join(f'hq:{sensor} hq:value 1 .' for sensor in sensors)} }}")
    import_tiles(page, history_tile("Many", "values", *sensors))
    expect_chart(tile(page, "Many"), "20 series, 20 points")
    expect(tile(page, "Many").locator(".drawing .drawing-note")).to_contain_text("first 20")
    names = tile(page, "Many").locator(".chart-legend button")
    more = tile(page, "Many").get_by_role("button", name=re.compile(r"^\+\d+ more$"))
    expect(names.last).not_to_be_in_viewport()
    more.click()
    expect(names.last).to_be_in_viewport()
    page.get_by_label("Time range").select_option("7 days")
    click_button(page, "Actions for Many")
    click_button(page, "Edit")
    expect(page.get_by_role("dialog")).to_contain_text("now: 7 days")
    click_button(page, "Cancel")


@pytest.mark.parametrize("length", [140, 1000])
def test_requests_for_long_keys_fit_through_a_proxy(page, broker, length):
    def limit_url(route):
        if len(route.request.url) > 8000:
            route.fulfill(status=414)
        else:
            route.continue_()

    sensors = [f"hq:{'k' * length}-{index}" for index in range(50)]
    post_update(broker, f"INSERT DATA {{ {' '.join(f'{sensor} hq:value 1 .' for sensor in sensors)} }}")
    key_query = f"SELECT ?sensor {{ VALUES ?sensor {{ {' '.join(sensors)} }} }}"
    page.route("**/history/values?*", limit_url)
    try:
        import_tiles(page, history_tile(f"Long {length}", "values", keyQuery=key_query))
        expect_chart(tile(page, f"Long {length}"), "20 series")
        expect(tile(page, f"Long {length}").locator(".drawing .drawing-note")).to_contain_text("first 20")
    finally:
        page.unroute_all()


def test_chart_needs_a_login_and_stops_at_the_logout(browser, tmp_path):
    settings = (
        "history.values.query=SELECT * { ?sensor <urn:value> ?v }",
        "history.values.key=sensor",
        "history.values.value=v",
    )
    with (
        SecuredBroker(tmp_path, *settings, f"store.data={tmp_path / 'data'}") as secured,
        open_page(
            browser, secured.running.https, "dashboards", expected=EXPECTED_CONSOLE_ERRORS, ignore_https_errors=True
        ) as page,
    ):
        secured.update("INSERT DATA { <urn:a> <urn:value> 7 }", secured.headers()).raise_for_status()
        page.get_by_label("Client ID").fill("reader")
        page.get_by_label("Secret", exact=True).fill(secured.secret("reader"))
        click_button(page, "Log in")
        choose_file(page, "dashboard-file", "a.json", json.dumps({"tiles": [history_tile("All keys", "values")]}))
        expect_chart(tile(page, "All keys"), "1 point, 7 to 7,")
        click_button(page, "Log out")
        expect(page.locator(".tile[data-state=live]")).to_have_count(0)


def test_invalid_history_tiles_name_their_fault(page):
    causes = {
        '"history"': {"history": "values"},
        '"history.keys"': {"history": {"name": "values", "keys": ["urn:a"]}},
        '"history.range"': {"history": {"name": "values", "range": "P1M"}},
        '"sparql"': {"history": {"name": "values"}, "sparql": "ASK {}"},
    }
    for cause, definition in causes.items():
        import_tiles(page, definition)
        expect(page.get_by_role("alert")).to_contain_text(cause)
    selections = {
        "<b>gone</b>": {"name": "<b>gone</b>"},
        "?room": {"name": "values", "keys": {"room": ["a"]}},
        "<urn:a b": {"name": "values", "keys": {"sensor": ["<urn:a b"]}},
    }
    import_tiles(page, *({"title": cause, "history": selection} for cause, selection in selections.items()))
    for cause in selections:
        expect(tile(page, cause).get_by_role("alert")).to_contain_text(cause)


@pytest.mark.usefixtures("year")
@pytest.mark.parametrize(("prefix", "size"), [("", (1280, 880)), ("phone-", (390, 844))])
def test_history_views_are_accessible_and_fit_the_window(browser, broker, axe, prefix, size):
    width, height = size
    start, step = datetime.now(UTC).replace(minute=0, second=0, microsecond=0) - timedelta(days=7), timedelta(minutes=5)
    rooms = [f"{prefix}room-{number}" for number in (101, 102, 103)]
    for number, room in enumerate(rooms):
        values = [21 + number + 1.5 * math.sin(index / 46 + number) + index * 7919 % 13 / 20 for index in range(2016)]
        record_readings(broker, room, [f"{value:.1f}" for value in values], start, step)
    record_readings(broker, f"{prefix}fan", ["'off'", "'low'", "'high'", "'low'"] * 7, start, 72 * step)
    record_readings(broker, f"{prefix}log", [f"'Filter {index} replaced'" for index in range(12)], start, 99 * step)
    with open_page(browser, broker.http, "data", viewport={"width": width, "height": height}) as page:

        def audit(name):
            page.mouse.move(0, 0)
            save_screenshots(page, f"{prefix}history-{name}")
            assert not find_violations(page, axe), name
            containers = page.locator("html, main > section, dialog")
            assert containers.evaluate_all("all => all.every(node => node.scrollWidth <= node.clientWidth)"), name

        expect_chart(open_history(page, "roof", "readings"), "°C")
        audit("sensor")
        import_tiles(
            page,
            history_tile("Rooms", "readings", *rooms, range="P7D"),
            history_tile("Fan", "readings", f"{prefix}fan", range="P7D"),
            history_tile("Maintenance", "readings", f"{prefix}log"),
            history_tile("Roof", "readings", "roof", range="PT24H"),
        )
        expect(page.locator(".tile[data-state=live]")).to_have_count(4)
        audit("dashboard")
        click_button(page, "Actions for Rooms")
        click_button(page, "Edit")
        expect(page.get_by_role("checkbox", checked=True)).to_have_count(3)
        audit("tile-dialog")
