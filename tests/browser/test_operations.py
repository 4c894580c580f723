"""The Operations view: the overview, subscriptions, connections, errors and metrics."""

from __future__ import annotations

import json
import random
import re
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta

import httpx
import pytest
from browser.actions import click_button, post_update, select_tab
from browser.audit import audit_on_desktop_and_phone, save_screenshots
from browser.building import CO2_QUERY, PREFIXES, ROOMS, load_building, set_reading
from paho.mqtt import publish
from playwright.sync_api import expect
from support.applications import write_counter_profile
from support.pages import open_page
from support.reloading import ReloadableBroker
from support.running import RunningBroker, free_port
from support.waiting import wait_until
from support.webhooks import WebhookServer
from websockets.sync.client import connect

from triplewire.clients import cli

pytestmark = pytest.mark.slow
EXPECTED_CONSOLE_ERRORS = ("Failed to load resource",)


def open_panel(page, title):
    """Enter the Operations view, which makes it poll at once, and select a panel."""
    select_tab(page, "Query")
    select_tab(page, "Operations")
    click_button(page.locator("#panel-operations").get_by_role("group", name="Section"), title)


def key_figure(page, title):
    return page.locator("#panel-operations .cards div", has_text=title).locator("dd")


@contextmanager
def subscriber(broker, *queries):
    """Connect a client that subscribes to queries, and reads only their initial results."""
    with connect(
        broker.ws, max_size=None, max_queue=1, compression=None, ping_interval=None, close_timeout=0.1
    ) as socket:
        for sparql in queries:
            socket.send(json.dumps({"subscribe": {"sparql": sparql}}))
            socket.recv()
        yield socket


@pytest.fixture
def webhook():
    server = WebhookServer().start()
    yield server
    server.stop()


@pytest.fixture
def connected_broker(tmp_path, mosquitto, webhook):
    """Start a broker with the building, an input, an output and a trigger."""
    stuffy = "?sensor a brick:CO2_Sensor ; hq:value ?co2 FILTER(?co2 > 1000)"
    settings = {
        "inputs.door-counters.url": f"mqtt://127.0.0.1:{mosquitto.port}/doors/+",
        "inputs.door-counters.jsap": write_counter_profile(tmp_path),
        "inputs.door-counters.id": "SEEN",
        "outputs.co2-webhook.url": webhook.url.replace("//", "//user:secret@") + "?key=secret",
        "outputs.co2-webhook.query": f"{PREFIXES}SELECT * {{ {stuffy} }}",
        "triggers.ventilate.update": f"{PREFIXES}INSERT {{ ?sensor hq:needsAir true }} WHERE {{ {stuffy} }}",
    }
    broker = RunningBroker.start(*(f"--set={name}={value}" for name, value in settings.items()))
    load_building(broker)
    wait_until(lambda: "SUBACK" in mosquitto.log.read_text())
    yield broker
    broker.stop()


def test_overview_shows_load_inputs_outputs_and_triggers_on_one_screen(browser, connected_broker, mosquitto, webhook):
    broker = connected_broker
    messages = [("doors/lobby", '{"room": "urn:lobby", "by": 1}', 1)] * 40 + [("doors/garage", "{}", 1)]
    publish.multiple(messages, hostname="127.0.0.1", port=mosquitto.port)
    with open_page(browser, broker.http, "operations", viewport={"width": 1280, "height": 800}) as page:
        expect(page.locator("#alert-summary")).to_have_text("Healthy")
        latency_chart = page.get_by_role("img", name=re.compile(r"Update latency: 2 series, ([6-9]|\d\d+) "))
        set_reading(broker, "co2-101", 1200)
        rng = random.Random(1)

        def update_and_check_chart():
            set_reading(broker, f"co2-{rng.choice(ROOMS)}", rng.randint(700, 1300))
            page.wait_for_timeout(100)
            return latency_chart.is_visible() and re.search("[1-9]", key_figure(page, "Update rate").inner_text())

        wait_until(update_and_check_chart)
        expect(key_figure(page, "p99")).to_have_text(re.compile(r"\d m?s"))
        expect(key_figure(page, "Triples")).to_have_text(re.compile(r"^\d,\d{3}$"))
        expect(page.get_by_role("img", name="Throughput: 3 series")).to_be_visible()
        rows = page.locator("#integrations tr")
        expect(rows.first.locator("td")).to_have_text(
            [
                *("door-counters", "Input", "OK", "41", "0", "0 s", re.compile(r"\d"), "1", "1"),
                *(re.compile("changed.*, 1 refused"), re.compile("doors/garage")),
            ]
        )
        expect(rows.nth(1)).to_have_text(re.compile("co2-webhookOutputOK[1-9]"))
        expect(rows.nth(2)).to_have_text(re.compile("ventilateTriggerOK[1-9]"))
        save_screenshots(page, "operations")

        webhook.answer = lambda _: 503
        set_reading(broker, "co2-101", 5000)
        page.set_viewport_size({"width": 1440, "height": 900})
        expect(rows.first).to_have_text(re.compile("co2-webhookOutputFailing.*503"))
        expect(page.locator(".alerts")).to_contain_text("co2-webhook")
        expect(page.locator("#alert-summary")).to_have_text("1 problem")
        expect(rows.last).to_be_in_viewport(ratio=0.9)
        assert "secret" not in page.locator("#panel-operations").text_content()
        webhook.answer = lambda _: 200


