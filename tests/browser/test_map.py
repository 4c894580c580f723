"""The map view of query results."""

from __future__ import annotations

import math
import re
from itertools import combinations

import pytest
from browser.actions import PANEL, click_button, post_update, run_query, select_view, subscribe
from browser.audit import audit_on_desktop_and_phone, save_screenshots
from browser.building import ALL_PREFIXES, set_reading
from browser.dashboards import build_storing_update, choose_action, save_csv, save_dialog
from browser.maps import (
    GEO,
    LABEL,
    ROOMS,
    ROOMS_QUERY,
    STATIONS_QUERY,
    build_replacing_update,
    load_rooms,
    load_stations,
    markers,
    overlap,
    read_boxes,
    store_map,
    wkt,
)
from playwright.sync_api import expect
from support.pages import open_page

pytestmark = pytest.mark.slow

CITIES_QUERY = f"""SELECT * {{ VALUES (?thing ?where ?value) {{
    (<urn:rome> {wkt("POINT(12.5 41.9)")} 21)
    (<urn:oslo> {wkt("<http://www.opengis.net/def/crs/EPSG/0/4326> POINT(59.9 10.7)")} 9)
    (<urn:nowhere> {wkt("POINT(400 95)")} 1) }} }}"""
SENSORS_QUERY = f"""{ALL_PREFIXES}SELECT ?sensor ?value ?unit ?lat ?long {{
  ?sensor hq:value ?value ; brick:hasUnit ?unit ; brick:isPointOf [ wgs:lat ?lat ; wgs:long ?long ] }}"""
COUNT_IN_MARKER = re.compile(r"▼(\d+) of \d+")


def show_map(page, sparql):
    run_query(page, sparql)
    select_view(page, "Map")


def marker(page, name):
    return markers(page).and_(page.get_by_role("button", name=name))


def popup(page):
    return page.get_by_role("dialog", name="Details")


def count_places_below_limit(page):
    """Add up the places that the markers with the sign of the lower limit stand for."""
    texts = markers(page).filter(has_text="▼").all_text_contents()
    return sum(int(match[1]) if (match := COUNT_IN_MARKER.fullmatch(text)) else 1 for text in texts)


def test_places_below_the_limit_stay_visible_and_a_change_keeps_view_and_popup(browser, broker):
    load_stations(broker, 266, 17)
    with open_page(browser, broker.http, store_map(broker, STATIONS_QUERY, warnBelow="1")) as page:
        expect(page.locator(".map-legend")).to_contain_text("17 places")
        assert count_places_below_limit(page) == 17
        groups = page.locator(".marker > .low.stacked").all_text_contents()
        assert groups
        assert all(map(COUNT_IN_MARKER.fullmatch, groups))
        page.locator(".earth").press("+")
        station = marker(page, re.compile(r"^Station \d+, 0, [^,]*$")).first
        station.click()
        number = popup(page).get_by_role("link").inner_text().split()[-1]
        expect(page.locator(".leaflet-pan-anim")).to_have_count(0)  # the map has made room for the popup
        box = popup(page).bounding_box()
        post_update(broker, build_replacing_update(f"station:{number}", "bikes", 7))
        expect(popup(page).locator("dd")).to_have_text("7")
        expect(page.locator(".map-legend")).to_contain_text("16 places")
        assert popup(page).bounding_box() == box
        expect(popup(page)).to_be_focused()


