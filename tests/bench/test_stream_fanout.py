"""Stream fan-out to thousands of consumers, compared with other servers: the experiments of Ztreamy's paper.

It measures CPU time, delay and bytes per delivery, and memory per consumer. The other servers are nginx with nchan,
Faye, ZeroMQ and Mosquitto, if they are installed. Results are appended to build/bench/fanout.jsonl and plotted like the
paper's figures 3, 5 and 6. Environment variables, with their defaults:

    TRIPLEWIRE_CONSUMERS   list of consumer counts; 2000
    TRIPLEWIRE_ITEMS       events per measurement; 32
    TRIPLEWIRE_RATE        events per second, Poisson; 4
    TRIPLEWIRE_RATES       list of rates for 500 consumers (figure 6); none
    TRIPLEWIRE_WORKERS     processes per server; 0 means as many as the open-file limit requires
    TRIPLEWIRE_PEERS       list of servers; all
    TRIPLEWIRE_MODES       list of plain, window, deflate; all
"""

from __future__ import annotations

import os

import pytest
from bench.fanout import plots
from bench.fanout.peers import MODES, PEERS
from bench.fanout.runner import MAX_CONSUMERS_PER_PROCESS, RESULTS, Plan, measure
from support.benchmarks import BenchmarkTable


def env_list(name, default):
    """Read a comma-separated list from the environment."""
    return [each for each in os.environ.get(f"TRIPLEWIRE_{name}", default).split(",") if each]


CONSUMERS = [int(n) for n in env_list("CONSUMERS", "2000")]
ITEMS = int(os.environ.get("TRIPLEWIRE_ITEMS", "32"))
RATE = float(os.environ.get("TRIPLEWIRE_RATE", "4"))
RATES = [float(rate) for rate in env_list("RATES", "")]
WORKERS = int(os.environ.get("TRIPLEWIRE_WORKERS", "0"))
SELECTED_PEERS = [PEERS[name] for name in env_list("PEERS", ",".join(PEERS))]
SELECTED_MODES = [MODES[name] for name in env_list("MODES", ",".join(MODES))]
HEADINGS = (
    *("peer", "mode", "processes", "us/delivery", "to ours", "p50 ms", "p95 ms", "p99 ms", "KB each"),
    *(
        "B/delivery",
        "lost",
        "twice",
        "reordered",
        "orders",
        "generator us",
        "idle ms/s",
        "post p95 ms",
        "others' CPU s",
    ),
)

_MIN_CONSUMERS_FOR_NCHAN_TARGET = 2000

# The duration depends on the environment variables.
pytestmark = pytest.mark.timeout(0)


def processes_for(consumers):
    """Return enough processes to stay below the open-file limit, even if connections are distributed unevenly."""
    return WORKERS or (
        1 if consumers <= MAX_CONSUMERS_PER_PROCESS else -(-consumers // (MAX_CONSUMERS_PER_PROCESS - 2000))
    )


def plans(consumers, rate, items):
    """Yield the measurements that can run here, starting with Triplewire."""
    for peer in SELECTED_PEERS:
        if reason := peer.missing():
            print(f"\n   {peer.name}: {reason}")
            continue
        processes = processes_for(consumers) if peer.supports_workers else 1
        if consumers > processes * MAX_CONSUMERS_PER_PROCESS:
            print(f"\n   {peer.name}: one process, at most {MAX_CONSUMERS_PER_PROCESS} consumers")
            continue
        for mode in SELECTED_MODES:
            if mode in peer.modes:
                yield Plan(peer, mode, consumers, rate, items, processes)


def measure_all(consumers, rate, items):
    """Measure every server and mode, print the table, and return the records."""
    table = BenchmarkTable(f"{consumers} consumers, {items} items at {rate:g}/s", *HEADINGS)
    records = {}
    for plan in plans(consumers, rate, items):
        try:
            record = records[plan.peer.name, str(plan.mode)] = measure(plan)
        except (RuntimeError, TimeoutError) as error:
            if plan.peer is PEERS["triplewire"]:
                raise
            print(f"\n   {plan.peer.name}, {plan.mode}: {error}")
            continue
        ours = records.get(("triplewire", str(plan.mode)))
        table.add(
            *(record[name] for name in ("peer", "mode", "processes", "us_a_delivery")),
            record["us_a_delivery"] / ours["us_a_delivery"] if ours else None,
            *(record[name] for name in ("p50_ms", "p95_ms", "p99_ms", "kb_a_consumer", "bytes_a_delivery")),
            *(record[name] for name in ("lost", "twice", "reordered", "orders")),
            record["generator_cpu_s"] / max(1, record["deliveries"]) * 1e6,
            record["idle_ms_a_s"],
            *(record["publisher"]["post_p95_ms"], record["others_cpu_s"]),
        )
    table.print()
    return records


def delivery_faults(record):
    """Describe the lost, duplicate and reordered events in a record, and consumers that were cut off or disagree."""
    assert record["joined"] == record["consumers"], record["refused"]
    assert record["publisher"]["answered"] == record["items"], record["publisher"]
    expected_counts = {"lost": 0, "twice": 0, "reordered": 0, "cut": 0, "orders": 1}
    return [
        f"{record['peer']}, {record['mode']}: {record[what]} {what}"
        for what, count in expected_counts.items()
        if record[what] != count
    ]


def targets(records):
    """Yield the name, value and limit of each performance target.

    nchan is the reference only from 2,000 consumers on. With 500, the fixed cost per event is a fifth of the total, and
    the ratios are 1.0 to 1.1 without a window and 0.47 to 0.55 with one.
    """
    plain, window, deflate = (records.get(("triplewire", str(mode))) for mode in MODES.values())
    nchan = records.get(("nchan", str(MODES["plain"])))
    for record in (window, deflate):
        if record:
            yield f"{record['mode']}, median in ms", record["p50_ms"], 1000
    if plain and deflate:
        yield "compressed : plain", deflate["bytes_a_delivery"] / plain["bytes_a_delivery"], 0.15
    if nchan and nchan["consumers"] < _MIN_CONSUMERS_FOR_NCHAN_TARGET:
        return
    if plain and nchan:
        yield "at once : nchan", plain["us_a_delivery"] / nchan["us_a_delivery"], 1.0
    if window and nchan and window["rate"] >= 4:
        yield "with a window : nchan", window["us_a_delivery"] / nchan["us_a_delivery"], 0.5


def assert_targets(records):
    """Assert that Triplewire lost nothing and met every target."""
    ours = [record for (peer, _), record in records.items() if peer == "triplewire"]
    failures = [each for record in ours for each in delivery_faults(record)]
    failures += [f"{name}: {value:.4g} > {limit:.4g}" for name, value, limit in targets(records) if value > limit]
    assert not failures, failures


@pytest.fixture(scope="module", autouse=True)
def draw_plots():
    """Plot all recorded results after the tests."""
    yield
    for line in plots.draw(RESULTS):
        print(f"   {line}")


@pytest.mark.parametrize("consumers", CONSUMERS)
def test_fan_out_loses_no_events_and_meets_performance_targets_at_each_consumer_count(consumers):
    """Figures 3 and 5 of the paper."""
    assert_targets(measure_all(consumers, RATE, ITEMS))


@pytest.mark.parametrize("rate", RATES)
def test_fan_out_loses_no_events_and_meets_performance_targets_at_each_event_rate(rate):
    """Figure 6 of the paper."""
    assert_targets(measure_all(500, rate, max(20, int(ITEMS / RATE * rate))))
