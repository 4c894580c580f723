"""Query: the editor, and the answer as a table of any length, as a file, as text."""

from __future__ import annotations

import csv
import json
from pathlib import Path

import httpx
import pytest
from playwright.sync_api import expect
from support.faults import until
from support.pages import SHEET, ask, cells, opened, said, show, update, write


@pytest.fixture(scope="module")
def page(browser, broker):
    """On Query."""
    with opened(browser, broker.http, "query", expected=("Failed to load resource",)) as page:
        yield page


@pytest.fixture(autouse=True)
def _on_query(page):
    show(page, "Query")


def numbers(count):
    """A query of `count` numbers, in their order."""
    return f"SELECT ?n {{ VALUES ?n {{ {' '.join(map(str, range(count)))} }} }} ORDER BY ?n"


def test_rows_are_shown_and_saved(page):
    """CSV as SPARQL has it, JSON as it came."""
    ask(page, "SELECT ?a ?b { VALUES (?a ?b) { ('a \"b\", c' 1) (<urn:x> UNDEF) } }")
    expect(said(page)).to_contain_text("2 rows")
    expect(cells(page).first).to_have_text('"a \\"b\\", c"')
    with page.expect_download() as saved:
        page.locator(SHEET).get_by_role("button", name="CSV", exact=True).click()
    text = Path(saved.value.path()).read_bytes().decode()
    rows = list(csv.reader(text.splitlines()))
    assert rows == [["a", "b"], ['a "b", c', "1"], ["urn:x", ""]]
    with page.expect_download() as saved:
        page.locator(SHEET).get_by_role("button", name="JSON").click()
    assert len(json.loads(Path(saved.value.path()).read_text())["results"]["bindings"]) == 2


def test_an_answer_is_drawn_as_long_as_it_is(page):
    """The first, the second, a longer and a shorter one: as many rows as there is room for, without a scroll."""
    for count, seen in ((20, 15), (20, 15), (100, 15), (3, 3), (20, 15)):
        ask(page, numbers(count))
        expect(said(page)).to_contain_text(f"{count} row")
        visible = page.locator(f"{SHEET} .grid").evaluate(
            """grid => [...grid.querySelectorAll("tbody tr:not(.gap)")].filter(row => {
                const [own, whole] = [row, grid].map(node => node.getBoundingClientRect());
                return own.top >= whole.top + 20 && own.bottom <= whole.bottom;
            }).map(row => row.textContent)"""
        )
        assert visible == [str(number) for number in range(len(visible))]
        assert len(visible) == seen


def test_ten_thousand_rows_are_a_few_dozen_elements(page):
    """Scrolling brings the others; screen readers know how many there are."""
    digits = " ".join(map(str, range(10)))
    values = " ".join(f"VALUES ?{name} {{ {digits} }}" for name in "abcd")
    ask(page, f"SELECT ?n {{ {values} BIND(?a * 1000 + ?b * 100 + ?c * 10 + ?d AS ?n) }} ORDER BY ?n")
    expect(said(page)).to_contain_text("10000 rows")
    grid = page.locator(f"{SHEET} .grid")
    assert grid.locator("tr").count() < 60
    expect(grid.locator("table")).to_have_attribute("aria-rowcount", "10001")
    grid.evaluate("node => { node.scrollTop = node.scrollHeight }")
    expect(grid.get_by_text("9999", exact=True)).to_be_visible()
    expect(grid.locator("tr", has_text="9999")).to_have_attribute("aria-rowindex", "10001")
    grid.focus()
    page.keyboard.press("Home")
    expect(grid.get_by_text("0", exact=True)).to_be_visible()


def test_rows_are_sorted_by_the_name_of_a_column(page):
    """Numbers as numbers; up, down, and as they came."""
    ask(page, "SELECT ?n { VALUES ?n { 9 'b' 10 <urn:a> 2.5 } }")
    name = page.locator(SHEET).get_by_role("button", name="n", exact=True)
    came = ["9", '"b"', "10", "<urn:a>", "2.5"]
    up = ["<urn:a>", "2.5", "9", "10", '"b"']
    for order in (came, up, up[::-1], came):
        expect(cells(page)).to_have_text(order)
        name.click()


def test_a_table_is_one_stop_for_the_keyboard(page):
    """Enter goes to its links, arrows between them, Escape out again."""
    ask(page, "SELECT * { VALUES (?a ?b) { (<urn:a1> <urn:b1>) (<urn:a2> <urn:b2>) } }")
    grid = page.locator(f"{SHEET} .grid")
    grid.focus()
    for key, text in (
        ("Enter", "<urn:a1>"),
        ("ArrowRight", "<urn:b1>"),
        ("ArrowDown", "<urn:b2>"),
        ("ArrowLeft", "<urn:a2>"),
    ):
        page.keyboard.press(key)
        expect(page.locator(":focus")).to_have_text(text)
    page.keyboard.press("Escape")
    expect(grid).to_be_focused()
    page.keyboard.press("Tab")
    assert page.evaluate("document.activeElement.closest('tbody')") is None


