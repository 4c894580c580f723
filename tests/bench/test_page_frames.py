"""Frame times of the web page with 100 notifications a second, in a table of 100,000 rows and a map of 10,000."""

from __future__ import annotations

import threading
import time

import httpx
from browser.actions import PANEL, result_cells, run_query
from browser.maps import STATIONS_QUERY, build_replacing_update, load_stations, markers, store_map
from playwright.sync_api import expect
from support.pages import chromium, open_page

ROWS = 100_000
PLACES = 10_000
RATE = 100
SECONDS = 4
MEASURE = """seconds => new Promise(resolve => {
    const intervals = [];
    let last = performance.now();
    const end = last + seconds * 1000;
    const step = now => {
        intervals.push(now - last);
        last = now;
        if (now < end) requestAnimationFrame(step); else resolve(intervals.slice(1));
    };
    requestAnimationFrame(step);
})"""


def replace_row(number):
    """Build an update that removes one row and adds another."""
    return f"DELETE DATA {{ <urn:r> <urn:frames> {number} }} ; INSERT DATA {{ <urn:r> <urn:frames> {ROWS + number} }}"


def change_station(number):
    """Build an update that gives a station another value. The last update sets the highest value."""
    value = 99 if number == RATE * SECONDS - 1 else number % 37
    return build_replacing_update(f"station:{number * 23 % PLACES}", "bikes", value)


def publish(broker, build_update, done):
    """Send RATE evenly spaced updates a second."""
    with httpx.Client(base_url=broker.http) as client:
        started_at = time.perf_counter()
        for number in range(RATE * SECONDS):
            time.sleep(max(0.0, started_at + number / RATE - time.perf_counter()))
            client.post("/update", data={"update": build_update(number)}).raise_for_status()
        done.append(time.perf_counter() - started_at)


def report_frames(page, broker, build_update):
    """Print the frame times at rest, and while updates arrive."""
    idle = sorted(page.evaluate(MEASURE, 2))
    durations: list[float] = []
    publisher = threading.Thread(target=publish, args=(broker, build_update, durations))
    publisher.start()
    frames = sorted(page.evaluate(MEASURE, SECONDS))
    publisher.join()
    median, p95 = frames[len(frames) // 2], frames[int(len(frames) * 0.95)]
    print(f"frames {len(frames)}, median {median:.1f} ms, 95% {p95:.1f} ms, longest {frames[-1]:.1f} ms")
    print(f"at rest: median {idle[len(idle) // 2]:.1f} ms; {RATE * SECONDS / durations[0]:.0f} updates a second")


def test_reports_browser_frame_times_with_100000_rows_and_100_notifications_per_second(broker):
    values = " ".join(f"<urn:r> <urn:frames> {number} ." for number in range(ROWS))
    load = httpx.post(f"{broker.http}/update", data={"update": f"INSERT DATA {{ {values} }}"}, timeout=60)
    load.raise_for_status()
    with chromium() as browser, open_page(browser, broker.http, "query") as page:
        run_query(page, "SELECT ?value { <urn:r> <urn:frames> ?value }", live=True)
        size = page.locator(f"{PANEL} .size")
        expect(size).to_have_text(f"{ROWS:,} rows", timeout=60_000)
        report_frames(page, broker, replace_row)
        expect(result_cells(page).first).to_have_text(str(ROWS + RATE * SECONDS - 1))
        expect(size).to_have_text(f"{ROWS:,} rows")
        assert page.locator(f"{PANEL} .grid tr").count() < 60


def test_reports_browser_frame_times_of_a_map_with_10000_places_and_100_changes_per_second(broker):
    load_stations(broker, PLACES, PLACES // 50)
    route = store_map(broker, STATIONS_QUERY, warnBelow="1")
    with chromium() as browser, open_page(browser, broker.http, route) as page:
        expect(markers(page).first).to_be_visible()
        report_frames(page, broker, change_station)
        expect(page.locator(".map-legend")).to_contain_text("to 99")
        zoom = "button => { const start = performance.now(); button.click(); return performance.now() - start; }"
        for _ in range(6):
            duration = page.get_by_role("button", name="Zoom in").evaluate(zoom)
            print(f"zooming in: {duration:.0f} ms, {markers(page).count()} markers")
