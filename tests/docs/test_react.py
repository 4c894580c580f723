"""The editor of the manual's React page, built from the page's blocks and used in Chromium."""

from __future__ import annotations

import re
import shutil
from contextlib import closing
from pathlib import Path

import pytest
from browser.actions import click_button
from browser.audit import save_screenshots
from playwright.sync_api import expect
from support.book_blocks import parse_fenced_blocks
from support.book_pages import PageRun
from support.npm import install_npm_packages
from support.pages import chromium, open_page, until_handled

ROOT = Path(__file__).parents[2]
BLOCKS = parse_fenced_blocks((ROOT / "docs" / "use" / "react.md").read_text(encoding="utf-8"))
NETWORK_ERRORS = ("Failed to load resource", "WebSocket connection")
RECORD_TEXTS = """() => {
  window.texts = [];
  new MutationObserver(() => texts.push(document.body.innerText))
    .observe(document.body, { subtree: true, childList: true, characterData: true });
}"""

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]


@pytest.fixture
def tutorial(tmp_path, monkeypatch):
    """Follow the page, including `tsc`, but with locked versions of React and the tools."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("npm_config_prefer_offline", "true")
    monkeypatch.setenv("npm_config_audit", "false")
    with closing(PageRun(tmp_path)) as run:
        for block in BLOCKS:
            if "npm init" in block.text:
                packages = install_npm_packages("react", ROOT / "tests" / "browser" / "react")
                run.directory = shutil.copytree(packages, tmp_path / "editor", symlinks=True)
            else:
                run.run(block)
        yield run


def log_in(page, name, secret):
    page.get_by_label("Name").fill(name)
    page.get_by_label("Secret").fill(secret)
    click_button(page, "Log in")


def rename(page, label, text):
    page.once("dialog", lambda dialog: dialog.accept(text))
    click_button(page.get_by_role("listitem").filter(has_text=label), "Rename")


def expect_labels(page, *labels):
    expect(page.get_by_role("listitem")).to_have_text([f"{label} Rename" for label in labels])


def test_editor_behaves_as_the_page_describes(tutorial):
    ann_secret, bob_secret = re.findall(r"as client \w+\n(\S+)", tutorial.read_output())
    options = {"expected": NETWORK_ERRORS, "viewport": {"width": 600, "height": 420}}
    with (
        chromium() as browser,
        open_page(browser, tutorial.site_url, **options) as page,
        open_page(browser, tutorial.site_url, **options) as other,
    ):
        log_in(page, "ann", "wrong")
        expect(page.get_by_role("alert")).to_contain_text("401")
        expect(page.get_by_label("Name")).to_have_value("ann")
        for window in (page, other):
            log_in(window, "ann", ann_secret)
            expect_labels(window, "Acoustics (en)", "Magnetism (en)", "Optics (en)", "Ottica (it)")
        save_screenshots(page, "react-editor")

        rename(page, "Acoustics", 'noise "}')
        for window in (page, other):
            expect_labels(window, "Magnetism (en)", 'noise "} (en)', "Optics (en)", "Ottica (it)")

        check_search(page)
        check_conflict(page, other)

        tutorial.brokers[8000].stop()
        expect(page.get_by_role("status")).to_contain_text("offline")
        rename(page, "noise", "Sound")
        expect(page.get_by_role("button", name="Saving")).to_be_disabled()
        tutorial.run(next(block for block in BLOCKS if block.text.startswith("triplewire serve")))
        expect_labels(page, "Luce (it)", "Magnetism (en)", "Optics (en)", "Sound (en)")
        expect(page.get_by_role("status")).to_have_text("live")
        expect(page.get_by_role("alert")).to_be_empty()

        click_button(page, "Log out")
        log_in(page, "bob", bob_secret)
        rename(page, "Sound", "Silence")
        expect(page.get_by_role("alert")).to_contain_text("not saved")
        rename(page, "Magnetism", "Magnets")
        expect_labels(page, "Luce (it)", "Magnets (en)", "Optics (en)", "Sound (en)")


def check_search(page):
    """Check that a matching row never disappears while the user types."""
    page.evaluate(RECORD_TEXTS)
    page.get_by_label("Search").press_sequentially("optics")
    expect_labels(page, "Optics (en)")
    assert all("Optics" in text for text in page.evaluate("texts"))
    page.get_by_label("Search").fill("nothing")
    expect(page.get_by_text("No concepts match")).to_be_visible()
    page.get_by_label("Search").clear()


def check_conflict(winner, loser):
    requests = []
    loser.route("**/update?*", lambda route: requests.append(route), times=1)  # noqa: PLW0108 - Playwright rejects a built-in method
    rename(loser, "Ottica", "Lenti")
    until_handled(loser, lambda: requests)
    rename(winner, "Ottica", "Luce")
    expect(loser.get_by_role("listitem").first).to_contain_text("Luce")
    requests[0].continue_()
    expect(loser.get_by_role("alert")).to_contain_text("not saved")