@pytest.mark.parametrize("width", [1280, 390])
def test_no_place_below_the_limit_is_hidden_at_any_zoom(browser, broker, width):
    """The window is compared with the stations' positions, which the test projects itself."""

    def project(lat, long):
        return math.radians(long), -math.asinh(math.tan(math.radians(lat)))

    positions = [project(*position) for position in load_stations(broker, 266, 17)[:17]]
    route = store_map(broker, STATIONS_QUERY, warnBelow="1")
    with open_page(browser, broker.http, route, viewport={"width": width, "height": 900}) as page:
        expect(marker(page, re.compile(r"^Station \d+, 0,")).nth(1)).to_be_visible()
        container = page.locator(".earth")
        (frame,) = read_boxes(container)
        center = (frame["x"] + frame["width"] / 2, frame["y"] + frame["height"] / 2)
        # Two single stations give the scale and the offset of the first view.
        singles = [
            (positions[int(match[1])], box["x"] + box["width"] / 2, box["y"] + box["height"] / 2)
            for box in read_boxes(markers(page))
            if (match := re.match(r"Station (\d+), 0,", box["title"]))
        ]
        (first, x, y), (last, last_x, _) = min(singles), max(singles)
        scale = (last_x - x) / (last[0] - first[0])
        offsets = [
            (x + (east - first[0]) * scale - center[0], y + (south - first[1]) * scale - center[1])
            for east, south in positions
        ]
        for step in range(-11, 4):
            click_zoom = "Zoom in" if step > 0 else "Zoom out"
            page.get_by_role("button", name="Reset zoom").dispatch_event("click")
            for _ in range(abs(step)):
                page.get_by_role("button", name=click_zoom).dispatch_event("click")
            boxes = read_boxes(markers(page))
            assert not any(overlap(a, b) for a, b in combinations(boxes, 2)), step
            warnings = read_boxes(markers(page).filter(has_text="▼"))
            for dx, dy in ((dx * 2**step, dy * 2**step) for dx, dy in offsets):
                if abs(dx) < frame["width"] / 2 - 10 and abs(dy) < frame["height"] / 2 - 10:
                    x, y = center[0] + dx, center[1] + dy
                    near = {"x": x - 30, "right": x + 30, "y": y - 25, "bottom": y + 25}
                    assert any(overlap(near, box) for box in warnings), step
            if step <= 0:
                assert count_places_below_limit(page) == 17, step


def test_wkt_points_are_placed_in_both_axis_orders_on_the_continents(page):
    show_map(page, CITIES_QUERY)
    expect(page.locator(f"{PANEL} .drawing-note")).to_contain_text(re.compile("1 row.*nowhere"))
    rome, oslo = (marker(page, name).bounding_box() for name in ("rome", "oslo"))
    assert oslo["y"] < rome["y"]
    assert oslo["x"] < rome["x"]
    marker(page, "rome").click()
    popup(page).get_by_role("link").click()
    expect(page).to_have_url(re.compile("thing=urn%3Arome"))

    places = '("Delhi" 28 77) ("Nairobi" -1 37) ("Cusco" -13 -72) ("Alice Springs" -24 134) ("Atlantic" 30 -40)'
    show_map(page, f"SELECT * {{ VALUES (?name ?lat ?long) {{ {places} }} }}")
    expect(markers(page)).to_have_count(5)
    is_on_land = """(land, [x, y]) =>
        land.isPointInFill(new DOMPoint(x, y).matrixTransform(land.getScreenCTM().inverse()))"""
    for box in read_boxes(markers(page)):
        point = [box["x"] + box["width"] / 2, box["y"] + box["height"] / 2]
        assert page.locator(f"{PANEL} .land path").evaluate(is_on_land, point) == (box["title"] != "Atlantic")


def test_map_zooms_at_the_pointer_pans_and_resets(page):
    show_map(page, CITIES_QUERY)
    rome = marker(page, "rome")
    rome.hover()
    box = rome.bounding_box()
    page.mouse.wheel(0, -100)  # scrolls the page
    page.keyboard.down("Control")
    page.mouse.wheel(0, -100)
    page.keyboard.up("Control")
    expect(markers(page)).to_have_count(1)
    assert rome.bounding_box() == pytest.approx(box, abs=3)
    page.mouse.down()
    page.mouse.move(box["x"] + box["width"] / 2 + 60, box["y"], steps=3)
    page.wait_for_timeout(100)  # a faster release would throw the map
    page.mouse.up()
    expect(popup(page)).to_have_count(0)
    assert rome.bounding_box()["x"] > box["x"] + 50
    rome.press("Enter")
    expect(popup(page)).to_be_visible()
    click_button(page, "Reset zoom")
    expect(markers(page)).to_have_count(2)


