"""A water network with inferred links: its proofs, its graph and the diagram of a junction."""

from __future__ import annotations

from urllib.parse import quote

import pytest
from browser.actions import PANEL, click_button, post_update, query_status, select_tab
from browser.audit import audit_on_desktop_and_phone
from playwright.sync_api import expect
from support.running import RunningBroker
from support.stores import EX

pytestmark = pytest.mark.slow
EXPECTED_CONSOLE_ERRORS = ("Failed to load resource",)
PREFIX = f"PREFIX ex: <{EX}>"
RULES = """
CONSTRUCT { ?junction ex:flowsTo ?next } WHERE {
  ?pipe ex:connects ?junction, ?next FILTER(?junction != ?next) FILTER NOT EXISTS { ?pipe ex:shut true } }
CONSTRUCT { ?customer ex:suppliedBy ?source } WHERE {
  ?source a ex:Source ; ex:at/ex:flowsTo* ?junction . ?customer a ex:Customer ; ex:at ?junction }
CONSTRUCT { ?junction ex:load ?sum } WHERE {
  SELECT ?junction (SUM(?demand) AS ?sum) { ?customer ex:at ?junction ; ex:demand ?demand } GROUP BY ?junction }
"""
NETWORK = """ex:tower a ex:Source ; ex:at ex:hill . ex:main ex:connects ex:hill, ex:market .
    ex:north ex:connects ex:market, ex:mill . ex:south ex:connects ex:market, ex:mill ; ex:shut true .
    ex:brewery a ex:Customer ; ex:at ex:mill ; ex:demand 5 ."""


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    rules = tmp_path_factory.mktemp("rules") / "water.rq"
    rules.write_text(PREFIX + RULES, encoding="utf-8")
    running = RunningBroker.start(f"--set=inference.rules={rules}", "--set=inference.graphs=*")
    yield running
    running.stop()


@pytest.fixture
def update(broker):
    return lambda sparql: post_update(broker, f"{PREFIX} {sparql}")


@pytest.fixture
def page(shared_page, update):
    shared_page.keyboard.press("Escape")
    select_tab(shared_page, "Query")
    update(f"DROP ALL ; INSERT DATA {{ {NETWORK} }}")
    return shared_page


def open_resource(page, name):
    page.evaluate("hash => { location.hash = hash }", f"data?thing={quote(EX + name)}")


def open_proof(page, name, property_name):
    open_resource(page, name)
    click_button(page.get_by_role("table", name="Properties").locator("tr", has_text=property_name), "inferred")
    dialog = page.get_by_role("dialog")
    expect(dialog.locator(".proof")).to_be_visible()
    return dialog


def test_open_proof_follows_its_route_and_says_when_the_triple_no_longer_follows(page, update, axe):
    dialog = open_proof(page, "brewery", "suppliedBy")
    proof = dialog.locator(".proof")
    expect(proof).to_contain_text("north connects mill")
    focused_link = proof.get_by_role("link", name="main").first
    focused_link.focus()
    update("DELETE DATA { ex:south ex:shut true } ; INSERT DATA { ex:north ex:shut true }")
    expect(proof).to_contain_text("south connects mill")
    expect(proof).not_to_contain_text("north")
    expect(focused_link).to_be_focused()
    update("INSERT DATA { ex:south ex:shut true }")  # changes no triple that the proof has
    expect(dialog.locator("output")).to_contain_text("no longer follows")
    expect(proof).to_be_hidden()
    audit_on_desktop_and_phone(page, axe, "proof-missing")
    dialog.locator("summary").click()
    expect(proof).to_be_visible()
    update("DELETE DATA { ex:north ex:shut true }")
    expect(proof).to_contain_text("north connects mill")
    expect(proof).to_be_visible()
    expect(dialog.locator("output")).to_be_empty()
    expect(dialog.locator("summary")).to_have_count(0)


