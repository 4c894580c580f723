"""Every code block of the documentation is run or checked, as described in `support/book_pages.py`."""

from __future__ import annotations

import re
from contextlib import closing

import pytest
from browser.actions import accept_invitation, acknowledge, alarm_rows, click_button, select_tab
from browser.audit import save_screenshots
from browser.dashboards import table_rows, tile
from playwright.sync_api import expect
from reference import GENERATED_PAGES
from support.book_blocks import parse_fenced_blocks
from support.book_pages import PageRun
from support.building import TUTORIAL, copy_soda_hall_files
from support.guide import DOCS, LIVE_SPARQL_PAGES, read_blocks, read_required_blocks
from support.pages import chromium, open_page

PAGES = sorted(path for path in DOCS.rglob("*.md") if "examples" not in path.parts)
# The generated pages have signatures and usage lines, which cannot be run.
WRITTEN_PAGES = [path for path in PAGES if path.relative_to(DOCS.parent).as_posix() not in GENERATED_PAGES]
BRICK_PAGE = DOCS / "use" / "brick.md"
WITH_OWN_TEST = {TUTORIAL, BRICK_PAGE, DOCS / "use" / "react.md", DOCS / "use" / "other-tools.md"}
WITH_OWN_TEST |= {DOCS / page for page in LIVE_SPARQL_PAGES}

pytestmark = pytest.mark.slow


def _parameter(path):
    return pytest.param(path, id=path.relative_to(DOCS).as_posix())


@pytest.mark.parametrize("path", [_parameter(path) for path in WRITTEN_PAGES if path not in WITH_OWN_TEST])
def test_page_examples_run_as_documented(path, tmp_path, monkeypatch):
    name = path.relative_to(DOCS).as_posix()
    blocks = read_required_blocks(name) + read_blocks(name)
    monkeypatch.chdir(tmp_path)
    with closing(PageRun(tmp_path)) as page:
        for block in blocks:
            page.run(block)


@pytest.mark.timeout(900)
def test_brick_page_runs_the_published_rules(tmp_path, monkeypatch):
    copy_soda_hall_files(tmp_path)
    monkeypatch.chdir(tmp_path)
    with closing(PageRun(tmp_path)) as page:
        for block in parse_fenced_blocks(BRICK_PAGE.read_text(encoding="utf-8")):
            page.run(block)


@pytest.mark.timeout(900)
def test_building_tutorial_leads_to_a_shared_dashboard(tmp_path, monkeypatch):
    copy_soda_hall_files(tmp_path)
    monkeypatch.chdir(tmp_path)
    with closing(PageRun(tmp_path)) as tutorial, chromium() as browser:
        desk = browser.new_page()
        for block in parse_fenced_blocks(TUTORIAL.read_text(encoding="utf-8")):
            tutorial.run(block)
            if block.text.startswith("back to normal"):
                with open_page(browser, tutorial.brokers[8000].http, "alarms") as page:
                    _acknowledge_open_alarm(page)
            elif "dashboards store" in block.text:
                with open_page(browser, tutorial.brokers[8000].http, "dashboards?stored=soda-hall") as page:
                    _check_dashboard(page)
                    desk.goto(page.url)
                _expect_live_tiles(desk)
            elif "invite desk" in block.text:
                _log_in_again(desk, _find_last_invitation(tutorial))
        _open_shared_dashboard(browser.new_page(), _find_last_invitation(tutorial))


def _find_last_invitation(tutorial):
    return re.findall(r"\S+invitation=\S+", tutorial.read_output())[-1]


def _acknowledge_open_alarm(page):
    expect(alarm_rows(page)).to_contain_text(["C180Open", "C300Cleared"])
    acknowledge(page, "C180")
    expect(page.get_by_role("button", name="Acknowledge")).to_have_count(1)


def _check_dashboard(page):
    _expect_live_tiles(page)
    expect(page.get_by_label("Time range").locator("option:checked")).to_have_text("5 minutes")
    expect(tile(page, "Open alarms").locator(".value")).to_contain_text("1")
    page.mouse.move(0, 0)
    save_screenshots(page, "building")


def _log_in_again(page, link):
    """Paste an invitation into a tab that was open before the broker required a login."""
    expect(page.get_by_role("heading", name="Log in")).to_be_visible()
    page.goto(link)
    click_button(page.locator(".invitation"), "Log in")
    expect(page.get_by_role("heading", name="Operations")).to_be_visible()
    select_tab(page, "Dashboards")
    _expect_live_tiles(page)


def _open_shared_dashboard(page, link):
    accept_invitation(page, link)
    page.get_by_role("link", name="Soda Hall", exact=True).click()
    _expect_live_tiles(page)
    select_tab(page, "Alarms")
    expect(alarm_rows(page)).to_contain_text(["C300Open", "C300Cleared"])
    expect(page.get_by_role("button", name="Acknowledge")).to_have_count(0)
    select_tab(page, "Validation")
    expect(page.get_by_text("The sensor has no setpoint")).to_be_visible()


def _expect_live_tiles(page):
    expect(page.locator(".tile[data-state=live]")).to_have_count(4)
    expect(table_rows(page, "Warmest zones")).to_have_count(5)
    expect(tile(page, "Mean temperature").locator(".value")).to_contain_text(re.compile(r"2[01]\.\d\d"))
    expect(tile(page, "Zones that have had an alarm").locator(".chart-plot")).to_be_visible()


def test_every_code_fence_is_closed_and_has_a_language():
    """The runner would skip other fences."""
    for path in PAGES:
        text = path.read_text(encoding="utf-8")
        fences = re.findall(r"^\s*```", text, re.MULTILINE)
        assert len(fences) == 2 * len(parse_fenced_blocks(text)), path