def test_building_fills_the_map_and_rows_at_one_position_are_listed(page, building):
    subscribe(page, SENSORS_QUERY)
    select_view(page, "Map")
    page.get_by_role("combobox", name="Unit").select_option(label="ppm")
    expect(marker(page, "ppm")).to_have_count(24)
    tops = [box["y"] for box in read_boxes(markers(page))]
    assert max(tops) - min(tops) > page.locator(".earth").bounding_box()["height"] / 2
    sensor = marker(page, "CO2 102")
    color = sensor.evaluate("mark => getComputedStyle(mark).backgroundColor")
    set_reading(building, "co2-102", 2000)
    expect(page.locator(f"{PANEL} .map-legend")).to_contain_text("2,000 ppm")
    expect(sensor).to_have_text("2,000")
    expect(sensor).not_to_have_css("background-color", color)
    sensor.press("Enter")
    expect(popup(page).get_by_role("link")).to_have_count(3)
    page.keyboard.press("Escape")
    labels = page.locator(f"{PANEL} .marker > .label:not(:empty)")
    expect(labels).to_have_count(24)
    for _ in range(3):
        boxes = read_boxes(labels.or_(markers(page)))
        assert not any(overlap(a, b) for a, b in combinations(boxes, 2))
        click_button(page, "Zoom out")


def test_map_works_by_keyboard_and_passes_the_audit(browser, broker, axe):
    load_stations(broker, 266, 17)
    with open_page(browser, broker.http, store_map(broker, STATIONS_QUERY, warnBelow="1")) as page:
        expect(marker(page, "Station").first).to_be_visible()
        container, focused = page.locator(".earth"), page.locator(":focus")
        container.focus()
        page.keyboard.press("Tab")
        expect(focused).to_contain_text("▼")
        visited = set()
        for _ in range(markers(page).count()):
            visited.add(tuple(focused.bounding_box().values()))
            page.keyboard.press("ArrowRight")
        assert len(visited) == markers(page).count()
        title = focused.get_attribute("title")
        page.keyboard.press("Enter")
        page.keyboard.press("Escape")
        expect(popup(page)).to_have_count(0)
        expect(focused).to_have_attribute("title", title)
        page.keyboard.press("Tab")
        expect(container.locator(":focus")).to_have_count(0)

        container.press("ArrowLeft")
        expect(page.locator(".viewport.zoomed")).to_be_visible()
        marker(page, re.compile(r"^\d+ of \d+ places below")).first.press("Space")
        expect(popup(page).locator("dd").first).to_have_text("0")
        audit_on_desktop_and_phone(page, axe, "map-popup")
        ruler = page.locator(".map-ruler").inner_text()
        popup(page).get_by_role("button", name="Zoom to fit").press("Enter")
        expect(page.locator(".map-ruler")).not_to_have_text(ruler)
        expect(container).to_be_focused()


def test_popup_follows_a_moving_place_and_reports_its_removal(browser, broker):
    load_stations(broker, 3, 0)
    with open_page(browser, broker.http, store_map(broker, STATIONS_QUERY)) as page:
        marker(page, "Station 0").click()
        expect(page.locator(".leaflet-pan-anim")).to_have_count(0)
        box, other_box = popup(page).bounding_box(), marker(page, "Station 1").bounding_box()
        post_update(broker, build_replacing_update("station:0", "long", 10.75))
        post_update(broker, build_replacing_update("station:0", "bikes", 99))
        expect(popup(page).locator("dd")).to_have_text("99")
        assert popup(page).bounding_box()["x"] != box["x"]
        assert marker(page, "Station 1").bounding_box() == other_box
        post_update(broker, "DELETE WHERE { <urn:station:0> ?p ?o }")
        expect(popup(page).locator("dd")).to_have_count(0)
        click_button(popup(page), "Close")
        # Only a map that the user has not moved takes in a new place.
        click_button(page, "Reset zoom")
        post_update(broker, "INSERT DATA { <urn:far> <urn:lat> 50 ; <urn:long> 5 ; <urn:bikes> 77 }")
        expect(marker(page, "far")).to_be_in_viewport()
        page.locator(".earth").press("-")
        post_update(broker, "INSERT DATA { <urn:south> <urn:lat> -50 ; <urn:long> 5 ; <urn:bikes> 88 }")
        expect(page.locator(".map-legend")).to_contain_text("88")
        expect(marker(page, "south")).to_have_count(0)


