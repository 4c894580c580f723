"""The Query tab: the editor, the results table, and downloads."""

from __future__ import annotations

import csv
import io
import json
import re

import httpx
import pytest
from browser.actions import (
    PANEL,
    click_button,
    download,
    post_update,
    query_problem,
    query_status,
    result_cells,
    row_count,
    run_query,
    set_editor_text,
)
from playwright.sync_api import expect
from support.waiting import wait_until

EXPECTED_CONSOLE_ERRORS = ("Failed to load resource",)
XSD = "http://www.w3.org/2001/XMLSchema#"


def build_numbers_query(count):
    """Return a query for the first `count` integers in ascending order."""
    return f"SELECT ?n {{ VALUES ?n {{ {' '.join(map(str, range(count)))} }} }} ORDER BY ?n"


@pytest.mark.slow
def test_results_download_as_csv_and_json(page):
    run_query(page, "SELECT ?a ?b { VALUES (?a ?b) { ('a \"b\", c' 1) (<urn:x> UNDEF) } }")
    expect(result_cells(page)).to_have_text(['a "b", c', "1", "x", ""])
    rows = list(csv.reader(download(page, "CSV").splitlines()))
    assert rows == [["a", "b"], ['a "b", c', "1"], ["urn:x", ""]]
    assert len(json.loads(download(page, "JSON"))["results"]["bindings"]) == 2


@pytest.mark.slow
def test_csv_download_keeps_formulas_as_text_and_negative_numbers_as_numbers(page):
    run_query(page, "SELECT ?a { VALUES ?a { '=1+1' '@SUM(A1)' '-2+3' -2.5 } }")
    expect(row_count(page)).to_have_text("4 rows")
    assert download(page, "CSV").split() == ["a", "'=1+1", "'@SUM(A1)", "'-2+3", "-2.5"]


@pytest.mark.slow
@pytest.mark.parametrize("separator", [",", ";", "\t"])
def test_csv_download_has_no_formula_with_any_separator(page, separator):
    texts = ["ok;=1+1", "ok\t@SUM(A1)", "ok\n+1+1", 'ok;"=1+1"', "ok; -1+1", "5+SUM(A1)"]
    run_query(page, f"SELECT (-2 AS ?n) ?text {{ VALUES ?text {{ {' '.join(map(json.dumps, texts))} }} }}")
    expect(row_count(page)).to_have_text("6 rows")
    content = download(page, "CSV")
    cells = [cell.strip() for row in csv.reader(io.StringIO(content, newline=""), delimiter=separator) for cell in row]
    # A quote after the number and the comma makes the cell invalid as a formula.
    assert [cell for cell in cells if re.match(r'[=+@]|-(?!2$|2,")', cell)] == []
    rows = list(csv.reader(io.StringIO(content, newline="")))[1:]
    assert sorted(text.replace("'", "") for _, text in rows) == sorted(texts)


@pytest.mark.slow
def test_cells_show_names_units_and_local_times_and_exact_terms_on_demand(page):
    terms = {
        "<https://brickschema.org/schema/Brick#CO2_Sensor>": "CO2_Sensor",
        "<https://example.org/sensors/12>": "sensors/12",
        "<https://example.org/r12/co2>": "r12/co2",
        "<http://qudt.org/vocab/unit/M3-PER-HR>": "m³/h",
        '"warm"@en': "warm",
        f'"2026-05-01T20:30:00Z"^^<{XSD}dateTime>': "2026-05-02 08:30:00",  # in Auckland
        f'"2026-05-01T20:30:00"^^<{XSD}dateTime>': "2026-05-01 20:30:00",
        f'"21.333333333333"^^<{XSD}decimal>': "≈21.333333",
        f'"1.0000000004"^^<{XSD}decimal>': "≈1",
    }
    run_query(page, f"SELECT ?term {{ VALUES ?term {{ {' '.join(terms)} }} }}")
    expect(result_cells(page)).to_have_text(list(terms.values()))
    click_button(page, "Show IRIs and datatypes")
    expect(result_cells(page)).to_have_text(list(terms))


@pytest.mark.slow
def test_table_fills_its_visible_area_for_each_new_result(page):
    for count in (30, 100, 3, 30):
        run_query(page, build_numbers_query(count))
        expect(row_count(page)).to_have_text(f"{count} rows")
        visible = page.locator(f"{PANEL} .grid").evaluate(
            """grid => [...grid.querySelectorAll("tbody tr:not(.gap)")].filter(row => {
                const [rowBox, gridBox] = [row, grid].map(node => node.getBoundingClientRect());
                return rowBox.top >= gridBox.top + 20 && rowBox.bottom <= gridBox.bottom;
            }).map(row => row.textContent)"""
        )
        assert visible == [str(number) for number in range(len(visible))]
        capacity = int(page.locator(f"{PANEL} .grid").bounding_box()["height"] - 31) // 32
        assert len(visible) == min(count, capacity)


