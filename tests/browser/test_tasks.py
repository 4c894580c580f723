"""Complete user tasks that start from an empty broker. Screenshots of the outcomes go to build/screenshots."""

from __future__ import annotations

from pathlib import Path

import pytest
from browser.actions import PANEL, query_status, result_cells, set_editor_text
from playwright.sync_api import expect
from support.pages import lasting_highlights, open_page

pytestmark = pytest.mark.slow
SCREENSHOTS = Path(__file__).parents[2] / "build" / "screenshots"
VIEWPORT_SETTINGS = {"viewport": {"width": 1100, "height": 700}}


def import_file(page, name, text):
    """Select a file in the Data tab's file input."""
    page.get_by_label("Import: drop").set_input_files({"name": name, "mimeType": "", "buffer": text.encode()})


def readings_csv(*rows):
    """Return a CSV text of sensor readings."""
    return "\n".join(["time,sensor,temperature", *rows])


def save_screenshot(page, name):
    """Save a screenshot of the whole page."""
    SCREENSHOTS.mkdir(parents=True, exist_ok=True)
    page.screenshot(path=SCREENSHOTS / f"task-{name}.png", full_page=True)


def test_csv_can_be_imported_filtered_and_watched_without_writing_sparql(browser, empty_broker):
    day = [
        f"2026-05-01T{hour:02}:00:00Z,{sensor},{start + hour * rise}"
        for sensor, start, rise in (("kitchen", 18, 0.5), ("cellar", 12, 0.1), ("server-room", 21, 0.6))
        for hour in range(12)
    ]
    with (
        open_page(browser, empty_broker.http, **VIEWPORT_SETTINGS) as page,
        open_page(browser, empty_broker.http) as other,
    ):
        import_file(page, "rooms.csv", readings_csv(*day))
        page.get_by_role("button", name="Import 36 rows").click()
        page.get_by_role("button", name="Subscribe", exact=True).click()
        expect(page.locator(f"{PANEL} .size")).to_have_text("36 rows")
        form = page.get_by_role("form", name="Filter rows")
        form.get_by_label("Value").fill("25")
        form.get_by_role("button", name="Apply").click()
        expect(page.locator(f"{PANEL} .size")).to_have_text("5 rows")
        import_file(
            other,
            "later.csv",
            readings_csv("2026-05-01T12:00:00Z,kitchen,31", "2026-05-01T12:00:00Z,cellar,13"),
        )
        with lasting_highlights(page):
            other.get_by_role("button", name="Import 2 rows").click()
            expect(page.locator("tr.added")).to_contain_text("31")
        expect(page.locator(f"{PANEL} .size")).to_have_text("6 rows")
        expect(result_cells(page).nth(1)).to_contain_text("ex:kitchen")
        save_screenshot(page, "engineer")


def test_query_written_with_completions_can_be_shared_as_a_live_link(browser, empty_broker):
    birds = """@prefix b: <https://birds.example/terms#> . @prefix ex: <http://example.org/> .
    ex:n1 a b:Nest ; b:eggCount 4 ; b:builtBy ex:wren . ex:n2 a b:Nest ; b:eggCount 2 ; b:builtBy ex:robin ."""
    with (
        open_page(browser, empty_broker.http, **VIEWPORT_SETTINGS) as page,
        open_page(browser, empty_broker.http) as other,
    ):
        import_file(page, "birds.ttl", birds)
        expect(page.locator("#import-status")).to_have_text("Imported birds.ttl.")
        page.get_by_role("tab", name="Query").click()
        set_editor_text(page, PANEL, "")
        page.keyboard.type("SELECT ?nest ?eggs { ?nest a ", delay=5)
        for typed, name in (("Ne", "terms:Nest"), (" ; egg", "terms:eggCount")):
            page.keyboard.type(typed, delay=30)
            page.locator(f"{PANEL} .cm-tooltip-autocomplete li").filter(has_text=name).first.click()
        page.keyboard.type(" ?eggs", delay=5)
        page.keyboard.press("Escape")
        page.get_by_role("button", name="Subscribe", exact=True).click()
        expect(query_status(page)).to_have_text("subscribed")
        expect(result_cells(page)).to_have_count(4)
        other.goto(page.url)
        expect(result_cells(other)).to_have_count(4)
        other.get_by_role("tab", name="Data").click()
        import_file(other, "more.ttl", birds.replace("n1", "n3").replace("Count 4", "Count 5"))
        expect(result_cells(page)).to_have_count(6)
        save_screenshot(page, "researcher")
