"""Tabs that a site does not use, or that do not fit on a phone, are in the menu "More"."""

from __future__ import annotations

import pytest
from browser.actions import click_button, select_tab
from browser.audit import find_violations
from playwright.sync_api import expect
from support.pages import open_page
from support.running import RunningBroker

pytestmark = pytest.mark.slow
USUAL_TABS = ["Data", "Query", "Dashboards", "Update", "Operations"]
RECORD_BARS = """
    window.bars = new Set();
    (function record() {
        const tabs = [...document.querySelectorAll("#tabs [role=tab]")].filter(tab => tab.checkVisibility());
        if (tabs.length) bars.add(tabs.map(tab => tab.textContent).join());
        requestAnimationFrame(record);
    })();
"""


def bar(page):
    return page.locator("#tabs").get_by_role("tab")


def test_unused_tab_is_reached_by_keyboard_and_by_link(browser, broker, axe):
    with open_page(browser, broker.http) as page:
        select_tab(page, "Update")
        page.keyboard.press("Tab")
        page.keyboard.press("Enter")
        expect(page.get_by_role("group", name="More").get_by_role("button")).to_have_text(["Streams", "JSAP"])
        assert find_violations(page, axe) == []
        page.keyboard.press("Tab")
        page.keyboard.press("Enter")
        expect(page.get_by_role("tab", name="Streams", selected=True)).to_be_focused()
        page.keyboard.press("ArrowUp")
        expect(bar(page)).to_have_text(USUAL_TABS)
        page.goto(f"{broker.http}/#jsap")
        expect(bar(page)).to_have_text([*USUAL_TABS, "JSAP"])


def test_jsap_is_in_the_bar_while_a_profile_is_open(browser, broker):
    with open_page(browser, broker.http, "jsap") as page:
        click_button(page, "Try an example")
        expect(page.get_by_role("button", name="Close profile")).to_be_visible()
        select_tab(page, "Data")
        expect(bar(page)).to_have_text([*USUAL_TABS, "JSAP"])
        select_tab(page, "JSAP")
        click_button(page, "Close profile")
        select_tab(page, "Data")
        expect(bar(page)).to_have_text(USUAL_TABS)


def test_configured_streams_are_in_the_bar_from_the_first_frame(browser, tmp_path):
    (tmp_path / "broker.toml").write_text("[streams.doors]\n", encoding="utf-8")
    broker = RunningBroker.start("--config", str(tmp_path / "broker.toml"))
    try:
        with open_page(browser, broker.http) as page:
            page.add_init_script(RECORD_BARS)
            page.reload()
            expect(page.locator("#health")).to_have_text("Broker online")
            select_tab(page, "Query")
            assert page.evaluate("[...bars]") == [",".join([*USUAL_TABS, "Streams"])]
    finally:
        broker.stop()


def test_phone_has_four_tabs_including_the_selected_one(browser, broker):
    with open_page(browser, broker.http, viewport={"width": 320, "height": 600}) as page:
        expect(bar(page)).to_have_text(USUAL_TABS[:4])
        for title in ("Operations", "JSAP", "Update"):
            select_tab(page, title)
            expect(bar(page)).to_have_text([*USUAL_TABS[:3], title])
            assert page.get_by_role("navigation").evaluate("node => node.scrollWidth <= node.clientWidth")
        page.set_viewport_size({"width": 1200, "height": 600})
        expect(bar(page)).to_have_text(USUAL_TABS)