@pytest.mark.slow
def test_large_result_renders_only_the_visible_rows(page):
    digits = " ".join(map(str, range(10)))
    values = " ".join(f"VALUES ?{name} {{ {digits} }}" for name in "abcd")
    run_query(page, f"SELECT ?n {{ {values} BIND(?a * 1000 + ?b * 100 + ?c * 10 + ?d AS ?n) }} ORDER BY ?n")
    expect(row_count(page)).to_have_text("10,000 rows")
    grid = page.locator(f"{PANEL} .grid")
    assert grid.locator("tr").count() < 60
    expect(grid.locator("table")).to_have_attribute("aria-rowcount", "10001")
    grid.evaluate("node => { node.scrollTop = node.scrollHeight }")
    expect(grid.get_by_text("9999", exact=True)).to_be_visible()
    expect(grid.locator("tr", has_text="9999")).to_have_attribute("aria-rowindex", "10001")
    grid.focus()
    page.keyboard.press("Home")
    expect(grid.get_by_text("0", exact=True)).to_be_visible()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("datatype", "values"),
    [
        ("integer", ["-9007199254740993", "-9007199254740992", "9007199254740992", "9007199254740993"]),
        ("decimal", ["0.1", "0.100000000000000001", "0.100000000000000002"]),
        ("dateTime", ["2026-05-01T12:00:00Z", "2026-05-01T14:00:00.0001+02:00", "2026-05-01T12:00:00.0002Z"]),
        (None, ["urn:n:9", "urn:n:010", "urn:n:99999999999999999", "urn:n:100000000000000000"]),
    ],
)
def test_sorting_uses_all_digits(call, datatype, values):
    kind = {"type": "literal", "datatype": f"http://www.w3.org/2001/XMLSchema#{datatype}"} if datatype else {}
    rows = [{"v": {"type": "uri", "value": value} | kind} for value in reversed(values)]
    script = """arguments[0].sort((a, b) => {
        const order = [["v", false, true]];
        return it.compareSortKeys(it.sortKeys(a, order), it.sortKeys(b, order), order);
    })"""
    assert [row["v"]["value"] for row in call("results/column_sort", script, rows)] == values


def test_clicking_a_column_heading_sorts_ascending_then_descending_then_restores_the_order(page):
    run_query(page, "SELECT ?n { VALUES ?n { 9 'b' 10 <urn:a> 2.5 } }")
    heading = page.locator(PANEL).get_by_role("button", name="n", exact=True)
    original = ["9", "b", "10", "a", "2.5"]
    ascending = ["a", "2.5", "9", "10", "b"]
    for order in (original, ascending, ascending[::-1], original):
        expect(result_cells(page)).to_have_text(order)
        heading.click()


@pytest.mark.slow
def test_table_is_one_tab_stop_with_arrow_key_navigation(page):
    run_query(page, "SELECT * { VALUES (?a ?b) { (<urn:a1> <urn:b1>) (<urn:a2> <urn:b2>) } }")
    grid = page.locator(f"{PANEL} .grid")
    expect(grid.get_by_text("b2")).to_be_visible()
    grid.focus()
    for key, text in (
        ("Enter", "a1"),
        ("ArrowRight", "b1"),
        ("ArrowDown", "b2"),
        ("ArrowLeft", "a2"),
    ):
        page.keyboard.press(key)
        expect(page.locator(":focus")).to_have_text(text)
    page.keyboard.press("Escape")
    expect(grid).to_be_focused()
    page.keyboard.press("Tab")
    assert page.evaluate("document.activeElement.closest('tbody')") is None


@pytest.mark.slow
def test_long_literal_opens_in_a_dialog(page):
    run_query(page, "SELECT * { BIND('" + "long " * 100 + "end' AS ?text) }")
    result_cells(page).get_by_role("button").click()
    expect(page.get_by_role("dialog")).to_contain_text("long end")
    page.keyboard.press("Escape")
    expect(page.get_by_role("dialog")).to_have_count(0)


@pytest.mark.slow
def test_ask_shows_one_row_and_construct_shows_triples(page):
    run_query(page, "ASK {}")
    expect(result_cells(page)).to_have_text(["true"])
    run_query(page, "CONSTRUCT { <urn:a> <urn:b> 'c' } {}")
    expect(result_cells(page)).to_have_text(["a", "b", "c"])
    assert download(page, "Turtle") == '<urn:a> <urn:b> "c" .\n'


