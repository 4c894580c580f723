"""CPU time of a search as you type: each key cancels the previous subscription, on 35,000 concepts in nine graphs."""

from __future__ import annotations

import asyncio
import string
from contextlib import closing
from random import Random
from statistics import median

import pytest
from bench.measured_broker import MeasuredBroker
from support.benchmarks import BenchmarkTable

from triplewire.clients import connect

PREFIX = "PREFIX skos: <http://www.w3.org/2004/02/skos/core#> "
SEARCH = f"""{PREFIX} SELECT ?concept ?label {{
    ?concept a skos:Concept; skos:prefLabel ?label FILTER(CONTAINS(LCASE(?label), ?text))
}} ORDER BY ?label ?concept LIMIT 20"""
KEY_INTERVAL_S = 0.1
KEY_COUNT = 12
ROUND_COUNT = 5


def load_concepts(broker, rng, words):
    for graph in range(9):
        concepts = (
            f"<urn:{graph}:{number}> a skos:Concept; skos:prefLabel '{' '.join(rng.sample(words, 3))}'@en ."
            for number in range(3850)
        )
        broker.update(f"{PREFIX} INSERT DATA {{ GRAPH <urn:{graph}> {{ {' '.join(concepts)} }} }}")


async def search(app, text):
    async with app.live(SEARCH, text=text) as live:
        return live.rows


async def measure_typing_ms(broker, app, texts):
    before_ms = await asyncio.to_thread(broker.read_cpu_ms_when_idle)
    for text in texts[:-1]:
        abandoned = asyncio.create_task(search(app, text))
        await asyncio.sleep(KEY_INTERVAL_S)
        abandoned.cancel()
    assert len(await search(app, texts[-1])) == 20
    return await asyncio.to_thread(broker.read_cpu_ms_when_idle) - before_ms


@pytest.mark.timeout(600)
async def test_reports_the_cost_of_twelve_searches_of_which_eleven_are_abandoned():
    rng = Random(0)
    words = ["".join(rng.choices(string.ascii_lowercase, k=KEY_COUNT)) for _ in range(500)]
    arguments = ["--memory", "--set=sparql.union_default_graph=true"]
    single_ms, typed_ms = [], []
    with closing(MeasuredBroker("current", store_arguments=arguments)) as broker:
        load_concepts(broker, rng, words)
        async with connect(broker.url) as app:
            for _ in range(ROUND_COUNT):
                single_ms.append(await measure_typing_ms(broker, app, [words.pop()]))
                word = words.pop()
                typed_ms.append(await measure_typing_ms(broker, app, [word[: end + 1] for end in range(KEY_COUNT)]))
    table = BenchmarkTable("Median CPU time of the broker, ms", "one search", f"{KEY_COUNT} keys", "ratio")
    table.add(median(single_ms), median(typed_ms), median(typed_ms) / median(single_ms))
    table.print()
