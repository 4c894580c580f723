"""The tracker's page, with its diagram of an overlay. Screenshots go to build/screenshots."""

from __future__ import annotations

import re
from contextlib import ExitStack

import httpx
import pytest
from browser.audit import find_violations, save_screenshots
from playwright.sync_api import expect
from support.aws_delays import REGIONS
from support.pages import open_page
from support.running_tracker import FakeNodes, RunningTracker
from support.secured import SecuredBroker
from support.waiting import wait_until

from triplewire.gates.relay.overlays.paths import find_shortest_routes
from triplewire.gates.relay.tracker.routes import get_web_page_assets

pytestmark = pytest.mark.slow
STABLE_OVERLAY_SETTINGS = (
    "tracker.heartbeat_s=60",
    "tracker.silent_s=600",
    "tracker.collect_s=0",
    "tracker.statuses_per_s=1000",
    "tracker.improve_s=0",
)
BAND_LIMITS_MS = (2, 10, 30, 60, 100)
VIEWPORT = {"width": 1280, "height": 800}
NODES = "svg.overlay g.node"
LINKS = "svg.overlay path.link"


def start_tracker(*settings):
    return RunningTracker.start(
        *(part for setting in (*STABLE_OVERLAY_SETTINGS, *settings) for part in ("--set", setting))
    )


@pytest.fixture(scope="module")
def tracker():
    """Start one tracker for the module. Tests that change an overlay use their own stream."""
    running = start_tracker()
    yield running
    assert running.stop() == 0


@pytest.fixture(scope="module")
def traffic_nodes(tracker):
    """Join 32 nodes, two in each region, to the stream `traffic`."""
    with FakeNodes(tracker.http, "traffic", 32) as nodes:
        nodes.settle()
        yield nodes


@pytest.fixture(scope="module")
def shared_page(browser, tracker):
    """Open the tracker's page once for the module."""
    with open_page(browser, tracker.http, viewport=VIEWPORT) as page:
        yield page


@pytest.fixture
def page(shared_page, traffic_nodes):
    """Reload the shared page with the stream `traffic` selected."""
    shared_page.evaluate("history.replaceState(null, '', '#traffic')")
    shared_page.reload()
    return shared_page


@pytest.fixture(scope="module")
def call(shared_page):
    """Return a function that evaluates a JavaScript expression, with one of the page's modules as `it`."""

    def evaluate(module, expression, *arguments):
        return shared_page.evaluate(
            (
                f"async arguments => {{ const it = await import('{get_web_page_assets().base_url_path}/{module}.js'); "
                f"return ({expression}) }}"
            ),
            list(arguments),
        )

    return evaluate


def poll_now(page):
    """Make the page poll without waiting for its timer, as when its browser tab becomes visible."""
    page.evaluate("document.dispatchEvent(new Event('visibilitychange'))")


def count_links_by_band(page):
    """Return the number of drawn links in each delay band."""
    classes = page.eval_on_selector_all(LINKS, "links => links.map(link => link.getAttribute('class'))")
    return [
        sum(f"b{number}" in class_list.split() for class_list in classes) for number in range(len(BAND_LIMITS_MS) + 1)
    ]


def fetch_topology(tracker, stream):
    """Fetch a stream's overlay from the tracker."""
    return httpx.get(f"{tracker.http}/topology/{stream}").raise_for_status().json()


def test_diagram_draws_every_node_link_and_region_that_the_tracker_reports(page, tracker):
    overlay = fetch_topology(tracker, "traffic")
    pairs = {
        frozenset((node_id, peer)): ms
        for node_id, node in overlay["nodes"].items()
        for peer, ms in node["neighbours"].items()
    }
    expected = [0] * (len(BAND_LIMITS_MS) + 1)
    for ms in pairs.values():
        expected[sum(ms > bound for bound in BAND_LIMITS_MS)] += 1
    expect(page.locator(NODES)).to_have_count(32)
    expect(page.locator(LINKS)).to_have_count(len(pairs))
    assert count_links_by_band(page) == expected
    assert sum(map(bool, expected)) >= 4, "the overlay must have links in several bands"
    expect(page.locator("svg.overlay .arcs text")).to_have_count(16)
    for region in REGIONS:
        expect(page.locator("svg.overlay .arcs text", has_text=region)).to_be_visible()
    cards = page.locator(".cards div")
    expect(cards.filter(has_text="Nodes")).to_have_text("Nodes32")
    expect(cards.filter(has_text="Links")).to_have_text(f"Links{len(pairs)}")
    expect(cards.filter(has_text="Mean delay")).to_have_text(re.compile(r"Mean delay\d+ ms"))
    expect(page.locator(f"{NODES}.publishes")).to_have_count(1)
    expect(page.locator("#collecting")).to_be_hidden()