@pytest.mark.parametrize(
    ("text", "message", "marked"),
    [
        ("SELECT * { ?s a ex2:A }", "the prefix ex2: is not declared", ["ex2:A"]),
        ("SELECT * { ?s a <urn:A> ?s <urn:p> ?o }", "a dot is missing between <urn:A> and ?s", ["?s"]),
        ("SELECT * WHER { ?s ?p ?o }", "did you mean WHERE?", ["WHER"]),
        ("SELECT * { ?s ?p ?o", "} is missing", ["{"]),
        ("SELECT * { ?s ?p 'o }", "string is not closed", ["'"]),
        ("SELECT * { ?s ?p '\U0001f321\U0001f321' FILTER(1 AND 2) }", "use && instead of AND", ["AND"]),
        ("SELECT * {}\nORDER ?s", "expected BY", ["?s"]),
    ],
)
@pytest.mark.slow
def test_syntax_error_is_marked_and_previous_results_stay(page, text, message, marked):
    run_query(page, "SELECT (7 AS ?seven) {}")
    expect(row_count(page)).to_have_text("1 row")
    run_query(page, text)
    expect(query_problem(page)).to_contain_text(message)
    expect(query_problem(page)).to_contain_text("previous results are still shown")
    expect(result_cells(page)).to_have_text(["7"])
    marks = page.locator(f"{PANEL} .cm-error")
    assert "".join(marks.all_text_contents()) == "".join(marked)
    page.keyboard.press("Control+End")
    set_editor_text(page, PANEL, text + " ")
    expect(marks).to_have_count(0)


def test_markup_in_a_literal_is_shown_as_text(page, broker):
    post_update(broker, "INSERT DATA { <urn:x> <urn:html> '<img src=x onerror=alert(1)>' }")
    run_query(page, "SELECT ?o { <urn:x> <urn:html> ?o }")
    expect(result_cells(page)).to_have_text(["<img src=x onerror=alert(1)>"])
    assert page.locator(f"{PANEL} img").count() == 0


@pytest.mark.slow
def test_editor_can_be_used_by_keyboard_alone(page):
    set_editor_text(page, PANEL, "SELECT ?room { ?room a <urn:Room> }")
    page.keyboard.press("Control+End")
    choices = page.locator(f"{PANEL} .cm-tooltip-autocomplete li")
    for typed, label in ((" LIM", "LIMIT"), (" ?ro", "?room"), (" PREFIX so", "sosa:")):
        page.keyboard.type(typed, delay=20)
        expect(choices.filter(has_text=label).first).to_be_visible()
        page.keyboard.press("Escape")
    set_editor_text(page, PANEL, "ASK { VALUES ?x { 1 } }")
    page.keyboard.press("Control+Enter")
    expect(row_count(page)).to_have_text("1 row")
    page.keyboard.press("Tab")
    expect(page.get_by_role("button", name="Run", exact=True)).to_be_focused()


@pytest.mark.slow
def test_typing_over_a_selection_does_not_violate_the_security_policy(page):
    set_editor_text(page, PANEL, "SELECT ?s { ?s ?p 'o' }")
    page.keyboard.press("Control+A")
    page.keyboard.type("ASK {")
    expect(page.locator(f"{PANEL} .cm-content")).to_have_text("ASK {}")


@pytest.mark.slow
def test_editor_highlights_syntax(page):
    run_query(page, "SELECT ?s { ?s <urn:p> 'o' }")
    colors = page.locator(f"{PANEL} .cm-line span").evaluate_all(
        "all => Object.fromEntries(all.map(node => [node.textContent, getComputedStyle(node).color]))"
    )
    assert len({colors["SELECT"], colors["?s"], colors["<urn:p>"], colors["'o'"]}) == 4


@pytest.mark.slow
def test_cancel_stops_a_slow_query_in_the_broker(page, broker):
    digits = " ".join(map(str, range(60)))
    crossed = " ".join(f"VALUES ?{name} {{ {digits} }}" for name in "abcdef")
    run_query(page, f"SELECT (COUNT(*) AS ?n) {{ {crossed} FILTER(?a + ?b + ?c + ?d + ?e + ?f < 0) }}")
    expect(query_status(page)).to_have_text("Running…")
    stop = page.locator(PANEL).get_by_role("button", name="Cancel", exact=True)
    stop.click()
    expect(query_status(page)).to_have_text("Stopped")
    expect(stop).to_be_hidden()
    wait_until(lambda: not httpx.get(f"{broker.http}/health").json()["reading"])
