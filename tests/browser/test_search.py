"""A text finds rows of an answer, in all that can be seen of them."""

from __future__ import annotations

import httpx
import pytest
from playwright.sync_api import expect
from support.pages import SHEET, ask, cells, follow, opened

pytestmark = pytest.mark.slow
NUMBERS = " ".join(map(str, range(40)))


def change(broker, text):
    """Send an update past the page."""
    httpx.post(f"{broker.http}/update", data={"update": text}, timeout=30).raise_for_status()


def test_rows_are_found_by_what_is_seen_of_them(browser, broker):
    """A part of a value, a short IRI, a label; those that come are looked at, too."""
    rooms = " ".join(f"<http://example.org/r{n}> <urn:level> {n * 100} ." for n in range(40))
    change(
        broker,
        f"INSERT DATA {{ {rooms} <http://example.org/r7> <http://www.w3.org/2000/01/rdf-schema#label> 'Cold store' }}",
    )
    with opened(browser, broker.http, "query") as page:
        follow(page, "SELECT ?room ?level { ?room <urn:level> ?level }")
        field = page.locator(SHEET).get_by_label("Only rows with")
        field.fill("390")
        expect(cells(page)).to_have_text(["ex:r39", "3900"])
        expect(page.locator(SHEET)).to_contain_text("1 of 40 rows")
        field.fill("EX:R12")
        expect(cells(page)).to_have_text(["ex:r12", "1200"])
        field.fill("cold")
        expect(cells(page)).to_have_text(["ex:r7 Cold store", "700"])
        field.fill("888")
        expect(cells(page)).to_have_count(0)
        change(broker, "INSERT DATA { <http://example.org/new> <urn:level> 8888 , 9999 }")
        expect(cells(page)).to_have_text(["ex:new", "8888"])
        expect(page.locator(f"{SHEET} .size")).to_have_text("42 rows")
        field.fill("")
        expect(page.locator(f"{SHEET} table[aria-rowcount]")).to_have_attribute("aria-rowcount", "43")


def test_another_query_has_all_its_rows(browser, broker):
    """The same one again has those with the text; a short answer needs no field."""
    with opened(browser, broker.http, "query") as page:
        field = page.locator(SHEET).get_by_label("Only rows with")
        for _ in range(2):
            ask(page, f"SELECT ?n {{ VALUES ?n {{ {NUMBERS} }} }}")
            field.fill("39")
            expect(cells(page)).to_have_text(["39"])
        page.locator(SHEET).get_by_role("button", name="Ask", exact=True).click()
        expect(cells(page)).to_have_text(["39"])
        ask(page, "SELECT ?other { VALUES ?other { 1 2 3 } }")
        expect(cells(page)).to_have_text(["1", "2", "3"])
        expect(field).to_be_hidden()


def test_all_that_is_seen_has_its_label(browser, broker):
    """However many things are on the screen."""
    names = "abcdefghijklmnop"
    iris = [[f"urn:{name}{n}" for name in names] for n in range(16)]
    labels = " ".join(f"<{iri}> rdfs:label 'x' ." for row in iris for iri in row)
    change(broker, f"PREFIX rdfs: <http://www.w3.org/2000/01/rdf-schema#> INSERT DATA {{ {labels} }}")
    rows = " ".join(f"({' '.join(f'<{iri}>' for iri in row)})" for row in iris)
    with opened(browser, broker.http, "query") as page:
        ask(page, f"SELECT * {{ VALUES ({' '.join(f'?{name}' for name in names)}) {{ {rows} }} }}")
        expect(page.locator(f"{SHEET} .grid .label")).to_have_count(256)
