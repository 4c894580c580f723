"""The query editor: completion from the dataset, prefix declarations, and the filter form."""

from __future__ import annotations

import httpx
import pytest
from browser.actions import (
    PANEL,
    click_button,
    post_update,
    result_cells,
    row_count,
    run_query,
    select_tab,
    send_update,
    set_editor_text,
)
from playwright.sync_api import expect

pytestmark = pytest.mark.slow
EXPECTED_CONSOLE_ERRORS = ("Failed to load resource",)
MACHINES = """PREFIX m: <https://plant.example/ns/machines#> PREFIX rdfs: <http://www.w3.org/2000/01/rdf-schema#>
PREFIX owl: <http://www.w3.org/2002/07/owl#> INSERT DATA {
  m:press a m:HydraulicPress ; m:oilTemperature 61.5 . m:saw a m:BandSaw ; m:oilTemperature 40 .
  m:Lathe a owl:Class ; rdfs:label "Turning machine"@en, "Drehbank"@de, "Zvarvo"@eo .
  GRAPH m:stock { m:n17 a m:Part ; rdfs:label "Saw blade, coarse"@en, "Sägeblatt"@de ; m:shelf 4 } }"""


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
    expect(result_cells(page)).to_have_text(["press", "61.5"])
    assert editor_lines(page) == [
        "PREFIX machines: <https://plant.example/ns/machines#>",
        "SELECT * { ?machine a machines:HydraulicPress ; machines:oilTemperature ?t}",
    ]
    set_editor_text(page, PANEL, "SELECT * { ?machine a }")
    page.keyboard.press("ArrowLeft")
    accept_completion(page, "turning", "machines:Lathe")


def completions(page):
    """Locate the names in the list of completions."""
    return page.locator(f"{PANEL} .cm-completionLabel")


@pytest.mark.parametrize("start", ["?part a m:Part ; ", "?part a m:Part . OPTIONAL { ?part ", "m:n17 "])
def test_properties_of_the_subject_come_first(page, start):
    set_editor_text(page, PANEL, f"PREFIX m: <https://plant.example/ns/machines#> SELECT * {{ {start}")
    page.keyboard.press("Control+Space")
    expect(completions(page).nth(2)).to_be_visible()
    assert set(completions(page).all_text_contents()[:3]) == {"rdf:type", "rdfs:label", "m:shelf"}


@pytest.mark.parametrize(
    ("prologue", "typed", "label", "inserted"),
    [
        ("", "coarse_saw", "Saw blade, coarse", "<https://plant.example/ns/machines#n17>"),
        ("PREFIX m: <https://plant.example/ns/machines#> ", "m:säge", "Sägeblatt", "m:n17"),
    ],
)
def test_resource_is_completed_by_a_label_in_any_language(page, prologue, typed, label, inserted):
    set_editor_text(page, PANEL, f"{prologue}SELECT * {{ ?s ?p ")
    accept_completion(page, typed, label)
    assert editor_lines(page) == [f"{prologue}SELECT * {{ ?s ?p {inserted}"]


def test_common_prefixes_are_declared_automatically(page):
    set_editor_text(page, PANEL, "")
    page.keyboard.type("ASK { ?s a sosa:", delay=5)
    expect(page.locator(f"{PANEL} .cm-line").first).to_have_text("PREFIX sosa: <http://www.w3.org/ns/sosa/>")
    page.keyboard.press("Escape")
    run_query(page, "SELECT ?l { ?s rdfs:label ?l FILTER(LANG(?l) = 'en') }")
    expect(result_cells(page)).to_have_text(["Turning machine"])
    expect(row_count(page)).to_contain_text("1 row")
    select_tab(page, "Update")
    set_editor_text(page, "#update", "INSERT DATA { ex:a a brick:Room }")
    with page.expect_response(lambda response: "/update" in response.url) as sent:
        page.keyboard.press("Control+Enter")
    assert sent.value.ok


