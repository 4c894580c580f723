"""Speed and memory over a million value replacements, at the start and at the end.

Bare pyoxigraph does fewer replacements for comparison, since all of them would take hours.
"""

from __future__ import annotations

import os
import statistics
import threading
import time
from array import array
from pathlib import Path

import pyoxigraph
import pytest

from triplewire.broker.config import JournalConfig, LimitsConfig, SparqlConfig, StoreConfig
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.model import GraphStoreOperation, GraphStoreWrite, Update
from triplewire.broker.store.embedded import EmbeddedStore

REPLACEMENTS = int(os.environ.get("TRIPLEWIRE_REPLACEMENTS", "1000000"))
SENSORS = 1000
BACKGROUND_QUADS = int(os.environ.get("TRIPLEWIRE_OTHER_QUADS", "100000"))
BARE_REPLACEMENTS = 50_000
PREFIX = "PREFIX sosa: <http://www.w3.org/ns/sosa/> PREFIX : <http://example.org/> "
UPDATE_VALUE = (
    PREFIX + "DELETE {{ :o{sensor} sosa:hasSimpleResult ?old }} INSERT {{ :o{sensor} sosa:hasSimpleResult {value} }} "
    "WHERE {{ :o{sensor} a sosa:Observation . OPTIONAL {{ :o{sensor} sosa:hasSimpleResult ?old }} }}"
)


def background_data() -> str:
    return "\n".join(
        f'<http://example.org/x{i // 10}> <http://example.org/p{i % 10}> "{i}" .' for i in range(BACKGROUND_QUADS)
    )


def sensor_data() -> str:
    kind = "a <http://www.w3.org/ns/sosa/Observation>"
    return "\n".join(f"<http://example.org/o{sensor}> {kind} ." for sensor in range(SENSORS))


def resident_mb() -> float:
    return int(Path("/proc/self/statm").read_text(encoding="ascii").split()[1]) * 4 / 1024


def replacement(number: int) -> str:
    return UPDATE_VALUE.format(sensor=number % SENSORS, value=number)


@pytest.mark.parametrize("mode", ["memory", "memory+journal", "disk"])
def test_reports_latency_and_memory_over_a_million_updates_that_replace_a_value(mode, tmp_path):
    config = StoreConfig(
        data="" if mode == "memory" else str(tmp_path / "data"), engine="disk" if mode == "disk" else "memory"
    )
    dataset = open_dataset(config, JournalConfig())
    store = EmbeddedStore(dataset, SparqlConfig(), LimitsConfig())
    store.write_graph(GraphStoreWrite(GraphStoreOperation.MERGE, None, background_data()))
    store.apply_update(Update(f"INSERT DATA {{ {sensor_data()} }}"))
    stop = threading.Event()

    def run_maintenance() -> None:
        while not stop.wait(0.25):
            store.sync()
            store.run_maintenance()

    maintainer = threading.Thread(target=run_maintenance)
    maintainer.start()
    durations = array("d")  # a list would grow by more than the memory being measured
    sizes: list[float] = []
    for number in range(REPLACEMENTS):
        started_at = time.perf_counter()
        with dataset.store_lock:
            store.apply_update(Update(replacement(number)))
        durations.append(time.perf_counter() - started_at)
        if number % (REPLACEMENTS // 10) == REPLACEMENTS // 10 - 1:
            sizes.append(resident_mb())
    stop.set()
    maintainer.join()
    assert len(dataset.store) == BACKGROUND_QUADS + 2 * SENSORS
    first, last = (statistics.median(part) * 1e6 for part in (durations[:1000], durations[-1000:]))
    ordered = sorted(durations)
    tenth = len(durations) // 10
    medians = [statistics.median(durations[at : at + tenth]) * 1e6 for at in range(0, 10 * tenth, tenth)]
    print(
        f"\n{mode}: {REPLACEMENTS} replacements in {sum(durations):.0f} s, median of the first 1,000 {first:.0f} "
        "us, of the "
        f"last {last:.0f} us, ratio {last / first:.2f}; p99 {ordered[-len(durations) // 100] * 1e6:.0f} us, longest "
        f"{ordered[-1] * 1e3:.0f} ms; {dataset.maintenance_stats.compaction_count} renewals, "
        f"{dataset.maintenance_stats.snapshot_count} snapshots; "
        f"MB {' '.join(f'{size:.0f}' for size in sizes)}; "
        f"medians of each tenth, us: {' '.join(f'{median:.0f}' for median in medians)}"
    )
    store.close()


@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_reports_latency_of_value_replacing_updates_in_oxigraph_without_the_broker(engine, tmp_path):
    store = pyoxigraph.Store() if engine == "memory" else pyoxigraph.Store(str(tmp_path / "bare"))
    store.load(background_data().encode(), format=pyoxigraph.RdfFormat.TURTLE)
    store.load(sensor_data().encode(), format=pyoxigraph.RdfFormat.TURTLE)
    durations = []
    for number in range(min(BARE_REPLACEMENTS, REPLACEMENTS)):
        started_at = time.perf_counter()
        store.update(replacement(number))
        durations.append(time.perf_counter() - started_at)
    first, last = (statistics.median(part) * 1e6 for part in (durations[:1000], durations[-1000:]))
    print(
        f"\nbare, {engine}: {len(durations)} replacements, first {first:.0f} us, last {last:.0f} us, {last / first:.2f}"
    )
    assert len(store) == BACKGROUND_QUADS + 2 * SENSORS
