"""Simulated delays of the tracker's overlays, with 16 to 2,048 nodes in 16 regions, compared with published figures.

The paper is "The Streamr Network: Performance and Scalability" (2020). Its algorithm and delay table reproduce its
links, duplicates and hops, and its delays up to 64 nodes. They do not reproduce its delays for large networks: 295 ms
at 2,048 nodes, against its 189. In a random graph that ignores regions, each doubling adds 27 ms, while the published
figures grow by 3. Those would follow if three times as many links stayed in their region as chance gives.

TRIPLEWIRE_PICTURES=1 also draws build/bench/overlay-delays.svg. The run takes two minutes on one processor.
"""

from __future__ import annotations

import os
import random
import statistics
import time
from collections import Counter
from pathlib import Path
from typing import NamedTuple

import pytest
from support.aws_delays import REGIONS
from support.benchmarks import BenchmarkTable
from support.overlay_simulation import (
    AwsRegionModel,
    CubeModel,
    TopologySimulator,
    build_overlay,
    largest_component_size,
    simulate_flood,
    zipf_shares,
)

from triplewire.gates.relay.overlays.paths import quantile

SIZES = (32, 64, 128, 256, 512, 1024, 2048)
# The paper's measured means (Table 2) and its estimates (figure 9).
PUBLISHED_MS = dict(zip(SIZES, (146, 157, 172, 177, 189, 190, 194), strict=True))
ESTIMATED_MS = dict(zip(SIZES, (137, 150, 168, 172, 184, 186, 189), strict=True))
PICTURE = Path(__file__).parents[2] / "build" / "bench" / "overlay-delays.svg"

pytestmark = pytest.mark.timeout(900)


class OverlayFigures(NamedTuple):
    """Figures for overlays of one size. Fields that need an overlay are None for unicast."""

    mean_ms: float
    p99_ms: float
    rdp: float | None = None
    diameter: float | None = None
    duplicates: float | None = None


def overlay_count(count):
    return 9 if count <= 256 else 3


def average_figures(count, *, overlays=None, tries=0, shares=None, hop_ms=0.5, **how):
    """Average mean delay, p99, diameter, hops and cross-region share over several overlays.

    Also return the range of means.
    """
    results = []
    for seed in range(overlays or overlay_count(count)):
        tracker = build_overlay(AwsRegionModel(count, seed=seed, shares=shares), seed=seed, **how)
        tracker.improve(tries)
        measured = tracker.measured(hop_ms=hop_ms)
        results.append(
            (
                measured.mean_ms,
                measured.p99_ms,
                measured.diameter_hops,
                measured.mean_hops,
                tracker.crossing(),
            )
        )
    means = [mean for mean, *_ in results]
    return [statistics.fmean(column) for column in zip(*results, strict=True)], min(means), max(means)


def duplicates(count, choice):
    tracker = build_overlay(AwsRegionModel(count), choice=choice)
    copies = [
        simulate_flood(tracker.neighbours(), tracker.world.one_way_ms, node)[1] for node in tracker.world.nodes[:8]
    ]
    return (statistics.fmean(copies) - (count - 1)) / count


def test_region_aware_links_give_lower_delays_than_random_links_at_2048_nodes():
    table = BenchmarkTable(
        "Delays in ms over 4 links a node, with 0.5 ms a hop",
        *(
            "nodes",
            "paper measured",
            "paper estimated",
            "published choice",
            "least",
            "most",
            "p99",
            "diameter",
        ),
        *(
            "duplicates",
            "RDP",
            "detour",
            "least",
            "most",
            "p99",
            "diameter",
            "duplicates",
            "RDP",
            "links leaving",
        ),
        *("unicast", "p99"),
    )
    uniform, detour, unicast_figures = {}, {}, {}
    for count in SIZES:
        unicast = AwsRegionModel(count).unicast_ms()
        direct = statistics.fmean(unicast)
        theirs, *their_range = average_figures(count, choice="uniform")
        ours, *our_range = average_figures(count)
        copies = duplicates(count, "uniform"), duplicates(count, "detour")
        unicast_figures[count] = OverlayFigures(direct, quantile(unicast, 0.99))
        uniform[count] = OverlayFigures(theirs[0], theirs[1], theirs[0] / direct, theirs[2], copies[0])
        detour[count] = OverlayFigures(ours[0], ours[1], ours[0] / direct, ours[2], copies[1])
        table.add(
            *(count, PUBLISHED_MS[count], ESTIMATED_MS[count]),
            *(
                theirs[0],
                *their_range,
                theirs[1],
                theirs[2],
                copies[0],
                theirs[0] / direct,
            ),
            *(ours[0], *our_range, ours[1], ours[2], copies[1], ours[0] / direct, ours[4]),
            *(direct, quantile(unicast, 0.99)),
        )
    table.print()
    assert detour[2048].mean_ms <= 75
    assert detour[2048].p99_ms <= 170
    assert uniform[2048].mean_ms >= 280
    if os.environ.get("TRIPLEWIRE_PICTURES"):
        draw(uniform, detour, unicast_figures)