def test_filter_form_adds_a_filter_to_the_query(page):
    run_query(page, "SELECT ?machine ?t WHERE { ?machine <https://plant.example/ns/machines#oilTemperature> ?t }")
    expect(result_cells(page)).to_have_count(4)
    click_button(page, "Filter")
    form = page.get_by_role("dialog", name="Filter rows")
    expect(form.get_by_label("Column")).to_have_value("t")
    form.get_by_label("Value").fill("warm")
    form.get_by_role("button", name="Apply").click()
    expect(form.locator("output")).to_have_text("warm is not a number")
    form.get_by_label("Value").fill("50")
    form.get_by_role("button", name="Apply").click()
    expect(result_cells(page)).to_have_count(2)
    expect(result_cells(page).last).to_have_text("61.5")
    assert "FILTER(?t > 50)" in "".join(editor_lines(page))
    click_button(page, "Filter")
    form.get_by_label("Column").select_option("machine")
    form.get_by_label("Comparison").select_option("contains")
    form.get_by_label("Value").fill('SAW"')
    form.get_by_role("button", name="Apply").click()
    expect(row_count(page)).to_contain_text("0 rows")


ROWS = """VALUES (?name ?n ?time) { ("a" 1 "2026-05-01T11:30:00.5Z"^^xsd:dateTime)
    ("a" 2 "2026-05-01T11:45:00Z"^^xsd:dateTime) ("b" 5 "2026-05-01T12:30:00Z"^^xsd:dateTime) }"""
LONG_NUMBERS = "SELECT * { VALUES (?name ?n) { ('a' 9007199254740992) ('b' 9007199254740993) } }"


@pytest.mark.parametrize(
    ("template", "condition", "names"),
    [
        ("SELECT ?name (SUM(?n) AS ?sum) { ROWS } GROUP BY ?name ORDER BY ?name", ["sum", "=", "3"], ["a"]),
        (
            "SELECT ?name (SUM(?n) AS ?s) { ROWS } GROUP BY ?name HAVING(COUNT(*) > 0) # x",
            ["s", ">", "3"],
            ["b"],
        ),
        ("SELECT ?name (?n + 1 AS ?m) (?m * 2 AS ?k) { ROWS }", ["k", "=", "12"], ["b"]),
        ("SELECT * { SELECT ?name (MAX(?n) AS ?top) { ROWS } GROUP BY ?name }", ["top", "<", "3"], ["a"]),
        (LONG_NUMBERS, ["n", "=", "9007199254740993"], ["b"]),
        (LONG_NUMBERS, ["n", "<", "+9007199254740993."], ["a"]),
        # The page's time zone is 12 hours ahead of UTC.
        ("SELECT * { ROWS }", ["time", "=", "2026-05-01 23:30:00"], ["a"]),
        ("SELECT * { ROWS }", ["time", ">", "2026-05-01 23:40"], ["a", "b"]),
        ("SELECT * { ROWS }", ["time", "contains", "2026-05-02"], ["b"]),
    ],
)
def test_filter_applies_to_computed_columns_and_local_times(call, broker, template, condition, names):
    def select(sparql):
        response = httpx.get(f"{broker.http}/query", params={"query": sparql})
        return response.raise_for_status().json()["results"]["bindings"]

    sparql = template.replace("ROWS", ROWS)
    sample = select(sparql)[0][condition[0]]
    filtered = call("rdf/query_filter", "it.addFilter(...arguments)", sparql, *condition, sample)
    assert sorted(row["name"]["value"] for row in select(filtered)) == names


def test_filter_matches_a_resource_by_the_label_that_the_table_shows(page):
    run_query(page, "SELECT ?class { ?class a owl:Class }")
    expect(result_cells(page)).to_have_text(["Turning machine"])
    click_button(page, "Filter")
    page.get_by_role("dialog").get_by_label("Value").fill("turning")
    with page.expect_response(lambda response: "turning" in (response.request.post_data or "")) as filtered:
        click_button(page, "Apply")
    assert "Lathe" in filtered.value.text()


def test_completion_list_does_not_scroll(page):
    """A scrollable list would have to be reachable by keyboard."""
    set_editor_text(page, PANEL, "")
    page.keyboard.type("SELECT * { ?s s", delay=20)
    choices = page.locator(f"{PANEL} .cm-tooltip-autocomplete ul")
    expect(choices).to_be_visible()
    assert choices.evaluate("list => list.scrollHeight <= list.clientHeight")


def test_property_that_this_window_has_added_is_completed(page):
    start = "PREFIX m: <https://plant.example/ns/machines#> SELECT * { ?s "
    set_editor_text(page, PANEL, start)
    accept_completion(page, "temp", "m:oilTemperature")
    send_update(page, "INSERT DATA { <urn:new> <https://plant.example/ns/machines#vibration> 1 }")
    expect(page.locator("#update-status")).to_contain_text("Done")
    select_tab(page, "Query")
    set_editor_text(page, PANEL, start)
    accept_completion(page, "vibr", "m:vibration")