def test_input_that_is_behind_shows_its_queue_and_its_lag(page, broker):
    """The backlog is put into the response, because a real one would be gone before the page has polled."""
    counters = {"taken": 7, "refused": 0, "lost": 0, "last_refusal": "", "set_aside": 3, "silence_s": 0}
    backlog = {"waiting": 2500, "more_waiting": True, "lag_s": 94.2, "behind": True, "trouble": "94 s behind"}
    health = httpx.get(f"{broker.http}/health").json()
    health["inputs"]["of"]["sensors"] = counters | backlog
    page.route("**/health", lambda route: route.fulfill(json=health))
    open_panel(page, "Overview")
    expect(page.locator("#integrations tr").first.locator("td")).to_have_text(
        ["sensors", "Input", "Behind", "7", "2,500+", "94.2 s", "0 s", "0", "3", "\N{EN DASH}", "94 s behind"]
    )
    page.unroute("**/health")  # The later tests share this page.


def test_input_with_a_reading_from_the_future_shows_a_warning(tmp_path, browser):
    section = {"receive": True, "sensor": "id", "time": "time", "values": ["level"]}
    site = ReloadableBroker(tmp_path / "broker.toml", inputs={"posts": section})
    try:
        for minutes in (-2, 600, -1):
            time = (datetime.now(UTC) + timedelta(minutes=minutes)).isoformat()
            httpx.post(f"{site.http}/inputs/posts", json={"id": "tank", "time": time, "level": 1})
        with open_page(browser, site.http, "operations") as page:
            expect(page.get_by_role("row", name="posts Input Warning")).to_contain_text("future")
    finally:
        site.running.stop()


def test_input_with_set_aside_messages_shows_their_cause_after_good_messages(tmp_path, browser, axe):
    section = {"receive": True, "sensor": "id", "time": "time", "values": ["level"]}
    site = ReloadableBroker(tmp_path / "broker.toml", inputs={"posts": section})
    try:
        for time in ["teatime"] * 12 + [f"2020-05-04T10:{minute:02}:00Z" for minute in range(40)]:
            httpx.post(f"{site.http}/inputs/posts", json={"id": "tank", "time": time, "level": 1})
        assert "teatime" not in httpx.get(f"{site.http}/health").json()["inputs"]["of"]["posts"]["trouble"]
        with open_page(browser, site.http, "operations", expected=EXPECTED_CONSOLE_ERRORS) as page:
            expect(page.get_by_role("row", name="posts Input Failing")).to_contain_text("teatime")
            audit_on_desktop_and_phone(page, axe, "operations-cause")
    finally:
        site.running.stop()


def test_example_settings_are_valid(page, tmp_path):
    open_panel(page, "Overview")
    click_button(page, "Show an example")
    settings = tmp_path / "broker.toml"
    settings.write_text(page.get_by_role("dialog").locator("pre").inner_text())
    page.keyboard.press("Escape")
    assert cli.run(["check", str(settings)]) == 0


def test_subscriptions_are_listed_with_their_evaluation(page, broker):
    with subscriber(broker, CO2_QUERY, "# <b>Dice</b>\nSELECT * { ?s <urn:p> ?o FILTER(RAND() < 0.5) }"):
        open_panel(page, "Subscriptions")
        expect(page.locator("#units tr", has_text="CO2 Sensor").locator(".badge")).to_have_text("Incremental")
        row = page.locator("#units tr", has_text="<b>Dice</b>")
        expect(row.locator(".badge")).to_have_text("Re-evaluated")
        click_button(row, "Details")
        expect(page.get_by_role("dialog")).to_contain_text("Reason:")
        page.keyboard.press("Escape")


