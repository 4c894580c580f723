"""The web interface with a catalogue in named graphs, which has blank nodes, inference and shapes."""

from __future__ import annotations

from urllib.parse import quote

import pytest
from browser.actions import PANEL, click_button, pin, post_update, query_problem, result_cells, run_query, select_tab
from browser.dashboards import build_storing_update, tile
from browser.test_resource import assert_incremental
from playwright.sync_api import expect
from support.reloading import ReloadableBroker
from support.stores import EX
from support.validation import write_shapes

pytestmark = pytest.mark.slow
MARKUP = '<b>Felled</b> trees & "stumps"'
SHAPES = ":Shape sh:targetClass :Dataset ; sh:property [ sh:path :publisher ; sh:minCount 1 ] ."
PROLOGUE = "PREFIX rdfs: <http://www.w3.org/2000/01/rdf-schema#> PREFIX old: <http://example.org/old/>"
DATA = f"""
:Dataset rdfs:subClassOf :Resource . :summary rdfs:subPropertyOf :description .
:licences a :Dataset ; :publisher :region .
GRAPH :north {{
  :street a :Dataset, old:Dataset ; rdfs:label "Street trees" ; :summary "Oaks" ; :publisher :town .
  [] a :Dataset ; rdfs:label "Park trees"@en, "Parkbäume"@de ; :keyword "green" .
}}
GRAPH :south {{
  :street a :Dataset, :Resource ; :publisher :town .
  [] a :Dataset ; rdfs:label '{MARKUP}' ; :keyword "green" .
}}
GRAPH :west {{ [] a :Dataset ; :keyword "green" ; :size 7 }}
"""


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    folder = tmp_path_factory.mktemp("catalogue")
    broker = ReloadableBroker(
        folder / "broker.toml",
        *("--data", folder / "data"),
        inference={"rules": ["rdfs-plus"], "graphs": ["*"]},
        validation={"shapes": [str(write_shapes(folder, SHAPES))], "graphs": ["*"]},
        history={"states": {"query": "SELECT * { ?valve :state ?state }", "key": "valve", "value": "state"}},
    )
    yield broker
    assert broker.running.stop() == 0


@pytest.fixture
def visit(shared_page, broker):
    """Load the catalogue, and return a function that shows a route in the shared page."""
    shared_page.keyboard.press("Escape")  # a failed test can leave a dialog open
    select_tab(shared_page, "Update")  # so that each test opens its view again
    post_update(broker, f"{PROLOGUE} DROP ALL ; INSERT DATA {{ {DATA} }}")

    def show(route):
        shared_page.evaluate("hash => { location.hash = hash }", route)
        return shared_page

    return show


def expect_classes(page, counts):
    table = page.get_by_role("table", name="Classes")
    expect(table.locator(".term a")).to_have_text([name for name, _ in counts])
    expect(table.locator("td.number")).to_have_text([str(count) for _, count in counts])


def test_overview_counts_each_instance_of_all_graphs_once(visit):
    page = visit("data")
    expect_classes(page, [("Dataset", 5), ("Resource", 1), ("Dataset", 1)])
    assert len(set(page.get_by_role("table", name="Classes").locator(".term").all_text_contents())) == 3
    graphs = page.locator("#graph")
    expect(graphs.locator("option")).to_have_count(5)
    graphs.select_option(f"{EX}north")
    expect_classes(page, [("Dataset", 2), ("Dataset", 1)])
    graphs.select_option(index=0)
    page.get_by_role("switch", name="Show schema").check()
    expect_classes(page, [("Dataset", 5), ("Resource", 5), ("Dataset", 1)])
    click_button(page, "View live: publisher")
    expect(result_cells(page)).to_have_text(["licences", "region", "Street trees", "town"])


def test_search_finds_blank_nodes_and_opens_the_right_one(visit):
    page = visit("data")
    expect(page.locator("#graph option")).to_have_count(5)
    rows = page.locator(".search-results tbody tr")
    page.get_by_label("Search data").fill("trees")
    expect(rows.locator("td:first-child")).to_have_text(["Street trees", "Park trees", MARKUP])
    assert len(set(rows.first.locator(".class-badge").all_text_contents())) == 3
    expect(rows.last.locator(".class-badge")).to_have_text(["Dataset"])
    page.get_by_label("Search data").fill("green")
    expect(rows.locator("mark")).to_have_text(["green"] * 3)
    for name, text in (("Park trees", "Parkbäume"), (MARKUP, MARKUP), ("Blank node…", "size7")):
        click_button(rows, name)
        expect(page.get_by_role("dialog").get_by_role("table")).to_contain_text(text)
        click_button(page.get_by_role("dialog"), "Close")


