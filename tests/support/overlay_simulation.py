"""Simulation of overlays that the real `OverlayTopology` builds on measured delays, and of flooding through them."""

from __future__ import annotations

import random
from collections import Counter
from dataclasses import dataclass
from heapq import heappop, heappush

from triplewire.gates.relay.overlays.delays import NodeDelayEstimator
from triplewire.gates.relay.overlays.paths import (
    compute_delay_statistics,
    count_hops,
    find_shortest_routes,
    quantile,
)
from triplewire.gates.relay.overlays.topology import OverlayTopology

from .aws_delays import REGIONS, one_way_ms

HOP_MS = 0.5  # forwarding delay of a node


class AwsRegionModel:
    """Nodes in the AWS regions, spread evenly or by `shares`, and named in the order in which they join."""

    def __init__(self, count, *, seed=0, shares=None):
        rng = random.Random(seed)
        self.is_even = shares is None
        if shares is None:
            numbers = [number % len(REGIONS) for number in range(count)]
            rng.shuffle(numbers)
        else:
            numbers = rng.choices(range(len(REGIONS)), shares, k=count)
        self.number = {f"node-{at}": number for at, number in enumerate(numbers)}
        self.nodes = list(self.number)

    def region(self, node):
        return REGIONS[self.number[node]]

    def one_way_ms(self, a, b):
        """Return the one-way delay from `a` to `b`, which differs from the reverse."""
        return one_way_ms(self.number[a], self.number[b])

    def replace_node(self, node, gone):
        """Replace the node `gone` with a new node in the same region."""
        self.number[node] = self.number.pop(gone)
        self.nodes[self.nodes.index(gone)] = node

    def sources(self, most):
        """Return up to `most` nodes to measure from, equally many per region if the regions are equally large."""
        if len(self.nodes) <= most or not self.is_even:
            return self.nodes[:most]
        taken, sampled = Counter(), []
        for node in self.nodes:
            if taken[self.number[node]] < most // len(REGIONS):
                taken[self.number[node]] += 1
                sampled.append(node)
        return sampled

    def unicast_ms(self):
        """Return the sorted direct delays between all ordered pairs of nodes."""
        node_counts = Counter(self.number.values())
        delays = []
        for here, count in node_counts.items():
            for there, other in node_counts.items():
                delays += [one_way_ms(here, there)] * (count * (other - (here == there)))
        return sorted(delays)

    def unicast_means_ms(self):
        """Return each node's mean direct delay to all other nodes, sorted."""
        node_counts = Counter(self.number.values())
        means = []
        for here, count in node_counts.items():
            total = sum(one_way_ms(here, there) * (other - (here == there)) for there, other in node_counts.items())
            means += [total / (len(self.nodes) - 1)] * count
        return sorted(means)


class CubeModel:
    """Nodes without clusters, placed at random in a cube with the same mean delay as the AWS regions."""

    def __init__(self, count, *, seed=0, mean_ms=68.0):
        rng = random.Random(seed)
        side = mean_ms / 0.6617  # Robbins' constant: the mean distance of two points in a unit cube
        self.at = {f"node-{at}": tuple(side * rng.random() for _ in range(3)) for at in range(count)}
        self.nodes = list(self.at)

    def region(self, _node):
        return ""

    def sources(self, most):
        return self.nodes[:most]

    def one_way_ms(self, a, b):
        return sum((x - y) ** 2 for x, y in zip(self.at[a], self.at[b], strict=True)) ** 0.5

    def unicast_ms(self):
        return sorted(self.one_way_ms(a, b) for a in self.nodes for b in self.nodes if a != b)


@dataclass(frozen=True)
class OverlayMeasurement:
    """An overlay's delays over the shortest paths. `means_ms` has the sorted mean of each source."""

    mean_ms: float
    p99_ms: float
    diameter_hops: int
    mean_hops: float
    means_ms: list[float]