def test_metrics_are_listed_and_the_panel_is_in_the_browser_history(page, empty_broker):
    post_update(empty_broker, "INSERT DATA { <urn:s> <urn:p> 1, 2, 3 }")
    open_panel(page, "Metrics")
    click_button(page, "Errors")
    page.go_back()
    expect(page.get_by_role("row", name="Quads 3", exact=True)).to_be_visible()
    expect(page.get_by_role("row", name=re.compile(r"^Update .* m?s$"))).to_be_visible()


def test_slow_client_is_listed_first_and_can_be_disconnected(page, broker):
    with subscriber(broker, CO2_QUERY) as other, subscriber(broker, "SELECT ?o { <urn:s> <urn:large> ?o }"):
        for number in range(24):
            post_update(broker, f"INSERT DATA {{ <urn:s> <urn:large> '{str(number) * 400_000}' }}")
        open_panel(page, "Connections")
        rows = page.locator("#connections tr")
        expect(rows).to_have_count(2)
        expect(rows.first).to_contain_text("Not reading for")
        expect(page.locator(".alerts")).to_contain_text(rows.first.locator(".name").text_content())
        rows.first.get_by_role("button", name="Disconnect").click()
        expect(rows.locator(".badge")).to_have_text(["OK"])
        assert other.ping().wait(30)


def test_repeated_error_is_one_row_with_its_count(page, broker):
    for _ in range(3):
        httpx.post(f"{broker.http}/update", data={"update": "INSERT DATA { oops }"})
    open_panel(page, "Errors")
    expect(page.locator("#errors tr", has_text="POST /update").locator("td")).to_contain_text(
        [re.compile(r"^\d\d:\d\d:\d\d$"), "HTTP 400", "POST /update", "127.0.0.1", re.compile("^3$")]
    )


def test_alerts_are_listed_with_their_severity(page):
    alerts = [
        {"alert": "Example", "severity": "ticket", "state": state, "since": 1, "summary": "<b>Slow</b>"}
        for state in ("firing", "pending")
    ]
    page.route("**/alerts", lambda route: route.fulfill(json={"alerts": alerts}))
    open_panel(page, "Overview")
    expect(page.locator(".alerts li")).to_contain_text(["Warning<b>Slow</b>", "Pending<b>Slow</b>"])
    expect(page.locator("#alert-summary")).to_have_text("1 problem")
    page.unroute_all()


def test_advice_on_the_engine_is_listed_but_is_no_problem(page, broker):
    health = httpx.get(f"{broker.http}/health").json()
    health["dataset"]["advice"] = "use store.engine"
    page.route("**/health", lambda route: route.fulfill(json=health))
    open_panel(page, "Overview")
    expect(page.locator(".alerts li").last).to_contain_text("use store.engine")
    expect(page.locator("#alert-summary")).to_have_text("Healthy")
    page.unroute_all()


def test_stuck_or_unreachable_broker_is_not_shown_as_healthy(page, broker):
    health = httpx.get(f"{broker.http}/health").json() | {"status": "stuck", "busy_s": 130}
    page.route("**/health", lambda route: route.fulfill(status=503, json=health))
    open_panel(page, "Overview")
    expect(page.locator(".alerts li").first).to_have_text(re.compile("Critical.* 2 min"))
    page.route("**/metrics", lambda route: route.abort())
    expect(page.locator("#operations-state")).to_be_visible()
    expect(page.locator("#alert-summary")).to_be_hidden()
    page.unroute_all()
    open_panel(page, "Overview")
    expect(page.locator("#operations-state")).to_be_hidden()


def test_rates_start_again_after_a_restart_of_the_broker(call):
    rates = call(
        "operations/metric_history",
        r"""(history => arguments.map(([time, uptime, count]) => {
          history.add(`triplewire_uptime_seconds ${uptime}\nn ${count}`, time);
          return history.rate("n");
        }))(new it.MetricHistory())""",
        *([0, 50, 100], [2000, 52, 110], [6000, 1, 0], [8000, 3, 4]),
    )
    assert rates == [None, 5, None, 2]


def test_table_keeps_the_cells_that_have_not_changed(call):
    is_kept, texts = call(
        "operations/polled_table",
        """(table => {
          table.show(["a", "b"]);
          const node = table.body.rows[1].cells[0].firstChild;
          table.show(["c", "b", "c"]);
          return [table.body.contains(node), [...table.body.rows].map(row => row.textContent)];
        })(new it.PolledTable("Letters", [["Letter", String]], { key: String }))""",
    )
    assert is_kept
    assert texts == ["c", "b", "c"]