def test_a_long_text_can_be_read(page):
    """Where its cell is too narrow for it."""
    ask(page, "SELECT * { BIND('" + "long " * 100 + "end' AS ?text) }")
    cells(page).get_by_role("button").click()
    expect(page.get_by_role("dialog")).to_contain_text("long end")
    page.keyboard.press("Escape")
    expect(page.get_by_role("dialog")).to_have_count(0)


def test_ask_and_construct_are_answered_too(page):
    """As one row, and as Turtle."""
    ask(page, "ASK {}")
    expect(cells(page)).to_have_text(["true"])
    ask(page, "CONSTRUCT { <urn:a> <urn:b> 'c' } {}")
    expect(page.locator(f"{SHEET} pre")).to_contain_text("<urn:a> <urn:b>")
    expect(page.locator(f"{SHEET} .grid")).to_be_hidden()


@pytest.mark.parametrize(
    ("text", "words", "marked"),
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
def test_what_is_wrong_is_marked_and_named(page, text, words, marked):
    """At its place, until the text is another; the last answer stays."""
    ask(page, "SELECT (7 AS ?seven) {}")
    expect(said(page)).to_contain_text("1 row,")
    ask(page, text)
    expect(said(page)).to_contain_text(words)
    expect(said(page)).to_contain_text("Below is still the answer before.")
    expect(cells(page)).to_have_text(["7"])
    marks = page.locator(f"{SHEET} .cm-wrong")
    assert "".join(marks.all_text_contents()) == "".join(marked)
    page.keyboard.press("Control+End")
    write(page, SHEET, text + " ")
    expect(marks).to_have_count(0)


def test_what_is_shown_is_text_never_markup(page):
    """A literal with markup in it stays a literal."""
    update(page, "INSERT DATA { <urn:x> <urn:html> '<img src=x onerror=alert(1)>' }")
    expect(page.locator("#updated")).to_contain_text("1 added")
    show(page, "Query")
    ask(page, "SELECT ?o { <urn:x> <urn:html> ?o }")
    expect(cells(page)).to_have_text(['"<img src=x onerror=alert(1)>"'])
    assert page.locator(f"{SHEET} img").count() == 0


def test_the_keyboard_is_enough(page):
    """Ctrl-Enter asks; completions are offered; Tab leaves the editor."""
    write(page, SHEET, "SELECT ?room { ?room a <urn:Room> }")
    page.keyboard.press("Control+End")
    choices = page.locator(f"{SHEET} .cm-tooltip-autocomplete li")
    for typed, wanted in ((" LIM", "LIMIT"), (" ?ro", "?room"), (" PREFIX so", "sosa:")):
        page.keyboard.type(typed, delay=20)
        expect(choices.filter(has_text=wanted).first).to_be_visible()
        page.keyboard.press("Escape")
    write(page, SHEET, "ASK { VALUES ?x { 1 } }")
    page.keyboard.press("Control+Enter")
    expect(said(page)).to_contain_text("1 row,")
    page.keyboard.press("Tab")
    expect(page.get_by_role("button", name="Ask", exact=True)).to_be_focused()


def test_typing_over_a_selection_breaks_no_rule_of_the_page(page):
    """Colored text, replaced by keys: brackets are still closed, and the browser complains of nothing."""
    write(page, SHEET, "SELECT ?s { ?s ?p 'o' }")
    page.keyboard.press("Control+A")
    page.keyboard.type("ASK {")
    expect(page.locator(f"{SHEET} .cm-content")).to_have_text("ASK {}")


def test_the_editor_has_colors(page):
    """Keywords, variables and IRIs differ."""
    ask(page, "SELECT ?s { ?s <urn:p> 'o' }")
    colors = page.locator(f"{SHEET} .cm-line span").evaluate_all(
        "all => Object.fromEntries(all.map(node => [node.textContent, getComputedStyle(node).color]))"
    )
    assert len({colors["SELECT"], colors["?s"], colors["<urn:p>"], colors["'o'"]}) == 4


def test_a_query_that_takes_long_is_stopped(page, broker):
    """The broker ends it as well, as its client has hung up."""
    digits = " ".join(map(str, range(60)))
    crossed = " ".join(f"VALUES ?{name} {{ {digits} }}" for name in "abcdef")
    ask(page, f"SELECT (COUNT(*) AS ?n) {{ {crossed} FILTER(?a + ?b + ?c + ?d + ?e + ?f < 0) }}")
    expect(said(page)).to_have_text("asking \u2026")
    stop = page.locator(SHEET).get_by_role("button", name="Stop", exact=True)
    stop.click()
    expect(said(page)).to_have_text("stopped")
    expect(stop).to_be_hidden()
    until(lambda: not httpx.get(f"{broker.http}/health", timeout=30).json()["reading"])