PANELS = (
    ("mean delay, ms", "mean_ms", 330),
    ("p99 delay, ms", "p99_ms", 500),
    ("relative delay penalty", "rdp", 4.8),
    ("diameter, hops", "diameter", 12.5),
    ("duplicates of an item, of each node", "duplicates", 2.5),
)


def draw(uniform, detour, unicast_figures):
    from matplotlib import rc_context
    from matplotlib.figure import Figure

    grey = "#808080"  # can be read on white and on black
    with rc_context({"svg.hashsalt": "overlay", "svg.fonttype": "none", "font.size": 10}):
        figure = Figure(figsize=(9.6, 6), layout="constrained")
        grid = figure.subplots(2, 3)
        for axes, (title, name, top) in zip(grid.flat, PANELS, strict=False):
            for results, label, style in (
                (uniform, "published choice, simulated", "o-"),
                (PUBLISHED_MS, "published figures", "s--"),
                (detour, "ours", "D-"),
                (unicast_figures, "without an overlay", ":"),
            ):
                values = [
                    getattr(entry, name) if isinstance(entry, OverlayFigures) else entry for entry in results.values()
                ]
                if results is PUBLISHED_MS and name != "mean_ms":
                    values = [None] * len(SIZES)
                axes.plot(SIZES, values, style, markersize=4, label=label)
            axes.set_title(title, color=grey, fontsize=10)
            axes.set_xscale("log", base=2)
            axes.set_xticks((32, 128, 512, 2048), ("32", "128", "512", "2,048"))
            axes.set_ylim(0, top)
            axes.tick_params(colors=grey, which="both")
            for spine in ("top", "right"):
                axes.spines[spine].set_visible(False)
            for spine in ("left", "bottom"):
                axes.spines[spine].set_color(grey)
        grid.flat[4].set_xlabel("nodes", color=grey)
        grid.flat[5].axis("off")
        handles, labels = grid.flat[0].get_legend_handles_labels()
        grid.flat[5].legend(handles, labels, loc="center", frameon=False, labelcolor=grey)
        PICTURE.parent.mkdir(parents=True, exist_ok=True)
        figure.savefig(PICTURE, transparent=True, metadata={"Date": None, "Creator": None})


def test_reports_delays_in_small_relay_networks_by_number_of_rewiring_attempts():
    table = BenchmarkTable(
        "Small networks: mean and p99 in ms, and RDP",
        "nodes",
        "tries",
        "mean",
        "worst",
        "p99",
        "RDP",
        "unicast",
    )
    for count in (8, 16, 32, 64):
        direct = statistics.fmean(AwsRegionModel(count).unicast_ms())
        for tries in (0, count, 3 * count):
            figures, _, most = average_figures(count, overlays=4, tries=tries, knows="reports")
            table.add(count, tries, figures[0], most, figures[1], figures[0] / direct, direct)
    table.print()


def test_reports_delays_when_links_are_chosen_from_regions_reported_or_true_delays():
    table = BenchmarkTable("What is known, 512 nodes", "known", "mean", "p99", "links leaving the region")
    for known in ("labels", "reports", "delays"):
        figures, *_ = average_figures(512, knows=known)
        table.add(known, figures[0], figures[1], figures[4])
    table.print()


def test_reports_delays_by_links_per_node_and_forwarding_time_per_hop():
    table = BenchmarkTable(
        "Links a node, and what a hop costs: 512 nodes",
        "degree",
        "hop ms",
        "published choice",
        "detour",
        "p99",
    )
    for degree, hop_ms in ((3, 0.5), (4, 0.5), (5, 0.5), (6, 0.5), (4, 0.0), (4, 2.0), (4, 5.0), (4, 20.0)):
        theirs, *_ = average_figures(512, choice="uniform", degree=degree, hop_ms=hop_ms)
        ours, *_ = average_figures(512, degree=degree, hop_ms=hop_ms)
        table.add(degree, hop_ms, theirs[0], ours[0], ours[1])
    table.print()