def test_floor_plan_is_labeled_and_colored_by_the_limits_from_the_editor(browser, empty_broker):
    load_rooms(empty_broker)
    with open_page(browser, empty_broker.http, store_map(empty_broker, ROOMS_QUERY)) as page:
        expect(page.locator(".earth .area")).to_have_count(len(ROOMS))  # these coordinates could be degrees
        choose_action(page, "Actions for Places", "Edit")
        page.get_by_label("Coordinates").select_option("plan")
        page.get_by_label("Warn above").fill("1000")
        save_dialog(page)
        expect(page.locator(".plan .area")).to_have_count(len(ROOMS))
        expect(page.locator(".land, .map-notice")).to_have_count(0)
        for name in ROOMS:
            expect(page.locator(".label", has_text=name)).to_be_visible()
        expect(markers(page).filter(has_text="▲")).to_have_text("▲1,240")
        expect(page.locator(".map-legend .ramp + span")).to_have_text("1,000")
        (room,) = read_boxes(page.locator(".area.high"))
        assert room["width"] / room["height"] == pytest.approx(9 / 7, rel=0.03)
        assert marker(page, "Library").bounding_box()["y"] < marker(page, "Reception").bounding_box()["y"]
        page.locator(".area.high").click(position={"x": 10, "y": 10})
        expect(popup(page).get_by_role("link")).to_have_text("Meeting room")
        post_update(empty_broker, build_replacing_update("room:5", "co2", 500))
        expect(page.locator(".area.high")).to_have_count(0)
        assert len(save_csv(page, "Places")) == 1 + len(ROOMS)


def test_map_and_plan_on_one_dashboard_pass_the_audit(browser, broker, axe):
    load_stations(broker, 266, 17)
    load_rooms(broker, "<urn:floor> ")
    tiles = [
        {"title": "Bike stations", "sparql": STATIONS_QUERY, "options": {"warnBelow": 1}},
        {"title": "First floor", "sparql": ROOMS_QUERY, "options": {"warnAbove": 1000, "unit": "ppm"}},
    ]
    dashboard = {"title": "Maps", "tiles": [{**tile, "view": "map", "height": 6} for tile in tiles]}
    post_update(broker, build_storing_update("maps", dashboard))
    with open_page(browser, broker.http, "dashboards?stored=maps") as page:
        expect(page.locator(".plan .label", has_text="Kitchen")).to_be_visible()
        expect(marker(page, "Station").first).to_be_visible()
        save_screenshots(page, "maps", clip=page.locator(".tile-grid").bounding_box())
        audit_on_desktop_and_phone(page, axe, "map-dashboard")


@pytest.mark.parametrize(
    ("variables", "rows", "kind"),
    [
        ("?x ?y", "(1 2) (3 4)", "plan"),
        ("?shape", f"({wkt('<urn:floor> POINT(1 2)')}) ({wkt('<urn:floor> POINT(3 4)')})", "plan"),
        ("?shape", f"({wkt('POINT(597000 6643000)')}) ({wkt('POINT(598000 6644000)')})", "plan"),
        ("?shape", f"({wkt('POINT(1 2)')}) ({wkt('POINT(3 4)')})", "earth"),
        ("?lat ?long ?x ?y", '("1" "2" 0 0) (3 4 0 0)', "earth"),
        ("?lat ?long ?area", f"(1 2 {wkt('LINESTRING(0 0, 1 1)')}) (UNDEF 4 {wkt('LINESTRING(0 0, 1 1)')})", "earth"),
    ],
)
def test_plan_is_recognized_by_columns_reference_system_or_range(page, variables, rows, kind):
    show_map(page, f"SELECT * {{ VALUES ({variables}) {{ {rows} }} }}")
    expect(page.locator(f"{PANEL} .{kind} .mark")).to_have_count(2)


def test_shapes_are_drawn_and_unreadable_ones_are_counted_by_reason(page):
    line = f"""'{{"type": "LineString", "coordinates": [[0, 9], [9, 9]]}}'^^<{GEO}geoJSONLiteral>"""
    texts = [
        "GEOMETRYCOLLECTION(POINT(9 0), POLYGON((0 0, 5 0, 5 5, 0 0)))",
        "POLYGON((0 0, 5",
        "POINT(1 2",
        "CIRCULARSTRING(0 0, 1 1, 2 0)",
        "<urn:floor> POINT(1 1)",
    ]
    show_map(page, f"SELECT * {{ VALUES ?shape {{ {line} {' '.join(map(wkt, texts))} UNDEF }} }}")
    expect(markers(page)).to_have_count(3)
    expect(page.locator(f"{PANEL} path:is(.area, .line)")).to_have_count(2)
    note = page.locator(f"{PANEL} .drawing-note").inner_text()
    assert re.findall(r"(\d+) row", note) == ["2", "1", "1", "1"]
    assert "CIRCULARSTRING" in note


