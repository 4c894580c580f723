"""Time of the web page's search in a million triples, and the broker's CPU time for it.

`TRIPLEWIRE_BENCH_BASELINE` may name the `triplewire` script of another installation, whose page is then measured too.
"""

from __future__ import annotations

import time
from contextlib import ExitStack
from random import Random
from statistics import median

import pytest
from bench.measured_broker import start_brokers
from playwright.sync_api import expect
from support.benchmarks import BenchmarkTable
from support.pages import chromium, open_page

RESOURCE_COUNT = 200_000  # with five triples each
BATCH_SIZE = 20_000
SYLLABLES = ["ba", "ke", "lo", "mü", "na", "ré", "si", "to", "ur", "vå", "che", "dor"]
RARE_LABEL = "Aarhus observatory"
TEXTS = ["aarhus", "observatory aarhus", "bake"]  # the last matches thousands of labels
ROUND_COUNT = 3
KEY_INTERVAL_MS = 400  # so slow that each key starts a search
TIMEOUT_MS = 300_000
# Resolves to the time from the first request of a search to its first row.
TIME_FIRST_ROW = """text => new Promise(resolve => {
    const input = document.querySelector("[aria-label='Search data']");
    const body = document.querySelector(".search-results tbody");
    const originalFetch = fetch;
    let startedAt;
    window.fetch = (...parameters) => {
        startedAt = performance.now();
        window.fetch = originalFetch;
        return fetch(...parameters);
    };
    new MutationObserver((_, observer) => {
        if (body.rows.length === 0) return;
        observer.disconnect();
        resolve(performance.now() - startedAt);
    }).observe(body, { childList: true });
    input.value = text;
    input.dispatchEvent(new Event("input"));
})"""


def load_resources(broker):
    rng = Random(0)

    def draw_words(count):
        return " ".join("".join(rng.choices(SYLLABLES, k=3)).title() for _ in range(count))

    for start in range(0, RESOURCE_COUNT, BATCH_SIZE):
        resources = (
            f"""<http://example.org/place/p{number}> a <http://example.org/Place> ;
            <http://www.w3.org/2000/01/rdf-schema#label> "{draw_words(2)}"@en ; <urn:note> "{draw_words(10)}" ;
            <urn:height> {number} ; <urn:near> <http://example.org/place/p{number // 2}> ."""
            for number in range(start, start + BATCH_SIZE)
        )
        broker.load_turtle("\n".join(resources).encode())
    broker.update(f"INSERT DATA {{ <urn:rare> rdfs:label '{RARE_LABEL}' }}")


def wait_for_end(page):
    expect(page.locator(".search-results output")).not_to_contain_text("Searching", timeout=TIMEOUT_MS)


def measure_search(broker, page, text):
    """Return the time to the first row, the CPU time of the label query, and both times for the whole search, in ms."""
    start_cpu_ms, started_at = broker.read_cpu_ms_when_idle(), time.perf_counter()
    with page.expect_request(lambda request: "LIMIT 5000" in (request.post_data or "")) as label_request:
        first_row_ms = page.evaluate(TIME_FIRST_ROW, text)
    wait_for_end(page)
    whole_ms = (time.perf_counter() - started_at) * 1000
    end_cpu_ms = broker.read_cpu_ms_when_idle()
    broker.query(label_request.value.post_data)
    return first_row_ms, broker.read_cpu_ms_when_idle() - end_cpu_ms, whole_ms, end_cpu_ms - start_cpu_ms


def measure_abandoned_typing(broker, page):
    """Type a text slowly and delete it. Return the broker's CPU time per key, and its time to become idle, in ms."""
    start_cpu_ms = broker.read_cpu_ms_when_idle()
    field = page.get_by_label("Search data")
    field.fill("")
    field.press_sequentially(RARE_LABEL, delay=KEY_INTERVAL_MS)
    field.fill("")
    cleared_at = time.perf_counter()
    cpu_ms = broker.read_cpu_ms_when_idle() - start_cpu_ms
    return cpu_ms / len(RARE_LABEL), (time.perf_counter() - cleared_at) * 1000


@pytest.mark.timeout(1800)
def test_reports_the_time_of_a_search_in_a_million_triples():
    searches = BenchmarkTable("Median, ms", "text", "broker", "first row", "CPU of labels", "end", "CPU in all")
    typing = BenchmarkTable("Abandoned typing, ms", "broker", "CPU per key", "until idle")
    with start_brokers() as brokers, chromium() as browser, ExitStack() as stack:
        pages = {}
        for broker in brokers:
            load_resources(broker)
            pages[broker] = stack.enter_context(open_page(browser, broker.url, "data"))
            expect(pages[broker].get_by_role("table", name="Classes")).to_be_visible(timeout=TIMEOUT_MS)
        for text in TEXTS:
            rounds = [
                {broker: measure_search(broker, pages[broker], text) for broker in brokers} for _ in range(ROUND_COUNT)
            ]
            for broker in brokers:
                columns = zip(*(times[broker] for times in rounds), strict=True)
                searches.add(text, broker.name, *map(median, columns))
        for broker in brokers:
            typing.add(broker.name, *measure_abandoned_typing(broker, pages[broker]))
    searches.print()
    typing.print()