def test_inferred_marks_follow_a_resource_into_a_new_graph(visit, broker):
    page = visit(f"data?thing={quote(f'{EX}street', safe='')}")
    marked = page.locator(".properties tr:not(.removed):has([data-mark=inferred]) td:last-child")
    expect(marked).to_have_text(["north", "north"])
    post_update(broker, "INSERT DATA { GRAPH :east { :street :summary 'Elms' } }")
    expect(marked.filter(has_text="east")).to_have_count(1)
    assert_incremental(broker)


def test_validation_shows_the_live_titles_of_blank_nodes(visit, broker):
    page = visit("validation")
    page.locator(".message-group summary").click()
    titles = page.locator(".message-group .blank-node-button")
    expect(titles).to_have_count(3)
    for title in ("Park trees", MARKUP):
        expect(titles.filter(has_text=title)).to_have_count(1)
    post_update(broker, f"{PROLOGUE} WITH :west INSERT {{ ?node rdfs:label 'Tides' }} WHERE {{ ?node :size 7 }}")
    click_button(page, "Tides")
    expect(page.get_by_role("dialog")).to_contain_text("size7")
    click_button(page.get_by_role("dialog"), "Close")
    assert_incremental(broker)


def test_diagnosis_offers_neither_a_union_default_graph_nor_an_inferred_graph(visit, call):
    query = f"SELECT * {{ ?dataset <{EX}description> ?text }}"
    (finding,) = call("diagnosis/diagnose", "it.diagnose(arguments[0], new AbortController().signal)", query)[
        "findings"
    ]
    assert "north" in finding["text"]
    assert "union_default_graph" not in finding["text"]
    assert "urn:triplewire:inferred" not in finding["text"]


def test_warning_of_the_broker_is_shown_as_text_with_results_and_in_tiles(visit, broker):
    state = "<b>öpen</b> 5%"
    post_update(broker, f"INSERT DATA {{ :valve :state '{state}' }}")
    page = visit("query")
    query = 'SELECT * { SERVICE h:states { [] h:key ?valve ; h:from "now-1h" ; h:mean ?mean } }'
    run_query(page, query, live=True)
    expect(query_problem(page)).to_contain_text(state)
    pin(page, "Query", "table")
    run_query(page, "ASK {}")
    expect(query_problem(page)).to_be_hidden()
    run_query(page, query)
    expect(page.locator(PANEL)).to_contain_text(state)
    select_tab(page, "Dashboards")
    expect(tile(page, "Query")).to_contain_text(state)
    tiles = [{"title": "Mean", "history": {"name": "states", "aggregate": "mean"}}]
    post_update(broker, build_storing_update("valves", {"title": "Valves", "range": "P1D", "tiles": tiles}))
    expect(tile(visit("dashboards?stored=valves"), "Mean")).to_contain_text(state)


def test_sample_has_a_list_of_devices_whose_rows_fit_their_values_on_a_phone(visit, broker, call):
    for expression in ("it.INSERT_STATIONS", "it.buildReadingsUpdate(Date.now(), Date.now())"):
        post_update(broker, call("data/sample_data", expression))
    page = visit("data")
    rows = page.locator(".device-list tbody tr:not(.gap)")
    expect(rows).to_have_count(6)
    lisbon = rows.filter(has_text="Portugal")
    expect(lisbon.locator("strong")).to_contain_text(["°C", "km/h"])
    desktop = page.viewport_size
    page.set_viewport_size({"width": 375, "height": 720})
    expect(lisbon).to_have_css("height", "90px")
    post_update(broker, "PREFIX s: <http://example.org/triplewire/sample/> DELETE WHERE { ?reading s:property s:wind }")
    expect(lisbon).to_have_css("height", "54px")
    page.set_viewport_size(desktop)