def test_markup_stays_text_in_labels_popups_and_the_legend(browser, empty_broker):
    markup = "<img src=x>"
    post_update(empty_broker, f'INSERT DATA {{ <urn:a> {LABEL} "{markup}" }}')
    sparql = 'SELECT * { VALUES (?a ?note ?v ?lat ?long) { (<urn:a> "<b>note</b>" 1 2 3) } }'
    with open_page(browser, empty_broker.http, store_map(empty_broker, sparql, unit="<i>u</i>")) as page:
        expect(page.locator(".marker > .label")).to_have_text(markup)
        expect(page.locator(".map-legend")).to_contain_text("<i>u</i>")
        markers(page).click()
        expect(popup(page).get_by_role("link")).to_have_text(markup)
        expect(popup(page).locator("dd")).to_have_text(["<b>note</b>", "1 <i>u</i>"])
        expect(page.locator(".map-view :is(img, b, i)")).to_have_count(0)


def test_places_without_a_value_do_not_move_markers_and_outlines_are_not_counted(browser, broker):
    query = f"""SELECT * {{ VALUES (?name ?where ?bikes) {{
        ("Center" {wkt("POLYGON((0 0, 10 0, 10 10, 0 10, 0 0))")} UNDEF) ("Empty" {wkt("POINT(5.1 5.3)")} 0)
        ("Planned" {wkt("POINT(7.9 5)")} UNDEF) ("Full" {wkt("POINT(8 5.3)")} 9) }} }}"""
    with open_page(browser, broker.http, store_map(broker, query, warnBelow="1")) as page:
        expect(markers(page)).to_have_text(["▼0", "9"])
        empty, full = read_boxes(markers(page))
        assert empty["y"] == full["y"]


def test_dots_show_each_place_and_the_viewer_can_switch_to_values(browser, broker):
    load_stations(broker, 25, 5)
    with open_page(browser, broker.http, store_map(broker, STATIONS_QUERY, warnBelow="1", markers="dots")) as page:
        expect(markers(page)).to_have_count(25)
        expect(markers(page).filter(has_text="▼")).to_have_count(5)
        marker(page, "Station 0,").click()
        expect(popup(page).locator("dd")).to_have_text("0")
        click_button(page, "Dots")
        expect(page.locator(".marker > .several").first).to_be_visible()


def test_map_of_a_resource_with_many_related_values_fits_the_window(browser, empty_broker):
    values = "a <urn:Sensor> ; <urn:co2> 500 ; <urn:pupils> 90"
    schools = " ".join(f"<urn:school:{number}> <urn:in> <urn:district> ; {values} ." for number in range(30))
    outline = wkt("POLYGON((0 0, 1 0, 1 1, 0 0))")
    post_update(empty_broker, f"INSERT DATA {{ {schools} <urn:district> <{GEO}asWKT> {outline} }}")
    with open_page(browser, empty_broker.http, "data?thing=urn:district") as page:
        expect(page.locator(".linked-sensors li").nth(20)).to_be_visible()
        expect(page.locator(".resource-place")).to_be_in_viewport(ratio=1)


def test_legend_reaches_a_value_that_its_own_limit_allows(browser, broker):
    rows = "('hall' 0 0 18 UNDEF) ('attic' 10 0 33 UNDEF) ('sauna' 20 5 80 95)"
    sparql = f"SELECT * {{ VALUES (?room ?x ?y ?value ?warnAbove) {{ {rows} }} }}"
    with open_page(browser, broker.http, store_map(broker, sparql, warnAbove="30")) as page:
        expect(page.locator(".map-legend .entry").first.locator("span")).to_have_text(["value", "18", "", "80"])
        expect(page.locator(".marker > .high")).to_have_text([re.compile("33")])
        save_screenshots(page, "map-own-limit")


def test_text_of_markers_is_legible_on_a_phone(browser, broker):
    load_stations(broker, 300, 17)
    route = store_map(broker, STATIONS_QUERY, warnBelow="1")
    with open_page(browser, broker.http, route, viewport={"width": 375, "height": 720}) as page:
        expect(markers(page).locator(".total").first).to_be_visible()
        read_sizes = "nodes => nodes.map(node => parseFloat(getComputedStyle(node).fontSize))"
        assert min(page.locator(".mark, .mark *").evaluate_all(read_sizes)) >= 12
        save_screenshots(page, "map-markers-phone")
        assert not any(overlap(a, b) for a, b in combinations(read_boxes(markers(page)), 2))
