"""The Data view and the editor with more triples than the page counts, or searches in one query."""

from __future__ import annotations

import re
from contextlib import contextmanager

import httpx
import pytest
from browser.actions import PANEL, query_status, select_tab, set_editor_text
from playwright.sync_api import expect
from support.pages import until_handled

pytestmark = pytest.mark.slow
EXPECTED_CONSOLE_ERRORS = ("Failed to load resource",)
FILLER_COUNT = 310_000


@pytest.fixture(scope="module", autouse=True)
def dataset(broker):
    """Fill the default graph. The search reads it first, so the named graph is in a later part."""
    filler = "".join(f"<urn:f{number % 1000}> <urn:number> {number} .\n" for number in range(FILLER_COUNT))
    rest = """<urn:a> <urn:note> "a needle" . <urn:f1> <urn:link> <urn:a> . <urn:f2> a <urn:Filler> .
        <urn:g> { <urn:needle> <urn:size> 1 . <urn:b> <urn:note> "needles" . [] <urn:note> "no needle" }"""
    headers = {"Content-Type": "application/trig"}
    httpx.put(f"{broker.http}/rdf-graph-store", content=filler + rest, headers=headers, timeout=120).raise_for_status()


@contextmanager
def hold_queries(page, text):
    """Hold back the queries that contain a text. The block gets their routes, and its end releases them."""
    routes = []
    is_holding = True

    def handle(route):
        if is_holding and text in (route.request.post_data or ""):
            routes.append(route)
        else:
            route.continue_()

    with page.route("**/query", handle):
        yield routes
        until_handled(page, lambda: routes)
        is_holding = False
        for route in routes:
            route.continue_()


def open_view(page, route):
    page.evaluate("route => { location.hash = route }", route)


def test_overview_and_completion_do_not_wait_for_the_counts(shared_page):
    page = shared_page
    with hold_queries(page, "LIMIT 300000 } }\n    GROUP BY"):
        select_tab(page, "Query")
        set_editor_text(page, PANEL, "SELECT * { ?s numb")
        page.keyboard.press("Control+Space")
        expect(page.locator(".cm-tooltip-autocomplete")).to_contain_text("urn:number")
        open_view(page, "data")
        expect(page.get_by_role("table", name="Properties")).to_contain_text("number")
        expect(page.locator(".data-view")).to_contain_text("Counting")
    expect(page.locator(".data-view")).to_contain_text("300,000")
    expect(page.get_by_role("table", name="Properties").locator("td.number").first).to_contain_text("≥")
    expect(page.get_by_role("table", name="Classes").locator("td.number")).to_have_text(["1"])


def test_live_view_of_a_large_property_is_limited_and_not_sorted(shared_page):
    open_view(shared_page, "data")
    shared_page.get_by_role("button", name=re.compile("^View live.*number")).click()
    expect(query_status(shared_page)).to_have_text("Live")
    lines = shared_page.locator(f"{PANEL} .cm-line").all_text_contents()
    assert [line.split()[0] for line in lines[-2:]] == ["#", "LIMIT"]


def test_search_finds_each_kind_of_match_in_every_part(shared_page):
    open_view(shared_page, "data")
    status = shared_page.locator(".search-results output")
    with hold_queries(shared_page, "OFFSET 300000 LIMIT 900000"):
        shared_page.get_by_label("Search data").fill("needle")
        expect(status).to_contain_text("300,000")
    expect(status).to_have_text("4 results")
    shared_page.get_by_label("Search data").fill("")


def test_properties_of_a_resource_do_not_wait_for_its_references(shared_page):
    references = shared_page.locator(".resource-triples.references")
    with hold_queries(shared_page, "?subject ?property <urn:a>"):
        open_view(shared_page, "data?thing=urn:a")
        expect(shared_page.locator(".resource-triples.properties")).to_contain_text("a needle")
        expect(references.get_by_text("Counting")).to_be_visible()
    expect(references).to_contain_text("f1")
    expect(references.get_by_text("Counting")).to_be_hidden()
