"""The editor knows the data: names are completed from it, and their prefixes declared."""

from __future__ import annotations

import httpx
import pytest
from playwright.sync_api import expect
from support.pages import SHEET, ask, cells, opened, said, update, write

pytestmark = pytest.mark.slow
MACHINES = """PREFIX m: <https://plant.example/ns/machines#> PREFIX rdfs: <http://www.w3.org/2000/01/rdf-schema#>
PREFIX owl: <http://www.w3.org/2002/07/owl#> INSERT DATA {
  m:press a m:HydraulicPress ; m:oilTemperature 61.5 . m:saw a m:BandSaw ; m:oilTemperature 40 .
  m:Lathe a owl:Class ; rdfs:label "Turning machine" . }"""


@pytest.fixture
def page(browser, fresh_broker):
    """On Query, where machines of an unknown vocabulary are."""
    httpx.post(f"{fresh_broker.http}/update", data={"update": MACHINES}, timeout=30).raise_for_status()
    with opened(browser, fresh_broker.http, "query", expected=("Failed to load resource",)) as page:
        yield page


def content(page):
    """What stands in the editor, line by line."""
    return page.locator(f"{SHEET} .cm-line").all_text_contents()


def chosen(page, typed, wanted):
    """Type, and take the choice that has these words."""
    page.keyboard.type(typed, delay=30)
    choice = page.locator(f"{SHEET} .cm-tooltip-autocomplete li").filter(has_text=wanted).first
    expect(choice).to_be_visible()
    choice.click()


def test_a_vocabulary_that_nobody_knows_is_completed(page):
    """Classes behind `a`, by a part of their names or by their labels, and properties; with one declaration."""
    write(page, SHEET, "")
    page.keyboard.type("SELECT * { ?machine a ", delay=5)
    chosen(page, "press", "machines:HydraulicPress")
    page.keyboard.type(" ; ", delay=5)
    chosen(page, "temp", "machines:oilTemperature")
    page.keyboard.type(" ?t", delay=5)
    page.keyboard.press("Escape")
    page.keyboard.press("Control+Enter")
    expect(cells(page)).to_have_text(["machines:press", "61.5"])
    assert content(page) == [
        "PREFIX machines: <https://plant.example/ns/machines#>",
        "SELECT * { ?machine a machines:HydraulicPress ; machines:oilTemperature ?t}",
    ]
    write(page, SHEET, "SELECT * { ?machine a }")
    page.keyboard.press("ArrowLeft")
    chosen(page, "turning", "machines:Lathe")


def test_known_prefixes_are_declared_by_themselves(page):
    """As they are typed, and for what was pasted when it is asked; also in an update."""
    write(page, SHEET, "")
    page.keyboard.type("ASK { ?s a sosa:", delay=5)
    assert content(page)[0] == "PREFIX sosa: <http://www.w3.org/ns/sosa/>"
    page.keyboard.press("Escape")
    ask(page, "SELECT ?l { ?s rdfs:label ?l }")
    expect(cells(page)).to_have_text(['"Turning machine"'])
    expect(said(page)).to_contain_text("1 row")
    update(page, "INSERT DATA { ex:a foaf:name 'Ann' }")
    expect(page.locator("#updated")).to_contain_text("1 added")


def test_a_condition_is_added_without_writing_it(page):
    """By column, comparison and value; it stands in the text afterwards."""
    ask(page, "SELECT ?machine ?t WHERE { ?machine <https://plant.example/ns/machines#oilTemperature> ?t }")
    expect(cells(page)).to_have_count(4)
    form = page.get_by_role("form", name="Only some rows")
    expect(form.get_by_label("Column")).to_have_value("t")
    form.get_by_label("Value").fill("warm")
    form.get_by_role("button", name="Show").click()
    expect(form.locator("output")).to_have_text("warm is no number")
    form.get_by_label("Value").fill("50")
    form.get_by_role("button", name="Show").click()
    expect(cells(page)).to_have_count(2)
    expect(cells(page).last).to_have_text("61.5")
    assert "FILTER(?t > 50)" in "".join(content(page))
    form.get_by_label("Column").select_option("machine")
    form.get_by_label("Comparison").select_option("contains")
    form.get_by_label("Value").fill('SAW"')
    form.get_by_role("button", name="Show").click()
    expect(said(page)).to_contain_text("0 rows")


def test_the_choices_are_no_barrier(page):
    """All of them are seen: nothing in the list has to be scrolled."""
    write(page, SHEET, "")
    page.keyboard.type("SELECT * { ?s s", delay=20)
    choices = page.locator(f"{SHEET} .cm-tooltip-autocomplete ul")
    expect(choices).to_be_visible()
    assert choices.evaluate("list => list.scrollHeight <= list.clientHeight")
