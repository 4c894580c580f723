"""The room that a tile's table gives to long names on a phone."""

from __future__ import annotations

import pytest
from browser.actions import post_update
from browser.audit import save_screenshots
from browser.dashboards import build_storing_update, table_rows, tile
from support.pages import open_page

pytestmark = pytest.mark.slow
FITS = "node => node.scrollWidth <= node.clientWidth"
NAME = "<http://example.org/temp_sensor_hvac_zone_C180>"


def test_name_is_cut_only_if_another_name_needs_the_room(browser, fresh_broker):
    tiles = [
        {"title": title, "sparql": f"SELECT ({NAME} AS ?sensor) ({other} AS ?other) {{}}", "height": 2}
        for title, other in (("Value", "21.5"), ("Names", NAME))
    ]
    figures = "SELECT (<urn:x:Jackson_Park_buoy_north> AS ?sensor) (0.5 AS ?max) (141 AS ?n) {}"
    tiles.append({"title": "Figures", "sparql": figures, "height": 2})
    post_update(fresh_broker, build_storing_update("names", {"title": "Sensors", "tiles": tiles}))
    with open_page(
        browser, fresh_broker.http, "dashboards?stored=names", viewport={"width": 390, "height": 600}
    ) as page:
        for title, is_whole in (("Value", True), ("Names", False), ("Figures", True)):
            assert table_rows(page, title).locator(".cuttable > span").first.evaluate(FITS) == is_whole
            assert tile(page, title).locator(".grid").evaluate(FITS)
        save_screenshots(page, "tile-names-phone")
