"""The main path of the web interface in Firefox, and in WebKit, which is the engine of Safari."""

from __future__ import annotations

import re

import pytest
from browser.actions import PANEL, post_update
from browser.dashboards import build_storing_update, select_values
from browser.webdrivers import firefox, webkit
from selenium.webdriver import ActionChains, Keys
from support.checkout import ROOT
from support.secured import SecuredBroker

pytestmark = [
    pytest.mark.interop,
    # Selenium's own class for WebKitGTK causes this warning.
    pytest.mark.filterwarnings("ignore:setting remote_server_addr:DeprecationWarning"),
]

ROWS = "tbody tr:not(.gap, .removed)"
CELLS = f"{ROWS} td"
QUERY = "SELECT ?room ?value { ?room <urn:temperature> ?value } ORDER BY ?value"
# WebKit has neither forced colors nor scroll anchoring to turn off, and knows `user-select` only with its prefix.
OPTIONAL_DECLARATIONS = {"forced-color-adjust: none", "overflow-anchor: none", "user-select: none"}
# Counts the pixels that have a hue, as a chart's lines do. Its axes and labels are gray.
COUNT_COLORED_PIXELS = """const [canvas] = arguments;
    const { data } = canvas.getContext("2d").getImageData(0, 0, canvas.width || 1, canvas.height || 1);
    return data.filter((red, at) => at % 4 === 0 && data[at + 3] > 200 && Math.abs(red - data[at + 2]) > 60).length"""


@pytest.fixture(scope="module", params=[firefox, webkit])
def shared_window(request, tmp_path_factory):
    with request.param(tmp_path_factory.mktemp("browser")) as window:
        yield window


@pytest.fixture
def window(shared_window, empty_broker):
    """Open the page of an empty broker. Any error in the console fails the test."""
    shared_window.open(empty_broker.http)
    yield shared_window
    errors = shared_window.take_console_errors()
    shared_window.driver.execute_script("localStorage.clear(); sessionStorage.clear()")
    shared_window.open("about:blank")
    assert errors == []


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    with SecuredBroker(tmp_path_factory.mktemp("secured")) as secured_broker:
        yield secured_broker


def add_room(broker, room, value):
    post_update(broker, f"INSERT DATA {{ <urn:{room}> <urn:temperature> {value} }}")


def subscribe(window):
    window.click("[role=tab]", "Query")
    window.set_editor_text(PANEL, QUERY)
    window.click(f"{PANEL} [role=switch]", "Live")
    window.expect_texts(f"{PANEL} .query-status", ["Live"])


def wait_for_chart(window, container):
    window.wait(
        lambda: window.driver.execute_script(COUNT_COLORED_PIXELS, window.find(f"{container} canvas")),
        "the chart has no line",
    )


def test_sample_draws_its_tiles_and_keeps_changing(window):
    window.click("button", "Start live sample")
    window.wait(lambda: len(window.find_all(".tile[data-state=live]")) == 7, "not all tiles are live")
    wait_for_chart(window, ".tile[aria-label^=Temperature]")
    window.find(".tile .land path")
    window.find(".tile .marker > .mark")
    window.find(f".tile {ROWS} a", "Lima wind")
    average = window.read_texts(".tile[aria-label=Average]")
    window.wait(lambda: window.read_texts(".tile[aria-label=Average]") != average, "the average does not change")
    window.click("[role=tab]", "Data")
    window.click("button", "Remove sample")
    window.find(".welcome")


def test_live_query_gets_an_added_row(window, broker):
    add_room(broker, "kitchen", 21.5)
    subscribe(window)
    window.expect_texts(f"{PANEL} {CELLS}", ["kitchen", "21.5"])
    add_room(broker, "cellar", 12.5)
    window.expect_texts(f"{PANEL} {CELLS}", ["cellar", "12.5", "kitchen", "21.5"])


def test_pinned_query_is_live_on_its_dashboard_after_a_reload(window, broker):
    add_room(broker, "kitchen", 21.5)
    subscribe(window)
    window.click(f"{PANEL} button", "Pin")
    window.click("dialog button", "Pin")
    window.click("#toast button", "Open dashboard")
    window.expect_texts(f".tile[data-state=live] {CELLS}", ["kitchen", "21.5"])
    window.reload()
    window.expect_texts(f".tile[data-state=live] {CELLS}", ["kitchen", "21.5"])
    add_room(broker, "attic", 30.5)
    window.expect_texts(f".tile[data-state=live] {CELLS}", ["kitchen", "21.5", "attic", "30.5"])


