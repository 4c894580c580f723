"""The page's frame: tabs, routes, themes, and the Content-Security-Policy."""

from __future__ import annotations

import pytest
from browser.actions import click_button, select_tab
from playwright.sync_api import expect
from support.pages import open_page
from support.running import RunningBroker

pytestmark = pytest.mark.slow
TABS = ["Data", "Query", "Dashboards", "Update", "Operations"]


def test_keyboard_selects_tabs_and_updates_the_url(page):
    tabs = page.locator("#tabs").get_by_role("tab")
    assert tabs.all_text_contents() == TABS
    tabs.first.click()
    page.keyboard.press("ArrowRight")
    expect(page.get_by_role("tab", name="Query", exact=True)).to_be_focused()
    expect(page.locator("#panel-query")).to_be_visible()
    expect(page.locator("#panel-data")).to_be_hidden()
    assert page.url.endswith("#query")
    page.keyboard.press("End")
    expect(page.get_by_role("tab", name="Operations")).to_have_attribute("aria-selected", "true")
    page.keyboard.press("ArrowRight")
    expect(page.get_by_role("tab", name="Data")).to_be_focused()
    page.keyboard.press("Tab")
    assert page.evaluate("document.activeElement.closest('#tabs')") is None


def test_url_fragment_selects_the_tab_and_the_back_button_returns_to_the_previous_one(page):
    page.evaluate("location.hash = 'streams'")
    page.reload()
    expect(page.locator("#panel-streams")).to_be_visible()
    page.evaluate("location.hash = 'jsap'")
    expect(page.locator("#panel-jsap")).to_be_visible()
    page.go_back()
    expect(page.locator("#panel-streams")).to_be_visible()
    select_tab(page, "Operations")
    select_tab(page, "Update")
    page.go_back()
    expect(page.locator("#panel-operations")).to_be_visible()
    page.go_back()
    expect(page.locator("#panel-streams")).to_be_visible()
    page.evaluate("location.hash = 'nothing'")
    expect(page.locator("#panel-data")).to_be_visible()


def test_broker_without_authentication_shows_no_login_tab(page):
    page.evaluate("location.hash = 'login'")
    page.reload()
    expect(page.locator("#health")).to_have_text("Broker online")
    expect(page.get_by_role("tab", name="Login")).to_be_hidden()
    expect(page.locator("#panel-data")).to_be_visible()


def test_theme_follows_the_system_until_one_is_chosen_and_saved(browser, broker):
    with open_page(browser, broker.http, color_scheme="dark") as page:
        color = "getComputedStyle(document.body).backgroundColor"
        assert page.evaluate(color) == "rgb(20, 23, 27)"
        switch = page.locator("#theme")
        switch.click()
        expect(switch).to_have_text("Theme: light")
        assert page.evaluate(color) == "rgb(255, 255, 255)"
        page.reload()
        expect(switch).to_have_text("Theme: light")
        stored_keys = page.evaluate("Object.keys(localStorage).filter(name => !/-(query-.*|current)$/.test(name))")
        assert stored_keys == ["triplewire-theme"]
        assert page.evaluate("Object.keys(sessionStorage)") == ["triplewire-current"]
        assert page.evaluate("document.cookie") == ""


def test_content_security_policy_blocks_inline_scripts_and_inner_html(browser, broker):
    console_errors = ("Executing inline script", "Loading the script", "This document requires", "Refused to")
    with open_page(browser, broker.http, expected=console_errors) as page:
        page.evaluate("""() => {
            const script = document.createElement("script");
            try { script.textContent = "window.inline = true" } catch (error) { window.stopped = String(error) }
            document.head.append(script);
        }""")
        assert page.evaluate("window.inline") is None
        thrown = page.evaluate("() => { try { document.body.innerHTML = '<p>' } catch (error) { return error.name } }")
        assert thrown == "TypeError"


def test_sidebar_shows_the_broker_health_on_every_tab(page):
    expect(page.locator("#health")).to_have_text("Broker online")
    expect(page.locator("#in-memory")).to_be_hidden()
    select_tab(page, "JSAP")
    expect(page.locator("#health")).to_be_visible()


def test_broker_in_memory_says_that_it_loses_data_and_dashboards(browser):
    running = RunningBroker.start()
    try:
        with open_page(browser, running.http, "dashboards") as page:
            expect(page.locator("#in-memory")).to_be_visible()
            click_button(page, "New dashboard")
            expect(page.get_by_role("dialog").get_by_text("no data directory")).to_be_visible()
    finally:
        running.stop()
