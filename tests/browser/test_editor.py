"""The query editor: completion from the dataset, prefix declarations, and the filter form."""

from __future__ import annotations

import pytest
from browser.actions import (
    PANEL,
    post_update,
    query_status,
    result_cells,
    run_query,
    send_update,
    set_editor_text,
)
from playwright.sync_api import expect

pytestmark = pytest.mark.slow
EXPECTED_CONSOLE_ERRORS = ("Failed to load resource",)
MACHINES = """PREFIX m: <https://plant.example/ns/machines#> PREFIX rdfs: <http://www.w3.org/2000/01/rdf-schema#>
PREFIX owl: <http://www.w3.org/2002/07/owl#> INSERT DATA {
  m:press a m:HydraulicPress ; m:oilTemperature 61.5 . m:saw a m:BandSaw ; m:oilTemperature 40 .
  m:Lathe a owl:Class ; rdfs:label "Turning machine" . }"""


@pytest.fixture(scope="module", autouse=True)
def _load_machines(broker):
    post_update(broker, MACHINES)


def editor_lines(page):
    """Return the lines of the query editor."""
    return page.locator(f"{PANEL} .cm-line").all_text_contents()


def accept_completion(page, typed, label):
    """Type a text and click the completion that contains `label`."""
    page.keyboard.type(typed, delay=30)
    option = page.locator(f"{PANEL} .cm-tooltip-autocomplete li").filter(has_text=label).first
    expect(option).to_be_visible()
    option.click()


def test_dataset_terms_are_completed_by_name_or_label(page):
    set_editor_text(page, PANEL, "")
    page.keyboard.type("SELECT * { ?machine a ", delay=5)
    accept_completion(page, "press", "machines:HydraulicPress")
    page.keyboard.type(" ; ", delay=5)
    accept_completion(page, "temp", "machines:oilTemperature")
    page.keyboard.type(" ?t", delay=5)
    page.keyboard.press("Escape")
    page.keyboard.press("Control+Enter")
    expect(result_cells(page)).to_have_text(["machines:press", "61.5"])
    assert editor_lines(page) == [
        "PREFIX machines: <https://plant.example/ns/machines#>",
        "SELECT * { ?machine a machines:HydraulicPress ; machines:oilTemperature ?t}",
    ]
    set_editor_text(page, PANEL, "SELECT * { ?machine a }")
    page.keyboard.press("ArrowLeft")
    accept_completion(page, "turning", "machines:Lathe")


def test_common_prefixes_are_declared_automatically(page):
    set_editor_text(page, PANEL, "")
    page.keyboard.type("ASK { ?s a sosa:", delay=5)
    assert editor_lines(page)[0] == "PREFIX sosa: <http://www.w3.org/ns/sosa/>"
    page.keyboard.press("Escape")
    run_query(page, "SELECT ?l { ?s rdfs:label ?l }")
    expect(result_cells(page)).to_have_text(['"Turning machine"'])
    expect(query_status(page)).to_contain_text("1 row")
    send_update(page, "INSERT DATA { ex:a foaf:name 'Ann' }")
    expect(page.locator("#update-status")).to_contain_text("1 added")


def test_filter_form_adds_a_filter_to_the_query(page):
    run_query(
        page, "SELECT ?machine ?t WHERE { ?machine <https://plant.example/ns/machines#oilTemperature> ?t }"
    )
    expect(result_cells(page)).to_have_count(4)
    form = page.get_by_role("form", name="Filter rows")
    expect(form.get_by_label("Column")).to_have_value("t")
    form.get_by_label("Value").fill("warm")
    form.get_by_role("button", name="Apply").click()
    expect(form.locator("output")).to_have_text("warm is not a number")
    form.get_by_label("Value").fill("50")
    form.get_by_role("button", name="Apply").click()
    expect(result_cells(page)).to_have_count(2)
    expect(result_cells(page).last).to_have_text("61.5")
    assert "FILTER(?t > 50)" in "".join(editor_lines(page))
    form.get_by_label("Column").select_option("machine")
    form.get_by_label("Comparison").select_option("contains")
    form.get_by_label("Value").fill('SAW"')
    form.get_by_role("button", name="Apply").click()
    expect(query_status(page)).to_contain_text("0 rows")


def test_completion_list_does_not_scroll(page):
    """A scrollable list would have to be reachable by keyboard."""
    set_editor_text(page, PANEL, "")
    page.keyboard.type("SELECT * { ?s s", delay=20)
    choices = page.locator(f"{PANEL} .cm-tooltip-autocomplete ul")
    expect(choices).to_be_visible()
    assert choices.evaluate("list => list.scrollHeight <= list.clientHeight")