def test_node_is_highlighted_by_pointer_and_keyboard(page, tracker):
    neighbors = fetch_topology(tracker, "traffic")["nodes"]["eu-west-1-a"]["neighbours"]
    node = page.locator(f'{NODES}[aria-label^="eu-west-1-a,"]')
    node.hover()
    details = page.get_by_role("region", name="Node details")
    expect(details.get_by_role("heading", name="eu-west-1-a")).to_be_visible()
    expect(page.locator(f"{LINKS}.highlighted")).to_have_count(len(neighbors))
    expect(details.get_by_role("listitem")).to_have_count(len(neighbors))
    for name in neighbors:
        expect(details).to_contain_text(name)
    expect(details).to_contain_text(re.compile(r"Mean path delay\d+ ms"))
    page.mouse.move(0, 0)
    expect(page.locator(f"{LINKS}.highlighted")).to_have_count(0)
    first = page.locator(f'{NODES}[tabindex="0"]')
    expect(first).to_have_count(1)
    first.focus()
    name = first.get_attribute("aria-label")
    page.keyboard.press("ArrowRight")
    focused = page.locator(f"{NODES}:focus")
    expect(focused).not_to_have_attribute("aria-label", name)
    page.keyboard.press("Enter")
    expect(focused).to_have_attribute("aria-pressed", "true")
    page.get_by_label("Stream").focus()
    expect(page.locator(f"{NODES}.highlighted")).to_have_count(1)
    page.locator(f'{NODES}[tabindex="0"]').focus()
    page.keyboard.press("Escape")
    expect(page.locator(f'{NODES}[aria-pressed="true"]')).to_have_count(0)


def test_node_table_lists_every_node_with_its_neighbors(page, tracker):
    overlay = fetch_topology(tracker, "traffic")["nodes"]
    page.get_by_text("Show as a table").click()
    table = page.get_by_role("table", name="Nodes")
    expect(table).to_have_attribute("aria-rowcount", "33")
    row = table.get_by_role("row").filter(has=page.get_by_role("cell", name="ap-northeast-1-a", exact=True))
    for name in overlay["ap-northeast-1-a"]["neighbours"]:
        expect(row).to_contain_text(name)


