"""Text search in the rows of query results."""

from __future__ import annotations

import pytest
from browser.actions import PANEL, post_update, result_cells, run_query, subscribe
from playwright.sync_api import expect

pytestmark = pytest.mark.slow
NUMBERS = " ".join(map(str, range(40)))


def test_search_filters_existing_and_new_rows_by_value_prefixed_name_or_label(page, broker):
    rooms = " ".join(f"<http://example.org/r{n}> <urn:level> {n * 100} ." for n in range(40))
    post_update(
        broker,
        f"INSERT DATA {{ {rooms} <http://example.org/r7> <http://www.w3.org/2000/01/rdf-schema#label> 'Cold store' }}",
    )
    subscribe(page, "SELECT ?room ?level { ?room <urn:level> ?level }")
    field = page.locator(PANEL).get_by_label("Search rows")
    field.fill("390")
    expect(result_cells(page)).to_have_text(["r39", "3900"])
    expect(page.locator(PANEL)).to_contain_text("1 found")
    field.fill("EX:R12")
    expect(result_cells(page)).to_have_text(["r12", "1200"])
    field.fill("cold")
    expect(result_cells(page)).to_have_text(["Cold store", "700"])
    field.fill("888")
    expect(result_cells(page)).to_have_count(0)
    post_update(broker, "INSERT DATA { <http://example.org/new> <urn:level> 8888 , 9999 }")
    expect(result_cells(page)).to_have_text(["new", "8888"])
    expect(page.locator(f"{PANEL} .size")).to_have_text("42 rows")
    field.fill("")
    expect(page.locator(f"{PANEL} table[aria-rowcount]")).to_have_attribute("aria-rowcount", "43")


def test_search_is_kept_for_the_same_query_and_cleared_for_another(page):
    field = page.locator(PANEL).get_by_label("Search rows")
    for _ in range(2):
        run_query(page, f"SELECT ?n {{ VALUES ?n {{ {NUMBERS} }} }}")
        field.fill("39")
        expect(result_cells(page)).to_have_text(["39"])
    page.locator(PANEL).get_by_role("button", name="Run", exact=True).click()
    expect(result_cells(page)).to_have_text(["39"])
    run_query(page, "SELECT ?other { VALUES ?other { 1 2 3 } }")
    expect(result_cells(page)).to_have_text(["1", "2", "3"])
    expect(field).to_be_hidden()


def test_every_visible_iri_shows_its_rdfs_label_even_when_there_are_256(page, broker):
    names = [f"column{number}_" for number in range(32)]
    iris = [[f"urn:{name}{n}" for name in names] for n in range(8)]
    labels = " ".join(f"<{iri}> rdfs:label 'x' ." for row in iris for iri in row)
    post_update(broker, f"PREFIX rdfs: <http://www.w3.org/2000/01/rdf-schema#> INSERT DATA {{ {labels} }}")
    rows = " ".join(f"({' '.join(f'<{iri}>' for iri in row)})" for row in iris)
    run_query(page, f"SELECT * {{ VALUES ({' '.join(f'?{name}' for name in names)}) {{ {rows} }} }}")
    expect(page.locator(f"{PANEL} .grid").get_by_text("x", exact=True)).to_have_count(256)


def test_column_of_resources_is_sorted_by_label_including_rows_out_of_view(page, broker):
    labels = " ".join(f"<urn:id{n:03}> a <urn:Desk> ; rdfs:label 'Desk {100 - n}' ." for n in range(100))
    post_update(broker, f"PREFIX rdfs: <http://www.w3.org/2000/01/rdf-schema#> INSERT DATA {{ {labels} }}")
    run_query(page, "SELECT ?desk { ?desk a <urn:Desk> } ORDER BY ?desk")
    page.get_by_role("button", name="desk", exact=True).click()
    expect(result_cells(page).nth(1)).to_have_text("Desk 2")
    expect(result_cells(page).nth(9)).to_have_text("Desk 10")