class TopologySimulator:
    """The part of a tracker that places nodes: a `OverlayTopology` and its knowledge of delays.

    `knows` is "labels" for region names only, "reports" for link measurements too, or "delays" for the true
    delays of all pairs.
    """

    def __init__(self, world, *, knows="labels", **options):
        self.world = world
        self.delays = NodeDelayEstimator()
        self.knows = knows
        self._reported = {}
        between = self.delays.estimate_delay_ms if knows != "delays" else self.true_ms
        self.topology = OverlayTopology(between, **options)

    def true_ms(self, a, b):
        """Return half of the true round trip, which is the most that pings can reveal."""
        return (self.world.one_way_ms(a, b) + self.world.one_way_ms(b, a)) / 2

    def join(self, node):
        """Add a node, and return the number of nodes whose neighbors changed."""
        self.delays.set_region(node, self.world.region(node))
        return self._handle_changes(self.topology.add_node(node))

    def leave(self, node):
        changed = self.topology.remove_node(node)
        self.delays.remove_node(node)
        self._reported.pop(node, None)
        return self._handle_changes(changed)

    def improve(self, times):
        """Run `times` rounds of link exchanges, and return how many succeeded."""
        return sum(
            self._handle_changes(self.topology.swap_links_to_reduce_delay(HOP_MS).nodes_with_new_neighbors) > 0
            for _ in range(times)
        )

    def _handle_changes(self, changed):
        if self.knows == "reports":
            for node in changed:
                self._report(node)
        return len(changed)

    def _report(self, node):
        peers = self.topology.get_neighbors(node)
        for peer in self._reported.pop(node, frozenset()) - peers:
            self.delays.remove_link(node, peer)
        self._reported[node] = peers
        for peer in sorted(peers):
            for here, there in ((node, peer), (peer, node)):
                self.delays.report_rtt(here, there, 2 * self.true_ms(node, peer))

    def measured(self, *, hop_ms=HOP_MS, sources=256):
        """Measure the overlay's true delays from a sample of sources."""
        neighbours, delays, means, lengths = self.neighbours(), [], [], []
        for source in self.world.sources(sources):
            routes = find_shortest_routes(neighbours, self.world.one_way_ms, source, hop_ms)
            reached = [route.delay_ms for node, route in routes.items() if node != source]
            assert len(reached) == len(self.topology) - 1
            means.append(sum(reached) / len(reached))
            delays += reached
            lengths += count_hops(neighbours, source).values()
        delays.sort()
        return OverlayMeasurement(
            sum(delays) / len(delays),
            quantile(delays, 0.99),
            max(lengths),
            sum(lengths) / len(delays),
            sorted(means),
        )

    def figures(self):
        """Return the delay statistics over all nodes, using the true delays."""
        return compute_delay_statistics(list(self.topology), self.neighbours(), self.world.one_way_ms, HOP_MS)

    def estimate(self):
        """Return the delay statistics that the tracker would estimate."""
        return compute_delay_statistics(list(self.topology), self.neighbours(), self.delays.estimate_delay_ms, HOP_MS)

    def neighbours(self):
        """Return a fast lookup of each node's neighbors, in an order that is the same in every process."""
        lists = {node: sorted(self.topology.get_neighbors(node)) for node in self.topology}
        return lists.__getitem__

    def crossing(self):
        """Return the fraction of links between different regions."""
        ends = [(a, b) for a in self.topology for b in self.topology.get_neighbors(a)]
        return sum(self.world.region(a) != self.world.region(b) for a, b in ends) / len(ends)


def build_overlay(world, **options):
    """Let all nodes of a model join one after the other, and return the simulator."""
    tracker = TopologySimulator(world, **options)
    for node in world.nodes:
        tracker.join(node)
    return tracker


def simulate_flood(neighbours, one_way_ms, source, hop_ms=HOP_MS, *, silent=frozenset()):
    """Flood one event, and return its arrival time at each node and the number of copies sent.

    Nodes in `silent` receive the event but do not forward it.
    """
    arrived, copies, order = {}, 0, 0
    events = [(0.0, 0, source, "")]
    while events:
        arrival_ms, _, node, sender = heappop(events)
        if node in arrived:
            continue
        arrived[node] = arrival_ms
        if node in silent:
            continue
        for peer in neighbours(node):
            if peer != sender:
                copies += 1
                order += 1
                heappush(events, (arrival_ms + hop_ms + one_way_ms(node, peer), order, peer, node))
    return arrived, copies


def largest_component_size(nodes, neighbours):
    """Return the size of the largest connected component among `nodes`."""
    unvisited, largest = set(nodes), 0
    while unvisited:
        reached = [unvisited.pop()]
        for node in reached:
            new_peers = [peer for peer in neighbours(node) if peer in unvisited]
            unvisited.difference_update(new_peers)
            reached += new_peers
        largest = max(largest, len(reached))
    return largest


def zipf_shares(count, power=1.0):
    """Return Zipf-distributed shares for `count` regions, largest first."""
    return [(rank + 1) ** -power for rank in range(count)]
