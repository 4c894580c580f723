"""What people come for, from an empty broker to the end, by the page alone; the ends are kept in build/screenshots."""

from __future__ import annotations

from pathlib import Path

import pytest
from playwright.sync_api import expect
from support.pages import SHEET, cells, lasting_highlights, opened, said, write

pytestmark = pytest.mark.slow
SCREENSHOTS = Path(__file__).parents[2] / "build" / "screenshots"
VIEW = {"viewport": {"width": 1100, "height": 700}}


def bring(page, name, text):
    """Choose a file."""
    page.get_by_label("Bring data").set_input_files({"name": name, "mimeType": "", "buffer": text.encode()})


def readings(*rows):
    """A table of sensors."""
    return "\n".join(["time,sensor,temperature", *rows])


def taken(page, name):
    """Keep what it looks like."""
    SCREENSHOTS.mkdir(parents=True, exist_ok=True)
    page.screenshot(path=SCREENSHOTS / f"task-{name}.png", full_page=True)


def test_an_engineer_sees_who_is_too_warm(browser, fresh_broker):
    """A table is dropped, watched, and narrowed; a new reading appears by itself.  No SPARQL is written."""
    day = [
        f"2026-05-01T{hour:02}:00:00Z,{sensor},{start + hour * rise}"
        for sensor, start, rise in (("kitchen", 18, 0.5), ("cellar", 12, 0.1), ("server-room", 21, 0.6))
        for hour in range(12)
    ]
    with opened(browser, fresh_broker.http, **VIEW) as page, opened(browser, fresh_broker.http) as other:
        bring(page, "rooms.csv", readings(*day))
        page.get_by_role("button", name="Load 36 rows").click()
        page.get_by_role("button", name="Watch it live").click()
        expect(page.locator(f"{SHEET} .size")).to_have_text("36 rows")
        form = page.get_by_role("form", name="Only some rows")
        form.get_by_label("Value").fill("25")
        form.get_by_role("button", name="Show").click()
        expect(page.locator(f"{SHEET} .size")).to_have_text("5 rows")
        bring(
            other, "later.csv", readings("2026-05-01T12:00:00Z,kitchen,31", "2026-05-01T12:00:00Z,cellar,13")
        )
        with lasting_highlights(page):
            other.get_by_role("button", name="Load 2 rows").click()
            expect(page.locator("tr.added")).to_contain_text("31")
        expect(page.locator(f"{SHEET} .size")).to_have_text("6 rows")
        expect(cells(page).nth(1)).to_contain_text("ex:kitchen")
        taken(page, "engineer")


def test_a_researcher_shares_a_query_over_a_vocabulary_of_their_own(browser, fresh_broker):
    """Written with what the page knows of the data; whoever gets the link sees the same, live."""
    birds = """@prefix b: <https://birds.example/terms#> . @prefix ex: <http://example.org/> .
    ex:n1 a b:Nest ; b:eggCount 4 ; b:builtBy ex:wren . ex:n2 a b:Nest ; b:eggCount 2 ; b:builtBy ex:robin ."""
    with opened(browser, fresh_broker.http, **VIEW) as page, opened(browser, fresh_broker.http) as other:
        bring(page, "birds.ttl", birds)
        expect(page.locator("#loaded")).to_have_text("birds.ttl is loaded.")
        page.get_by_role("tab", name="Query").click()
        write(page, SHEET, "")
        page.keyboard.type("SELECT ?nest ?eggs { ?nest a ", delay=5)
        for typed, name in (("Ne", "terms:Nest"), (" ; egg", "terms:eggCount")):
            page.keyboard.type(typed, delay=30)
            page.locator(f"{SHEET} .cm-tooltip-autocomplete li").filter(has_text=name).first.click()
        page.keyboard.type(" ?eggs", delay=5)
        page.keyboard.press("Escape")
        page.get_by_role("button", name="Follow", exact=True).click()
        expect(said(page)).to_have_text("following")
        expect(cells(page)).to_have_count(4)
        other.goto(page.url)
        expect(cells(other)).to_have_count(4)
        other.get_by_role("tab", name="Data").click()
        bring(other, "more.ttl", birds.replace("n1", "n3").replace("Count 4", "Count 5"))
        expect(cells(page)).to_have_count(6)
        taken(page, "researcher")
