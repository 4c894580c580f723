"""How smooth it stays: a hundred thousand rows, and a hundred notifications a second."""

from __future__ import annotations

import threading
import time

import httpx
from playwright.sync_api import expect
from support.pages import SHEET, ask, chromium, opened

ROWS = 100_000
RATE = 100
SECONDS = 4
MEASURE = """seconds => new Promise(resolve => {
    const found = [];
    let last = performance.now();
    const end = last + seconds * 1000;
    const step = now => {
        found.push(now - last);
        last = now;
        if (now < end) requestAnimationFrame(step); else resolve(found.slice(1));
    };
    requestAnimationFrame(step);
})"""


def sent(client, number):
    """One row goes, another comes."""
    text = f"DELETE DATA {{ <urn:r> <urn:frames> {number} }} ; INSERT DATA {{ <urn:r> <urn:frames> {ROWS + number} }}"
    client.post(
        "/update", content=text, headers={"Content-Type": "application/sparql-update"}
    ).raise_for_status()


def publish(broker, done):
    """A hundred updates a second, as even as it can be."""
    with httpx.Client(base_url=broker.http) as client:
        begin = time.perf_counter()
        for number in range(RATE * SECONDS):
            time.sleep(max(0.0, begin + number / RATE - time.perf_counter()))
            sent(client, number)
        done.append(time.perf_counter() - begin)


def test_frames_come_while_notifications_do(broker):
    """Print the times between frames, at rest and under notifications."""
    values = " ".join(f"<urn:r> <urn:frames> {number} ." for number in range(ROWS))
    load = httpx.post(f"{broker.http}/update", data={"update": f"INSERT DATA {{ {values} }}"}, timeout=60)
    load.raise_for_status()
    with chromium() as browser, opened(browser, broker.http, "query") as page:
        ask(page, "SELECT ?value { <urn:r> <urn:frames> ?value }", "Follow")
        size = page.locator(f"{SHEET} .size")
        expect(size).to_have_text(f"{ROWS} rows", timeout=60_000)
        idle = sorted(page.evaluate(MEASURE, 2))
        took: list[float] = []
        publisher = threading.Thread(target=publish, args=(broker, took))
        publisher.start()
        frames = sorted(page.evaluate(MEASURE, SECONDS))
        publisher.join()
        expect(page.locator(f"{SHEET} .log li").first).to_contain_text(f"#{RATE * SECONDS} ")
        expect(size).to_have_text(f"{ROWS} rows")
        assert page.locator(f"{SHEET} .grid tr").count() < 60
    median, most = frames[len(frames) // 2], frames[int(len(frames) * 0.95)]
    print(f"frames {len(frames)}, median {median:.1f} ms, 95% {most:.1f} ms, longest {frames[-1]:.1f} ms")
    print(f"at rest: median {idle[len(idle) // 2]:.1f} ms; {RATE * SECONDS / took[0]:.0f} updates a second")
