"""The background of maps: none by default, or the tiles of the server that the settings name."""

from __future__ import annotations

import httpx
import pytest
from browser.audit import audit_on_desktop_and_phone
from browser.maps import ROOMS_QUERY, STATIONS_QUERY, load_rooms, load_stations, markers, serve_tiles, store_map
from playwright.sync_api import expect
from support.pages import open_page, until_handled
from support.running import RunningBroker

pytestmark = pytest.mark.slow

ATTRIBUTION = '© <b>Tiles</b> & "friends"'


@pytest.fixture(scope="module")
def tile_server():
    with serve_tiles() as server:
        yield server


@pytest.fixture
def tiles(tile_server):
    tile_server.requests.clear()
    tile_server.status = 200
    return tile_server


@pytest.fixture(scope="module")
def tiled_broker(tile_server):
    settings = {
        "tile_url": f"{tile_server.origin}/light/{{z}}/{{x}}/{{y}}.png",
        "dark_tile_url": f"{tile_server.origin}/dark/{{z}}/{{x}}/{{y}}.png",
        "attribution": ATTRIBUTION,
        "attribution_url": f"{tile_server.origin}/about",
        "max_zoom": 13,
    }
    running = RunningBroker.start(*(f"--set=map.{name}={value}" for name, value in settings.items()))
    load_stations(running, 266, 17)
    load_rooms(running)
    yield running
    assert running.stop() == 0


def read_image_sources(broker):
    policy = httpx.get(broker.http).headers["content-security-policy"]
    return dict(part.split(" ", 1) for part in policy.split("; "))["img-src"]


def test_default_page_loads_leaflet_on_demand_and_nothing_from_elsewhere(browser, broker, tiles):
    assert read_image_sources(broker) == "'self'"
    load_stations(broker, 5, 0)
    route = store_map(broker, STATIONS_QUERY, tile_url=f"{tiles.origin}/{{z}}/{{x}}/{{y}}.png")
    with open_page(browser, broker.http, "query") as page:
        page.wait_for_load_state("networkidle")
        names = page.evaluate("performance.getEntriesByType('resource').map(({ name }) => name)")
        assert not [name for name in names if "leaflet" in name and name.endswith(".js")]
        page.goto(f"{broker.http}/#{route}")
        page.get_by_role("button", name="Add streets").click()
        expect(page.get_by_role("dialog")).to_contain_text("map.tile_url")
    assert tiles.requests == []


def test_tiles_follow_the_theme_and_their_server_learns_only_the_origin(browser, tiled_broker, tiles, axe):
    assert read_image_sources(tiled_broker) == f"'self' {tiles.origin}"
    with open_page(browser, tiled_broker.http, store_map(tiled_broker, STATIONS_QUERY, warnBelow="1")) as page:
        expect(page.locator(".leaflet-tile-loaded[src*=light]").first).to_be_visible()
        expect(page.get_by_role("link", name=ATTRIBUTION)).to_have_attribute("href", f"{tiles.origin}/about")
        expect(page.locator(".map-notice")).to_be_hidden()
        for _ in range(5):
            page.get_by_role("button", name="Zoom in").dispatch_event("click")
        page.emulate_media(color_scheme="dark")
        expect(page.locator(".leaflet-tile-loaded[src*='dark/13/']").first).to_be_visible()
        expect(page.locator(".map-notice")).to_be_hidden()
        audit_on_desktop_and_phone(page, axe, "map-tiles")
    assert max(int(path.split("/")[2]) for path, _ in tiles.requests) == 13
    assert {headers["Referer"] for _, headers in tiles.requests} == {f"{tiled_broker.http}/"}
    assert not any("Authorization" in headers for _, headers in tiles.requests)


def test_failing_tile_server_is_reported_and_retried(browser, tiled_broker, tiles):
    tiles.status = 503
    route = store_map(tiled_broker, STATIONS_QUERY, warnBelow="1")
    with open_page(browser, tiled_broker.http, "query", expected=["Failed to load resource"]) as page:
        page.clock.install()
        page.goto(f"{tiled_broker.http}/#{route}")
        expect(page.locator(".map-notice")).to_be_visible()
        markers(page).first.click()
        expect(page.get_by_role("dialog")).to_be_visible()
        page.keyboard.press("Escape")
        for _ in range(5):
            page.get_by_role("button", name="Zoom out").dispatch_event("click")
        expect(page.locator(".land path")).to_be_visible()
        page.wait_for_load_state("networkidle")
        tiles.status = 200
        until_handled(page, lambda: page.clock.fast_forward(60_000) or page.locator(".map-notice").is_hidden())
        expect(page.locator(".leaflet-tile-loaded").first).to_be_visible()
        expect(page.locator(".land path")).to_be_hidden()


def test_plan_has_no_tiles(browser, tiled_broker, tiles):
    with open_page(browser, tiled_broker.http, store_map(tiled_broker, ROOMS_QUERY, coordinates="plan")) as page:
        expect(page.locator(".plan .area").first).to_be_visible()
        page.wait_for_load_state("networkidle")
    assert tiles.requests == []