def test_quantiles_are_interpolated_as_in_prometheus(call):
    text = 'h_bucket{le="0.1"} 10\nh_bucket{le="0.2"} 30\nh_bucket{le="+Inf"} 40\nx{a="b,\\"}"} 2e3\n'
    quantile = "it.quantile(it.histogramBuckets(it.parseSamples(arguments[0]), 'h'), arguments[1])"
    assert call("operations/prometheus", quantile, text, 0.5) == pytest.approx(0.15)
    assert call("operations/prometheus", quantile, text, 0.99) == pytest.approx(0.2)
    assert call("operations/prometheus", "it.quantile([], 0.5)") is None
    assert call("operations/prometheus", "it.sumSamples(it.parseSamples(arguments[0]), 'x')", text) == 2000


def test_bytes_and_rates_are_rounded_for_reading(call):
    sizes = call("operations/figures", "[0, 999, 999_999, 97.5e6, 1.5e9, 3e12].map(it.formatBytes)")
    assert sizes == ["0 B", "999 B", "1 MB", "97.5 MB", "1.5 GB", "3 TB"]
    rates = call("operations/figures", "[null, 0, 2.636, 4139.2].map(it.formatRate)")
    assert rates == ["\u2013", "0/s", "2.6/s", "4,139/s"]


def test_overview_shows_the_last_reload_and_its_result(browser, tmp_path):
    trigger = {"update": "INSERT { ?s :seen true } WHERE { ?s :value ?v }"}
    broker = ReloadableBroker(tmp_path / "broker.toml")
    try:
        with open_page(browser, broker.http, "operations") as page:
            summary = page.locator("#reload-summary")
            expect(page.locator("#alert-summary")).to_have_text("Healthy")
            expect(summary).to_be_hidden()
            broker.reload(triggers={"mark": trigger}, limits={"query_s": 7})
            expect(summary.get_by_role("listitem")).to_contain_text(["triggers.mark", "limits.query_s"])
            broker.refuse(triggers={"typo": {"update": "INSERT <b>"}})
            expect(summary).to_contain_text("Refused")
            expect(summary.get_by_role("listitem")).to_contain_text(["triggers.typo"])
    finally:
        broker.running.stop()


def test_each_failing_input_is_a_problem_whose_text_fits_a_laptop(browser):
    names = ("door-counters", "temperature-sensors")
    settings = [
        f"--set=inputs.{name}.{setting}"
        for name in names
        for setting in (f"url=mqtt://127.0.0.1:{free_port()}/{name}/+", "sensor=$topic.2", "values=temperature")
    ]
    broker = RunningBroker.start(*settings)
    try:
        with open_page(browser, broker.http, "operations", viewport={"width": 1280, "height": 720}) as page:
            expect(page.locator("#alert-summary")).to_have_text("2 problems")
            expect(page.locator(".alerts li")).to_contain_text(list(names))
            save_screenshots(page, "operations-failing")
            expect(page.locator("#integrations td.prose").first).to_be_in_viewport(ratio=0.99)
            page.set_viewport_size({"width": 375, "height": 720})
            save_screenshots(page, "operations-failing-phone", full_page=True)
    finally:
        broker.stop()


def test_recovered_input_is_one_past_loss_and_commands_are_code(page, broker, axe):
    counters = {"taken": 7, "refused": 0, "lost": 0, "last_refusal": "", "set_aside": 0, "silence_s": 0}
    trouble = "a session was lost; this report ends with `triplewire connectors discard a --all`"
    health = httpx.get(f"{broker.http}/health").json()
    health["inputs"]["of"]["a"] = counters | {"recovered": True, "trouble": trouble}
    health["problems"] = {"inputs": {"reason": f"a: {trouble}", "since": "2026-05-04T12:00:00Z"}}
    alert = {"alert": "TriplewireDataLost", "severity": "ticket", "state": "firing", "since": 0, "summary": "Lost"}
    page.route("**/health", lambda route: route.fulfill(json=health))
    page.route("**/alerts", lambda route: route.fulfill(json={"alerts": [alert]}))
    open_panel(page, "Overview")
    expect(page.locator(".alerts .badge, #integrations .badge")).to_have_text(["Past loss"] * 2)
    expect(page.locator("#alert-summary")).to_have_text("1 problem")
    expect(page.locator(".alerts code, #integrations code")).to_have_text(["triplewire connectors discard a --all"] * 2)
    audit_on_desktop_and_phone(page, axe, "past-loss")
    page.unroute_all()
