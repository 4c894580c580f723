"""The graph view of query results."""

from __future__ import annotations

import re
from itertools import combinations

import pytest
from browser.actions import PANEL, post_update, run_query, select_view, subscribe
from browser.building import ALL_PREFIXES, set_reading
from browser.maps import overlap, read_boxes
from playwright.sync_api import expect

pytestmark = pytest.mark.slow


def test_graph_keeps_its_layout_when_a_value_changes_and_states_its_limit(page, building):
    subscribe(page, f"{ALL_PREFIXES} SELECT * {{ VALUES ?s {{ hq:co2-101 hq:R101 }} ?s ?p ?o }}")
    select_view(page, "Graph")
    graph = page.locator(f"{PANEL} .graph-view")
    expect(graph.locator(".edge")).to_have_count(11)
    expect(graph.get_by_role("link", name="Floor 1")).to_have_attribute("href", re.compile(r"thing=.*floor-1"))
    boxes = read_boxes(graph.locator(".node circle"))
    set_reading(building, "co2-101", 4321)
    expect(graph).to_contain_text("4321")
    assert read_boxes(graph.locator(".node circle")) == boxes
    post_update(building, f"{ALL_PREFIXES} DELETE WHERE {{ hq:R101 ?p ?o }}")
    expect(graph.locator(".edge")).to_have_count(6)
    run_query(page, "CONSTRUCT WHERE { ?s ?p ?o } LIMIT 150")
    select_view(page, "Graph")
    expect(page.locator(f"{PANEL} .drawing-note")).to_contain_text("100 of 150")
    labels = read_boxes(graph.locator(".label"))
    assert len(labels) > 1
    assert not any(overlap(a, b) for a, b in combinations(labels, 2))
