"""The Alarms view, and the alarm rules in Operations."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import httpx
import pytest
from browser.actions import accept_invitation, acknowledge, alarm_rows, click_button, post_update, select_tab
from browser.audit import audit_on_desktop_and_phone, save_screenshots
from playwright.sync_api import expect
from support.pages import open_page
from support.reloading import ReloadableBroker, write_settings
from support.secured import SecuredBroker

from triplewire.gates.web.assets import load_page_assets

pytestmark = pytest.mark.slow
RULE = {"query": "SELECT * { ?room <urn:t> ?t }", "key": "room", "when": "?t > 25", "value": "t"}
PERMISSIONS = """
[groups.viewer]
read = ["urn:east"]

[groups.editor]
read = ["*"]
write = ["urn:east"]
"""


@pytest.fixture
def site(tmp_path):
    broker = ReloadableBroker(tmp_path / "broker.toml", alarms={"too_warm": RULE})
    yield broker
    assert broker.running.stop() == 0


def format_time(minutes_ago):
    return f'"{(datetime.now(UTC) - timedelta(minutes=minutes_ago)).isoformat()}"^^xsd:dateTime'


def describe_alarm(name, minutes_ago, *, rule="too_warm", value=None, is_open=True, seen_by=None):
    """Return the triples of an alarm about a resource with the label `name`."""
    key = f"<urn:key:{name.replace(' ', '')}>"
    alarm = f"<urn:triplewire:alarms:{rule}:{minutes_ago}>"
    triples = [
        f'{key} rdfs:label "{name}"',
        f"{alarm} a tw:Alarm ; tw:rule <urn:triplewire:alarms:{rule}> ; tw:about {key}",
        f"{alarm} tw:since {format_time(minutes_ago)}",
        f"{key} tw:openAlarm {alarm}" if is_open else f"{alarm} tw:clearedAt {format_time(minutes_ago * 0.8)}",
    ]
    if value is not None:
        triples.append(f"{alarm} tw:value {value}")
    if seen_by:
        triples.append(f"{alarm} tw:seenAt {format_time(minutes_ago * 0.9)}")
        triples.append(f"{alarm} tw:seenBy <urn:triplewire:user:person:{seen_by}>")
    return " . ".join(triples)


def insert_alarms(broker, alarms):
    post_update(broker, f"PREFIX tw: <urn:triplewire:> INSERT DATA {{ {' . '.join(alarms)} }}")


def rows_with_button(page):
    return alarm_rows(page).filter(has=page.get_by_role("button", name="Acknowledge"))


def test_alarms_are_raised_acknowledged_and_cleared_live(site, browser):
    with open_page(browser, site.http, "alarms") as page:
        expect(page.get_by_role("heading", name="No alarms")).to_be_visible()
        post_update(site, 'INSERT DATA { :r1 <urn:t> 26.5 ; rdfs:label "<b>Attic" }')
        expect(alarm_rows(page).locator("td")).to_contain_text(["<b>Attic", "Open", "too_warm", "26.5"])
        post_update(site, "INSERT DATA { :hall <urn:t> 30 }")
        expect(rows_with_button(page)).to_contain_text(["hall", "Attic"])
        post_update(site, "COPY DEFAULT TO :backup")  # whose alarms must not appear
        acknowledge(page, "Attic")
        expect(rows_with_button(page)).to_have_count(1)
        post_update(site, "DELETE DATA { :hall <urn:t> 30 } ; INSERT DATA { :hall <urn:t> 20 }")
        expect(alarm_rows(page)).to_contain_text(["AtticOpen", "hallCleared"])
        expect(page.locator("#open-alarms")).to_have_text("1 open")
        acknowledge(page, "hall")
        expect(rows_with_button(page)).to_have_count(0)
        select_tab(page, "Operations")
        expect(page.get_by_role("row", name="too_warm Alarm rule OK")).to_be_visible()


def test_page_of_a_resource_shows_only_its_own_open_alarms(site, browser, axe):
    post_update(site, "INSERT DATA { <urn:attic> <urn:t> 20 . <urn:hall> <urn:t> 30 }")
    with open_page(browser, site.http, "data?thing=urn:attic") as page:
        notices = page.locator(".resource-alarms .notice")
        post_update(site, "INSERT DATA { <urn:attic> <urn:t> 26.5 }")
        expect(notices).to_contain_text("too_warm")
        post_update(site, "COPY DEFAULT TO :backup")  # The copied alarms must not appear.
        notices.get_by_role("link").click()
        acknowledge(page, "attic")
        expect(rows_with_button(page)).to_have_count(1)
        page.go_back()
        expect(notices).to_contain_text("acknowledged")
        post_update(site, "DELETE DATA { <urn:attic> <urn:t> 20, 26.5 }")
        expect(notices).to_contain_text("missing")
        notices.get_by_role("link").click()
        click_button(alarm_rows(page).filter(has_text="missing"), "Acknowledge")
        expect(page.get_by_role("dialog").locator(".warning")).to_be_visible()
        audit_on_desktop_and_phone(page, axe, "acknowledge-missing")
        click_button(page.get_by_role("dialog"), "Confirm")
        expect(alarm_rows(page)).to_contain_text(["hallOpen", "atticCleared"])
        page.go_back()
        expect(page.locator(".resource-alarms")).to_be_hidden()


def test_alarm_from_late_readings_is_marked(site, browser, axe):
    late = describe_alarm("Attic", 50, is_open=False) + " . <urn:triplewire:alarms:too_warm:50> tw:late true"
    insert_alarms(site, [late, describe_alarm("Hall", 40, is_open=False)])
    with open_page(browser, site.http, "alarms") as page:
        expect(alarm_rows(page)).to_have_count(2)
        expect(alarm_rows(page).filter(has=page.get_by_text("late", exact=True))).to_contain_text(["Attic"])
        audit_on_desktop_and_phone(page, axe, "alarms-late")


def test_one_button_acknowledges_the_filtered_alarms_but_ends_none_unasked(site, browser):
    rooms = " ".join(f':r{number} <urn:t> 30 ; rdfs:label "Wing {number % 3}" .' for number in range(12))
    post_update(site, f"INSERT DATA {{ {rooms} }}")
    with open_page(browser, site.http, viewport={"width": 375, "height": 720}) as page:
        expect(page.locator("#alarm-count")).to_have_text("12")
        select_tab(page, "Alarms")
        page.get_by_role("searchbox").fill("wing 1")
        page.reload()
        click_button(page, "Acknowledge 4 listed")
        post_update(site, "DELETE DATA { :r1 <urn:t> 30 }")
        expect(alarm_rows(page).first).to_contain_text("missing")
        click_button(page.get_by_role("dialog"), "Confirm")
        expect(page.get_by_role("dialog")).to_be_hidden()
        expect(rows_with_button(page)).to_contain_text(["missing"])
        page.get_by_role("searchbox").fill("")
        post_update(site, "DELETE DATA { :r4 <urn:t> 30 }")
        click_button(page, "Acknowledge 8 listed")
        click_button(page.get_by_role("dialog"), "Confirm")
        expect(page.get_by_role("dialog")).to_be_hidden()
        expect(rows_with_button(page)).to_contain_text(["missing", "missing"])
        click_button(page, "Acknowledge 2 listed")
        expect(page.get_by_role("dialog").locator(".warning")).to_be_visible()
        click_button(page.get_by_role("dialog"), "Confirm")
        expect(rows_with_button(page)).to_have_count(0)
        expect(page.locator("#alarm-count")).to_have_text("10")


def test_view_shows_units_true_durations_and_what_the_rules_watch(site, browser):
    for_readings = RULE | {"query": "SELECT * { ?room :value ?t ; :time ?time }", "time": "time"}
    site.reload(alarms={"too_warm": RULE, "readings": for_readings})
    for value, minutes_ago in [(31, 600), (20, 570)]:
        reading = f':attic :value {value} ; :time {format_time(minutes_ago)} ; :unit "°C"'
        post_update(site, f"DELETE WHERE {{ :attic :value ?v ; :time ?t }} ; INSERT DATA {{ {reading} }}")
    with open_page(browser, site.http, "alarms") as page:
        expect(alarm_rows(page).locator("td")).to_contain_text(["30 min", "31 °C"])
        expect(page.locator(".alarm-rules .warning")).to_contain_text("too_warm")
        page.locator(".alarm-rules summary").click()
        expect(page.get_by_role("row", name="readings 1 0 0")).to_be_visible()


def test_page_of_a_resource_reports_a_lost_connection(site, browser):
    post_update(site, "INSERT DATA { <urn:attic> <urn:t> 30 }")
    expected = ("Failed to load", "WebSocket connection")
    with open_page(browser, site.http, "data?thing=urn:attic", expected=expected) as page:
        expect(page.locator(".resource-alarms")).to_be_visible()
        site.running.stop()
        site.start()  # at another port
        expect(page.locator(".resource-alarms .query-problem")).to_be_visible()
        expect(page.locator("#alarm-count")).to_have_text("?")


def test_tab_exists_while_the_settings_have_a_rule(site, browser):
    with open_page(browser, site.http) as page:
        for rules in ({}, {"other": RULE}):
            site.reload("--yes", alarms=rules)
            page.reload()
            expect(page.get_by_role("tab", name="Dashboards")).to_be_visible()
            expect(page.get_by_role("tab", name="Alarms")).to_have_count(len(rules))


def test_only_cleared_alarms_are_limited_and_the_queries_are_incremental(site, browser):
    insert_alarms(site, [describe_alarm(f"Cleared {age}", age, is_open=False) for age in range(1, 701)])
    insert_alarms(site, [describe_alarm(f"Open {age}", age) for age in range(1000, 1600)])
    with open_page(browser, site.http, "alarms") as page:
        expect(page.locator("#open-alarms")).to_have_text("600 open")
        expect(page.locator("#alarm-limit")).to_be_visible()
        expect(alarm_rows(page).first).to_contain_text("Open 1000")
        assert alarm_rows(page).count() < 100
        page.locator(".alarms-view .grid").evaluate("grid => grid.scrollTo(0, grid.scrollHeight)")
        expect(alarm_rows(page).last).to_contain_text("Cleared 500")
        module = f"{load_page_assets().base_url_path}/alarms/alarm_query.js"
        for expression in ("ALARMS_QUERY", "OPEN_COUNT_QUERY", "buildOpenAlarmsQuery('urn:key:Open1000')"):
            query = page.evaluate(f"async module => (await import(module)).{expression}", module)
            explanation = httpx.post(f"{site.http}/explain", data={"query": query}).json()
            assert not explanation["followed"].startswith("full")
            assert explanation["warnings"] == []


def test_lost_connection_does_not_look_like_an_all_clear(site, browser):
    with open_page(browser, site.http, "alarms", expected=("Failed to load", "WebSocket connection")) as page:
        expect(page.locator("#open-alarms")).to_be_visible()
        site.running.stop()
        site.start()  # at another port
        expect(page.locator(".alarms-view .query-problem")).to_be_visible()
        expect(page.locator("#open-alarms")).to_be_hidden()
        expect(page.get_by_role("heading", name="No alarms")).to_be_hidden()


@pytest.mark.parametrize("is_union", [False, True])
def test_rows_and_buttons_follow_the_rights(tmp_path, browser, is_union):
    path = tmp_path / "broker.toml"
    rules = {"east": RULE | {"graph": "urn:east"}, "west": RULE | {"graph": "urn:west"}, "site": RULE}
    write_settings(path, {"alarms": rules, "sparql": {"union_default_graph": is_union}})
    with (
        SecuredBroker(tmp_path, permissions=PERMISSIONS, config=path) as broker,
        browser.new_context(ignore_https_errors=True) as viewer_context,
        browser.new_context(ignore_https_errors=True) as editor_context,
    ):
        broker.update("INSERT DATA { <urn:attic> <urn:t> 30 }", broker.owner_headers()).raise_for_status()
        viewer = viewer_context.new_page()
        editor = editor_context.new_page()
        for page, role in ((viewer, "viewer"), (editor, "editor")):
            accept_invitation(page, broker.invite(f"the-{role}", role))
            select_tab(page, "Alarms")
        expect(alarm_rows(editor)).to_have_count(3)
        expect(rows_with_button(editor)).to_contain_text("east")
        expect(alarm_rows(viewer)).to_contain_text("east")
        expect(rows_with_button(viewer)).to_have_count(0)
        acknowledge(editor, "east")
        expect(alarm_rows(viewer)).to_contain_text("the-editor")

        broker.permissions.write_text(PERMISSIONS.replace('"urn:east"]', '"urn:west"]\nrun = ["acknowledge_alarm"]', 1))
        broker.http.post("/reload", headers=broker.owner_headers()).raise_for_status()
        viewer.reload()
        acknowledge(viewer, "west")
        expect(alarm_rows(viewer)).to_contain_text("the-viewer")


def test_view_is_accessible_and_fits_a_phone(site, browser, axe):
    alarms = [
        describe_alarm("Meeting room 2.14", 12, rule="stale_air", value=1480),
        describe_alarm("Cold store thermometer", 47, rule="silent"),
        describe_alarm("Server room", 95, value=29.4, seen_by="caretaker"),
        describe_alarm("Library", 180, value=26.1, is_open=False),
        describe_alarm("Lecture hall", 320, rule="stale_air", value=1725, is_open=False, seen_by="reception"),
        describe_alarm("Server room", 1500, value=28.2, is_open=False, seen_by="caretaker"),
    ]
    post_update(site, "INSERT DATA { :hall <urn:t> 20 }")  # or the view would warn that the rule watches nothing
    insert_alarms(site, alarms)
    with open_page(browser, site.http, "alarms", viewport={"width": 1280, "height": 480}) as page:
        expect(alarm_rows(page)).to_contain_text(["Meeting room", "Cold store", "Server room", "Library"])
        audit_on_desktop_and_phone(page, axe, "alarms")
        page.set_viewport_size({"width": 375, "height": 720})
        expect(page.get_by_role("button", name="Acknowledge").first).to_be_in_viewport(ratio=1)
        expect(alarm_rows(page).nth(3)).to_be_in_viewport()
        page.get_by_role("link", name="Server room").first.click()
        expect(page.locator(".resource-alarms")).to_be_in_viewport(ratio=1)
        audit_on_desktop_and_phone(page, axe, "resource-alarms")


def test_resources_with_the_same_label_get_their_ids(site, browser):
    post_update(site, 'INSERT DATA { :north <urn:t> 30 ; rdfs:label "Hall" . :south rdfs:label "Hall" }')
    with open_page(browser, site.http, "alarms") as page:
        names = alarm_rows(page).locator("td:first-child")
        expect(names).to_have_text(["Hall"])
        post_update(site, "INSERT DATA { :south <urn:t> 30 }")
        expect(names).to_have_text(["Hall (south)", "Hall (north)"])


def test_single_button_asks_again_if_the_sensor_goes_missing_during_its_dialog(site, browser):
    post_update(site, "INSERT DATA { :r1 <urn:t> 30 . :r2 <urn:t> 30 }")
    with open_page(browser, site.http, "alarms") as page:
        click_button(alarm_rows(page).filter(has_text="r1"), "Acknowledge")
        expect(page.get_by_role("dialog")).to_be_visible()
        post_update(site, "DELETE DATA { :r1 <urn:t> 30 }")
        expect(alarm_rows(page).first).to_contain_text("missing")
        click_button(page.get_by_role("dialog"), "Confirm")
        warning = page.get_by_role("dialog", name="end this alarm")
        expect(warning).to_be_visible()
        save_screenshots(page, "acknowledge-again")
        expect(page.locator("#alarm-count")).to_have_text("2")
        click_button(warning, "Confirm")
        expect(page.locator("#alarm-count")).to_have_text("1")