def test_csv_file_is_imported_and_charted(window, broker, tmp_path):
    path = tmp_path / "river.csv"
    path.write_text("time,depth\n2026-05-01T08:00:00Z,1.5\n2026-05-01T09:00:00Z,2.5\n", encoding="utf-8")
    window.find(".welcome")
    window.driver.find_element("id", "data-file").send_keys(str(path))
    window.click("button", "Import 2 readings")
    window.click("button", "View chart")
    wait_for_chart(window, PANEL)
    depths = "SELECT ?depth { ?reading <http://www.w3.org/ns/sosa/hasSimpleResult> ?depth } ORDER BY ?depth"
    assert [float(depth) for (depth,) in select_values(broker, depths)] == [1.5, 2.5]


def test_login_allows_a_live_query_and_lasts_until_the_logout(window, secured):
    assert secured.update("INSERT DATA { <urn:vault> <urn:temperature> 18.5 }").status_code == 200
    window.open(secured.running.https)
    window.find("input", "Client ID").send_keys("all")
    window.find("input", "Secret").send_keys(secured.secret("all"), Keys.ENTER)
    subscribe(window)
    window.expect_texts(f"{PANEL} {CELLS}", ["vault", "18.5"])
    window.reload()
    window.expect_texts(f"{PANEL} {CELLS}", ["vault", "18.5"])
    window.click("button", "Log out")
    window.expect_texts("#login-state", ["Logged out."])
    window.reload()
    window.find("input", "Client ID")
    assert window.find_all("[role=tab]", "Query") == []


def test_value_beyond_its_limit_fits_its_cell(window, broker):
    tile = {"sparql": "SELECT (30 AS ?value) {}", "view": "table", "options": {"unit": "°C", "warnAbove": "26"}}
    post_update(broker, build_storing_update("limit", {"title": "Limit", "tiles": [tile]}))
    window.driver.execute_script("location.hash = 'dashboards?stored=limit'")
    # Firefox cuts off a text that reaches into the padding.
    measure_overflow = """const [value] = arguments, cell = value.parentElement;
        const textEnd = cell.getBoundingClientRect().right - parseFloat(getComputedStyle(cell).paddingRight);
        return value.getBoundingClientRect().right - textEnd"""
    assert window.driver.execute_script(measure_overflow, window.find("td > .beyond-limit")) < 1


def test_syntax_error_is_underlined(window):
    window.click("[role=tab]", "Query")
    window.set_editor_text(PANEL, "SELECT oops")
    ActionChains(window.driver).key_down(Keys.CONTROL).send_keys(Keys.ENTER).key_up(Keys.CONTROL).perform()
    read_style = """const mark = arguments[0].shadowRoot.querySelector(".cm-error");
        return mark && [getComputedStyle(mark).textDecorationLine, getComputedStyle(mark).textDecorationStyle]"""
    style = window.wait(lambda: window.driver.execute_script(read_style, window.find(f"{PANEL} .editor")), "no mark")
    assert style == ["underline", "wavy"]


def test_browser_understands_the_style_sheets(window):
    paths = [path for path in (ROOT / "gates/web/page").glob("*/*.css") if path.parent.name != "vendor"]
    text = re.sub(r"/\*.*?\*/", "", "".join(path.read_text(encoding="utf-8") for path in paths), flags=re.DOTALL)
    blocks = re.findall(r"\{([^{}]*)\}", text)
    declarations = {declaration.strip() for block in blocks for declaration in block.split(";")} - {""}
    assert declarations > OPTIONAL_DECLARATIONS
    unknown = window.driver.execute_script("return arguments[0].filter(one => !CSS.supports(one))", list(declarations))
    assert set(unknown) <= OPTIONAL_DECLARATIONS


def test_last_instant_of_a_day_stays_in_that_day(window):
    window.click("[role=tab]", "Query")
    window.set_editor_text(PANEL, 'SELECT ("2026-05-01T23:59:59.9999999Z"^^xsd:dateTime AS ?end) {}')
    window.click(f"{PANEL} [role=switch]", "Live")
    window.expect_texts(f"{PANEL} {CELLS}", ["2026-05-01 23:59:59"])


def test_console_errors_are_noticed(window):
    window.find(".welcome")
    for script in (
        "document.body.setAttribute('style', 'color: red')",
        "setTimeout(() => null.property)",
        "Promise.reject(new Error('unhandled'))",
    ):
        window.driver.execute_script(script)
        window.wait(window.take_console_errors, f"no error for {script}")