def test_open_proof_of_a_total_follows_its_members(page, update):
    dialog = open_proof(page, "mill", "load")
    update("INSERT DATA { ex:shed ex:at ex:mill ; ex:demand 0 }")
    expect(dialog.locator(".proof")).to_contain_text("shed demand 0")
    update("INSERT DATA { ex:farm ex:at ex:mill ; ex:demand 1 }")
    expect(dialog.locator("output")).to_contain_text("no longer follows")
    update("INSERT DATA { ex:mill ex:load 5 }")
    expect(dialog.locator("output")).to_contain_text("asserted")


def test_proof_that_cannot_be_checked_is_put_away_until_the_broker_responds(page):
    dialog = open_proof(page, "brewery", "suppliedBy")
    page.route("**/explain/why*", lambda route: route.abort())
    expect(dialog.locator("output.error")).to_be_visible()
    expect(dialog.locator(".proof")).to_be_hidden()
    page.unroute("**/explain/why*")
    expect(dialog.locator(".proof")).to_be_visible()


def test_long_proof_opens_at_its_start_with_the_close_button_in_sight(page, update, axe):
    pipes = " ".join(f"ex:p{index} ex:connects ex:j{index}, ex:j{index + 1} ." for index in range(12))
    update(f"INSERT DATA {{ {pipes} ex:p ex:connects ex:mill, ex:j0 . ex:farm a ex:Customer ; ex:at ex:j12 }}")
    dialog = open_proof(page, "farm", "suppliedBy")
    expect(dialog.locator(".proof > li").last).not_to_be_in_viewport()
    expect(dialog.get_by_role("heading")).to_be_in_viewport()
    expect(dialog.get_by_role("button", name="Close")).to_be_in_viewport(ratio=1)
    audit_on_desktop_and_phone(page, axe, "proof-long")


@pytest.mark.parametrize("graph", ["", "GRAPH ex:town"])
def test_inferred_property_opens_as_a_live_graph(page, update, axe, graph):
    def write_block(triples):
        return f"{{ {graph} {{ {triples} }} }}" if graph else f"{{ {triples} }}"

    update(f"DROP ALL ; INSERT DATA {write_block(NETWORK)}")
    page.evaluate("location.hash = 'data'")
    page.get_by_role("switch", name="Show schema").check()
    properties = page.get_by_role("region", name="Properties").first
    expect(properties.get_by_role("button", name="View live: demand")).to_be_visible()
    expect(properties.get_by_role("button", name="View as a graph: demand")).to_have_count(0)
    audit_on_desktop_and_phone(page, axe, "network-properties")
    click_button(properties, "View as a graph: flowsTo")
    expect(query_status(page)).to_have_text("Live")
    edges = page.locator(f"{PANEL} .graph-view .edge")
    expect(edges).to_have_count(4)
    expect(page.locator(f"{PANEL} .filter-chips .badge")).to_have_count(0)
    expect(page.locator(f"{PANEL} .edge-labels .label")).to_have_text(["flowsTo"] * 2)
    audit_on_desktop_and_phone(page, axe, "network-graph")
    update(f"INSERT DATA {write_block('ex:north ex:shut true')}")
    expect(edges).to_have_count(2)


def test_diagram_draws_each_neighbor_once_and_leads_to_the_graph(page, update, axe):
    update("INSERT DATA { ex:hill ex:feeds ex:market }")
    open_resource(page, "market")
    diagram = page.get_by_role("region", name="Diagram")
    expect(diagram.locator("a text")).to_have_text(["main", "north", "south", "hill", "mill"])
    expect(diagram.locator(".property")).to_have_text([*["connects"] * 3, "↔ flowsTo, ← feeds", "↔ flowsTo"])
    audit_on_desktop_and_phone(page, axe, "network-diagram")
    click_button(diagram, "Graph of flowsTo")
    expect(page.locator(f"{PANEL} .graph-view .node")).to_have_count(3)