def test_diagram_updates_and_keeps_the_focus_when_a_node_leaves(browser, tracker):
    with FakeNodes(tracker.http, "following", 8, letters="x") as nodes:
        nodes.settle()
        with open_page(browser, tracker.http, "following", viewport=VIEWPORT) as page:
            expect(page.locator(NODES)).to_have_count(8)
            staying, leaving = (
                page.locator(f'{NODES}[aria-label^="{name},"]') for name in ("us-east-1-x", "eu-west-1-x")
            )
            staying.focus()
            page.keyboard.press("Enter")
            nodes.leave("eu-west-1-x")
            expect(leaving).to_have_count(0)
            expect(page.locator(NODES)).to_have_count(7)
            expect(page.locator("svg.overlay .arcs text", has_text="eu-west-1")).to_have_count(0)
            expect(page.locator(LINKS)).to_have_count(sum(map(len, nodes.links().values())) // 2)
            expect(staying).to_be_focused()
            expect(staying).to_have_attribute("aria-pressed", "true")
            expect(page.locator("#live")).to_have_text("following: 7 nodes")


def test_selecting_a_stream_updates_the_diagram_and_the_url(page, tracker):
    with FakeNodes(tracker.http, "another", 3, letters="y") as nodes:
        nodes.settle()
        poll_now(page)
        expect(page.locator(NODES)).to_have_count(32)
        page.get_by_label("Stream").select_option("another")
        expect(page.locator(NODES)).to_have_count(3)
        assert page.url.endswith("#another")


def test_page_of_a_new_tracker_shows_no_streams_and_then_nodes_with_an_unknown_delay(browser):
    """While the tracker collects the relays' links, the delay is unknown and must not be shown as 0."""
    running = start_tracker("tracker.collect_s=3600")
    try:
        with open_page(browser, running.http, viewport=VIEWPORT) as page:
            expect(page.locator("#no-streams")).to_be_visible()
            expect(page.get_by_label("Stream")).to_be_hidden()
            with FakeNodes(running.http, "young", 3) as nodes:
                nodes.settle()
                poll_now(page)
                expect(page.locator(NODES)).to_have_count(3)
                expect(page.locator("#no-streams")).to_be_hidden()
                expect(page.locator("#collecting")).to_be_visible()
                expect(page.locator(".cards div").filter(has_text="Mean delay")).to_have_text("Mean delay\u2013")
    finally:
        assert running.stop() == 0


def test_secured_tracker_shows_only_streams_that_the_token_permits(browser, tmp_path):
    issuer = "https://broker.example:8443"
    permissions = (
        '[clients.relay]\nscopes = ["subscribe"]\n[clients.reader]\nscopes = ["subscribe"]\nfollow = ["seen"]\n'
    )
    with SecuredBroker(tmp_path, f"security.issuer={issuer}", permissions=permissions) as broker:
        running = start_tracker(
            "security.enabled=true",
            f"security.provider={issuer}",
            f"security.provider_jwks={broker.running.https}/oauth/jwks",
            f"security.provider_ca={broker.authority.ca}",
            f"security.permissions={broker.permissions}",
        )
        headers = broker.headers("relay")
        try:
            with ExitStack() as stack:
                for stream, letters in (("seen", "v"), ("secret", "w")):
                    stack.enter_context(FakeNodes(running.http, stream, 4, letters=letters, headers=headers)).settle()
                console_error = "Failed to load resource"
                page = stack.enter_context(
                    open_page(browser, running.http, viewport=VIEWPORT, expected=(console_error,))
                )
                form = page.get_by_role("form", name="Token")
                expect(form).to_be_visible()
                expect(page.locator("#state")).to_contain_text("no token")
                expect(page.locator(NODES)).to_have_count(0)
                form.get_by_label("Token").fill("no token at all")
                form.get_by_role("button", name="Use token").click()
                expect(form).to_contain_text("not a bearer token")
                form.get_by_label("Token").fill(broker.token("reader"))
                form.get_by_role("button", name="Use token").click()
                expect(page.locator(NODES)).to_have_count(4)
                expect(page.get_by_label("Stream").locator("option")).to_have_text(["seen"])
                assert page.evaluate("Object.keys(localStorage).length + Object.keys(sessionStorage).length") == 0
                assert page.context.cookies() == []
                form.get_by_role("button", name="Log out").click()
                expect(page.locator("svg.overlay")).to_be_hidden()
        finally:
            assert running.stop() == 0


def test_page_stops_polling_the_tracker_while_its_browser_tab_is_hidden(page, tracker):
    expect(page.locator(NODES)).to_have_count(32)
    requested_urls = []
    page.on("request", lambda request: requested_urls.append(request.url))
    # The page looks at `document.hidden` once in each round of polling.
    page.evaluate(
        """() => {
          Object.assign(window, { isHidden: true, rounds: 0 });
          Object.defineProperty(document, "hidden", { get: () => { rounds += 1; return isHidden; } });
        }"""
    )
    wait_until(lambda: page.evaluate("rounds") >= 1)  # earlier requests are over
    requested_urls.clear()
    wait_until(lambda: page.evaluate("rounds") >= 2)
    assert requested_urls == []
    with page.expect_request(f"{tracker.http}/topology/traffic"):
        page.evaluate("isHidden = false; document.dispatchEvent(new Event('visibilitychange')); isHidden = true")


def test_diagram_of_a_large_network_merges_the_nodes_of_each_region_into_one(call):
    graph = call(
        "overlay_graph",
        "it.buildGraph(arguments[0], 3)",
        {
            "nodes": {
                "a": {"region": "x", "consumers": 1, "neighbours": {"c": 10, "b": 0.1}},
                "b": {"region": "x", "consumers": 2, "neighbours": {"d": 30, "a": 0.1}},
                "c": {"region": "y", "consumers": 4, "neighbours": {"a": 10, "d": 0.1}},
                "d": {"region": "y", "consumers": 8, "neighbours": {"b": 30, "c": 0.1, "gone": 5, "d": 1}},
            }
        },
    )
    assert graph["isGrouped"] is True
    assert graph["total"] == {"nodes": 4, "links": 4, "consumers": 15}
    assert [(node["id"], node["count"], node["consumers"]) for node in graph["nodes"]] == [
        ("x", 2, 3),
        ("y", 2, 12),
    ]
    assert [(link["from"], link["to"], link["count"], link["delayMs"]) for link in graph["links"]] == [
        ("x", "y", 2, 20)
    ]


def test_diagram_merges_the_smallest_regions_when_there_are_more_than_256(call):
    """Relays choose their region names, and laying out thousands would take too long."""
    topology = {
        "nodes": {
            f"n{number}": {
                "region": f"r{min(number, 2000 - number):04}" if number < 1990 else "large",
                "consumers": 1,
                "neighbours": {f"n{(number + 1) % 2000}": 5},
            }
            for number in range(2000)
        }
    }
    layout_module = f"(await import('{get_web_page_assets().base_url_path}/overlay_layout.js'))"
    summary = call(
        "overlay_graph",
        f"""await (async graph => {{
          {layout_module}.orderRegions(graph.nodes, graph.links);
          return [graph.nodes.map(node => [node.region, node.count]), graph.total];
        }})(it.buildGraph(arguments[0]))""",
        topology,
    )
    counts, total = dict(summary[0]), summary[1]
    assert len(summary[0]) == 256
    assert sum(counts.values()) == 2000 == total["consumers"]
    assert counts["large"] == 10
    assert counts["other regions"] >= 1000


def test_page_computes_the_same_mean_shortest_path_delay_as_the_python_tracker(call, tracker, traffic_nodes):
    overlay = fetch_topology(tracker, "traffic")
    nodes = overlay["nodes"]
    for source in ("eu-west-1-a", "sa-east-1-b"):
        routes = find_shortest_routes(
            lambda node: nodes[node]["neighbours"], lambda a, b: nodes[a]["neighbours"][b], source
        )
        others = [route.delay_ms for node, route in routes.items() if node != source]
        mean = call("overlay_graph", "it.meanPathDelay(it.buildGraph(arguments[0]), arguments[1])", overlay, source)
        assert mean == pytest.approx(sum(others) / len(others))


def test_region_order_in_the_diagram_ignores_node_order_and_keeps_a_previous_order(call, tracker, traffic_nodes):
    overlay = fetch_topology(tracker, "traffic")
    nodes = overlay["nodes"]
    reversed_overlay = overlay | {"nodes": dict(reversed(nodes.items()))}
    order = (
        "(graph => it.orderRegions(graph.nodes, "
        "graph.links))((await import('./overlay_graph.js')).buildGraph(arguments[0]))"
    )
    order = order.replace("./", f"{get_web_page_assets().base_url_path}/")
    regions = call("overlay_layout", order, overlay)
    assert sorted(regions) == sorted(REGIONS)
    assert call("overlay_layout", order, reversed_overlay) == regions
    stable_order = call(
        "overlay_layout", "it.orderRegions([{ region: 'a', id: 1 }, { region: 'b', id: 2 }], [], ['b', 'a'])"
    )
    assert stable_order == ["b", "a"]


def test_regions_are_ordered_around_the_diagram_to_minimize_total_delay_between_neighbors(call):
    positions = {"h": 0, "c": 10, "f": 25, "a": 31, "e": 60, "b": 64, "g": 90, "d": 95}
    nodes = [{"id": name, "region": name} for name in positions]
    links = [
        {"from": start, "to": end, "delayMs": abs(positions[start] - positions[end])}
        for start in positions
        for end in positions
        if start < end
    ]
    tour = call("overlay_layout", "it.orderRegions(arguments[0], arguments[1])", nodes, links)
    length = sum(abs(positions[start] - positions[end]) for start, end in zip(tour, [*tour[1:], tour[0]], strict=True))
    assert length == 2 * 95, "the shortest tour runs to the end of the line and back"


@pytest.mark.parametrize(("regions", "count"), [(3, 6), (16, 32), (40, 120), (16, 300), (1, 1)])
def test_region_labels_fit_inside_the_diagram(call, regions, count):
    topology = {
        "nodes": {f"n{n}": {"region": f"WWWW-of-WWWWW-{n % regions:02}", "neighbours": {}} for n in range(count)}
    }
    graph = f"(await import('{get_web_page_assets().base_url_path}/overlay_graph.js')).buildGraph(arguments[0])"
    outside = call(
        "overlay_diagram",
        f"""(graph => {{
          const diagram = new it.OverlayDiagram(() => {{}});
          document.querySelector("main").prepend(diagram.element);
          diagram.show(graph);
          const box = diagram.element.viewBox.baseVal;
          const outside = [...diagram.element.querySelectorAll("text")].map(text => text.getBoundingClientRect());
          const frame = diagram.element.getBoundingClientRect();
          diagram.element.remove();
          return [box.width > 0, outside.length, outside.filter(name => name.left < frame.left - 1
            || name.right > frame.right + 1
            || name.top < frame.top - 1 || name.bottom > frame.bottom + 1).length];
        }})({graph})""",
        topology,
    )
    assert outside == [True, regions, 0]


def test_tracker_page_has_no_accessibility_violations(page, axe):
    expect(page.locator(NODES)).to_have_count(32)
    save_screenshots(page, "overlay", animations="disabled")
    page.locator(f'{NODES}[aria-label^="eu-west-1-a,"]').click()
    page.get_by_text("Show as a table").click()
    page.mouse.move(0, 0)
    assert find_violations(page, axe) == []