def test_reports_delays_when_nodes_are_spread_over_uneven_regions_or_none():
    table = BenchmarkTable("Other worlds, 512 nodes: mean in ms", "world", "published choice", "detour", "unicast")
    shares = zipf_shares(len(REGIONS))
    direct = statistics.fmean(
        statistics.fmean(AwsRegionModel(512, seed=seed, shares=shares).unicast_ms())
        for seed in range(overlay_count(512))
    )
    theirs, *_ = average_figures(512, choice="uniform", shares=shares)
    for knows in ("labels", "reports", "delays"):
        ours, *_ = average_figures(512, shares=shares, knows=knows)
        table.add(f"uneven regions, {knows} known", theirs[0], ours[0], direct)
    for name, knows in (("a cube, all far", "labels"), ("a cube, delays known", "delays")):
        means = [
            build_overlay(CubeModel(512), choice=choice, knows=knows).measured().mean_ms
            for choice in ("uniform", "detour")
        ]
        table.add(name, *means, statistics.fmean(CubeModel(512).unicast_ms()))
    table.print()


def simulate_eclipse(name, *, lying=False, moved=False, choice="detour", tries=400):
    """Return how often all, and at least two, of a new node's links go to attackers, who are 5 % of 512 nodes."""
    bad_links = Counter()
    rng = random.Random(4)
    world = AwsRegionModel(512, seed=4)
    attackers = set(rng.sample(world.nodes, 26))
    tracker = TopologySimulator(world, choice=choice, seed=4)
    victim = next(node for node in world.nodes if node not in attackers)
    if moved:
        world.number |= dict.fromkeys(attackers, world.number[victim])
    true = tracker.delays.estimate_delay_ms

    def between(a, b):
        """Return the delay if attackers claim to be in the victim's region."""
        return 0.1 if (a in attackers) != (b in attackers) and "victim" in {a, b} else true(a, b)

    if lying:
        tracker.topology._get_delay_ms = between
    for node in world.nodes:
        if node != victim:
            tracker.join(node)
    for _ in range(tries):
        world.number["victim"] = world.number[victim]
        tracker.join("victim")
        bad_links[sum(peer in attackers for peer in tracker.topology.get_neighbors("victim"))] += 1
        tracker.leave("victim")
    return name, bad_links[4] / tries, sum(count for bad, count in bad_links.items() if bad >= 2) / tries


def test_reports_share_of_new_nodes_whose_neighbors_are_attackers():
    table = BenchmarkTable(
        "Attackers, 26 of 512: share of newcomers with", "attack", "all links bad", "two or more bad"
    )
    table.add(*simulate_eclipse("none, published choice", choice="uniform"))
    table.add(*simulate_eclipse("none, detour"))
    table.add(*simulate_eclipse("0.1 ms from you, believed", lying=True))
    table.add(*simulate_eclipse("really in its region", moved=True))
    table.print()


def test_reports_connectivity_and_delays_when_nodes_fail_or_are_replaced():
    table = BenchmarkTable("Survivors that are still connected, 2,048 nodes", "lost", "published choice", "detour")
    rng = random.Random(6)
    trackers = [build_overlay(AwsRegionModel(2048, seed=6), choice=choice) for choice in ("uniform", "detour")]
    for lost in (0.1, 0.2, 0.3, 0.5):
        alive = rng.sample(trackers[0].world.nodes, round(2048 * (1 - lost)))
        table.add(
            f"{lost:.0%}",
            *(f"{largest_component_size(alive, t.neighbours()) / len(alive):.4f}" for t in trackers),
        )
    table.print()

    table = BenchmarkTable(
        "Churn, 512 nodes",
        "replaced",
        "mean",
        "p99",
        "links leaving",
        "leaves that notified more than 4",
        "ms each",
    )
    world = AwsRegionModel(512, seed=6)
    tracker, more, spent_s = build_overlay(world), 0, 0.0
    for number in range(8 * 512 + 1):
        if number % 1024 == 0:
            measured = tracker.measured()
            each_ms = 1000 * spent_s / max(number, 1)
            table.add(number, measured.mean_ms, measured.p99_ms, tracker.crossing(), more, each_ms)
        leaving = rng.choice(world.nodes)
        world.replace_node(f"new-{number}", leaving)
        started_at = time.process_time()
        more += tracker.leave(leaving) > 4
        tracker.join(f"new-{number}")
        spent_s += time.process_time() - started_at
    table.print()


def test_reports_cpu_time_of_joining_a_node_finding_routes_and_rewiring_links():
    table = BenchmarkTable("Cost, 2,048 nodes", "what", "ms each")
    for choice in ("uniform", "detour"):
        started_at = time.process_time()
        tracker = build_overlay(AwsRegionModel(2048, seed=8), choice=choice)
        table.add(f"join, {choice}", 1000 * (time.process_time() - started_at) / 2048)
    started_at = time.process_time()
    tracker.measured(sources=16)
    table.add("fastest ways from one node", 1000 * (time.process_time() - started_at) / 16)
    small = build_overlay(AwsRegionModel(64), knows="reports")
    started_at = time.process_time()
    small.improve(20)
    table.add("a try to exchange links, 64 nodes", 1000 * (time.process_time() - started_at) / 20)
    table.print()
